"""``/blobs/parts`` and ``/blobs/recipes``: make new chunks from old ones that the node has.

A client that edits a file has overwritten the old bytes, so it cannot compute a delta itself:

1. The client asks for the parts of the old chunks, which are hashes of short pieces.
2. It sends recipes: how to make the new chunks from the old ones and some new bytes. Parts and
   recipes together have about a hundredth of the bytes of the chunks.
3. The node makes and stores the chunks. It refuses each one that it cannot make, or whose old
   chunks the client may not read; the client sends those whole.
"""

from collections.abc import AsyncIterator, Sequence
from typing import Final

from starlette.responses import Response

from aeorsync.api.bodies.frames import ChunkReceiver, framed, read_bytes
from aeorsync.api.request import permissions
from aeorsync.api.web.endpoint import Access, Call, Json, Parameter, Routes, answer
from aeorsync.core.chunks.signature import describe, follow_steps
from aeorsync.core.hashing import HASH_SIZE, chunk_id, parse_ids
from aeorsync.errors import BadRequestError, CorruptError, OverloadedError
from aeorsync.runtime import bridge
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.compression import pack, unpack
from aeorsync.wire import framing, limits
from aeorsync.wire.deltas import MAX_DESCRIBED, Delta, RecipesReply, encode_parts, parse_recipe
from aeorsync.wire.framing import Codec, Frame, Kind
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from aeorsync.wire.sync import pack as pack_map

_GROUP: Final = 16
"""Chunks that are made, or described, in one call of a thread."""

routes = Routes()


@routes.add(
    "POST",
    "/blobs/parts",
    access=Access.USER,
    errors=(OverloadedError,),
    parameters=(
        Parameter("Content-Type", {"type": "string"}, f"{IDS_TYPE}: joined raw ids.", "header"),
    ),
    takes_bytes=True,
    media=(FRAMES_TYPE,),
)
async def parts(call: Call) -> Response:
    """Tell what chunks are made of."""
    permissions.require_login(call)
    with call.node.limits.budget.share(call.caller.payer) as share:
        body = await read_bytes(call, share, MAX_DESCRIBED * HASH_SIZE)
    names = parse_ids(body)
    allowed = await call.node.files.grants.readable(call.caller.access, names)
    shown = [name for name in dict.fromkeys(names) if name in allowed]
    return await framed(call.request, _parts(call.node.repository, shown))


async def _parts(repository: Repository, names: Sequence[bytes]) -> AsyncIterator[bytes]:
    yield framing.encode(Kind.HEADER, pack_map({}))
    for at in range(0, len(names), _GROUP):
        yield await bridge.run(_describe, repository, names[at : at + _GROUP])
    yield framing.encode(Kind.END, pack_map({}))


def _describe(repository: Repository, names: Sequence[bytes]) -> bytes:
    found = _plain(repository, names)
    return b"".join(encode_parts(name, describe(data)) for name, data in found.items())


def _plain(repository: Repository, names: Sequence[bytes]) -> dict[bytes, bytes | memoryview]:
    found: dict[bytes, bytes | memoryview] = {}
    for chunk in repository.stored_chunks(names):
        try:
            found[chunk.id] = unpack(chunk)
        except CorruptError:
            continue  # the next read of a file with this chunk fetches it again
    return found


@routes.add(
    "POST",
    "/blobs/recipes",
    access=Access.USER,
    errors=(OverloadedError,),
    parameters=(
        Parameter("Content-Type", {"type": "string"}, f"{FRAMES_TYPE}: frames.", "header"),
    ),
    takes_bytes=True,
)
async def recipes(call: Call) -> Json[RecipesReply]:
    """Make chunks of those that are here."""
    permissions.require_writer(call)
    with call.node.limits.budget.share(call.caller.payer) as share:
        body = await read_bytes(call, share, limits.MAX_RECIPES)
        wanted = await bridge.run(_read, body)
        bases = {base for recipe in wanted for base in recipe.bases}
        allowed = await call.node.files.grants.readable(call.caller.access, bases)
        refused: list[str] = []
        async with ChunkReceiver(call, share) as intake:
            for at in range(0, len(wanted), _GROUP):
                group = wanted[at : at + _GROUP]
                fair = [one for one in group if allowed.issuperset(one.bases)]
                made = await bridge.run(_make, call.node.repository, fair)
                await intake.take(list(made.values()))
                refused += [one.id.hex() for one in group if one.id not in made]
        return answer(RecipesReply(intake.created + intake.exists, refused))


def _read(body: bytes) -> list[Delta]:
    decoder = framing.Decoder()
    frames = decoder.feed(body)
    decoder.finish()
    if frames[0].kind is not Kind.HEADER:
        raise BadRequestError("the recipes have no header")
    if any(frame.kind is not Kind.RECIPE for frame in frames[1:-1]):
        raise BadRequestError("a frame does not belong among recipes")
    return [parse_recipe(frame.payload) for frame in frames[1:-1]]


def _make(repository: Repository, wanted: Sequence[Delta]) -> dict[bytes, Frame]:
    """Make chunks, and return them as CHUNK frames by id, without those that cannot be made."""
    found: dict[bytes, Frame] = {}
    for recipe in wanted:
        plain = _plain(repository, recipe.bases)
        if len(plain) < len(set(recipe.bases)):
            continue
        try:
            old = b"".join(plain[base] for base in recipe.bases)
            data = follow_steps(recipe.stored, old, recipe.size)
        except BadRequestError:
            continue
        if chunk_id(data) == recipe.id:
            chunk = pack(recipe.id, data)
            codec = Codec(chunk.codec)
            frame = framing.encode_chunk(chunk.id, codec, chunk.size, bytes(chunk.data))
            found[recipe.id] = Frame(Kind.CHUNK, frame[framing.HEAD_SIZE :])
    return found
