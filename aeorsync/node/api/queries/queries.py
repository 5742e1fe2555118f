"""`POST /query`: finds files, folders and symlinks at any depth in a folder.

    by name, ascending    reads the tree from the cursor to the end of the page
    any other order       walks the folder once and sorts it. The sorted keys are cached for later
                          pages (`SortedFolderCache`) until the folder changes. At most a few
                          hundred thousand are cached; beyond those, the folder is walked again.

A cursor is the sort value and path of the last entry, such as `1024/docs/a.txt`. It therefore
works on all nodes, and an entry that is unchanged throughout the pagination is listed exactly
once.

With `Accept: text/event-stream`, the response is a live query; see `api.queries.live`.
"""

import re
from bisect import bisect_left, bisect_right
from dataclasses import dataclass
from functools import partial
from typing import Final

from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.api.files import resolve
from aeorsync.node.api.files.listing import MAX_INLINE_ROWS, listing_item
from aeorsync.node.api.files.subscriptions import Left, counting_refusal, is_subscription
from aeorsync.node.api.queries import live
from aeorsync.node.api.queries.matching import NUMERIC_FIELDS, FileQuery, QueryRequest
from aeorsync.node.api.request.paging import (
    DEFAULT_PAGE_SIZE,
    Paging,
    limit_rows,
    page_response,
    tree_key_of,
)
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.files import MAX_SORTED_KEYS_BYTES
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    FORK,
    SNAPSHOT,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    text_header,
    walk_response,
)
from aeorsync.node.api.web.sse import EVENT_STREAM_TYPE, KEEPALIVE_HEADER
from aeorsync.node.storage.tree.views import Child, View
from aeorsync.runtime import blocking
from aeorsync.wire.limits import MAX_PAGE, MAX_QUERY_JSON, MIB
from aeorsync.wire.listings import Item, Listing

_CURSOR_PATTERN: Final = re.compile(r"(-?[0-9]{1,18})?(/.*)", re.DOTALL)
_SIGN_OFFSET: Final = 1 << 63
_SORT_VALUE_BYTES: Final = 9
_KEY_OVERHEAD_BYTES: Final = 48
_START_KEY: Final = b""
_END_KEY: Final = b"\xff"
"""Sentinels that sort before and after all keys, marking the ends of the results."""

routes = Routes()


@routes.add(
    "POST",
    "/query",
    access=Audience.USER,
    request=QueryRequest,
    extra_schemas=(Item, Left),
    media=(EVENT_STREAM_TYPE,),
    response_headers=(KEEPALIVE_HEADER,),
    parameters=(
        SNAPSHOT,
        FORK,
        KEEPALIVE_HEADER,
        text_header("Last-Event-ID", "Id of the last event received, to resume after it."),
    ),
    revisions=Revisions.ALL,
)
async def run_query(call: Call) -> Json[Listing] | Response:
    """Query files, folders and symlinks, optionally as a live event stream."""
    with counting_refusal(call, "query"):
        return await _answer_query(call)


async def _answer_query(call: Call) -> Json[Listing] | Response:
    request = await call.body(QueryRequest, MAX_QUERY_JSON)
    is_live = is_subscription(call)
    last = call.request.headers.get("last-event-id") or None if is_live else None
    folder = await blocking.run(
        _resolve_query_folder, call, request.path, is_resuming=last is not None
    )
    file_query = FileQuery.read(request, folder, call.caller.access)
    if is_live:
        paging = request.sort, request.order, request.limit, request.after
        if paging != ("name", "asc", None, None):
            text = "an event stream includes all matches: omit sort, order, limit and after"
            raise BadRequestError(text)
        return live.open_live_query(call, file_query, last)
    page = _QueryPaging.read(request)
    if page.needs_sorting:
        return await walk_response(
            call, partial(_sorted_page, call.node, file_query, page, call.memory)
        )
    return await blocking.run(_page_by_name, call.node, file_query, page, call.memory)


def _resolve_query_folder(call: Call, text: str, *, is_resuming: bool) -> TreePath:
    """Return the folder to search, following symlinks.

    If the client is resuming, the folder may no longer exist.
    """
    path = paths.parse(text)
    with call.node.tree.view() as view:
        try:
            return resolve.resolve_entry(view, path, folder=True, access=call.caller.access).path
        except NotFoundError:
            if is_resuming:
                return path
            raise


@dataclass(frozen=True, slots=True)
class _QueryPaging:
    """The sort order and pagination of a query."""

    sort: str
    is_descending: bool
    limit: int
    # Sort key of the last entry of the previous page. For the first page, the starting sentinel.
    after: bytes

    @classmethod
    def read(cls, request: QueryRequest) -> _QueryPaging:
        """Parse the sort and pagination fields of a request."""
        limit = DEFAULT_PAGE_SIZE if request.limit is None else request.limit
        if limit < 1:
            raise BadRequestError("limit must be a whole number of at least 1")
        is_descending = request.order == "desc"
        after = _END_KEY if is_descending else _START_KEY
        if request.after:
            cursor = _CURSOR_PATTERN.fullmatch(request.after)
            if cursor is None or (cursor[1] is None) is not (request.sort == "name"):
                raise BadRequestError(
                    "after must be the value of next from a response to the same query"
                )
            after = _encode_sort_number(int(cursor[1] or 0)) + tree_key_of(cursor[2])
        return cls(request.sort, is_descending, min(limit, MAX_PAGE), after)

    @property
    def needs_sorting(self) -> bool:
        """Whether the page needs another order than that of the tree."""
        return self.is_descending or self.sort != "name"

    def sort_value(self, row: Child) -> int:
        """Return the primary sort value of an entry. Ties are sorted by path."""
        getter = NUMERIC_FIELDS.get(self.sort)  # type: ignore[call-overload]  # None for the name
        return 0 if getter is None or row.version is None else getter(row.version)

    def cursor_after(self, row: Child) -> str:
        """Return the cursor of the page after an entry."""
        return row.path if self.sort == "name" else f"{self.sort_value(row)}{row.path}"

    def select_page_keys(self, keys: list[bytes]) -> list[bytes] | None:
        """Return the keys of the page, plus one more if there is another page.

        ``keys`` is a contiguous ascending range. Returns None if it does not cover the page.
        """
        if self.is_descending:
            stop = bisect_left(keys, self.after)
            found, end = keys[max(0, stop - self.limit - 1) : stop][::-1], _START_KEY
            is_known = stop < len(keys)
        else:
            start = bisect_right(keys, self.after)
            found, end = keys[start : start + self.limit + 1], _END_KEY
            is_known = start > 0
        if is_known and found[-1:] == [end]:
            return found[:-1]
        return found if is_known and len(found) > self.limit else None

    def keep_half_after_cursor(self, keys: list[bytes]) -> list[bytes]:
        """Keep half of the ascending keys: those that follow the cursor, and the cursor."""
        count = len(keys) // 2
        if self.is_descending:
            return [*keys[: bisect_left(keys, self.after)][-count:], self.after]
        return [self.after, *keys[bisect_right(keys, self.after) :][:count]]


def _encode_sort_number(value: int) -> bytes:
    return (value + _SIGN_OFFSET).to_bytes(_SORT_VALUE_BYTES, "big")


def _page_by_name(
    node: Node, file_query: FileQuery, page: _QueryPaging, memory: MemoryReservation
) -> Response:
    paging = Paging("", page.limit)
    start = page.after[_SORT_VALUE_BYTES:]

    def build_page(view: View, max_rows: int | None = None) -> Listing:
        items = view.walk(file_query.folder, after=start)
        found = (
            file_query.match_entry(*item)
            for item in (items if max_rows is None else limit_rows(items, max_rows))
        )
        rows, last = paging.take_page((row for row in found if row is not None), page.cursor_after)
        return Listing(items=_listing_items(node, file_query, rows), limit=page.limit, next=last)

    with node.tree.view() as view:
        return page_response(
            node, view, build_page, page.limit + MAX_INLINE_ROWS, (memory, file_query.access)
        )


def _sorted_page(
    node: Node, file_query: FileQuery, page: _QueryPaging, memory: MemoryReservation
) -> Listing:
    with node.tree.view() as view:
        name = file_query.digest + page.sort.encode() + view.folder_digest(file_query.folder)
        keys = page.select_page_keys(node.files.sorted_folders.get(name) or [])
        if keys is None:
            known, size = _sorted_keys(view, file_query, page, memory)
            node.files.sorted_folders.put(name, known, size)
            keys = page.select_page_keys(known) or []
        found = (
            file_query.match_entry(
                key[_SORT_VALUE_BYTES:], view.live_data(key[_SORT_VALUE_BYTES:])
            )
            for key in keys
        )
        rows = [row for row in found if row is not None]
    is_last = len(rows) <= page.limit
    rows = rows[: page.limit]
    last = None if is_last else page.cursor_after(rows[-1])
    return Listing(items=_listing_items(node, file_query, rows), limit=page.limit, next=last)


def _sorted_keys(
    view: View, file_query: FileQuery, page: _QueryPaging, memory: MemoryReservation
) -> tuple[list[bytes], int]:
    """Return the sorted keys of the matches and their size. Large results are windowed."""
    keys = [_START_KEY, _END_KEY]
    first, last = keys
    size = reserved = 0
    for key, data in view.walk(file_query.folder):
        row = file_query.match_entry(key, data)
        if (
            row is None
            or not first < (sort_key := _encode_sort_number(page.sort_value(row)) + key) < last
        ):
            continue
        keys.append(sort_key)
        size += len(sort_key) + _KEY_OVERHEAD_BYTES
        if size <= reserved:
            continue
        if reserved >= MAX_SORTED_KEYS_BYTES and len(keys) > 2 * page.limit + 4:
            keys.sort()
            keys = page.keep_half_after_cursor(keys)
            first, last = keys[0], keys[-1]
            size = sum(map(len, keys)) + _KEY_OVERHEAD_BYTES * len(keys)
        else:
            memory.reserve(MIB)
            reserved += MIB
    keys.sort()
    return keys, size


def _listing_items(node: Node, file_query: FileQuery, rows: list[Child]) -> list[Item]:
    return [listing_item(node, row, file_query.access) for row in rows]
