"""Finds files by what is known of them, and hears what changes about the answer."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final, Literal, TypeAlias, get_args

import msgspec

from aeorsync.client.call import LONG_S, Call, Consistency
from aeorsync.client.calls.events import EventCalls
from aeorsync.client.calls.trees import MAX_ROWS, Sort
from aeorsync.client.flow import Flow
from aeorsync.client.model import Change, Entry, Event, Page
from aeorsync.errors import UNREADABLE, BadRequestError
from aeorsync.remote.messages import Request

Between: TypeAlias = tuple[int | None, int | None]
"""The least and the greatest; None for no limit."""
Kind: TypeAlias = Literal["enter", "update", "leave", "ready", "reset"]
_KINDS: Final[dict[str, Kind]] = {kind: kind for kind in get_args(Kind)}


class QueryCalls(EventCalls):
    """Find files, once or for ever."""

    def query(  # noqa: PLR0913  # what may be asked
        self,
        path: str = "/",
        *,
        glob: str | None = None,
        type: str | None = None,  # noqa: A002  # as the protocol has it
        size: Between | None = None,
        mtime: Between | None = None,
        created_at: Between | None = None,
        updated_at: Between | None = None,
        sort: Sort = "name",
        descending: bool = False,
        limit: int | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry, None]:
        """Yield the files, links and folders at any depth of which all that is said is true.

        What is there all the while is told once, whatever others write meanwhile.

        Args:
            path: The folder to look in.
            glob: With a slash the whole path has to match, else the name.
            type: ``file``, ``folder``, ``symlink``, or a media type of files, as ``text/*``.
            size: The least and the greatest number of bytes; None for no limit.
            mtime: The same for when the content changed, in milliseconds since the Unix epoch.
            created_at: The same for when the path came to be.
            updated_at: The same for when this version was accepted by a server.
            sort: By what; ``name`` goes by the bytes of whole paths.
            descending: The largest first.
            limit: At most so many.
            snapshot: Name or id of a snapshot to look into.
            fork: Name or id of a fork to look into.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: No such folder.
            BadRequestError: The glob or the type cannot be read.

        Example:
            >>> for entry in client.query("/photos", type="image/*", size=(10_000_000, None)):
            ...     print(entry.size, entry.path)
        """
        order = {"sort": sort, "order": "desc" if descending else "asc"}
        body = {**_asked(path, glob, type, size, mtime, created_at, updated_at), **order}
        state = {"snapshot": snapshot, "fork": fork}
        return Flow(self._found(body, state, limit, consistency))

    async def _found(
        self,
        body: dict[str, object],
        state: dict[str, str | None],
        limit: int | None,
        consistency: Consistency | None,
    ) -> AsyncGenerator[list[Entry], None]:
        after: object = None
        while limit is None or limit > 0:
            rows = MAX_ROWS if limit is None else min(limit, MAX_ROWS)
            call = Call(
                method="POST",
                path="/query",
                query=state,
                body={**body, "limit": rows, "after": after},
                may_repeat=True,
                deadline_s=LONG_S,
            )
            page = await self._ask(call, Page, consistency)
            yield page.items
            after = page.next
            limit = None if limit is None else limit - len(page.items)
            if not after:
                return

    def watch(  # noqa: PLR0913  # what may be asked
        self,
        path: str = "/",
        *,
        glob: str | None = None,
        type: str | None = None,  # noqa: A002  # as the protocol has it
        size: Between | None = None,
        mtime: Between | None = None,
        created_at: Between | None = None,
        updated_at: Between | None = None,
        last_id: str | None = None,
        reconnect: bool = True,
    ) -> AsyncGenerator[Change, None]:
        """Yield what `query` finds, and then what changes about that.

        Close the iterator to stop, from any thread.

        All that matches comes as ``enter``, then ``ready``. From there on each change is told
        once, as ``enter``, ``update`` or ``leave``. A stream that breaks is taken up again where
        it was. Where the server cannot go on there, ``reset`` says so: forget all entries, they
        come anew.

        Args:
            path: The folder to look in.
            glob: See `query`, as for all that follow.
            type: What they are.
            size: Bytes.
            mtime: When the content changed.
            created_at: When the path came to be.
            updated_at: When this version was accepted.
            last_id: Go on after this change, which the same query told.
            reconnect: False: raise when the stream breaks.

        Raises:
            NotFoundError: No such folder.
            UnavailableError: The server was never reached, or the stream broke and is not to be
                taken up again.

        Example:
            >>> found = {}
            >>> for change in client.watch("/photos", type="image/*"):
            ...     if change.kind == "reset":
            ...         found.clear()
            ...     elif change.kind == "leave":
            ...         del found[change.entry.path]
            ...     elif change.entry:
            ...         found[change.entry.path] = change.entry
        """
        body = _asked(path, glob, type, size, mtime, created_at, updated_at)
        fields = {"Content-Type": "application/json"}
        request = Request("POST", "/query", msgspec.json.encode(body), fields)
        return Flow(self._changes(self._listen(request, last_id=last_id, reconnect=reconnect)))

    async def _changes(
        self, events: AsyncGenerator[list[Event], None]
    ) -> AsyncGenerator[list[Change], None]:
        async with aclosing(events):
            async for some in events:
                # Newer servers may tell of other things, too.
                yield [self._change(event) for event in some if event.kind in _KINDS]

    def _change(self, event: Event) -> Change:
        try:
            entry = msgspec.convert(event.payload, Entry) if "path" in event.payload else None
        except UNREADABLE as error:
            raise BadRequestError(f"{self.address} sent a broken event: {error}") from error
        return Change(event.id, _KINDS[event.kind], entry)


def _asked(
    path: str,
    glob: str | None,
    kind: str | None,
    size: Between | None,
    mtime: Between | None,
    created_at: Between | None,
    updated_at: Between | None,
) -> dict[str, object]:
    """Return the body of a query."""
    ranges = {"size": size, "mtime": mtime, "created_at": created_at, "updated_at": updated_at}
    found: dict[str, object] = {"path": path, "glob": glob, "type": kind}
    found |= {
        fact: {"min": among[0], "max": among[1]}
        for fact, among in ranges.items()
        if among is not None
    }
    return {name: value for name, value in found.items() if value is not None}
