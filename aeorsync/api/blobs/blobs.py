"""``/blobs/*``: uploads files by chunks, so that an interrupted upload goes on where it ended.

    GET   /blobs/config           how chunks are named
    POST  /blobs/check            which chunks need not be sent
    PUT   /blobs/chunks/{hash}    one chunk
    POST  /blobs/chunks           many, in frames
    POST  /blobs/stretches        bytes that the node cuts itself: `api.blobs.stretches`
    POST  /blobs/commit           files of chunks, in one step: `api.blobs.commits`
    GET   /blobs/{hash}           one chunk, or a file by its identity

A chunk is checked on arrival. It is durable when the answer is sent or, with ``volatile``, when it
is committed. Garbage collection leaves a chunk for a day after it was last stored durably or
reported by a check, and for as long as a file needs it.
"""

from contextlib import suppress

from starlette.responses import Response

from aeorsync.api.bodies import media_types
from aeorsync.api.bodies.frames import (
    CHUNK_FRAME,
    ChunkReceiver,
    mismatch,
    read_bytes,
    read_frames,
)
from aeorsync.api.bodies.sending import with_recovery
from aeorsync.api.files.downloads import FILE_FIELDS, get_version
from aeorsync.api.request import permissions
from aeorsync.api.request.etag_headers import PART, READ_CONDITIONS
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Access, Call, Json, Parameter, Routes, answer
from aeorsync.core.hashing import parse_hash, parse_ids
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
from aeorsync.runtime import bridge
from aeorsync.storage.content.assembly import Taken
from aeorsync.storage.content.files import LostChunkError
from aeorsync.storage.store.base import StoredChunk
from aeorsync.wire import limits
from aeorsync.wire.blobs import (
    CHUNK_PREFIX,
    HASH_ALGORITHM,
    BatchReply,
    CheckReply,
    CheckRequest,
    ConfigReply,
    StoredReply,
)
from aeorsync.wire.framing import Kind
from aeorsync.wire.headers import COMING
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE

_DIGITS = 18
FRAMES = Parameter("Content-Type", {"type": "string"}, f"{FRAMES_TYPE} for frames.", "header")

routes = Routes()


@routes.add("GET", "/blobs/config", access=Access.USER)
async def config(call: Call) -> Json[ConfigReply]:
    """Tell which cluster this is, and how chunks are named."""
    return answer(
        ConfigReply(
            HASH_ALGORITHM,
            limits.MAX_CHUNK,
            CHUNK_PREFIX,
            deltas=True,
            packed=True,
            cluster=call.node.cluster,
            formerly=call.node.formerly,
            remembers=True,
        )
    )


@routes.add(
    "POST",
    "/blobs/check",
    access=Access.USER,
    request=CheckRequest,
    media=(IDS_TYPE,),
    parameters=(
        Parameter("Content-Type", {"type": "string"}, f"{IDS_TYPE} for joined raw ids.", "header"),
    ),
    errors=(OverloadedError,),
)
async def check(call: Call) -> Json[CheckReply] | Response:
    """Tell which chunks need not be sent.

    Those stay for a day.
    """
    permissions.require_login(call)
    caller, node = call.caller, call.node
    with node.limits.budget.share(caller.payer) as share:
        body = await read_bytes(call, share, limits.MAX_BLOBS_JSON)
        if call.request.headers.get("content-type", "").startswith(IDS_TYPE):
            share.take(2 * len(body))  # each is an object of its own once it is read
            ids = list(dict.fromkeys(await bridge.run(parse_ids, body)))
            held = await _hold(call, set(ids))
            needed = b"".join(name for name in ids if name not in held)
            return Response(needed, media_type=IDS_TYPE)
        share.take_parsed(body)
        names = await bridge.run(_names, call, body)
        held = await _hold(call, set(names.values()))
        have = [text for text, name in names.items() if name in held]
        return answer(CheckReply(have, [text for text, name in names.items() if name not in held]))


def _names(call: Call, body: bytes) -> dict[str, bytes]:
    return {text: parse_hash(text) for text in call.parse(body, CheckRequest).hashes}


async def _hold(call: Call, wanted: set[bytes]) -> set[bytes]:
    """Pin for a day the chunks that are here and that the caller may use, and return them."""
    node, caller = call.node, call.caller
    usable = await node.files.grants.usable(caller.owner, caller.access, wanted)
    return usable - await bridge.run(node.repository.pin, usable)


@routes.add(
    "PUT", "/blobs/chunks/{hash}", access=Access.USER, status=201, also=(200,), takes_bytes=True
)
async def put_chunk(call: Call) -> Json[StoredReply]:
    """Store one chunk."""
    permissions.require_writer(call)
    name = parse_hash(call.request.path_params["hash"])
    data = await _small_body(call)
    chunk = StoredChunk(name, 0, len(data), data)
    taken = await bridge.run(_store, call, chunk)
    before = await call.node.files.grants.note(call.caller.owner, call.caller.access, [name])
    # A caller with rules must not learn which chunks others have uploaded.
    is_new = taken.created if call.caller.access.is_everything else not before
    if is_new:
        return answer(StoredReply("created", name.hex()), 201)
    return answer(StoredReply("exists", name.hex()))


async def _small_body(call: Call) -> bytes:
    try:
        return await call.bytes(limits.MAX_CHUNK)
    except TooLargeError as error:
        text = call.request.headers.get("content-length", "")
        refusal = BadRequestError(f"a chunk has at most {limits.MAX_CHUNK} bytes")
        refusal.details["max"] = limits.MAX_CHUNK
        refusal.details["got"] = int(text) if text.isdecimal() else limits.MAX_CHUNK + 1
        raise refusal from error


def _store(call: Call, chunk: StoredChunk) -> Taken:
    repository = call.node.repository
    try:
        taken = repository.take_in([chunk])
    except CorruptError as error:
        raise mismatch(chunk, error) from error
    repository.flush()
    return taken


@routes.add(
    "POST",
    "/blobs/chunks",
    access=Access.USER,
    errors=(OverloadedError,),
    parameters=(
        FRAMES,
        Parameter("volatile", {"type": "boolean"}, "Answer before they are durable."),
        Parameter("after", {"type": "string"}, "Has no effect; older clients send it."),
        Parameter(COMING, {"type": "integer"}, "Bytes that are about to be sent.", "header"),
    ),
    takes_bytes=True,
)
async def put_chunks(call: Call) -> Json[BatchReply]:
    """Store many chunks."""
    permissions.require_writer(call)
    query = Query(call.request.scope["query_string"])
    coming = call.request.headers.get(COMING, "")
    if coming.isdecimal() and len(coming) <= _DIGITS:
        await bridge.run(call.node.repository.store.room.require, int(coming))
    # Another process may get the request that commits them.
    flushes = not query.flag("volatile") or call.node.repository.store.is_shared
    with call.node.limits.budget.share(call.caller.payer) as share:
        async with ChunkReceiver(call, share, flushes=flushes) as intake:
            is_first = True
            async for frames in read_frames(call, share, CHUNK_FRAME):
                if is_first and frames[0].kind is not Kind.HEADER:
                    raise BadRequestError("the chunks have no header")
                await intake.take(frames[1:] if is_first else frames)
                is_first = False
        return answer(BatchReply(intake.created, intake.exists))


@routes.add(
    "GET",
    "/blobs/{hash}",
    access=Access.USER,
    errors=(NotFoundError, PreconditionError, BadRangeError),
    parameters=(*READ_CONDITIONS, *PART),
    media=("*/*",),
    also=(206, 304),
    tells=(*FILE_FIELDS, Parameter("X-AeorDB-Hash", {"type": "string"}, "As asked.", "header")),
)
async def get(call: Call) -> Response:
    """Read a chunk, or a file by its identity."""
    name = parse_hash(call.request.path_params["hash"])
    node, access = call.node, call.caller.access
    headers = {"X-AeorDB-Hash": name.hex(), "X-Content-Type-Options": "nosniff"}
    is_shown = bool(await node.files.grants.readable(access, [name]))
    if is_shown and await bridge.run(_should_be_here, node, name):
        with suppress(LostChunkError):
            data = await with_recovery(node, node.repository.plain_chunk, name)
            return Response(bytes(data), headers=headers, media_type=media_types.UNKNOWN)
    found = await node.files.grants.find_file(access, name)
    if found is None:
        raise NotFoundError(f"there is no chunk and no file {name.hex()}")
    path, version = found
    response = await get_version(call, path, version.id)
    response.raw_headers[:] = [
        *(field for field in response.raw_headers if field[0] != b"x-aeordb-type"),
        (b"x-aeordb-type", b"%d" % EntryKind.FILE),
        (b"x-aeordb-hash", name.hex().encode()),
    ]
    return response


def _should_be_here(node: Node, name: bytes) -> bool:
    repository = node.repository
    is_elsewhere = repository.placement.is_limited
    return is_elsewhere or repository.damage.is_lost(name) or not repository.missing([name])
