"""The product's thresholds that a schedule may replace, so that small runs reach all mechanisms.

A threshold may change what a run costs, but never whether the promises hold.
"""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from random import Random
from typing import Final
from unittest.mock import patch

from aeorsync.node.api.cluster import peer_events
from aeorsync.node.api.sync import chunks
from aeorsync.node.cluster import feed, push_claims
from aeorsync.node.cluster.connections import peer_trees, recent_trees, turns
from aeorsync.node.cluster.overtaking import start, waiting
from aeorsync.node.cluster.pull import downloads, referrals, relays, sources, transfer
from aeorsync.remote import peer
from aeorsync.wire.limits import KIB, MIB

Thresholds = Mapping[str, int | float]

_MODULES: Final = (
    chunks,
    downloads,
    feed,
    peer,
    peer_events,
    peer_trees,
    push_claims,
    recent_trees,
    referrals,
    relays,
    sources,
    start,
    transfer,
    turns,
    waiting,
)
"""The modules that define or import the constants."""
_CHOICES: Final[dict[str, tuple[int | float, ...]]] = {
    "MIN_SHARED_BYTES": (1, 1, 256 * KIB),
    "SMALL_BATCH_BYTES": (1, 128 * KIB),
    "BATCH_BYTES": (256 * KIB, MIB),
    "MIN_BATCH_BYTES": (1, 256 * KIB),
    "BATCH_TARGET_S": (0.05, 10.0),
    "MIN_SILENCE_TIMEOUT_S": (0.01, 3.0),
    "INITIAL_SILENCE_TIMEOUT_S": (0.02, 0.2, 10.0),
    "MIN_SAVING_S": (0.0, 5.0),
    "FIRST_PUSH_BYTES": (1, 256 * KIB),
    "PUSH_TARGET_S": (0.1, 20.0),
    "FIRST_BATCH_BYTES": (1, 256 * KIB),
    "CHUNKS_PER_QUERY": (1, 4),
    "MAX_RELAY_REQUESTS": (1, 2),
    "SLOW_RELAY_MEMORY_S": (0.0, 5.0),
    "MAX_CHUNK_WAIT_S": (0.1, 2.0),
    "_REFERRALS_PER_PEER": (1, 2),
    "MIN_ANNOUNCED_BYTES": (1, 100 * MIB),
    "RELAY_WAIT_S": (0.0, 1.0, 20.0),
    "MAX_UNSTORED_CHANGES": (1, 4),
    "MAX_RECENT_TREES": (1, 3),
    "MAX_TURNS": (1, 1, 2),
    "MAX_TURN_WAIT_S": (0.1, 20.0),
    "MAX_BACKLOG_S": (0.0, 30.0),
}
_OVERTAKING_CHOICES: Final[dict[str, tuple[int | float, ...]]] = {
    "SMALL_BYTES": (8 * KIB, 8 * KIB, 40 * KIB),
    "LARGE_BATCH_BYTES": (32 * KIB, 128 * KIB),
    "MAX_REMOVED_BYTES": (4 * KIB, 64 * KIB, MIB),
    "MAX_WAITING_ENTRIES": (6, 20, 20_000, 20_000, 20_000),
    "MIN_SLOW_BYTES": (8 * KIB, 64 * KIB),
    "PAGE_ITEMS": (3, 20, feed.PAGE_ITEMS, feed.PAGE_ITEMS),
}
"""These scale overtaking down to files of some hundred kB."""
_REPLACED_SHARE: Final = 0.6
_ALWAYS_REPLACED: Final = "MIN_SHARED_BYTES"
"""Its default would keep the small files of a run away from most mechanisms."""


def draw_thresholds(chance: Random) -> dict[str, int | float]:
    """Return other values for some of the thresholds, by the name of the constant."""
    replaced = [
        name for name in _CHOICES if name == _ALWAYS_REPLACED or chance.random() < _REPLACED_SHARE
    ]
    return {name: chance.choice(_CHOICES[name]) for name in replaced}


def draw_overtaking_thresholds(chance: Random) -> dict[str, int | float]:
    """Return low thresholds for overtaking, and in some runs other values for the rest too."""
    others = draw_thresholds(chance) if chance.random() < 0.3 else {}
    return others | {name: chance.choice(values) for name, values in _OVERTAKING_CHOICES.items()}


@contextmanager
def use_thresholds(thresholds: Thresholds) -> Iterator[None]:
    """Replace constants of the product; LookupError if one does not exist."""
    with ExitStack() as patches:
        for name, value in thresholds.items():
            modules = [module for module in _MODULES if hasattr(module, name)]
            if not modules:
                raise LookupError(f"the product has no threshold {name}")
            for module in modules:
                patches.enter_context(patch.object(module, name, value))
        yield
