"""Simulates nodes that leave a small cluster and shut down once they report that it is safe."""

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

from aeorsync.errors import AeorError, QuorumError
from aeorsync.node.cluster.acknowledgements.voters import Voters
from aeorsync.node.cluster.peers.scope import UNRESTRICTED_WRITE_RIGHTS
from aeorsync.node.cluster.placement.departure import Departure
from aeorsync.node.cluster.snapshot_trees import SnapshotTreeFetcher
from aeorsync.node.storage.tree.views import is_system_key
from tools.simulation.acts import step
from tools.simulation.history import require
from tools.simulation.small import Step, StepRun

if TYPE_CHECKING:
    from tools.simulation.placed import Placed, PlacedNode

DEPARTING: dict[str, StepRun] = {}
_LOOKS: Final = 5


class Unheard:
    """Peer positions before any peer has reported one, which makes the node compare trees."""

    positions = SimpleNamespace(filter_generation=None, nodes_with_write=lambda *_: frozenset())

    def __init__(self, node: PlacedNode) -> None:
        self._node = node

    async def voters(self) -> Voters:
        known = self._node.roster().items()
        there = frozenset(node_id for node_id, is_removed in known if not is_removed)
        return Voters(self._node.id, there, {})

    async def wait_for_majority(self, *_: object) -> None:
        raise QuorumError("nobody has said how far it is")


def make_leaving(node: PlacedNode) -> Departure:
    """What lets a node leave."""
    site: Any = SimpleNamespace(
        repository=node.repository, node_id=node.id, rights=UNRESTRICTED_WRITE_RIGHTS, dial=None
    )
    peers: Any = Unheard(node)
    return Departure(site, node.holdings, peers, SnapshotTreeFetcher(node.repository, node.source))


async def depart(run: Placed, node: PlacedNode) -> bool:
    """Switch a node off if it says that it may be; return whether it is."""
    if node not in run.up() or not node.placement.is_leaving:
        return False
    await node.leaving._check_progress(None)
    if not node.leaving.state.done:
        return False
    before = _versions(run)
    run.burned.add(node.id)
    require(before == _versions(run), f"node {node.id} took versions with it")
    run.has_forgotten |= bool(run.gone())  # nobody waits for deleted files; `look` sees any other
    return True


def _versions(run: Placed) -> dict[bytes, set[Any]]:
    """All versions of files that nobody has replaced."""
    held = set().union(*(node.past.held for node in run.up()))
    found = run.history.maximal(held)
    return {key: dots for key, dots in found.items() if dots and not is_system_key(key)}


async def end_leaving(run: Placed) -> None:
    """Whoever is leaving may be switched off now, unless the others became too few."""
    for node in run.up():
        if not node.placement.is_leaving:
            continue
        for _ in range(_LOOKS):
            if await depart(run, node):
                break
            await run.quiet()
        else:
            try:
                node.leaving._require_enough_remaining_nodes()
            except AeorError:
                await node.leaving.cancel()
                await run.quiet()
            else:
                require(len(run.up()) < 2, f"node {node.id} may never leave: {node.leaving.state}")


@step("leave", DEPARTING)
async def _leave(run: Placed, at: int) -> None:
    """A node is to leave."""
    if run.placed(at) in run.up():
        await run.placed(at).leaving.begin()


@step("stay", DEPARTING)
async def _stay(run: Placed, at: int) -> None:
    """It stays after all."""
    await run.placed(at).leaving.cancel()


@step("depart", DEPARTING)
async def _depart(run: Placed, at: int, later: list[tuple[int, Step]]) -> None:
    """A node that is leaving asks whether it may be switched off, while other things happen."""
    run.later += [(left, what) for left, what in later]
    await depart(run, run.placed(at))


@step("take over", DEPARTING)
async def _take_over(run: Placed, at: int) -> None:
    """Another process looks after a node; the one before stands still, and may go on later."""
    node = run.placed(at)
    node.disk.is_shared = True
    node.open()
