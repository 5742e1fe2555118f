"""Counts this node's files by the nodes that store them, from the inventories of all nodes.

A file that was just written has one copy for a moment. Beside the current counts, the tally
therefore keeps *settled* ones, in which a partition gets worse only after `SETTLE_S`.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from aeorsync.cluster.safety.inventory import ROW, Partition
from aeorsync.cluster.safety.parts import split_digests
from aeorsync.core.dicts import group_pairs
from aeorsync.core.placement import PARTITIONS

SETTLE_S: Final = 60.0
_DEFAULT_COPIES: Final = 2
"""A file that should be on all nodes is safe from the loss of one node with this many copies."""
Buckets = Mapping[int, bytes | None]
"""The bucket of each reporting node for one partition; None if it has not arrived yet."""


class FileGroup(NamedTuple):
    """Files that have the same holders and the same policy."""

    holders: frozenset[int]
    policy_copies: int  # 0 if the files should be on all nodes

    def wanted(self, members: int) -> int:
        """Return the number of copies that these files need in a cluster of ``members``."""
        return min(self.policy_copies or _DEFAULT_COPIES, members)

    def is_at_risk(self, members: int) -> bool:
        """Return whether these files have too few copies."""
        return len(self.holders) < self.wanted(members)


@dataclass(slots=True)
class Counts:
    """The number and the total size of the files in each group."""

    files: Counter[FileGroup] = field(default_factory=Counter)
    sizes: Counter[FileGroup] = field(default_factory=Counter)

    @classmethod
    def total(cls, several: Iterable["Counts"]) -> "Counts":
        """Return the sum of several counts."""
        total = cls()
        for counts in several:
            total.files.update(counts.files)
            total.sizes.update(counts.sizes)
        return total

    def limited_to(self, nodes: Iterable[int]) -> "Counts":
        """Return the counts without the copies on other nodes."""
        limited, kept = Counts(), frozenset(nodes)
        for group, files in self.files.items():
            smaller = FileGroup(group.holders & kept, group.policy_copies)
            limited.files[smaller] += files
            limited.sizes[smaller] += self.sizes[group]
        return limited

    @property
    def fewest_copies(self) -> int | None:
        """The fewest copies of any file; None if there are no files."""
        return min((len(group.holders) for group in self.files), default=None)

    def missing_on(self, node_id: int) -> tuple[int, int]:
        """Return the number and the size of the files for all nodes that one node lacks."""
        groups = [
            one for one in self.files if not one.policy_copies and node_id not in one.holders
        ]
        return sum(self.files[one] for one in groups), sum(self.sizes[one] for one in groups)

    def severity(self, members: int) -> tuple[bool, int]:
        """Return a value that is higher if the files are less safe."""
        fewest = members if self.fewest_copies is None else self.fewest_copies
        return any(group.is_at_risk(members) for group in self.files), -fewest


def find_holders(fingerprints: Sequence[bytes], buckets: Buckets) -> list[frozenset[int]]:
    """Return the nodes that store each of some files in one partition."""
    holders = [frozenset[int]()] * len(fingerprints)
    nodes_by_bucket = group_pairs((bucket, node) for node, bucket in buckets.items() if bucket)
    for bucket, nodes in nodes_by_bucket.items():
        stored = set(split_digests(bucket))
        extended = {before: before.union(nodes) for before in set(holders)}
        holders = [
            extended[before] if fingerprint in stored else before
            for fingerprint, before in zip(fingerprints, holders, strict=True)
        ]
    return holders


def _count_files(partition: Partition, buckets: Buckets) -> Counts:
    rows = list(ROW.iter_unpack(partition.rows))
    holders = find_holders([fingerprint for _, fingerprint, *_ in rows], buckets)
    sizes_by_group = group_pairs(
        ((nodes, copies), size)
        for nodes, (_, _, size, copies, _) in zip(holders, rows, strict=True)
    )
    counts = Counts()
    for group, sizes in sizes_by_group.items():
        counts.files[FileGroup(*group)] = len(sizes)
        counts.sizes[FileGroup(*group)] = sum(sizes)
    return counts


@dataclass(slots=True)
class _PartitionTally:
    inputs: tuple[Partition, Buckets] | None = None
    current: Counts = field(default_factory=Counts)
    settled: Counts = field(default_factory=Counts)
    worse_since: float | None = None  # from when `current` has been worse than `settled`

    def update(self, partition: Partition, buckets: Buckets, members: int, now: float) -> None:
        if (partition, buckets) != self.inputs:
            self.inputs, self.current = (partition, buckets), _count_files(partition, buckets)
        if self.settled is self.current:
            return
        self.worse_since = now if self.worse_since is None else self.worse_since
        is_worse = self.current.severity(members) > self.settled.severity(members)
        if not is_worse or now - self.worse_since >= SETTLE_S:
            self.settled, self.worse_since = self.current, None


class Tally:
    """The counts for this node's whole tree. One thread updates them, and any may read them."""

    def __init__(self) -> None:
        self.current = Counts()
        self.settled = Counts()
        # The nodes whose inventories were compared completely. Others may store more files.
        self.compared = frozenset[int]()
        self._partitions = [_PartitionTally() for _ in range(PARTITIONS)]
        self._inputs: object = None

    def update(
        self,
        partitions: Sequence[Partition],
        inventories: Mapping[int, Sequence[bytes | None]],
        members: int,
        now: float,
    ) -> None:
        """Count the partitions that have changed. ``inventories`` has each node's buckets."""
        is_settled = all(tally.worse_since is None for tally in self._partitions)
        if is_settled and (partitions, inventories) == self._inputs:
            return
        for number, (tally, partition) in enumerate(
            zip(self._partitions, partitions, strict=True)
        ):
            buckets = {node: inventory[number] for node, inventory in inventories.items()}
            tally.update(partition, buckets, members, now)
        self._inputs = partitions, inventories
        self.current = Counts.total(tally.current for tally in self._partitions)
        self.settled = Counts.total(tally.settled for tally in self._partitions)
        self.compared = frozenset(node for node, one in inventories.items() if None not in one)
