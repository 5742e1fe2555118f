"""Resolves the paths of WebDAV clients, and presents entries as WebDAV resources.

    file or folder          itself
    symlink                 its target; nothing if it is dangling
    a folder and a file     the folder, because WebDAV cannot show both under one name
    hidden from the key     nothing

A path may therefore pass through a symlink to a folder. Clients cannot distinguish such a symlink
from a folder, so nothing is deleted or moved through it (`reject_symlink_ancestor`). Listings omit
symlinks that could make a walk endless (`is_safe_to_walk`).

Clients differ in Unicode normalization: ``é`` is one code point for some and two for others. A
name therefore also matches an existing name in the other form.

The date of a file is its modification time rather than its upload time, unless it was restored
(`core.restore_marker`). Its ETag is derived from its content, so that a new date or permission bit
does not look like a content change.
"""

import unicodedata
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op, not_found_error
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, join, parent, to_key
from aeorsync.core.restore_marker import effective_mtime_s
from aeorsync.core.versions import Kind, Version
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.node.api.files import resolve
from aeorsync.node.api.files.listing import HIDDEN_PREFIX, is_listed
from aeorsync.node.api.request.credentials import DAV_PREFIX
from aeorsync.node.api.request.etag_headers import Validators
from aeorsync.node.storage.tree.views import Child, View
from aeorsync.wire.headers import format_etag

_ETAG_HASH_BYTES: Final = 15


_UNICODE_FORMS: Final = ("NFC", "NFD")


# Resolving paths


def parse_dav_path(text: str) -> TreePath:
    """Return the path in a URL, decoded.

    Raises:
        DeniedError: No file can have this name. Finder shows that as "not permitted".
    """
    try:
        return paths.parse(text)
    except BadRequestError as error:
        raise DeniedError(error.message) from error


def parse_address(text: str) -> TreePath:
    """Return the path in a header's URL, whatever its scheme and host: proxies change them."""
    address = text.strip()
    if not address.startswith("/"):
        address = "/" + address.partition("://")[2].partition("/")[2]
    prefix = DAV_PREFIX.decode()
    if not f"{address}/".startswith(prefix):
        raise BadRequestError(f"the URL in the header is outside {prefix}: {text[:200]}")
    return parse_dav_path(paths.decode(address[len(prefix) :].encode("latin-1", "replace")))


def format_href(path: TreePath, *, is_folder: bool) -> str:
    """Return the absolute path of a URL; that of a folder ends in a slash."""
    end = "/" if is_folder and path != ROOT else ""
    return DAV_PREFIX.decode() + quote(path[1:]) + end


def to_tree_path(view: View, requested: TreePath, access: Access) -> TreePath:
    """Return the tree path that a client's path refers to, whether or not it exists."""
    if requested.isascii() and view.is_folder(parent(requested)):
        return requested
    at = ROOT
    for name in paths.to_names(requested):
        at = _existing_unicode_form(view, join(_follow_to_folder(view, at, access), name), access)
        paths.reject_system(at)  # a symlink may lead to the root
    return at


def find_symlink_ancestor(view: View, requested: TreePath, access: Access) -> TreePath | None:
    """Return the first symlink that `to_tree_path` follows to reach a path, if any."""
    if view.is_folder(parent(requested)):
        return None
    at = ROOT
    for name in paths.to_names(parent(requested)):
        at = _existing_unicode_form(view, join(at, name), access)
        if _follow_to_folder(view, at, access) != at:
            return at
    return None


def reject_symlink_ancestor(view: View, requested: TreePath, access: Access) -> None:
    """Refuse to delete, move or replace something by a path that goes through a symlink."""
    link = find_symlink_ancestor(view, requested, access)
    if link is not None:
        raise DeniedError(
            f"{link} is a symlink, and files cannot be deleted or moved through it; nothing was"
            f" changed. Use the real path, {to_tree_path(view, requested, access)}"
        )


def _follow_to_folder(view: View, path: TreePath, access: Access) -> TreePath:
    """Return the folder that a path leads to, if it is a symlink to one; else the path."""
    visible = view.visible_at(path)
    if visible is None or not visible.winner.is_symlink:
        return path
    try:
        return resolve.resolve_entry(view, path, folder=True, access=access).path
    except NotFoundError, BadRequestError:
        return path


def _existing_unicode_form(view: View, path: TreePath, access: Access) -> TreePath:
    """Return the path in the Unicode form that exists, or unchanged if none does."""
    if path.isascii() or view.exists(path):
        return path
    name = paths.name(path)
    for form in _UNICODE_FORMS:
        other = join(parent(path), unicodedata.normalize(form, name))
        may_know = access.may_know_exists(other) or access.may_list(other)
        if other != path and may_know and view.exists(other):
            return other
    return path


def require_any_op(access: Access, path: TreePath, *ops: Op) -> None:
    """Reject a client that may perform none of the operations on a path.

    The status is 403 if the path is visible to the client, and otherwise 404, as if it were
    missing.
    """
    if not access.is_unrestricted and not any(access.may(path, op) for op in ops):
        if access.may_know_exists(path) or access.may_list(parent(path)):
            raise DeniedError(f"this key may not change {path}")
        raise not_found_error(path)


# Resources


@dataclass(frozen=True, slots=True)
class Resource:
    """A file or a folder."""

    path: TreePath  # where it is in the tree, under its own name
    content_path: TreePath  # where its content is: another path if and only if it is a symlink
    # The version, or None for an implicit folder.
    version: Version | None
    is_folder: bool
    has_conflict: bool = False  # whether the file has losing versions

    @property
    def created(self) -> int:
        """Creation time of the path in ms, preserved by moves and edits. 0 if unknown."""
        return 0 if self.version is None else self.version.created


def is_safe_to_walk(resource: Resource, *, is_behind_symlink: bool) -> bool:
    """Whether a listing may show a resource without making a walk of the tree endless.

    A walk passes at most one symlink to a folder, and none to a folder above that symlink.
    """
    if not resource.is_folder or resource.content_path == resource.path:
        return True
    return not (is_behind_symlink or paths.is_inside(resource.path, resource.content_path))


def dav_etag(version: Version) -> str:
    """Return the ETag of a file, quotes included."""
    return format_etag(urlsafe_b64encode(version.content.hash[:_ETAG_HASH_BYTES]).decode())


def cache_validators(version: Version) -> Validators:
    """Return the ETag and date with which a client validates its copy of a file."""
    return Validators(dav_etag(version), effective_mtime_s(version), is_date_user_supplied=True)


def resource_at(view: View, path: TreePath, access: Access) -> Resource | None:
    """Return the resource at a path, or None if it is missing or hidden from the client."""
    if path == ROOT:
        return Resource(ROOT, ROOT, None, is_folder=True) if access.may_list(ROOT) else None
    entry = view.live_entry(path)
    if entry is not None:
        row = Child(path, entry, visible_versions(entry))
    elif view.has_inside(to_key(path)):
        row = Child(path)
    else:
        return None
    return _visible_resource(view, row, access, may_see=access.may_know_exists(path))


def walk_resources(
    view: View, folder: TreePath, access: Access, after: TreePath | None, *, is_deep: bool
) -> Iterator[tuple[TreePath, Resource | None]]:
    """Yield the contents of a folder in tree order, each folder before its contents.

    Each path comes with the resource that the client may see there. ``after`` is the last path
    yielded earlier. Symlinks to folders are not followed.
    """
    levels = [view.children(folder)]
    if after is not None:
        key, above = to_key(after), [parent(after)]
        while above[-1] != folder:
            above.append(parent(above[-1]))
        levels = [view.children(one, after=key) for one in reversed(above)]
        if is_deep and _should_descend(view, after, access):
            levels.append(view.children(after))
    while levels:
        row = next(levels[-1], None)
        if row is None:
            levels.pop()
            continue
        yield (
            row.path,
            None if row.path.startswith(HIDDEN_PREFIX) else _visible_resource(view, row, access),
        )
        if is_deep and _should_descend(view, row.path, access):
            levels.append(view.children(row.path))


def _should_descend(view: View, path: TreePath, access: Access) -> bool:
    return (
        view.has_inside(to_key(path))
        and access.may_list(path)
        and not path.startswith(HIDDEN_PREFIX)
    )


def _visible_resource(
    view: View, row: Child, access: Access, *, may_see: bool = False
) -> Resource | None:
    """Return an entry as the client sees it. With ``may_see``, its own path is allowed."""
    version, kind = row.version, row.kind
    if kind != Kind.DIRECTORY and view.has_inside(to_key(row.path)):
        row, version, kind = Child(row.path), None, Kind.DIRECTORY
    if not ((may_see and kind != Kind.DIRECTORY) or is_listed(view, row, access)):
        return None
    if kind != Kind.SYMLINK:
        return Resource(row.path, row.path, version, kind == Kind.DIRECTORY, row.is_conflict)
    try:
        found = resolve.resolve_entry(view, row.path, access=access)
    except NotFoundError, BadRequestError:
        return None
    target = None if found.visible is None else found.visible.winner
    return Resource(row.path, found.path, target, found.kind == Kind.DIRECTORY)
