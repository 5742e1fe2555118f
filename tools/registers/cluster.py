"""A cluster of three real nodes, either on this host or on one simulated host each."""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from typing import Final

from tests.support.loopback.ports import free_port
from tests.support.networks.network import Network, address
from tests.support.nodes.processes import NodeProcess, is_active, root_of, wait_until

SIZE: Final = 3
_QUIET_S: Final = 120.0


class Cluster:
    """Three nodes.

    Attributes:
        nodes: The nodes.
    """

    def __init__(self, folder: Path, stack: ExitStack, network: Network | None = None) -> None:
        """Start them, and wait until each counts on the others.

        Args:
            folder: An empty folder.
            stack: Ends them.
            network: Has a host for each; None for this one.
        """
        self.nodes: list[NodeProcess] = []
        self._network = network
        first = ""
        for number in range(SIZE):
            port, flags = free_port(), []
            place = f"http://127.0.0.1:{port}"
            if network is not None:
                place = f"http://{address(number)}:{port}"
                flags += ["--host", "0.0.0.0", "--advertise-url", place]  # noqa: S104
            if self.nodes:
                flags += ["--join", first, "--join-token", self.nodes[0].key or ""]
            with self._host(number):
                node = NodeProcess(folder / str(number), *flags, port=port)
            self.nodes.append(stack.enter_context(node))
            node.key = self.nodes[0].key
            first = first or place
        wait_until(lambda: self.ask(_votes) == {True}, _QUIET_S)

    def inside(self, node: NodeProcess) -> AbstractContextManager[None]:
        """Be where a node can be reached."""
        return self._host(self.nodes.index(node))

    def ask[T](self, question: Callable[[NodeProcess], T]) -> set[T]:
        """What all nodes say, each answer once."""
        answers = set()
        for node in self.nodes:
            with self.inside(node):
                answers.add(question(node))
        return answers

    def settle(self) -> None:
        """Wait until all of them have the same files."""
        wait_until(lambda: self.ask(is_active) == {True} and len(self.ask(root_of)) == 1, _QUIET_S)

    def _host(self, number: int) -> AbstractContextManager[None]:
        return nullcontext() if self._network is None else self._network.at(number)


def _votes(node: NodeProcess) -> bool:
    """Whether a node can wait for all others, and they for it."""
    with node.client() as client:
        answer = client.put("/files/ready", content=node.url, headers={"X-Consistency": "strong"})
    return answer.status_code == 201
