"""Live queries: event streams that report the matches of a query, and then changes to them.

A client holds the matches in one tree. To move it to a later tree, each entry that differs is
tested in its old and its new state. An entry that matches in either state produces one event. The
first transition starts from the empty tree, so every match enters. The server keeps no list of
matches.

    enter     an entry now matches
    update    the entry still matches, and a field that the client receives has changed
    leave     the entry no longer matches, was deleted or moved, or is now hidden from the caller
    ready     the client has caught up; sent once per connection
    reset     the client must discard its state; all matches enter again

An event id identifies both trees and the number of events between them that the client has
received. A client that reconnects with the id receives the remaining events and continues from the
later tree. Trees are retained for a while. If a tree is no longer retained or never existed, the
client receives a ``reset``.

A tree is named by a keyed hash that also covers the query and the caller's permissions. The name
reveals that a hidden entry has changed, but not which. It is useless for another query or after a
change of rules. It is the same on all nodes, so a client can resume on any node that has the same
tree.
"""

import asyncio
import re
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import islice, takewhile
from typing import Final
from weakref import WeakKeyDictionary

from blake3 import blake3
from starlette.responses import Response

from aeorsync.core.auth.access import Access
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import to_key
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.errors import BadRequestError, CorruptError, OverloadedError
from aeorsync.node.api.files.listing import listing_item
from aeorsync.node.api.files.subscriptions import (
    OVERLOAD_PAUSE_S,
    RESET_REASON,
    Left,
    format_change,
)
from aeorsync.node.api.queries.matching import FileQuery
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.api.web.sse import (
    EventStream,
    StreamWatcher,
    format_position,
    keepalive_interval,
    reserve_stream,
)
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Head
from aeorsync.node.storage.tree.views import PinnedViews
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.task_group import loop_time

_EVENT_ID_PATTERN: Final = re.compile(r"([0-9a-f]{16})([0-9a-f]{16})-([0-9]{1,12})")
_TREE_NAME_BYTES: Final = 8
_TREE_NAME_CONTEXT: Final = "aeorsync 2026 trees in event ids of live queries v1"
CHANGES_PER_READ: Final = 500
"""Number of changes read at a time. A step with fewer is read once for all streams."""
MIN_STEP_INTERVAL_S: Final = 0.1
_MAX_CACHED_STEPS: Final = 8

type EntryChange = tuple[bytes, bytes | None, bytes | None]
"""The key of an entry, and its data before and after. None means no entry."""


def open_live_query(call: Call, query: FileQuery, last: str | None) -> Response:
    """Open the stream of a query; ``last`` is the id of the client's last event, if any."""
    if not call.node.is_current_tree:
        raise BadRequestError(
            "a live query follows the current tree: omit snapshot, version and fork"
        )
    reserve_stream(call)
    return EventStream(_generate_events(call, query, last), keepalive_interval(call))


async def _generate_events(
    call: Call, query: FileQuery, last: str | None
) -> AsyncGenerator[bytes]:
    # Listen first, then read the head, so that no commit between the two is missed.
    with call.node.bus.listen(limit=1) as listener, call.node.counters.subscription("query"):
        watch = StreamWatcher(call, listener, follows_rules=True)
        client = _LiveQueryStream(call.node, query, call.memory.owner)
        for event in await blocking.run(client.begin, last):
            yield event
        # Each wakeup checks the key. Send nothing between the check and the read, because a client
        # can delay a send.
        while (wakeup := await watch.next_wakeup(waits=client.is_caught_up)) is not None:
            client.apply_access(watch.access)
            began, has_changes = loop_time(), not client.is_caught_up
            events = await client.next_events()
            if not await watch.may_send():
                return
            for event in events:
                if has_changes:
                    call.node.counters.record_update_latency("query", loop_time() - began)
                    has_changes = False
                yield event
            if wakeup.keepalive is not None:
                yield wakeup.keepalive
            if wakeup.heartbeat is not None:
                yield format_position(client.event_id)


@dataclass(frozen=True)
class _KeyedQuery:
    """A client's query, with the secret from which its tree names are derived."""

    query: FileQuery
    secret: bytes

    @cached_property
    def _tree_name_key(self) -> bytes:
        material = self.secret + self.query.digest
        return blake3(material, derive_key_context=_TREE_NAME_CONTEXT).digest()

    def tree_name(self, root: bytes) -> str:
        """Return a keyed hash of a tree's root, which identifies the tree in event IDs."""
        return blake3(root, key=self._tree_name_key).hexdigest(_TREE_NAME_BYTES)


@dataclass(slots=True)
class _TreeTransition:
    """The transition of a client from one tree to a later one."""

    end: Head  # the later tree
    # The trees that must be read. Empty if all differences have already been read.
    trees: tuple[Head, ...]
    changes: Iterator[EntryChange]  # the differences that are not processed yet
    before: _KeyedQuery  # the query and permissions at the start
    after: _KeyedQuery  # the current query and permissions
    name: str  # names both trees in event ids
    events_generated: int = 0  # number of events generated
    events_already_received: int = 0  # number of events that the client had when it reconnected


class _LiveQueryStream:
    """Produces the events for one client and tracks its position."""

    def __init__(self, node: Node, query: FileQuery, owner: bytes = b"") -> None:
        self._node = node
        self._owner = owner
        self._keyed_query = _KeyedQuery(query, node.seal_secret)
        self._diffs = _shared_diffs.setdefault(
            node.bus, SharedTreeDiffs(node.repository, node.files.live_query_views)
        )
        self._head: Head | None = None
        self._transition: _TreeTransition | None = None
        self._is_ready = False

    @property
    def is_caught_up(self) -> bool:
        """Whether the client has caught up and has received ``ready``."""
        root = self._node.repository.head.root
        return self._is_ready and self._transition is None and _root_hash(self._head) == root

    @property
    def event_id(self) -> str:
        """The event id of the client's current position."""
        if self._transition is not None:
            count = max(
                self._transition.events_generated, self._transition.events_already_received
            )
            return f"{self._transition.name}-{count}"
        return f"{2 * self._keyed_query.tree_name(_root_hash(self._head))}-0"

    def begin(self, last: str | None) -> list[bytes]:
        """Determine where the client resumes, and return the first events. Blocking."""
        current = self._diffs.pin_current_head()
        if last is None:
            self._transition = self._make_transition(None, current)
            return []
        event_id = _EVENT_ID_PATTERN.fullmatch(last)
        if event_id is not None:
            start, end = self._find_tree(event_id[1]), self._find_tree(event_id[2])
            if end is not None and (
                start is not None or event_id[1] == self._keyed_query.tree_name(EMPTY_ROOT)
            ):
                self._transition = self._make_transition(start, end)
                self._transition.events_already_received = int(event_id[3])
                return []
        return self._reset_events(current)

    def apply_access(self, access: Access) -> None:
        """Continue under the caller's new rules, if they have changed."""
        before = self._keyed_query
        if access is before.query.access:
            return
        self._keyed_query = replace(before, query=replace(before.query, access=access))
        if access.digest == before.query.access.digest:
            return
        at, self._head = self._head, None
        if self._transition is None and at is not None:
            everything = ((key, new, new) for key, _, new in self._differences(None, at))
            name = before.tree_name(at.root) + self._keyed_query.tree_name(at.root)
            self._transition = _TreeTransition(
                at, (at,), everything, before, self._keyed_query, name
            )
        else:
            self._transition = None

    async def next_events(self) -> Iterable[bytes]:
        """Return the next events, which may be none."""
        try:
            if self._transition is None and self._head is not None:
                step = await self._diffs.next_step(self._head)
                if step is None:
                    return self._ready_events()
                self._transition = self._make_transition(self._head, step.head, step.changes)
            if self._transition is None:
                return self._reset_events(await blocking.run(self._diffs.pin_current_head))
            if not self._transition.trees:
                return self._events(self._transition)
            return await self._node.limits.walks.run(
                partial(self._read_joined_events, self._transition), self._owner
            )
        except TreeNotRetainedError:
            return self._reset_events(await blocking.run(self._diffs.pin_current_head))
        except OverloadedError:
            await asyncio.sleep(OVERLOAD_PAUSE_S)
            return ()

    def _find_tree(self, name: str) -> Head | None:
        return self._node.files.live_query_views.find(
            lambda root: self._keyed_query.tree_name(root) == name
        )

    def _ready_events(self) -> list[bytes]:
        if self._is_ready:
            return []
        self._is_ready = True
        return [self._format("ready", {})]

    def _reset_events(self, current: Head) -> list[bytes]:
        self._transition, self._is_ready = self._make_transition(None, current), False
        return [self._format("reset", {"reason": RESET_REASON})]

    def _make_transition(
        self, start: Head | None, end: Head, changes: list[EntryChange] | None = None
    ) -> _TreeTransition:
        """Return the transition between two trees, using ``changes`` if they are known."""
        trees = tuple(head for head in (start, end) if head is not None and changes is None)
        found = self._differences(start, end) if changes is None else iter(changes)
        name = self._keyed_query.tree_name(_root_hash(start)) + self._keyed_query.tree_name(
            end.root
        )
        return _TreeTransition(end, trees, found, self._keyed_query, self._keyed_query, name)

    def _differences(self, start: Head | None, end: Head) -> Iterator[EntryChange]:
        query = self._keyed_query.query
        found = self._node.repository.diff_trees(_root_hash(start), end.root, to_key(query.folder))
        return takewhile(lambda change: not query.sorts_after_folder(change[0]), found)

    def _read_joined_events(self, transition: _TreeTransition) -> list[bytes]:
        """Return the next events in one piece, because there may be very many."""
        with self._diffs.retain_trees(*transition.trees):
            return [*filter(None, [b"".join(self._events(transition))])]

    def _events(self, transition: _TreeTransition) -> Iterator[bytes]:
        """Yield the events of the next changes; after the last, the client has the later tree."""
        changes = list(islice(transition.changes, CHANGES_PER_READ))
        for change in changes:
            event = self._event_for_change(transition, *change)
            if event is not None:
                yield event
        if len(changes) < CHANGES_PER_READ:
            self._head, self._transition = transition.end, None

    def _event_for_change(
        self, transition: _TreeTransition, key: bytes, old: bytes | None, new: bytes | None
    ) -> bytes | None:
        was, now = (
            transition.before.query.match_entry(key, old),
            transition.after.query.match_entry(key, new),
        )
        payload: object
        if now is not None:
            payload = listing_item(self._node, now, transition.after.query.access)
            kind = "enter" if was is None else "update"
            if was and payload == listing_item(self._node, was, transition.before.query.access):
                return None
        elif was is not None:
            kind, payload = "leave", Left(was.path, was.kind)
        else:
            return None
        transition.events_generated += 1
        return (
            self._format(kind, payload)
            if transition.events_generated > transition.events_already_received
            else None
        )

    def _format(self, kind: str, payload: object) -> bytes:
        return format_change(self._node, "query", kind, self.event_id, payload)


def _root_hash(head: Head | None) -> bytes:
    return EMPTY_ROOT if head is None else head.root


# From one tree to the next


class TreeNotRetainedError(Exception):
    """A past tree is no longer retained, so its client must start over."""


@dataclass(frozen=True, slots=True)
class TreeStep:
    """A later tree and the changes that lead to it."""

    head: Head
    changes: list[EntryChange] | None  # None if there are too many to cache


class SharedTreeDiffs:
    """Diffs consecutive trees once for all streams. Used on a single event loop.

    Each commit creates a new tree. The first stream to request a step diffs the newest tree
    against its own, and caches the result for the other streams. All streams therefore advance
    together, and a thousand cost little more than one. Under a steady flow of commits, one step is
    computed every `MIN_STEP_INTERVAL_S`.
    """

    def __init__(self, repository: Repository, pinned: PinnedViews) -> None:
        self._repository = repository
        self._pinned = pinned
        self._lock = asyncio.Lock()
        self._steps = BoundedDict[bytes, TreeStep](_MAX_CACHED_STEPS)  # by starting root hash
        self._newest: Head | None = None
        self._next_step_at = 0.0

    def pin_current_head(self) -> Head:
        """Return the current head, and retain its tree from now on. Blocking."""
        view = self._repository.view()
        self._pinned.put(view)
        return view.head

    async def next_step(self, at: Head) -> TreeStep | None:
        """Return the next step from a tree, or None if the tree is current.

        Raises:
            TreeNotRetainedError: The tree is no longer retained.
        """
        if self._repository.head.root == at.root and self._pinned.touch(at):
            return None
        async with self._lock:
            step = self._steps.get(at.root)
            if step is None or step.head.seq <= at.seq or not self._pinned.touch(step.head):
                step = await self._compute_step(at)
                self._steps[at.root] = step
        return step

    async def _compute_step(self, at: Head) -> TreeStep:
        newest = self._newest
        if newest is None or newest.seq <= at.seq or not self._pinned.touch(newest):
            await asyncio.sleep(self._next_step_at - loop_time())
            newest = self._newest = await blocking.run(self.pin_current_head)
            self._next_step_at = loop_time() + MIN_STEP_INTERVAL_S
        return await blocking.run(self._compare, at, newest)

    def _compare(self, at: Head, newest: Head) -> TreeStep:
        with self.retain_trees(at, newest):
            found = list(
                islice(self._repository.diff_trees(at.root, newest.root), CHANGES_PER_READ)
            )
        return TreeStep(newest, found if len(found) < CHANGES_PER_READ else None)

    @contextmanager
    def retain_trees(self, *heads: Head) -> Iterator[None]:
        """Read the trees of past heads in this block.

        Raises:
            TreeNotRetainedError: One of the trees is no longer retained.
        """
        self._require_retained(heads)
        try:
            yield
        except CorruptError:
            self._require_retained(heads)  # the tree may have just been released
            raise

    def _require_retained(self, heads: tuple[Head, ...]) -> None:
        if not all(map(self._pinned.touch, heads)):
            raise TreeNotRetainedError


_shared_diffs: WeakKeyDictionary[Bus[Committed], SharedTreeDiffs] = WeakKeyDictionary()
