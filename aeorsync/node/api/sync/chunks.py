"""``POST /sync/chunks``: sends chunks by id, in batches, so that memory stays bounded.

frames    chunks as they are stored; the receiver verifies them
          uncompressed chunks, verified here, on request (`wire.compression`)
          deltas where they are shorter, if the request names bases (`storage.transfer.deltas`)
JSON      uncompressed chunks, verified here, in request order; unknown or damaged chunks are
          omitted

Where possible, frames are sent directly from the store's files without reading them
(`StoredFrames`). Such a response declares its length, so that a thread can write it to the socket
and the receiver need not scan for its end. An upload limit rules this out, and so do cloned
chunks that are worth compressing (`storage.store.outgoing`).
"""

import re
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from aeorsync.core.batches import batched
from aeorsync.core.encoders import encode_json
from aeorsync.core.hashing import HASH_SIZE, Buffer, parse_hash, parse_ids
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    CorruptError,
    OverloadedError,
    TooLargeError,
)
from aeorsync.node.api.bodies.frames import (
    ENCODING_PARAMETER,
    framed_response,
    requested_encoding,
    upload_limit_for,
    wants_frames,
)
from aeorsync.node.api.bodies.streaming import BatchSink, FileResponse
from aeorsync.node.api.cluster.members import scope_of_caller
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.sync.diff_page import MAX_CHUNKS_JSON_BYTES, projected_json_size
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Parameter,
    Routes,
    json_response,
    text_header,
)
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import ChunkRange, StoredChunk
from aeorsync.node.storage.store.compression import is_intact, unpack
from aeorsync.node.storage.store.outgoing import compress_cloned, is_worth_compressing
from aeorsync.node.storage.transfer.deltas import DeltaEncoder
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.socket_writer import ByteSink, SocketWriter
from aeorsync.system import files
from aeorsync.wire import framing, limits
from aeorsync.wire.compression import Encoding
from aeorsync.wire.deltas import WANTS_TYPE, DeltaBases, encode_delta, parse_wants
from aeorsync.wire.limits import MIB
from aeorsync.wire.sync import (
    CHUNKS_HEADER,
    FRAMES_TYPE,
    IDS_TYPE,
    MAX_CHUNK_WAIT_S,
    ChunkData,
    ChunksReply,
    ChunksRequest,
    pack,
)

_BATCH_BYTES = 2 * limits.MIB
_BATCH_MIN, _BATCH_MAX = 8, 64
"""Number of chunks that one thread call reads, so that it never holds more than 16 MiB."""
_MAX_IDS_PER_FRAME = limits.MAX_FRAME // HASH_SIZE
_HELD_MODE, _OWN_MODE, _COMING_MODE = "held", "own", "coming"
_MAX_RECOVERED_CHUNKS = 1_000
_FETCH_BATCH_SIZE = 64
"""Number of chunks fetched from other nodes at a time on behalf of a caller."""
_is_hex_chunk_id = re.compile(rf"[0-9A-Fa-f]{{{HASH_SIZE * 2}}}").fullmatch


# In frames


_FrameReader = Callable[[Repository, Sequence[bytes], list[bytes]], list[Buffer]]
"""Returns the frames of some chunks, in parts, and adds missing chunks to the given list."""


HEADER_FRAME: Final = framing.encode(framing.Kind.HEADER, pack({}))
END_FRAME: Final = framing.encode(framing.Kind.END, pack({}))
_MIN_READ_BYTES: Final = 2 * MIB
"""Minimum number of bytes read at a time if no thread can write to the socket."""
_MAX_CHUNKS_PER_READ: Final = 400
"""Maximum number of chunks read at a time in that case."""
_log = get_logger(__name__)

routes = Routes()


class ChunksTooLargeBody(msgspec.Struct, frozen=True):
    """The error for a request whose chunks do not fit into one response."""

    error: str
    code: str
    chunks_so_far: int


@routes.add(
    "POST",
    "/sync/chunks",
    access=Audience.SYNC,
    request=ChunksRequest,
    errors=(OverloadedError,),
    parameters=(
        text_header("Accept", f"{FRAMES_TYPE} for frames."),
        ENCODING_PARAMETER,
        Parameter(
            CHUNKS_HEADER,
            {"enum": ["checked", _HELD_MODE, _OWN_MODE, _COMING_MODE]},
            "For framed responses only. `checked` verifies each chunk before it is sent. "
            "`held` also fetches nothing from other nodes. `own` neither fetches nor "
            "verifies. `coming` is like `own`, but a peer first waits for the chunks that "
            "this node is downloading.",
            "header",
        ),
        text_header(
            "Content-Type",
            f"{IDS_TYPE} for concatenated raw ids, or {WANTS_TYPE} for ids with delta bases.",
        ),
    ),
)
async def download_chunks(call: Call) -> Json[ChunksReply] | Response:
    """Download chunks by id."""
    permissions.require_login(call)
    wanted, bases = await _read_chunk_request(call)
    repository = call.node.repository
    names = list(dict.fromkeys(wanted.values()))
    allowed: Collection[bytes] = names
    if not call.caller.is_peer:
        # A delta reveals parts of its base, so the caller must be allowed to read that, too.
        known = {base for some in bases.values() for base in some}
        allowed = await call.node.files.chunk_access.filter_readable(
            call.caller.access, known.union(names)
        )
        bases = {name: [one for one in some if one in allowed] for name, some in bases.items()}
        allowed = allowed.intersection(names)
    elif not (peer_scope := scope_of_caller(call)).is_everything:
        # Bases need no check: a node may name any, and a delta has only bytes of allowed chunks.
        readable = await call.node.files.chunk_access.filter_readable(peer_scope.access, names)
        allowed = readable.union(
            (await call.node.files.chunk_access.system_only_chunks()).intersection(names)
        )
    if wants_frames(call.request):
        mode = call.request.headers.get(CHUNKS_HEADER, "")
        if mode == _COMING_MODE and call.caller.is_peer:
            await call.node.member.downloads.wait_for_arrival(allowed, MAX_CHUNK_WAIT_S)
        read = _select_reader(call.request, mode, repository, bases)
        limit = upload_limit_for(call)
        if limit is None and read is _read_stored_frames and len(allowed) == len(names):
            stored = await blocking.run(stored_chunks_response, call.node, names)
            if stored is not None:
                return stored
        frames = _stream_frames(
            call.node,
            names,
            allowed,
            read,
            is_held_only=mode in {_HELD_MODE, _OWN_MODE, _COMING_MODE},
        )
        return await framed_response(call.request, frames, limit)
    allowed_ids = set(allowed)
    pairs = [(text, name) for text, name in wanted.items() if name in allowed_ids]
    # A versionless peer requests all chunks at once, and would retry a rejection forever.
    is_bounded = not call.caller.is_peer
    if is_bounded and len(pairs) * projected_json_size(limits.MAX_CHUNK) > MAX_CHUNKS_JSON_BYTES:
        fitting = await blocking.run(_count_fitting_chunks, repository, pairs)
        if fitting < len(pairs):
            return _too_large_response(fitting)
    return StreamingResponse(
        _stream_json(call.node, pairs, call.caller), media_type="application/json"
    )


async def _read_chunk_request(call: Call) -> tuple[dict[str, bytes], DeltaBases]:
    """Read the request: chunk ids keyed by their text, and delta bases for some of them."""
    content_type = call.request.headers.get("content-type", "")
    read: Callable[[bytes], tuple[dict[str, bytes], DeltaBases]] = partial(_hex_ids, call)
    if content_type.startswith(WANTS_TYPE):
        read = _ids_with_delta_bases
    elif content_type.startswith(IDS_TYPE):
        read = _raw_ids
    if call.caller.is_peer:
        # Not counted in the memory budget, so that large uploads do not stop nodes from syncing.
        return await blocking.run(read, await call.bytes(limits.MAX_CHUNKS_BODY, lambda _: None))
    with call.new_reservation() as memory:
        return await blocking.run(read, await call.bytes(limits.MAX_CHUNKS_BODY, memory.reserve))


def _hex_ids(call: Call, body: bytes) -> tuple[dict[str, bytes], DeltaBases]:
    """Parse hex chunk ids, keyed by their text. Invalid ids count as unknown chunks."""
    hashes = call.parse(body, ChunksRequest).hashes
    _check_chunk_count(len(hashes))
    return {text: parse_hash(text) for text in hashes if _is_hex_chunk_id(text)}, {}


def _raw_ids(body: bytes) -> tuple[dict[str, bytes], DeltaBases]:
    _check_chunk_count(len(body) // HASH_SIZE)
    return {name.hex(): name for name in parse_ids(body)}, {}


def _ids_with_delta_bases(body: bytes) -> tuple[dict[str, bytes], DeltaBases]:
    _check_chunk_count(len(body) // HASH_SIZE)
    bases = parse_wants(body)
    return {name.hex(): name for name in bases}, bases


def _check_chunk_count(count: int) -> None:
    if count > limits.MAX_CHUNK_HASHES:
        raise BadRequestError(f"request at most {limits.MAX_CHUNK_HASHES} chunks at a time")


# In JSON


def _count_fitting_chunks(repository: Repository, pairs: Sequence[tuple[str, bytes]]) -> int:
    """Return how many of the leading chunks fit into one response."""
    remaining = MAX_CHUNKS_JSON_BYTES
    for at in range(0, len(pairs), _BATCH_MIN):
        part = pairs[at : at + _BATCH_MIN]
        sizes = {c.id: c.size for c in repository.stored_chunks([name for _, name in part])}
        for index, (_, name) in enumerate(part):
            remaining -= projected_json_size(sizes[name]) if name in sizes else 0
            if remaining < 0:
                return at + index
    return len(pairs)


def _too_large_response(fitting: int) -> Response:
    text = "the chunks do not fit into one response; request fewer at a time"
    body = ChunksTooLargeBody(text, TooLargeError.code, fitting)
    return json_response(body, TooLargeError.status)


async def _stream_json(
    node: Node, pairs: Sequence[tuple[str, bytes]], caller: Caller
) -> AsyncIterator[bytes]:
    yield b'{"chunks":['
    separator = b""
    sent = 0
    is_limited = await blocking.run(lambda: node.repository.placement.is_limited)
    step = _FETCH_BATCH_SIZE if is_limited else max(1, len(pairs))
    for some in batched(pairs, step):
        if is_limited:
            await node.member.content_fetcher.fetch_chunks([name for _, name in some])
        async for encoded in _read_in_batches(
            some, lambda part: _encode_batch(node.repository, part)
        ):
            if encoded:
                yield separator + b",".join(encoded)
                separator = b","
                sent += len(encoded)
    if sent < len(pairs) and caller.is_peer:
        await node.member.versionless.record_missing_chunks()
    yield b"]}"


def _encode_batch(repository: Repository, part: Sequence[tuple[str, bytes]]) -> list[bytes]:
    held = {c.id: c for c in repository.stored_chunks([name for _, name in part])}
    encoded = []
    for text, name in part:
        plain = _verified_bytes(repository, held[name]) if name in held else None
        if plain is not None:
            encoded.append(encode_json(ChunkData(text, bytes(plain), len(plain))))
    return encoded


def _verified_bytes(repository: Repository, chunk: StoredChunk) -> bytes | memoryview | None:
    """Return the checked bytes of a chunk; if it is damaged, log that and return None."""
    try:
        return unpack(chunk)
    except CorruptError as error:
        _log.error("chunk is damaged", chunk=chunk.id.hex(), error=error.message)
    with suppress(CorruptError):
        repository.plain_chunk(chunk.id)  # records the chunk as lost, so that it is fetched again
    return None


def _select_reader(
    request: Request, mode: str, repository: Repository, bases: DeltaBases
) -> _FrameReader:
    """Return the function that reads chunks in the requested form."""
    if requested_encoding(request) is not Encoding.ZSTD:
        return _read_plain_frames  # checks them, too
    if mode not in {"", _OWN_MODE, _COMING_MODE}:
        return _read_verified_frames
    if any(bases.values()):
        return partial(_read_delta_frames, DeltaEncoder(repository), bases)
    return _read_stored_frames


async def _stream_frames(
    node: Node,
    names: Sequence[bytes],
    allowed: Collection[bytes],
    read: _FrameReader,
    *,
    is_held_only: bool,
) -> AsyncIterator[bytes]:
    repository = node.repository
    missing: list[bytes] = []
    allowed_ids = names
    if len(allowed) < len(names):
        missing = [name for name in names if name not in allowed]
        allowed_ids = [name for name in names if name in allowed]
    absent: list[bytes] = []

    def read_joined(part: Sequence[bytes]) -> list[Buffer]:
        return [b"".join(read(repository, part, absent))]

    yield HEADER_FRAME
    try:
        async for (frames,) in _read_in_batches(allowed_ids, read_joined):
            yield bytes(frames)
        should_fetch = absent and not is_held_only
        lost = await blocking.run(_recoverable_chunks, repository, absent) if should_fetch else []
        lost_ids = set(lost)
        absent = [name for name in absent if name not in lost_ids]
        for at in range(0, len(lost), _FETCH_BATCH_SIZE):
            # Even if this fails for some chunks, others may have arrived.
            part, ahead = (
                lost[at : at + _FETCH_BATCH_SIZE],
                lost[at + _FETCH_BATCH_SIZE : at + 2 * _FETCH_BATCH_SIZE],
            )
            await node.member.content_fetcher.fetch_chunks(part, ahead)
            async for (frames,) in _read_in_batches(part, read_joined):
                yield bytes(frames)
    except AeorError as error:
        problem = {"error": error.message, "code": error.code}
        yield framing.encode(framing.Kind.ERROR, pack(problem))
        return
    missing += absent
    for batch in batched(missing, _MAX_IDS_PER_FRAME):
        payload = b"".join(batch)
        yield framing.encode(framing.Kind.MISSING, payload)
    yield END_FRAME


def _read_stored_frames(
    repository: Repository, part: Sequence[bytes], missing: list[bytes]
) -> list[Buffer]:
    found = compress_cloned(repository.store, repository.stored_chunks(part))
    if len(found) < len(part):
        held = {chunk.id for chunk in found}
        missing += [name for name in part if name not in held]
    return [part for chunk in found for part in chunk_frame_parts(chunk)]


def _read_delta_frames(
    encoder: DeltaEncoder,
    bases: DeltaBases,
    repository: Repository,
    part: Sequence[bytes],
    missing: list[bytes],
) -> list[Buffer]:
    """Read chunks as deltas where those are shorter, and as they are stored otherwise."""
    found = compress_cloned(repository.store, repository.stored_chunks(part))
    held = {chunk.id for chunk in found}
    missing += [name for name in part if name not in held]
    deltas = ((chunk, encoder.make(chunk, bases.get(chunk.id, ()))) for chunk in found)
    return [
        part
        for chunk, delta in deltas
        for part in (chunk_frame_parts(chunk) if delta is None else (encode_delta(delta),))
    ]


def _read_plain_frames(
    repository: Repository, part: Sequence[bytes], missing: list[bytes]
) -> list[Buffer]:
    held = {chunk.id: chunk for chunk in repository.stored_chunks(part)}
    frames: list[Buffer] = []
    for name in part:
        plain = _verified_bytes(repository, held[name]) if name in held else None
        if plain is None:
            missing.append(name)
        else:
            frames.append(framing.encode_chunk(name, framing.Codec.RAW, len(plain), plain))
    return frames


def _read_verified_frames(
    repository: Repository, part: Sequence[bytes], missing: list[bytes]
) -> list[Buffer]:
    """Check chunks, then read them as they are stored; damaged ones are missing."""
    for name in part:
        with suppress(LostChunkError):
            repository.plain_chunk(name)
    return _read_stored_frames(repository, part, missing)


def _recoverable_chunks(repository: Repository, names: Sequence[bytes]) -> list[bytes]:
    """Return the missing chunks that other nodes may have: lost here, or stored only there."""
    if repository.placement.may_lack_chunks:
        return list(names)
    return [name for name in names if repository.lost_chunks.is_lost(name)][:_MAX_RECOVERED_CHUNKS]


async def _read_in_batches[T](
    items: Sequence[T], read: Callable[[Sequence[T]], Sequence[Buffer]]
) -> AsyncIterator[Sequence[Buffer]]:
    """Read ``items`` in threads, about `_BATCH_BYTES` at a time."""
    at, count = 0, _BATCH_MIN
    while at < len(items):
        found = await blocking.run(read, items[at : at + count])
        yield found
        at += count
        size = sum(map(len, found))
        fitting = _BATCH_BYTES * count // size if size else _BATCH_MAX
        count = max(_BATCH_MIN, min(fitting, _BATCH_MAX))


def chunk_frame_parts(chunk: StoredChunk) -> tuple[Buffer, Buffer]:
    """Return the frame of a chunk in two parts: the head, and the bytes as stored."""
    codec = framing.Codec(chunk.codec)
    return framing.encode_chunk_head(chunk.id, codec, chunk.size, len(chunk.data)), chunk.data


class StoredFrames:
    """A `BodySource` that writes the frames of some chunks, and then END."""

    is_light = True

    def __init__(self, repository: Repository, ranges: Mapping[bytes, ChunkRange]) -> None:
        """Prepare to send the chunks in these ranges, in this order."""
        self._repository = repository
        self._ranges = ranges
        self._names = list(ranges)
        self._at = 0
        heads = len(ranges) * (framing.HEAD_SIZE + framing.CHUNK_HEAD_SIZE)
        # Bytes of all frames.
        self.length = sum(at.stored for at in ranges.values()) + heads + len(END_FRAME)
        self.is_ended = False

    def write_to(self, sink: ByteSink) -> None:
        """See `BodySource`."""
        wants_more = True
        while wants_more and not self.is_ended:
            if self._at == len(self._names):
                sink.write(END_FRAME)
                self.is_ended = True
            elif isinstance(sink, SocketWriter):
                wants_more = self._send_next(sink)
            else:
                wants_more = self._read_next(sink)

    def new_batch(self) -> BatchSink:
        """See `BodySource`."""
        return BatchSink(_MIN_READ_BYTES)

    def _send_next(self, sink: SocketWriter) -> bool:
        name = self._names[self._at]
        at = self._ranges[name]
        head = framing.encode_chunk_head(name, framing.Codec(at.codec), at.size, at.stored)
        sent = sink.send_file(head, at.file.descriptor, at.at, at.stored)
        rest = b""
        if sent < len(head) + at.stored:
            rest = b"".join(chunk_frame_parts(self._read_partly_sent(name, sent)))[sent:]
        self._at += 1
        return sink.write(rest)

    def _read_partly_sent(self, name: bytes, sent: int) -> StoredChunk:
        """Read a chunk after ``sent`` bytes of its frame have been sent."""
        try:
            return self._read_chunks([name])[0]
        except LostChunkError as error:
            if not sent:
                raise
            # After a `LostChunkError` the frame would be sent from its beginning.
            raise CorruptError(error.message) from error

    def _read_next(self, sink: ByteSink) -> bool:
        size, stop = 0, self._at
        while size < _MIN_READ_BYTES and stop < min(
            len(self._names), self._at + _MAX_CHUNKS_PER_READ
        ):
            size += self._ranges[self._names[stop]].stored
            stop += 1
        names = self._names[self._at : stop]
        parts = [part for chunk in self._read_chunks(names) for part in chunk_frame_parts(chunk)]
        self._at = stop
        return [sink.write(part) for part in parts][-1]

    def _read_chunks(self, names: Sequence[bytes]) -> list[StoredChunk]:
        """Read chunks from their current location.

        Raises:
            LostChunkError: A chunk was lost in the meantime.
            CorruptError: A chunk is no longer available in the form whose length was declared.
        """
        found = self._repository.stored_chunks(names)
        if len(found) < len(names):
            lost = set(names).difference(chunk.id for chunk in found)
            raise LostChunkError("a chunk was lost while it was being sent", lost)
        return list(map(self._in_declared_form, found))

    def _in_declared_form(self, chunk: StoredChunk) -> StoredChunk:
        """Return a chunk as it was stored at first. A plain clone may have replaced it since."""
        at = self._ranges[chunk.id]
        if (chunk.codec, chunk.size, len(chunk.data)) == (at.codec, at.size, at.stored):
            return chunk
        with suppress(OSError):
            data = files.read_at(at.file.descriptor, at.stored, at.at)
            if is_intact(earlier := StoredChunk(chunk.id, at.codec, at.size, data)):
                return earlier
        raise CorruptError("a chunk was rewritten while it was being sent")


def stored_chunks_response(node: Node, names: Sequence[bytes]) -> FileResponse | None:
    """Return a response sent directly from the store's files, or None if it cannot be.

    Blocking.
    """
    store = node.repository.store
    ranges = store.ranges(names)
    if len(ranges) < len(names):
        return None
    if store.has_clones and is_worth_compressing(ranges[name] for name in names):
        return None
    frames = StoredFrames(node.repository, {name: ranges[name] for name in names})
    first = frames.new_batch()
    first.write(HEADER_FRAME)
    if frames.length < MIB:
        frames.write_to(first)
    fields = [
        (b"content-type", FRAMES_TYPE.encode()),
        (b"content-length", b"%d" % (len(HEADER_FRAME) + frames.length)),
    ]
    return FileResponse(200, fields, first.unsent, None if frames.is_ended else frames, node)
