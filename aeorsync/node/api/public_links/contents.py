"""Serves the contents of a public link as a listing, a file or a ZIP archive.

Absolute paths and versions are never revealed, so responses have only the headers in
`_ALLOWED_HEADERS`. Browsers save a file regardless of its type, and would open it only in a
sandbox.

A link never exposes a private folder, whose key slots would let a visitor guess passphrases. It
also hides trash directories inside the shared folder, because their files were deleted.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import cache, partial
from itertools import islice
from typing import Final

import msgspec
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind, Version
from aeorsync.errors import AeorError, DeniedError, NotFoundError, TooLargeError
from aeorsync.node.api.bodies.streaming import with_recovery
from aeorsync.node.api.files import resolve
from aeorsync.node.api.files.downloads import ReadRequest, build_read_response
from aeorsync.node.api.files.listing import HIDDEN_PREFIX, ListingOptions
from aeorsync.node.api.files.resolve import ResolvedEntry
from aeorsync.node.api.files.thumbnails import requested_side, thumbnail_response
from aeorsync.node.api.files.zip_download import archive_response
from aeorsync.node.api.public_links.transfers import ResumableResponse
from aeorsync.node.api.public_links.visits import (
    LinkVisit,
    count_download,
    not_shared_error,
    require_still_valid,
)
from aeorsync.node.api.request.paging import Paging, tree_key_of
from aeorsync.node.api.request.transfers import RevocableResponse
from aeorsync.node.api.web.endpoint import Json, json_response, walk_response
from aeorsync.node.api.web.query import Query
from aeorsync.node.storage.access.public_links import is_hidden_from_link
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.tree.views import Child, View
from aeorsync.runtime import blocking
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire.headers import format_attachment
from aeorsync.wire.limits import MAX_DOWNLOAD_ENTRIES

_MEMORY_PER_ROW: Final = 600
_MAX_COUNTED_ENTRIES: Final = 20_000
"""Maximum number of entries counted for a page's folder totals. Beyond it, totals are omitted."""
_ALLOWED_HEADERS: Final = frozenset(
    {
        b"accept-ranges",
        b"content-length",
        b"content-range",
        b"content-type",
        b"etag",
        b"last-modified",
    }
)
SECURITY_HEADERS: Final = {
    "Content-Security-Policy": "sandbox",
    "Cross-Origin-Resource-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}


class SharedItem(msgspec.Struct, frozen=True, kw_only=True):
    """A file or folder in a public link.

    Attributes:
        entry_type: 2 for a file, 3 for a folder.
        size: Size in bytes. For a folder, the total size, or null if it is too large to count.
        files: Number of files in a folder, or null if it is too large to count.
        mtime: Modification time, in ms since the Unix epoch.
    """

    name: str
    entry_type: int
    size: int | None
    files: int | None = None
    mtime: int | None = None
    content_type: str | None = None


class SharedReply(msgspec.Struct, frozen=True, kw_only=True):
    """The listing of a path in a public link.

    Attributes:
        title: The title that the link's creator chose.
        sender: The name of the person who made the link. Null if a guest or an API key made it,
            or if it dates from before 0.5.0.
        hand_in: Whether this is an upload link, which shows no files.
        expires_at: When the link expires.
        entry_type: 2 if the path is a file, which is then the only item. 3 for a folder.
        items: The entries, folders first and then by name. Pages are sorted by the bytes of the
            names instead.
        has_previews: Whether files can be previewed before they are downloaded.
        downloads_left: Number of downloads after which the link expires. Null for no limit.
        space: Maximum total size of all uploads in bytes.
        next: Cursor for the next page, or null on the last page.
    """

    title: str
    hand_in: bool
    expires_at: int
    entry_type: int
    items: list[SharedItem]
    has_previews: bool = False
    downloads_left: int | None = None
    space: int | None = None
    sender: str | None = None
    next: str | None = None


async def list_contents(visit: LinkVisit) -> Json[SharedReply]:
    """Return the JSON listing of the visited path."""
    response = await walk_response(visit.call, partial(_build_listing, visit))
    _note_view(visit)
    return response


def _note_view(visit: LinkVisit) -> None:
    """Update the time of the link's last use, if the visitor has seen names or contents."""
    node = visit.call.node
    if not visit.link.hand_in and visit.call.request.method != "HEAD":
        node.limits.link_usage.note_view(visit.key, node.wall.now_ms(), node.wall.monotonic())


def _sender_name(visit: LinkVisit) -> str | None:
    """Return the person on whose login the link was made. Its user may be a guest's host."""
    accounts = visit.call.node.accounts
    login = accounts.by_id(visit.key.made_on) if visit.key.made_on else None
    person = None if login is None else accounts.users.get(login.user_id)
    return None if person is None else person.username


def _build_listing(visit: LinkVisit) -> SharedReply:
    """Build the listing of the visited path. Blocking."""
    link = visit.link
    reply = SharedReply(
        title=link.title,
        hand_in=link.hand_in,
        expires_at=visit.key.expires_at,
        entry_type=Kind.DIRECTORY,
        items=[],
        has_previews=not link.hand_in and link.downloads is None,
        downloads_left=visit.downloads_left,
        space=link.space if link.hand_in else None,
        sender=_sender_name(visit) if link.shows_sender else None,
    )
    if link.hand_in:
        return reply
    query = visit.call.query
    is_paged = query.text("after") is not None or query.text("limit") is not None
    paging = Paging.read(query) if is_paged else Paging("", MAX_DOWNLOAD_ENTRIES)
    with visit.call.node.repository.view() as view:
        found = _resolve_visited_path(view, visit)
        if found.visible is not None and found.kind != Kind.DIRECTORY:
            only = [_file_item(paths.name(found.requested_path), found.visible.winner)]
            return msgspec.structs.replace(reply, entry_type=Kind.FILE, items=only)
        rows = _visible_items(view, visit, found.path, paging.after)
        items, last = paging.take_page(rows, lambda one: one.name)
    if not is_paged:
        if last is not None:
            raise TooLargeError("this folder has too many entries; paginate with ?after=")
        items.sort(key=lambda item: (paths.name_sort_key(item.name), item.name))
        items.sort(key=lambda item: item.entry_type != Kind.DIRECTORY)
    return msgspec.structs.replace(reply, items=items, next=last)


def _visible_items(
    view: View, visit: LinkVisit, folder: TreePath, after: str
) -> Iterator[SharedItem]:
    """Yield the visible entries of a folder that sort after a name."""
    totals = cache(partial(_FolderTotals.count, view, visit, folder))
    for child in view.children(folder, after=tree_key_of(f"{folder}/{after}") if after else b""):
        raise_if_cancelled()
        visit.call.memory.reserve(_MEMORY_PER_ROW)
        item = _visible_item(view, visit, child, totals)
        if item is not None:
            yield item


def _resolve_visited_path(view: View, visit: LinkVisit) -> ResolvedEntry:
    """Resolve the visited path."""
    shared = view.visible_at(TreePath(visit.link.path)) if visit.subpath else None
    if is_file_or_symlink(shared):
        raise not_shared_error()  # after a conflict, a folder may have the file's name
    found = _resolve_if_exposed(view, visit, visit.path)
    if found is None:
        raise not_shared_error()
    return found


def _resolve_if_exposed(view: View, visit: LinkVisit, path: TreePath) -> ResolvedEntry | None:
    """Resolve a path. Return None if links must not expose it."""
    try:
        found = resolve.resolve_entry(view, path, access=visit.call.caller.access)
    except AeorError:
        return None
    version = None if found.visible is None else found.visible.winner
    is_hidden = path.startswith(HIDDEN_PREFIX) or _is_hidden(view, visit, found.path, version)
    return None if is_hidden else found


def _is_hidden(view: View, visit: LinkVisit, path: TreePath, version: Version | None) -> bool:
    return path.startswith(HIDDEN_PREFIX) or is_hidden_from_link(
        view, visit.link.path, path, version
    )


def _visible_item(
    view: View, visit: LinkVisit, child: Child, get_totals: Callable[[], _FolderTotals]
) -> SharedItem | None:
    """Return a listing item, or None if the link hides the entry."""
    if child.version is not None and child.kind == Kind.FILE:
        is_shown = visit.call.caller.access.may_read(child.path) and not _is_hidden(
            view, visit, child.path, child.version
        )
        return _file_item(paths.name(child.path), child.version) if is_shown else None
    found = _resolve_if_exposed(view, visit, child.path)
    if found is None:
        return None
    name = paths.name(child.path)
    if found.visible is not None and found.kind != Kind.DIRECTORY:
        return _file_item(name, found.visible.winner)
    totals = get_totals()
    is_counted = totals.is_complete and found.path == child.path
    return SharedItem(
        name=name,
        entry_type=Kind.DIRECTORY,
        size=totals.sizes[name] if is_counted else None,
        files=totals.files[name] if is_counted else None,
    )


def _file_item(name: str, version: Version) -> SharedItem:
    return SharedItem(
        name=name,
        entry_type=Kind.FILE,
        size=version.content.size,
        mtime=version.mtime // NS_PER_MS,
        content_type=version.media_type,
    )


@dataclass(frozen=True, slots=True)
class _FolderTotals:
    """The number and total size of the files in each subfolder, by subfolder name."""

    files: Counter[str] = field(default_factory=Counter)
    sizes: Counter[str] = field(default_factory=Counter)
    is_complete: bool = True  # whether all were counted

    @classmethod
    def count(cls, view: View, visit: LinkVisit, folder: TreePath) -> _FolderTotals:
        totals, access = cls(), visit.call.caller.access
        cut = len(to_key(folder)) + 1 if to_key(folder) else 0
        walk = view.walk(folder)
        for key, data in islice(walk, _MAX_COUNTED_ENTRIES):
            raise_if_cancelled()
            top, _, deeper = key[cut:].partition(b"\0")
            version = decode_winner(data) if deeper else None
            if version is None or not version.is_file:
                continue
            path = paths.from_key(key)
            if access.may_know_exists(path) and not _is_hidden(view, visit, path, version):
                totals.files[top.decode()] += 1
                totals.sizes[top.decode()] += version.content.size
        return totals if next(walk, None) is None else replace(totals, is_complete=False)


async def send_contents(visit: LinkVisit) -> Response:
    """Send the file at the path, or the folder as a ZIP archive."""
    if visit.link.hand_in:
        raise DeniedError("this link only accepts uploads: curl -T FILE LINK/")
    call, node = visit.call, visit.call.node
    is_head = call.request.method == "HEAD"
    side = requested_side(call)
    is_preview = bool(side or call.query.all_values("preview"))
    if is_preview and visit.link.downloads is not None:
        raise DeniedError("previews are unavailable because this link has a download limit")
    found = await blocking.run(_resolve_in_new_view, visit)
    name = paths.name(found.requested_path) or visit.link.title
    if side:
        version = None if found.visible is None else found.visible.winner
        thumbnail = await thumbnail_response(call, side, lambda: (node, version))
        thumbnail.headers.update(SECURITY_HEADERS)
        _note_view(visit)
        return thumbnail
    if found.kind == Kind.DIRECTORY:
        if is_head:
            archive = Response(media_type="application/zip")
            del archive.headers["content-length"]
        else:
            archive = await _as_counted_download(visit, await _download_archive(visit, found))
        return _as_attachment(visit, f"{name}.zip", archive)
    headers = call.headers()
    if visit.link.downloads is not None and not visit.is_download_counted:
        headers.pop(b"range", None)  # each request counts, so send the whole file
    request = ReadRequest(
        path=found.requested_path,
        is_folder=False,
        follow=True,
        version=None,
        options=ListingOptions.read(Query(b"")),
        headers=headers,
        is_head=is_head,
        access=call.caller.access,
        memory=call.memory,
    )
    try:
        response = await with_recovery(node, build_read_response, node, request)
    except NotFoundError as error:
        raise not_shared_error() from error
    is_counted = visit.link.downloads is not None or not _is_resumed_download(response)
    if response.status_code in {200, 206} and is_counted and not (is_head or is_preview):
        response = await _as_counted_download(visit, response)
    else:
        _note_view(visit)
    response.raw_headers[:] = [one for one in response.raw_headers if one[0] in _ALLOWED_HEADERS]
    return _as_attachment(visit, name, response)


async def _as_counted_download(visit: LinkVisit, response: Response) -> Response:
    """Count a download unless it is already counted. Under a limit, make it resumable."""
    await count_download(visit)
    node, download = visit.call.node, visit.unfinished_download
    downloads = node.limits.link_usage.unfinished_downloads
    if visit.link.downloads is not None and not visit.is_download_counted:
        download = downloads.add(visit.download_key, node.wall.monotonic())
    return response if download is None else ResumableResponse(response, download, downloads)


def _as_attachment(visit: LinkVisit, name: str, response: Response) -> Response:
    is_curl = visit.call.headers().get(b"user-agent", b"").startswith(b"curl/")
    response.headers["Content-Disposition"] = format_attachment(name, raw_utf8=is_curl)
    response.headers.update(SECURITY_HEADERS)
    return RevocableResponse(response, lambda: require_still_valid(visit))


def _resolve_in_new_view(visit: LinkVisit) -> ResolvedEntry:
    with visit.call.node.repository.view() as view:
        return _resolve_visited_path(view, visit)


def _is_resumed_download(response: Response) -> bool:
    """Whether a response resumes an earlier download."""
    part = response.headers.get("content-range", "")
    return part != "" and not part.startswith("bytes 0-")


async def _download_archive(visit: LinkVisit, found: ResolvedEntry) -> Response:
    try:
        return await archive_response(visit.call, [found.path], shared=TreePath(visit.link.path))
    except NotFoundError as error:
        raise not_shared_error() from error


class DownloadAddress(msgspec.Struct, frozen=True):
    """The URL of a download, which can be used and resumed for a day.

    Attributes:
        url: The URL on this node.
    """

    url: str


async def start_download(visit: LinkVisit) -> Json[DownloadAddress]:
    """Count a download and return its URL."""
    if visit.link.hand_in:
        raise not_shared_error()
    found = await blocking.run(_resolve_in_new_view, visit)
    if found.kind == Kind.DIRECTORY:
        # Check the archive now, while the page can show an error and no download is used up.
        await _download_archive(visit, found)
    await count_download(visit)
    download_pass = visit.create_access_token(visit.download_token_purpose())
    return json_response(
        DownloadAddress(f"{visit.path_url()}?download=1&pass={download_pass}"), 201
    )
