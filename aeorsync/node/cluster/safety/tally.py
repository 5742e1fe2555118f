"""Counts this node's files by the nodes that store them, from the inventories of all nodes.

A file that was just written has one copy for a moment. Beside the current counts, the tally
therefore keeps *settled* ones, in which a partition gets worse only after one of its files has
been short of copies for `SETTLE_S`. A file that is saved every few seconds never is.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from aeorsync.core.dicts import group_pairs
from aeorsync.core.placement import PARTITIONS
from aeorsync.node.cluster.safety.inventory import DEFAULT_COPIES, ROW, Partition
from aeorsync.node.cluster.safety.parts import split_digests

SETTLE_S: Final = 60.0
Buckets = Mapping[int, bytes | None]
"""The bucket of each reporting node for one partition; None if it has not arrived yet."""


class FileGroup(NamedTuple):
    """Files that have the same holders and the same policy."""

    holders: frozenset[int]
    policy_copies: int  # 0 if the files should be on all nodes

    def wanted(self, members: int) -> int:
        """Return the number of copies that these files need in a cluster of ``members``."""
        return min(self.policy_copies or DEFAULT_COPIES, members)

    def is_at_risk(self, members: int) -> bool:
        """Return whether these files have too few copies."""
        return len(self.holders) < self.wanted(members)

    def severity(self, members: int) -> tuple[bool, int]:
        """Return a value that is higher if the files are less safe."""
        return self.is_at_risk(members), -len(self.holders)


@dataclass(slots=True)
class Counts:
    """The number and the total size of the files in each group."""

    files: Counter[FileGroup] = field(default_factory=Counter)
    sizes: Counter[FileGroup] = field(default_factory=Counter)

    @classmethod
    def total(cls, several: Iterable[Counts]) -> Counts:
        """Return the sum of several counts."""
        total = cls()
        for counts in several:
            total.files.update(counts.files)
            total.sizes.update(counts.sizes)
        return total

    def limited_to(self, nodes: Iterable[int]) -> Counts:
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


def _group_files(
    partition: Partition, buckets: Buckets
) -> dict[FileGroup, list[tuple[bytes, int]]]:
    """Return the fingerprint and the size of each file in a partition, by group."""
    rows = list(ROW.iter_unpack(partition.rows))
    holders = find_holders([fingerprint for _, fingerprint, *_ in rows], buckets)
    groups = group_pairs(
        ((nodes, copies), (fingerprint, size))
        for nodes, (_, fingerprint, size, copies, _) in zip(holders, rows, strict=True)
    )
    return {FileGroup(*group): files for group, files in groups.items()}


@dataclass(slots=True)
class _PartitionTally:
    inputs: tuple[Partition, Buckets] | None = None
    current: Counts = field(default_factory=Counts)
    settled: Counts = field(default_factory=Counts)
    # While `current` is worse than `settled`: one file that makes it so, and since when.
    witness: tuple[bytes, float] | None = None

    def update(self, partition: Partition, buckets: Buckets, members: int, now: float) -> None:
        if (partition, buckets) != self.inputs:
            self.inputs = partition, buckets
            self._count(_group_files(partition, buckets), members, now)
        if self.witness is None or now - self.witness[1] >= SETTLE_S:
            self.settled, self.witness = self.current, None

    def _count(
        self, groups: Mapping[FileGroup, list[tuple[bytes, int]]], members: int, now: float
    ) -> None:
        self.current = Counts(
            Counter({group: len(files) for group, files in groups.items()}),
            Counter({group: sum(size for _, size in files) for group, files in groups.items()}),
        )
        before = max(
            (group.severity(members) for group in self.settled.files), default=(False, -members)
        )
        worse = {
            fingerprint
            for group, files in groups.items()
            if group.severity(members) > before
            for fingerprint, _ in files
        }
        if self.witness is None or self.witness[0] not in worse:
            self.witness = (min(worse), now) if worse else None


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
        is_settled = all(tally.witness is None for tally in self._partitions)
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
