"""Lists a folder: filters, sorts and pages its entries.

With ``depth`` 0 the listing has the entries directly in the folder. With any other depth it has
the files and symlinks below the folder, down to that many further levels, but no folders; -1 means
all levels. With ``name`` it has everything at any depth whose name contains that text.

A caller with rules sees the entries that it may list and the folders that lead to them. Other
entries are not counted either. Each row says what the caller may do there.

A page by name (`api.request.paging`) reads only its own rows. They are in the order of the tree:
by the bytes of their names, with folders among files.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from blake3 import blake3
from msgspec import UNSET, UnsetType
from starlette.responses import Response

from aeorsync.api.files.long_listing import LongListing, Order, sort_key
from aeorsync.api.files.name_filter import NameFilter, WordFilter
from aeorsync.api.request import etag_headers, permissions
from aeorsync.api.request.paging import AFTER, Paging, brief, key_of, paged
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.caller_limits import Share
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Parameter, answer
from aeorsync.api.web.replies import Item, Listing
from aeorsync.core import paths
from aeorsync.core.auth.access import Access
from aeorsync.core.globs import Glob, parse_stated, require_light
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Kind, decode_entry
from aeorsync.errors import BadRequestError
from aeorsync.runtime.bridge import wait_for_end
from aeorsync.storage.tree.views import Child, View
from aeorsync.wire.limits import MAX_DEPTH

HIDDEN = "/.aeordb-"
"""Names at the root that begin like this are not listed."""
SHORT = 1000
"""Rows that are sorted in memory at once; a longer folder becomes a `LongListing`."""
_NS_PER_MS = 1_000_000
_SORTS = ("name", "size", "mtime", "created_at", "updated_at")
_ORDERS = ("asc", "desc")
_SORTING = ("sort", "order", "offset")
_BEHIND = b"\0\xff"
"""Put after the key of a folder, this sorts after all keys in it: no name begins like this."""

PARAMETERS = (
    AFTER,
    Parameter(
        "depth",
        {"type": "integer", "minimum": -1},
        "0: what is directly inside. n: files and symlinks down to n levels further; -1: all.",
    ),
    Parameter(
        "glob", {"type": "string"}, "Matches the whole path if it has a slash, else the name."
    ),
    Parameter(
        "name",
        {"type": "string"},
        "Files and folders at any depth whose names contain this, whatever the case.",
    ),
    Parameter(
        "words",
        {"type": "string"},
        "As `name`, for words in any order, also of folders above; `*.jpg` is a whole name.",
    ),
    Parameter("limit", {"type": "integer", "minimum": 0}, "Rows at most."),
    Parameter("offset", {"type": "integer", "minimum": 0}, "Rows to leave out first."),
    Parameter("sort", {"enum": list(_SORTS)}, "What to sort by, after folders."),
    Parameter("order", {"enum": list(_ORDERS)}, "Ascending or descending."),
)


@dataclass(frozen=True, slots=True)
class Options:
    """The parameters of a listing."""

    depth: int
    glob: Glob | None
    name: NameFilter | None
    limit: int | None
    offset: int
    sort: str
    is_descending: bool
    paging: Paging | None

    @property
    def mark(self) -> bytes:
        """A hash of the parameters that choose and sort rows; the same for all pages."""
        glob = "" if self.glob is None else self.glob.text
        name = None if self.name is None else self.name.text
        choice = (self.depth, self.sort, self.is_descending, glob, name)
        return blake3(repr(choice).encode()).digest()

    @classmethod
    def read(cls, query: Query) -> "Options":
        """Read the parameters."""
        glob, name = query.text("glob"), query.text("name")
        words = query.text("words")
        if words and (name or query.text("depth")):
            raise BadRequestError("words looks at every depth: leave out name and depth")
        if name and query.text("depth"):
            raise BadRequestError("name looks at every depth: leave out depth")
        paging = None if query.text("after") is None else Paging.read(query)
        if paging is not None and any(map(query.text, _SORTING)):
            raise BadRequestError("after goes by name: leave out sort, order and offset")
        return cls(
            depth=min(query.whole("depth", -1) or 0, MAX_DEPTH),
            glob=asked_glob(glob) if glob else None,
            name=NameFilter(name) if name else WordFilter(words) if words else None,
            limit=query.whole("limit", 0),
            offset=query.whole("offset", 0) or 0,
            sort=query.word("sort", _SORTS, "name"),
            is_descending=query.word("order", _ORDERS, "asc") == "desc",
            paging=paging,
        )


def list_folder(
    node: Node, view: View, folder: TreePath, options: Options, access: Access, share: Share
) -> Response:
    """Answer with one page of a folder, as a caller with this access may see it. Blocking.

    If there are more than `SHORT` rows to read, the answer reads them when it is sent.
    """

    def chosen(view: View, rows: Iterator[Child]) -> Iterator[Child]:
        for row in rows:
            wait_for_end()
            if is_wanted(row.path, options.glob) and is_listed(view, row, access):
                yield row

    def item(row: Child) -> Item:
        return item_of(node, row, access)

    paging = options.paging
    if paging is not None:
        start = _start(folder, paging.after)

        def page(view: View, most: int | None = None) -> Listing:
            rows = chosen(view, _rows(view, folder, options, start, most))
            part, last = paging.cut(rows, lambda row: _within(folder, row.path))
            return Listing(items=list(map(item, part)), limit=paging.limit, next=last)

        return paged(node, view, page, paging.limit + SHORT, (share, access))
    order = Order(options.sort, options.is_descending, options.limit, options.offset)
    with node.limits.walks.at_once(share.owner, access, SHORT) as most:
        # A search may read far more rows than it finds.
        found = [] if options.name else list(islice(_rows(view, folder, options), most + 1))
        if options.name or len(found) > most:
            return LongListing(
                node,
                lambda view: options.mark + access.digest + view.mark(folder),
                lambda view: chosen(view, _rows(view, folder, options)),
                order,
                item,
                share,
            )
        rows = list(chosen(view, iter(found)))
        rows.sort(key=sort_key(order.sort), reverse=order.is_descending)
        rows.sort(key=lambda row: row.kind != Kind.DIRECTORY)
        items = list(map(item, rows[order.offset : order.stop]))
    return answer(Listing(items=items, total=len(rows), limit=order.limit, offset=order.offset))


def _start(folder: TreePath, after: str) -> bytes:
    """Return the key that a page begins after; empty for the first page."""
    if after.startswith("/"):
        if not paths.is_inside(TreePath(after), folder):
            raise BadRequestError(f"after names nothing in {folder}")
        after = _within(folder, TreePath(after))
    return key_of(f"{folder}/{after}") if after.strip("/") else b""


def _within(folder: TreePath, path: TreePath) -> str:
    """Return a path relative to a folder that contains it."""
    return path.removeprefix(folder).removeprefix("/")


def _rows(
    view: View, folder: TreePath, options: Options, start: bytes = b"", most: int | None = None
) -> Iterator[Child]:
    """Yield the rows after a key, in the order of the tree, reading at most so many (`brief`)."""
    if options.name is not None:
        items = view.walk(folder, after=start)
        before = start or paths.to_key(folder)
        return options.name.rows(items if most is None else brief(items, most), before)
    rows = _rows_to(view, folder, options.depth, start)
    return rows if most is None else brief(rows, most)


def _rows_to(view: View, folder: TreePath, depth: int, start: bytes) -> Iterator[Child]:
    """Yield the rows down to a depth."""
    if depth == 0:
        yield from view.children(folder, after=start)
        return
    deepest = len(paths.to_names(folder)) + depth
    found = view.walk(folder, after=start)
    while (item := next(found, None)) is not None:
        key, data = item
        if depth > 0 and key.count(b"\0") > deepest:
            above = key.split(b"\0")[: deepest + 1]
            found = view.walk(folder, after=b"\0".join(above) + _BEHIND)
            continue
        entry = decode_entry(data)
        child = Child(paths.from_key(key), entry, visible_versions(entry))
        if child.kind != Kind.DIRECTORY:
            yield child


def asked_glob(text: str) -> Glob:
    """Return the glob that a question states, for `is_wanted`."""
    glob = (parse_stated if "/" in text else Glob.parse)(text)
    require_light([glob])
    return glob


def is_wanted(path: TreePath, glob: Glob | None) -> bool:
    """Whether listings may have a path, and a glob matches it: the whole path, or its name."""
    if path.startswith(HIDDEN):
        return False
    if glob is None:
        return True
    return glob.matches(path if "/" in glob.text else paths.name(path))


def is_listed(view: View, row: Child, access: Access) -> bool:
    """Whether a caller with this access may see an entry in the listing of its folder."""
    if access.is_everything:
        return True
    if not permissions.is_shown(access, row.path, row.kind):
        return False
    return row.entry is not None or permissions.has_shown(access, view, row.path)


def item_of(node: Node, row: Child, access: Access) -> Item:
    """Return an entry as listings show it."""
    version = row.version
    flags = UNSET if access.is_everything else permissions.shown_flags(access, row.path, row.kind)
    if version is None or row.entry is None:
        return _implied(row.path, flags)
    is_file = version.kind == Kind.FILE
    return Item(
        path=row.path,
        name=paths.name(row.path),
        entry_type=version.kind,
        hash=etag_headers.identity(row.path, version),
        size=version.content.size,
        created_at=version.created,
        updated_at=version.updated,
        content_type=version.media_type if is_file else None,
        content_hash=version.content.hash.hex() if is_file else None,
        etag=etag_headers.etag(node, row.path, row.entry),
        mtime=version.mtime // _NS_PER_MS,
        executable=version.executable,
        conflict=row.is_conflict and node.repository.policies.at(row.path).asks,
        target=version.target if version.kind == Kind.SYMLINK else UNSET,
        mode=UNSET if version.kind == Kind.SYMLINK else f"{version.mode:o}",
        effective_permissions=flags,
    )


def _implied(path: TreePath, flags: str | UnsetType) -> Item:
    """Return the row of a folder that has no entry of its own, only entries inside."""
    return Item(
        path=path,
        name=paths.name(path),
        entry_type=Kind.DIRECTORY,
        hash="",
        size=0,
        created_at=0,
        updated_at=0,
        content_type=None,
        content_hash=None,
        etag=None,
        mtime=0,
        executable=False,
        conflict=False,
        effective_permissions=flags,
    )
