"""Reads a peer's feed ahead of a slow pull, and applies the changes that may go first.

Each round reads the feed to its end, applies what is ready, and starts the next fetches. Files are
fetched in the background, so that a revocation never waits for one.

If the cycle is a listing, the reader lists only the records. It then follows the feed from the
position at which the listing began, and requests the directories above each change.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from aeorsync.core.globs import exact_path_globs
from aeorsync.core.paths import from_key
from aeorsync.core.replication.cursors import (
    Cursor,
    Phase,
    cursor_mark,
    format_cursor,
    parse_cursor,
)
from aeorsync.errors import BadRequestError
from aeorsync.node.cluster.feed import key_before, last_listed_key
from aeorsync.node.cluster.overtaking.groups import ancestor_keys
from aeorsync.node.cluster.overtaking.start import ALL_FILES, Overtaking
from aeorsync.node.cluster.overtaking.waiting import (
    SMALLER_BY,
    Batch,
    Selection,
    WaitingChanges,
    has_unlisted_files,
)
from aeorsync.node.cluster.peers.sync_stats import CycleProgressTracker
from aeorsync.node.cluster.pull.cycle import (
    CycleReport,
    PeerContext,
    apply_entries,
    fetch_diff_page,
    fetch_plan_contents,
    plan_page,
    recorded_cursor,
)
from aeorsync.node.cluster.pull.plan import ApplicablePlan, PullPlan
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, loop_time, wait_for_event
from aeorsync.wire.peers import PositionAhead
from aeorsync.wire.sync import DiffEnd

_DIRECTORIES_PER_REQUEST: Final = 32
_PAUSE_PER_SELECTION: Final = 3
"""Without news, the reader pauses this many times as long as its last selection took."""

Acknowledge = Callable[[str, PositionAhead], Awaitable[None]]
"""Reports the recorded cursor to the peer, with what this node has beyond it."""


def records_only(context: PeerContext) -> PeerContext:
    """Return a context that pulls the cluster's records, but no files."""
    connection = replace(context.connection, sync_paths=None, excludes=ALL_FILES)
    return replace(context, connection=connection)


async def overtake_pull(
    overtaking: Overtaking, *, ahead: str | None, acknowledge: Acknowledge
) -> None:
    """Read ahead of a pull until cancelled. ``ahead`` is as in `run_cycle`."""
    recorded = await recorded_cursor(overtaking.cycle)
    resumed_at = ahead or recorded
    listed_key = last_listed_key(_peer_cursor(resumed_at))
    reader = _PullReader(overtaking, resumed_at, is_listing=listed_key is not None)
    if listed_key is not None:
        await reader.list_records(resumed_at or overtaking.cycle.state.first_cursor, listed_key)
    await reader.run(None if ahead else recorded, acknowledge)


@dataclass(frozen=True, slots=True)
class _Fetch:
    """The running fetch of one lane."""

    batch: Batch
    task: asyncio.Task[ApplicablePlan]


class _PullReader:
    """Reads ahead of one pull. Used by one task."""

    def __init__(self, overtaking: Overtaking, cursor: str | None, *, is_listing: bool) -> None:
        self._overtaking = overtaking
        self._context = overtaking.make_context()
        self._waiting = WaitingChanges(is_listing=is_listing)
        self._cursor = cursor
        self._is_listing = is_listing
        self._is_filtered = self._context.connection.replicates_partially
        self._missing_directories: set[bytes] = set()
        self._small: _Fetch | None = None
        self._large: _Fetch | None = None

    async def list_records(self, began_at: str | None, listed_key: bytes) -> None:
        """Read all records, and go to the position in the feed at which the listing began."""
        repository = self._context.repository
        can_follow = _peer_cursor(began_at) is not None
        if not can_follow or await blocking.run(has_unlisted_files, repository, listed_key):
            self._waiting.give_up_files()
        self._cursor = None
        await self._read_to_end(records_only(self._context))
        if self._waiting.takes_files:
            self._cursor = _move_cursor(began_at, Phase.FEED)

    async def run(self, recorded: str | None, acknowledge: Acknowledge) -> None:
        """Run rounds until cancelled. They are acknowledged if there is a ``recorded`` cursor."""
        news, is_news = self._overtaking.news, True
        try:
            while True:
                if is_news:
                    news.clear()
                    await self._read_to_end(self._context)
                began_at = loop_time()
                selection = await self._select()
                selecting_s = loop_time() - began_at
                await self._apply(selection)
                paths = self._waiting.waiting_paths()
                if recorded is not None and self._cursor is not None and paths is not None:
                    await acknowledge(recorded, PositionAhead(self._cursor, paths))
                if self._missing_directories and self._waiting.takes_files:
                    await self._request_directories()
                    is_news = True  # they may be newer than the feed that was read
                    continue
                await self._start_fetches(selection)
                await self._wait_for_work(selecting_s)
                is_news = news.is_set()
        finally:
            await cancel_and_wait([fetch.task for fetch in self._fetches])

    # Reading

    async def _read_to_end(self, context: PeerContext) -> None:
        """Read the entries up to the peer's latest change, and the content of the records."""
        has_more = True
        while has_more:
            if not self._waiting.takes_files:
                context = records_only(self._context)
            end = await self._read_page(context, self._cursor)
            self._cursor, has_more = end.cursor, end.more
        records = self._waiting.unfetched_records()
        if records.items:
            self._record_fetched(records, await fetch_plan_contents(self._context, records.plan))

    async def _read_page(self, context: PeerContext, cursor: str | None) -> DiffEnd:
        page = await fetch_diff_page(context, cursor)
        wanted = self._context.connection.filter
        plan, inline = await blocking.run(plan_page, context.repository, page, wanted)
        self._overtaking.count(CycleReport(chunks=inline.chunks, bytes=inline.bytes))
        self._waiting.add(plan)
        self._is_filtered |= bool(page.header.sync_paths or page.header.excludes)
        if self._is_listing:
            self._missing_directories |= await blocking.run(self._find_missing_directories, plan)
        return page.end

    def _find_missing_directories(self, plan: PullPlan) -> set[bytes]:
        """Return the directories above a page's files that this node knows nothing about.

        A share is suspended by the identity of its directory, so no file may precede that.
        """
        files = (item.key for item in plan.new_entries if not is_system_key(item.key))
        above = {directory for key in files for directory in ancestor_keys(key)}
        with self._context.repository.view() as view:
            return {key for key in above if key not in self._waiting and not view.live_data(key)}

    async def _request_directories(self) -> None:
        """Request some missing directories, with a listing that begins just before the first."""
        keys = sorted(self._missing_directories)[:_DIRECTORIES_PER_REQUEST]
        globs = next(exact_path_globs(map(from_key, keys)))
        connection = replace(self._context.connection, sync_paths=tuple(globs))
        cursor = _move_cursor(self._cursor, Phase.LIVE, key_before(keys[0]))
        end = await self._read_page(replace(self._context, connection=connection), cursor)
        reached = _peer_cursor(end.cursor)
        keys = keys[: len(globs)]
        if reached is not None and reached.phase is Phase.LIVE:
            keys = [key for key in keys if key <= reached.key]
        if not keys:
            raise BadRequestError(f"{connection.address} did not list the requested directories")
        self._missing_directories.difference_update(keys)

    # Applying

    async def _select(self) -> Selection:
        for fetch in self._fetches:
            if fetch.task.done():
                self._record_fetched(fetch.batch, fetch.task.result())
        self._small, self._large = (
            None if fetch is None or fetch.task.done() else fetch
            for fetch in (self._small, self._large)
        )
        holds_files = bool(self._missing_directories)
        return await blocking.run(
            lambda: self._waiting.select(self._context.repository, holds_files=holds_files)
        )

    async def _apply(self, selection: Selection) -> None:
        applied = await apply_entries(self._context, selection.ready)
        self._waiting.record_applied(selection)
        self._overtaking.count(
            CycleReport(changed=applied.changed, files=applied.files, conflicts=applied.conflicts)
        )
        if self._is_listing and not self._is_filtered and self._waiting.has_all_records:
            self._overtaking.cycle.downloads.has_cluster_records = True

    # Fetching

    @property
    def _fetches(self) -> list[_Fetch]:
        return [fetch for fetch in (self._small, self._large) if fetch is not None]

    async def _start_fetches(self, selection: Selection) -> None:
        cycle, waiting = self._overtaking.cycle, self._waiting
        total_bytes = cycle.progress.total_bytes
        if self._small is None and (small := waiting.small_batch(selection, total_bytes)):
            task = asyncio.create_task(fetch_plan_contents(self._context, small.plan))
            self._small = _Fetch(small, task)
        large = waiting.large_batch(selection, cycle.progress.remaining_bytes, total_bytes)
        if large is None:
            return
        if self._large is not None and large.size * SMALLER_BY <= self._large.batch.size:
            await cancel_and_wait([self._large.task])  # its chunks so far are kept
            self._large = None
        if self._large is None:
            self._large = _Fetch(large, asyncio.create_task(self._fetch_large(large)))

    async def _fetch_large(self, batch: Batch) -> ApplicablePlan:
        """Fetch like the cycle, with its claims, relays and bandwidth, while that yields."""
        cycle = self._overtaking.cycle
        context = replace(cycle, progress=CycleProgressTracker(cycle.progress))
        cycle.progress.set_yielding(is_yielding=True)
        try:
            return await fetch_plan_contents(context, batch.plan)
        finally:
            cycle.progress.set_yielding(is_yielding=False)

    def _record_fetched(self, batch: Batch, complete: ApplicablePlan) -> None:
        self._waiting.record_fetched(batch, complete.new_entries)
        self._overtaking.count(CycleReport(chunks=complete.chunks, bytes=complete.bytes))

    async def _wait_for_work(self, selecting_s: float) -> None:
        """Wait for news or for the end of a fetch. A pause limits the time spent on selections."""
        await asyncio.sleep(selecting_s)
        await wait_for_event(self._overtaking.news, _PAUSE_PER_SELECTION * selecting_s)
        news = asyncio.create_task(self._overtaking.news.wait())
        try:
            tasks = [news, *(fetch.task for fetch in self._fetches)]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_and_wait([news])


def _peer_cursor(text: str | None) -> Cursor | None:
    """Return a cursor that the peer has issued; None if it has an unknown form."""
    return None if text is None else parse_cursor(text, cursor_mark(text))


def _move_cursor(text: str | None, phase: Phase, key: bytes = b"") -> str:
    """Return a peer's cursor with another phase and key, and the same position in the feed."""
    cursor = _peer_cursor(text)
    if text is None or cursor is None:
        raise BadRequestError("the peer has sent a cursor of an unknown form")
    return format_cursor(replace(cursor, phase=phase, key=key), cursor_mark(text))
