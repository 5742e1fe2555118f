"""`GET /search/summary`: the size, the date and the newest image of a folder.

Folders store no totals, so a summary reads the entries of the files, up to a limit. It covers only
the files that the caller may list. Other files do not count toward the limit either. A folder that
is missing or forbidden therefore looks like an empty one.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

import msgspec
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.private.layout import SUFFIX
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Version, decode_entry
from aeorsync.node.api.files.listing import (
    AFTER_SUBTREE_SUFFIX,
    MAX_INLINE_ROWS,
    is_listed,
    is_selected,
    listing_item,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import limit_rows, page_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    FORK,
    SNAPSHOT,
    Audience,
    Call,
    Revisions,
    Routes,
    integer_parameter,
    text_parameter,
)
from aeorsync.node.storage.tree.views import Child, View
from aeorsync.runtime import blocking
from aeorsync.wire.listings import Item
from aeorsync.wire.sync import KeyedEntry

MAX_FILES: Final = 100_000

routes = Routes()


class FolderSummary(msgspec.Struct, frozen=True):
    """The totals of the files in a folder, at any depth.

    Attributes:
        path: The folder.
        files: Number of files.
        size: Their total size in bytes.
        mtime: The latest modification time among them. None if there are no files.
        images: Number of images that the caller may read, without hidden ones.
        cover: The most recently modified of these images. None if there is none.
        is_complete: False if the folder has more files than the limit. The other fields then
            describe the first files in the order of their paths.
    """

    path: TreePath
    files: int
    size: int
    mtime: int | None
    images: int
    cover: Item | None
    is_complete: bool


@routes.add(
    "GET",
    "/search/summary",
    access=Audience.USER,
    reply=FolderSummary,
    parameters=(
        text_parameter("in", "The folder. The default is the root."),
        integer_parameter(
            "limit", "Maximum number of files.", minimum=1, maximum=MAX_FILES, default=MAX_FILES
        ),
        SNAPSHOT,
        FORK,
    ),
    revisions=Revisions.ALL,
)
async def summarize_folder(call: Call) -> Response:
    """Get the number, the size and the latest date of the files in a folder."""
    permissions.require_login(call)
    node, access = call.node, call.caller.access
    folder = paths.parse(call.query.text("in") or "/")
    limit = min(call.query.integer("limit", 1) or MAX_FILES, MAX_FILES)

    def summarize(view: View, max_rows: int | None) -> FolderSummary:
        entries = _walk_outside_forbidden_folders(view, folder, access)
        if max_rows is not None:
            entries = limit_rows(entries, max_rows)
        return _add_up(node, folder, _listed_files(view, entries, access), limit, access)

    def respond() -> Response:
        with node.tree.view() as view:
            return page_response(node, view, summarize, MAX_INLINE_ROWS, (call.memory, access))

    return await blocking.run(respond)


def _walk_outside_forbidden_folders(
    view: View, folder: TreePath, access: Access
) -> Iterator[KeyedEntry]:
    """Yield the entries below a folder, but at most one from each forbidden subfolder.

    That entry lets `limit_rows` count the work of skipping its folder.
    """
    if _is_forbidden(folder, access):
        return
    entries = view.walk(folder)
    checked_parent = paths.to_key(folder)
    # The loop replaces `entries` to continue after a forbidden folder.
    while (entry := next(entries, None)) is not None:
        yield entry
        key, _ = entry
        if access.is_unrestricted or paths.parent_key(key) == checked_parent:
            continue
        checked_parent = paths.parent_key(key)
        above = paths.ancestors(paths.from_key(key))
        subfolders = [path for path in above if len(path) > len(folder)]
        forbidden = [path for path in subfolders if _is_forbidden(path, access)]
        if forbidden:
            outermost = paths.to_key(forbidden[-1])
            entries = view.walk(folder, after=outermost + AFTER_SUBTREE_SUFFIX)


def _is_forbidden(folder: TreePath, access: Access) -> bool:
    """Whether the caller may list nothing in a folder, at any depth."""
    if access.may_inside(folder, Op.LIST):
        return False
    # The rules for a private folder also open its store, which has another path.
    is_in_store = f"{SUFFIX}/" in f"{folder}/"
    return not (is_in_store and access.may_list(folder))


def _listed_files(
    view: View, entries: Iterable[KeyedEntry], access: Access
) -> Iterator[tuple[Child, Version]]:
    """Yield the files that a listing would show to the caller."""
    for key, data in entries:
        blocking.raise_if_cancelled()
        entry = decode_entry(data)
        row = Child(paths.from_key(key), entry, visible_versions(entry))
        version = row.version
        if version is None or not version.is_file:
            continue
        if is_selected(row.path, glob=None) and is_listed(view, row, access):
            yield row, version


def _add_up(
    node: Node,
    folder: TreePath,
    files: Iterator[tuple[Child, Version]],
    limit: int,
    access: Access,
) -> FolderSummary:
    count = size = images = 0
    latest_ns: int | None = None
    cover: Child | None = None
    cover_ns = 0
    for row, version in islice(files, limit):
        count += 1
        size += version.content.size
        if latest_ns is None or version.mtime > latest_ns:
            latest_ns = version.mtime
        is_image = version.media_type.startswith("image/") and version.content.size > 0
        is_hidden = "/." in row.path.removeprefix(folder.rstrip("/"))
        if is_image and not is_hidden and access.may_read(row.path):
            images += 1
            if cover is None or version.mtime >= cover_ns:
                cover, cover_ns = row, version.mtime
    return FolderSummary(
        path=folder,
        files=count,
        size=size,
        mtime=None if latest_ns is None else latest_ns // NS_PER_MS,
        images=images,
        cover=None if cover is None else listing_item(node, cover, access),
        is_complete=next(files, None) is None,
    )
