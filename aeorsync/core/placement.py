"""Decides which nodes store which files when content is not replicated to every node.

Each path belongs to one *partition*, chosen by its hash, so every node can compute it locally. The
hash is 32-bit FNV-1a over the UTF-16 code units of the displayed path, each taken as one integer.
For ASCII this equals plain FNV-1a.

The *map* assigns partitions to nodes and is derived from the membership history. Every node
computes the same map from the same records, so no vote is needed. The history is replayed from the
start, and each event moves as little data as possible:

    joined     the node takes copies from the fullest nodes until it has its share
    removed    the next holder becomes the owner, and the emptiest nodes receive the copies;
               then copies move from the fullest nodes to the emptiest nodes
    failed     like removed, but applied at the end of the history, and nothing else moves

After a join or removal, roles are swapped within partitions until all nodes own equally many. This
moves no data. Copies of a partition are spread over as many zones as possible, which takes
priority over balance.

A node whose disk is full keeps its place in the map. Each of its partitions also goes to a
*stand-in*, which is a node with room (`add_stand_ins`).
"""

from collections import deque
from collections.abc import Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet
from copy import deepcopy
from functools import lru_cache
from heapq import heapify, heappop, heapreplace
from operator import itemgetter
from typing import Final

import msgspec

from aeorsync.core.hashing import content_hash, hasher
from aeorsync.core.paths import TreePath

PARTITIONS: Final = 271
"""The number of partitions. All nodes must agree on it, so it never changes."""
_FNV_OFFSET_BASIS: Final = 2_166_136_261
_FNV_PRIME: Final = 16_777_619
_MASK: Final = 0xFFFF_FFFF


_DIGITS: Final = 16
_SCORE_SIZE: Final = 8


def partition_of(path: TreePath) -> int:
    """Return the partition number of a path, starting at 0."""
    folder, _, name = path.rpartition("/")
    return fnv1a(name, _folder_hash(folder)) % PARTITIONS


def fnv1a(text: str, before: int = _FNV_OFFSET_BASIS) -> int:
    """Return the hash of a text. ``before`` is the hash of the preceding text."""
    # Python's UTF-16 codec prepends a byte order mark, which must not be hashed.
    is_plain = text.isascii()
    units = text.encode() if is_plain else memoryview(text.encode("utf-16")).cast("H")[1:]
    for unit in units:
        before = (before ^ unit) * _FNV_PRIME & _MASK
    return before


@lru_cache(1024)
def _folder_hash(folder: str) -> int:
    """Return the hash of a folder and its slash. Consecutive paths often share a folder."""
    return fnv1a(f"{folder}/")


class ContentNode(msgspec.Struct, frozen=True):
    """A current or former content node. Times are milliseconds since the Unix epoch."""

    node_id: int
    joined_at: int
    removed_at: int | None = None  # when it was removed; None if it was not
    zone: str | None = None  # None if no zone is configured


class PlacementMap(msgspec.Struct, frozen=True):
    """Which nodes hold which partition."""

    # For each partition the ids of its holders, its owner first.
    partitions: tuple[tuple[int, ...], ...]

    def holders(self, partition: int) -> tuple[int, ...]:
        """Return the nodes that hold a partition, its owner first; none if there are no nodes."""
        return self.partitions[partition]

    @property
    def digest(self) -> str:
        """A short hash that identifies the map."""
        return content_hash(msgspec.msgpack.encode(self.partitions)).hex()[:_DIGITS]

    def count_held(self, node_id: int) -> int:
        """Return how many partitions a node holds."""
        return sum(node_id in holders for holders in self.partitions)

    def count_owned(self, node_id: int) -> int:
        """Return how many partitions a node owns."""
        return sum(holders[:1] == (node_id,) for holders in self.partitions)


def make_map(
    sites: Collection[ContentNode],
    copies: int | None,
    *,
    zones: Collection[str] = (),
    failed: AbstractSet[int] = frozenset(),
) -> PlacementMap:
    """Return the map for one placement rule. The order of the nodes does not matter.

    ``sites`` are all nodes that ever stored content, including removed nodes. The ``failed`` nodes
    are currently unavailable. Each partition gets up to ``copies`` holders, or all nodes if
    ``copies`` is None. Only nodes in ``zones`` hold partitions, unless none of them is available.
    """
    chosen = [site for site in sites if site.zone in zones]
    if not any(site.removed_at is None and site.node_id not in failed for site in chosen):
        chosen = [*sites]
    known = tuple(sorted(chosen, key=lambda site: site.node_id))
    layout = _replay_history(known, copies or len(known))
    if gone := sorted(layout.held.keys() & failed):
        layout = deepcopy(layout)
        for node_id in gone:
            layout.remove_node(node_id)
    return PlacementMap(tuple(map(tuple, layout.holders)))


def add_stand_ins(
    placed: PlacementMap,
    sites: Collection[ContentNode],
    full: AbstractSet[int],
    with_room: AbstractSet[int],
) -> PlacementMap:
    """Return a map with one more node after each partition's holders for each ``full`` holder.

    The stand-ins are nodes ``with_room`` that are in the map already, and so in its zones. A zone
    that has no other copy is preferred.
    """
    zone_of = {site.node_id: site.zone for site in sites}
    candidates = {one for holders in placed.partitions for one in holders if one in with_room}
    partitions = []
    for partition, holders in enumerate(placed.partitions):
        nodes = [*holders]
        for _ in range(sum(one in full for one in holders)):
            zones = {zone_of[one] for one in nodes if one not in full}
            ranks = [
                (zone_of[one] in zones, _rendezvous_score(one, partition), one)
                for one in candidates.difference(nodes)
            ]
            if ranks:
                *_, stand_in = min(ranks)
                nodes.append(stand_in)
        partitions.append(tuple(nodes))
    return PlacementMap(tuple(partitions))


@lru_cache(32)
def _replay_history(sites: tuple[ContentNode, ...], copies: int) -> _Layout:
    """Replay the membership history. The result is cached and must not be modified."""
    layout = _Layout(copies, {site.node_id: site.zone for site in sites})
    events = []
    for site in sites:
        joined = (site.joined_at, site.node_id, layout.join)
        if site.removed_at is None:
            events.append(joined)
        elif site.removed_at > site.joined_at:
            events += [joined, (site.removed_at, site.node_id, layout.leave)]
    for _, node_id, happen in sorted(events, key=itemgetter(0, 1)):
        happen(node_id)
    return layout


class _Layout:
    """The assignment of copies to nodes at one point in the history.

    No choice may depend on the iteration order of a set, which can differ between Python versions.
    """

    def __init__(self, copies: int, zones: Mapping[int, str | None]) -> None:
        """Begin without nodes."""
        # For each partition the nodes that hold it, its owner first.
        self.holders: list[list[int]] = [[] for _ in range(PARTITIONS)]
        self.held: dict[int, set[int]] = {}  # for each node the partitions that it holds
        self._copies = copies
        self._zones = zones

    def join(self, node_id: int) -> None:
        """Give a new node its share. Copies move to no other node."""
        opens_zone = all(self._zones[one] != self._zones[node_id] for one in self.held)
        self.held[node_id] = set()
        for partition, holders in enumerate(self.holders):
            if len(holders) < self._copies:
                holders.append(node_id)
                self.held[node_id].add(partition)
            elif opens_zone and (twins := self._holders_sharing_zone(holders)):
                fullest = max(twins, key=lambda one: (len(self.held[one]), one))
                self._move(partition, fullest, node_id)
        self._move_copies_to(node_id)
        self._balance_ownership()

    def leave(self, node_id: int) -> None:
        """Remove a node permanently and rebalance the others."""
        self.remove_node(node_id)
        for zone in dict.fromkeys(self._zones[one] for one in self.held):
            inside = [one for one in self.held if self._zones[one] == zone]
            while self._move_copies_to(min(inside, key=lambda one: (len(self.held[one]), one))):
                pass
        self._balance_ownership()

    def remove_node(self, node_id: int) -> None:
        """Remove a node and reassign its partitions. Nothing else moves."""
        for partition in sorted(self.held.pop(node_id)):
            self.holders[partition].remove(node_id)
            zones = {self._zones[one] for one in self.holders[partition]}
            ranks = [
                (self._zones[one] in zones, len(held), _rendezvous_score(one, partition), one)
                for one, held in self.held.items()
                if partition not in held
            ]
            if ranks:
                *_, successor = min(ranks)
                self.holders[partition].append(successor)
                self.held[successor].add(partition)

    def _move_copies_to(self, node_id: int) -> bool:
        """Move copies from the fullest nodes to one that has fewer; return whether any moved."""
        mine = self.held[node_id]
        before = len(mine)
        if max(map(len, self.held.values())) - before <= 1:
            return False
        sources = [(-len(held), one) for one, held in self.held.items()]
        heapify(sources)
        while sources and -sources[0][0] - len(mine) > 1:
            load, source = sources[0]
            fits = self.held[source] - mine
            if self._zones[source] != self._zones[node_id]:
                fits = {one for one in fits if self._may_move(one, source, node_id)}
            if fits:
                self._move(
                    min(fits, key=lambda one: _rendezvous_score(node_id, one)), source, node_id
                )
                heapreplace(sources, (load + 1, source))
            else:
                heappop(sources)
        return len(mine) > before

    def _move(self, partition: int, source: int, target: int) -> None:
        holders = self.holders[partition]
        holders[holders.index(source)] = target
        self.held[source].remove(partition)
        self.held[target].add(partition)

    def _may_move(self, partition: int, source: int, target: int) -> bool:
        """Whether the move would keep the copies of a partition in at least as many zones."""
        others = {self._zones[one] for one in self.holders[partition] if one != source}
        return self._zones[target] not in others or self._zones[source] in others

    def _holders_sharing_zone(self, holders: Sequence[int]) -> list[int]:
        """Return the holders that share their zone with another holder."""
        zones = [self._zones[one] for one in holders]
        return [one for one in holders if zones.count(self._zones[one]) > 1]

    def _balance_ownership(self) -> None:
        """Swap roles within partitions until ownership counts differ by at most one."""
        while self.held:
            owned: dict[int, list[int]] = {one: [] for one in self.held}
            for partition, holders in enumerate(self.holders):
                owned[holders[0]].append(partition)
            swaps = _find_owner_swaps(owned, self.holders)
            if not swaps:
                return
            for partition, owner in swaps:
                holders = self.holders[partition]
                at = holders.index(owner)
                holders[0], holders[at] = owner, holders[0]


def _find_owner_swaps(
    owned: Mapping[int, Sequence[int]], holders: Sequence[Sequence[int]]
) -> list[tuple[int, int]]:
    """Return a chain of owner changes that moves a partition from a busiest node.

    The chain ends at a node that owns fewer partitions. Each intermediate node gives up one
    partition and receives one. The list is empty if no such chain exists.
    """
    counts = [len(mine) for mine in owned.values()]
    highest = max(counts)
    if highest - min(counts) <= 1:
        return []
    chains: dict[int, list[tuple[int, int]]] = {
        one: [] for one, mine in owned.items() if len(mine) == highest
    }
    ahead = deque(chains)
    while ahead:
        node_id = ahead.popleft()
        if len(owned[node_id]) < highest - 1:
            return chains[node_id]
        for partition in owned[node_id]:
            for other in holders[partition]:
                if other not in chains:
                    chains[other] = [*chains[node_id], (partition, other)]
                    ahead.append(other)
    return []


def _rendezvous_score(node_id: int, partition: int) -> bytes:
    """Return the rendezvous score of a node for a partition. Lower scores are preferred."""
    start = _SCORE_SIZE * partition
    return _rendezvous_scores(node_id)[start : start + _SCORE_SIZE]


@lru_cache(2048)
def _rendezvous_scores(node_id: int) -> bytes:
    return hasher().update(str(node_id).encode()).digest(_SCORE_SIZE * PARTITIONS)
