"""Reading files: the bytes as they come, taken up again where a connection broke.

    async with client.open("/video.mp4") as download:
        print(download.entry.size)
        async for piece in download:
            ...

What is read is one version: should the file change meanwhile, what was begun is not finished with
bytes of another one, but ends in a `PreconditionError`. A whole file is held against its hash.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from http import HTTPStatus
from typing import Final, Self

import msgspec

from aeorsync.client.call import (
    Backoff,
    Call,
    Caller,
    Consistency,
    Query,
    call_consistency_headers,
    format_query,
    url_path,
)
from aeorsync.client.model import DIRECTORY, FILE, SYMLINK, Entry
from aeorsync.core.hashing import hasher
from aeorsync.core.paths import decode
from aeorsync.errors import (
    BadRequestError,
    CorruptError,
    DeniedError,
    FailedError,
    NotFoundError,
    UnauthorizedError,
    UnavailableError,
)
from aeorsync.remote.messages import STRANGER, Answer, Request
from aeorsync.wire.headers import MODE, MTIME, NS_PER_MS, parse_mode, parse_mtime

_TYPES: Final = {"file": FILE, "directory": DIRECTORY, "symlink": SYMLINK}
_FIRST_PART: Final = 256 * 1024
"""Bytes that are asked for after a jump. Each further part is twice as long, so that who jumps on
soon has not made the server send much more."""
_MAX_BREAKS: Final = 20
"""Interruptions in a row without a byte between them after which a download gives up."""


class Download:
    """A file, or a part of one, being read; made by `ReadCalls.open`.

    Attributes:
        entry: What is read: its size, ETag, times.
        at: Offset of the next byte.
        stop: Offset behind the last byte.
    """

    def __init__(  # which part, and how
        self,
        caller: "ReadCalls",
        place: str,
        start: int,
        stop: int | None,
        fields: Mapping[str, str],
    ) -> None:
        self._caller = caller
        self._place = place
        self._fields = fields
        self._part: int | None = None
        self._end: int | None = None
        self._rest = memoryview(b"")
        self._stack = AsyncExitStack()
        self._pieces: AsyncIterator[bytes] | None = None
        self._is_whole = start == 0 and stop is None
        self._hasher = hasher()
        self._breaks = 0
        self._pauses = Backoff()
        self.at = start
        self.stop = -1 if stop is None else stop
        self.entry = Entry(path="/")

    async def begin(self, path: str, if_match: str | None) -> None:
        """Ask for the first piece."""
        if self.stop >= 0 and self.at > self.stop:
            raise BadRequestError("the part of a file ends before it begins")
        answer = await self._caller.patiently_open(self._stack, self._request(if_match))
        self.entry = entry_of(path, answer.headers)
        if self.entry.entry_type != FILE:
            raise BadRequestError(f"{path} is a {self.entry.kind}, not a file")
        self.stop = self.entry.size if self.stop < 0 else min(self.stop, self.entry.size)
        # A proxy may drop the wish for a part.
        is_part = answer.status == HTTPStatus.PARTIAL_CONTENT
        self._pieces = answer.pieces if is_part or not self.at else _behind(self.at, answer.pieces)

    async def close(self) -> None:
        """Let go of the connection."""
        self._pieces = None
        await self._stack.aclose()

    async def seek(self, at: int) -> None:
        """Go on at another offset of the file, up to ``stop``."""
        if at == self.at - len(self._rest):
            return
        await self.close()
        self.at, self._rest, self._part = at, memoryview(b""), _FIRST_PART
        self._is_whole = False

    async def read(self, size: int = -1) -> bytes:
        """Return so many bytes, fewer only at the end; all that follow for a negative size."""
        pieces: list[memoryview] = []
        try:
            while size and (piece := self._rest or memoryview(await anext(self, b""))):
                cut = len(piece) if size < 0 else min(size, len(piece))
                pieces.append(piece[:cut])
                self._rest, size = piece[cut:], size - cut
        except BaseException:
            self._rest = memoryview(b"".join(pieces))  # for the next read
            raise
        return b"".join(pieces)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        """The next piece.

        Raises:
            PreconditionError: The file changed meanwhile.
            CorruptError: What came is not what the server says it is.
            UnavailableError: The connection broke, and could not be made again.
        """
        if self._rest:
            rest, self._rest = self._rest, memoryview(b"")
            return bytes(rest)
        while self.at < self.stop:
            piece = await self._next()
            if piece:
                self._breaks, self._pauses = 0, Backoff()
                piece = piece[: self.stop - self.at]
                self.at += len(piece)
                if self._is_whole:
                    self._hasher.update(piece)
                return piece
        self._check()
        raise StopAsyncIteration

    async def _next(self) -> bytes:
        """The next piece; nothing when the connection had to be made again."""
        try:
            if self._pieces is None:
                answer = await self._caller.patiently_open(
                    self._stack, self._request(self.entry.etag)
                )
                if answer.status != HTTPStatus.PARTIAL_CONTENT:
                    raise BadRequestError(f"{self._caller.address} cannot send parts of files")
                self._pieces = answer.pieces
            return await anext(self._pieces)
        except StopAsyncIteration as error:
            if self.at == self._end:
                await self.close()  # and ask for the next part
                return b""
            broken = UnavailableError(f"{self._caller.address} sent less of a file than it said")
            await self._break(broken, error)
        except UnavailableError as error:
            if not error.is_passing:
                raise
            await self._break(error, error)
        return b""

    async def _break(self, error: UnavailableError, cause: Exception) -> None:
        self._breaks += 1
        await self.close()
        if self._breaks > _MAX_BREAKS:
            raise error from cause
        await self._caller.rest(self._pauses)

    def _request(self, if_match: str | None) -> Request:
        fields = {"Accept": "*/*", **self._fields}
        if if_match is not None:
            fields["If-Match"] = if_match
        self._end = None
        if self.at or self.stop >= 0:
            end = self.stop
            if self._part is not None:
                end = self._end = min(end, self.at + self._part)
                self._part *= 2
            last = "" if end < 0 else str(max(self.at, end - 1))
            fields["Range"] = f"bytes={self.at}-{last}"
        return Request("GET", self._place, b"", fields, is_stream=True)

    def _check(self) -> None:
        expected = self.entry.content_hash
        if self._is_whole and expected and self._hasher.hexdigest() != expected:
            raise CorruptError(
                f"what {self._caller.address} sent of {self.entry.path} is not what it says the"
                " file is; nothing was kept"
            )


class ReadCalls(Caller):
    """Look at entries, read files."""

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
        """Look at one path.

        Args:
            path: Where.
            follow: Go on where a symbolic link points.
            version: Id of one version of a file, also of a past one or one that lost a conflict.
            snapshot: Name or id of a snapshot to look into.
            fork: Name or id of a fork to look into.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: Nothing is there; with ``follow`` also, that the link leads nowhere.

        Example:
            >>> client.stat("/notes/hello.txt").size
            6
        """
        query = {"version": version, "snapshot": snapshot, "fork": fork}
        call = Call(
            method="HEAD",
            path=url_path("/files", path),
            query={**query, "nofollow": None if follow else True},
        )
        try:
            found = entry_of(path, await self._request_headers(call, consistency))
        except NotFoundError as error:
            if version or snapshot or fork:
                await self._ask_why(call)
            raise missing(path, error) from error
        except (BadRequestError, UnauthorizedError, DeniedError):
            await self._ask_why(call)
            raise
        if follow and found.entry_type == SYMLINK:  # it leads nowhere
            await self._ask_why(call)
        return found

    async def _ask_why(self, call: Call) -> None:
        """Repeat a refused HEAD as a GET, because answers to HEAD carry no reason.

        Raises:
            AeorError: The refusal, with its reason.
        """
        async with self._connection.exchange(
            msgspec.structs.replace(call, method="GET").request()
        ):
            pass  # It is allowed by now; the first answer stands.

    async def exists(
        self,
        path: str,
        *,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> bool:
        """Whether something is there (a symbolic link is, wherever it leads); see `stat`."""
        try:
            await self.stat(path, snapshot=snapshot, fork=fork, consistency=consistency)
        except NotFoundError:
            return False
        return True

    @asynccontextmanager
    async def open(  # which part of which state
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
    ) -> AsyncGenerator[Download, None]:
        """Open a file to read, or a part of it.

        A program that waits gets a binary file as Python's own `open` makes them: for ``with``,
        `zipfile`, `shutil.copyfileobj`, and for texts `io.TextIOWrapper`. An asynchronous one
        uses ``async with``; what it gets has ``read`` and ``seek``, and yields pieces.

        Should the file change meanwhile, reading ends in a `PreconditionError`, never in bytes of
        two versions.

        Args:
            path: Where; a symbolic link is followed.
            start: Offset of the first byte.
            stop: Offset behind the last byte; None for the end of the file.
            version: Id of one version.
            snapshot: Name or id of a snapshot to read from.
            fork: Name or id of a fork to read from.
            if_match: ETag that the file must have.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: No such file.
            PreconditionError: It is not what ``if_match`` names.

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

    async def patiently_open(self, stack: AsyncExitStack, request: Request) -> Answer:
        """Ask for bytes; the answer stays open until the stack is closed."""
        return await self._with_retries(
            lambda: stack.enter_async_context(self._connection.exchange(request)),
            is_repeatable=True,
        )


async def _behind(size: int, pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    async for piece in pieces:
        yield piece[size:]
        size = max(0, size - len(piece))


def entry_of(path: str, headers: Mapping[str, str]) -> Entry:
    """Return the entry that the header fields of an answer describe.

    Raises:
        BadRequestError: They cannot be read.
        FailedError: No node sent them.
    """
    if "x-aeordb-type" not in headers and "json" not in headers.get("content-type", ""):
        raise FailedError(f"{path} was answered with a web page: {STRANGER}")
    path = "/" + path.strip("/")
    kind = _TYPES.get(headers.get("x-aeordb-type", "directory"), FILE)
    mode = headers.get(MODE.lower())
    ns = parse_mtime(headers[MTIME.lower()]) if MTIME.lower() in headers else None
    target = headers.get("x-aeordb-link-target") if kind == SYMLINK else None
    return Entry(
        path=path,
        name=path.rpartition("/")[2],
        entry_type=kind,
        size=_whole(headers.get("x-aeordb-size")),
        created_at=_whole(headers.get("x-aeordb-created")),
        updated_at=_whole(headers.get("x-aeordb-updated")),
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


def missing(path: str, error: NotFoundError) -> NotFoundError:
    """Return the error with a text, if the answer had none because it was one to HEAD."""
    if error.told:
        return error
    explained = NotFoundError(f"not found: {path}")
    explained.details["path"] = path
    return explained


def _whole(text: str | None) -> int:
    return int(text) if text and text.isdecimal() and len(text) < 20 else 0  # noqa: PLR2004
