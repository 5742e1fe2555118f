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
and that batch is then recorded. Every chunk and file is verified on arrival and recorded once it
is durable, so an interrupted pull resumes where it stopped.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext, ProgressCount
from aeorsync.folder.disk import names
from aeorsync.folder.disk.root import DiskError
from aeorsync.folder.download.chunks import (
    MIN_TWIN,
    ChunkLocations,
    bases_of,
    chunk_ids,
    fetch,
    find_sources,
)
from aeorsync.folder.download.large_files import OF_ONE_FILE, LargeDownload
from aeorsync.folder.download.placing import MAX_HELD, Move, Placer, Settled, Writing
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Deleted, Downloaded, Moved, Phase, ProblemReason, Side
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.model.steps import Download, Plan
from aeorsync.folder.observe import interrupted
from aeorsync.folder.transfers import IN_FLIGHT
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.wire.deltas import Bases

MAX_FILES: Final = 1000


async def pull(work: PassContext, plan: Plan, clock: WallClock) -> None:
    """Execute the downloads and local deletions of a plan.

    If the server is unreachable or rejects the request, the files installed so far are recorded.
    """
    await _Pull(work, plan, clock).run()


class _Pull:
    def __init__(self, work: PassContext, plan: Plan, clock: WallClock) -> None:
        self._work = work
        self._placer = Placer(work, clock)
        self._removes = {step.path: step for step in plan.local_deletes}
        self._takes = [take for take in plan.downloads if self._can_hold(take)]
        size = sum(take.remote.size for take in self._takes if not take.has_same_content)
        count = len(self._takes) + len(self._removes)
        self._progress = ProgressCount(Phase.PULL, work.report, count, size)
        self._stages = asyncio.Lock()
        self._writes = asyncio.Lock()
        self._placed: list[Writing] = []
        self._large: list[Download] = []

    async def run(self) -> None:
        touched = self._work.urgency.touched
        touched.update(take.path for take in self._takes)
        touched.update(self._removes)
        for some in _twins_last([take for take in self._takes if is_folder(take.remote)]):
            await self._step(self._placer.make_folders, await self._in_reach(some))
        leaves = [take for take in self._takes if not is_folder(take.remote)]
        await self._place_leaves([take for take in leaves if not is_folder(take.fingerprint)])
        await self._remove()
        await self._place_leaves([take for take in leaves if is_folder(take.fingerprint)])

    def _can_hold(self, take: Download) -> bool:
        flaw = names.flaw(take.path)
        if flaw is None and take.remote.kind == Kind.SYMLINK:
            flaw = names.target_flaw(take.remote.content.decode())
        if flaw is not None:
            self._work.report_problem(
                take.path, ProblemReason.NAME, f"{flaw} It stays on the server."
            )
        return flaw is None

    async def _in_reach(self, takes: list[Download]) -> list[Download]:
        return await bridge.run(self._placer.in_reach, takes) if takes else takes

    async def _place_leaves(self, takes: list[Download]) -> None:
        takes = await self._in_reach(takes)
        right = [take for take in takes if take.has_same_content]
        await self._step(self._placer.touch, right)
        takes = await self._move(
            [take for take in takes if not take.has_same_content] if right else takes
        )
        links = [take for take in takes if take.remote.kind == Kind.SYMLINK]
        await self._step(self._placer.make_links, links)
        await self._files([take for take in takes if take.remote.kind == Kind.FILE])

    async def _step(self, act: Callable[[list[Download]], Settled], takes: list[Download]) -> None:
        for at in range(0, len(takes), MAX_FILES):
            some = takes[at : at + MAX_FILES]
            await bridge.run(interrupted.log_replacements, self._work.ledger, some)
            await self._record(some, await bridge.run(act, some))

    # Moves

    async def _move(self, takes: list[Download]) -> list[Download]:
        """Move the files that need not be fetched, and return the rest."""
        moves, stats = await bridge.run(self._find_moves, takes), self._work.stats
        for at in range(0, len(moves), MAX_FILES):
            some = moves[at : at + MAX_FILES]
            settled = await bridge.run(self._placer.move, some)
            await bridge.run(self._work.record_synced, settled)
            # If a move fails, the file is fetched, and the old one deleted.
            here = [step for step in some if step.path in settled]
            for step in here:
                del self._removes[step.source.path]
                stats.moved += 1
                stats.downloaded += 1
                stats.deleted_local += 1
                self._work.report(Moved(step.source.path, step.path, Side.LOCAL))
            if here:
                self._progress.add(2 * len(here), sum(step.take.remote.size for step in here))
        moved = {step.path for step in moves if step.source.path not in self._removes}
        return [take for take in takes if take.path not in moved]

    def _find_moves(self, takes: list[Download]) -> list[Move]:
        wanted: dict[bytes, list[Download]] = defaultdict(list)
        for take in takes:
            if take.fingerprint is None and take.remote.kind == Kind.FILE and take.remote.size:
                wanted[take.remote.content].append(take)
        if not wanted or not self._removes:
            return []
        moves = []
        for source in self._removes.values():
            agreed = self._work.ledger.agreed(source.path)
            if (
                agreed
                and source.fingerprint.kind is Kind.FILE
                and (waiting := wanted.get(agreed.content))
            ):
                moves.append(Move(source, waiting.pop(0), agreed.chunks))
        return moves

    # Files

    async def _files(self, takes: list[Download]) -> None:
        waiting = self._batches(takes)

        async def work() -> None:
            for batch in waiting:
                if fitting := await bridge.run(self._find_fitting, batch):
                    await self._bulk(fitting)
                if self._work.urgency.is_set:
                    # Later passes fetch these: the server's changes wait in the ledger.
                    left = (take.path for some in waiting for take in some)
                    self._work.remaining.deferred += left

        try:
            await task_group(*(work() for _ in range(IN_FLIGHT)))
        finally:
            # Also after a failure or a cancel: what was placed has to be recorded.
            if self._placed:
                await self._sync_placed()
        for take in self._large:
            await self._take_large(take)
        self._large.clear()

    def _batches(self, takes: list[Download]) -> Iterator[list[Download]]:
        """Yield batches that are fetched and written at once; set large files aside.

        A batch is limited in bytes, files and folders.
        """
        batch: list[Download] = []
        folders: set[str] = set()
        size = 0
        for take in takes:
            portion = self._work.request_sizer.request_bytes
            # A running transfer continues, even if the file would now fit into a batch.
            if take.remote.size > portion or take.path in self._work.traffic.downloads:
                self._large.append(take)
                continue
            folders.add(local.parent(take.path))
            is_full = size + take.remote.size > portion or len(folders) > MAX_HELD
            if batch and (is_full or len(batch) >= MAX_FILES):
                yield batch
                batch, size, folders = [], 0, {local.parent(take.path)}
            batch.append(take)
            size += take.remote.size
        if batch:
            yield batch

    async def _take_large(self, take: Download) -> None:
        """Install a large file if its download is complete, or else start the download."""
        work, lane = self._work, self._work.traffic.downloads
        self._progress.leave_out(take.remote.size)
        try:
            done: LargeDownload | None = lane.claim(take.path)
        except OF_ONE_FILE as error:
            self._placer.failed(take.path, error)
            return
        if done is not None:
            work.stats.bytes_received += done.work.stats.bytes_received
            if done.take.remote.content == take.remote.content:
                await self._place_large(done, take)
                return
            await done.close()
        lane.start(
            take.path,
            lambda running: running.take.remote.content == take.remote.content,
            lambda: LargeDownload(work.for_background_transfer(), take),
        )

    async def _place_large(self, download: LargeDownload, take: Download) -> None:
        settled: Settled = {}

        def place() -> None:
            try:
                settled[take.path] = download.place(self._placer, take)
            except AeorError as error:
                self._placer.failed(take.path, error)

        try:
            await bridge.run(place)
        finally:
            await download.close()
        await self._record([take], settled)

    async def _bulk(self, batch: list[Download], *, is_again: bool = False) -> None:
        work = self._work
        on_disk, bases = ({}, {}) if is_again else await bridge.run(self._find_local_chunks, batch)
        ids = chunk_ids(b"".join([take.remote.chunks for take in batch]))
        chunks = await fetch(work, ids, on_disk, bases, checked=is_again)
        writing = Writing(self._work, self._placer, batch)
        try:
            # One batch at a time: threads that write small files only wait for each other.
            async with self._stages:
                await bridge.run(writing.stage, chunks, on_disk)
            async with self._writes:
                await bridge.run(interrupted.log_replacements, work.ledger, batch)
                await self._put(writing)
        finally:
            await bridge.run_surely(writing.close)
        if writing.lacking and not is_again:
            await self._bulk(writing.lacking, is_again=True)
            return
        text = "the server does not have all of it (any more); it will be retried"
        for take in writing.lacking:
            self._work.report_problem(take.path, ProblemReason.MISSING_CONTENT, text)

    async def _put(self, writing: Writing) -> None:
        """Rename staged files into place. A large batch is recorded with the next one."""
        if writing.are_few:
            await bridge.run(writing.place)
            await bridge.run(writing.folders.sync)
            await self._record_writing(writing)
            return
        await self._sync_placed()
        # From here on it counts as placed, also if a cancel interrupts the next lines.
        self._placed.append(writing)
        await bridge.run(writing.place)
        await bridge.run_surely(writing.close)

    async def _sync_placed(self) -> None:
        """Make staged bytes and the names of placed files durable, then record these files."""
        await bridge.run(self._work.root.sync)
        while self._placed:
            await self._record_writing(self._placed.pop())

    async def _record_writing(self, writing: Writing) -> None:
        lacking = {take.path for take in writing.lacking}
        takes = [take for take in writing.takes if take.path not in lacking]
        await self._record(takes, writing.settled)

    def _find_fitting(self, batch: list[Download]) -> list[Download]:
        """Return the files for which the disk has room; report the others."""
        with suppress(DiskError):
            self._work.root.require_room("", sum(take.remote.size for take in batch))
            return batch
        fitting: list[Download] = []
        size = 0
        for take in batch:
            try:
                self._work.root.require_room(take.path, size + take.remote.size)
            except AeorError as error:
                self._placer.failed(take.path, error)
            else:
                size += take.remote.size
                fitting.append(take)
        return fitting

    def _find_local_chunks(self, batch: list[Download]) -> tuple[ChunkLocations, Bases]:
        found: ChunkLocations = {}
        for take in batch:
            if take.synced is not None or take.remote.size >= MIN_TWIN:
                found |= find_sources(self._work.ledger, take)
        bases: dict[bytes, tuple[bytes, ...]] = {}
        for take in batch if found else ():
            bases |= bases_of(take, found)
        return found, bases

    # Deletions

    async def _remove(self) -> None:
        removes = list(self._removes.values())
        settled = await bridge.run(self._placer.remove, removes)
        await bridge.run(self._work.record_synced, settled)
        for path in settled:
            self._work.stats.deleted_local += 1
            self._work.report(Deleted(path, Side.LOCAL))
        if removes:
            self._progress.add(len(removes))

    # Recording results

    async def _record(self, takes: list[Download], settled: Settled) -> None:
        await bridge.run(self._record_done, takes, settled)
        size = 0
        for take in takes:
            size += 0 if take.has_same_content else take.remote.size
            if take.path in settled:
                self._work.stats.downloaded += 1
                self._work.report(Downloaded(take.path, take.remote.size, take.synced is None))
        if takes:
            self._progress.add(len(takes), size)

    def _record_done(self, takes: list[Download], settled: Settled) -> None:
        with self._work.ledger.transaction():
            self._work.record_synced(settled)
            # Keep the log entry of a file that was replaced immediately, so its state is dropped.
            ended = {take.path for take in takes} - self._placer.replaced
            self._work.ledger.journal.placing.remove(ended)


def _twins_last(folders: list[Download]) -> tuple[list[Download], list[Download]]:
    """Split off the contents of directories whose names may collide on this disk."""
    counts = Counter(names.fold(take.path) for take in folders)
    twins = {take.path for take in folders if counts[names.fold(take.path)] > 1}
    parts: tuple[list[Download], list[Download]] = [], []
    for take in folders:
        parts[not twins.isdisjoint(local.path_and_ancestors(local.parent(take.path)))].append(take)
    return parts
