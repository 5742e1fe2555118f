"""Encodes and decodes deltas, which build a new chunk from old chunks. Sans-I/O.

*Downloads.* The receiver has the old chunks. It requests a chunk and lists its delta bases, which
are probably similar chunks that it has. The sender sends the whole chunk or a delta, whichever is
shorter. A delta applies to the concatenation of the bases, in the order of its frame.

    wants     (bases u8 ‖ id 32 ‖ base id 32 ...)...        body of ``POST /sync/chunks``
    DELTA     id 32 ‖ size u32 ‖ bases u8 ‖ base id 32 ... ‖ zstd frame

*Uploads.* The client has overwritten the old chunks, but the server has them. The client requests
their parts (`core.chunks.signature`), and sends recipes for the new chunks.

    POST /blobs/parts      concatenated ids                 response: HEADER {}, PARTS..., END {}
    POST /blobs/recipes    HEADER {}, RECIPE..., END {}     response: the ids that were refused

    PARTS     id 32 ‖ (size u16 ‖ mark 8)...
    RECIPE    id 32 ‖ size u32 ‖ bases u8 ‖ base id 32 ... ‖ steps

In both cases the result is verified against its id like any chunk, so a bad delta costs time but
never produces a wrong chunk. Parsers raise BadRequestError for input that is truncated or exceeds
a limit.
"""

import struct
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from aeorsync.core.chunks.delta_bases import MAX_BASES, ReplacedChunks
from aeorsync.core.chunks.signature import check_signature
from aeorsync.core.hashing import HASH_SIZE, parse_ids
from aeorsync.errors import BadRequestError
from aeorsync.wire import framing
from aeorsync.wire.limits import MAX_CHUNK

WANTS_TYPE: Final = "application/vnd.aeorsync.wants"
_HEAD: Final = struct.Struct(">32sIB")

DeltaBases = Mapping[bytes, Sequence[bytes]]
"""The delta bases that the receiver has, by the id of the requested chunk."""


class Delta(NamedTuple):
    """A delta or a recipe for one chunk; this module does not check its id."""

    id: bytes  # claimed id of the chunk
    size: int  # claimed bytes of the chunk, at most `MAX_CHUNK`
    bases: tuple[bytes, ...]  # ids of the old chunks, 1 to `MAX_BASES`
    stored: bytes  # the zstd frame, or the steps of a recipe, at most `MAX_CHUNK` bytes


def encode_wants(ids: Sequence[bytes], bases: DeltaBases) -> bytes:
    """Return the body that requests chunks, with delta bases for some of them."""
    parts: list[bytes] = []
    for name in ids:
        known = tuple(bases.get(name, ()))[:MAX_BASES]
        parts += (bytes((len(known),)), name, *known)
    return b"".join(parts)


def parse_wants(body: bytes) -> ReplacedChunks:
    """Return the chunks that a body requests, each with its delta bases."""
    wants: ReplacedChunks = {}
    at = 0
    while at < len(body):
        count = body[at]
        stop = at + 1 + HASH_SIZE * (1 + count)
        if count > MAX_BASES or stop > len(body):
            raise BadRequestError("the body is not a valid list of requested chunks")
        name, *bases = parse_ids(body[at + 1 : stop])
        wants[name] = tuple(bases)
        at = stop
    return wants


def encode_delta(delta: Delta) -> bytes:
    """Return one DELTA frame."""
    return framing.encode(framing.Kind.DELTA, delta_payload(delta))


def delta_payload(delta: Delta) -> bytes:
    """Return the payload of the frame for a delta or a recipe."""
    head = _HEAD.pack(delta.id, delta.size, len(delta.bases))
    return b"".join((head, *delta.bases, delta.stored))


def parse_delta(payload: bytes) -> Delta:
    """Return the delta in the payload of a DELTA frame."""
    if len(payload) < _HEAD.size:
        raise BadRequestError("A delta frame is too short.")
    name, size, count = _HEAD.unpack_from(payload)
    start = _HEAD.size + HASH_SIZE * count
    if not 1 <= count <= MAX_BASES or not start <= len(payload) <= start + MAX_CHUNK:
        raise BadRequestError("A delta frame has an invalid length.")
    if size > MAX_CHUNK:
        raise BadRequestError("A delta frame has an invalid size.")
    return Delta(name, size, tuple(parse_ids(payload[_HEAD.size : start])), payload[start:])


MAX_PARTS_REQUEST_IDS = 1_000
"""Maximum number of chunks whose parts can be requested at once."""


class RecipesReply(msgspec.Struct, frozen=True):
    """The result of uploading chunks as recipes.

    Attributes:
        made: The number of chunks that are now stored durably. They are kept for a day.
        refused: The hex ids of the chunks that must be uploaded in full.
    """

    made: int
    refused: list[str]


def encode_parts(name: bytes, described: bytes) -> bytes:
    """Return one PARTS frame."""
    return framing.encode(framing.Kind.PARTS, name + described)


def parse_parts(payload: bytes) -> tuple[bytes, bytes]:
    """Return the id and the parts in the payload of a PARTS frame."""
    if len(payload) < HASH_SIZE:
        raise BadRequestError("A parts frame is too short.")
    return payload[:HASH_SIZE], check_signature(payload[HASH_SIZE:])


def encode_recipe(recipe: Delta) -> bytes:
    """Return one RECIPE frame; its steps are in ``stored``."""
    return framing.encode(framing.Kind.RECIPE, delta_payload(recipe))


def parse_recipe(payload: bytes) -> Delta:
    """Return the recipe in the payload of a RECIPE frame."""
    return parse_delta(payload)
