"""Refers peers that want the same chunks to each other, so that this node sends each once.

The first peer that asks for a chunk gets it from this node. The next four get it from the first,
the four after them from the second, and so on. No peer passes a chunk on more than four times, and
the hundredth peer is five steps away. A peer is referred only to peers that asked before it,
so nodes that do not store the file are never named. If a named node has gone offline since, the
asker returns to this node. Nodes that the asker would not use are passed over.

Each request is assigned only a few chunks that nobody has asked for yet. The peers are therefore
first for different parts of a file, and all of them share the work of passing it on.

A referral is advice. `cluster.pull.relays` decides whether to follow it.
"""

from collections.abc import Container, Sequence
from dataclasses import dataclass, field
from typing import Final

from aeorsync.core.dicts import BoundedDict

ASK_THIS_NODE: Final = 0
"""Takes the place of a node id for a chunk that the referring node sends itself."""
_REFERRALS_PER_PEER: Final = 4
_MAX_CHUNKS: Final = 16_384
"""Number of chunks for which the peers that asked are remembered."""


@dataclass(slots=True)
class _Askers:
    """The peers that have asked for one chunk, in order, and how often each has been named."""

    node_ids: list[int] = field(default_factory=list)
    referral_counts: bytearray = field(default_factory=bytearray)

    def assign_relay(self, usable: Container[int] | None) -> int:
        """Return the first usable peer that may pass the chunk on again, or `ASK_THIS_NODE`."""
        for position, node_id in enumerate(self.node_ids):
            is_usable = usable is None or node_id in usable
            if is_usable and self.referral_counts[position] < _REFERRALS_PER_PEER:
                self.referral_counts[position] += 1
                return node_id
        return ASK_THIS_NODE


class Referrals:
    """Remembers which peers have asked for which chunks. Belongs to one event loop."""

    def __init__(self) -> None:
        self._askers = BoundedDict[bytes, _Askers](_MAX_CHUNKS)

    def refer(
        self,
        asker: int,
        names: Sequence[bytes],
        max_own: int,
        usable: Container[int] | None = None,
    ) -> list[int]:
        """Return the node from which ``asker`` should fetch each of the leading chunks.

        The result ends with the ``max_own``-th chunk that this node sends itself. ``usable`` are
        the nodes that the asker would fetch from; None for all.
        """
        sources = []
        own_count = 0
        for name in names:
            source = self._choose_source(asker, name, usable)
            sources.append(source)
            if source == ASK_THIS_NODE:
                own_count += 1
            if own_count == max_own:
                break
        return sources

    def _choose_source(self, asker: int, name: bytes, usable: Container[int] | None) -> int:
        """Record that a peer has asked for a chunk, and return the node that should send it."""
        askers = self._askers.setdefault(name, _Askers())
        if asker in askers.node_ids:
            return ASK_THIS_NODE  # its first attempt has failed
        source = askers.assign_relay(usable)
        askers.node_ids.append(asker)
        askers.referral_counts.append(0)
        return source
