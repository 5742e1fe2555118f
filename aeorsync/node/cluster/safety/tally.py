"""Counts this node's files by the nodes that store them, from the inventories of all nodes.

A file that was just written has one copy for a moment. Beside the current counts, the tally
therefore counts the *overdue* files, which alone raise an alarm. A path is overdue once it has
been at risk for `SETTLE_S`, however often it was saved meanwhile.

Inventories take seconds to arrive, so the newest version of a path that is saved all the time is
never confirmed. Such a path is not overdue while enough nodes *keep up*: they keep reporting
versions that this node has already replaced.
"""

import math
import struct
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
_WAIT: Final = struct.Struct("<8sd8sd")
"""The fields of a `_Wait`."""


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

    def add(self, group: FileGroup, sizes: Sequence[int]) -> None:
        """Count some files of one group."""
        if sizes:
            self.files[group] += len(sizes)
            self.sizes[group] += sum(sizes)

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

    def at_risk_by_first_holder(self, members: int) -> dict[int | None, tuple[int, int]]:
        """Return the number and the size of the files at risk, by the lowest id of their holders.

        The key is None for the files that no node stores.
        """
        at_risk = (group for group in self.files if group.is_at_risk(members))
        by_holder = group_pairs((min(group.holders, default=None), group) for group in at_risk)
        return {holder: self._sum(groups) for holder, groups in by_holder.items()}

    def missing_on(self, node_id: int) -> tuple[int, int]:
        """Return the number and the size of the files for all nodes that one node lacks."""
        groups = [
            one for one in self.files if not one.policy_copies and node_id not in one.holders
        ]
        return self._sum(groups)

    def _sum(self, groups: Sequence[FileGroup]) -> tuple[int, int]:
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


_File = tuple[bytes, bytes, int]
"""The digest of a file's path, its fingerprint and its size."""


def _group_files(partition: Partition, buckets: Buckets) -> dict[FileGroup, list[_File]]:
    """Return the files in a partition, by group."""
    rows = list(ROW.iter_unpack(partition.rows))
    holders = find_holders([fingerprint for _, fingerprint, *_ in rows], buckets)
    groups = group_pairs(
        ((nodes, copies), (path, fingerprint, size))
        for nodes, (path, fingerprint, size, copies, _) in zip(holders, rows, strict=True)
    )
    return {FileGroup(*group): files for group, files in groups.items()}


class _Wait(NamedTuple):
    """A file at risk, and the monotonic times since which its path and its content are."""

    path: bytes
    path_since: float
    fingerprint: bytes
    content_since: float


@dataclass(slots=True)
class _PartitionTally:
    inputs: tuple[Partition, Buckets, int] | None = None
    current: Counts = field(default_factory=Counts)
    overdue: Counts = field(default_factory=Counts)
    recount_at: float = math.inf  # when a file may become overdue although nothing changes
    waits: bytes = b""  # packed, because a million files are at risk while a node joins
    kept_up_at: dict[int, float] = field(default_factory=dict)  # by node

    def update(self, partition: Partition, buckets: Buckets, members: int, now: float) -> None:
        if (partition, buckets, members) == self.inputs and now < self.recount_at:
            return
        groups = _group_files(partition, buckets)
        at_risk = {group: files for group, files in groups.items() if group.is_at_risk(members)}
        waits = self._continue_waits((file for files in at_risk.values() for file in files), now)
        resaved = sum(wait.path_since < wait.content_since for wait in waits.values())
        keeping_up = self._find_nodes_that_keep_up(partition, buckets, resaved) if resaved else []
        self.kept_up_at = {
            node: then for node, then in self.kept_up_at.items() if now < then + SETTLE_S
        } | dict.fromkeys(keeping_up, now)

        self.current, self.overdue = Counts(), Counts()
        for group, files in groups.items():
            self.current.add(group, [size for *_, size in files])
        for group, files in at_risk.items():
            expected = FileGroup(group.holders.union(self.kept_up_at), group.policy_copies)
            is_stuck = expected.is_at_risk(members)
            sizes = []
            for _, fingerprint, size in files:
                wait = waits[fingerprint]
                if now >= (wait.path_since if is_stuck else wait.content_since) + SETTLE_S:
                    sizes.append(size)
            self.overdue.add(group, sizes)

        self.recount_at = self._find_next_deadline(waits.values(), now)
        self.waits = b"".join(_WAIT.pack(*wait) for wait in waits.values())
        self.inputs = partition, buckets, members

    def _find_next_deadline(self, waits: Iterable[_Wait], now: float) -> float:
        """Return when the counts can change although the inputs do not."""
        starts = {then for one in waits for then in (one.path_since, one.content_since)}
        deadlines = (then + SETTLE_S for then in starts.union(self.kept_up_at.values()))
        return min((one for one in deadlines if one > now), default=math.inf)

    def _continue_waits(self, at_risk: Iterable[_File], now: float) -> dict[bytes, _Wait]:
        """Return the wait of each file at risk, by its fingerprint."""
        path_since, content_since = {}, {}
        for path, path_then, fingerprint, content_then in _WAIT.iter_unpack(self.waits):
            path_since[path], content_since[fingerprint] = path_then, content_then
        return {
            fingerprint: _Wait(
                path, path_since.get(path, now), fingerprint, content_since.get(fingerprint, now)
            )
            for path, fingerprint, _ in at_risk
        }

    def _find_nodes_that_keep_up(
        self, partition: Partition, buckets: Buckets, resaved: int
    ) -> list[int]:
        """Return the nodes that newly report a replaced version for each of ``resaved`` paths.

        A fingerprint does not reveal its path, so only the numbers can be compared.
        """
        current = {fingerprint for _, fingerprint, *_ in ROW.iter_unpack(partition.rows)}
        previous = {} if self.inputs is None else self.inputs[1]
        found = []
        for node, bucket in buckets.items():
            before = previous.get(node)
            if bucket is not None and before is not None and bucket != before:
                replaced = set(split_digests(bucket)).difference(current, split_digests(before))
                if len(replaced) >= resaved:
                    found.append(node)
        return found


class Tally:
    """The counts for this node's whole tree. One thread updates them, and any may read them."""

    def __init__(self) -> None:
        self.current = Counts()
        self.overdue = Counts()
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
        is_due = any(now >= tally.recount_at for tally in self._partitions)
        if not is_due and (partitions, inventories, members) == self._inputs:
            return
        for number, (tally, partition) in enumerate(
            zip(self._partitions, partitions, strict=True)
        ):
            buckets = {node: inventory[number] for node, inventory in inventories.items()}
            tally.update(partition, buckets, members, now)
        self._inputs = partitions, inventories, members
        self.current = Counts.total(tally.current for tally in self._partitions)
        self.overdue = Counts.total(tally.overdue for tally in self._partitions)
        self.compared = frozenset(node for node, one in inventories.items() if None not in one)
