"""Clients that make `quorum` reads and writes on any node and record every request."""

import json
import random
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import Final

import httpx

from tests.support.nodes.processes import NodeProcess, wait_until
from tools.registers.history import UNKNOWN, Request, unexplained

ACK_S: Final = 3.0
_PATIENCE_S: Final = 10.0
Inside = Callable[[NodeProcess], AbstractContextManager[None]]


class Notes:
    """The shared record of all clients' requests.

    Attributes:
        counts: The number of requests with each outcome.
        wrong: Responses that are never valid.
    """

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.wrong: list[str] = []
        self._histories: defaultdict[str, list[Request]] = defaultdict(list)

    def add(self, path: str, request: Request) -> None:
        """Add what a client did."""
        self._histories[path].append(request)

    def judge(self) -> list[str]:
        """What cannot be explained, with what happened at those files."""
        found = list(self.wrong)
        for path, history in sorted(self._histories.items()):
            if wrong := unexplained(history):
                lines = map(str, sorted(history, key=lambda one: one.began))
                found += [f"{path}: {one}" for one in wrong] + [f"{path}: {one}" for one in lines]
        return found


class Client(threading.Thread):
    """Writes and reads until it is stopped. Each value is written only once."""

    def __init__(
        self,
        nodes: Sequence[NodeProcess],
        paths: Sequence[str],
        notes: Notes,
        seed: str,
        inside: Inside = lambda _: nullcontext(),
    ) -> None:
        """Prepare.

        Args:
            nodes: Those it may ask.
            paths: The files.
            notes: Takes what it does.
            seed: Of its choices, and its name.
            inside: Lets this thread make connections where a node can be reached.
        """
        super().__init__(name=seed)
        self._nodes = nodes
        self._paths = paths
        self._notes = notes
        self._inside = inside
        self._random = random.Random(seed)
        self._clients: dict[int, httpx.Client] = {}
        self._count = 0
        self.is_over = threading.Event()

    def run(self) -> None:
        """Write and read."""
        try:
            while not self.is_over.wait(self._random.uniform(0, 0.02)):
                at = self._random.randrange(len(self._nodes))
                path = self._random.choice(self._paths)
                if self._random.random() < 0.4:
                    self.write(at, path)
                else:
                    self.read(at, path)
        except Exception as error:  # noqa: BLE001 - a client that died has seen nothing
            self._notes.wrong.append(f"{self.name}: {error!r}")
        finally:
            self.part()

    def part(self) -> None:
        """Close all connections."""
        while self._clients:
            self._clients.popitem()[1].close()

    def has_read(self, at: int, path: str) -> bool:
        """Read a file, and return whether there was an answer."""
        return self.read(at, path) in (200, 404)

    def write(self, at: int, path: str) -> int:
        """Write a new value; returns the status of the answer, 0 without one."""
        self._count += 1
        value, began = f"{self.name}.{self._count}", time.monotonic()
        wish = {"X-Consistency": "quorum", "X-Ack-Timeout": str(ACK_S)}
        status, code, _ = self._ask(at, "PUT", path, wish, value)
        self._notes.counts[f"writes: {status or 'no answer'}"] += 1
        if code != "QUORUM_UNAVAILABLE":  # then nothing was written
            ended = time.monotonic() if status in (200, 201) else UNKNOWN
            told = f"{self.name} at {at} ({status})"
            self._notes.add(path, Request(value, began, ended, is_write=True, told=told))
        if status not in (0, 200, 201, 503, 504):
            self._notes.wrong.append(f"{self.name}: {status} {code} for a write")
        return status

    def read(self, at: int, path: str) -> int:
        """Read a file; returns the status of the answer, 0 without one."""
        began = time.monotonic()
        wish = {"X-Read": "quorum", "X-Ack-Timeout": str(ACK_S)}
        status, code, text = self._ask(at, "GET", path, wish)
        self._notes.counts[f"reads: {status or 'no answer'}"] += 1
        if status in (200, 404):
            value, told = text if status == 200 else None, f"{self.name} at {at}"
            self._notes.add(path, Request(value, began, time.monotonic(), told=told))
        elif status not in (0, 503, 504):
            self._notes.wrong.append(f"{self.name}: {status} {code} for a read")
        return status

    def _ask(
        self, at: int, method: str, path: str, wish: dict[str, str], value: str | None = None
    ) -> tuple[int, str, str]:
        """Return the status, the code of an error, and the text of an answer."""
        node = self._nodes[at]
        if at not in self._clients:
            self._clients[at] = node.client()
        try:
            with self._inside(node):
                answer = self._clients[at].request(
                    method, f"/files{path}", headers=wish, content=value, timeout=_PATIENCE_S
                )
        except httpx.TransportError:
            return 0, "", ""
        is_error = answer.status_code >= 400
        code = str(json.loads(answer.content).get("code")) if is_error else ""
        return answer.status_code, code, answer.text


@contextmanager
def working(clients: Sequence[Client]) -> Iterator[None]:
    """Let clients work during a block."""
    for client in clients:
        client.start()
    try:
        yield
    finally:
        for client in clients:
            client.is_over.set()
        for client in clients:
            client.join()


def read_everywhere(client: Client, paths: Sequence[str], nodes: int = 3) -> None:
    """Have one client read some files at each node, now that all is well again."""
    for path in paths:
        for at in range(nodes):
            wait_until(partial(client.has_read, at, path), 120)
    client.part()
