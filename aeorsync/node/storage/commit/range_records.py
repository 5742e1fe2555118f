"""The layout of records that describe a range of versions in one directory.

A record is always a tombstone, so it replicates and expires like any deletion. It is stored under
``forks/``:

    /.aeordb-system/forks/settled/<directory>/<kind>.<incarnation>-<last n>

A record covers the versions directly in that directory whose dots range from the number in its
target to the number in its name. Renaming or deleting a directory therefore adds one record for
all of its files. Entries in the root use their own path instead, because peer filters do not apply
to the root.
"""

from typing import Final, NamedTuple

from aeorsync.core.paths import parent_key
from aeorsync.core.tree.nodes import KeyFinder
from aeorsync.core.versions import Dot, Kind, Version, decode_entry, symlink_content
from aeorsync.node.storage.commit.path_state import PathState
from aeorsync.node.storage.tree.snapshot_records import RESOLVED

_DIGITS: Final = 16


class StoredRange(NamedTuple):
    """One version of a record, and the first and last record key that it covers."""

    first_key: bytes
    last_key: bytes
    record: Version


def directory_of(key: bytes) -> bytes:
    """Return the directory under which the records of a tree key are stored."""
    return parent_key(key) or key


def record_key(kind: bytes, directory: bytes, last: Dot) -> bytes:
    """Return the key of the record whose range ends with a dot."""
    return b"%s%s\0%s.%016x-%016x" % (RESOLVED, directory, kind, *last)


def is_record(kind: bytes, key: bytes) -> bool:
    """Whether a key is that of a record of this kind."""
    return key.startswith(RESOLVED) and key.rpartition(b"\0")[2].startswith(kind + b".")


def record_state(first: Dot, *, executable: bool = False, mtime: int = 0) -> PathState:
    """Return a record whose range starts with a dot; its mode and date may carry a value."""
    target = b"%016x" % first[1]
    return PathState(
        kind=Kind.SYMLINK,
        deleted=True,
        content=symlink_content(target),
        target=target.decode(),
        executable=executable,
        mtime=mtime,
    )


def next_ranges(tombstones: KeyFinder, start: bytes) -> list[StoredRange]:
    """Return the versions of the first record that ends at or after the key ``start``.

    Only records of the same kind, directory and incarnation are considered. A returned range may
    begin after ``start``.
    """
    found, prefix = tombstones.first_key_from(start), start[:-_DIGITS]
    if found is None or found[:-_DIGITS] != prefix:
        return []
    records = decode_entry(tombstones.get(found) or b"").versions
    return [StoredRange(prefix + record.target.encode(), found, record) for record in records]
