"""Runs one pull cycle, which merges every change that a peer has and this node lacks.

    observe    request the entries that changed since the cursor          one round trip a page
    plan       find the new entries; reject invalid ones                  `cluster.pull.plan`
    fetch      download and verify the missing chunks of their files      `cluster.pull.fetch`
    apply      merge the entries into this node's tree                    one commit a page
    record     store the cursor last, so that any step can be repeated

An invalid entry becomes a problem in the report. It is not stored, and the other entries are still
applied. The cursor is not recorded past it, so the next full pull requests it again
(`cluster.connections.peer_connection.FullPullTimer`). Until then no cursor is acknowledged, and
other writes are confirmed only by their paths (`cluster.connections.failed_paths`). An error
ends the cycle and closes the connection.

While a cycle is slow, other changes can pass it (`cluster.overtaking`).
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import without_keys
from aeorsync.core.globs import Filter
from aeorsync.core.write_permissions import Filters
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.node.cluster.inline import NO_INLINE, InlineFiles, store_inline
from aeorsync.node.cluster.peers.records import (
    CursorRecord,
    PeerConnectionRecord,
    PeerConnectionStore,
)
from aeorsync.node.cluster.peers.sync_stats import CycleProgressTracker
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.pull.fetch import fetch_contents, fetch_manifests
from aeorsync.node.cluster.pull.plan import (
    ApplicablePlan,
    IncomingEntry,
    Problem,
    PullPlan,
    TreeKeys,
    exclude_failed_files,
    make_plan,
)
from aeorsync.node.storage.maintenance.offered import record_offer
from aeorsync.node.storage.repository import MergeCounts, Repository
from aeorsync.remote.peer import DiffPage, PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import prefetch
from aeorsync.wire.brief import StateDigest, state_digest
from aeorsync.wire.peers import ReportedCycle

MAX_PROBLEMS: Final = 100
"""Problems that a report lists; any more are only counted."""
MAX_FAILED_KEYS: Final = 20_000
_MAX_CURSOR: Final = 16_384


def summarize_rejections(count: int, first_path: str, first_reason: str) -> str:
    """Return the summary of rejected entries that statuses and peers show."""
    return f"{count} rejected, first {first_path}: {first_reason}"


def is_rejection_summary(text: str) -> bool:
    """Whether the error of a cycle is a result of `summarize_rejections`, in any release."""
    return text.partition(" ")[2].startswith("rejected, first ")


class CycleReport(msgspec.Struct, frozen=True):
    """The result of a sync cycle."""

    entries_sent: int = 0  # entries the peer sent
    # How many of them were skipped: this node had them or newer ones, or its filters exclude them.
    skipped: int = 0
    changed: int = 0  # entries that changed locally
    files: int = 0  # how many of them are files, deleted ones included
    conflicts: int = 0  # how many of them are in conflict
    chunks: int = 0
    bytes: int = 0  # size of the fetched chunks as transferred
    problems: tuple[Problem, ...] = ()  # the first `MAX_PROBLEMS` problems
    # Number of all problems. If 0, this node has everything the peer had.
    problem_count: int = 0
    # The keys of the first problems that are valid entries, whose files could not be fetched.
    failed_keys: TreeKeys = ()
    final_cursor: str | None = None  # the peer's cursor after the last page
    root: str = ""  # hex root of the peer's live tree when the last page was read
    is_comparable: bool = True  # whether both nodes have the same root if they have the same files
    # The filters that the peer applies to what it sends, as of the last page.
    peer_filters: Filters = (None, None)
    # Free bytes needed for the smallest file that did not fit on this node's disk; 0 if all
    # fitted.
    space_needed: int = 0
    has_hidden_changes: bool = False  # whether the peer's filters hid anything
    is_inferred: bool = False  # whether the peer's heartbeats made a request unnecessary

    @property
    def is_partial(self) -> bool:
        """Whether any entry was rejected."""
        return self.problem_count > 0

    @property
    def problem_summary(self) -> str | None:
        """A one-sentence summary of the problems; None if there are none."""
        if not self.problems:
            return None
        first = self.problems[0]
        return summarize_rejections(self.problem_count, first.path, first.text)

    def with_page(
        self, complete: ApplicablePlan, applied: MergeCounts, entries_sent: int
    ) -> CycleReport:
        """Return this report with the results of one more page added."""
        return replace(
            self,
            entries_sent=self.entries_sent + entries_sent,
            skipped=self.skipped
            + entries_sent
            - len(complete.new_entries)
            - len(complete.problems),
            changed=self.changed + applied.changed,
            files=self.files + applied.files,
            conflicts=self.conflicts + applied.conflicts,
            chunks=self.chunks + complete.chunks,
            bytes=self.bytes + complete.bytes,
            problems=(*self.problems, *complete.problems)[:MAX_PROBLEMS],
            problem_count=self.problem_count + len(complete.problems),
            failed_keys=(*self.failed_keys, *complete.failed_keys)[:MAX_FAILED_KEYS],
            space_needed=min(filter(None, (self.space_needed, complete.space_needed)), default=0),
        )

    def with_problem(self, problem: Problem) -> CycleReport:
        """Return this report with a problem added at the front."""
        problems = (problem, *self.problems)[:MAX_PROBLEMS]
        return replace(self, problems=problems, problem_count=self.problem_count + 1)


NOTHING_PULLED: Final = CycleReport()


@dataclass(slots=True)
class PullState:
    """Caches, for one connection, what each cycle would otherwise read or transfer again."""

    # The latest cursor record, stored or adopted; None before this connection has read one.
    recorded: CursorRecord | None = None
    known_at: str = ""  # the cursor that came with the peer's last knowledge vector
    # A digest of the peer's root and knowledge vector at that time, see `wire.brief`.
    known: StateDigest | None = None
    # Without a recorded cursor: a position of the peer that is no later than the listing's start.
    first_cursor: str | None = None


class PeerContext(msgspec.Struct, frozen=True):
    """The context of one pull, push or repair with a peer."""

    repository: Repository
    remote: PeerClient
    connection: PeerConnectionRecord  # its node id is known
    # This node's id, to omit changes that the sender got from the receiver; None to include them.
    own_node_id: int | None
    database: int  # id of the peer's database
    now_ms: int  # when the cycle begins
    # Whether the receiver also gets the sender's knowledge vector, and merges it into its own
    # after a complete cycle.
    wants_knowledge: bool = False
    state: PullState = msgspec.field(default_factory=PullState)
    progress: CycleProgressTracker = msgspec.field(default_factory=CycleProgressTracker)
    # Reports the result of the finished cycle to the peer.
    report_to_peer: Callable[[ReportedCycle], None] | None = None
    # Roots of peer trees that this node already has completely; None to use its own roots.
    merged_roots: tuple[bytes, bytes] | None = None
    downloads: Downloads = msgspec.field(default_factory=Downloads)  # those of the whole node

    def check_peer(self, node_id: int, database: int) -> None:
        """Raise UnavailableError if a response is from an unexpected node or database."""
        if (node_id, database) != (self.connection.node_id, self.database):
            raise UnavailableError(f"another node answers at {self.connection.address} now")


async def run_cycle(
    context: PeerContext,
    ahead: str | None = None,
    *,
    lists_all: bool = False,
    before: CycleReport = NOTHING_PULLED,
) -> CycleReport:
    """Merge every change that the peer has and this node lacks.

    ``ahead`` is the cursor that an earlier, partial cycle reached. This cycle then resumes from it
    and records no cursor, because the skipped entries must be requested again. ``lists_all``
    requests all entries, because the recorded cursor may have skipped some, and records no cursor
    either. The report includes ``before``, the changes that were already merged in another way.
    """
    cursor = ahead
    if cursor is None and not lists_all:
        cursor = await recorded_cursor(context)
    report = before
    # While one page is applied, the files of the next are fetched, and the peer reads a third.
    pages = prefetch(_iter_diff_pages(context, cursor))
    fetched_pages = _pages_with_content(context, pages)
    async with aclosing(prefetch(fetched_pages)) as taken:
        async for page, plan, complete in taken:
            applied = await apply_entries(context, complete.new_entries)
            report = report.with_page(complete, applied, plan.entries_sent)
            if ahead is None and not (lists_all or report.is_partial):
                await _record_page(context, page, cursor)
            cursor = page.end.cursor
            header = page.header
            report = replace(
                report,
                final_cursor=cursor,
                root=page.end.root_hash,
                peer_filters=header.link_filters,
                has_hidden_changes=report.has_hidden_changes or header.kept_back,
            )
    return report


async def _iter_diff_pages(context: PeerContext, cursor: str | None) -> AsyncGenerator[DiffPage]:
    """Yield pages of the entries that changed at the peer since a cursor."""
    has_more = True
    while has_more:
        page = await fetch_diff_page(context, cursor)
        cursor, has_more = page.end.cursor, page.end.more
        context.state.first_cursor = context.state.first_cursor or cursor
        yield page


async def _pages_with_content(
    context: PeerContext, pages: AsyncGenerator[DiffPage]
) -> AsyncGenerator[tuple[DiffPage, PullPlan, ApplicablePlan]]:
    """Yield each page once its files are here, with its plan and the entries that can be applied.

    The page before may not be applied yet when a page is planned. Then more may be fetched and
    merged than necessary, but never less.
    """
    wanted = context.connection.filter
    async with aclosing(pages):
        async for page in pages:
            plan, inline = await blocking.run(plan_page, context.repository, page, wanted)
            complete = await fetch_plan_contents(context, plan, inline)
            yield page, plan, complete


async def _record_page(context: PeerContext, page: DiffPage, cursor: str | None) -> None:
    """Record the cursor of a fully applied page, and merge the peer's knowledge vector."""
    end, connection = page.end, context.connection
    if end.cursor != cursor:
        await blocking.run(partial(save_cursor, has_more=end.more), context, end.cursor)
    if end.knowledge is not None and not (connection.has_local_filter or end.more):
        # Everything the peer had when it sent the vector is in this node's trees by now.
        await blocking.run(context.repository.add_knowledge, dict(end.knowledge))
        context.state.known_at = end.cursor
        context.state.known = state_digest(end.root_hash, end.knowledge)
    if end.offered is not None and not end.more:
        ours = connection.sync_paths, connection.effective_excludes
        theirs = page.header.sync_paths, page.header.excludes
        await blocking.run(
            record_offer, context.repository, connection.peer_id, end.offered, ours, theirs
        )


async def fetch_diff_page(context: PeerContext, cursor: str | None) -> DiffPage:
    """Request the next page of the entries that changed at the peer."""
    connection = context.connection
    knowledge: bool | StateDigest = context.wants_knowledge
    if knowledge and context.state.known is not None and cursor == context.state.known_at:
        knowledge = context.state.known
    head = context.repository.head
    page = await context.remote.fetch_changes(
        cursor,
        connection.sync_paths,
        context.own_node_id,
        connection.effective_excludes,
        knowledge=knowledge,
        held=context.merged_roots or (head.root, head.tombstone_root),
    )
    context.check_peer(page.header.node_id, page.header.database)
    if len(page.end.cursor) > _MAX_CURSOR or (page.end.more and page.end.cursor == cursor):
        raise BadRequestError(f"{connection.address} sent an invalid cursor")
    return page


def plan_page(
    repository: Repository, page: DiffPage, wanted: Filter
) -> tuple[PullPlan, InlineFiles]:
    """Plan a page, and store the files that were sent inline with it. Blocking."""
    plan = make_plan(repository, page.parts, wanted)
    return plan, store_inline(repository, plan.needed_contents, page.chunks, plan.local_contents)


async def fetch_plan_contents(
    context: PeerContext, plan: PullPlan, inline: InlineFiles = NO_INLINE
) -> ApplicablePlan:
    """Fetch the files of a plan; entries whose files are unavailable become problems."""
    repository, remote, progress = context.repository, context.remote, context.progress
    if manifests := {one for item in plan.new_entries for one in item.elsewhere if one.depth}:
        await fetch_manifests(repository, remote, manifests, context.downloads)
    if contents := plan.needed_contents:
        progress.start_files(contents)
    if not contents or inline.has_all_files:
        progress.remaining_bytes = 0
        return ApplicablePlan(plan.new_entries, plan.problems, inline.chunks, inline.bytes)
    pasts = {
        content: item.delta_base
        for item in plan.new_entries
        for content in item.contents
        if item.delta_base
    }
    records = plan.cluster_record_contents
    fetch = partial(fetch_contents, repository, remote, downloads=context.downloads)
    fetched = await fetch(contents, pasts, plan.local_contents, records, progress=progress)
    if again := records.intersection(fetched.failed):
        # A purge may have swept a record that had just arrived. Files must not precede a denial.
        retried = await fetch(again, ours=records)
        fetched = replace(fetched, failed=without_keys(fetched.failed, again) | retried.failed)
    chunks, size = fetched.chunks + inline.chunks, fetched.bytes + inline.bytes
    complete = await blocking.run(exclude_failed_files, repository, plan, fetched.failed)
    return replace(complete, chunks=chunks, bytes=size, space_needed=fetched.space_needed)


async def apply_entries(context: PeerContext, new_entries: list[IncomingEntry]) -> MergeCounts:
    """Merge entries whose files are here into this node's tree; durable on return."""
    if not new_entries:
        return MergeCounts(changed=0, conflicts=0)
    items = [(item.key, item.entry) for item in new_entries]
    applied = await blocking.await_result(
        context.repository.merge_peer_entries(items, context.connection.peer_id)
    )
    # The same commit may have brought a policy by which files that were left out belong here.
    placement = context.repository.placement
    left_out = [item.key for item in new_entries if item.elsewhere]
    if left_out and await blocking.run(lambda: [*filter(placement.is_placed_here, left_out)]):
        await blocking.await_result(
            context.repository.commit(lambda _: placement.mark_content_missing())
        )
    return applied


def make_cursor_record(context: PeerContext, cursor: str) -> CursorRecord:
    """Return the record of a cursor, which is valid only for this database and these filters."""
    return CursorRecord(
        node_id=context.connection.peer_id,
        database=context.database,
        sync_paths=context.connection.sync_paths,
        excludes=context.connection.effective_excludes,
        cursor=cursor,
        synced_at=context.now_ms,
    )


def save_cursor(context: PeerContext, cursor: str, *, has_more: bool = False) -> None:
    """Store the cursor up to which this node has everything. Blocking; durable on return."""
    store, recorded = PeerConnectionStore(context.repository), make_cursor_record(context, cursor)
    if has_more:
        earlier = store.pull_position(context.connection)
        recorded = replace(recorded, is_first_pull=earlier is None or earlier.is_first_pull)
    store.save_cursor(context.connection, recorded)
    context.state.recorded = recorded


async def recorded_cursor(context: PeerContext) -> str | None:
    """Return the peer's cursor up to which this node has everything; None without one."""
    recorded = context.state.recorded
    if recorded is None:
        recorded = await blocking.run(
            PeerConnectionStore(context.repository).pull_position, context.connection
        )
        context.state.recorded = recorded
    return (
        recorded.cursor
        if recorded and recorded.can_resume(context.connection, context.database)
        else None
    )
