"""Stores which version of a file each WebDAV client last read or wrote (`api.dav.saves`).

    /.aeordb-system/webdav-reads/<owner, 32 hex>/<slot, 3 hex>

Each API key has a hash table of `SLOTS` slots. A slot holds its latest `SLOT_RECORDS` records, so
the table has a fixed maximum size and old records are dropped.

Records refer to paths and contents by digests that are keyed with the API key's `Caller.secret`.
The digests therefore cannot be used to confirm a guessed path or content on a filtered peer, in an
export, or after a purge. A client that sends a token instead of its API key has no such secret, so
its digests are keyed with the key id.

A slot is stored as the tombstone of a symlink whose target holds the records as base64-encoded
MessagePack. A slot therefore replicates, needs no chunks, leaves the root of the live tree
unchanged, and expires like any other tombstone. If nodes write a slot concurrently, readers merge
its versions.
"""

import threading
from base64 import b64decode, b64encode
from collections.abc import Iterable
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import (
    MAX_TARGET,
    Dot,
    Kind,
    Vector,
    is_valid_vector,
    symlink_content,
)
from aeorsync.errors import DECODE_ERRORS
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState
from aeorsync.node.storage.tree.move_records import EntryReader
from aeorsync.node.storage.tree.snapshot_records import DAV_READS

SLOTS: Final = 4096
SLOT_RECORDS: Final = 8
MAX_CONTEXT: Final = 32
"""Maximum length of a version vector in a record, so that any record fits into a slot."""
MAX_PENDING: Final = 10_000
"""Maximum number of files with uncommitted reads. The oldest are dropped beyond this."""
_DIGEST_BYTES: Final = 8


class SeenVersion(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A file version that a client has seen."""

    content: bytes  # digest of its content hash
    context: Vector  # empty if it is unknown or too long


class ReadBeforeWrite(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A read that a file system driver may have made only in order to write the file."""

    at_ms: int
    before: SeenVersion  # the version that the client had seen before


class DisplacedVersions(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Versions that a client deleted or moved away without having read them."""

    at_ms: int
    dots: tuple[Dot, ...]
    moved_to: bytes  # digest of their new path; empty if they were deleted


class EarlierContents(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The contents that a client has had before its latest one, and may still have open."""

    digests: tuple[bytes, ...] = ()  # oldest first
    replaced_from: bytes = b""  # digest of its address, if it has replaced them by a write


NO_EARLIER_CONTENTS: Final = EarlierContents()


class ReadRecord(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The record of one program's last access to one path."""

    file: bytes  # digest of the path
    program: bytes  # digest of the User-Agent
    at_ms: int  # orders the records of a path; never decreases
    seen: SeenVersion
    reread: ReadBeforeWrite | None = None
    removed_ms: int = 0  # when the client deleted the file or moved it away; 0 if it did not
    displaced: DisplacedVersions | None = None
    deletable: bytes = b""  # digest of unread contents that the client may delete nevertheless
    earlier: EarlierContents = NO_EARLIER_CONTENTS


type ReadBatch = dict[tuple[bytes, bytes], tuple[ReadRecord, ...]]
"""Read records, indexed by table owner and path digest."""
_decoder: Final = msgspec.msgpack.Decoder(list[ReadRecord])


def digest(secret: bytes, data: bytes) -> bytes:
    """Return the short hash that identifies a path or content in an API key's records."""
    return blake3(secret + data).digest(_DIGEST_BYTES)


class ReadTable:
    """The stored read records of one API key. `save` writes the changes made by `put`."""

    def __init__(self, entries: EntryReader, owner: bytes) -> None:
        self._entries = entries
        self._owner = owner
        self._slots: dict[int, list[ReadRecord]] = {}
        self._changed: set[int] = set()

    def find(self, file: bytes) -> list[ReadRecord]:
        """Return the records of a path, one for each program."""
        return [one for one in self._records_in_slot(_slot_number(file)) if one.file == file]

    def put(self, read: ReadRecord) -> None:
        """Add a record, unless there is a later one for its path and program."""
        number = _slot_number(read.file)
        merged = _merge_read_records([*self._records_in_slot(number), read])
        if merged != self._slots[number]:
            self._slots[number] = merged
            self._changed.add(number)

    def save(self, draft: Draft) -> None:
        """Write the changed slots, dropping the oldest records from any that are full."""
        for number in sorted(self._changed):
            reads = self._slots[number][-SLOT_RECORDS:]
            while len(text := b64encode(msgspec.msgpack.encode(reads))) > MAX_TARGET:
                del reads[0]
            content = symlink_content(text)
            state = PathState(
                kind=Kind.SYMLINK, deleted=True, content=content, target=text.decode()
            )
            draft.write(self._slot_path(number), state)
        self._changed.clear()

    def _records_in_slot(self, number: int) -> list[ReadRecord]:
        if number not in self._slots:
            entry = self._entries.entry(to_key(self._slot_path(number)))
            versions = sorted(entry.versions, key=lambda one: one.rank) if entry else []
            reads = (read for one in versions for read in parse_slot(one.target))
            self._slots[number] = _merge_read_records(reads)
        return self._slots[number]

    def _slot_path(self, number: int) -> TreePath:
        return TreePath(f"{DAV_READS}/{self._owner.hex()}/{number:03x}")


def _slot_number(file: bytes) -> int:
    return int.from_bytes(file) % SLOTS


def _merge_read_records(reads: Iterable[ReadRecord]) -> list[ReadRecord]:
    """Return the latest record for each path and program, in the order of their arrival."""
    latest: dict[tuple[bytes, bytes], ReadRecord] = {}
    for read in reads:
        name = read.file, read.program
        if name not in latest or latest[name].at_ms < read.at_ms:
            latest.pop(name, None)
            latest[name] = read
    return list(latest.values())


def parse_slot(text: str) -> list[ReadRecord]:
    """Return the valid records of a slot, which is untrusted input from a peer."""
    try:
        reads = _decoder.decode(b64decode(text))
    except DECODE_ERRORS:
        return []
    return [
        read
        for read in reads
        if is_valid_vector(read.seen.context, MAX_CONTEXT)
        and (read.reread is None or is_valid_vector(read.reread.before.context, MAX_CONTEXT))
    ]


class PendingReads:
    """The uncommitted read records of this process. Thread-safe."""

    def __init__(self) -> None:
        self._reads: ReadBatch = BoundedDict(MAX_PENDING)
        self._lock = threading.Lock()

    def find(self, owner: bytes, file: bytes) -> tuple[ReadRecord, ...]:
        """Return the pending records of a path."""
        return self._reads.get((owner, file), ())

    def add(self, owner: bytes, read: ReadRecord) -> None:
        """Hold a record until it is committed."""
        with self._lock:
            merged = _merge_read_records([*self._reads.get((owner, read.file), ()), read])
            self._reads[owner, read.file] = tuple(merged[-SLOT_RECORDS:])

    def batch(self) -> ReadBatch:
        """Return all pending records; they stay pending until `discard`."""
        with self._lock:
            return dict(self._reads)

    def discard(self, batch: ReadBatch) -> None:
        """Drop the records of a committed batch, except those that have changed since."""
        with self._lock:
            for name, reads in batch.items():
                if self._reads.get(name) is reads:
                    del self._reads[name]


def save_batch(batch: ReadBatch, draft: Draft) -> None:
    """Write pending records into the tables of their keys."""
    tables = {owner: ReadTable(draft, owner) for owner, _ in batch}
    for (owner, _), reads in batch.items():
        for read in reads:
            tables[owner].put(read)
    for table in tables.values():
        table.save(draft)
