"""``/blobs/*``: resumable file uploads by chunk.

    GET   /blobs/config           the chunking parameters
    POST  /blobs/check            which chunks the node already has, or can read intact
    PUT   /blobs/chunks/{hash}    upload one chunk
    POST  /blobs/chunks           upload many chunks, in frames
    GET   /blobs/{hash}           download one chunk, or a file by its identity hash
    POST  /blobs/parts, recipes   build new chunks from old ones
    POST  /blobs/stretches        upload bytes for the node to chunk
    POST  /blobs/commit           commit files atomically from chunks: `api.commits`

A chunk is verified on arrival. It is durable when the response is sent or, with ``volatile``, when
it is committed. Garbage collection keeps a chunk for a day after it was last stored durably or
reported by a check, and for as long as a file references it.

A client that edits a file has overwritten the old bytes, so it cannot compute a delta locally. It
requests the *parts* of the old chunks, which are hashes of short pieces. It then sends *recipes*,
which describe how to build the new chunks from the old ones and some new bytes. Parts and recipes
together are about a hundredth of the size of the data. The node rejects a recipe that it cannot
follow or whose old chunks the client may not read. The client then uploads that chunk in full.

In a browser, chunking and hashing take many times longer than uploading. A browser therefore
uploads a large file in *stretches*, each starting where the chunks of the previous one end. These
chunks are retained like all others, even if the request is interrupted.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from starlette.responses import Response

from aeorsync.core.batches import batched
from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.chunks.signature import apply_delta, chunk_signature
from aeorsync.core.hashing import HASH_SIZE, chunk_id, parse_hash, parse_ids
from aeorsync.core.versions import Kind as EntryKind
from aeorsync.errors import (
    BadRangeError,
    BadRequestError,
    CorruptError,
    NotFoundError,
    OverloadedError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.api.bodies import media_types
from aeorsync.node.api.bodies.frames import (
    MAX_CHUNK_FRAME,
    ChunkReceiver,
    chunk_mismatch_error,
    framed_response,
    read_frames,
)
from aeorsync.node.api.bodies.streaming import with_recovery
from aeorsync.node.api.clones import can_clone
from aeorsync.node.api.files.downloads import FILE_HEADERS, TYPE_HEADER, get_version
from aeorsync.node.api.files.uploads import (
    PIECE_SIZE,
    UPLOAD_MEMORY_BYTES,
    UploadBody,
    reject_unsupported_body,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.etag_headers import RANGE_HEADERS, READ_CONDITIONS
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.sync.chunks import END_FRAME, HEADER_FRAME
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Parameter,
    Routes,
    flag_parameter,
    integer_header,
    json_response,
    text_header,
    text_parameter,
)
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.storage.content.assembly import Taken
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.checking import find_damaged_chunks, quarantine_indexed
from aeorsync.node.storage.store.compression import PLAIN, compress_chunk, unpack
from aeorsync.runtime import blocking, machine
from aeorsync.wire import framing, limits
from aeorsync.wire.blobs import (
    CHUNK_PREFIX,
    HASH_ALGORITHM,
    MAX_CHECKED_HASHES,
    BatchReply,
    CheckReply,
    CheckRequest,
    ConfigReply,
    StoredReply,
)
from aeorsync.wire.deltas import (
    MAX_PARTS_REQUEST_IDS,
    Delta,
    RecipesReply,
    encode_parts,
    parse_recipe,
)
from aeorsync.wire.framing import Kind
from aeorsync.wire.headers import REMAINING_BYTES_HEADER
from aeorsync.wire.limits import MIB
from aeorsync.wire.protocol import PROTOCOL
from aeorsync.wire.sync import CHUNKS_HEADER, FRAMES_TYPE, IDS_TYPE

_PREDECESSOR_WAIT_S: Final = 0.05
_MIN_WAITING_BYTES: Final = 4 << 20
"""Only larger uploads wait, once, for the chunks before theirs. A slow line has smaller ones."""
_MAX_SIZE_DIGITS = 18
FRAMES_CONTENT_TYPE = text_header("Content-Type", f"{FRAMES_TYPE} for frames.")
_CHUNKS_PER_CALL: Final = 16
"""Number of chunks that are built or described in one thread call."""
MAX_STRETCH_BYTES: Final = 64 * MIB

routes = Routes()


@routes.add("GET", "/blobs/config", access=Audience.USER)
async def get_chunking_config(call: Call) -> Json[ConfigReply]:
    """Get the cluster id and the chunking parameters."""
    node = call.node
    return json_response(
        ConfigReply(
            HASH_ALGORITHM,
            limits.MAX_CHUNK,
            CHUNK_PREFIX,
            protocol=PROTOCOL,
            cluster=node.cluster,
            formerly=node.previous_fingerprints,
            node_id=node.member.node_id,
            max_file_size=limits.MAX_FILE,
            clones=await blocking.run(can_clone, node),
            machine=machine.machine_name(),
        )
    )


@routes.add(
    "POST",
    "/blobs/check",
    access=Audience.USER,
    request=CheckRequest,
    media=(IDS_TYPE,),
    parameters=(
        text_header("Content-Type", f"{IDS_TYPE} for concatenated raw ids."),
        Parameter(
            CHUNKS_HEADER,
            {"enum": ["checked"]},
            f"For JSON only. Makes the node read each of up to {MAX_CHECKED_HASHES} chunks.",
            "header",
        ),
    ),
    errors=(OverloadedError,),
)
async def check_chunks(call: Call) -> Json[CheckReply] | Response:
    """Check which chunks the node already has.

    Those chunks are retained for a day.
    """
    permissions.require_login(call)
    with call.new_reservation() as memory:
        body = await call.bytes(limits.MAX_BLOBS_JSON, memory.reserve)
        if call.request.headers.get("content-type", "").startswith(IDS_TYPE):
            memory.reserve(2 * len(body))  # each parsed id is a separate object
            ids = list(dict.fromkeys(await blocking.run(parse_ids, body)))
            held = await _pin_chunks(call, set(ids))
            needed = b"".join(name for name in ids if name not in held)
            return Response(needed, media_type=IDS_TYPE)
        memory.reserve_for_json(body)
        names = await blocking.run(_requested_hashes, call, body)
        must_read = call.request.headers.get(CHUNKS_HEADER) == "checked"
        if must_read and len(names) > MAX_CHECKED_HASHES:
            raise BadRequestError(f"the node reads at most {MAX_CHECKED_HASHES} chunks at a time")
        held = await _pin_chunks(call, set(names.values()))
        if must_read:
            store = call.node.repository.store
            damaged = await blocking.run(find_damaged_chunks, store, held)
            await blocking.run(quarantine_indexed, store, damaged)
            held -= damaged
        have = [text for text, name in names.items() if name in held]
        lacking = [text for text, name in names.items() if name not in held]
        return json_response(CheckReply(have, lacking, must_read or msgspec.UNSET))


def _requested_hashes(call: Call, body: bytes) -> dict[str, bytes]:
    return {text: parse_hash(text) for text in call.parse(body, CheckRequest).hashes}


async def _pin_chunks(call: Call, wanted: set[bytes]) -> set[bytes]:
    """Pin the stored chunks that the caller may use for a day, and return them."""
    node, caller = call.node, call.caller
    usable = await node.files.chunk_access.filter_committable(caller.owner, caller.access, wanted)
    return usable - await blocking.run(node.repository.pin_chunks, usable)


@routes.add(
    "PUT",
    "/blobs/chunks/{hash}",
    access=Audience.USER,
    status=201,
    extra_statuses=(200,),
    takes_bytes=True,
)
async def put_chunk(call: Call) -> Json[StoredReply]:
    """Upload one chunk."""
    permissions.require_writer(call)
    name = parse_hash(call.request.path_params["hash"])
    data = await _read_chunk_body(call)
    chunk = StoredChunk(name, 0, len(data), data)
    result = await blocking.run(_store_chunk, call, chunk)
    before = await call.node.files.chunk_access.record_uploads(
        call.caller.owner, call.caller.access, [name]
    )
    # A caller with rules must not learn which chunks others have uploaded.
    is_new = result.created if call.caller.access.is_unrestricted else not before
    if is_new:
        return json_response(StoredReply("created", name.hex()), 201)
    return json_response(StoredReply("exists", name.hex()))


async def _read_chunk_body(call: Call) -> bytes:
    try:
        return await call.bytes(limits.MAX_CHUNK)
    except TooLargeError as error:
        text = call.request.headers.get("content-length", "")
        too_large = BadRequestError(f"a chunk may have at most {limits.MAX_CHUNK} bytes")
        too_large.details["max"] = limits.MAX_CHUNK
        too_large.details["got"] = int(text) if text.isdecimal() else limits.MAX_CHUNK + 1
        raise too_large from error


def _store_chunk(call: Call, chunk: StoredChunk) -> Taken:
    repository = call.node.repository
    try:
        result = repository.verify_and_store_chunks([chunk])
    except CorruptError as error:
        raise chunk_mismatch_error(chunk, error) from error
    repository.flush()
    return result


@routes.add(
    "POST",
    "/blobs/chunks",
    access=Audience.USER,
    errors=(OverloadedError,),
    parameters=(
        FRAMES_CONTENT_TYPE,
        flag_parameter("volatile", "Respond before the chunks are durable."),
        text_parameter("after", "The preceding chunk of the file, or 64 zeros at its start."),
        integer_header(REMAINING_BYTES_HEADER, "Bytes that are about to be sent."),
    ),
    takes_bytes=True,
)
async def put_chunks(call: Call) -> Json[BatchReply]:
    """Upload multiple chunks."""
    permissions.require_writer(call)
    query = call.query
    announced = call.request.headers.get(REMAINING_BYTES_HEADER, "")
    if announced.isdecimal() and len(announced) <= _MAX_SIZE_DIGITS:
        await blocking.run(call.node.repository.store.disk_space.require, int(announced))
    # Another process may get the request that commits them.
    flushes = not query.flag("volatile") or call.node.repository.store.is_shared
    after = b""
    with suppress(BadRequestError):  # it is only a hint
        after = parse_hash(query.text("after") or "")
    is_large = int(call.request.headers.get("content-length", 0)) > _MIN_WAITING_BYTES
    wait_s = _PREDECESSOR_WAIT_S if is_large else 0

    def hash_on_arrival(chunks: Sequence[StoredChunk], taken: Taken) -> None:
        nonlocal after, wait_s
        if after:
            call.node.files.arrival_hashes.add(call.caller.owner, after, chunks, taken, wait_s)
            after, wait_s = chunks[-1].id, 0

    with call.new_reservation() as memory:
        async with ChunkReceiver(call, memory, hash_on_arrival, flushes=flushes) as receiver:
            is_first = True
            async for frames in read_frames(call, memory, MAX_CHUNK_FRAME):
                if is_first and frames[0].kind is not Kind.HEADER:
                    raise BadRequestError("the chunk upload does not begin with a header frame")
                await receiver.add_frames(frames[1:] if is_first else frames)
                is_first = False
        return json_response(BatchReply(receiver.created, receiver.exists))


@routes.add(
    "GET",
    "/blobs/{hash}",
    access=Audience.USER,
    errors=(NotFoundError, PreconditionError, BadRangeError),
    parameters=(*READ_CONDITIONS, *RANGE_HEADERS),
    media=("*/*",),
    extra_statuses=(206, 304),
    response_headers=(
        *(header for header in FILE_HEADERS if header is not TYPE_HEADER),
        Parameter(
            TYPE_HEADER.name, {"enum": ["2"]}, "`2` for a file. Absent for a chunk.", "header"
        ),
        text_header("X-AeorDB-Hash", "The requested hash."),
    ),
)
async def download_by_hash(call: Call) -> Response:
    """Download a chunk, or a file by its identity hash."""
    name = parse_hash(call.request.path_params["hash"])
    node, access = call.node, call.caller.access
    headers = {"X-AeorDB-Hash": name.hex(), "X-Content-Type-Options": "nosniff"}
    is_readable = bool(await node.files.chunk_access.filter_readable(access, [name]))
    if is_readable and await blocking.run(_may_exist_in_cluster, node, name):
        with suppress(LostChunkError):
            data = await with_recovery(node, node.repository.plain_chunk, name)
            return Response(bytes(data), headers=headers, media_type=media_types.UNKNOWN)
    found = await node.files.chunk_access.find_file(access, name)
    if found is None:
        raise NotFoundError(f"there is no chunk or file with hash {name.hex()}")
    path, version = found
    response = await get_version(call, path, version.id)
    response.raw_headers[:] = [
        *(field for field in response.raw_headers if field[0] != b"x-aeordb-type"),
        (b"x-aeordb-type", b"%d" % EntryKind.FILE),
        (b"x-aeordb-hash", name.hex().encode()),
    ]
    return response


def _may_exist_in_cluster(node: Node, name: bytes) -> bool:
    repository = node.repository
    is_elsewhere = repository.placement.may_lack_chunks
    return (
        is_elsewhere
        or repository.lost_chunks.is_lost(name)
        or not repository.missing_chunks([name])
    )


# Parts and recipes


@routes.add(
    "POST",
    "/blobs/parts",
    access=Audience.USER,
    errors=(OverloadedError,),
    parameters=(text_header("Content-Type", f"{IDS_TYPE}: concatenated raw ids."),),
    takes_bytes=True,
    media=(FRAMES_TYPE,),
)
async def get_chunk_signatures(call: Call) -> Response:
    """Get the hashes of the parts of chunks, for computing deltas."""
    permissions.require_login(call)
    with call.new_reservation() as memory:
        body = await call.bytes(MAX_PARTS_REQUEST_IDS * HASH_SIZE, memory.reserve)
    names = parse_ids(body)
    allowed = await call.node.files.chunk_access.filter_readable(call.caller.access, names)
    shown = [name for name in dict.fromkeys(names) if name in allowed]
    return await framed_response(call.request, _stream_signatures(call.node.repository, shown))


async def _stream_signatures(
    repository: Repository, names: Sequence[bytes]
) -> AsyncIterator[bytes]:
    yield HEADER_FRAME
    for batch in batched(names, _CHUNKS_PER_CALL):
        yield await blocking.run(_encode_signatures, repository, batch)
    yield END_FRAME


def _encode_signatures(repository: Repository, names: Sequence[bytes]) -> bytes:
    found = read_plain_chunks(repository, names)
    return b"".join(encode_parts(name, chunk_signature(data)) for name, data in found.items())


def read_plain_chunks(
    repository: Repository, names: Sequence[bytes]
) -> dict[bytes, bytes | memoryview]:
    """Return the data of the chunks that are stored locally and intact. Blocking."""
    found = {}
    for chunk in repository.stored_chunks(names):
        try:
            found[chunk.id] = unpack(chunk)
        except CorruptError:
            repository.chunk_source.quarantine([chunk.id])
    return found


@routes.add(
    "POST",
    "/blobs/recipes",
    access=Audience.USER,
    errors=(OverloadedError,),
    parameters=(text_header("Content-Type", f"{FRAMES_TYPE}: frames."),),
    takes_bytes=True,
)
async def apply_recipes(call: Call) -> Json[RecipesReply]:
    """Build new chunks from stored chunks and recipes."""
    permissions.require_writer(call)
    with call.new_reservation() as memory:
        body = await call.bytes(limits.MAX_RECIPES, memory.reserve)
        wanted = await blocking.run(_read_recipes, body)
        bases = {base for recipe in wanted for base in recipe.bases}
        allowed = await call.node.files.chunk_access.filter_readable(call.caller.access, bases)
        refused: list[str] = []
        async with ChunkReceiver(call, memory) as receiver:
            for group in batched(wanted, _CHUNKS_PER_CALL):
                permitted = [one for one in group if allowed.issuperset(one.bases)]
                built = await blocking.run(_build_chunks, call.node.repository, permitted)
                await receiver.add_chunks(list(built.values()))
                refused += [one.id.hex() for one in group if one.id not in built]
        return json_response(RecipesReply(receiver.created + receiver.exists, refused))


def _read_recipes(body: bytes) -> list[Delta]:
    decoder = framing.Decoder()
    frames = decoder.feed(body)
    decoder.finish()
    if frames[0].kind is not Kind.HEADER:
        raise BadRequestError("the recipe upload does not begin with a header frame")
    if any(frame.kind is not Kind.RECIPE for frame in frames[1:-1]):
        raise BadRequestError("the body contains a frame that is not a recipe")
    return [parse_recipe(frame.payload) for frame in frames[1:-1]]


def _build_chunks(repository: Repository, wanted: Sequence[Delta]) -> dict[bytes, StoredChunk]:
    """Build chunks from recipes and return them by id, omitting those that fail."""
    found = {}
    for recipe in wanted:
        plain = read_plain_chunks(repository, recipe.bases)
        if len(plain) < len(set(recipe.bases)):
            continue
        try:
            old = b"".join(plain[base] for base in recipe.bases)
            data = apply_delta(recipe.stored, old, recipe.size)
        except BadRequestError:
            continue
        if chunk_id(data) == recipe.id:
            found[recipe.id] = compress_chunk(recipe.id, data)
    return found


# Stretches


class StretchReply(msgspec.Struct, frozen=True):
    """The complete chunks at the start of an uploaded stretch of a file.

    Attributes:
        chunks: The chunk hashes, in order.
        size: Total size of the chunks. The next stretch starts at this offset.
    """

    chunks: list[str]
    size: int


@routes.add(
    "POST",
    "/blobs/stretches",
    access=Audience.USER,
    errors=(OverloadedError, TooLargeError, MediaTypeError),
    parameters=(flag_parameter("last", "Whether this is the last part of the file."),),
    takes_bytes=True,
)
async def put_stretch(call: Call) -> Json[StretchReply]:
    """Upload up to 64 MiB of a file for the node to split into chunks and store."""
    permissions.require_writer(call)
    is_last = call.query.flag("last")
    headers = call.headers()
    reject_unsupported_body(headers)
    body, memory, chunker = UploadBody(call, headers), call.memory, Chunker()
    _check_stretch_size(body.size)
    await blocking.run(call.node.repository.store.disk_space.require, body.size)
    memory.reserve(UPLOAD_MEMORY_BYTES)
    names: list[str] = []
    size = 0
    async with ChunkReceiver(call, memory) as receiver:
        while not body.is_ended:
            piece = await body.read_head(PIECE_SIZE)
            chunks = await blocking.run(_cut_chunks, chunker, piece, is_last and body.is_ended)
            memory.release(len(piece))
            size += sum(len(chunk.data) for chunk in chunks)
            _check_stretch_size(size)
            names += [chunk.id.hex() for chunk in chunks]
            await receiver.add_chunks(chunks)
    return json_response(StretchReply(names, size))


def _check_stretch_size(size: int) -> None:
    if size > MAX_STRETCH_BYTES:
        raise TooLargeError(
            f"a stretch may have at most {MAX_STRETCH_BYTES} bytes; send the file in smaller parts"
        )


def _cut_chunks(chunker: Chunker, piece: bytes, is_end: bool) -> list[StoredChunk]:  # noqa: FBT001
    """Feed bytes to the chunker and return the chunks that they complete. Blocking."""
    parts: list[bytes | memoryview] = [*chunker.feed(piece)]
    if is_end:
        parts.append(chunker.finish())
    return [StoredChunk(chunk_id(part), PLAIN, len(part), part) for part in parts if part]
