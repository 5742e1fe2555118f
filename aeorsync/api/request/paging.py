"""Sends listings page by page, sorted by name.

    ?after=              the first page
    ?after=<next>        the following page; `next` is the last name of a page, null on the last

A page begins after a name, and names have the same order on all nodes. So an entry that exists
from the first page to the last is listed exactly once, whatever is added or deleted meanwhile.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, Self, TypeVar

import msgspec
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from aeorsync.api.request.parameters import Query
from aeorsync.api.state.caller_limits import Share
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Call, Json, Parameter, json_response
from aeorsync.api.web.replies import ListReply
from aeorsync.core.auth.access import Access
from aeorsync.storage.tree.views import View
from aeorsync.wire.limits import MAX_PAGE

T = TypeVar("T")
L = TypeVar("L", bound="ListReply | list[Any]")

ROWS: Final = 1000
"""Rows of a page if the client sets no limit."""
AFTER: Final = Parameter(
    "after",
    {"type": "string"},
    "Only what comes after this name; empty for the first page, then `next` of the answer.",
)
LIMIT: Final = Parameter("limit", {"type": "integer", "minimum": 1}, "Rows at most.")
BY_NAME: Final = (AFTER, LIMIT)


def key_of(text: str) -> bytes:
    """Return the key of a path in the tree, also of a text that is not a valid path."""
    return text.strip("/").replace("/", "\0").encode()


@dataclass(frozen=True, slots=True)
class Paging:
    """The page that a client asks for."""

    after: str  # the last name of the page before; empty for the first page
    limit: int

    @classmethod
    def read(cls, query: Query, rows: int = ROWS, most: int = MAX_PAGE) -> Self:
        """Read the parameters: ``rows`` if the client sets no limit, and never over ``most``."""
        limit = query.whole("limit", 1) or rows
        return cls(query.text("after") or "", min(limit, most))

    @property
    def key(self) -> bytes:
        """The key in the tree that the page begins after, for listings whose names are paths."""
        return key_of(self.after)

    def cut(self, rows: Iterator[T], name: Callable[[T], str]) -> tuple[list[T], str | None]:
        """Return the rows of the page, and the name that the next one begins after, if any."""
        page = list(islice(rows, self.limit))
        return page, name(page[-1]) if next(rows, None) is not None else None


def listed(call: Call, reply: L, name: Callable[[Any], object]) -> Json[L]:
    """Answer with a whole list, or with a page of it sorted by name if the client asks for one.

    ``reply`` is the list, in any order, or has it as ``items``. The ``name`` of an item never
    changes.
    """
    query = Query.of(call)
    if query.text("after") is None and query.text("limit") is None:
        return json_response(reply)
    paging = Paging.read(query)
    items = reply if isinstance(reply, list) else reply.items  # type: ignore[attr-defined]
    rows = sorted((str(name(item)), at) for at, item in enumerate(items))
    page, last = paging.cut((row for row in rows if row[0] > paging.after), lambda row: row[0])
    chosen: Any = [items[at] for _, at in page]
    if isinstance(reply, list):
        return json_response(chosen)
    return json_response(msgspec.structs.replace(reply, items=chosen, next=last))


class _LongWalkError(Exception):
    """A page needs more rows than may be read without waiting for a turn."""


def brief(rows: Iterator[T], most: int) -> Iterator[T]:
    """Yield the rows; if more than ``most`` are read, `paged` makes the page in a turn instead."""
    yield from islice(rows, most)
    if next(rows, None) is not None:
        raise _LongWalkError


def paged(
    node: Node,
    view: View,
    page: Callable[[View, int | None], object],
    most: int,
    asker: tuple[Share, Access],
) -> Response:
    """Answer with a page. Blocking.

    A page that needs a long walk of the tree is made later, when one of `Limits.walks` is free.

    Args:
        node: The node.
        view: The tree for a page that is made at once.
        page: Makes the page, reading at most so many rows (`brief`), or any number if None.
        most: Rows that may be read at once, by a caller who does not ask for much.
        asker: The memory of the request, and what the caller may see.
    """
    share, access = asker
    try:
        with node.limits.walks.at_once(share.owner, access, most) as rows:
            reply = json_response(page(view, rows))
    except _LongWalkError:
        return _DeferredPage(node, lambda view: page(view, None), share)
    share.take(len(reply.body))
    return reply


class _DeferredPage(Response):
    """A page that needs a long walk of the tree."""

    def __init__(self, node: Node, make: Callable[[View], object], share: Share) -> None:
        super().__init__()
        self._node = node
        self._make = make
        self._share = share

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Wait for a turn, make the page, and send it."""
        reply = await self._node.limits.walks.run(self._answer, self._share.owner, receive)
        self._share.take(len(reply.body))
        await reply(scope, receive, send)

    def _answer(self) -> Response:
        with self._node.tree.view() as view:
            return json_response(self._make(view))
