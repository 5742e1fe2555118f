"""Paginates listings by name.

    ?after=              the first page
    ?after=<next>        the following page; `next` is the last name of a page, null on the last

A page starts after a name, and names sort the same way on all nodes. An entry that exists
throughout the pagination is therefore listed exactly once, regardless of concurrent changes.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, Self

from msgspec.structs import replace
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from aeorsync.core.auth.access import Access
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    Call,
    Json,
    integer_parameter,
    json_response,
    text_parameter,
)
from aeorsync.node.api.web.query import Query
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.bodies import ListReply
from aeorsync.wire.limits import MAX_PAGE

DEFAULT_PAGE_SIZE: Final = 1000
"""The page size if the client sets no limit."""
AFTER: Final = text_parameter(
    "after",
    "Return only entries after this name. Pass an empty value for the first page, then "
    "`next` from the previous response.",
)
LIMIT: Final = integer_parameter("limit", "Maximum number of entries to return.", minimum=1)
PAGING_PARAMETERS: Final = (AFTER, LIMIT)


def tree_key_of(text: str) -> bytes:
    """Return the tree key of a path, even if the text is not a valid path."""
    return text.strip("/").replace("/", "\0").encode()


@dataclass(frozen=True, slots=True)
class Paging:
    """The pagination parameters of a request."""

    after: str  # last name of the previous page; empty for the first page
    limit: int

    @classmethod
    def read(cls, query: Query, rows: int = DEFAULT_PAGE_SIZE, max_rows: int = MAX_PAGE) -> Self:
        """Parse the parameters. The limit defaults to ``rows`` and is capped at ``max_rows``."""
        limit = query.integer("limit", 1) or rows
        return cls(query.text("after") or "", min(limit, max_rows))

    @property
    def key(self) -> bytes:
        """The tree key after which the page starts, for listings whose names are paths."""
        return tree_key_of(self.after)

    def take_page[T](
        self, rows: Iterator[T], name: Callable[[T], str]
    ) -> tuple[list[T], str | None]:
        """Return the rows of the page and the cursor for the next page, if there is one."""
        page = list(islice(rows, self.limit))
        return page, name(page[-1]) if next(rows, None) is not None else None


def list_response[L: "ListReply | list[Any]"](
    call: Call, reply: L, name: Callable[[Any], object]
) -> Json[L]:
    """Respond with a whole list, or with a page sorted by name if the client requests one.

    ``reply`` is the list, in any order, or an object with the list in ``items``. The ``name`` of
    an item must never change.
    """
    query = call.query
    if query.text("after") is None and query.text("limit") is None:
        return json_response(reply)
    paging = Paging.read(query)
    items = reply if isinstance(reply, list) else reply.items  # type: ignore[attr-defined]
    rows = sorted((str(name(item)), at) for at, item in enumerate(items))
    page, last = paging.take_page(
        (row for row in rows if row[0] > paging.after), lambda row: row[0]
    )
    page_items: Any = [items[at] for _, at in page]
    if isinstance(reply, list):
        return json_response(page_items)
    return json_response(replace(reply, items=page_items, next=last))


class _LongWalkError(Exception):
    """A page needs more rows than may be read without queuing for a walk slot."""


def limit_rows[T](rows: Iterator[T], max_rows: int) -> Iterator[T]:
    """Yield up to ``max_rows`` rows. Reading more makes `page_response` defer the page."""
    yield from islice(rows, max_rows)
    if next(rows, None) is not None:
        raise _LongWalkError


def page_response(
    node: Node,
    view: View,
    page: Callable[[View, int | None], object],
    max_rows: int,
    requester: tuple[MemoryReservation, Access],
) -> Response:
    """Return the response for a page. Blocking.

    A page that needs a long tree walk is built later, when a slot in `Limits.walks` is free.

    Args:
        node: The node.
        view: The tree for a page that is built immediately.
        page: Builds the page from at most the given number of rows (`limit_rows`), or from any
            number if that is None.
        max_rows: Maximum number of rows to read immediately, for a caller with a light load.
        requester: The request's memory reservation and the caller's permissions.
    """
    memory, access = requester
    try:
        with node.limits.walks.inline_row_limit(memory.owner, access, max_rows) as rows:
            reply = json_response(page(view, rows))
    except _LongWalkError:
        return _DeferredPage(node, lambda view: page(view, None), memory)
    memory.reserve(len(reply.body))
    return reply


class _DeferredPage(Response):
    """A response that queues for a long tree walk before it builds its page."""

    def __init__(
        self, node: Node, make: Callable[[View], object], memory: MemoryReservation
    ) -> None:
        super().__init__()
        self._node = node
        self._build_page = make
        self._memory = memory

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Wait for a walk slot, build the page, and send it."""
        reply = await self._node.limits.walks.run(
            self._build_response, self._memory.owner, receive
        )
        self._memory.reserve(len(reply.body))
        await reply(scope, receive, send)

    def _build_response(self) -> Response:
        with self._node.tree.view() as view:
            return json_response(self._build_page(view))
