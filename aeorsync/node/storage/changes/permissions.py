"""Checks permissions in the writer thread, so nothing changes between check and write.

    put, copy to                 `Op.UPDATE` if the path exists, else `Op.CREATE`
    mkdir, move to, restore      `Op.CREATE`
    delete, copy, move a folder  each entry in the folder is checked:
                                 allowed             is deleted, copied or moved
                                 hidden              is ignored, as if it did not exist
                                 visible but denied  the whole operation is rejected

Missing parent folders are created without a check. A denied operation raises `NotFoundError`, and
so does a hidden file in place of a parent folder. No client may write to the system namespace,
whatever its access.
"""

from collections.abc import Iterable

from aeorsync.core.auth.access import Access, Op, not_found_error
from aeorsync.core.paths import TreePath, ancestors, from_key, reject_system, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import NotFoundError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink, kind_of


def refusal_error(access: Access, path: TreePath, text: str | None = None) -> NotFoundError:
    """Return the error for a denied operation. ``text`` replaces the message for a hidden path.

    Clients expect 404. The message depends only on the rules, and not on what is at the path.
    """
    if access.may_read(path):
        text = f"you can open {path}, but have no permission for this change. Ask its owner"
    return not_found_error(path) if text is None else NotFoundError(text)


def require_put(draft: Draft, path: TreePath, access: Access) -> None:
    """Check that the client may write to a path."""
    reject_system(path)
    if not access.is_unrestricted:
        op = Op.CREATE if draft.live(path) is None else Op.UPDATE
        _require_permission(draft, path, access, op)


def require_create(draft: Draft, path: TreePath, access: Access) -> None:
    """Check that the client may create a path."""
    reject_system(path)
    if not access.is_unrestricted:
        _require_permission(draft, path, access, Op.CREATE)


def _require_permission(draft: Draft, path: TreePath, access: Access, op: Op) -> None:
    if not access.may(path, op):
        raise refusal_error(access, path)
    for folder in ancestors(path):
        if is_file_or_symlink(draft.live(folder)) and not access.may_know_exists(folder):
            raise not_found_error(path)


def is_path_occupied(draft: Draft, path: TreePath, access: Access, kind: int) -> bool:
    """Whether an entry at or below a path prevents creating an entry of this kind there.

    Hidden entries below the path block a new file or symlink, but not a new folder.
    """
    if draft.live(path) is not None:
        return True
    if kind == Kind.DIRECTORY:
        return has_visible_entries(draft, path, access)
    return draft.has_inside(to_key(path))


def has_visible_entries(draft: Draft, path: TreePath, access: Access) -> bool:
    """Whether any entry below a path is visible to the client."""
    if access.is_unrestricted:
        return draft.has_inside(to_key(path))
    return any(access.may_know_exists(from_key(key)) for key in draft.keys_inside(path))


def permitted_paths(keys: Iterable[bytes], access: Access, op: Op) -> list[TreePath]:
    """Return the paths at which the client may do ``op``, without those hidden from it."""
    chosen = []
    for path in map(from_key, keys):
        if access.may(path, op):
            chosen.append(path)
        elif access.may_know_exists(path):
            raise refusal_error(access, path)
    return chosen


def require_move(draft: Draft, source: TreePath, target: TreePath, access: Access) -> None:
    """Check that the client may create the target, and cannot read more after the move."""
    if access.may_read(target) and not access.may_read(source):
        raise not_found_error(source)
    require_create(draft, target, access)


def require_copy(draft: Draft, source: TreePath, target: TreePath, access: Access) -> None:
    """Check that the client may write to the target. An existing folder is merged into."""
    kinds = {kind_of(draft.live(source)), kind_of(draft.live(target))}
    if kinds != {Kind.DIRECTORY} or not access.may_list(target):
        require_put(draft, target, access)
