"""Lends the files of a syncing folder.

when                                what is lent
----                                ------------
before an upload                    the chunks that the node lacks, which are then not sent
during and after a download         what was written, so that the node can free its copy
after a pass                        the rest of the list in `ledger.unlent`. A watching client
                                    does that in the background

failure                             an upload                 the rest
-------                             ---------                 --------
the file has changed                is retried                is lent with its next sync
a passing one, such as a restart    is retried                stays in the list
this node cannot borrow             is sent, with a note      stays in the list
the system refuses one file         is sent, with a note      waits for the next sweep
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from aeorsync.core.batches import split_into_batches
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.unlent import UnlentContent, UnlentContents
from aeorsync.device.folder.lending.pieces import (
    Piece,
    send_pieces,
    split_into_pieces,
    split_into_requests,
)
from aeorsync.device.folder.lending.space import Reclaiming, find_low_space, fits_by_now
from aeorsync.device.folder.model.events import Noted, Phase, Progress, Report
from aeorsync.device.folder.model.local import ChunkRange, chunk_ranges
from aeorsync.device.folder.model.remote import Server
from aeorsync.errors import AeorError, DiskFullError, StaleError
from aeorsync.runtime import blocking
from aeorsync.wire.clones import MAX_BYTES, MAX_PIECES, CloneReply, PieceState

_ROUND_INTERVAL_S: Final = 1.0
"""The passes that end within this time share one round of background lending."""
_RETRY_S: Final = 15.0
_SPACE_POLL_S: Final = 0.1
_SPACE_MARGIN_BYTES: Final = 8 << 20
"""What other downloads may write before the caller checks the free space."""
_MAX_NOTES: Final = 20
_CHANGED_MESSAGE: Final = "it changed while it was being uploaded; it will be checked again"


class LentChunks(msgspec.Struct):
    """The result of lending before an upload.

    Attributes:
        ids: The chunks that the node has now.
        size: Their size in bytes.
        failed: The files that must not be uploaded now, with the error.
    """

    ids: set[bytes] = set()
    size: int = 0
    failed: dict[str, AeorError] = {}


class Lender:
    """Lends the files of one open folder. Use it from a single event loop.

    Attributes:
        unlent: The contents that have yet to be lent.
        report: Receives the notes about files that are stored twice.
    """

    def __init__(self, root: SafeRoot, ledger: Ledger, server: Server, report: Report) -> None:
        self.unlent = UnlentContents(ledger)
        self.report = report
        self._root = root
        self._server = server
        self._reclaiming = Reclaiming()
        self._data_folder: str | None = None
        self._noted: set[str] = set()

    async def send(
        self, pieces: Sequence[Piece], *, dry_run: bool = False, may_add: bool = False
    ) -> CloneReply | None:
        """Make one request. Return None if this node does not borrow; raise a passing error.

        Only an upload ``may_add`` chunks. A synced file may have been purged on the node since.
        """
        try:
            reply = await send_pieces(
                self._server, self._root, pieces, dry_run=dry_run, only_replace=not may_add
            )
        except AeorError as error:
            if error.retry:
                raise
            self._note("", f"new files are stored twice for now: {error.message}")
            return None
        for piece, result in zip(pieces, reply.pieces, strict=True):
            if result.state is PieceState.REFUSED:
                self._note(piece.path, f"it is stored twice: {result.reason}")
        if pieces and not dry_run:
            self._reclaiming.record_activity()
        if reply.data_folder != self._data_folder:
            await blocking.run(self.unlent.follow_data_folder, reply.data_folder)
            self._data_folder = reply.data_folder
        return reply

    async def poll(self) -> bool:
        """Return whether this node borrows files, and notice if its data folder has changed."""
        return await self.send([]) is not None

    def _note(self, path: str, message: str) -> None:
        """Report each message once, even if it applies to many paths."""
        if message not in self._noted and len(self._noted) < _MAX_NOTES:
            self._noted.add(message)
            self.report(Noted(path, message))

    # Uploads

    async def lend_uploads(self, files: Iterable[tuple[str, Iterable[ChunkRange]]]) -> LentChunks:
        """Lend some chunks of each path. The caller sends those that the node has not taken."""
        lent = LentChunks()
        for pieces in split_into_requests(split_into_pieces(files)):
            try:
                reply = await self.send(pieces, may_add=True)
            except DiskFullError:  # the upload gets the same error, and reports it for each file
                break
            if reply is None:
                break
            for piece, result in zip(pieces, reply.pieces, strict=True):
                if result.state is PieceState.SHARED:
                    lent.ids.update(chunk.id for chunk in piece.chunks)
                    lent.size += piece.size
                elif result.state in {PieceState.CHANGED, PieceState.DAMAGED}:
                    lent.failed[piece.path] = StaleError(_CHANGED_MESSAGE)
        return lent

    # Downloads

    async def lend_downloads(self, contents: Collection[bytes]) -> None:
        """Lend the files with these contents, which were just recorded."""
        with suppress(AeorError):  # they stay in the list
            rows = await blocking.run(self.unlent.among, contents)
            await self._lend_listed(rows)

    async def lend_partial(self, path: str, chunks: Iterable[ChunkRange]) -> bool:
        """Lend a part of an unfinished download. Return False if that should be tried again."""
        try:
            for pieces in split_into_requests(split_into_pieces([(path, chunks)])):
                await self.send(pieces)
        except AeorError:
            return False
        return True

    async def wait_for_space(self, size: int) -> bool:
        """Wait while a download of this size would leave little space, and lending can free some.

        Return True if it fits with a margin. A second check could then fail for no lasting reason,
        since XFS briefly reserves space for growing files. After False, check if it fits at all.
        """
        size += _SPACE_MARGIN_BYTES
        while space := await blocking.run(find_low_space, self._root, size):
            reply = await self.send([])
            if reply is None:
                return False
            is_under_way = self._reclaiming.is_under_way(reply.reclaimable_bytes)
            if is_under_way and space.is_worth_waiting_for(reply.reclaimable_bytes):
                await asyncio.sleep(_SPACE_POLL_S)
                continue
            if await blocking.run(fits_by_now, self._root, size):
                break
            # The disk may be full of files that were downloaded, but not lent before a crash.
            try:
                if await self._lend_newest():
                    continue
            except DiskFullError:
                return False
            if not self._reclaiming.may_still_free_space():
                return False
            await asyncio.sleep(_SPACE_POLL_S)
        self._reclaiming.record_activity()
        return True

    # The ledger's list

    async def lend_all(self, report: Report) -> None:
        """Lend all listed contents, and report the progress. A failure is only noted."""
        try:
            if not await self.poll():
                return
            count, size = await blocking.run(self.unlent.total)
            files_done = bytes_done = 0

            def add_progress(files: int, lent_bytes: int) -> None:
                nonlocal files_done, bytes_done
                files_done, bytes_done = files_done + files, bytes_done + lent_bytes
                report(
                    Progress(
                        Phase.LEND, min(files_done, count), count, min(bytes_done, size), size
                    )
                )

            while await self._lend_newest(add_progress):
                pass
        except AeorError as error:
            self._note("", f"some files are stored twice until the next sync: {error.message}")

    async def lend_continuously(self, is_due: asyncio.Event) -> None:
        """Lend the listed contents whenever ``is_due`` is set, until cancelled."""
        while True:
            await is_due.wait()
            is_due.clear()
            try:
                if await self.poll():
                    while await self._lend_newest():
                        pass
            except AeorError:  # a pass reports what also hinders syncing
                await asyncio.sleep(_RETRY_S)
                is_due.set()
            await asyncio.sleep(_ROUND_INTERVAL_S)

    async def _lend_newest(self, on_progress: Callable[[int, int], None] | None = None) -> bool:
        """Lend one large file or several small ones. Return whether any left the list."""
        rows = await blocking.run(self.unlent.next_rows, MAX_PIECES)
        some = next(split_into_batches(((row, row.size) for row in rows), MAX_BYTES), [])
        return bool(some) and await self._lend_listed(some, on_progress)

    async def _lend_listed(
        self, rows: list[UnlentContent], on_progress: Callable[[int, int], None] | None = None
    ) -> bool:
        """Lend contents and remove their rows. Return False if the node does not borrow."""
        requests = split_into_requests(split_into_pieces(self._find_files(rows)))
        while pieces := await blocking.run(next, requests, None):
            if await self.send(pieces) is None:
                return False
            if on_progress is not None:
                on_progress(0, sum(piece.size for piece in pieces))
        await blocking.run(self.unlent.remove, rows)
        if on_progress is not None:
            on_progress(len(rows), 0)
        return True

    def _find_files(self, rows: list[UnlentContent]) -> Iterator[tuple[str, Iterator[ChunkRange]]]:
        """Yield the path and chunks of a file for each content that is still synced. Blocking."""
        for row in rows:
            if found := self.unlent.find_file(row.content):
                path, chunks = found
                yield path, chunk_ranges(chunks)
