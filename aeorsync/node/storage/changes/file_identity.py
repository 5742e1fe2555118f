"""Decides, for every route, whether an entry written to a path is the same file as before.

The identity of a file or directory is its creation time (`Version.created`). An entry that
replaces a different one at the same path gets a different identity, even within the same
millisecond.

    event at a path                                           identity afterward
    ---------------                                           ------------------
    the file is written                                       unchanged
    a temporary file is moved over it                         unchanged (a save)
    it is deleted; an earlier temporary file is moved in      unchanged (a save)
    it is moved to a temporary name; a file takes its place   unchanged (a save)
    another entry is moved to a path that was never used      that of the moved entry
    another entry is moved to a path that was used before     new
    an older version is edited                                that of the older version
    an entry is created there                                 new

The steps count as a save only if one API key performs them within `SAVE_WINDOW_MS`. All of this is
read from the tree, so it also works across nodes and restarts. `core.temporary_names` recognizes
temporary names.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from aeorsync.core import temporary_names
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind, Vector, Version, symlink_content
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState, state_of
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.items import Fate, Reference
from aeorsync.node.storage.tree.move_records import Move

SAVE_WINDOW_MS: Final = 60_000
"""Longest time between the steps of one save."""
_AHEAD_MS: Final = 1_000
"""How far identities assigned within one millisecond may run ahead of the clock."""


def new_identity(draft: Draft, path: TreePath) -> int:
    """Return the identity for an entry created at a path now."""
    last = move_records.winning_version(draft, to_key(path))
    is_taken = last is not None and 0 <= last.created - draft.now_ms < _AHEAD_MS
    return last.created + 1 if last is not None and is_taken else draft.now_ms


def find_file_moved_to_temp(draft: Draft, path: TreePath) -> Version | None:
    """Return the tombstone of a file that this key has just moved to a temporary name."""
    tombstone = _recent_tombstone(draft, path)
    move = None if tombstone is None else move_records.moved_to(draft, path)
    return tombstone if move and temporary_names.is_move_to_temporary(path, move.target) else None


def find_saved_file(
    draft: Draft, source: TreePath, version: Version, target: TreePath
) -> Version | None:
    """Return the file that a move of ``version`` saves; None if the move is a rename."""
    there = move_records.winning_version(draft, to_key(target))
    if there is None or not version.kind == there.kind == Kind.FILE:
        return None
    is_temporary = temporary_names.is_temporary_for(source, target)
    if not there.deleted:
        return there if is_temporary else None
    if not is_temporary or _recent_tombstone(draft, target) is None:
        return None
    move = move_records.moved_to(draft, target)
    if move is None:
        return there if version.created <= there.updated else None
    is_aside = temporary_names.is_move_to_temporary(target, move.target)
    return there if is_aside and move.target != source else None


def plan_move(
    draft: Draft, source: TreePath, version: Version, target: TreePath, *, may_save: bool = True
) -> Move:
    """Return the move of ``version`` with its identity at the target. Call it before writing."""
    is_file, created = version.is_file, version.created
    saved = find_saved_file(draft, source, version, target) if may_save else None
    if saved is not None:
        created = saved.created
    elif draft.entry_at(target) is not None:
        # All files of one commit have the same time, so an earlier item here may have had it too.
        created = new_identity(draft, target)
    content = version.content.hash if is_file else b""
    return Move(source, target, version.created, created, is_file, saved is not None, content)


def identity_of_edit(draft: Draft, path: TreePath, winner: Version, base: Vector) -> int:
    """Return the identity of an edit whose writer had not seen the ``winner`` of its path."""
    earlier = [past.version for past in past_versions(draft.view, path)]
    earlier += entry.versions if (entry := draft.entry_at(path)) else ()
    edited = next((version for version in earlier if version.dot in base), None)
    if edited is not None and edited.created != winner.created:
        location = items.locate(draft, Reference(path, edited.created))
        return winner.created if location.reference == (path, winner.created) else edited.created
    if edited is None:  # it is not retained, so any other item that had this path may be meant
        key = move_records.record_key(path, move_records.TO)
        earlier += record.versions if key and (record := draft.entry(key)) else ()
        if any(version.created != winner.created for version in earlier):
            return new_identity(draft, path)
    return winner.created


def record_moves(draft: Draft, moves: Sequence[Move]) -> None:
    """Write the records of moves that the draft has made; see `storage.tree.move_records`."""
    directories = {move.source: move.target for move in moves if not move.is_file}
    for move in moves:
        forward(draft, move, is_copy=move.is_save)
        above, _, name = move.source.rpartition("/")
        is_carried = move.target == f"{directories.get(TreePath(above))}/{name}"
        if is_carried and move.source_created == move.target_created:
            continue
        key = move_records.record_key(move.source, move_records.TO)
        _write_record(draft, key, _record_state(move, move.target))
        if not move.is_save:
            key = move_records.record_key(move.target, move_records.FROM)
            _write_record(draft, key, _record_state(move, move.source))


def forward(draft: Draft, move: Move, *, is_copy: bool = False) -> None:
    """Write the forwarding record of a move; see `storage.tree.items`."""
    key = items.forwarding_key(Reference(move.source, move.source_created))
    _write_record(draft, key, _record_state(move, move.target, move.content, is_copy=is_copy))


def forward_restored(draft: Draft, restored: Iterable[tuple[TreePath, TreePath]]) -> None:
    """Lead the references of moved items back to the paths at which the draft has restored them.

    ``restored`` has each restored path, and the path from whose history its state was taken.
    """
    for path, source in restored:
        winner = move_records.winning_version(draft, to_key(path))
        if winner is None or winner.deleted:
            continue
        content = winner.content.hash if winner.is_file else b""
        others = items.live_identities(draft.entry_at(path)) - {winner.created}
        for created in (*sorted(others), winner.created):
            later, fate, _ = items.locate(draft.view, Reference(source, created))
            remains = later.created in items.live_identities(draft.entry_at(later.path))
            if fate is not Fate.UNKNOWN and later != (path, created) and not remains:
                forward(draft, Move(later.path, path, later.created, created, content=content))


def set_identity(draft: Draft, directory: TreePath, created: int) -> None:
    """Make a directory another item, without changing its contents."""
    visible = draft.live(directory)
    if visible is not None and visible.winner.created != created:
        state = state_of(visible.winner, created=created, author=None)
        # Versions in conflict with it stay in conflict.
        draft.write(directory, state, visible.winner.context if visible.losers else None)


def _record_state(
    move: Move, other_path: str, content: bytes = b"", *, is_copy: bool = False
) -> PathState:
    return PathState(
        kind=Kind.SYMLINK,
        deleted=True,
        content=symlink_content(other_path.encode()),
        target=other_path,
        executable=is_copy,
        created=move.source_created,
        mtime=move.target_created * NS_PER_MS,
        base=content,
    )


def _write_record(draft: Draft, key: bytes | None, state: PathState) -> None:
    if key is not None:
        draft.write_leading_tombstone(key, state)


def _recent_tombstone(draft: Draft, path: TreePath) -> Version | None:
    """Return the tombstone of a file that this key deleted or moved within `SAVE_WINDOW_MS`."""
    tombstone = move_records.winning_version(draft, to_key(path))
    if tombstone is None or not tombstone.deleted or not tombstone.is_file:
        return None
    is_recent = abs(draft.now_ms - tombstone.updated) <= SAVE_WINDOW_MS
    return tombstone if is_recent and tombstone.author == draft.author else None
