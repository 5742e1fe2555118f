"""Group commit: the writer thread turns many queued operations into one durable commit.

1. Callers queue operations and get a future for each.
2. If several processes share the store, the writer thread acquires the write lock and notifies the
   listeners of the other processes' commits.
3. The thread takes all queued operations (at most `_MAX_GROUP_SIZE`) and runs each on one shared
   draft. An operation that raises leaves no edits, and only its own future fails.
4. The thread commits the draft once, calls the listeners, then resolves the futures.
5. If more operations are waiting, it lets the event loop run first, so that the next group is
   larger (`runtime.concurrency.threads`).

A caller that only needs the commits of other processes does not wait for these steps
(`Writer.catch_up`).
"""

import queue
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.equivalent_paths import KDF_KEY_ENDING
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.replication.knowledge import Knowledge, is_subset, merge_knowledge
from aeorsync.core.versions import Dot
from aeorsync.errors import AeorError, StaleError, UnavailableError
from aeorsync.node.storage.commit.draft import DetachedEdits, Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.commit.replaced_versions import ConflictBases, retain_replaced_versions
from aeorsync.node.storage.commit.resolved_conflicts import is_history_key
from aeorsync.node.storage.commit.sweep_guard import SweepGuard
from aeorsync.node.storage.content.remote_chunks import ContentPlacement
from aeorsync.node.storage.store.base import HAS_FUTURE_STAMPS, Change, Commit, Head, Store
from aeorsync.node.storage.store.local_records import LocalRecord, LocalRecordMap, msgpack_encoding
from aeorsync.node.storage.tree.snapshot_records import DAV_READS
from aeorsync.node.storage.tree.views import NodeCache, View, is_system_key
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.log import get_logger

type RecordWatcher = Callable[[list[Change]], None]

_MAX_GROUP_SIZE = 512
"""Maximum number of operations in one commit."""
_PAGE = 10_000
"""Maximum number of changes by other processes passed to listeners at a time."""
_DAV_READS: Final = to_key(DAV_READS) + b"\0"
"""Prefix of records that change with each WebDAV write, and that no follower depends on."""
_log = get_logger(__name__)
_ENDED_INCARNATIONS: Final = LocalRecordMap("minted", msgpack_encoding(int))
_PEER_KNOWLEDGE: Final = LocalRecord("knowledge", "seen", msgpack_encoding(dict[int, int]))


class Committed(msgspec.Struct, frozen=True):
    """One durable commit, as passed to listeners."""

    head: Head
    # The commit's feed rows, ascending. Empty only if listeners are just being woken.
    changes: tuple[Change, ...]
    seconds: float = 0.0  # time from taking its operations out of the queue until it was durable


class _Operation(msgspec.Struct, frozen=True):
    run: Callable[[Draft], Any]
    future: Future[Any]
    is_alone: bool
    by: Intent


class KnowledgeTracker:
    """Tracks the versions known to this node (`core.replication.knowledge`).

    Blocking and thread-safe.

        location                               content
        --------                               -------
        head                                   incarnation and n of the last dot issued
        local record "minted", <incarnation>   last n of an incarnation that has ended
        local record "knowledge", "seen"       {incarnation: n} learned from peers, msgpack

    A record never claims versions that the trees lack. Knowledge from a peer is written after the
    peer's entries. When an incarnation ends, its versions are in the trees or in the commit about
    to be written. If that commit fails, the record claims versions that will never exist, which is
    harmless.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._generation, self._loaded_generation = 1, 0
        self._from_peers: dict[int, int] = {}
        self._ended: dict[int, int] = {}

    def invalidate_cache(self) -> None:
        """Invalidate the cached local records, which another process may have written."""
        self._generation += 1

    @contextmanager
    def _locked_cache(self) -> Iterator[None]:
        """Lock the cached knowledge, reloading it if necessary."""
        with self._lock:
            generation = self._generation
            if self._loaded_generation != generation:
                self._from_peers = _PEER_KNOWLEDGE.read(self._store) or {}
                self._ended = {
                    int(name, 16): n for name, n in _ENDED_INCARNATIONS.all(self._store).items()
                }
                # The records may refer to commits that this process has not seen yet.
                self._store.refresh_head()
                self._loaded_generation = generation
            yield

    def known_versions(self) -> dict[int, int]:
        """Return all knowledge. A view opened afterward contains every version that it covers."""
        with self._locked_cache():
            known = merge_knowledge(self._from_peers, self._ended)
        head = self._store.head()
        return merge_knowledge(known, {head.incarnation: head.n} if head.n else {})

    def add_knowledge(self, theirs: Knowledge) -> None:
        """Add a peer's knowledge after all its entries have been applied; durable on return."""
        with self._locked_cache():
            if not is_subset(theirs, self._from_peers):
                learnt = merge_knowledge(self._from_peers, theirs)
                _PEER_KNOWLEDGE.write(self._store, learnt)
                self._from_peers = learnt

    def record_ended_incarnations(self, dots: Iterable[Dot]) -> None:
        """Record the last dots of incarnations that have ended; durable on return."""
        with self._locked_cache():
            for incarnation, n in dots:
                if self._ended.get(incarnation, 0) < n:
                    _ENDED_INCARNATIONS.at(f"{incarnation:x}").write(self._store, n)
                    self._ended[incarnation] = n


class Writer:
    """Runs and commits all operations in a dedicated thread. No other code commits."""

    def __init__(
        self,
        store: Store,
        cache: NodeCache,
        wall: WallClock,
        placement: Callable[[], ContentPlacement],
        version_retention_s: Callable[[TreePath], int],
    ) -> None:
        self._store = store
        self.knowledge = KnowledgeTracker(store)
        self._cache = cache
        self._wall = wall
        self.sweep_guard = SweepGuard(store, placement)
        self._bases = ConflictBases(self.sweep_guard.touch_contents)
        self._placement = placement
        self._version_retention_s = version_retention_s
        self._queue: queue.SimpleQueue[_Operation | None] = queue.SimpleQueue()
        self._free: list[Dot] = []  # see `Draft.reusable_dots`
        self._next: _Operation | None = None  # taken from the queue, for a commit of its own
        self._listeners: list[Callable[[Committed], None]] = []
        self._record_watchers: list[tuple[tuple[bytes, ...], RecordWatcher]] = []
        self._private_folder_watchers: list[RecordWatcher] = []
        self._closing_steps: list[Callable[[Draft], object]] = []
        # Listeners have received all changes up to this number. One thread calls them at a time:
        # the writer thread while it holds the write lock, otherwise the holder of `_notify_lock`.
        self._notified_seq = store.head().seq
        self._notify_lock = threading.Condition()
        self._holds_write_lock = False
        self._is_closed = False
        self._close_lock = threading.Lock()
        pool = threads.worker_pool()
        self._worker = pool.serve_queue("aeorsync-writer", self._commit_next_group, self._has_work)

    def add_commit_listener(self, listener: Callable[[Committed], None]) -> None:
        """Call ``listener`` after each durable commit, one at a time; it must not block."""
        # A new list, since the writer thread may be iterating over the old one.
        self._listeners = [*self._listeners, listener]

    def add_closing_step(self, step: Callable[[Draft], object]) -> None:
        """Run ``step`` at the end of each operation. Its edits become part of the operation."""
        self._closing_steps = [*self._closing_steps, step]

    def watch_records(self, watcher: RecordWatcher, *folders: TreePath) -> None:
        """Call ``watcher`` with each commit's changes to records in the given system folders.

        Followers run before `add_commit_listener` callbacks, so listeners see the current records.
        They also run before the commit's author gets a response. A follower must not block.
        """
        inside = tuple(to_key(folder) + b"\0" for folder in folders)
        self._record_watchers = [*self._record_watchers, (inside, watcher)]

    def watch_private_folders(self, watcher: RecordWatcher) -> None:
        """Like `watch_records`, but call ``watcher`` when a private folder is added or removed."""
        self._private_folder_watchers = [*self._private_folder_watchers, watcher]

    def submit[T](
        self, run: Callable[[Draft], T], by: Intent = NODE_INTENT, *, alone: bool = False
    ) -> Future[T]:
        """Run an operation on the draft of the next commit.

        The future returns the operation's result once the commit is durable, or raises the
        operation's exception.

        The operation may store chunks. Otherwise it must change only the draft, because it runs
        again if the head has moved. With ``alone``, it gets a separate commit, so that
        ``draft.view`` is exactly the state that it changes.
        """
        future: Future[T] = self._worker.create_future()
        with self._close_lock:
            if self._is_closed:
                future.set_exception(UnavailableError("this node is shutting down"))
                return future
            self._queue.put(_Operation(run, future, alone, by))
        self._worker.notify()
        return future

    def run_detached[T](
        self, run: Callable[[Draft], T], by: Intent = NODE_INTENT
    ) -> Callable[[Draft], T]:
        """Run a long operation outside the writer, and return an operation that adds its edits.

        Other operations are committed in the meantime. If they change anything that the long
        operation depended on, the returned operation runs it again. It also runs again if it was
        rejected here, because another process may have executed the same request, which only the
        commit can detect. Blocking and thread-safe.
        """
        last: Dot | None = None
        with suppress(IndexError):
            last = self._free.pop()  # before reading the head, which must contain its dots
        with self._cache.view() as view:
            head, draft = view.head, self._new_draft(view)
            draft.begin_detached(by.author, last)
            try:
                value = run(draft)
                retain_replaced_versions(draft, self._version_retention_s, self._placement())
                detached: DetachedEdits | None = draft.detached_edits()
            except AeorError:
                self._free.append(draft.last_dot)
                return run

        def operation(draft: Draft) -> T:
            nonlocal detached
            if detached is not None:
                changed = self._changed_since(head, draft.view.head)
                if changed is not None and draft.adopt_edits(detached, changed):
                    return value
                self._free.append(detached.ended[-1])
                detached = None  # permanently: another operation may reuse its incarnation
            return run(draft)

        return operation

    def _changed_since(self, old: Head, new: Head) -> set[bytes] | None:
        """Return the keys changed between two heads, or None if there are too many."""
        rows = self._store.changes(old.seq, _PAGE)
        is_whole = new.seq == old.seq or (bool(rows) and rows[0].seq == old.seq + 1)
        return {row.key for row in rows} if is_whole and new.seq - old.seq <= len(rows) else None

    def dry_run(self, run: Callable[[Draft], object], by: Intent = NODE_INTENT) -> None:
        """Raise any error that an operation would raise now, but change nothing. Blocking."""
        self.catch_up()
        with self._cache.view() as view:
            draft = self._new_draft(view)
            draft.begin_operation(by.author)
            run(draft)
            by.check_edits(draft)

    def catch_up(self) -> None:
        """Load the commits of other processes and wait until all listeners have received them.

        Blocking. Raises `UnavailableError` if the store does not respond.
        """
        self._store.refresh_head()
        if not self._is_caught_up():
            with self._notify_lock:
                # The writer thread is about to announce its latest commit.
                self._notify_lock.wait_for(
                    lambda: not self._holds_write_lock or self._is_caught_up()
                )
                self._notify_external_commits()

    @property
    def queued_operations(self) -> int:
        """Approximate number of operations that wait for the next commit."""
        return self._queue.qsize()

    def close(self) -> None:
        """Commit all queued operations, then stop the thread."""
        with self._close_lock:
            self._is_closed = True
            self._queue.put(None)
        self._worker.notify()
        self._worker.join()

    def _has_work(self) -> bool:
        return self._next is not None or not self._queue.empty()

    def _commit_next_group(self) -> bool:
        """Commit one group of waiting operations; return False once the writer is closed."""
        self._next = self._next or self._queue.get()
        if self._next is None:
            return False
        self._commit_group()
        return True

    def _take_group(self) -> list[_Operation]:
        """Return the operations of the next commit."""
        group: list[_Operation] = []
        with suppress(queue.Empty):
            while len(group) < _MAX_GROUP_SIZE:
                operation, self._next = self._next or self._queue.get_nowait(), None
                if operation is None:
                    self._queue.put(None)  # for `_commit_next_group`
                    break
                if operation.is_alone and group:
                    self._next = operation
                    break
                if operation.future.set_running_or_notify_cancel():
                    group.append(operation)
                if operation.is_alone:
                    break
        return group

    def _commit_group(self) -> None:
        group: list[_Operation] = []
        try:
            while True:
                with suppress(StaleError), self._store.write_lock(), self._reserve_listeners():
                    # Take the group only now, since more operations arrive while waiting for the
                    # lock.
                    group = group or self._take_group()
                    results = self._try_commit_group(group)
                    break
        except Exception as error:  # noqa: BLE001 - every caller gets it from its future
            for operation in group or self._take_group():
                operation.future.set_exception(error)
            return
        # If nothing changed, the state already existed, so the feed has it up to here.
        seq = self._store.head().seq
        for observer in {one.by.observer for one in group if one.by.observer is not None}:
            observer.on_committed(seq)
        for operation, (value, failure) in zip(group, results, strict=True):
            if failure is None:
                operation.future.set_result(value)
            else:
                operation.future.set_exception(failure)

    @contextmanager
    def _reserve_listeners(self) -> Iterator[None]:
        """Announce other processes' commits, then reserve the listeners for this thread."""
        with self._notify_lock:
            self._notify_external_commits()
            self._holds_write_lock = True
        try:
            yield
        finally:
            with self._notify_lock:
                self._holds_write_lock = False
                self._notify_lock.notify_all()

    def _is_caught_up(self) -> bool:
        return self._notified_seq == self._store.head().seq

    def _notify_external_commits(self) -> None:
        """Notify the listeners of commits that other processes made to the same store."""
        head = self._store.head()
        # If the store has lost commits, its feed continues from here.
        self._notified_seq = min(self._notified_seq, head.seq)
        if self._notified_seq < head.seq:
            self.knowledge.invalidate_cache()
        while self._notified_seq < head.seq:
            rows = tuple(self._store.changes(self._notified_seq, _PAGE))
            if not rows:
                break
            last = rows[-1].seq
            self._notify(Committed(replace(head, seq=last), rows))

    def _notify(self, committed: Committed) -> None:
        system = (change for change in committed.changes if is_system_key(change.key))
        records = [
            change
            for change in system
            if not (is_history_key(change.key) or change.key.startswith(_DAV_READS))
        ]
        for inside, watcher in self._record_watchers if records else ():
            if some := [change for change in records if change.key.startswith(inside)]:
                _call_listener(watcher, some)
        if stores := [one for one in committed.changes if one.key.endswith(KDF_KEY_ENDING)]:
            for watcher in self._private_folder_watchers:
                _call_listener(watcher, stores)
        for listener in self._listeners:
            _call_listener(listener, committed)
        self._notified_seq = committed.head.seq

    def _try_commit_group(self, group: list[_Operation]) -> list[tuple[Any, Exception | None]]:
        """Run a group on a new draft, commit it and notify the listeners.

        Returns a value or an error for each operation. Raises `StaleError`, with nothing changed,
        if the head has moved.
        """
        began = self._wall.monotonic()
        with self._cache.view() as view:
            head, draft = view.head, self._new_draft(view)
            responses, before = dict[bytes, bytes](), self._load_stored_responses(group)
            results = [
                self._run_operation(draft, operation, responses, before) for operation in group
            ]
            commit = draft.build_commit(self._cache)
        if responses:
            commit = replace(commit or Commit(head, head), responses=responses)
        if commit is None:
            self._store.flush()
            return results
        if draft.ended_dots:
            self.knowledge.record_ended_incarnations(draft.ended_dots)
        if commit.after.stamp < head.stamp:
            # The clock has gone far back: it was far ahead before, or is far behind now.
            HAS_FUTURE_STAMPS.write(self._store, value=True)
        self._cache.evict(self._store.commit(commit))
        self._free += draft.reusable_dots
        if commit.changes:
            seconds = self._wall.monotonic() - began
            self._notify(Committed(commit.after, tuple(commit.changes), seconds))
        return results

    def _new_draft(self, view: View) -> Draft:
        return Draft(view, self._wall.now_ms(), self._store.own_incarnation)

    def _load_stored_responses(self, group: list[_Operation]) -> dict[bytes, bytes]:
        """Return the stored responses of the operations that have already been executed."""
        names = [
            one.by.stored_response.name for one in group if one.by.stored_response is not None
        ]
        return self._store.stored_responses(names) if names else {}

    def _run_operation(
        self,
        draft: Draft,
        operation: _Operation,
        responses: dict[bytes, bytes],
        before: dict[bytes, bytes],
    ) -> tuple[Any, Exception | None]:
        by = operation.by
        draft.begin_operation(by.author)
        try:
            if by.stored_response is not None:
                by.stored_response.reject_duplicate(before)
            value = operation.run(draft)
            by.check_edits(draft)
            for step in self._closing_steps:
                step(draft)
            self.sweep_guard.check_chunks_stored(draft)
            self.sweep_guard.record_owed_content(draft)
            self._bases.retain_bases(draft)
            retain_replaced_versions(draft, self._version_retention_s, self._placement())
            if by.stored_response is not None:
                responses[by.stored_response.name] = by.stored_response.build_record(value)
        except Exception as error:  # noqa: BLE001 - the operation's caller gets it
            draft.undo_operation()
            return None, error
        draft.keep_operation()
        return value, None


def _call_listener[T](callback: Callable[[T], None], event: T) -> None:
    try:
        callback(event)
    except Exception as error:  # noqa: BLE001 - the commit is durable; call the others
        _log.error("a commit listener failed", reason=str(error))
