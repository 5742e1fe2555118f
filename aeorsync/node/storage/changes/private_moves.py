"""Moves the store of a private folder when its marker file is moved (`core.equivalent_paths`).

A client that syncs a folder above a private one gets the marker file, but not the ciphertext.
When its user renames a parent directory, the client deletes the marker file and writes it under
the new path, in one commit. The node recognizes that pair and moves the store in the same commit.

A store that is moved by itself leaves its marker file: ``private renew`` and ``mv`` rely on that.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import msgspec

from aeorsync.core import modes
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.dicts import group_pairs
from aeorsync.core.equivalent_paths import private_store_path
from aeorsync.core.paths import TreePath, ancestors, from_key
from aeorsync.core.private.layout import IGNORE_FILE, KDF_FILE, MARKER_TYPE, is_marker_type
from aeorsync.errors import ConflictError
from aeorsync.node.storage.changes import batch, operations
from aeorsync.node.storage.changes.batch import Batch, Outcome, PutChange, error_path
from aeorsync.node.storage.changes.operations import FileState
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.tree.directory_moves import rebase

_COMPARED_NAMES: Final = 16


def move_store(draft: Draft, root: TreePath, to: TreePath, access: Access) -> None:
    """Move the store of ``root``, if the draft has just moved a marker file from there to ``to``.

    Raises `ConflictError` if the store cannot be moved as a whole.
    """
    if not (_is_marker(draft, to) and _has_kdf_file(draft, root)) or draft.live(root) is not None:
        return
    store, target = private_store_path(root), private_store_path(to)
    inside = [from_key(key) for key in draft.keys_inside(store)]
    moved = {path: rebase(path, store, target) for path in (store, *inside)}
    if not all(access.may(a, Op.UPDATE) and access.may(b, Op.CREATE) for a, b in moved.items()):
        raise ConflictError(
            f"{root} is a private folder, and this API key may not move all of it to {to}; nothing"
            " was changed"
        )
    # The client may have sent its own copy of the directory and of the ignore file.
    ignore_file = f"{target}/{IGNORE_FILE}"
    if is_file_or_symlink(draft.live(target)) or {*map(from_key, draft.keys_inside(target))} - {
        ignore_file
    }:
        raise ConflictError(f"{target} exists, so the private folder {root} was not moved")
    old = draft.live(store)
    operations.make_folder(
        draft, target, closed=0 if old is None else old.winner.restricted_read_bits
    )
    for name in dict.fromkeys(path[len(store) + 1 :].partition("/")[0] for path in inside):
        source, goal = TreePath(f"{store}/{name}"), TreePath(f"{target}/{name}")
        operations.rename(draft, source, goal, access=access, replaces=True)
    if old is not None:
        operations.delete_entry(draft, store, None)


def apply_batch_moving_stores(draft: Draft, changes: Batch) -> Outcome:
    """Call `batch.apply_batch`, and move the stores of the marker files that the batch moves."""
    moves = _find_moved_markers(draft, changes)
    if not moves:
        return batch.apply_batch(draft, changes)
    # These directories are empty only after the stores have left.
    holding = {path for root in moves for path in (private_store_path(root), *ancestors(root))}
    early = [one for one in changes.deletes if one.path not in holding]
    late = [one for one in changes.deletes if one.path in holding]
    targets = set(moves.values())
    puts = [_with_marker_type(put) if put.path in targets else put for put in changes.puts]
    outcome = batch.apply_batch(draft, replace(changes, deletes=early, puts=puts))
    for root, to in moves.items():
        with error_path(to):
            move_store(draft, root, to, changes.access)
    rest = batch.apply_batch(draft, replace(changes, deletes=late, folders=(), puts=()))
    done = {one.path: one for one in (*outcome.deletes, *rest.deletes)}
    return replace(outcome, deletes=[done[one.path] for one in changes.deletes])


def _find_moved_markers(draft: Draft, changes: Batch) -> dict[TreePath, TreePath]:
    """Return the new path of each marker file that a batch deletes and writes elsewhere.

    All marker files have the same content, so they are paired by their modification times, which a
    rename keeps. The rest are paired without them, since some disks round these times.
    """
    if not changes.puts:
        return {}
    markers = {
        one.path: visible.winner
        for one in changes.deletes
        if (visible := draft.live(one.path)) is not None
        and is_marker_type(visible.winner.media_type)
        and _has_kdf_file(draft, one.path)
    }
    if not markers:
        return {}
    hashes = {version.content.hash for version in markers.values()}
    targets = {
        put.path: put.state.mtime
        for put in changes.puts
        if isinstance(put.state, FileState)
        and put.state.content.hash in hashes
        and not _has_kdf_file(draft, put.path)
    }
    moves = _match_moved_paths({path: version.mtime for path, version in markers.items()}, targets)
    return moves | _match_moved_paths(
        dict.fromkeys(markers.keys() - moves.keys()),
        dict.fromkeys(targets.keys() - moves.values()),
    )


def _match_moved_paths(
    sources: Mapping[TreePath, int | None], targets: Mapping[TreePath, int | None]
) -> dict[TreePath, TreePath]:
    """Pair paths with the same time, first by their trailing names and then by order."""
    moves: dict[TreePath, TreePath] = {}
    for count in range(_COMPARED_NAMES, -1, -1):
        waiting = group_pairs(
            ((targets[new], _trailing_components(new, count)), new)
            for new in sorted(targets.keys() - moves.values(), reverse=True)
        )
        for old in sorted(sources.keys() - moves.keys()):
            if alike := waiting.get((sources[old], _trailing_components(old, count))):
                moves[old] = alike.pop()
    return moves


def _trailing_components(path: TreePath, count: int) -> tuple[str, ...]:
    return tuple(path.rsplit("/", count)[1:])


def _with_marker_type(put: PutChange) -> PutChange:
    """Give a file the media type of a marker file; a synced folder does not send media types."""
    if not isinstance(put.state, FileState):
        return put
    content_type = modes.restrict_read_bits(
        MARKER_TYPE, modes.restricted_read_bits(put.state.content_type)
    )
    state = msgspec.structs.replace(put.state, content_type=content_type)
    return msgspec.structs.replace(put, state=state)


def _is_marker(draft: Draft, path: TreePath) -> bool:
    visible = draft.live(path)
    return visible is not None and is_marker_type(visible.winner.media_type)


def _has_kdf_file(draft: Draft, root: TreePath) -> bool:
    return draft.live(TreePath(f"{private_store_path(root)}/{KDF_FILE}")) is not None
