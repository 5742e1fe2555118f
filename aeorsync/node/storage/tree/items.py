"""Finds a file or directory by its identity, wherever it has moved.

A *reference* names one item permanently: a path that it had, and its identity at that path
(`storage.changes.file_identity`). Each entry that moves leaves a *forwarding record*:

    /.aeordb-system/forks/settled/<old path>/<identity, hex>/moved.to

It has the form of the records in `move_records`, so it replicates and expires like
a deletion. Two more fields are used. ``base`` is the content hash of a moved file. ``executable``
marks a *copy*: the content went to the target, but the item did not. Only denials follow a copy.
"""

from collections.abc import Container, Iterator
from enum import Enum, auto
from typing import Final, NamedTuple, Protocol

from aeorsync.core import temporary_names
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Entry, Version
from aeorsync.node.storage.tree import move_records

IMPLICIT: Final = 0
"""The identity of a directory that has contents, but no entry of its own."""


class TreeReader(move_records.EntryReader, Protocol):
    """A view or a draft."""

    def has_inside(self, key: bytes) -> bool:
        """Whether anything is live below a key."""


class Reference(NamedTuple):
    """A path, and the identity of an item at that path."""

    path: TreePath
    created: int


class Fate(Enum):
    """What has become of an item."""

    LIVE = auto()
    DELETED = auto()
    UNKNOWN = auto()


class Location(NamedTuple):
    """The last known reference of an item.

    Attributes:
        arrived_ms: When the item was moved to that path; 0 if it has not moved.
    """

    reference: Reference
    fate: Fate
    arrived_ms: int = 0


class _Hop(NamedTuple):
    target: Reference
    when_ms: int
    is_file: bool


def forwarding_key(reference: Reference) -> bytes | None:
    """Return the key of an item's forwarding record; None if the path is too long."""
    return move_records.record_key(
        reference.path, b"%x\0%s" % (reference.created, move_records.TO)
    )


def forwarding_record(tree: TreeReader, reference: Reference) -> Version | None:
    """Return the winning version of an item's forwarding record."""
    return move_records.winning_version(tree, forwarding_key(reference))


def live_identities(entry: Entry | None) -> set[int]:
    """Return the identities in an entry. There are several if two nodes each created an item."""
    versions = () if entry is None else entry.versions
    return {version.created for version in versions if not version.deleted}


def identity_at(tree: TreeReader, path: TreePath) -> int | None:
    """Return the identity of the item that readers see at a path, or None if there is none."""
    winner = move_records.winning_version(tree, to_key(path))
    if winner is not None and not winner.deleted:
        return winner.created
    return IMPLICIT if tree.has_inside(to_key(path)) else None


def locate(tree: TreeReader, reference: Reference) -> Location:
    """Follow the moves of an item.

    An item in a trash directory, and a file under a temporary name, count as deleted at their last
    ordinary path until they return to it, or leave the trash.
    """
    location, current, visited = Location(reference, Fate.UNKNOWN), reference, {reference}
    is_set_aside = False
    while (hop := _next_hop(tree, current)) is not None and hop.target not in visited:
        if is_set_aside:
            is_back = hop.target.path == location.reference.path
            is_set_aside = not (is_back or _leaves_trash(current.path, hop.target.path))
        else:
            is_set_aside = _sets_aside(current.path, hop)
        current = hop.target
        visited.add(current)
        if not is_set_aside:
            has_moved = current.path != location.reference.path
            arrived_ms = hop.when_ms if has_moved else location.arrived_ms
            location = Location(current, Fate.UNKNOWN, arrived_ms)
    return location._replace(fate=Fate.DELETED if is_set_aside else _fate(tree, current))


def moved_path(tree: TreeReader, reference: Reference) -> TreePath:
    """Return where an item was moved, even if another node has kept it alive at its old path."""
    record = forwarding_record(tree, reference)
    if record is None or record.executable or not record.target.startswith("/"):
        return reference.path
    return locate(tree, _target_of(record)).reference.path


def destinations(
    tree: TreeReader, reference: Reference, known: Container[Reference] = ()
) -> Iterator[Reference]:
    """Yield every reference to which an item or its content was moved, by any node.

    The ``known`` references are neither yielded nor followed.
    """
    waiting, visited = [reference], {reference}
    while waiting:
        source = waiting.pop()
        key = forwarding_key(source)
        record = None if key is None else tree.entry(key)
        targets = [] if record is None else [_target_of(version) for version in record.versions]
        if not targets and (hop := _next_hop(tree, source)):
            targets = [hop.target]
        for target in targets:
            if target.path.startswith("/") and target not in visited and target not in known:
                visited.add(target)
                waiting.append(target)
                yield target


def _next_hop(tree: TreeReader, reference: Reference) -> _Hop | None:
    """Return the move that took an item away from a path, unless the item is there again."""
    record, entry = forwarding_record(tree, reference), tree.entry(to_key(reference.path))
    versions = [v for v in (entry.versions if entry else ()) if v.created == reference.created]
    live_stamps = [version.stamp for version in versions if not version.deleted]
    if record is None:
        return None if live_stamps or entry is None else _hop_of_older_node(tree, reference)
    if record.executable or not record.target.startswith("/"):
        return None
    if max(live_stamps, default=0) > record.stamp:  # it was saved or restored since
        return None
    if not live_stamps and reference.created == IMPLICIT == identity_at(tree, reference.path):
        return None  # all directories without an entry have this identity
    return _Hop(_target_of(record), record.updated, bool(record.base))


def _hop_of_older_node(tree: TreeReader, reference: Reference) -> _Hop | None:
    """Return a move that left only the record of its path, which the next move overwrites."""
    move = move_records.moved_to(tree, reference.path)
    if move is not None and move.source_created == reference.created:
        return _Hop(Reference(move.target, move.target_created), move.when_ms, move.is_file)
    record = move_records.winning_version(
        tree, move_records.record_key(reference.path, move_records.TO)
    )
    if record is None or record.created != reference.created or not record.target.startswith("/"):
        return None
    return _Hop(_target_of(record), record.updated, is_file=True)


def _sets_aside(source: TreePath, hop: _Hop) -> bool:
    """Whether a move is a deletion or a step of a save, and not a rename."""
    target = hop.target.path
    if hop.is_file and temporary_names.is_move_to_temporary(source, target):
        return True
    return temporary_names.is_in_trash(target) and not temporary_names.is_in_trash(source)


def _leaves_trash(source: TreePath, target: TreePath) -> bool:
    """Whether a move takes an item out of a trash directory. A save's backup stays aside."""
    if temporary_names.is_temporary(source) or temporary_names.is_in_trash(target):
        return False
    return temporary_names.is_in_trash(source)


def _fate(tree: TreeReader, reference: Reference) -> Fate:
    entry = tree.entry(to_key(reference.path))
    if reference.created in live_identities(entry):
        return Fate.LIVE
    if reference.created == IMPLICIT and identity_at(tree, reference.path) == IMPLICIT:
        return Fate.LIVE
    versions = () if entry is None else entry.versions
    is_deleted = any(v.created == reference.created or v.is_purge for v in versions)
    return Fate.DELETED if is_deleted else Fate.UNKNOWN


def _target_of(record: Version) -> Reference:
    return Reference(TreePath(record.target), record.mtime // NS_PER_MS)
