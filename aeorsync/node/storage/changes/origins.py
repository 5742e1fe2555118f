"""Assigns identities to the changes of a commit, as reported by a synced folder.

A synced folder sends a rename as a deletion and a new path. A `PathOrigin` states that both are
the same entry, or that the entry under an existing name is new. Origins do not affect the content
that is written.

A move is accepted only if the client moved the version that the node has at the source, and has
permission to move it. Otherwise the target counts as a copy: it is a new item, so no public link
or grant reaches it, but the denials of the source apply to it (`storage.tree.items`).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

import msgspec

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.dicts import without_keys
from aeorsync.core.merge import visible_versions, was_emptied
from aeorsync.core.paths import TreePath, ancestors, name, parent, to_key
from aeorsync.core.versions import Kind, Vector, covers
from aeorsync.node.storage.changes import file_identity, private_moves
from aeorsync.node.storage.changes.batch import Batch, Outcome, PutChange
from aeorsync.node.storage.changes.operations import FileState
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink, kind_of
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Fate, Reference
from aeorsync.node.storage.tree.move_records import Move


class PathOrigin(msgspec.Struct, frozen=True, gc=False):
    """The source of the entry that is at a path after a commit."""

    path: TreePath
    source: TreePath | None = None  # None if it is new
    base: Vector | None = None  # the versions of a file that the client had seen at the source


def apply_batch_with_origins(
    draft: Draft,
    changes: Batch,
    origins: Sequence[PathOrigin],
    expected: Mapping[TreePath, int],
    on_replaced: Callable[[TreePath], None],
) -> Outcome:
    """Call `private_moves.apply_batch_moving_stores` and apply the origins of the paths.

    ``expected`` is the result of `expectations.check`. ``on_replaced`` is called for each
    directory that the client has replaced by a new one.
    """
    if not (origins or expected):
        return private_moves.apply_batch_moving_stores(draft, changes)
    access = changes.access
    puts = {put.path: put for put in changes.puts}
    of_files = [origin for origin in origins if origin.path in puts]
    of_directories = [origin for origin in origins if origin.path not in puts]
    file_moves = list(_file_moves(draft, of_files, puts, access))
    moved = [*_directory_moves(draft, of_directories, file_moves, changes), *file_moves]
    emptied = set(_find_emptied(draft, file_moves, puts))
    copied = list(_copies(draft, origins, moved, access))
    created = dict(expected)
    created |= {origin.path: file_identity.new_identity(draft, origin.path) for origin in of_files}
    created |= {move.target: move.target_created for move in moved}
    replaced = [
        origin.path for origin in of_directories if _may_replace(draft, origin.path, access)
    ]
    # Do this first, so that no peer receives the new files before it learns that their directory
    # is new.
    for path in replaced:
        created[path] = file_identity.new_identity(draft, path)
    directories = without_keys(created, puts)
    for path, identity in directories.items():
        file_identity.set_identity(draft, path, identity)
    for origin in of_files:
        if _replaces_duplicate(draft, puts[origin.path], access):
            file_identity.set_identity(draft, origin.path, created[origin.path])
    outcome = private_moves.apply_batch_moving_stores(
        draft, replace(changes, puts=list(_with_identities(changes, created, emptied)))
    )
    for path, identity in directories.items():  # those that the batch has created
        file_identity.set_identity(draft, path, identity)
    _record_moves_and_copies(draft, moved, copied)
    for path in replaced:
        on_replaced(path)
    return outcome


def _record_moves_and_copies(
    draft: Draft, moved: Sequence[Move], copied: Sequence[tuple[Reference, TreePath]]
) -> None:
    """Record the source of each moved or copied item that the batch has written."""
    file_identity.record_moves(draft, [move for move in moved if _is_move_applied(draft, move)])
    for (source, identity), target in copied:
        if visible := draft.live(target):
            copy = Move(source, target, identity, visible.winner.created)
            file_identity.forward(draft, copy, is_copy=True)


def _copies(
    draft: Draft, origins: Sequence[PathOrigin], moved: Sequence[Move], access: Access
) -> Iterator[tuple[Reference, TreePath]]:
    """Yield the refused moves of the items that are still at their paths, or were deleted."""
    sources, targets = {move.source for move in moved}, {move.target for move in moved}
    for origin in origins:
        source = origin.source
        if source is None or source in sources or origin.path in targets:
            continue
        entry = draft.entry_at(source)
        if entry and access.may_read(source) and access.may(origin.path, Op.CREATE):
            reference = Reference(source, visible_versions(entry).winner.created)
            location = items.locate(draft, reference)
            if location.reference.path == source or location.fate is Fate.DELETED:
                yield location.reference, origin.path


def _file_moves(
    draft: Draft, origins: Sequence[PathOrigin], puts: Mapping[TreePath, PutChange], access: Access
) -> Iterator[Move]:
    """Yield the accepted moves of files and symlinks."""
    for origin in origins:
        source = origin.source
        visible = None if source is None else draft.live(source)
        if source is None or visible is None or visible.losers:
            continue
        kind = Kind.FILE if isinstance(puts[origin.path].state, FileState) else Kind.SYMLINK
        is_seen = visible.winner.kind == kind and covers(origin.base or (), visible.winner.dot)
        if is_seen and _may_move(source, access):
            yield file_identity.plan_move(draft, source, visible.winner, origin.path)


def _directory_moves(
    draft: Draft, origins: Sequence[PathOrigin], file_moves: Sequence[Move], changes: Batch
) -> Iterator[Move]:
    """Yield the accepted moves of directories.

    A directory has no version that a client could specify, and someone else may have replaced it.
    At least one of its files must therefore move with it, unless it is empty before and after. The
    target must be unused, or a link would serve files that others have put there.
    """
    if not any(origin.source for origin in origins):
        return
    carried = {pair for move in file_moves for pair in _implied_directory_moves(move)}
    made = {folder.path for folder in changes.folders}
    filled = {above for put in changes.puts for above in ancestors(put.path)}
    for origin in origins:
        source, target = origin.source, origin.path
        visible = None if source is None else draft.live(source)
        if source is None or visible is None or is_file_or_symlink(visible) or target not in made:
            continue
        if kind_of(draft.live(target)) == Kind.DIRECTORY or draft.has_inside(to_key(target)):
            continue
        is_empty = target not in filled and not draft.has_inside(to_key(source))
        if (is_empty or (source, target) in carried) and _may_move(source, changes.access):
            yield file_identity.plan_move(draft, source, visible.winner, target)


def _implied_directory_moves(move: Move) -> Iterator[tuple[TreePath, TreePath]]:
    """Yield the pairs of directories whose rename would explain the move of a file."""
    source, target = move.source, move.target
    while source != target and name(source) == name(target):
        source, target = parent(source), parent(target)
        yield source, target


def _may_move(source: TreePath, access: Access) -> bool:
    return all(access.may(source, op) for op in (Op.READ, Op.UPDATE, Op.DELETE))


def _may_replace(draft: Draft, path: TreePath, access: Access) -> bool:
    """Whether a directory is at a path, and the client may put another one in its place."""
    is_directory = kind_of(draft.live(path)) == Kind.DIRECTORY
    return is_directory and access.may(path, Op.DELETE) and access.may(path, Op.CREATE)


def _replaces_duplicate(draft: Draft, put: PutChange, access: Access) -> bool:
    """Whether a put would write no version, because it equals the one that it replaces."""
    visible = draft.live(put.path)
    if visible is None or not access.may(put.path, Op.UPDATE):
        return False
    return put.state.matches_version(visible.winner) and covers(put.base or (), visible.winner.dot)


def _find_emptied(
    draft: Draft, moves: Sequence[Move], puts: Mapping[TreePath, PutChange]
) -> Iterator[TreePath]:
    """Yield the new paths of the moved files that are empty, but were not created so."""
    for move in moves:
        if not puts[move.target].state.content.size and (source := draft.live(move.source)):
            had_content = source.winner.content.size or was_emptied(source.winner)
            if had_content:
                yield move.target


def _with_identities(
    changes: Batch, created: Mapping[TreePath, int], emptied: set[TreePath]
) -> Iterator[PutChange]:
    """Yield the puts with their identities. A second put of a path is another client's version."""
    left = dict(created)
    for put in changes.puts:
        if put.path in left:
            state = msgspec.structs.replace(put.state, created=left.pop(put.path))
            if put.path in emptied and isinstance(state, FileState):
                state = msgspec.structs.replace(state, is_emptied=True)
            yield PutChange(put.path, state, put.base)
        else:
            yield put


def _is_move_applied(draft: Draft, move: Move) -> bool:
    visible = draft.live(move.target)
    return visible is not None and visible.winner.created == move.target_created
