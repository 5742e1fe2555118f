"""Schedules the pushes and repairs of a peer connection. Both loops run alongside its pulls.

Only a peer that accepts changes and does not pull them itself needs pushes. A push runs:

    user request       immediately, even if the peer pulls
    interval           `FIRST_PUSH_DELAY_S` after activation, then at every interval,
                       unless the peer has pulled since; an empty offer checks whether it pulls now
    local commit       immediately, if the peer did not pull at the last check
    after a failure    with exponential backoff, which stays short if the peer did not respond

A failed push does not close the connection, because pulling may still work.

A repair compares the peer's trees with this node's, and merges the differences:

    trigger          pause since the last run
    -------          ------------------------
    user request     none; the repair then runs at full speed
    peer request     `PEER_REQUEST_PAUSE_S`; the peer found something that this node lacks
    mismatch         `MISMATCH_PAUSE_S`; nothing changes and the peer has sent everything, but
                     the trees still differ
    routine          `ROUTINE_REPAIR_INTERVAL_S`

The pause before a background repair doubles after each run that failed, or that changed nothing
despite a mismatch or a peer request. Two peers that can never converge, because one accepts
nothing from the other, therefore cause little load. A peer connection with filters is repaired
only on request, because its trees are not meant to be equal. If the connection breaks during a
run, the triggers are kept and the run is repeated.

In both loops, a user's request waits for a complete run that starts after it (`ReportWaiters`).
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from msgspec.structs import replace

from aeorsync.core.replication.cursors import Cursor
from aeorsync.errors import AeorError, ConflictError, NotFoundError, UnavailableError
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.failed_paths import FailedPaths
from aeorsync.node.cluster.connections.rejections import Rejections
from aeorsync.node.cluster.feed import has_relevant_changes
from aeorsync.node.cluster.overtaking.push import overtake_push
from aeorsync.node.cluster.overtaking.start import Overtaking
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.peers.scope import intersect_scopes
from aeorsync.node.cluster.peers.sync_stats import CycleStoppedError
from aeorsync.node.cluster.pull.cycle import CycleReport, PeerContext, run_cycle
from aeorsync.node.cluster.push import PushReport, run_push
from aeorsync.node.cluster.repair import RepairReport, run_repair
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.bus import Listener
from aeorsync.runtime.concurrency.task_group import loop_time, task_group, wait_for_event
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peers import SyncAcknowledgement

FIRST_PUSH_DELAY_S: Final = 2.0
"""Time that the peer has to activate its own peer connection before this node pushes."""
DEBOUNCE_S: Final = 0.05
"""Pause before a push, so that local commits close together are pushed together."""
BACK_OFF_S: Final = 1.0
BACK_OFF_CAP_S: Final = 300.0
UNREACHABLE_CAP_S: Final = 15.0
"""Longest pause while a peer cannot be reached. Nothing announces the end of a partition, and
changes must arrive within 30 s of it."""
_MAX_WAITING: Final = 16
ContextFactory = Callable[[], PeerContext]
"""Returns the context for a new cycle."""

ROUTINE_REPAIR_INTERVAL_S: Final = 6 * 3600.0
MISMATCH_PAUSE_S: Final = 300.0
"""Initial pause between repairs that are triggered by a suspected mismatch."""
PEER_REQUEST_PAUSE_S: Final = 2.0
"""Pause between two runs that the peer asked for, before it doubles."""


_log = get_logger(__name__)


class PushLoop:
    """Pushes over one peer connection. Belongs to one event loop."""

    def __init__(self, context: PeerConnectionContext, rejections: Rejections) -> None:
        # When the peer last acknowledged everything this node has, in milliseconds since the Unix
        # epoch; None if it never did, or pulls itself.
        self.pushed_at: int | None = None
        # Why the last push failed or was incomplete; None when nothing is wrong.
        self.error: str | None = None
        self._context = context
        self._rejections = rejections
        self._failed_paths = FailedPaths()
        self._is_idle = True
        self._is_pushing = False
        self._pulls_until = 0.0
        self._offers_echo = True
        self._failures = 0
        self._due_at = 0.0
        self._knowledge_due_at = 0.0
        self._partial_position: tuple[PeerConnectionRecord, str] | None = None
        self._push_requested = asyncio.Event()
        self._has_news = asyncio.Event()  # for the reader that overtakes a slow push
        self._waiters = ReportWaiters[CycleReport]("cycle")

    async def wait_for_push(self) -> CycleReport:
        """Wait for a whole push cycle that begins after this call, and return its report.

        AeorError if the cycle fails, or the connection is lost.
        """
        waiter = self._waiters.add()
        self._push_requested.set()
        return await waiter

    @property
    def is_needed(self) -> bool:
        """Whether the peer accepts pushes and does not pull by itself."""
        return not self._is_idle

    @property
    def is_pulled_from(self) -> bool:
        """Whether the peer has recently pulled from this node."""
        return loop_time() < self._pulls_until

    def record_peer_pull(self) -> None:
        """Postpone the next push until the peer has had time to pull again."""
        now = loop_time()
        self._pulls_until = now + self._context.sync_interval_s + FIRST_PUSH_DELAY_S
        if not self._failures:
            self._due_at = self._pulls_until

    def fail_waiters(self, error: BaseException) -> None:
        """Fail the callers of `wait_for_push`, because the connection is lost."""
        self._waiters.take().fail(error)

    async def run(self, make_context: ContextFactory) -> None:
        """Push for as long as the connection lasts."""
        self._is_idle, self._is_pushing, self._partial_position = True, False, None
        # The peer may have been restored from a backup that is older than its last receipt. One
        # complete push per connection therefore also offers the changes that came from the peer.
        self._offers_echo = True
        self._knowledge_due_at = loop_time()
        self._due_at = self._knowledge_due_at + FIRST_PUSH_DELAY_S
        if self._context.commits is None:
            await self._schedule_pushes(make_context)
            return
        with self._context.commits.listen(limit=_MAX_WAITING) as commits:
            await task_group(
                self._watch_commits(commits, make_context), self._schedule_pushes(make_context)
            )

    async def _watch_commits(
        self, commits: Listener[Committed], make_context: ContextFactory
    ) -> None:
        async for batch in commits:
            if self._is_idle and not self._is_pushing:
                continue  # the next scheduled push includes these changes
            connection = make_context().connection
            if has_relevant_changes(batch, connection.peer_id, intersect_scopes([connection])):
                self._has_news.set()
                self._push_requested.set()

    async def _schedule_pushes(self, make_context: ContextFactory) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(self._due_at):
                    await self._push_requested.wait()
            await asyncio.sleep(DEBOUNCE_S)
            self._push_requested.clear()
            is_due = loop_time() >= self._due_at
            may_push = self._context.defaults.auto_sync and make_context().connection.pushes
            if not (self._waiters or may_push):
                self._due_at = loop_time() + self._context.sync_interval_s
            elif is_due or self._waiters or not self._is_idle:
                self._is_pushing = True
                await self._push_once(make_context(), is_due=is_due)
                self._is_pushing = False

    async def _push_once(self, peer: PeerContext, *, is_due: bool) -> None:
        waiters = self._waiters.take()
        try:
            if not peer.connection.pushes:
                raise ConflictError("this peer connection only pulls; nothing was pushed")  # noqa: TRY301
            # Changes that the peer rejected are offered again only after the sync interval.
            ahead = None if is_due or waiters else self._partial_cursor(peer)
            if self._context.roster is not None:
                await self._context.roster.admit(peer.connection.peer_id)
            now = loop_time()
            peer = replace(
                peer,
                own_node_id=None if self._offers_echo else peer.own_node_id,
                wants_knowledge=now >= self._knowledge_due_at,
            )
            push = partial(self._push_with_overtaking, peer, ahead, is_asked_for=bool(waiters))
            is_enquiry = self._is_idle and not waiters
            pushed = await self._context.stats.run_and_record(
                peer.connection,
                "push",
                push,
                peer.progress,
                is_routine=not waiters,
                is_enquiry=is_enquiry,
                tell=peer.report_to_peer,
            )
        except AeorError as error:
            waiters.fail(error)
            self._record_failure(peer, error)
        except BaseException as error:
            waiters.fail(error)
            raise
        else:
            self._record_result(peer, pushed, is_whole=ahead is None)
            self._failed_paths.record_cycle(pushed, ahead)
            try:
                await self._record_acknowledgement(peer.connection.peer_id, pushed)
            finally:
                waiters.set_result(pushed)

    async def _record_acknowledgement(self, node_id: int, pushed: PushReport) -> None:
        taken = pushed.acknowledgement
        if taken is None or self._context.record_acknowledgement is None:
            return
        if taken.cursor is None and pushed.peer_names_failures:
            taken = replace(taken, ahead=self._failed_paths.position)
        await self._context.record_acknowledgement(node_id, taken)

    async def _push_with_overtaking(
        self, peer: PeerContext, ahead: str | None, *, is_asked_for: bool
    ) -> PushReport:
        sent_ahead: set[bytes] = set()
        return await Overtaking(peer, self._has_news).run(
            partial(run_push, peer, ahead, is_asked_for=is_asked_for, sent_ahead=sent_ahead),
            partial(
                overtake_push,
                began_at=Cursor(peer.repository.epoch, peer.repository.head.seq),
                ahead=ahead,
                sent=sent_ahead,
                acknowledge=self._record_acknowledgement_ahead,
            ),
        )

    async def _record_acknowledgement_ahead(
        self, node_id: int, taken: SyncAcknowledgement
    ) -> None:
        self._is_idle = False  # the peer takes pushes, though the first may not end for hours
        if self._context.record_acknowledgement is not None:
            await self._context.record_acknowledgement(node_id, taken)

    def _partial_cursor(self, peer: PeerContext) -> str | None:
        """Return the cursor a partial cycle reached; None if the connection has changed since."""
        connection, cursor = self._partial_position or (None, None)
        return cursor if connection is peer.connection else None

    def _record_result(self, peer: PeerContext, pushed: PushReport, *, is_whole: bool) -> None:
        self._failures = 0
        self._is_idle = pushed.peer_pulls or not pushed.peer_accepts
        if is_whole and not (self._is_idle or pushed.is_partial):
            self._offers_echo = False
        if is_whole and peer.wants_knowledge:
            self._knowledge_due_at = loop_time() + self._context.knowledge_interval_s
        if is_whole:
            self._due_at = loop_time() + self._context.sync_interval_s
        is_behind = not is_whole or pushed.is_partial
        has_mark = is_behind and pushed.final_cursor is not None
        self._partial_position = (
            (peer.connection, pushed.final_cursor) if has_mark and pushed.final_cursor else None
        )
        if pushed.problem_summary is not None or is_whole:
            self.error = pushed.problem_summary
        if not pushed.peer_pulls:  # a peer that pulls reports its rejections itself
            self._rejections.record_pushed(pushed.problem_summary, is_whole=is_whole)
        if is_whole and not self._is_idle and self.error is None:
            self.pushed_at = self._context.wall.now_ms()
        if pushed.changed or pushed.is_partial:
            _log.info(
                "pushed",
                peer=peer.connection.address,
                changed=pushed.changed,
                chunks=pushed.chunks,
                why=pushed.problem_summary,
            )

    def _record_failure(self, peer: PeerContext, error: AeorError) -> None:
        self._failures += 1
        self._is_idle = True
        is_unanswered = error.is_transient and not error.remote_message
        cap = UNREACHABLE_CAP_S if is_unanswered else BACK_OFF_CAP_S
        wait = backoff(self._failures, BACK_OFF_S, cap, self._context.jitter())
        if isinstance(error, CycleStoppedError):
            self._failures, wait = 0, self._context.sync_interval_s
        self._due_at = loop_time() + wait
        if error.message != self.error:
            _log.info("push failed", peer=peer.connection.address, why=error.message)
        self.error = error.message


class RepairLoop:
    """Schedules and runs the repairs of one peer connection. Belongs to one event loop."""

    def __init__(self, note_failure: Callable[[str], None], *, auto_sync: bool = True) -> None:
        """Without ``auto_sync``, routine repairs and the peer's requests are skipped."""
        self._auto_sync = auto_sync
        self._note_failure = note_failure
        self.report: RepairReport | None = None  # of the last repair
        self._requested = asyncio.Event()
        self._has_mismatch = False
        self._peer_asks = False
        self._waiters = ReportWaiters[RepairReport]("repair")
        self._ineffective_runs = 0
        self._began: float | None = None
        self._ran_at: float | None = None

    def report_mismatch(self) -> None:
        """Request a repair because the trees differ although they should be equal."""
        self._has_mismatch = True
        self._requested.set()

    def request_by_peer(self) -> None:
        """Request a repair because the peer asked for one."""
        self._peer_asks = True
        self._requested.set()

    async def wait_for_repair(self) -> RepairReport:
        """Wait for a whole repair that begins after this call, and return its report.

        AeorError if the repair fails, or the connection is lost.
        """
        waiter = self._waiters.add()
        self._requested.set()
        return await waiter

    def fail_waiters(self, error: BaseException) -> None:
        """Fail the callers of `wait_for_repair`, because the connection is lost."""
        self._waiters.take().fail(error)

    async def run(self, make_context: ContextFactory) -> None:
        """Repair whenever there is a reason to, until a repair fails."""
        if self._began is None:
            self._began = loop_time()
        while True:
            await self._wait_until_due(self._began)
            self._ran_at = loop_time()
            request, current = self._take_request(), make_context()
            if not (self._auto_sync or request.waiters or request.has_mismatch):
                continue
            if not current.connection.pulls:
                text = "this peer connection only pushes; nothing was repaired"
                request.waiters.fail(ConflictError(text))
            elif not (request.is_routine and current.connection.is_filtered):
                await self._run_requested_repair(request, current)

    def _take_request(self) -> _RepairRequest:
        request = _RepairRequest(self._has_mismatch, self._peer_asks, self._waiters.take())
        self._has_mismatch = self._peer_asks = False
        return request

    async def _run_requested_repair(self, request: _RepairRequest, peer: PeerContext) -> None:
        """Run one repair; if it fails, its reasons are kept for the next run."""
        is_gentle = not request.waiters
        # A repair that the peer requested must not request one in return. Two nodes that cannot
        # converge would otherwise loop forever.
        asks_peer = bool(request.waiters) or not request.peer_asks
        try:
            report = await repair_or_relist(peer, is_gentle=is_gentle, asks_peer=asks_peer)
        except BaseException as error:
            self._has_mismatch |= request.has_mismatch
            self._peer_asks |= request.peer_asks
            if isinstance(error, AeorError) and not isinstance(error, UnavailableError):
                # The error ends the connection, and would probably end the next one, too.
                self._ineffective_runs += 1
            request.waiters.fail(error)
            raise
        finally:
            self._ran_at = loop_time()
        self.report = report
        was_ineffective = (request.has_mismatch or request.peer_asks) and not report.pulled.changed
        self._ineffective_runs = self._ineffective_runs + 1 if was_ineffective else 0
        if report.pulled.changed or report.refetched_nodes:
            _log.info(
                "trees repaired",
                peer=peer.connection.address,
                entries=report.pulled.changed,
                tree_nodes=report.refetched_nodes,
                round_trips=report.round_trips,
            )
        if report.pulled.problem_summary is not None:
            self._note_failure(report.pulled.problem_summary)
        request.waiters.set_result(report)

    async def _wait_until_due(self, began: float) -> None:
        while (seconds := self._due_in_s(began)) > 0:
            self._requested.clear()
            await wait_for_event(self._requested, seconds)

    def _due_in_s(self, began: float) -> float:
        if self._waiters:
            return 0
        pause = ROUTINE_REPAIR_INTERVAL_S
        if self._has_mismatch:
            pause = MISMATCH_PAUSE_S
        if self._peer_asks:
            pause = PEER_REQUEST_PAUSE_S
        is_first = self._ran_at is None
        if is_first and pause < ROUTINE_REPAIR_INTERVAL_S:
            return 0
        since = began if self._ran_at is None else self._ran_at
        pause = min(pause * 2.0 ** min(self._ineffective_runs, 64), ROUTINE_REPAIR_INTERVAL_S)
        return since + pause - loop_time()


class ReportWaiters[R]:
    """Callers that wait for a run; each gets the report of one run that began after its call.

    Belongs to one event loop.
    """

    def __init__(self, what: str) -> None:
        """Begin without waiting callers; ``what`` names a run in error messages."""
        self._what = what
        self._futures: list[asyncio.Future[R]] = []

    def __bool__(self) -> bool:
        """Return whether any caller waits."""
        return bool(self._futures)

    def add(self) -> asyncio.Future[R]:
        """Return a future for the next run's report; AeorError if the run or connection fails."""
        waiter: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self._futures.append(waiter)
        return waiter

    def take(self) -> ReportWaiters[R]:
        """Move the current waiters into a new object, for the run that is starting."""
        taken = ReportWaiters[R](self._what)
        taken._futures, self._futures = self._futures, []
        return taken

    def set_result(self, report: R) -> None:
        """Give the report of the run to all waiting callers."""
        for waiter in self._futures:
            if not waiter.done():
                waiter.set_result(report)

    def fail(self, error: BaseException) -> None:
        """Raise an error in all waiting callers; anything but AeorError means "stopped"."""
        reason = error
        if not isinstance(error, AeorError):
            reason = UnavailableError(f"the {self._what} was stopped")
        for waiter in self._futures:
            if not waiter.done():
                waiter.set_exception(reason)


@dataclass(frozen=True, slots=True)
class _RepairRequest:
    """The reasons for one repair."""

    has_mismatch: bool
    peer_asks: bool
    waiters: ReportWaiters[RepairReport]

    @property
    def is_routine(self) -> bool:
        """Whether the interval is the only reason."""
        return not (self.has_mismatch or self.peer_asks or self.waiters)


async def repair_or_relist(peer: PeerContext, *, is_gentle: bool, asks_peer: bool) -> RepairReport:
    """Compare trees with a peer (`run_repair`), or list all its entries if it hides its tree."""
    try:
        return await run_repair(peer, is_gentle=is_gentle, asks_peer=asks_peer)
    except NotFoundError:
        # The peer filters the paths that it sends to this node, and so refuses to serve tree
        # nodes. It lists the entries that pass its filters instead.
        report = await run_cycle(peer, lists_all=True)
    if asks_peer:
        with suppress(AeorError):
            await peer.remote.wake(peer.repository.head.node, repair=True)
    return RepairReport(compared=report.entries_sent, pulled=report, asked_peer=asks_peer)
