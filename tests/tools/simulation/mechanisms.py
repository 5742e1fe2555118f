"""Records which of the cluster's optimizations occur in a run.

A run that passes says nothing about a mechanism that it never reached.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final
from unittest.mock import patch

from aeorsync.cluster.connections.cycle_reporter import CycleReporter
from aeorsync.cluster.connections.peer_trees import PeerTrees
from aeorsync.cluster.pull.downloads import Downloads
from aeorsync.cluster.pull.relays import RelayedTransfer
from aeorsync.cluster.pull.sources import Claim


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
