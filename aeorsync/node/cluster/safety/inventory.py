"""Keeps a row in memory for each current file, which says whether this node stores its content.

The rows follow the feed. All files are read again only after an event that adds or removes content
without changing the tree, which the caller names. An update runs in short blocking steps.
"""

import struct
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from aeorsync.core.paths import from_key
from aeorsync.core.placement import PARTITIONS, partition_of
from aeorsync.core.tree import merkle
from aeorsync.core.versions import Content, decode_entry
from aeorsync.node.cluster.safety.parts import short_digest
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.wire.sync import KeyedEntry

ROW: Final = struct.Struct("<8s8sQB?")
"""The path's digest, the file's fingerprint, its size, the copies that its folder's policy sets (0
for all nodes), and whether this node stores it."""
DEFAULT_COPIES: Final = 2
"""A file that should be on all nodes is safe from the loss of one node with this many copies."""
_ENTRIES_PER_STEP: Final = 2000
_MAX_FOLLOWED_CHANGES: Final = 50_000
"""After more changes, reading all files takes less memory than collecting the changed ones."""
_MAX_COPIES: Final = 255


class CurrentFile(NamedTuple):
    """A live version of a file."""

    key: bytes
    content: Content

    @property
    def fingerprint(self) -> bytes:
        """Identifies this content at this path."""
        return short_digest(self.content.hash + self.key)

    @property
    def partition(self) -> int:
        """The partition of its path."""
        return partition_of(from_key(self.key))


class Partition(NamedTuple):
    """This node's files in one partition."""

    rows: bytes
    bucket: bytes  # see `cluster.safety.parts`
    digest: bytes  # of the bucket

    @classmethod
    def from_rows(cls, rows: bytes) -> Partition:
        """Return the partition with these rows."""
        stored = (fingerprint for _, fingerprint, *_, is_here in ROW.iter_unpack(rows) if is_here)
        bucket = b"".join(sorted(stored))
        return cls(rows, bucket, short_digest(bucket))


def read_entries_after(view: View, after: bytes) -> list[KeyedEntry]:
    """Return the next live entries, without filling the cache. Empty at the end of the tree."""
    entries = merkle.scan(view.head.root, view.cache.reader(once=True), after + b"\0")
    return list(islice(entries, _ENTRIES_PER_STEP))


def current_files(entries: Iterable[KeyedEntry]) -> list[CurrentFile]:
    """Return the users' files in some entries, with each version of a conflict."""
    files = (
        CurrentFile(key, version.content)
        for key, data in entries
        if not is_system_key(key)
        for version in decode_entry(data).versions
        if version.is_file and not version.deleted
    )
    return list({(one.key, one.content.hash): one for one in files}.values())


def copies_in_policy(repository: Repository, key: bytes) -> int:
    """Return the number of copies that a file's policy calls for; 0 if all nodes store it."""
    placement = repository.placement
    group = placement.group_of(key)
    if group is None:
        return 0
    # A policy with only zones means all nodes in those zones, which may be just one.
    copies = group.copies or min(DEFAULT_COPIES, len(placement.holders(from_key(key)) or ()))
    return min(copies, _MAX_COPIES)


class Inventory:
    """The files of this node. Used by one task at a time."""

    def __init__(self, repository: Repository) -> None:
        self.partitions: Sequence[Partition] = ()  # empty until the first update has ended
        self._repository = repository
        self._position = (0, 0)  # the epoch and the last change that the rows include
        self._content_state: Hashable = None
        self._loss_count: int | None = None
        self._lost_chunks = 0
        self._has_lost_chunks = False

    def update(self, content_events: Hashable) -> Iterator[None]:
        """Bring the rows up to date. Each step of the iterator blocks.

        ``content_events`` must change whenever content was fetched or dropped without a commit.
        """
        repository, placement = self._repository, self._repository.placement
        position = repository.epoch, repository.head.seq
        state = (content_events, placement.digest, self._count_lost_chunks())
        if state == self._content_state and position == self._position:
            return
        can_follow = (
            state == self._content_state
            and position[1] - self._position[1] <= _MAX_FOLLOWED_CHANGES
            and repository.has_feed_since(*self._position)
        )
        yield from self._follow_feed(position[1]) if can_follow else self._read_all_files()
        self._position, self._content_state = position, state

    def _count_lost_chunks(self) -> int:
        """Count the damaged chunks. While there are none, the disk is left alone."""
        store = self._repository.store
        if self._lost_chunks or store.is_shared or store.loss_count != self._loss_count:
            self._loss_count = store.loss_count
            self._lost_chunks = len(LOST_CHUNKS.all(store))
            self._has_lost_chunks |= self._lost_chunks > 0
        return self._lost_chunks

    def _read_all_files(self) -> Iterator[None]:
        rows = [bytearray() for _ in range(PARTITIONS)]
        after = b""
        while True:
            with self._repository.view() as view:
                entries = read_entries_after(view, after)
                self._append_rows(entries, rows)
            if len(entries) < _ENTRIES_PER_STEP:
                break
            after = entries[-1][0]
            yield
        # Popping frees each array as soon as it has been copied.
        self.partitions = [Partition.from_rows(bytes(rows.pop(0))) for _ in range(PARTITIONS)]

    def _follow_feed(self, last_seq: int) -> Iterator[None]:
        seq, keys = self._position[1], set[bytes]()
        while seq < last_seq and (changes := self._repository.changes(seq, _ENTRIES_PER_STEP)):
            keys.update(change.key for change in changes if not is_system_key(change.key))
            seq = changes[-1].seq
        added = [bytearray() for _ in range(PARTITIONS)]
        remaining = iter(sorted(keys))
        while some := list(islice(remaining, _ENTRIES_PER_STEP)):
            with self._repository.view() as view:
                found = ((key, view.live_data(key)) for key in some)
                self._append_rows([(key, data) for key, data in found if data], added)
            yield
        changed_paths = set(map(short_digest, keys))
        partitions = list(self.partitions)
        for number in {partition_of(from_key(key)) for key in keys}:
            before = ROW.iter_unpack(partitions[number].rows)
            kept = b"".join(ROW.pack(*row) for row in before if row[0] not in changed_paths)
            partitions[number] = Partition.from_rows(kept + added[number])
        self.partitions = partitions

    def _append_rows(self, entries: Iterable[KeyedEntry], rows: Sequence[bytearray]) -> None:
        files = current_files(entries)
        absent = self._find_absent_contents(files)
        for file in files:
            copies = copies_in_policy(self._repository, file.key)
            is_here = file.content not in absent
            rows[file.partition].extend(
                ROW.pack(
                    short_digest(file.key), file.fingerprint, file.content.size, copies, is_here
                )
            )

    def _find_absent_contents(self, files: Sequence[CurrentFile]) -> set[Content]:
        """Return the contents that are not complete on this node.

        An entry is committed only after its content, unless the placement has recorded an
        exception. Without one, the chunks of terabytes need not be looked up.
        """
        placement = self._repository.placement
        is_settled = placement.digest == placement.complete_digest
        if is_settled and not (placement.has_missing_content or self._has_lost_chunks):
            files = [one for one in files if not placement.is_placed_here(one.key)]
        doubtful = [one.content for one in files if one.content.size]
        return set(doubtful) - self._repository.stored_contents(doubtful)
