"""Downloads remote changes into the folder and applies remote deletions.

    1  directories, outermost first              including those that replace a file
    2  times and mode bits of files whose content is already correct
    3  moves: a deleted file reappears at another path, so no content is transferred
    4  symlinks and files                        in batches. Large files are transferred in the
                                                 background (`transfers`) and installed later
    5  deletions, directories last
    6  symlinks and files that replace a directory

Fetching, writing and syncing overlap. While one batch is written the next is fetched, and while
one is made durable the next is written. One sync makes the data of a batch durable before its
files are renamed into place. It also makes the directory entries of the previous batch durable,
and that batch is then recorded. Every file is verified before it is installed and recorded once it
is durable, so an interrupted pull resumes where it stopped.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain
from typing import Final

from aeorsync.core.batches import batch_by_size, batched
from aeorsync.core.chunks.delta_bases import ReplacedChunks
from aeorsync.core.dicts import group_pairs
from aeorsync.core.versions import Kind
from aeorsync.device.folder.chunks import (
    MIN_LOCAL_COPY_SIZE,
    ChunkCheckNeededError,
    ChunkLocations,
    fetch_chunks,
    find_delta_bases,
    find_local_chunks,
    list_chunk_ids,
    start_reading_ahead,
)
from aeorsync.device.folder.context import PassContext, ProgressCounter
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.disk.root import DiskError
from aeorsync.device.folder.download.install_log import logging_installs
from aeorsync.device.folder.download.large_files import PER_FILE_ERRORS, LargeDownload
from aeorsync.device.folder.download.local_writer import (
    DownloadBatch,
    LocalMove,
    LocalWriter,
    StateUpdates,
    max_open_directories,
)
from aeorsync.device.folder.download.renamed import move_partials
from aeorsync.device.folder.ledger.installs import unrecorded_installs
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import (
    Deleted,
    Downloaded,
    Moved,
    Phase,
    ProblemReason,
    Side,
)
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import DeleteLocal, Download, Plan, paths_of
from aeorsync.device.folder.observe import interrupted
from aeorsync.device.folder.transfers import MAX_CONCURRENT_PIECES
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.wire.deltas import DeltaBases
from aeorsync.wire.framing import Chunk

MISSING_TEXT: Final = "some of its content is missing on the server; it will be retried"
MAX_BATCH_FILES: Final = 1000
MAX_DELETED_BYTES: Final = 1 << 30


async def pull(
    context: PassContext, plan: Plan, clock: WallClock, *, is_brief: bool = False
) -> None:
    """Execute the downloads and local deletions of a plan.

    With ``is_brief``, the files after the first batches are left to later passes.
    If the server is unreachable or rejects the request, the files installed so far are recorded.
    """
    await _Pull(context, plan, clock, is_brief=is_brief).run()


class _Pull:
    def __init__(
        self, context: PassContext, plan: Plan, clock: WallClock, *, is_brief: bool
    ) -> None:
        self._is_brief = is_brief
        self._context = context
        self._plan = plan
        self._writer = LocalWriter(context, clock)
        self._deletes = {step.path: step for step in plan.local_deletes}
        self._downloads = [step for step in plan.downloads if self._has_valid_name(step)]
        size = sum(step.remote.size for step in self._downloads if not step.has_same_content)
        count = len(self._downloads) + len(self._deletes)
        self._progress = ProgressCounter(Phase.PULL, context.report, count, size)
        self._staging_lock = asyncio.Lock()
        self._install_lock = asyncio.Lock()
        self._installed_batches: list[DownloadBatch] = []
        self._large_downloads: list[Download] = []

    async def run(self) -> None:
        self._progress.begin()
        touched = self._context.urgent_changes.own_paths
        touched.update(paths_of(self._downloads))
        touched.update(self._deletes)
        for some in _split_colliding([step for step in self._downloads if is_folder(step.remote)]):
            await self._apply_in_batches(
                self._writer.make_folders, await self._skip_name_collisions(some)
            )
        if self._plan.moved_partials:
            await blocking.run(move_partials, self._context, self._plan)
        leaves = [step for step in self._downloads if not is_folder(step.remote)]
        await self._install_files_and_symlinks(
            [step for step in leaves if not is_folder(step.fingerprint)]
        )
        await self._apply_deletions()
        await self._install_files_and_symlinks(
            [step for step in leaves if is_folder(step.fingerprint)]
        )

    def _has_valid_name(self, step: Download) -> bool:
        error_text = names.path_error(step.path)
        if error_text is None and step.remote.kind == Kind.SYMLINK:
            error_text = names.link_target_error(step.remote.content.decode())
        if error_text is not None:
            self._context.report_problem(
                step.path, ProblemReason.NAME, f"{error_text} It stays on the server."
            )
        return error_text is None

    async def _skip_name_collisions(self, downloads: list[Download]) -> list[Download]:
        return (
            await blocking.run(self._writer.skip_name_collisions, downloads)
            if downloads
            else downloads
        )

    async def _install_files_and_symlinks(self, downloads: list[Download]) -> None:
        downloads = await self._skip_name_collisions(downloads)
        same_content = [step for step in downloads if step.has_same_content]
        await self._apply_in_batches(self._writer.update_metadata, same_content)
        downloads = await self._apply_moves(
            [step for step in downloads if not step.has_same_content]
            if same_content
            else downloads
        )
        links = [step for step in downloads if step.remote.kind == Kind.SYMLINK]
        await self._apply_in_batches(self._writer.make_symlinks, links)
        await self._download_files([step for step in downloads if step.remote.is_file])

    async def _apply_in_batches(
        self, apply_batch: Callable[[list[Download]], StateUpdates], downloads: list[Download]
    ) -> None:
        for some in batched(downloads, MAX_BATCH_FILES):
            await blocking.run(interrupted.log_replacements, self._context.ledger, some)
            await self._record_and_report(some, await blocking.run(apply_batch, some))

    # Moves

    async def _apply_moves(self, downloads: list[Download]) -> list[Download]:
        """Move the files that need not be fetched, and return the rest."""
        moves, stats = await blocking.run(self._find_moves, downloads), self._context.stats
        for some in batched(moves, MAX_BATCH_FILES):
            updates = await blocking.run(self._writer.move_files, some)
            await blocking.run(self._record_in_ledger, [step.download for step in some], updates)
            # If a move fails, the file is fetched, and the old one deleted.
            succeeded = [step for step in some if step.path in updates]
            for step in succeeded:
                del self._deletes[step.source.path]
                stats.moved += 1
                stats.downloaded += 1
                stats.deleted_local += 1
                self._context.report(Moved(step.source.path, step.path, Side.LOCAL))
            if succeeded:
                self._progress.add(
                    2 * len(succeeded), sum(step.download.remote.size for step in succeeded)
                )
        moved = {step.path for step in moves if step.source.path not in self._deletes}
        return [step for step in downloads if step.path not in moved]

    def _find_moves(self, downloads: list[Download]) -> list[LocalMove]:
        wanted = group_pairs(
            (step.remote.content, step)
            for step in downloads
            if step.fingerprint is None and step.remote.is_file and step.remote.size
        )
        if not wanted or not self._deletes:
            return []
        moves = []
        for source in self._deletes.values():
            synced = self._context.ledger.synced_state(source.path)
            if synced and source.fingerprint.is_file and (waiting := wanted.get(synced.content)):
                moves.append(LocalMove(source, waiting.pop(0), synced.chunks))
        return moves

    # Files

    async def _download_files(self, downloads: list[Download]) -> None:
        ahead = self._context.transfers.read_ahead
        ahead.remove_deferred(paths_of(downloads))
        begun = ahead.paths
        # No batch mixes the files that were read ahead with others.
        waiting = chain(
            self._split_into_batches([step for step in downloads if step.path in begun]),
            self._split_into_batches([step for step in downloads if step.path not in begun]),
        )
        try:
            await task_group(
                *(self._download_batches(waiting, begun) for _ in range(MAX_CONCURRENT_PIECES))
            )
        finally:
            # Record the installed files even after a failure or a cancellation.
            if self._installed_batches:
                await self._sync_and_record_installed()
        for step in self._large_downloads:
            await self._download_large(step)
        self._large_downloads.clear()

    async def _download_batches(self, waiting: Iterator[list[Download]], begun: set[str]) -> None:
        """Download batches until none is left, or newer changes should go first.

        Several tasks share ``waiting``. The files that an earlier pass has ``begun`` to read ahead
        do not use up this pass's turn, since its own files may be the urgent ones.
        """
        context, ahead = self._context, self._context.transfers.read_ahead
        batch = await self._next_fitting(waiting)
        while batch:
            chunks, on_disk = await self._fetch_batch(batch)
            following = await self._next_fitting(waiting)
            start_reading_ahead(context, following or ahead.pop_deferred())
            incomplete = await self._write_batch(batch, chunks, on_disk, check_each_chunk=False)
            del chunks  # free the memory before more arrives
            if incomplete:
                await self._download_with_checks(incomplete)
            if (self._is_brief or context.urgent_changes.is_set) and batch[0].path not in begun:
                # Later passes fetch these: the server's changes wait in the ledger.
                left = list(waiting)
                context.remaining.deferred += (step.path for step in chain(following, *left))
                ahead.add_deferred(left)
                return
            if not following:
                return
            # Its space is checked again, now that more files have been written.
            batch = await self._next_fitting(chain([following], waiting))

    async def _next_fitting(self, waiting: Iterator[list[Download]]) -> list[Download]:
        """Return the next batch without the files that the disk has no space for."""
        lender = self._context.lender
        for batch in waiting:
            size = sum(step.remote.size for step in batch)
            if batch and lender is not None and await lender.wait_for_space(size):
                return batch
            if fitting := await blocking.run(self._filter_by_free_space, batch, size):
                return fitting
        return []

    def _split_into_batches(self, downloads: list[Download]) -> Iterator[list[Download]]:
        """Yield batches that are fetched and written at once; set large files aside.

        A batch is limited in bytes, files and folders. In a long download, the first batches are
        smaller. Equal ones would all end together, and leave the line idle until they are written.
        """
        batch: list[Download] = []
        folders: set[str] = set()
        size, max_folders, sizer = 0, max_open_directories(), self._context.request_sizer
        max_bytes = sizer.request_bytes
        total = sum([step.remote.size for step in downloads if step.remote.size <= max_bytes])
        shares = 1 if total > MAX_CONCURRENT_PIECES * max_bytes else MAX_CONCURRENT_PIECES
        for step in downloads:
            max_bytes = sizer.request_bytes
            # A running transfer continues, even if the file would now fit into a batch.
            if step.remote.size > max_bytes or step.path in self._context.transfers.downloads:
                self._large_downloads.append(step)
                continue
            folders.add(local.parent(step.path))
            is_full = size + step.remote.size > max_bytes * shares // MAX_CONCURRENT_PIECES
            if batch and (is_full or len(folders) > max_folders or len(batch) >= MAX_BATCH_FILES):
                yield batch
                shares = min(shares + 1, MAX_CONCURRENT_PIECES)
                batch, size, folders = [], 0, {local.parent(step.path)}
            batch.append(step)
            size += step.remote.size
        if batch:
            yield batch

    async def _download_large(self, step: Download) -> None:
        """Install a large file if its download is complete, or else start the download."""
        context, queue = self._context, self._context.transfers.downloads
        self._progress.exclude_large_file(step.remote.size)
        done: LargeDownload | None = None
        check_each_chunk = False
        try:
            done = queue.claim_finished(step.path)
        except ChunkCheckNeededError:
            check_each_chunk = True
        except PER_FILE_ERRORS as error:
            self._writer.report_failure(step.path, error)
            return
        if done is not None:
            context.stats.add_transfer(done.context.stats)
            if done.step.remote.content == step.remote.content:
                await self._install_large_file(done, step)
                return
            await done.close()
        queue.start(
            step.path,
            lambda running: running.step.remote.content == step.remote.content,
            lambda: LargeDownload(
                context.for_background_transfer(), step, check_each_chunk=check_each_chunk
            ),
        )

    async def _install_large_file(self, download: LargeDownload, step: Download) -> None:
        updates: StateUpdates = {}

        def place() -> None:
            try:
                updates[step.path] = download.install(self._writer, step)
            except AeorError as error:
                self._writer.report_failure(step.path, error)

        try:
            await blocking.run(place)
        finally:
            await download.close()
        await self._record_and_report([step], updates)

    async def _fetch_batch(self, batch: list[Download]) -> tuple[list[Chunk], ChunkLocations]:
        """Return the fetched chunks of a batch, and where the disk has the others."""
        on_disk, bases = await blocking.run(self._find_local_chunks, batch)
        return await fetch_chunks(self._context, list_chunk_ids(batch), on_disk, bases), on_disk

    async def _download_with_checks(self, batch: list[Download]) -> None:
        """Try incomplete files again, this time with chunks that both sides have checked."""
        chunks = await fetch_chunks(self._context, list_chunk_ids(batch), checked=True)
        for step in await self._write_batch(batch, chunks, {}, check_each_chunk=True):
            self._context.report_problem(step.path, ProblemReason.MISSING_CONTENT, MISSING_TEXT)

    async def _write_batch(
        self,
        batch: list[Download],
        chunks: list[Chunk],
        on_disk: ChunkLocations,
        *,
        check_each_chunk: bool,
    ) -> list[Download]:
        """Write and install the files. Return those with missing or damaged chunks."""
        staged_batch = DownloadBatch(self._context, self._writer, batch)
        try:
            # One batch at a time: threads that write small files only wait for each other.
            async with self._staging_lock:
                await blocking.run(
                    staged_batch.write_temp_files,
                    chunks,
                    on_disk,
                    check_each_chunk=check_each_chunk,
                )
            async with self._install_lock:
                await blocking.run(interrupted.log_replacements, self._context.ledger, batch)
                await self._install_batch(staged_batch)
        finally:
            await blocking.run_shielded(staged_batch.close)
        return staged_batch.incomplete

    async def _install_batch(self, staged_batch: DownloadBatch) -> None:
        """Rename staged files into place. A large batch is recorded with the next one."""
        if staged_batch.fsyncs_each:
            await blocking.run(self._log_and_install, staged_batch)
            await blocking.run(staged_batch.folders.sync)
            await self._record_batch(staged_batch)
            return
        await self._sync_and_record_installed()
        # From here on the batch counts as installed, even if the next lines are cancelled.
        self._installed_batches.append(staged_batch)
        await blocking.run(self._log_and_install, staged_batch)
        await blocking.run_shielded(staged_batch.close)

    def _log_and_install(self, batch: DownloadBatch) -> None:
        with logging_installs(
            self._context,
            batch.list_renames(),
            batch.state_updates,
            are_sources_durable=not batch.fsyncs_each,
        ):
            batch.install()

    async def _sync_and_record_installed(self) -> None:
        """Make staged data and the names of installed files durable, then record those files."""
        await blocking.run(self._context.root.sync)
        while self._installed_batches:
            await self._record_batch(self._installed_batches.pop())

    async def _record_batch(self, staged_batch: DownloadBatch) -> None:
        incomplete = paths_of(staged_batch.incomplete)
        downloads = [step for step in staged_batch.downloads if step.path not in incomplete]
        await self._record_and_report(downloads, staged_batch.state_updates)
        if self._context.lender is not None:
            await self._context.lender.lend_downloads({step.remote.content for step in downloads})

    def _filter_by_free_space(self, batch: list[Download], total_size: int) -> list[Download]:
        """Return the files that fit into the free space, and report the others."""
        with suppress(DiskError):
            self._context.root.require_free_space("", total_size)
            return batch
        fitting: list[Download] = []
        size = 0
        for step in batch:
            try:
                self._context.root.require_free_space(step.path, size + step.remote.size)
            except AeorError as error:
                self._writer.report_failure(step.path, error)
            else:
                size += step.remote.size
                fitting.append(step)
        return fitting

    def _find_local_chunks(self, batch: list[Download]) -> tuple[ChunkLocations, DeltaBases]:
        found: ChunkLocations = {}
        for step in batch:
            if step.synced is not None or step.remote.size >= MIN_LOCAL_COPY_SIZE:
                found |= find_local_chunks(self._context.ledger, step)
        bases: ReplacedChunks = {}
        for step in batch if found else ():
            bases |= find_delta_bases(step, found)
        return found, bases

    # Deletions

    async def _apply_deletions(self) -> None:
        # Each file is read first, so deleting many bytes takes long and reports its progress.
        files = (step for step in self._deletes.values() if not step.fingerprint.is_folder)
        batches = list(batch_by_size(files, lambda step: step.fingerprint.size, MAX_DELETED_BYTES))
        last = batches.pop() if batches else []
        last += (step for step in self._deletes.values() if step.fingerprint.is_folder)
        for batch in (*batches, last):
            await self._delete_batch(batch)

    async def _delete_batch(self, removes: list[DeleteLocal]) -> None:
        ledger = self._context.ledger
        directories = [step.path for step in removes if step.fingerprint.is_folder]
        if directories:
            await blocking.run(interrupted.log_removals, ledger, directories)
        updates = await blocking.run(self._writer.delete_entries, removes)
        await blocking.run(self._context.record_synced, updates)
        if directories:
            await blocking.run(ledger.journal.replacing.remove, directories)
        for path in updates:
            self._context.stats.deleted_local += 1
            self._context.report(Deleted(path, Side.LOCAL))
        if removes:
            self._progress.add(len(removes))

    # Recording results

    async def _record_and_report(self, downloads: list[Download], updates: StateUpdates) -> None:
        await blocking.run(self._record_in_ledger, downloads, updates)
        size = 0
        for step in downloads:
            size += 0 if step.has_same_content else step.remote.size
            if step.path in updates:
                self._context.stats.downloaded += 1
                is_new, is_merge = step.synced is None, step.remote.is_merge
                self._context.report(Downloaded(step.path, step.remote.size, is_new, is_merge))
        if downloads:
            self._progress.add(len(downloads), size)

    def _record_in_ledger(self, downloads: list[Download], updates: StateUpdates) -> None:
        journal, paths = self._context.ledger.journal, paths_of(downloads)
        with self._context.recording():
            self._context.record_synced(updates)
            unrecorded_installs(journal).remove(paths)
            # Keep the log entry of a file that was replaced immediately, so its state is dropped.
            journal.replacing.remove(paths - self._writer.replaced)


def _split_colliding(folders: list[Download]) -> tuple[list[Download], list[Download]]:
    """Split off the contents of directories whose names may collide on this disk."""
    counts = Counter(names.fold_name(step.path) for step in folders)
    colliding = {step.path for step in folders if counts[names.fold_name(step.path)] > 1}
    parts: tuple[list[Download], list[Download]] = [], []
    for step in folders:
        parts[local.is_within(local.parent(step.path), colliding)].append(step)
    return parts
