"""Uploads small files in one request and large files in chunks, with bounded memory.

| file | method | after an interruption |
| --- | --- | --- |
| at most `MAX_SINGLE_REQUEST_SIZE` bytes | one PUT | the request is retried |
| larger | the chunks that the server lacks, then one commit | uploaded chunks are kept |
| larger, into a fork | one streaming PUT | the caller must upload it again |

An interrupted large upload resumes when it is started again, because the server retains chunks for
a day and the client asks which are missing. A file that changes while it is read is not stored.
"""

import os
import stat
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Literal

from aeorsync.client.call import (
    LONG_TIMEOUT_S,
    Call,
    Consistency,
    call_consistency_headers,
    format_query,
    url_path,
)
from aeorsync.client.calls.sources import LocalFile, Source, open_source
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.calls.uploads import ChunkBatcher, ChunkUploader, pack_all
from aeorsync.client.model import WriteResult
from aeorsync.core.dicts import without_none
from aeorsync.core.hashing import content_hash
from aeorsync.core.modes import missing_read_bits
from aeorsync.core.versions import clamp_optional_mtime
from aeorsync.errors import BadRequestError, NotFoundError, PreconditionError
from aeorsync.remote.messages import Request, request_id_header
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire import blobs
from aeorsync.wire.file_limit import check_body_size, check_file_size
from aeorsync.wire.framing import Chunk
from aeorsync.wire.headers import MODE, MTIME, format_mode, format_mtime
from aeorsync.wire.limits import MIB

MAX_SINGLE_REQUEST_SIZE: Final = MIB
"""Maximum size of a file that is uploaded in one request."""
READ_SIZE: Final = MIB
_EMPTY_BASE: Final = '""'
"""The base ETag that means the writer saw no file at the path."""
OnConflict = Literal["keep", "refuse"]
Progress = Callable[[int, int | None], None]
"""A callback that receives the bytes transferred so far and the total size, if known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteOptions:
    """Options for storing a file.

    Attributes:
        content_type: Media type, or None to let the server guess.
        mtime_ns: Modification time, or None for the current time.
        executable: The executable bit, or None to leave it unchanged.
        closed: The permission bits that are withheld (see `core.modes`).
        base: ETag of the version that was edited. ``""`` means that no file existed, and None
            replaces any version.
        on_conflict: How to handle a version that ``base`` does not cover.
        fork: Name or ID of a fork to write to.
        consistency: See `Consistency`. None uses the client's setting.
    """

    content_type: str | None = None
    mtime_ns: int | None = None
    executable: bool | None = None
    closed: int = 0
    base: str | None = None
    on_conflict: OnConflict = "keep"
    fork: str | None = None
    consistency: Consistency | None = None

    def with_file_defaults(
        self, facts: os.stat_result | None, *, has_mode: bool = True
    ) -> WriteOptions:
        """Return the options with defaults filled in from the file's stat result.

        Without ``has_mode``, the server keeps the executable bit of the version that it has.
        """
        if facts is None:
            return self
        is_executable = bool(facts.st_mode & stat.S_IXUSR) if has_mode else None
        return replace(
            self,
            mtime_ns=facts.st_mtime_ns if self.mtime_ns is None else self.mtime_ns,
            executable=is_executable if self.executable is None else self.executable,
            closed=missing_read_bits(facts.st_mode),
        )

    def headers(self) -> dict[str, str]:
        """Return the options as headers of a PUT request."""
        given = {
            "Content-Type": self.content_type,
            MTIME: None if self.mtime_ns is None else format_mtime(self.mtime_ns),
        }
        if self.executable is not None:
            given[MODE] = format_mode(is_executable=self.executable, closed=self.closed)
        stated = without_none(given)
        return stated | self._conditions() | call_consistency_headers(self.consistency)

    def _conditions(self) -> dict[str, str]:
        if self.base is None:
            return {}
        if self.on_conflict == "keep":
            return {"X-AeorSync-Base": self.base or _EMPTY_BASE}
        return {"If-Match": self.base} if self.base else {"If-None-Match": "*"}


class WriteCalls(SyncCalls):
    """Calls that upload files."""

    async def put(  # noqa: PLR0913  # file metadata and write options
        self,
        path: str,
        source: Source,
        *,
        content_type: str | None = None,
        mtime_ns: int | None = None,
        executable: bool | None = None,
        base: str | None = None,
        on_conflict: OnConflict = "keep",
        fork: str | None = None,
        consistency: Consistency | None = None,
        progress: Progress | None = None,
    ) -> WriteResult:
        """Upload a file, creating its parent folders. The file is durable on return.

        Args:
            path: The remote path.
            source: Bytes, the name or `Path` of a local file, an open binary file, or a
                synchronous or asynchronous iterable of bytes.
            content_type: Media type. By default the server guesses it.
            mtime_ns: Modification time in nanoseconds since the Unix epoch. The default is the
                local file's time, or the current time for other sources.
            executable: The executable bit. The default is the local file's bit. For other sources,
                the bit is left unchanged.
            base: ETag of the version that was edited. A newer version by another writer is kept as
                a conflict. ``""`` means that no file existed, and None replaces any version.
            on_conflict: With ``refuse``, raise an exception instead of creating a conflict.
            fork: Name or ID of a fork to write to.
            consistency: Overrides the client's `Consistency` for this call.
            progress: Called periodically with the bytes stored so far and the total size.

        Raises:
            PreconditionError: The write would create a conflict and ``on_conflict`` is ``refuse``.
            ConflictError: The path is a folder, or one of its parents is a file.
            StaleError: The local file changed while it was read. Nothing was stored.
            TooLargeError: The file exceeds the cluster's size limit. Nothing was stored.
            OSError: The local file cannot be read.

        Example:
            >>> written = client.put("/notes/hello.txt", b"hello")
            >>> client.put("/notes/hello.txt", b"hello!", base=written.etag).conflict
            False
        """
        options = WriteOptions(
            content_type=content_type,
            mtime_ns=mtime_ns,
            executable=executable,
            # A caller that gives no base has seen no version that it may replace.
            base="" if base is None and on_conflict == "refuse" else base,
            on_conflict=on_conflict,
            fork=fork,
            consistency=consistency,
        )
        with open_source(source) as local:
            options = options.with_file_defaults(local.file_stat, has_mode=local.has_mode())
            check_file_size(path, local.size or 0)
            head = await blocking.run(local.read, MAX_SINGLE_REQUEST_SIZE + 1)
            if len(head) <= MAX_SINGLE_REQUEST_SIZE:
                await blocking.run(local.require_unchanged)
                written = await self._put_small(path, head, options)
            elif fork is not None:
                written = await self._put_streaming(path, local, head, options)
            else:
                written = await self._put_chunks(path, local, head, options, progress)
            if progress is not None:
                progress(written.size, written.size)
            return written

    async def _put_small(self, path: str, body: bytes, options: WriteOptions) -> WriteResult:
        if options.mtime_ns is None and options.base is not None:
            # An explicit mtime distinguishes our file from an identical one by another writer.
            options = replace(options, mtime_ns=SystemClock().now_ns())
        url = url_path("/files", path) + format_query({"fork": options.fork})
        request = Request(
            "PUT", url, body, {**options.headers(), **request_id_header()}, idle_s=LONG_TIMEOUT_S
        )
        try:
            return self._response_as(await self._send(request, LONG_TIMEOUT_S), WriteResult)
        except PreconditionError as error:
            own_write = (
                await self._find_own_write(path, body, options)
                if error.may_have_been_applied
                else None
            )
            if own_write is None:
                raise
            return own_write

    async def _find_own_write(
        self, path: str, body: bytes, options: WriteOptions
    ) -> WriteResult | None:
        """Return the file on the server if it is the one that this client uploaded.

        If a request succeeded but its response was lost, a server that does not deduplicate
        requests rejects the retry, because the file now exists.
        """
        url, query = url_path("/files", path), {"fork": options.fork}
        try:
            headers = await self._request_headers(Call("HEAD", url, query=query))
        except NotFoundError:
            return None
        name = content_hash(body).hex()
        found = headers.get("x-aeorsync-content-hash"), headers.get(MTIME.lower())
        if found != (name, options.headers()[MTIME]):
            return None
        return WriteResult(
            path="/" + path.strip("/"),
            size=len(body),
            etag=headers.get("etag", ""),
            content_hash=name,
            conflict=headers.get("x-aeorsync-conflict") == "true",
        )

    async def _put_streaming(
        self, path: str, local: LocalFile, head: bytes, options: WriteOptions
    ) -> WriteResult:
        check_body_size(local.size or 0)

        async def pieces() -> AsyncIterator[bytes]:
            piece = head
            while piece:
                yield piece
                piece = await blocking.run(local.read, READ_SIZE)
            # Checked before the end is sent, so that a mix of two states is never stored.
            await blocking.run(local.require_unchanged)

        fields = options.headers()
        url = url_path("/files", path) + format_query({"fork": options.fork})
        request = Request("PUT", url, pieces, fields, may_repeat=False, idle_s=LONG_TIMEOUT_S)
        return self._response_as(await self._read_body(request, deadline_s=24 * 3600), WriteResult)

    async def _put_chunks(
        self,
        path: str,
        local: LocalFile,
        head: bytes,
        options: WriteOptions,
        progress: Progress | None,
    ) -> WriteResult:
        upload = ChunkUploader(self, local.size, progress)
        batcher = ChunkBatcher(local.read, head)
        await upload.send(batcher)
        await blocking.run(local.require_unchanged)
        check_file_size(path, batcher.size)  # a stream's size is known only now
        file = blobs.CommitFile(
            path=path,
            chunk_ids=batcher.joined_ids,
            content_type=options.content_type,
            content_hash=batcher.content_hash,
            size=batcher.size,
            base=_EMPTY_BASE if options.base == "" else options.base,
            mtime_ns=clamp_optional_mtime(options.mtime_ns),
            executable=options.executable,
            mode=format_mode(is_executable=False, closed=options.closed),
        )
        request = blobs.CommitRequest(files=[file], on_conflict=options.on_conflict)
        try:
            reply = await self.commit(request, consistency=options.consistency)
        except BadRequestError as error:
            if "missing" not in error.details or not await blocking.run(local.rewind):
                raise
            # Behind a load balancer, some chunks may have gone to other nodes. Send all of them
            # with the commit, so that they reach one node.
            along = partial(_all_chunks, local)
            reply = await self.commit(request, along=along, consistency=options.consistency)
        [done] = reply.files
        return WriteResult(
            path=done.path,
            size=batcher.size,
            etag=done.etag or "",
            content_hash=batcher.content_hash,
            conflict=done.conflict,
        )


async def _all_chunks(local: LocalFile) -> AsyncIterator[list[Chunk]]:
    """Yield all chunks of a file from its beginning, in batches."""
    await blocking.run(local.rewind)
    batcher = ChunkBatcher(local.read)
    while batch := await blocking.run(batcher.batch):
        yield await blocking.run(pack_all, list(batch.items()))
    await blocking.run(local.require_unchanged)
