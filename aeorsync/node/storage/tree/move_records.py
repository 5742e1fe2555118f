"""Reads the records of where a file or directory was moved to and from.

    /.aeordb-system/forks/settled/<old path>/moved.to      a symlink to the new path
    /.aeordb-system/forks/settled/<new path>/moved.from    a symlink to the old path

Both records are always tombstones, so they replicate and expire like any deletion. ``created``
holds the identity at the old path, and ``mtime`` holds the identity at the new path
(`storage.changes.file_identity`).

These records serve the history of a path. To find an item, use `storage.tree.items`.

A path has records only for its latest moves. An entry that moved with its directory has no record
of its own. A record may be stale, so each is checked against the entries that it describes. A
record passes a peer's filter only if both of its paths do (`cluster.feed`).
"""

from collections.abc import Iterator
from typing import Final, Protocol

import msgspec

from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.hlc import wall_ms
from aeorsync.core.merge import decode_winner, visible_versions
from aeorsync.core.paths import MAX_PATH, ROOT, TreePath, from_key, parent, to_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Entry, Version
from aeorsync.node.storage.tree.snapshot_records import RESOLVED, history_owner_key
from aeorsync.node.storage.tree.views import View

TO: Final = b"moved.to"
FROM: Final = b"moved.from"
_MAX_MOVES: Final = 32
"""Maximum number of moves of one file to follow."""
_MAX_LEVELS: Final = 32
"""Maximum number of ancestors checked for a moved directory. Bounds the cost of deep paths."""
_DIRECTORY_MS: Final = 3_600_000
"""How long a synced folder may take to send all of a renamed directory."""


class EntryReader(Protocol):
    """A view or a draft."""

    def entry(self, key: bytes) -> Entry | None:
        """Return the entry at a key, live or deleted."""


class Move(msgspec.Struct, frozen=True, gc=False):
    """The move of one file, symlink or directory."""

    source: TreePath
    target: TreePath
    source_created: int  # its identity at the old path
    target_created: int  # its identity at the new path
    is_file: bool = False
    is_save: bool = False  # a temporary file that became an edit of the target; never stored
    content: bytes = b""  # the hash of a file; set only by `storage.changes.file_identity`
    when_ms: int = 0  # milliseconds since the Unix epoch; 0 until it is stored
    stamp: int = 0  # orders the stored moves
    author: int = NO_AUTHOR  # who moved it; set only by `moved_from` and `parse_forwarding`


def record_key(path: TreePath, name: bytes) -> bytes | None:
    """Return the key of the record `TO` or `FROM` of a path; None if the path is too long."""
    key = RESOLVED + to_key(path) + b"\0" + name
    return key if len(key) < MAX_PATH else None


def is_record(key: bytes) -> bool:
    """Whether a key is that of a move record."""
    return key.startswith(RESOLVED) and key.rpartition(b"\0")[2] in {TO, FROM}


def named_paths(key: bytes, record: Version) -> tuple[TreePath, TreePath]:
    """Return the path that a record belongs to, and the other path that it names."""
    owner = history_owner_key(key).removesuffix(b"\0%x" % record.created)  # see `items`
    return from_key(owner), TreePath(record.target)


def parse_forwarding(key: bytes, data: bytes) -> Move | None:
    """Return the move in a forwarding record (`items`); None for a copy or any other record."""
    if not key.endswith(TO):
        return None
    record = decode_winner(data)
    suffix = b"\0%x\0%s" % (record.created, TO)
    if record.executable or not key.endswith(suffix) or not record.target.startswith("/"):
        return None
    return Move(
        from_key(key[len(RESOLVED) : -len(suffix)]),
        TreePath(record.target),
        record.created,
        record.mtime // NS_PER_MS,
        is_file=bool(record.base),
        when_ms=record.updated,
        stamp=record.stamp,
        author=record.author,
    )


def has_departure(entries: EntryReader, path: TreePath) -> bool:
    """Whether anything was moved away from a path or from one of its ancestors."""
    return bool(_list_move_records(entries, path, TO))


def has_arrival_since(entries: EntryReader, path: TreePath, stamp: int) -> bool:
    """Whether anything was moved to a path or to one of its ancestors in or after a commit."""
    records = _list_move_records(entries, path, FROM)
    return any(record.updated >= wall_ms(stamp) for record, _, _ in records)


def moves_into(view: View, path: TreePath) -> Iterator[Move]:
    """Yield the last recorded move to a path, and to each path inside it, stale or not."""
    for key, data in view.tombstones(from_key(RESOLVED + to_key(path)), system=True):
        if not key.endswith(b"\0" + FROM):
            continue
        record = decode_winner(data)
        if record.target.startswith("/"):
            paths = TreePath(record.target), from_key(history_owner_key(key))
            identities = record.created, record.mtime // NS_PER_MS
            yield Move(*paths, *identities, when_ms=record.updated, stamp=record.stamp)


def moved_to(entries: EntryReader, path: TreePath) -> Move | None:
    """Return the move that left a tombstone at a path; None if it is live or was deleted."""
    gone = winning_version(entries, to_key(path))
    if gone is None or not gone.deleted or gone.is_purge:
        return None
    for record, other, is_own in _list_move_records(entries, path, TO):
        if is_own and record.created != gone.created:
            continue
        created = record.mtime // NS_PER_MS if is_own else gone.created
        there = winning_version(entries, to_key(other))
        if there is None or there.created != created or there.is_purge:
            continue
        arrival = None if is_own else moved_from(entries, other, created)
        if arrival is not None and arrival.source != path:
            continue  # another entry of the same commit, and so of the same identity
        if there.deleted:
            is_current = gone.stamp < record.stamp < there.stamp
        else:
            # A synced folder deletes the old directory last, perhaps in a later commit.
            is_late = gone.is_folder and gone.updated - record.updated < _DIRECTORY_MS
            is_current = gone.stamp < record.stamp or is_late
        if is_current:
            is_file = gone.is_file
            return Move(path, other, gone.created, created, is_file, when_ms=record.updated)
    return None


def later_moves(entries: EntryReader, path: TreePath) -> Iterator[Move]:
    """Yield, in order, the moves of the entry that was moved away from a path."""
    for _ in range(_MAX_MOVES):
        move = moved_to(entries, path)
        if move is None:
            return
        path = move.target
        yield move


def moved_from(
    entries: EntryReader, path: TreePath, created: int, before: int | None = None
) -> Move | None:
    """Return the move that brought an identity to a path, or None if it was created there.

    If ``before`` is given, only moves with a lower stamp count.
    """
    for record, other, is_own in _list_move_records(entries, path, FROM):
        is_it = record.mtime // NS_PER_MS == created if is_own else created <= record.updated
        is_earlier = before is None or record.stamp < before
        if is_it and is_earlier and (is_own or entries.entry(to_key(other)) is not None):
            was = record.created if is_own else created
            return Move(
                other,
                path,
                was,
                created,
                when_ms=record.updated,
                stamp=record.stamp,
                author=record.author,
            )
    return None


def earlier_moves(entries: EntryReader, path: TreePath, created: int) -> Iterator[Move]:
    """Yield the moves that brought an identity to a path, newest first."""
    before = None
    for _ in range(_MAX_MOVES):
        move = moved_from(entries, path, created, before)
        if move is None:
            return
        yield move
        path, created, before = move.source, move.source_created, move.stamp


def _list_move_records(
    entries: EntryReader, path: TreePath, name: bytes
) -> list[tuple[Version, TreePath, bool]]:
    """Return the move records of a path and its ancestors, newest first.

    Each item also holds the other path that the record implies for ``path``, and whether the
    record belongs to ``path`` itself.
    """
    found, one = [], path
    for _ in range(_MAX_LEVELS):
        if one == ROOT:
            break
        record = winning_version(entries, record_key(one, name))
        if record is not None and record.target.startswith("/"):
            found.append((record, TreePath(record.target + path[len(one) :]), one == path))
        one = parent(one)
    return sorted(found, key=lambda item: item[0].stamp, reverse=True)


def winning_version(entries: EntryReader, key: bytes | None) -> Version | None:
    """Return the winning version at a key, which may be a tombstone."""
    entry = None if key is None else entries.entry(key)
    return None if entry is None else visible_versions(entry).winner
