"""Computes chunk signatures, so a sender can make a delta without the old bytes.

A chunk is split by content into parts of about a kilobyte. Each part has a *mark*: the first bytes
of its hash. The receiver has the old chunk and sends the sizes and marks of its parts. The sender
splits the new chunk the same way and responds with steps, which either copy bytes from the old
chunk or contain new bytes.

    parts    (size u16 ‖ mark 8)...                     the parts of a chunk, in order
    steps    offset u32 ‖ length u32                    copy from the concatenated old chunks
             2^31 + length u32 ‖ bytes                  insert new bytes

The receiver compares the hash of the result with the chunk id, so marks can be short. If two
different parts have the same mark, the result is rejected and the whole chunk is sent. The
functions are pure.
"""

import struct
from collections.abc import Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from blake3 import blake3

from aeorsync.errors import BadRequestError

if TYPE_CHECKING:
    from pyfastcdc import FastCDC

MARK_SIZE: Final = 8
_PART: Final = struct.Struct(">H8s")
_WORD: Final = struct.Struct(">I")
_COPY: Final = struct.Struct(">II")
_LITERAL_FLAG: Final = 1 << 31


@cache
def _get_chunker() -> FastCDC:
    from pyfastcdc import FastCDC  # noqa: PLC0415  # import only when chunking is needed

    return FastCDC(avg_size=1024, min_size=256, max_size=4096)


def chunk_signature(plain: bytes | memoryview) -> bytes:
    """Return the signature of a chunk: the size and mark of each part."""
    return b"".join(_PART.pack(size, mark) for _, size, mark in _iter_hashed_parts(plain))


def check_signature(signatures: bytes) -> bytes:
    """Validate and return a chunk signature received from another node or client."""
    if len(signatures) % _PART.size:
        raise BadRequestError("the chunk signature is truncated")
    return signatures


def encode_delta(plain: bytes, signatures: Sequence[bytes]) -> bytes:
    """Return the delta steps that build a chunk from the concatenated old chunks.

    ``signatures`` holds the signature of each old chunk, as returned by `chunk_signature`.
    """
    offsets: dict[tuple[int, bytes], int] = {}
    offset = 0
    for size, mark in _PART.iter_unpack(b"".join(signatures)):
        offsets.setdefault((size, mark), offset)
        offset += size
    steps: list[bytes] = []
    # `done` bytes are covered. The last copy, `length` bytes from `copy_start`, is not in `steps`
    # yet.
    done = copy_start = length = 0
    for start, size, mark in _iter_hashed_parts(plain):
        found = offsets.get((size, mark))
        if found is None:
            continue
        if start != done or found != copy_start + length:
            steps += (*_encode_copy(copy_start, length), *_encode_literal(plain[done:start]))
            copy_start, length = found, 0
        length += size
        done = start + size
    steps += (*_encode_copy(copy_start, length), *_encode_literal(plain[done:]))
    return b"".join(steps)


def apply_delta(steps: bytes, old: bytes, size: int) -> bytes:
    """Return the chunk that steps make from the joined old chunks.

    Stops as soon as the result is longer than ``size`` bytes.

    Raises `BadRequestError` if the steps are cut off, copy from outside the old chunks, or do not
    make exactly ``size`` bytes.
    """
    made = bytearray()
    at = 0
    while at + _WORD.size <= len(steps):
        (word,) = _WORD.unpack_from(steps, at)
        at += _WORD.size
        if word & _LITERAL_FLAG:
            piece = steps[at : at + (word ^ _LITERAL_FLAG)]
            at += word ^ _LITERAL_FLAG
        elif at + _WORD.size <= len(steps):
            (length,) = _WORD.unpack_from(steps, at)
            at += _WORD.size
            piece = old[word : word + length] if length <= len(old) - word else b""
            if len(piece) != length:
                raise BadRequestError("the delta copies data from outside the old chunks")
        else:
            break
        made += piece
        if len(made) > size:
            break
    if at != len(steps) or len(made) != size:
        raise BadRequestError("the delta is truncated or does not produce the declared size")
    return bytes(made)


def _encode_copy(copy_start: int, length: int) -> tuple[bytes, ...]:
    return (_COPY.pack(copy_start, length),) if length else ()


def _encode_literal(data: bytes) -> tuple[bytes, ...]:
    return (_WORD.pack(_LITERAL_FLAG | len(data)), data) if data else ()


def _iter_hashed_parts(plain: bytes | memoryview) -> Iterator[tuple[int, int, bytes]]:
    """Yield the offset, size and mark of each part."""
    view = memoryview(plain)
    for cut in _get_chunker().cut_buf(plain) if len(plain) else ():
        stop = cut.offset + cut.length
        yield cut.offset, cut.length, blake3(view[cut.offset : stop]).digest(length=MARK_SIZE)
