"""Records which of the cluster's optimizations occur in a run.

A run that passes says nothing about a mechanism that it never reached.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any, Final
from unittest.mock import patch

from aeorsync.node.cluster import feed
from aeorsync.node.cluster.acknowledgements.voters import PeerPosition
from aeorsync.node.cluster.connections.cycle_reporter import CycleReporter
from aeorsync.node.cluster.connections.peer_trees import PeerTrees
from aeorsync.node.cluster.overtaking import offers, pull
from aeorsync.node.cluster.overtaking.waiting import Selection, WaitingChanges
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.pull.relays import RelayedTransfer
from aeorsync.node.cluster.pull.sources import Claim
from tools.simulation.live import here


def _always(*_: object) -> bool:
    return True


def _is_awaited_by_several(downloads: Downloads, names: Collection[bytes]) -> bool:
    waiting = [each for each in downloads._running if not each.missing.keys().isdisjoint(names)]
    return len(waiting) > 1


def _is_from_relay(transfer: RelayedTransfer, claim: Claim, _: object) -> bool:
    return claim.source is not transfer.source


def _knows_reported_trees(trees: PeerTrees, _: object) -> bool:
    if trees.state is None or trees._is_covered:
        return False
    return trees._context.recent_trees.root_of(trees.state.digest) is not None


MECHANISMS: Final[dict[str, tuple[type, str, Callable[..., bool]]]] = {
    "shared fetch": (Downloads, "record_stored", _is_awaited_by_several),
    "takeover": (Downloads, "take_over", _always),
    "relay": (RelayedTransfer, "request_claim", _is_from_relay),
    "dropped relay": (RelayedTransfer, "_drop", _always),
    "adopted cursor": (PeerTrees, "adopt_cursor", _knows_reported_trees),
    # Only a skipped poll calls this method.
    "skipped poll": (CycleReporter, "queue_if_standing_changed", _always),
}
"""For each mechanism: a class, its method, and a condition on the arguments of a call."""

OVERTAKING: Final = ("pull", "push", "first pull", "first push", "vote")
"""The names under which `count_overtaking` counts."""


@contextmanager
def record_mechanisms() -> Iterator[set[str]]:
    """Yield a set that receives the name of each mechanism when it occurs."""
    occurred: set[str] = set()

    def recording(name: str) -> Callable[..., Any]:
        owner, method_name, condition = MECHANISMS[name]
        method = getattr(owner, method_name)

        def call(*arguments: object, **keywords: object) -> Any:
            if name not in occurred and condition(*arguments):
                occurred.add(name)
            return method(*arguments, **keywords)

        return call

    with ExitStack() as patches:
        for name, (owner, method_name, _) in MECHANISMS.items():
            patches.enter_context(patch.object(owner, method_name, recording(name)))
        yield occurred


@contextmanager
def count_overtaking() -> Iterator[Counter[str]]:
    """Yield the number of commits that have overtaken other changes, by route.

    It also counts the checks of a quorum that only a position ahead of a cycle has passed.
    """
    counts: Counter[str] = Counter()
    has_write = PeerPosition.has_write

    def counting(direction: str) -> type[WaitingChanges]:
        class Counting(WaitingChanges):
            def record_applied(self, selection: Selection) -> None:
                super().record_applied(selection)
                if selection.ready and self.waiting_paths() != []:
                    counts[f"first {direction}" if self._is_listing else direction] += 1

        return Counting

    def counting_has_write(position: PeerPosition, seq: int, *rest: Any) -> bool:
        is_stored = has_write(position, seq, *rest)
        if is_stored and seq > position.seq:
            counts["vote"] += 1
        return is_stored

    with (
        patch.object(pull, "WaitingChanges", counting("pull")),
        patch.object(offers, "WaitingChanges", counting("push")),
        patch.object(PeerPosition, "has_write", counting_has_write),
    ):
        yield counts


@dataclass(slots=True)
class Transfers:
    """What the transfers of a run are doing. This only names a failure, and never excuses one.

    Attributes:
        has_cut_page: Whether any node has sent its changes in more than one page so far.
        overtaking_nodes: The ids of the nodes that are committing changes ahead of a cycle.
    """

    has_cut_page: bool = False
    overtaking_nodes: set[int] = field(default_factory=set)


@contextmanager
def watch_transfers(transfers: Transfers) -> Iterator[None]:
    """Keep ``transfers`` up to date."""
    make_page = feed.FeedPage
    select, record_applied = WaitingChanges.select, WaitingChanges.record_applied

    def watched_page(*fields: Any, **named: Any) -> feed.FeedPage:
        page = make_page(*fields, **named)
        transfers.has_cut_page |= page.has_more
        return page

    def watched_select(waiting: WaitingChanges, *arguments: Any, **named: Any) -> Selection:
        selection = select(waiting, *arguments, **named)
        if selection.ready and (place := here()):
            transfers.overtaking_nodes.add(place[0])
        return selection

    def watched_record(waiting: WaitingChanges, selection: Selection) -> None:
        if place := here():
            transfers.overtaking_nodes.discard(place[0])
        record_applied(waiting, selection)

    with (
        patch.object(feed, "FeedPage", watched_page),
        patch.object(WaitingChanges, "select", watched_select),
        patch.object(WaitingChanges, "record_applied", watched_record),
    ):
        yield
