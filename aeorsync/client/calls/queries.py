"""Finds files by their metadata, and watches the results for changes."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final, Literal, get_args
from urllib.parse import urlencode

import msgspec

from aeorsync.client.batched_iterator import BatchedIterator
from aeorsync.client.call import LONG_TIMEOUT_S, Call, Consistency
from aeorsync.client.calls.events import EventCalls
from aeorsync.client.calls.trees import MAX_PAGE_ROWS, Sort
from aeorsync.client.model import Change, Entry, Event, Match, Page
from aeorsync.core.dicts import without_none
from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.remote.messages import Request

ValueRange = tuple[int | None, int | None]
"""A minimum and a maximum. None means no limit."""
ChangeKind = Literal["enter", "update", "leave", "ready", "reset"]
_KINDS: Final[dict[str, ChangeKind]] = {kind: kind for kind in get_args(ChangeKind)}


class QueryCalls(EventCalls):
    """Calls that run or watch a metadata query."""

    def query(  # noqa: PLR0913  # query filters
        self,
        path: str = "/",
        *,
        glob: str | None = None,
        type: str | None = None,  # noqa: A002  # the protocol's name
        size: ValueRange | None = None,
        mtime: ValueRange | None = None,
        created_at: ValueRange | None = None,
        updated_at: ValueRange | None = None,
        sort: Sort = "name",
        descending: bool = False,
        limit: int | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry]:
        """Yield the files, links and folders at any depth that match all given filters.

        An entry that exists throughout the query is yielded exactly once, even with concurrent
        writes.

        Args:
            path: The folder to search.
            glob: A pattern for the name, or for the whole path if the pattern contains a slash.
            type: ``file``, ``folder``, ``symlink``, or a media type such as ``text/*``.
            size: Minimum and maximum size in bytes. None means no limit.
            mtime: Range of modification times, in milliseconds since the Unix epoch.
            created_at: Range of times at which the path was created.
            updated_at: Range of times at which a server accepted the version.
            sort: The sort key. ``name`` sorts full paths bytewise.
            descending: Sort in descending order.
            limit: Maximum number of results.
            snapshot: Name or ID of a snapshot to search.
            fork: Name or ID of a fork to search.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The folder does not exist.
            BadRequestError: ``glob`` or ``type`` is invalid.

        Example:
            >>> for entry in client.query("/photos", type="image/*", size=(10_000_000, None)):
            ...     print(entry.size, entry.path)
        """
        order = {"sort": sort, "order": "desc" if descending else "asc"}
        body = {**_query_body(path, glob, type, size, mtime, created_at, updated_at), **order}
        state = {"snapshot": snapshot, "fork": fork}
        return BatchedIterator(self._query_pages(body, state, limit, consistency))

    async def _query_pages(
        self,
        body: dict[str, object],
        state: dict[str, str | None],
        limit: int | None,
        consistency: Consistency | None,
    ) -> AsyncGenerator[list[Entry]]:
        after: object = None
        while limit is None or limit > 0:
            rows = MAX_PAGE_ROWS if limit is None else min(limit, MAX_PAGE_ROWS)
            call = Call(
                "POST",
                "/query",
                query=state,
                body={**body, "limit": rows, "after": after},
                may_repeat=True,
                deadline_s=LONG_TIMEOUT_S,
            )
            page = await self._request_json(call, Page, consistency)
            yield page.items
            after = page.next
            limit = None if limit is None else limit - len(page.items)
            if not after:
                return

    def watch(  # noqa: PLR0913  # query filters
        self,
        path: str = "/",
        *,
        glob: str | None = None,
        type: str | None = None,  # noqa: A002  # the protocol's name
        size: ValueRange | None = None,
        mtime: ValueRange | None = None,
        created_at: ValueRange | None = None,
        updated_at: ValueRange | None = None,
        last_id: str | None = None,
        reconnect: bool = True,
    ) -> AsyncGenerator[Change]:
        """Yield the results of `query`, followed by changes to those results.

        Close the iterator to stop. Any thread may close it.

        Each initial result is yielded as ``enter``, followed by one ``ready``. Each later change
        is yielded once, as ``enter``, ``update`` or ``leave``. An interrupted stream resumes where
        it stopped. If the server cannot resume, ``reset`` is yielded. The caller must then discard
        all entries, and they are sent again.

        Args:
            path: The folder to watch.
            glob: A name or path pattern. See `query` for this and the following filters.
            type: Entry type or media type.
            size: Range of sizes in bytes.
            mtime: Range of modification times.
            created_at: Range of times at which the path was created.
            updated_at: Range of times at which a server accepted the version.
            last_id: Resume after the change with this ID, which must come from the same query.
            reconnect: If False, raise an exception when the stream is interrupted.

        Raises:
            NotFoundError: The folder does not exist.
            UnavailableError: The server was never reached, or the stream was interrupted and is
                not resumed.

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
        body = _query_body(path, glob, type, size, mtime, created_at, updated_at)
        fields = {"Content-Type": "application/json"}
        request = Request("POST", "/query", msgspec.json.encode(body), fields)
        return BatchedIterator(
            self._events_to_changes(self._listen(request, last_id=last_id, reconnect=reconnect))
        )

    def watch_search(
        self,
        words: str,
        folder: str = "/",
        *,
        kind: Literal["both", "name", "content"] = "both",
        all_nodes: bool = False,
        reconnect: bool = True,
    ) -> AsyncGenerator[Change]:
        """Yield the results of `search_texts`, followed by changes to them, as `watch` does.

        An interrupted stream starts over with ``reset``.

        Args:
            words: The search terms.
            folder: The folder to search.
            kind: Whether to search names, content or both.
            all_nodes: Also search the other nodes, even if no folder limits its copies.
            reconnect: If False, raise an exception when the stream is interrupted.

        Raises:
            NotFoundError: Search is not enabled on the server.
            BadRequestError: The search has more than 1000 results, at the start or later.
        """
        query = {"q": words, "in": folder, "kind": kind, "nodes": "all" if all_nodes else None}
        request = Request("GET", f"/search?{urlencode(without_none(query))}")
        return BatchedIterator(self._events_to_changes(self._listen(request, reconnect=reconnect)))

    async def _events_to_changes(
        self, events: AsyncGenerator[list[Event]]
    ) -> AsyncGenerator[list[Change]]:
        async with aclosing(events):
            async for batch in events:
                # Newer servers may send other event types, too.
                yield [self._event_to_change(event) for event in batch if event.kind in _KINDS]
                for event in batch:
                    if event.kind == "overflow":
                        raise BadRequestError(str(event.payload.get("reason")))

    def _event_to_change(self, event: Event) -> Change:
        try:
            if "entry" in event.payload:
                match = msgspec.convert(event.payload, Match)
                return Change(event.id, _KINDS[event.kind], match.entry, match)
            entry = msgspec.convert(event.payload, Entry) if "path" in event.payload else None
        except DECODE_ERRORS as error:
            raise BadRequestError(f"{self.address} sent a malformed event: {error}") from error
        return Change(event.id, _KINDS[event.kind], entry)


def _query_body(
    path: str,
    glob: str | None,
    kind: str | None,
    size: ValueRange | None,
    mtime: ValueRange | None,
    created_at: ValueRange | None,
    updated_at: ValueRange | None,
) -> dict[str, object]:
    """Return the body of a query."""
    ranges = {"size": size, "mtime": mtime, "created_at": created_at, "updated_at": updated_at}
    found: dict[str, object] = {"path": path, "glob": glob, "type": kind}
    found |= {
        field: {"min": bounds[0], "max": bounds[1]}
        for field, bounds in ranges.items()
        if bounds is not None
    }
    return without_none(found)
