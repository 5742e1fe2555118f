"""`PUT /files/{path}`: stores a file as a new version of its path.

The writer thread stores and commits a body of at most `MAX_SMALL_BODY` bytes in one operation. A
larger body is chunked and stored as it arrives: one piece is stored while the next is received, so
memory use is bounded for any size. The version is committed and becomes visible only after the
whole body has arrived and matches the checksums in the request.
"""

import asyncio
import hashlib
import re
from binascii import Error, a2b_base64, a2b_hex
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

import msgspec
from msgspec import UNSET
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core import modes, paths
from aeorsync.core.auth.access import Op
from aeorsync.core.hashing import hasher
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import NO_CONTENT, Content, Entry, Version
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.api.bodies import media_types
from aeorsync.node.api.files.outcomes import has_conflict
from aeorsync.node.api.past_versions import with_discarded_versions
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.chunk_access import identity_of
from aeorsync.node.api.web.endpoint import (
    ETAG,
    FORK,
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Parameter,
    Revisions,
    Routes,
    json_response,
    text_header,
)
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.api.web.replies import FileReply
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.changes.permissions import require_put
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.content.files import Upload
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.conflicts import RetainedVersion
from aeorsync.wire.file_limit import check_body_size
from aeorsync.wire.headers import MERGED, MODE, MTIME, parse_closed, parse_mode, parse_mtime

MAX_SMALL_BODY = 64 * limits.KIB
PIECE_SIZE = limits.MIB
UPLOAD_MEMORY_BYTES = 512 * limits.KIB
"""Minimum memory for a larger body: an unfinished chunk and the bytes just received."""

WRITE_CONDITIONS = (
    text_header("If-Match", "Write only if the path still has this ETag."),
    text_header("If-None-Match", "With `*`, write only if the path does not exist."),
    text_header("If-Unmodified-Since", "Write only if the path has not changed since this date."),
    text_header(
        etag_headers.BASE_HEADER,
        "ETag of the version that was edited. Any later version is kept as a conflict.",
    ),
)
MTIME_HEADER = text_header(MTIME, "Modification time, decimal ms.")
MODE_HEADER = text_header(MODE, "Permission bits, octal.")
_MERGED_HEADER = Parameter(
    MERGED, {"type": "boolean"}, "The body is the merge of the conflict it replaces.", "header"
)

type WriteResult = tuple[Version, Entry]
"""A new version and the entry that contains it."""
type WriteWrapper = Callable[[Draft, Callable[[Draft], WriteResult]], WriteResult]
"""A wrapper that receives the function that writes a version, and calls it."""
type ContentBuilder = Callable[[], tuple[bytes, Content]]
"""A blocking function that stores a file in place of a body, and also returns its first bytes."""


CHECKSUM_HEADERS: Final = (
    text_header("Content-MD5", "Expected MD5 of the body, in base64."),
    text_header("Content-Digest", "Expected SHA-256 or SHA-512 of the body."),
    text_header("Repr-Digest", "The same as `Content-Digest`."),
    text_header("X-AeorSync-Content-Hash", "Expected BLAKE3 of the body, in hex."),
)
_CHECKSUM_NAMES: Final = (b"oc-checksum", *(one.name.lower().encode() for one in CHECKSUM_HEADERS))
_from_base64: Final = partial(a2b_base64, strict_mode=True)
_OWNCLOUD_CHECKSUM: Final = re.compile(rb"(?i:(SHA1|MD5)):([0-9A-Fa-f]*)")
_DIGEST: Final = re.compile(rb"(sha-256|sha-512)=:([A-Za-z0-9+/=]*):")

routes = Routes()


class UploadRequest(msgspec.Struct, frozen=True):
    """The path, conditions and file metadata of an upload."""

    path: TreePath
    conditions: Conditions
    content_type: bytes | None
    executable: bool | None
    restricted_mode_bits: int
    mtime: int | None
    is_merge: bool = False

    @classmethod
    def read(cls, call: Call, headers: etag_headers.Headers) -> UploadRequest:
        """Parse and validate the path and headers of an upload."""
        raw = call.raw_path
        path = paths.parse(raw)
        if raw.endswith("/") or not raw:
            raise BadRequestError("a path that ends in a slash is a folder; PUT stores files")
        permissions.require_any(call, path, (Op.CREATE, Op.UPDATE))
        reject_unsupported_body(headers)
        mode = headers.get(b"x-aeorsync-mode")
        mtime = headers.get(b"x-aeorsync-mtime")
        return cls(
            path=path,
            conditions=etag_headers.write_conditions(call.node, path, headers),
            content_type=headers.get(b"content-type"),
            executable=None if mode is None else parse_mode(mode.decode("latin-1")),
            restricted_mode_bits=0 if mode is None else parse_closed(mode.decode("latin-1")),
            mtime=None if mtime is None else parse_mtime(mtime.decode("latin-1")),
            is_merge=headers.get(b"x-aeorsync-merged") == b"true",
        )

    def media_type(self, head: bytes) -> str:
        """Return the media type to store for a body that begins with ``head``."""
        return media_types.content_type(self.content_type, paths.name(self.path), head)


def reject_unsupported_body(headers: etag_headers.Headers) -> None:
    """Reject partial content, and wrapped bodies, whose wrapping would be stored too."""
    if b"content-range" in headers:
        raise BadRequestError("partial uploads are not supported; send the whole file")
    if headers.get(b"content-type", b"").lstrip().lower().startswith(b"multipart/form-data"):
        raise MediaTypeError(
            "the body is a multipart form, whose encoding would become part of the file; "
            "nothing was stored. Send the file itself: with curl -T FILE, or from a web page "
            "with fetch(url, {method: 'PUT', body: file})"
        )
    encoding = headers.get(b"content-encoding", b"").strip().lower()
    if encoding not in {b"", b"identity"}:
        raise MediaTypeError(
            "a body with a Content-Encoding is not decompressed; nothing was stored. Send "
            "the file as it is, without that header"
        )


class UploadBody:
    """Receives the body of a request, and checks its length against Content-Length."""

    def __init__(self, call: Call, headers: etag_headers.Headers) -> None:
        self._receive = call.request.receive
        self._memory = call.memory
        length = headers.get(b"content-length")
        self._content_length = int(length) if length is not None and length.isdigit() else None
        # Content-Length in bytes; 0 if there is none.
        self.size = self._size = self._content_length or 0
        self._check_max_size()
        self._size = 0
        self._checksums = Checksums(headers)
        self.is_ended = False

    async def read_piece(self) -> bytes:
        """Return the next bytes, which may be empty. Call this until ``is_ended`` is true.

        Rejects a body that is truncated, too large, or does not match its length or checksums.
        """
        message = await self._receive()
        if message["type"] == "http.disconnect":
            raise BadRequestError("the body was cut off")
        data: bytes = message.get("body", b"")
        self._size += len(data)
        self._check_max_size()
        self._checksums.update(data)
        if not message.get("more_body", False):
            self.is_ended = True
            if self._content_length not in (None, self._size):
                raise BadRequestError("the length of the body does not match Content-Length")
            self._checksums.verify()
        return data

    async def read_head(self, size: int) -> bytes:
        """Return the whole body if it has at most ``size`` bytes, otherwise a longer prefix.

        The bytes count toward the request's memory.
        """
        pieces: list[bytes] = []
        total = 0
        while not self.is_ended and total <= size:
            pieces.append(await self.read_piece())
            self._memory.reserve(len(pieces[-1]))
            total += len(pieces[-1])
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def _check_max_size(self) -> None:
        check_body_size(self._size)


@routes.add(
    "PUT",
    "/files/{path:path}",
    access=Audience.USER,
    status=201,
    response_headers=(ETAG,),
    errors=(ConflictError, PreconditionError, TooLargeError, MediaTypeError),
    parameters=(
        *WRITE_CONDITIONS,
        MTIME_HEADER,
        MODE_HEADER,
        _MERGED_HEADER,
        *CHECKSUM_HEADERS,
        IDEMPOTENCY_KEY,
        FORK,
    ),
    takes_bytes=True,
    revisions=Revisions.FORKS,
)
async def put(call: Call) -> Json[FileReply]:
    """Upload a file.

    The status is 201 even if the file already existed.
    """
    headers = call.headers()
    request = UploadRequest.read(call, headers)

    last: tuple[WriteResult, Json[FileReply]] | None = None

    # The annotations are quoted, because they would be evaluated for each request.
    def make_reply(written: WriteResult, kept: list[RetainedVersion]) -> Json[FileReply]:
        nonlocal last
        # With an idempotency key, the writer thread has already built the response.
        if last is None or last[0] is not written:
            last = written, upload_response(call, request, *written, kept=kept)
        return last[1]

    return await store_upload(call, headers, request, make_reply)


async def store_upload[Reply: Response](
    call: Call,
    headers: etag_headers.Headers,
    request: UploadRequest,
    make_reply: Callable[[WriteResult, list[RetainedVersion]], Reply],
    write_wrapper: WriteWrapper | None = None,
    *,
    build: ContentBuilder | None = None,
    examine: Callable[[bytes | Content], Awaitable[Conditions]] | None = None,
) -> Reply:
    """Receive a file and commit it as a new version, unless nothing would change.

    ``make_reply`` receives the new version, its entry, and the discarded versions.
    ``write_wrapper`` writes the version and anything else that belongs in the same commit. It also
    runs as a dry run before a large body is sent, to reject the upload early. ``examine`` receives
    the file before the commit: its bytes if it is small, or else its stored content. It returns
    the conditions of the write.
    """
    call.transfer_paths.append(request.path)
    if build is None:
        body = UploadBody(call, headers)
        if body.size > MAX_SMALL_BODY or b"expect" in headers:
            # A client that sent ``Expect: 100-continue`` can skip a body that would be rejected.
            await _precheck_upload(call, request, write_wrapper, body.size)
        head, get_content = await receive_file(call, body, is_batched=True)
    else:
        await _precheck_upload(call, request, write_wrapper, 0)  # its parts are stored already
        head, get_content = await _build_file(call, build)
    if examine is not None:
        is_whole = build is None and len(head) <= MAX_SMALL_BODY
        conditions = await examine(head if is_whole else get_content())
        request = replace(request, conditions=conditions)
    operation = _write_operation(
        call, request, write_wrapper, get_content, request.media_type(head)
    )
    whole = partial(
        with_discarded_versions, path=request.path, operation=operation, access=call.caller.access
    )
    return await call.commit_unless_retry(
        lambda by: call.node.tree.commit(whole, by), lambda done: make_reply(*done)
    )


async def receive_file(
    call: Call, body: UploadBody, *, is_batched: bool = False
) -> tuple[bytes, Callable[[], Content]]:
    """Receive a file. Return its first bytes and a function that provides its content.

    With ``is_batched``, a small file may be stored even if that function is never called.
    """
    repository = call.node.repository
    head = await body.read_head(MAX_SMALL_BODY)
    if body.is_ended and len(head) <= MAX_SMALL_BODY:
        call.add_to_digest(head)
        # Storing it in the writer thread saves a thread hop and a future.
        if is_batched:
            return head, repository.store_bytes_later(head)
        return head, lambda: repository.store_bytes(head, is_ours=False)
    content = await _store_streamed_body(repository.begin_upload(), head, body, call.memory)
    call.add_to_digest(content.hash)
    return head, lambda: content


async def _build_file(call: Call, build: ContentBuilder) -> tuple[bytes, Callable[[], Content]]:
    head, content = await blocking.run(build)
    call.add_to_digest(content.hash)
    return head, lambda: content


async def _precheck_upload(
    call: Call, request: UploadRequest, write_wrapper: WriteWrapper | None, size: int
) -> None:
    """Reject an upload before its body arrives, if it would be rejected afterwards."""
    operation = _write_operation(call, request, write_wrapper, lambda: NO_CONTENT, "")
    try:
        await blocking.run(call.node.repository.store.disk_space.require, size)
        await blocking.run(call.node.tree.dry_run, operation, call.intent)
    except AeorError:
        # If the request is a retry, the obstacle may be the file that it already stored.
        if call.idempotency is None or not await call.idempotency.may_have_run():
            raise


def _write_operation(
    call: Call,
    request: UploadRequest,
    write_wrapper: WriteWrapper | None,
    get_content: Callable[[], Content],
    kind: str,
) -> Callable[[Draft], WriteResult]:
    path = request.path

    def operation(draft: Draft) -> WriteResult:
        require_put(draft, path, call.caller.access)
        media_type = modes.restrict_read_bits(kind, request.restricted_mode_bits)
        file = FileState(
            get_content(), media_type, request.executable, request.mtime, is_merge=request.is_merge
        )
        version = put_file(draft, path, file, request.conditions)
        return version, draft.entry_at(path) or Entry((version,))

    return operation if write_wrapper is None else lambda draft: write_wrapper(draft, operation)


async def _store_streamed_body(
    upload: Upload, head: bytes, body: UploadBody, memory: MemoryReservation
) -> Content:
    """Store a body as it arrives, in smaller pieces if memory is low.

    ``head`` already counts toward the request's memory.
    """
    memory.reserve(UPLOAD_MEMORY_BYTES)
    pieces, size, held, holding = [head], len(head), len(head), 0
    feeding: asyncio.Task[None] | None = None
    try:
        while not body.is_ended:
            piece = await body.read_piece()
            pieces.append(piece)
            size += len(piece)
            is_reserved = memory.try_reserve(len(piece))
            held += len(piece) * is_reserved
            if size >= PIECE_SIZE or not is_reserved:
                if feeding is not None:
                    await feeding
                    memory.release(holding)
                feeding = asyncio.create_task(blocking.run(_feed_upload, upload, pieces))
                pieces, size, held, holding = [], 0, 0, held
        if feeding is not None:
            await feeding
        return await blocking.run(_finish_upload, upload, pieces)
    finally:
        if feeding is not None:
            feeding.cancel()
            await asyncio.gather(feeding, return_exceptions=True)


def _feed_upload(upload: Upload, pieces: list[bytes]) -> None:
    upload.feed(b"".join(pieces))


def _finish_upload(upload: Upload, pieces: list[bytes]) -> Content:
    _feed_upload(upload, pieces)
    return upload.finish()


def upload_response(
    call: Call,
    request: UploadRequest,
    version: Version,
    entry: Entry,
    *,
    status: int = 201,
    kept: Sequence[RetainedVersion] = (),
) -> Json[FileReply]:
    """Return the response to a successful upload."""
    path = request.path
    # A client that wrote from an older base has not seen later versions, so its ETag must not
    # cover them.
    has_seen = entry if request.conditions.base is None else Entry((version,))
    tag = etag_headers.etag(call.node, path, has_seen)
    metadata = FileReply(
        path=path,
        content_type=version.media_type,
        size=version.content.size,
        created_at=version.created,
        updated_at=version.updated,
        hash=identity_of(path, version),
        content_hash=version.content.hash.hex(),
        etag=tag,
        version=version.id,
        conflict=has_conflict(call.node, path, entry),
        kept=list(kept) or UNSET,
    )
    return json_response(metadata, status, {"ETag": tag})


class _Hasher(Protocol):
    def update(self, data: bytes, /) -> object:
        """Add bytes to the checksum."""

    def digest(self) -> bytes:
        """Return the checksum of all bytes."""


class Checksums:
    """Verifies the checksums that a request declares for its body, if any.

    Content-MD5                    MD5, in base64
    Content-Digest, Repr-Digest    SHA-256 and SHA-512, as in RFC 9530; others are ignored
    X-AeorSync-Content-Hash        BLAKE3, in hex, as returned by downloads
    OC-Checksum                    SHA-1 or MD5, in hex, from ownCloud clients; WebDAV only
    """

    def __init__(self, headers: Mapping[bytes, bytes]) -> None:
        """Read the expected checksums from the headers."""
        self._expected: list[tuple[str, _Hasher, bytes]] = []
        if headers.keys().isdisjoint(_CHECKSUM_NAMES):
            return
        if text := headers.get(b"content-md5"):
            self._add("Content-MD5", hashlib.md5(usedforsecurity=False), _from_base64, text)
        for field in ("Content-Digest", "Repr-Digest"):
            for name, text in _DIGEST.findall(headers.get(field.lower().encode(), b"")):
                running = hashlib.new(name.decode().replace("-", ""))
                self._add(field, running, _from_base64, text)
        for name, text in _OWNCLOUD_CHECKSUM.findall(headers.get(b"oc-checksum", b"")):
            running = hashlib.new(name.decode().lower(), usedforsecurity=False)
            self._add("OC-Checksum", running, a2b_hex, text)
        if text := headers.get(b"x-aeorsync-content-hash"):
            self._add("X-AeorSync-Content-Hash", hasher(), a2b_hex, text.strip())

    def _add(
        self, field: str, running: _Hasher, decode: Callable[[bytes], bytes], text: bytes
    ) -> None:
        try:
            self._expected.append((field, running, decode(text)))
        except Error as error:
            raise BadRequestError(
                f"{field} is not a valid checksum; nothing was stored"
            ) from error

    def update(self, data: bytes) -> None:
        """Add the next bytes of the body to the checksums."""
        for _, running, _ in self._expected:
            running.update(data)

    def verify(self) -> None:
        """Reject a body that does not match a checksum. Call this after the whole body."""
        for field, running, expected in self._expected:
            if running.digest() != expected:
                raise BadRequestError(
                    f"the body does not match the checksum in {field}; nothing was stored. "
                    "Send it again"
                )
