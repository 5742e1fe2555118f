"""Streams file content, and resumes when a connection is interrupted.

    async with client.open("/video.mp4") as download:
        print(download.entry.size)
        async for piece in download:
            ...

A download never mixes versions. If the file changes during the download, reading raises
`PreconditionError`. A download of a whole file is verified against its hash.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from http import HTTPStatus
from typing import Final, Self

from msgspec.structs import replace

from aeorsync.client.call import (
    Backoff,
    BaseCalls,
    Call,
    Consistency,
    Query,
    call_consistency_headers,
    format_query,
    url_path,
)
from aeorsync.client.model import DIRECTORY, FILE, SYMLINK, Entry
from aeorsync.core import paths
from aeorsync.core.etags import have_same_vector
from aeorsync.core.hashing import hasher
from aeorsync.core.paths import decode
from aeorsync.core.times import NS_PER_MS
from aeorsync.errors import (
    BadRequestError,
    CorruptError,
    DeniedError,
    NotFoundError,
    PreconditionError,
    UnauthorizedError,
    UnavailableError,
    UnexpectedResponseError,
)
from aeorsync.remote.messages import NOT_A_NODE_HINT, Answer, Request
from aeorsync.wire.headers import MODE, MTIME, parse_mode, parse_mtime

_TYPES: Final = {"file": FILE, "directory": DIRECTORY, "symlink": SYMLINK}
_FIRST_RANGE_SIZE: Final = 256 * 1024
"""Size of the first range requested after a seek.

Each later range is twice as long, so little data is wasted if the reader seeks again soon."""
_MAX_INTERRUPTIONS: Final = 20
"""Maximum number of consecutive interruptions without progress before a download fails."""


class Download:
    """A streaming download of a file or byte range, returned by `ReadCalls.open`.

    Attributes:
        entry: The file's metadata, including its size, ETag and timestamps.
        at: Offset of the next byte.
        stop: End offset (exclusive).
    """

    def __init__(  # range and request options
        self,
        caller: ReadCalls,
        place: str,
        start: int,
        stop: int | None,
        fields: Mapping[str, str],
    ) -> None:
        self._caller = caller
        self._url_path = place
        self._headers = fields
        self._range_size: int | None = None
        self._range_end: int | None = None
        self._buffered = memoryview(b"")
        self._stack = AsyncExitStack()
        self._pieces: AsyncIterator[bytes] | None = None
        self._is_whole = start == 0 and stop is None
        self._hasher = hasher()
        self._interruptions = 0
        self._backoff = Backoff()
        self.at = start
        self.stop = -1 if stop is None else stop
        self.entry = Entry(path="/")

    async def begin(self, path: str, if_match: str | None) -> None:
        """Send the first request and read the file's metadata from the response."""
        if self.stop >= 0 and self.at > self.stop:
            raise BadRequestError("the byte range ends before it starts")
        response = await self._caller.open_with_retries(self._stack, self._build_request(if_match))
        self.entry = entry_from_headers(path, response.headers)
        if self.entry.entry_type != FILE:
            raise BadRequestError(f"{path} is a {self.entry.kind}, not a file")
        self.stop = self.entry.size if self.stop < 0 else min(self.stop, self.entry.size)
        # A proxy may drop the Range header.
        is_part = response.status == HTTPStatus.PARTIAL_CONTENT
        self._pieces = (
            response.pieces if is_part or not self.at else _skip_bytes(self.at, response.pieces)
        )

    async def close(self) -> None:
        """Release the connection."""
        self._pieces = None
        await self._stack.aclose()

    async def seek(self, at: int) -> None:
        """Continue reading at another file offset, up to ``stop``."""
        if at == self.at - len(self._buffered):
            return
        await self.close()
        self.at, self._buffered, self._range_size = at, memoryview(b""), _FIRST_RANGE_SIZE
        self._is_whole = False

    async def read(self, size: int = -1) -> bytes:
        """Read ``size`` bytes (fewer only at the end), or all remaining bytes if negative."""
        pieces: list[memoryview] = []
        try:
            while size and (piece := self._buffered or memoryview(await anext(self, b""))):
                cut = len(piece) if size < 0 else min(size, len(piece))
                pieces.append(piece[:cut])
                self._buffered, size = piece[cut:], size - cut
        except BaseException:
            self._buffered = memoryview(b"".join(pieces))  # for the next read
            raise
        return b"".join(pieces)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        """Return the next piece of the content.

        Raises:
            PreconditionError: The file changed during the download.
            CorruptError: The received content does not match the server's hash.
            UnavailableError: The connection was lost and could not be reestablished.
        """
        if self._buffered:
            rest, self._buffered = self._buffered, memoryview(b"")
            return bytes(rest)
        while self.at < self.stop:
            piece = await self._next_piece()
            if piece:
                self._interruptions, self._backoff = 0, Backoff()
                piece = piece[: self.stop - self.at]
                self.at += len(piece)
                if self._is_whole:
                    self._hasher.update(piece)
                return piece
        self._verify_hash()
        raise StopAsyncIteration

    async def _next_piece(self) -> bytes:
        """Return the next piece, or empty bytes if a new request is needed."""
        try:
            if self._pieces is None:
                response = await self._reopen()
                if response.status != HTTPStatus.PARTIAL_CONTENT:
                    raise BadRequestError(
                        f"{self._caller.address} does not support range requests"
                    )
                self._pieces = response.pieces
            return await anext(self._pieces)
        except StopAsyncIteration as error:
            if self.at == self._range_end:
                await self.close()  # then request the next range
                return b""
            broken = UnavailableError(
                f"{self._caller.address} sent fewer bytes of a file than it announced"
            )
            await self._handle_interruption(broken, error)
        except UnavailableError as error:
            if not error.is_transient:
                raise
            await self._handle_interruption(error, error)
        return b""

    async def _reopen(self) -> Answer:
        """Request the next bytes of the same version, whose ETag a new signing key changes."""
        try:
            request = self._build_request(self.entry.etag)
            return await self._caller.open_with_retries(self._stack, request)
        except PreconditionError:
            if (etag := await self._new_etag_of_same_version()) is None:
                raise
        self.entry = replace(self.entry, etag=etag)
        return await self._caller.open_with_retries(self._stack, self._build_request(etag))

    async def _new_etag_of_same_version(self) -> str | None:
        """Return the file's current ETag, unless the file has changed."""
        request = Request("HEAD", self._url_path, b"", {"Accept": "*/*", **self._headers})
        async with AsyncExitStack() as stack:
            response = await self._caller.open_with_retries(stack, request)
        current = entry_from_headers(self.entry.path, response.headers)
        if current.content_hash != self.entry.content_hash:
            return None
        former, new = ((entry.etag or "").strip('"') for entry in (self.entry, current))
        return current.etag if have_same_vector(former, new) else None

    async def _handle_interruption(self, error: UnavailableError, cause: Exception) -> None:
        self._interruptions += 1
        await self.close()
        if self._interruptions > _MAX_INTERRUPTIONS:
            raise error from cause
        await self._caller.sleep_backoff(self._backoff)

    def _build_request(self, if_match: str | None) -> Request:
        fields = {"Accept": "*/*", **self._headers}
        if if_match is not None:
            fields["If-Match"] = if_match
        self._range_end = None
        if self.at or self.stop >= 0:
            end = self.stop
            if self._range_size is not None:
                end = self._range_end = min(end, self.at + self._range_size)
                self._range_size *= 2
            last = "" if end < 0 else str(max(self.at, end - 1))
            fields["Range"] = f"bytes={self.at}-{last}"
        return Request("GET", self._url_path, b"", fields, is_stream=True)

    def _verify_hash(self) -> None:
        expected = self.entry.content_hash
        if self._is_whole and expected and self._hasher.hexdigest() != expected:
            raise CorruptError(
                f"the content of {self.entry.path} from {self._caller.address} does not match "
                "its hash; nothing was kept"
            )


class ReadCalls(BaseCalls):
    """Calls that read metadata and stream files."""

    async def stat(
        self,
        path: str,
        *,
        follow: bool = False,
        version: str | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> Entry:
        """Return the metadata of a path.

        Args:
            path: The path to look up.
            follow: Whether to follow a symbolic link.
            version: ID of a file version, which may be a past version or a conflict loser.
            snapshot: Name or ID of a snapshot to read from.
            fork: Name or ID of a fork to read from.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The path does not exist, or ``follow`` is set and the link is dangling.

        Example:
            >>> client.stat("/notes/hello.txt").size
            6
        """
        query = {"version": version, "snapshot": snapshot, "fork": fork}
        call = Call(
            "HEAD", url_path("/files", path), query={**query, "nofollow": None if follow else True}
        )
        try:
            found = entry_from_headers(path, await self._request_headers(call, consistency))
        except NotFoundError as error:
            if version or snapshot or fork:
                await self._raise_detailed_error(call)
            raise explain_not_found(path, error) from error
        except BadRequestError, UnauthorizedError, DeniedError:
            await self._raise_detailed_error(call)
            raise
        if follow and found.entry_type == SYMLINK:  # a dangling link
            await self._raise_detailed_error(call)
        return found

    async def _raise_detailed_error(self, call: Call) -> None:
        """Repeat a failed HEAD request as a GET, because HEAD responses have no error body.

        Raises:
            AeorError: The server's error, including its message.
        """
        async with self._connection.exchange(replace(call, method="GET").request()):
            pass  # The request now succeeds, so the caller uses the first response.

    async def exists(
        self,
        path: str,
        *,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> bool:
        """Return whether a path exists. A dangling symbolic link exists. See `stat`."""
        try:
            await self.stat(path, snapshot=snapshot, fork=fork, consistency=consistency)
        except NotFoundError:
            return False
        return True

    @asynccontextmanager
    async def open(  # range and version selectors
        self,
        path: str,
        *,
        start: int = 0,
        stop: int | None = None,
        version: str | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        if_match: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Download]:
        """Open a file, or a byte range of it, for reading.

        `Client` returns a binary file object like the built-in `open`. It works with ``with``,
        `zipfile`, `shutil.copyfileobj` and, for text, `io.TextIOWrapper`. With `AsyncClient`, use
        ``async with`` to get an object that has ``read`` and ``seek`` and yields pieces of the
        content.

        Reading never mixes two versions. If the file changes, reading raises `PreconditionError`.

        Args:
            path: Path of the file. A symbolic link is followed.
            start: Offset of the first byte.
            stop: End offset (exclusive), or None for the end of the file.
            version: ID of the version to read.
            snapshot: Name or ID of a snapshot to read from.
            fork: Name or ID of a fork to read from.
            if_match: ETag that the file must have.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The file does not exist.
            PreconditionError: The file's ETag does not match ``if_match``.

        Example:
            >>> with client.open("/plan.csv") as file:
            ...     for row in csv.reader(io.TextIOWrapper(file)):
            ...         print(row)
        """
        query: Query = {"version": version, "snapshot": snapshot, "fork": fork}
        where = url_path("/files", path) + format_query(query)
        download = Download(self, where, start, stop, call_consistency_headers(consistency))
        try:
            await download.begin(path, if_match)
            yield download
        finally:
            await download.close()

    async def open_with_retries(self, stack: AsyncExitStack, request: Request) -> Answer:
        """Send a request with retries. The response stays open until ``stack`` is closed."""
        return await self._with_retries(
            lambda: stack.enter_async_context(self._connection.exchange(request)),
        )


async def _skip_bytes(size: int, pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    async for piece in pieces:
        yield piece[size:]
        size = max(0, size - len(piece))


def entry_from_headers(path: str, headers: Mapping[str, str]) -> Entry:
    """Return the entry that the response headers describe.

    Raises:
        BadRequestError: The headers are invalid.
        UnexpectedResponseError: The response did not come from a node.
    """
    if "x-aeordb-type" not in headers and "json" not in headers.get("content-type", ""):
        raise UnexpectedResponseError(
            f"{path}: the server responded with a web page: {NOT_A_NODE_HINT}"
        )
    path = "/" + path.strip("/")
    kind = _TYPES.get(headers.get("x-aeordb-type", "directory"), FILE)
    mode = headers.get(MODE.lower())
    ns = parse_mtime(headers[MTIME.lower()]) if MTIME.lower() in headers else None
    target = headers.get("x-aeordb-link-target") if kind == SYMLINK else None
    return Entry(
        path=path,
        name=paths.name(path),
        entry_type=kind,
        size=_int_or_zero(headers.get("x-aeordb-size")),
        created_at=_int_or_zero(headers.get("x-aeordb-created")),
        updated_at=_int_or_zero(headers.get("x-aeordb-updated")),
        mtime=0 if ns is None else ns // NS_PER_MS,
        content_type=headers.get("content-type") if kind == FILE else None,
        content_hash=headers.get("x-aeorsync-content-hash"),
        etag=headers.get("etag"),
        executable=kind == FILE and mode is not None and parse_mode(mode),
        conflict=headers.get("x-aeorsync-conflict") == "true",
        target=None if target is None else decode(target.encode("latin-1")),
        version=headers.get("x-aeorsync-version"),
        mtime_ns=ns,
        mode=mode,
    )


def explain_not_found(path: str, error: NotFoundError) -> NotFoundError:
    """Add a message to a not-found error from a HEAD response, which has no body."""
    if error.remote_message:
        return error
    explained = NotFoundError(f"not found: {path}")
    explained.details["path"] = path
    return explained


def _int_or_zero(text: str | None) -> int:
    return int(text) if text and text.isdecimal() and len(text) < 20 else 0  # noqa: PLR2004
