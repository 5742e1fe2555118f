"""Uploads local changes and applies local deletions to the server.

    read      reads a batch's files, and the chunks that the server lacks (`batch_reader`)
    log       durably logs the changes about to be committed (`observe.interrupted`)
    commit    commits the whole batch at once, with the chunks of small files
    record    records the new synced state

Large files are transferred in the background (`transfers`) and committed once the server has their
chunks. While a batch is committed, the next ones are read and the previous result is recorded.
Commits are ordered, so only one runs at a time. To keep a slow line busy, waiting batches send
their chunks ahead and then share a commit. A path that the server rejects is removed from its
batch and reported. Nothing is recorded as synced before the server has made it durable. An
interrupted push can therefore be repeated, and the chunks that already arrived are not sent again.

The changes are distributed over commits in this order:

    1  blocking deletions        where a file replaces a directory, or a directory a file
    2  folders, files, symlinks  in path order, with the deletion of a moved file's old path
    3  all other deletions       deepest first, once the new files are sent (`DeletionOrder`)

Each commit is atomic, so a moved file is always at exactly one of its paths. The deleted path
gives the server the content of the new one without reading it. Changes that the user made together
arrive together if they fit into one commit. A commit also says which of its paths were renamed,
and which are new under an old name (`origins`).
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext, ProgressCounter
from aeorsync.device.folder.ledger.items import IN_DOUBT
from aeorsync.device.folder.model.events import (
    Noted,
    Phase,
    ProblemReason,
)
from aeorsync.device.folder.model.local import (
    ancestor_folders,
    is_inside,
    path_and_ancestors,
)
from aeorsync.device.folder.model.steps import Plan, SentChange, paths_of
from aeorsync.device.folder.observe import interrupted
from aeorsync.device.folder.transfers import MAX_CONCURRENT_PIECES
from aeorsync.device.folder.upload.batch import (
    CommitBatch,
    build_request,
    count_chunks,
    group_changes,
    sent_changes,
)
from aeorsync.device.folder.upload.batch_reader import (
    MAX_UNCHECKED_BYTES,
    BatchReader,
    retry_later,
    without_failed,
)
from aeorsync.device.folder.upload.committed import report_committed
from aeorsync.device.folder.upload.expectations import Expectations
from aeorsync.device.folder.upload.large_files import (
    LargeUploadTracker,
    read_all_chunks,
    report_rejected,
)
from aeorsync.device.folder.upload.origins import UploadOrigins, find_origins
from aeorsync.device.folder.upload.rejections import is_definite_rejection
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    DeniedError,
    DiskFullError,
    ItemMovedError,
    NotFoundError,
    ReadOnlyError,
    StaleError,
    TooLargeError,
)
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.wire.blobs import (
    CommitReply,
)
from aeorsync.wire.framing import Chunk

MAX_CHANGES_PER_COMMIT: Final = 2500
MAX_CHUNKS_PER_COMMIT: Final = 250_000
"""Limits the size of the request, except for a single file that has more chunks."""
MAX_REJECTIONS: Final = 100
"""After so many refusals in one pass, the rest is not sent."""
_INVALID_BASE_ERROR: Final = "base is not an ETag of "
"""The prefix of the server's message for an invalid ETag, which has no specific error code."""
_DELETE_DENIED_MESSAGE: Final = (
    "this key may not delete it on the server, so it will be downloaded again"
)
_NOT_EMPTY_REMOTELY_MESSAGE: Final = (
    "it contains unsynced files on the server, so it will be created again, empty"
)


class _PreparedBatch(msgspec.Struct):
    """A batch that is ready to be committed.

    Attributes:
        chunks: The chunks to send with the commit.
        sent_ahead: The chunks that were already sent. They are kept in case the commit fails.
        parts: The number of batches that were combined into this one.
    """

    batch: CommitBatch
    chunks: list[Chunk] = []
    sent_ahead: list[Chunk] = []
    parts: int = 1


async def push(context: PassContext, plan: Plan) -> None:
    """Execute the uploads and remote deletions of a plan.

    If the server is unreachable or rejects everything, the commits made so far are recorded.
    """
    await _Push(context, plan).run()


class _Push:
    def __init__(self, context: PassContext, plan: Plan) -> None:
        self._context = context
        self._plan = plan
        self._rejection_count = 0
        self._denied: set[str] = set()  # paths this client may not delete
        self._non_empty_folders: set[str] = set()
        total = len(plan.uploads) + len(plan.remote_deletes)
        self._paths = paths_of(plan.uploads) | paths_of(plan.remote_deletes)
        # They are not empty on the server until the copies have followed, later in this pass.
        self._folders_of_leaving_conflicts = {
            folder
            for edit in plan.copy_edits
            if edit.path in self._paths
            for folder in path_and_ancestors(edit.path)
        }
        self._moves = plan.find_moves()
        self._progress = ProgressCounter(
            Phase.PUSH, context.report, total, plan.upload_bytes(self._moves)
        )
        self._resend_whole: set[str] = set()
        self._send_turns = asyncio.Semaphore(MAX_CONCURRENT_PIECES)
        self._may_send_ahead = self._has_more_batches = True
        self._started_batches: deque[CommitBatch] = deque()
        self._large = LargeUploadTracker(context, self._progress)
        self._reader = BatchReader(context, self._large, plan.move_sources(self._moves))
        self._cursor: str | None = None
        self._recording: asyncio.Task[None] | None = None
        self._origins = UploadOrigins.empty()
        self._expectations = Expectations(context)
        self._logged_commits = 0

    async def run(self) -> None:
        self._progress.begin()
        await blocking.run(self._load_cursor_and_origins)
        batches = self._split_into_batches()
        ahead: deque[asyncio.Task[_PreparedBatch]] = deque()
        try:
            while True:
                self._read_ahead(ahead, batches)
                if not ahead:
                    return
                prepared = await self._take_prepared(ahead)
                self._read_ahead(ahead, batches, prepared.parts)
                if not (self._has_more_batches or ahead or prepared.chunks):
                    self._context.transfers.resume_large_files()
                if self._rejection_count < MAX_REJECTIONS:
                    await self._commit(prepared)
                else:
                    self._report_unsent(prepared.batch)
                if self._context.urgent_changes.is_set:
                    self._defer_rest(batches)
                    return
        except ReadOnlyError as error:
            # This applies to every path, but downloads still work.
            self._report_read_only(error)
        except AeorError:
            self._large.requeue_uncommitted(
                self._large.completed.keys() - self._context.stats.synced_paths
            )
            raise
        finally:
            await cancel_and_wait(ahead)
            await self._wait_until_recorded()
            if self._denied:
                await blocking.run(self._undo_local_deletions, self._denied)
            if self._large.unchanged:
                self._context.deletion_order.sent_or_excluded.update(self._large.unchanged)
                await blocking.run(self._context.record_scanned_as_synced, self._large.unchanged)
            elif self._logged_commits > 1:
                await blocking.run(self._increment_generation)

    def _log_commit(self, rows: list[SentChange]) -> str:
        """Log a commit. All send what one scan has found, so they share a generation. Blocking."""
        self._logged_commits += 1
        with self._context.recording() if self._logged_commits == 1 else nullcontext():
            return interrupted.log_commit(self._context, rows)

    def _increment_generation(self) -> None:
        """Make a copy of the ledger from between two commits count as outdated. Blocking."""
        with self._context.recording(durable=False):
            pass

    def _split_into_batches(self) -> Iterator[CommitBatch]:
        """Yield the changes of the plan, commit by commit."""
        batch, max_bytes = CommitBatch(), self._context.request_sizer.request_bytes
        for delete, upload, size in group_changes(self._plan, self._moves, self._large):
            chunks = 0 if upload is None else count_chunks(upload)
            is_too_large = size > 0 and batch.size + size > max_bytes
            is_too_large |= chunks > 0 and batch.chunks + chunks > MAX_CHUNKS_PER_COMMIT
            if (is_too_large and batch.count) or batch.count >= MAX_CHANGES_PER_COMMIT:
                yield batch
                batch, max_bytes = CommitBatch(), self._context.request_sizer.request_bytes
            if delete is not None:
                batch.deletes.append(delete)
            if upload is not None:
                batch.uploads.append(upload)
                batch.size += size
                batch.chunks += chunks
                if upload.path in self._moves:
                    batch.moves[upload.path] = self._moves[upload.path].path
        if batch.count:
            yield batch

    def _report_read_only(self, error: ReadOnlyError) -> None:
        """Report all unsent paths, because the server is read-only."""
        left = self._paths - self._context.stats.synced_paths
        self._large.requeue_uncommitted(left)
        for path in sorted(left):
            report_rejected(self._context, path, error)

    def _read_ahead(
        self,
        ahead: deque[asyncio.Task[_PreparedBatch]],
        batches: Iterator[CommitBatch],
        committing: int = 0,
    ) -> None:
        """Start to prepare more batches, while ``committing`` others are still in memory."""
        sizer = self._context.request_sizer
        limit = MAX_CONCURRENT_PIECES * (2 if sizer.has_spare_memory else 1) - max(committing, 1)
        while len(ahead) < limit:
            if (batch := next(batches, None)) is None:
                self._has_more_batches = False
                return
            sends_ahead = sizer.has_spare_memory and bool(ahead or committing)
            self._started_batches.append(batch)
            ahead.append(asyncio.create_task(self._prepare_batch(batch, sends_ahead=sends_ahead)))

    async def _take_prepared(self, ahead: deque[asyncio.Task[_PreparedBatch]]) -> _PreparedBatch:
        """Wait for the next batch, and add those after it whose chunks were already sent."""
        prepared = await ahead[0]
        ahead.popleft()
        self._started_batches.popleft()
        while ahead and ahead[0].done() and ahead[0].exception() is None:
            other = ahead[0].result()
            count = prepared.batch.count + other.batch.count
            if not other.sent_ahead or count > MAX_CHANGES_PER_COMMIT:
                break
            if prepared.batch.chunks + other.batch.chunks > MAX_CHUNKS_PER_COMMIT:
                break
            prepared.batch.add(other.batch)
            prepared.sent_ahead += other.sent_ahead
            prepared.parts += 1
            ahead.popleft()
            self._started_batches.popleft()
        return prepared

    def _defer_rest(self, batches: Iterator[CommitBatch]) -> None:
        """Leave the rest to later passes; a moved file is left together with its old path."""
        left = self._context.remaining.deferred
        for batch in (*self._started_batches, *batches):
            for upload in batch.uploads:
                left.append(upload.path)
                if upload.path in batch.moves:
                    left.append(batch.moves[upload.path])
            left += [delete.path for delete in batch.deletes]
        self._large.requeue_uncommitted(left)

    def _load_cursor_and_origins(self) -> None:
        context = self._context
        self._cursor = self._known_cursor()
        self._origins = find_origins(context, self._plan)
        self._expectations.load(self._plan.uploads)
        if context.ledger.is_empty():
            # The first commit may create the top folder, which must not interrupt this pass.
            context.urgent_changes.own_paths.add("")

    def _known_cursor(self) -> str | None:
        """Return the cursor, if the server has only our next commits to report on these paths."""
        ledger = self._context.ledger
        if ledger.journal.unconfirmed_commits or not self._paths.isdisjoint(
            ledger.conflicted_paths()
        ):
            # A later cursor would skip the report of a commit that got no response.
            return None
        return ledger.journal.cursor

    async def _prepare_batch(self, batch: CommitBatch, *, sends_ahead: bool) -> _PreparedBatch:
        batch, chunks = await self._reader.read(batch)
        is_worth_sending_ahead = bool(chunks) and batch.size > MAX_UNCHECKED_BYTES
        if sends_ahead and is_worth_sending_ahead and await self._send_ahead(chunks):
            return _PreparedBatch(batch, sent_ahead=chunks)
        return _PreparedBatch(batch, chunks)

    async def _send_ahead(self, chunks: list[Chunk]) -> bool:
        """Send chunks before their commit. Return False if the commit must carry them."""
        sizer = self._context.request_sizer
        async with self._send_turns:
            if not self._may_send_ahead or self._rejection_count >= MAX_REJECTIONS:
                return False
            began = sizer.start_time()
            try:
                await self._context.server.send_chunks(chunks, volatile=True)
            except AeorError:  # the commit gets the same error, and knows how to handle it
                self._may_send_ahead = False
                return False
        size = sum(len(chunk.stored) for chunk in chunks)
        sizer.record_request(size, began)
        self._context.stats.bytes_sent += size
        return True

    # Committing

    async def _commit(self, prepared: _PreparedBatch) -> None:
        chunks, sent_ahead = prepared.chunks, prepared.sent_ahead
        batch = self._without_non_empty_folders(prepared.batch)
        batch, modes = await self._reader.with_modes(batch)
        while (batch := self._without_waiting_deletions(batch)).count:
            rows = sent_changes(batch)
            paths = [row.path for row in rows]
            self._context.urgent_changes.own_paths.update(paths)
            op = await blocking.run(self._log_commit, rows)
            whole = [upload for upload in batch.uploads if upload.path in self._resend_whole]
            stated = self._origins.paths_for_commit(paths, (step.path for step in batch.uploads))
            origins = self._origins.for_request(stated, self._context.scope)
            expects = self._expectations.for_request(batch.uploads)
            try:
                began = self._context.request_sizer.start_time()
                request = build_request(batch, self._context.scope, op, self._cursor, modes)
                reply = await self._context.server.commit(
                    replace(request, origins=origins, expects=expects),
                    chunks,
                    partial(read_all_chunks, self._context, whole) if whole else None,
                )
            except AeorError as error:
                if not is_definite_rejection(error):
                    raise  # it may have succeeded; the next pass checks the log
                await blocking.run(self._context.ledger.journal.unconfirmed_commits.remove, [op])
                if isinstance(error, DiskFullError):
                    batch, chunks = self._without_new_content(batch, error), []
                elif isinstance(error, ItemMovedError):
                    batch = await self._without_moved_item(batch, error)
                elif isinstance(error, BadRequestError) and await self._has_new_signing_key():
                    # The next pass replaces the ETags (`observe.former_etags`).
                    self._context.remaining.has_remote_changes = True
                    stale = dict.fromkeys(paths, StaleError(error.message))
                    batch = without_failed(self._context, batch, stale)
                elif retry_batch := await self._without_invalid_base(batch, error):
                    batch = retry_batch
                elif sent_ahead and isinstance(error, BadRequestError):
                    # The server may have lost them, or another node may have received them.
                    chunks, sent_ahead, self._may_send_ahead = chunks + sent_ahead, [], False
                else:
                    batch = self._without_rejected(batch, error)
            else:
                size = sum(len(chunk.stored) for chunk in chunks)
                self._context.request_sizer.record_request(size, began)
                self._context.stats.bytes_sent += size
                self._update_cursor(reply)
                self._context.deletion_order.sent_or_excluded.update(
                    paths_of(batch.deletes), batch.paths_with_content()
                )
                await self._wait_until_recorded()
                self._expectations.update(reply)
                if stated:
                    await blocking.run(
                        self._origins.record_committed, self._context, stated, reply
                    )
                recording = self._record_and_report(batch, op, rows, reply, self._cursor)
                self._recording = asyncio.create_task(recording)
                return

    async def _has_new_signing_key(self) -> bool:
        """Whether the cluster has replaced its key since this folder last read its changes."""
        known = await blocking.run(lambda: self._context.ledger.journal.cluster)
        return known in (await self._context.server.blob_config()).formerly

    async def _without_moved_item(self, batch: CommitBatch, error: ItemMovedError) -> CommitBatch:
        """Leave the uploads to a moved item to the next pass, which locates it."""
        path = self._context.scope.relative(error.path or "")
        inside = [up.path for up in batch.uploads if path is not None and is_inside(up.path, path)]
        if path is None or not inside:
            raise error
        await blocking.run(self._context.ledger.items.report, {path: IN_DOUBT})
        self._context.remaining.has_remote_changes = True
        return without_failed(
            self._context, batch, dict.fromkeys(inside, StaleError(error.message))
        )

    async def _without_invalid_base(
        self, batch: CommitBatch, error: AeorError
    ) -> CommitBatch | None:
        """Return the batch without the ETag that the server has refused, or None if not possible.

        If a file is saved while its rename waits, its record keeps the old path but stores the
        ETag of the new one (`moves.saves`). An upload without a base replaces nothing, so at worst
        it causes a conflict.
        """
        if not (error.remote_message or "").startswith(_INVALID_BASE_ERROR):
            return None
        path = self._context.scope.relative(error.path or "")
        refused = next((upload for upload in batch.uploads if upload.path == path), None)
        if refused is None or not refused.base:
            return None
        if await blocking.run(lambda: self._context.ledger.is_private):
            return None  # other devices need the file's history, which is attached to its base
        synced = refused.synced
        edited_from = synced.content if synced and synced.is_file else b""
        without_base = replace(refused, base="", edited_from=edited_from)
        uploads = [without_base if upload is refused else upload for upload in batch.uploads]
        return replace(batch, uploads=uploads)

    def _without_rejected(self, batch: CommitBatch, error: AeorError) -> CommitBatch:
        """Report the path that the server refused, and return the rest; raise if none is named."""
        named = None if isinstance(error, ReadOnlyError) else error.path
        path = None if named is None else self._context.scope.relative(named)
        left = batch if path is None else batch.without(path)
        if path is None or left.count == batch.count:
            raise error
        if self._resend_all_chunks(batch, path, error):
            return batch
        is_restated = any(
            upload.path == path and upload.visible_version for upload in batch.uploads
        )
        if is_restated and isinstance(error, BadRequestError):
            # The node may lack the other version's content, which is placed on another node.
            # Both versions are kept without restating that one; only the winner differs.
            uploads = [
                replace(one, visible_version=None) if one.path == path else one
                for one in batch.uploads
            ]
            return replace(batch, uploads=uploads)
        self._handle_rejection(batch, path, error)
        kept_path = batch.moves.get(path, path)
        if batch.find_delete(kept_path):
            self._non_empty_folders |= ancestor_folders([kept_path])
            left = self._without_non_empty_folders(left)
        if self._rejection_count < MAX_REJECTIONS:
            return left
        self._report_unsent(left)
        return CommitBatch()

    def _without_waiting_deletions(self, batch: CommitBatch) -> CommitBatch:
        """Omit the deletions of files that the server might then have at no path."""
        if not batch.deletes:
            return batch
        order = self._context.deletion_order
        order.sent_or_excluded.update(self._large.unchanged)
        waiting = order.postpone_among(paths_of(batch.deletes), batch.paths_with_content())
        self._non_empty_folders |= ancestor_folders(waiting)
        return self._without_non_empty_folders(batch.without(*waiting))

    def _without_non_empty_folders(self, batch: CommitBatch) -> CommitBatch:
        """Omit the deletion of directories whose contents the server did not delete.

        Without the directory's synced state, a later scan would not detect that it is missing
        locally.
        """
        needed = self._non_empty_folders.intersection(paths_of(batch.deletes))
        return batch.without(*needed)

    def _without_new_content(self, batch: CommitBatch, error: DiskFullError) -> CommitBatch:
        """Report the files that the server has no space for, and return the other changes."""
        files = (upload.path for upload in batch.uploads if upload.content is not None)
        paths = [path for path in files if path not in batch.moves]
        if not paths:
            raise error
        for path in paths:
            report_rejected(self._context, path, error)
        return batch.without(*paths)

    async def _record_and_report(
        self,
        batch: CommitBatch,
        op: str,
        rows: list[SentChange],
        reply: CommitReply,
        since: str | None,
    ) -> None:
        # `PassContext.mark_if_racy` still marks as racy what was saved just before the pass.
        is_racy = not self._large.racy.isdisjoint(paths_of(batch.uploads))
        async with self._reader.short_calls_lock:
            await blocking.run(
                self._context.record_commit, op, rows, reply, since, is_racy=is_racy
            )
            report_committed(self._context, batch)
            self._progress.add(batch.count, batch.size)

    async def _wait_until_recorded(self) -> None:
        """Wait until the last commit is recorded."""
        recording, self._recording = self._recording, None
        if recording is not None:
            await recording

    def _resend_all_chunks(self, batch: CommitBatch, path: str, error: AeorError) -> bool:
        """Make the next commit send all of a file's chunks. Return False if one already did.

        The server may have lost chunks that it had, or may not let this key refer to them. Behind
        a load balancer, the next commit may reach a node that never had them.
        """
        upload = next((upload for upload in batch.uploads if upload.path == path), None)
        if not isinstance(error, BadRequestError) or upload is None or upload.content is None:
            return False
        if isinstance(error, TooLargeError):
            return False
        is_new = path not in self._resend_whole
        self._resend_whole.add(path)
        return is_new

    def _update_cursor(self, reply: CommitReply) -> None:
        """Take the cursor from the response, if this commit was the only remote change."""
        context = self._context
        is_all = not any(context.scope.relative(path) for path in reply.above)
        self._cursor = (reply.root_hash or None) if is_all else None
        if self._cursor is not None:
            return
        # The cursor lies before this commit, so an older copy of the server, which lacks the
        # commit, accepts it, too. By `Journal.unreported_changes` the next pass finds out what is
        # missing.
        context.remaining.has_remote_changes = True
        # Conflicts are checked again: if an earlier run was killed before it recorded the same
        # version, nothing has changed on the server, and it reports nothing.
        for done in (*reply.files, *reply.links, *reply.deletes):
            if done.conflict and (path := context.scope.relative(done.path)) is not None:
                context.retry_later(path)
                context.conflict_updates.add(path)

    def _undo_local_deletions(self, paths: Iterable[str]) -> None:
        """Download files again that were deleted locally but may not be deleted remotely.

        Otherwise they would be deleted for everyone as soon as this key is allowed to.
        """
        ledger = self._context.ledger
        with ledger.transaction():
            ledger.forget(paths)
            ledger.journal.request_listing()

    def _handle_rejection(self, batch: CommitBatch, path: str, error: AeorError) -> None:
        self._rejection_count += 1
        delete = batch.find_delete(path)
        self._context.remaining.has_remote_changes = True
        if delete and delete.kind is Kind.DIRECTORY and isinstance(error, BadRequestError):
            # The remote directory is not empty. If a retry changes nothing, it stays.
            self._context.retry_later(path)
            if path in self._context.tries and path not in self._folders_of_leaving_conflicts:
                self._denied.add(path)
                self._context.report(Noted(path, _NOT_EMPTY_REMOTELY_MESSAGE))
            return
        if delete and isinstance(error, NotFoundError | DeniedError):
            self._denied.add(path)
            self._context.report(Noted(path, _DELETE_DENIED_MESSAGE))
        stats = self._context.stats
        if path not in stats.retried:
            # The obstacle may be gone in the next pass, such as versions in conflict in a folder.
            stats.retried.add(path)
            retry_later(self._context, batch, path)
        report_rejected(self._context, path, error, is_deletion=delete is not None)

    def _report_unsent(self, batch: CommitBatch) -> None:
        text = f"it was not sent: the server refused {MAX_REJECTIONS} others before it"
        for path in (
            *(upload.path for upload in batch.uploads),
            *(delete.path for delete in batch.deletes),
        ):
            self._context.report_problem(path, ProblemReason.REFUSED, text)
