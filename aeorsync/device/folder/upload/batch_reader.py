"""Reads from the disk what the commit of a batch needs (`push`).

    1  small files, and those that the scan left unread    key files are excluded
    2  the chunks that the server lacks                    unless they can be lent, or built there
                                                           from the synced version (`recipes`)
    3  the permission bits, just before the commit

A file that has changed since the scan is left to the next pass. An unreadable one is reported.
"""

import asyncio
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Final

from msgspec.structs import replace

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import ReadResults, read_files, read_modes
from aeorsync.device.folder.local_checks import exclusions
from aeorsync.device.folder.model.events import (
    Problem,
    ProblemReason,
)
from aeorsync.device.folder.model.local import (
    SyncedState,
    chunk_ids,
    is_within,
)
from aeorsync.device.folder.model.steps import Upload
from aeorsync.device.folder.upload.batch import (
    CommitBatch,
)
from aeorsync.device.folder.upload.chunk_reads import lend_wanted_chunks, read_wanted_chunks
from aeorsync.device.folder.upload.damage import find_damaged
from aeorsync.device.folder.upload.large_files import (
    LargeUploadTracker,
)
from aeorsync.device.folder.upload.recipes import (
    RecipeSender,
    compare_with_synced,
    find_missing_chunks,
)
from aeorsync.errors import (
    AeorError,
    StaleError,
)
from aeorsync.runtime import blocking
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import KIB

MAX_UNCHECKED_BYTES: Final = 64 * KIB
"""Batches up to this size are sent without asking which chunks the server has."""
_SMALL_FILE_SIZE: Final = 32 * KIB


class BatchReader:
    """Reads the batches of one push.

    Attributes:
        short_calls_lock: Held while small files are read or a commit is recorded. Both make many
            short system calls, and two such threads would mostly pass the GIL back and forth.
    """

    def __init__(
        self, context: PassContext, large: LargeUploadTracker, sources: Mapping[str, SyncedState]
    ) -> None:
        """``sources`` has the synced states of moved files, by their new paths."""
        self.short_calls_lock = asyncio.Lock()
        self._context = context
        self._large = large
        self._sources = sources
        self._modes: dict[str, int] = {}  # of the files that were read, until they are committed
        self._vanished: set[str] = set()  # uploads that were gone when their mode was read

    async def read(self, batch: CommitBatch) -> tuple[CommitBatch, list[Chunk]]:
        """Return the changes that can be committed, and the chunks to send for them."""
        unread = [
            upload for upload in batch.uploads if upload.is_unread or _may_be_key(upload, batch)
        ]
        has_small_files = batch.size < len(unread) * _SMALL_FILE_SIZE
        read_lock = self.short_calls_lock if has_small_files else nullcontext()
        in_memory = ReadResults()
        if unread:
            async with read_lock:
                in_memory, key_files = await blocking.run(self._read_and_detect_keys, unread)
            self._modes |= in_memory.modes
            self._context.report_problems(key_files)
            excluded = [key_file.path for key_file in key_files]
            batch = batch.without(*excluded)
            self._context.deletion_order.sent_or_excluded.update(excluded)
            batch = without_failed(self._context, batch, in_memory.failed)
            batch = batch.with_contents(in_memory.contents)
        if (lender := self._context.lender) is not None:
            damaged = await find_damaged(self._context, lender, batch.uploads)
            batch = without_failed(self._context, batch, damaged)
        return await self._read_chunks(batch, in_memory, read_lock)

    def _read_and_detect_keys(self, unread: list[Upload]) -> tuple[ReadResults, list[Problem]]:
        """Read files, and find the key files among them that must not be uploaded."""
        results = read_files(
            self._context.root, {upload.path: upload.fingerprint for upload in unread}
        )
        return results, exclusions.exclude_key_files(self._context.ledger, results.data)

    async def _read_chunks(
        self,
        batch: CommitBatch,
        in_memory: ReadResults,
        read_lock: AbstractAsyncContextManager[None],
    ) -> tuple[CommitBatch, list[Chunk]]:
        """Return the batch without the files that could not be read, and the chunks to send."""
        context = self._context
        files = [upload for upload in batch.uploads if upload.content is not None]
        if not files:
            return batch, []
        wanted = await self._choose_chunks(batch, files)
        if changed := await lend_wanted_chunks(context, self._select_unsent(files), wanted):
            batch = without_failed(context, batch, changed)
            files = [upload for upload in files if upload.path not in changed]
        async with read_lock:
            chunks, failed = await blocking.run(
                read_wanted_chunks, context.root, files, wanted, in_memory
            )
        has_edits = any(upload.synced for upload in files)
        if has_edits and batch.size > MAX_UNCHECKED_BYTES:
            finders = await blocking.run(compare_with_synced, self._select_unsent(files))
            chunks = await RecipeSender(context, finders).send(chunks)
        return without_failed(context, batch, failed), chunks

    def _select_unsent(self, files: list[Upload]) -> list[Upload]:
        """Leave out the large files, whose chunks were sent in the background."""
        return [upload for upload in files if upload.path not in self._large.completed]

    async def _choose_chunks(self, batch: CommitBatch, files: list[Upload]) -> set[bytes]:
        """Return the IDs of the chunks to send. Only a large batch asks which are missing."""
        on_server = self._large.completed.keys() | batch.moves.keys()
        new = [upload for upload in files if upload.path not in on_server]
        if batch.size > MAX_UNCHECKED_BYTES:
            return await find_missing_chunks(self._context, new)
        return {
            name for upload in new if upload.content for name in chunk_ids(upload.content.chunks)
        }

    async def with_modes(self, batch: CommitBatch) -> tuple[CommitBatch, Mapping[str, int] | None]:
        """Read the permission bits that are not known yet, and leave out what is gone by now.

        Without them the commit cannot say who may read or run a file that the server creates anew.
        What was read in a directory that is gone is left out too. The server would create that
        directory with default permissions, and the next pass would download it.
        """
        known, paths = self._modes, [upload.path for upload in batch.uploads]
        read = {path: known.pop(path) for path in paths if path in known}
        paths = [path for path in paths if path not in read]
        modes = await blocking.run(read_modes, self._context.root, paths)
        if modes is None:
            uploads = [one.with_mode(None, self._sources.get(one.path)) for one in batch.uploads]
            return replace(batch, uploads=uploads), None
        self._vanished |= set(paths) - modes.keys()
        left_out = {
            upload.path: StaleError("it no longer exists")
            for upload in (batch.uploads if self._vanished else ())
            if is_within(upload.path, self._vanished)
        }
        modes |= read
        closed = [upload for upload in batch.uploads if upload.was_restricted]
        replaced = await blocking.run(self._find_replaced_paths, closed) if closed else set()
        uploads = [
            one.with_mode(
                modes.get(one.path), self._sources.get(one.path), is_replaced=one.path in replaced
            )
            for one in batch.uploads
        ]
        batch = replace(batch, uploads=uploads)
        return without_failed(self._context, batch, left_out), modes

    def _find_replaced_paths(self, uploads: list[Upload]) -> set[str]:
        """Return the paths where another file has replaced the synced one. Blocking."""
        return {
            upload.path
            for upload in uploads
            if upload.synced
            and self._context.root.is_replaced(
                upload.path, upload.synced.fingerprint, upload.fingerprint
            )
        }


def without_failed(
    context: PassContext, batch: CommitBatch, failed: Mapping[str, AeorError]
) -> CommitBatch:
    """Return a batch without some paths. Retry those that have changed, and report the others."""
    for path, error in failed.items():
        if isinstance(error, StaleError):
            retry_later(context, batch, path)
        else:
            context.report_problem(path, ProblemReason.UNREADABLE, error.message)
    return batch.without(*failed)


def retry_later(context: PassContext, batch: CommitBatch, path: str) -> None:
    """Retry a path in the next pass, together with the path it was moved from."""
    context.remaining.retry_paths |= {path, batch.moves.get(path, path)}


def _may_be_key(upload: Upload, batch: CommitBatch) -> bool:
    """Whether an already hashed file must be checked for keys before it is uploaded."""
    return (
        upload.content is not None
        and upload.fingerprint.size <= _SMALL_FILE_SIZE
        and upload.path not in batch.moves
    )
