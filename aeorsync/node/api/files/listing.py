"""Lists a folder: filters, sorts and paginates its entries.

With ``depth`` 0, the listing contains the direct children of the folder. With any other depth, it
contains the files and symlinks down to that many further levels, but no folders. A depth of -1
means all levels. With ``name``, it contains all entries at any depth whose name contains that
text.

A caller with rules sees the entries that it may list and the folders that lead to them. Other
entries are excluded from the total too. Each row includes the caller's permissions.

Pagination by name (`api.request.paging`) reads only the rows of the page. Rows are then in tree
order: sorted by the bytes of their names, with folders and files mixed.
"""

import re
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import aclosing, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, takewhile
from operator import attrgetter
from typing import Any, Final

from msgspec import UNSET, UnsetType
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.core import paths
from aeorsync.core.auth.access import Access
from aeorsync.core.batches import batched
from aeorsync.core.encoders import encode_json
from aeorsync.core.globs import Glob, check_match_cost, parse_user_glob
from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, fold_case, from_key, to_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind, decode_entry
from aeorsync.errors import BadRequestError, TooLargeError
from aeorsync.node.api.bodies.streaming import stream_in_threads
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.request.paging import AFTER, Paging, limit_rows, page_response, tree_key_of
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.chunk_access import identity_of
from aeorsync.node.api.state.files import MAX_SORTED_KEYS_BYTES
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    choice_parameter,
    integer_parameter,
    json_response,
    text_parameter,
)
from aeorsync.node.api.web.query import Query
from aeorsync.node.storage.snapshots.revisions import Revision
from aeorsync.node.storage.tree.private_folders import is_in_private_store
from aeorsync.node.storage.tree.views import Child, View
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.limits import MAX_DEPTH, MIB
from aeorsync.wire.listings import Item, Listing
from aeorsync.wire.sync import KeyedEntry

HIDDEN_PREFIX = "/.aeordb-"
"""Names at the root with this prefix are not listed."""
MAX_INLINE_ROWS = 1000
"""Maximum number of rows sorted immediately in memory. Larger folders use `LargeFolderListing`."""
_NUMERIC_SORT_FIELDS = {
    "size": "content.size",
    "mtime": "mtime",
    "created_at": "created",
    "updated_at": "updated",
}
_SORTS = ("name", *_NUMERIC_SORT_FIELDS)
_ORDERS = ("asc", "desc")
_SORT_PARAMETERS = ("sort", "order", "offset")
AFTER_SUBTREE_SUFFIX = b"\0\xff"
"""Appended to a folder's key, this sorts after all keys in it. No name starts with it."""

LISTING_PARAMETERS = (
    AFTER,
    integer_parameter(
        "depth",
        "0 lists direct children. n lists files and symlinks down to n further levels, and "
        "-1 at all levels.",
        minimum=-1,
    ),
    text_parameter(
        "glob",
        "A glob that is matched against the whole path if it contains a slash, otherwise "
        "against the name.",
    ),
    text_parameter(
        "name", "List files and folders at any depth whose names contain this text, ignoring case."
    ),
    text_parameter(
        "words",
        "Like `name`, but matches words in any order, including in parent folder names. A "
        "pattern such as `*.jpg` must match the whole name.",
    ),
    integer_parameter("limit", "Maximum number of entries to return.", minimum=0),
    integer_parameter("offset", "Number of entries to skip.", minimum=0),
    choice_parameter("sort", _SORTS, "The sort key. Folders always come first."),
    choice_parameter("order", _ORDERS, "Ascending or descending."),
)


MAX_WORDS: Final = 16


VIEW_HOLD_S: Final = 30.0
MAX_SORT_KEY_BYTES: Final = 128 * MIB
"""Maximum total size of a listing's sort keys in bytes: about a million names."""
_KEY_COST: Final = 48
_SPARE_KEYS: Final = 4096
_ROWS_PER_BATCH: Final = 256
_SEND_BUFFER_BYTES: Final = 3 * MIB
_SIGN_OFFSET: Final = 1 << 63

_now = SystemClock().monotonic


class NameFilter:
    """Selects the entries whose names contain a text.

    Matching ignores case and Unicode composition. It uses the keys in the tree, so only matching
    entries are decoded.
    """

    def __init__(self, text: str) -> None:
        self.text = fold_case(text)

    def _can_match(self, key: str) -> bool:
        """Whether a folded key, or one of its parent folders, can match."""
        return self.text in key

    def _matches(self, names: list[str]) -> bool:
        """Whether a path, given as its folded components, matches."""
        return self.text in names[-1]

    def matching_rows(self, items: Iterable[KeyedEntry], before: bytes) -> Iterator[Child]:
        """Yield the matching entries and implicit folders.

        ``items`` are the live items of the tree after the key ``before``, in tree order.
        """
        for key, data in items:
            folded = fold_case(key.decode())
            if self._can_match(folded):
                yield from self._matches_in_path(key, data, folded.split("\0"), before)
            before = key

    def _matches_in_path(
        self, key: bytes, data: bytes, folded: list[str], before: bytes
    ) -> Iterator[Child]:
        names = key.split(b"\0")
        # A folder directly precedes its contents, so the parents of `before` are already done.
        pairs = zip(names, before.split(b"\0"), strict=False)
        passed = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
        for count in range(passed + 1, len(names)):
            if self._matches(folded[:count]):
                yield Child(from_key(b"\0".join(names[:count])))
        if self._matches(folded):
            entry = decode_entry(data)
            yield Child(from_key(key), entry, visible_versions(entry))


class WordFilter(NameFilter):
    """Selects entries whose path contains all words and whose name contains at least one.

    Words may be in any order. A word that contains ``*`` must match the whole name.
    """

    def __init__(self, text: str) -> None:
        words = fold_case(text).replace("/", " ").split()
        if not 0 < len(words) <= MAX_WORDS:
            raise BadRequestError(f"words takes 1 to {MAX_WORDS} words")
        self.text = "\0".join(["", *words])
        self._plain = [word for word in words if "*" not in word]
        self._patterns = [re.split(r"\*+", word) for word in words if "*" in word]
        self._parts = {*self._plain, *(part for parts in self._patterns for part in parts)}

    def _can_match(self, key: str) -> bool:
        return all(part in key for part in self._parts)

    def _matches(self, names: list[str]) -> bool:
        name, path = names[-1], "/".join(names)
        if not all(word in path for word in self._plain):
            return False
        if self._patterns:
            return all(_matches_pattern(name, parts) for parts in self._patterns)
        return any(word in name for word in self._plain)


def _matches_pattern(name: str, parts: list[str]) -> bool:
    """Whether a name consists of these parts with any text between them. No backtracking."""
    first, *middle, last = parts
    if not name.startswith(first):
        return False
    rest = name[len(first) :]
    for part in middle:
        _, found, rest = rest.partition(part)
        if not found:
            return False
    return rest.endswith(last)


# Listing a folder


@dataclass(frozen=True, slots=True)
class ListingOptions:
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
    def digest(self) -> bytes:
        """A hash of the parameters that select and sort rows. It is the same for all pages."""
        glob = "" if self.glob is None else self.glob.text
        name = None if self.name is None else self.name.text
        choice = (self.depth, self.sort, self.is_descending, glob, name)
        return content_hash(repr(choice).encode())

    @classmethod
    def read(cls, query: Query) -> ListingOptions:
        """Read the parameters."""
        glob, name = query.text("glob"), query.text("name")
        words = query.text("words")
        if words and (name or query.text("depth")):
            raise BadRequestError("words searches at every depth: omit name and depth")
        if name and query.text("depth"):
            raise BadRequestError("name searches at every depth: omit depth")
        paging = None if query.text("after") is None else Paging.read(query)
        if paging is not None and any(map(query.text, _SORT_PARAMETERS)):
            raise BadRequestError("after paginates by name: omit sort, order and offset")
        return cls(
            depth=min(query.integer("depth", -1) or 0, MAX_DEPTH),
            glob=parse_glob(glob) if glob else None,
            name=NameFilter(name) if name else WordFilter(words) if words else None,
            limit=query.integer("limit", 0),
            offset=query.integer("offset", 0) or 0,
            sort=query.choice("sort", _SORTS, "name"),
            is_descending=query.choice("order", _ORDERS, "asc") == "desc",
            paging=paging,
        )


def list_folder(
    node: Node,
    view: View,
    folder: TreePath,
    options: ListingOptions,
    access: Access,
    memory: MemoryReservation,
) -> Response:
    """Return one page of a folder, filtered by the caller's permissions. Blocking.

    If there are more than `MAX_INLINE_ROWS` rows to read, they are read when the response is sent.
    """

    def select_rows(view: View, rows: Iterator[Child]) -> Iterator[Child]:
        for row in rows:
            raise_if_cancelled()
            if is_selected(row.path, options.glob) and is_listed(view, row, access):
                yield row

    def item(row: Child) -> Item:
        return listing_item(node, row, access)

    paging = options.paging
    if paging is not None:
        start = _page_start_key(folder, paging.after)

        def page(view: View, max_rows: int | None = None) -> Listing:
            rows = select_rows(view, _walk_rows(view, folder, options, start, max_rows))
            part, last = paging.take_page(rows, lambda row: _relative_path(folder, row.path))
            return Listing(items=list(map(item, part)), limit=paging.limit, next=last)

        return page_response(node, view, page, paging.limit + MAX_INLINE_ROWS, (memory, access))
    order = SortOrder(options.sort, options.is_descending, options.limit, options.offset)
    with node.limits.walks.inline_row_limit(memory.owner, access, MAX_INLINE_ROWS) as max_rows:
        # A search may read far more rows than it finds.
        found = (
            [] if options.name else list(islice(_walk_rows(view, folder, options), max_rows + 1))
        )
        if options.name or len(found) > max_rows:
            # A move in the current tree can hide an entry of a past tree.
            state = (
                b"" if node.is_current_tree or not access.has_denials else b"%d" % view.head.seq
            )
            return LargeFolderListing(
                node,
                lambda view: options.digest + access.digest + view.folder_digest(folder) + state,
                lambda view: select_rows(view, _walk_rows(view, folder, options)),
                order,
                item,
                memory,
            )
        rows = list(select_rows(view, iter(found)))
        rows.sort(key=sort_key(order.sort), reverse=order.is_descending)
        rows.sort(key=lambda row: row.kind != Kind.DIRECTORY)
        items = list(map(item, rows[order.offset : order.stop]))
    return json_response(
        Listing(items=items, total=len(rows), limit=order.limit, offset=order.offset)
    )


def _page_start_key(folder: TreePath, after: str) -> bytes:
    """Return the key after which a page starts, or empty bytes for the first page."""
    if after.startswith("/"):
        if not paths.is_inside(TreePath(after), folder):
            raise BadRequestError(f"after is not a path in {folder}")
        after = _relative_path(folder, TreePath(after))
    return tree_key_of(f"{folder}/{after}") if after.strip("/") else b""


def _relative_path(folder: TreePath, path: TreePath) -> str:
    """Return a path relative to a folder that contains it."""
    return path.removeprefix(folder).removeprefix("/")


def _walk_rows(
    view: View,
    folder: TreePath,
    options: ListingOptions,
    start: bytes = b"",
    max_rows: int | None = None,
) -> Iterator[Child]:
    """Yield the rows after a key in tree order, up to ``max_rows`` (`limit_rows`)."""
    if options.name is not None:
        items = view.walk(folder, after=start)
        before = start or paths.to_key(folder)
        found = options.name.matching_rows(
            items if max_rows is None else limit_rows(items, max_rows), before
        )
        if is_in_private_store(view, folder):
            return found
        return (row for row in found if not is_in_private_store(view, row.path))  # encrypted names
    rows = _rows_to_depth(view, folder, options.depth, start)
    return rows if max_rows is None else limit_rows(rows, max_rows)


def _rows_to_depth(view: View, folder: TreePath, depth: int, start: bytes) -> Iterator[Child]:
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
            found = view.walk(folder, after=b"\0".join(above) + AFTER_SUBTREE_SUFFIX)
            continue
        entry = decode_entry(data)
        child = Child(paths.from_key(key), entry, visible_versions(entry))
        if child.kind != Kind.DIRECTORY:
            yield child


def parse_glob(text: str) -> Glob:
    """Parse the glob of a request, for `is_selected`."""
    glob = (parse_user_glob if "/" in text else Glob.parse)(text)
    check_match_cost([glob])
    return glob


def is_selected(path: TreePath, glob: Glob | None) -> bool:
    """Whether a path is not hidden and the glob, if any, matches the path or its name."""
    if path.startswith(HIDDEN_PREFIX):
        return False
    return glob is None or glob.matches_in_listing(path)


def is_listed(view: View, row: Child, access: Access) -> bool:
    """Whether a caller with this access may see an entry in the listing of its folder."""
    if access.is_unrestricted:
        return True
    if not permissions.is_listed(access, row.path, row.kind):
        return False
    return row.entry is not None or permissions.has_visible_entry(access, view, row.path)


def listing_item(node: Node, row: Child, access: Access) -> Item:
    """Return the listing item for an entry."""
    version = row.version
    flags = (
        UNSET if access.is_unrestricted else permissions.listed_flags(access, row.path, row.kind)
    )
    if version is None or row.entry is None:
        return _implicit_folder_item(row.path, flags)
    is_file = version.is_file
    return Item(
        path=row.path,
        name=paths.name(row.path),
        entry_type=version.kind,
        hash=identity_of(row.path, version),
        size=version.content.size,
        created_at=version.created,
        updated_at=version.updated,
        content_type=version.media_type if is_file else None,
        content_hash=version.content.hash.hex() if is_file else None,
        etag=etag_headers.etag_of_read(node, row.path, row.entry),
        mtime=version.mtime // NS_PER_MS,
        executable=version.executable,
        conflict=row.is_conflict and node.repository.policies.at(row.path).needs_manual_resolution,
        target=version.target if version.is_symlink else UNSET,
        mode=UNSET if version.is_symlink else f"{version.mode:o}",
        effective_permissions=flags,
    )


def _implicit_folder_item(path: TreePath, flags: str | UnsetType) -> Item:
    """Return the listing item for an implicit folder, which has no entry of its own."""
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


# Long folders


@dataclass(frozen=True, slots=True)
class SortOrder:
    """The sort order and page bounds of a listing."""

    sort: str
    is_descending: bool  # whether the order is descending; folders always come first
    limit: int | None  # rows of the page; None for all
    offset: int  # rows before the page

    @property
    def stop(self) -> int | None:
        """Rows up to the end of the page; None for all."""
        return None if self.limit is None else self.offset + self.limit


def sort_key(sort: str) -> Callable[[Child], bytes]:
    """Return the function that makes the sort key of a row: bytes that end in its path."""

    def by_name(row: Child) -> bytes:
        return f"{paths.name_sort_key(paths.name(row.path))}\0{row.path}".encode()

    if sort == "name":
        return by_name
    number = attrgetter(_NUMERIC_SORT_FIELDS[sort])

    def by_number(row: Child) -> bytes:
        value: int = 0 if row.version is None else number(row.version)
        return (value + _SIGN_OFFSET).to_bytes(9, "big") + by_name(row)

    return by_number


class LargeFolderListing(Response):
    """Lists a large folder in bounded memory, without delaying other requests.

    The listing waits for a walk slot, walks the folder once, and keeps only a sort key for each
    row. The keys count toward the request's memory. If there are too many, only those that can be
    on the page are kept. Otherwise they are cached for later pages until the folder changes. The
    rows of the page are then read again in batches and sent.

    The client sees the folder as it was when the walk began. If sending takes longer than
    `VIEW_HOLD_S`, the remaining rows are sent in their current state, and deleted rows are
    omitted.

    ``cache_key`` identifies the rows in a view and their order; see `SortedFolderCache`. ``rows``
    yields all rows, and blocks.
    """

    def __init__(  # all that a listing depends on
        self,
        node: Node,
        cache_key: Callable[[View], bytes],
        rows: Callable[[View], Iterator[Child]],
        order: SortOrder,
        item: Callable[[Child], Any],
        memory: MemoryReservation,
    ) -> None:
        super().__init__()
        self._node = node
        self._cache_key = cache_key
        self._rows = rows
        self._order = order
        self._item = item
        self._memory = memory

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Collect the sort keys, then send the page."""
        self._memory.reserve(_SEND_BUFFER_BYTES)
        # A cancelled walk may already have opened its view.
        with closing(_HeldView(self._node.tree)) as held:
            gather = partial(self._collect_page_keys, held)
            page, total = await self._node.limits.walks.run(gather, self._memory.owner, receive)
            parts = stream_in_threads(self._serialize(held, page, total), self._run_queued)
            async with aclosing(parts):
                response = StreamingResponse(parts, media_type="application/json")
                await response(scope, receive, send)

    async def _run_queued(self, serialize_batch: Callable[[], bytes]) -> bytes:
        return await self._node.limits.walks.run_continuation(serialize_batch, self._memory.owner)

    def _collect_page_keys(self, held: _HeldView) -> tuple[list[bytes], int]:
        view = held.open()
        cache_key = self._cache_key(view)
        keys = self._node.files.sorted_folders.get(cache_key)
        total = 0 if keys is None else len(keys)
        if keys is None:
            keys, total = self._walk_and_sort(view, cache_key)
        return keys[self._order.offset : self._order.stop], total

    def _walk_and_sort(self, view: View, cache_key: bytes) -> tuple[list[bytes], int]:
        """Walk the folder; returns sorted keys, at least to the end of the page, and the total."""
        key_of = sort_key(self._order.sort)
        folders, others = (_SortKeys(self._order, self._memory) for _ in range(2))
        for row in self._rows(view):
            (folders if row.kind == Kind.DIRECTORY else others).add(key_of(row))
        for keys in (folders, others):
            keys.sort()
        found, total = folders.keys + others.keys, folders.count + others.count
        if self._order.limit is not None and len(found) == total:
            # A client that requests one page is likely to request the next.
            self._node.files.sorted_folders.put(cache_key, found, folders.size + others.size)
        return found, total

    def _serialize(self, held: _HeldView, page: list[bytes], total: int) -> Generator[bytes]:
        order, skip = self._order, 0 if self._order.sort == "name" else 9
        yield b'{"items":['
        before = b""
        for batch in batched(page, _ROWS_PER_BATCH):
            with held.current_view() as view:
                found = (_row_for_sort_key(view, key, skip) for key in batch)
                part = b",".join(encode_json(self._item(row)) for row in found if row is not None)
            if part:
                yield before + part
                before = b","
        tail = encode_json({"total": total, "limit": order.limit, "offset": order.offset})
        yield b"]," + tail[1:]


@dataclass(slots=True)
class _SortKeys:
    """Sort keys of either folders or other rows: all, or those that can be on the page."""

    order: SortOrder
    memory: MemoryReservation
    keys: list[bytes] = field(default_factory=list)
    count: int = 0
    size: int = 0
    _reserved: int = 0
    _is_partial: bool = False

    def add(self, key: bytes) -> None:
        self.count += 1
        self.keys.append(key)
        self.size += len(key) + _KEY_COST
        if self.size >= self._reserved:
            self._reserve_memory()
        stop = self.order.stop
        if self._is_partial and stop is not None and len(self.keys) > 2 * stop + _SPARE_KEYS:
            self._truncate(stop)

    def sort(self) -> None:
        self.keys.sort(reverse=self.order.is_descending)

    def _reserve_memory(self) -> None:
        if self.order.stop is not None and not self._is_partial:
            self._is_partial = (
                self._reserved >= MAX_SORTED_KEYS_BYTES or not self.memory.try_reserve(MIB)
            )
            if not self._is_partial:
                self._reserved += MIB
                return
            self._truncate(self.order.stop)
            if self.size < self._reserved:
                return
        if self._reserved + MIB > MAX_SORT_KEY_BYTES:
            text = "the folder has too many names for one listing; request a page with limit"
            raise TooLargeError(text)
        self.memory.reserve(MIB)
        self._reserved += MIB

    def _truncate(self, stop: int) -> None:
        self.sort()
        del self.keys[stop:]
        self.size = sum(map(len, self.keys)) + _KEY_COST * len(self.keys)


class _HeldView:
    """Provides the tree from the start of the listing, or the current one after `VIEW_HOLD_S`."""

    def __init__(self, tree: Revision) -> None:
        self._tree = tree
        self._view: View | None = None
        self._expires_at = 0.0

    def open(self) -> View:
        """Open the tree as it is now. Blocking."""
        view = self._view = self._tree.view()
        self._expires_at = _now() + VIEW_HOLD_S
        return view

    @contextmanager
    def current_view(self) -> Iterator[View]:
        """Yield the view to read from. Blocking."""
        if _now() > self._expires_at:
            self.close()
        if self._view is not None:
            yield self._view
            return
        with self._tree.view() as view:
            yield view

    def close(self) -> None:
        """Release the initial view."""
        view, self._view = self._view, None
        if view is not None:
            view.close()


def _row_for_sort_key(view: View, key: bytes, skip: int) -> Child | None:
    """Return a row by its sort key; None if it was deleted."""
    path = TreePath(key[skip:].partition(b"\0")[2].decode())
    if (entry := view.live_entry(path)) is not None:
        return Child(path, entry, visible_versions(entry))
    return Child(path) if view.has_inside(to_key(path)) else None
