"""Lists a folder with many entries in bounded memory, without delaying other requests.

    gather    Walks the folder once, and keeps only a sort key of each row. If there are too many
              keys, only those are kept that may be on the page. Else the next page uses the same
              keys (`SortedFolders`), until something in the folder changes.
    send      Reads the rows of the page again by their keys, some at a time, and sends them.

The keys count as memory of the request. Only a few such walks run at a time (`Node.walks`). The
client sees the folder as it was when the walk began. If sending takes longer than `HOLD_S`, the
remaining rows are sent as they are by then, without entries that were deleted meanwhile.
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import aclosing, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import msgspec
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.api.bodies.sending import streamed
from aeorsync.api.state.caller_limits import Share
from aeorsync.api.state.files import MAX_SORTED
from aeorsync.api.state.node import Node
from aeorsync.core import paths
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Kind, decode_entry
from aeorsync.errors import TooLargeError
from aeorsync.runtime.clock import SystemClock
from aeorsync.storage.snapshots.revisions import Revision
from aeorsync.storage.tree.views import Child, View
from aeorsync.wire.limits import MIB

HOLD_S: Final = 30.0
MAX_KEYS: Final = 128 * MIB
"""Bytes of the keys of one listing: about a million names."""
_KEY_COST: Final = 48
_SPARE: Final = 4096
_ROWS: Final = 256
_SENDING: Final = 3 * MIB
_SIGN: Final = 1 << 63

_encode = msgspec.json.Encoder().encode
_now = SystemClock().monotonic
Item = Callable[[Child], Any]


def sort_key(sort: str) -> Callable[[Child], bytes]:
    """Return the function that makes the sort key of a row: bytes that end in its path."""

    def by_name(row: Child) -> bytes:
        return f"{paths.name(row.path).casefold()}\0{row.path}".encode()

    def number(value: int) -> bytes:
        return (value + _SIGN).to_bytes(9, "big")

    def by_size(row: Child) -> bytes:
        return number(0 if row.version is None else row.version.content.size) + by_name(row)

    def by_created(row: Child) -> bytes:
        return number(0 if row.version is None else row.version.created) + by_name(row)

    def by_updated(row: Child) -> bytes:
        return number(0 if row.version is None else row.version.updated) + by_name(row)

    def by_mtime(row: Child) -> bytes:
        return number(0 if row.version is None else row.version.mtime) + by_name(row)

    return {
        "name": by_name,
        "size": by_size,
        "mtime": by_mtime,
        "created_at": by_created,
        "updated_at": by_updated,
    }[sort]


@dataclass(frozen=True, slots=True)
class Order:
    """The order of rows, and the page."""

    sort: str
    is_descending: bool  # whether the order is descending; folders always come first
    limit: int | None  # rows of the page; None for all
    offset: int  # rows before the page

    @property
    def stop(self) -> int | None:
        """Rows up to the end of the page; None for all."""
        return None if self.limit is None else self.offset + self.limit


@dataclass(slots=True)
class _Keys:
    """Sort keys of folders, or of other rows: all, or those that may be on the page."""

    order: Order
    share: Share
    kept: list[bytes] = field(default_factory=list)
    count: int = 0
    size: int = 0
    _taken: int = 0
    _is_part: bool = False

    def add(self, key: bytes) -> None:
        self.count += 1
        self.kept.append(key)
        self.size += len(key) + _KEY_COST
        if self.size >= self._taken:
            self._take()
        stop = self.order.stop
        if self._is_part and stop is not None and len(self.kept) > 2 * stop + _SPARE:
            self._cut(stop)

    def sort(self) -> None:
        self.kept.sort(reverse=self.order.is_descending)

    def _take(self) -> None:
        if self.order.stop is not None and not self._is_part:
            self._is_part = self._taken >= MAX_SORTED or not self.share.try_take(MIB)
            if not self._is_part:
                self._taken += MIB
                return
            self._cut(self.order.stop)
            if self.size < self._taken:
                return
        if self._taken + MIB > MAX_KEYS:
            text = "there are too many names in it for one listing; ask for a part, with limit"
            raise TooLargeError(text)
        self.share.take(MIB)
        self._taken += MIB

    def _cut(self, stop: int) -> None:
        self.sort()
        del self.kept[stop:]
        self.size = sum(map(len, self.kept)) + _KEY_COST * len(self.kept)


class LongListing(Response):
    """The answer that lists a long folder.

    ``question`` identifies the rows in a view and their order; see `SortedFolders`. ``rows``
    yields all of them, and blocks.
    """

    def __init__(  # all that a listing depends on
        self,
        node: Node,
        question: Callable[[View], bytes],
        rows: Callable[[View], Iterator[Child]],
        order: Order,
        item: Item,
        share: Share,
    ) -> None:
        super().__init__()
        self._node = node
        self._question = question
        self._rows = rows
        self._order = order
        self._item = item
        self._share = share

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Gather the keys, then send the page."""
        self._share.take(_SENDING)
        # A walk that is ended has opened its view all the same.
        with closing(_HeldView(self._node.tree)) as held:
            gather = partial(self._gather, held)
            page, total = await self._node.limits.walks.run(gather, self._share.owner, receive)
            parts = streamed(self._print(held, page, total), self._in_turn)
            async with aclosing(parts):
                answer = StreamingResponse(parts, media_type="application/json")
                await answer(scope, receive, send)

    async def _in_turn(self, print_some: Callable[[], bytes]) -> bytes:
        return await self._node.limits.walks.go_on(print_some, self._share.owner)

    def _gather(self, held: "_HeldView") -> tuple[list[bytes], int]:
        view = held.begin()
        question = self._question(view)
        keys = self._node.files.orders.get(question)
        total = 0 if keys is None else len(keys)
        if keys is None:
            keys, total = self._sort(view, question)
        return keys[self._order.offset : self._order.stop], total

    def _sort(self, view: View, question: bytes) -> tuple[list[bytes], int]:
        """Walk the folder; returns sorted keys, at least to the end of the page, and the total."""
        key_of = sort_key(self._order.sort)
        folders, others = (_Keys(self._order, self._share) for _ in range(2))
        for row in self._rows(view):
            (folders if row.kind == Kind.DIRECTORY else others).add(key_of(row))
        for keys in (folders, others):
            keys.sort()
        found, total = folders.kept + others.kept, folders.count + others.count
        if self._order.limit is not None and len(found) == total:
            # A client that asks for a page will ask for the next one.
            self._node.files.orders.keep(question, found, folders.size + others.size)
        return found, total

    def _print(
        self, held: "_HeldView", page: list[bytes], total: int
    ) -> Generator[bytes, None, None]:
        order, skip = self._order, 0 if self._order.sort == "name" else 9
        yield b'{"items":['
        before = b""
        for at in range(0, len(page), _ROWS):
            with held.now() as view:
                found = (_row(view, key, skip) for key in page[at : at + _ROWS])
                part = b",".join(_encode(self._item(row)) for row in found if row is not None)
            if part:
                yield before + part
                before = b","
        tail = _encode({"total": total, "limit": order.limit, "offset": order.offset})
        yield b"]," + tail[1:]


class _HeldView:
    """Gives the tree as it was when the listing began; after `HOLD_S`, as it is by then."""

    def __init__(self, tree: Revision) -> None:
        self._tree = tree
        self._view: View | None = None
        self._until = 0.0

    def begin(self) -> View:
        """Open the tree as it is now. Blocking."""
        view = self._view = self._tree.view()
        self._until = _now() + HOLD_S
        return view

    @contextmanager
    def now(self) -> Iterator[View]:
        """Yield the view to read from. Blocking."""
        if _now() > self._until:
            self.close()
        if self._view is not None:
            yield self._view
            return
        with self._tree.view() as view:
            yield view

    def close(self) -> None:
        """Release the view of the beginning."""
        view, self._view = self._view, None
        if view is not None:
            view.close()


def _row(view: View, key: bytes, skip: int) -> Child | None:
    """Return a row by its sort key; None if it was deleted."""
    path = TreePath(key[skip:].partition(b"\0")[2].decode())
    data = view.live_data(to_key(path))
    if data is not None:
        entry = decode_entry(data)
        return Child(path, entry, visible_versions(entry))
    return Child(path) if view.has_inside(to_key(path)) else None
