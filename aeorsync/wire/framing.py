"""Encodes and decodes frames: many values in one body, each with its kind and length. Sans-I/O.

    frame    kind u8 ‖ length u32 ‖ payload                         integers are big-endian

    kind  name     payload
    ----  ----     -------
    1     HEADER   msgpack map
    2     ENTRIES  msgpack array
    3     CHUNK    id 32 bytes ‖ codec u8 ‖ size u32 ‖ bytes as stored
    4     MISSING  ids, 32 bytes each
    5     END      msgpack map; nothing follows
    6     ERROR    msgpack map; nothing follows
    7     DELTA    see `wire.deltas`; sent only if the request names delta bases
    8     PARTS    see `wire.deltas`; only in ``/blobs``
    9     RECIPE   see `wire.deltas`; only in ``/blobs``

Only END shows that a stream is complete. A connection that breaks between two frames looks like a
short response, and a partial list of entries must never be mistaken for the complete list. Input
that violates these rules or a limit raises BadRequestError.
"""

import struct
from enum import IntEnum
from typing import NamedTuple, cast

from aeorsync.core.hashing import Buffer, parse_ids
from aeorsync.errors import BadRequestError
from aeorsync.wire.limits import MAX_CHUNK, MAX_FRAME

_FRAME_HEAD = struct.Struct(">BI")
HEAD_SIZE = _FRAME_HEAD.size
"""Bytes of a frame before its payload."""
_CHUNK_HEAD = struct.Struct(">32sBI")
CHUNK_HEAD_SIZE = _CHUNK_HEAD.size
"""Bytes in the payload of a CHUNK frame before the bytes of the chunk."""
_FRAME_AND_CHUNK_HEAD = struct.Struct(">BI32sBI")


class Kind(IntEnum):
    """The kind of a frame; the number is the byte on the wire."""

    HEADER = 1
    ENTRIES = 2
    CHUNK = 3
    MISSING = 4
    END = 5
    ERROR = 6
    DELTA = 7
    PARTS = 8
    RECIPE = 9


class Codec(IntEnum):
    """How the bytes of a chunk are stored; the number is the byte on the wire."""

    RAW = 0
    ZSTD = 1


class Frame(NamedTuple):
    """One received frame."""

    kind: Kind
    # The payload of a CHUNK is really a view of the received data. Pass it only to `parse_chunk`.
    payload: bytes


class Chunk(NamedTuple):
    """A chunk as stored and sent; this module does not check its id."""

    id: bytes  # claimed id
    codec: Codec  # how `stored` holds the bytes
    size: int  # claimed bytes when decompressed, at most `MAX_CHUNK`
    stored: bytes | memoryview  # the bytes, at most `MAX_CHUNK`


_KINDS = {kind.value: kind for kind in Kind}
_CODECS = {codec.value: codec for codec in Codec}
_FINAL_KINDS = {Kind.END, Kind.ERROR}
_MAX_BUFFERED_PARTS = 32
"""The number of buffers of an incomplete frame at which they are joined."""


def encode(kind: Kind, payload: bytes) -> bytes:
    """Return one frame."""
    return _FRAME_HEAD.pack(kind, len(payload)) + payload


def encode_chunk(name: bytes, codec: Codec, size: int, stored: bytes | memoryview) -> bytes:
    """Return one CHUNK frame; the parameters are the fields of `Chunk`."""
    return encode_chunk_head(name, codec, size, len(stored)) + stored


def encode_chunk_head(name: bytes, codec: Codec, size: int, stored: int) -> bytes:
    """Return the part of a CHUNK frame before the ``stored`` bytes of the chunk.

    With it, a sender of many chunks joins all parts once, instead of copying each chunk first.
    """
    length = _CHUNK_HEAD.size + stored
    return _FRAME_AND_CHUNK_HEAD.pack(Kind.CHUNK, length, name, codec, size)


def parse_chunk(payload: bytes | memoryview) -> Chunk:
    """Return the chunk in the payload of a CHUNK frame."""
    if not CHUNK_HEAD_SIZE <= len(payload) <= CHUNK_HEAD_SIZE + MAX_CHUNK:
        raise BadRequestError("A chunk frame has an invalid length.")
    name, number, size = _CHUNK_HEAD.unpack_from(payload)
    codec = _CODECS.get(number)
    stored = payload[CHUNK_HEAD_SIZE:]
    if codec is None or size > MAX_CHUNK or (codec is Codec.RAW and size != len(stored)):
        raise BadRequestError("A chunk frame has an unknown codec or an invalid size.")
    return Chunk(name, codec, size, stored)


def parse_missing(payload: bytes) -> list[bytes]:
    """Return the ids in the payload of a MISSING frame."""
    return parse_ids(payload)


class Decoder:
    """Splits received bytes into frames, buffering at most one incomplete frame.

    The payloads of chunks are views of the received data, so their bytes are not copied if a whole
    frame arrives at once. Other payloads are bytes. ``max_frame`` is the maximum payload size.
    """

    def __init__(self, max_frame: int = MAX_FRAME) -> None:
        self._max_frame = max_frame
        self._incomplete: list[Buffer] = []
        self._size = 0
        self._needed = HEAD_SIZE
        self._last: Kind | None = None

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that ``data`` completes, in order."""
        frames: list[Frame] = []
        view = memoryview(data)
        while self._incomplete and view:
            # Only the bytes that belong to the unfinished frame are joined to it.
            missing = self._needed - self._size
            self._buffer_part(view[:missing])
            view = view[missing:]
            if self._size < self._needed:
                return frames
            joined = b"".join(self._incomplete)
            self._incomplete, self._size = [], 0
            if not self._extract_frame(memoryview(joined), frames):
                self._incomplete, self._size = [joined], len(joined)
        if self._incomplete:
            return frames
        at = 0
        while size := self._extract_frame(view, frames, at):
            at += size
        if at < len(view):
            if self._last in _FINAL_KINDS:
                raise BadRequestError("Bytes follow the last frame.")
            self._buffer_part(view[at:])
        return frames

    def finish(self) -> None:
        """Check that the stream has ended with a whole END frame."""
        if self._last is not Kind.END:
            raise BadRequestError("The stream of frames ends before its END frame.")

    def _buffer_part(self, part: memoryview) -> None:
        """Buffer a part of an incomplete frame."""
        self._incomplete.append(part)
        self._size += len(part)
        if len(self._incomplete) >= _MAX_BUFFERED_PARTS:
            # Otherwise a frame that arrives byte by byte would take many times its size.
            first, *rest = self._incomplete
            whole = first if isinstance(first, bytearray) else bytearray(first)
            for each in rest:
                whole += each
            self._incomplete = [whole]

    def _extract_frame(self, view: memoryview, frames: list[Frame], at: int = 0) -> int:
        """Append the frame that starts at ``at`` and return its length, or 0 if it is incomplete.

        Afterward, ``_needed`` holds the length of that frame, as far as it is known.
        """
        left = len(view) - at
        self._needed = HEAD_SIZE
        if left < HEAD_SIZE:
            return 0
        number, length = _FRAME_HEAD.unpack_from(view, at)
        kind = _KINDS.get(number)
        if kind is None or self._last is Kind.END or self._last is Kind.ERROR:
            raise BadRequestError("A frame has an unknown kind, or follows the last frame.")
        if length > self._max_frame:
            raise BadRequestError(f"A frame is longer than {self._max_frame} bytes.")
        size = HEAD_SIZE + int(length)
        self._needed = size
        if left < size:
            return 0
        payload = view[at + HEAD_SIZE : at + size]
        frames.append(
            Frame(kind, cast("bytes", payload) if kind is Kind.CHUNK else bytes(payload))
        )
        self._last = kind
        return size
