"""Reads framed responses. Nodes and clients fetch chunks in the same way."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final, Literal

import msgspec

from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError, UnavailableError
from aeorsync.remote.connection import Connection, Pacer
from aeorsync.remote.messages import Request
from aeorsync.runtime.redact import redact
from aeorsync.wire.compression import Encoding, accept_encoding_header
from aeorsync.wire.deltas import WANTS_TYPE, Delta, DeltaBases, encode_wants, parse_delta
from aeorsync.wire.framing import Chunk, Decoder, Frame, Kind, parse_chunk
from aeorsync.wire.sync import CHUNKS_HEADER, FRAMES_TYPE, IDS_TYPE

ChunkFetchMode = Literal["checked", "held", "own", "coming"]
"""See `wire.sync.CHUNKS_HEADER`."""
NO_BASES: Final[DeltaBases] = {}


async def stream_frames(
    connection: Connection, request: Request, pace: Pacer | None = None
) -> AsyncGenerator[list[Frame]]:
    """Send a request and yield the frames of its response as they arrive.

    Raises BadRequestError if the response violates the protocol or has no end frame, and
    UnavailableError if it is interrupted.
    """
    decoder = Decoder()
    async with connection.exchange(request, pace) as response:
        async for piece in response.pieces:
            found = decoder.feed(piece)
            if found and found[-1].kind is Kind.ERROR:
                yield found[:-1]
                raise error_from_frame(connection.address, found[-1].payload)
            if found:
                yield found
    decoder.finish()


async def fetch_chunks(  # chunk IDs and transfer options
    connection: Connection,
    ids: Sequence[bytes],
    bases: DeltaBases = NO_BASES,
    *,
    manner: ChunkFetchMode | None = None,
    encoding: Encoding = Encoding.ZSTD,
    pace: Pacer | None = None,
) -> AsyncGenerator[list[Chunk | Delta]]:
    """Fetch chunks and yield each once as it arrives. Close the iterator to stop.

    Chunks that the node lacks or does not allow us to read are omitted. The data has not yet been
    verified against the IDs. ``bases`` lists locally available delta bases by chunk ID, and the
    node may send deltas against them.
    """
    wanted = set(ids)
    kind, body = IDS_TYPE, b"".join(ids)
    if not bases.keys().isdisjoint(wanted):
        kind, body = WANTS_TYPE, encode_wants(ids, bases)
    fields = {
        "Content-Type": kind,
        "Accept": FRAMES_TYPE,
        "Accept-Encoding": accept_encoding_header(encoding),
    }
    if manner is not None:
        fields[CHUNKS_HEADER] = manner
    request = Request("POST", "/sync/chunks", body, fields)
    async with aclosing(stream_frames(connection, request, pace)) as batches:
        async for batch in batches:
            found = [chunk for chunk in map(read_chunk, batch) if chunk is not None]
            for chunk in found:
                # Each is accepted once, so the request limits how much is stored.
                if chunk.id not in wanted:
                    raise BadRequestError(
                        f"{connection.address} sent a chunk that was not requested"
                    )
                wanted.discard(chunk.id)
                if isinstance(chunk, Delta) and not set(chunk.bases) <= {*bases.get(chunk.id, ())}:
                    raise BadRequestError("a delta uses a base chunk that was not offered")
            yield found


def read_chunk(frame: Frame) -> Chunk | Delta | None:
    """Return the chunk or delta in a frame; None for other frames."""
    if frame.kind is Kind.DELTA:
        return parse_delta(frame.payload)
    return parse_chunk(frame.payload) if frame.kind is Kind.CHUNK else None


def error_from_frame(address: str, payload: bytes) -> AeorError:
    """Return the error for an ERROR frame."""
    try:
        text = msgspec.msgpack.decode(payload, type=_ErrorPayload).error
    except DECODE_ERRORS:
        text = ""
    return UnavailableError(f"{address} aborted the response: {redact(text) or 'no reason'}")


class _ErrorPayload(msgspec.Struct, frozen=True):
    """Payload of an ERROR frame."""

    error: str = ""
