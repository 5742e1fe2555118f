"""Finds the entry at a path, following symlinks as far as the caller's rules allow.

A symlink to a path that the caller may not read is treated as dangling.
"""

import msgspec

from aeorsync.core.auth.access import EVERYTHING, Access, not_found_error
from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.paths import TreePath, resolve_link, to_key
from aeorsync.core.versions import Entry, Kind
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.api.request.permissions import has_visible_entry
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.limits import MAX_LINK_HOPS


class ResolvedEntry(msgspec.Struct, frozen=True):
    """The entry that a path resolves to."""

    requested_path: TreePath
    path: TreePath  # differs from the requested path only if a symlink was followed
    entry: Entry | None  # None for an implicit folder
    visible: VisibleVersions | None

    @property
    def kind(self) -> Kind:
        """The kind of the entry."""
        return Kind.DIRECTORY if self.visible is None else Kind(self.visible.winner.kind)


def resolve_entry(
    view: View,
    requested_path: TreePath,
    *,
    follow: bool = True,
    folder: bool = False,
    access: Access = EVERYTHING,
) -> ResolvedEntry:
    """Return the entry at a path.

    With ``folder``, only a folder matches, even if a file has the same path.

    Raises:
        NotFoundError: The path is missing, is not a folder as required, or is a dangling symlink.
        BadRequestError: The symlinks form a loop, or there are too many.
    """
    path = requested_path
    visited = {path}
    while len(visited) <= MAX_LINK_HOPS + 1:
        found = _entry_at(view, requested_path, path, folder=folder)
        if not _may_read(view, found, access):
            raise not_found_error(requested_path)
        if not follow or found.visible is None or not found.visible.winner.is_symlink:
            if folder and found.kind == Kind.FILE:
                raise NotFoundError(f"{requested_path} is not a folder")
            return found
        target = resolve_link(path, found.visible.winner.target)
        if target is None:
            raise NotFoundError(f"{path} is a symlink with an invalid target")
        if target in visited:
            raise BadRequestError(f"{requested_path} is part of a symlink loop")
        visited.add(target)
        path = target
    raise BadRequestError(f"{requested_path} resolves through more than {MAX_LINK_HOPS} symlinks")


def _entry_at(
    view: View, requested_path: TreePath, path: TreePath, *, folder: bool
) -> ResolvedEntry:
    entry = view.live_entry(path)
    visible = visible_versions(entry) if entry is not None else None
    is_leaf = is_file_or_symlink(visible)
    if visible is None or (folder and is_leaf):
        if view.has_inside(to_key(path)) or (visible is None and path == "/"):
            return ResolvedEntry(requested_path, path, None, None)
        if visible is None:
            raise not_found_error(requested_path)
    return ResolvedEntry(requested_path, path, entry, visible)


def _may_read(view: View, found: ResolvedEntry, access: Access) -> bool:
    if access.is_unrestricted:
        return True
    if found.kind != Kind.DIRECTORY:
        return access.may_read(found.path)
    if not access.may_list(found.path):
        return False
    # An implicit folder exists only for callers that may know of an entry in it.
    return (
        found.path == "/"
        or found.visible is not None
        or has_visible_entry(access, view, found.path)
    )
