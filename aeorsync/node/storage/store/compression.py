"""Converts between plain bytes and stored chunks, compressing where that saves space."""

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.runtime.compression import compress, decompress

PLAIN = 0
ZSTD = 1


def compress_chunk(name: bytes, plain: bytes | memoryview) -> StoredChunk:
    """Return the stored form of a chunk; it may refer to the caller's memory."""
    compressed = compress(plain)
    if compressed is not None:
        return StoredChunk(name, ZSTD, len(plain), compressed)
    return StoredChunk(name, PLAIN, len(plain), plain)


def unpack(chunk: StoredChunk) -> bytes | memoryview:
    """Return the plain bytes of a chunk. Raise `CorruptError` if they do not match its id."""
    plain = unpack_unverified(chunk)
    if len(plain) != chunk.size or chunk_id(plain) != chunk.id:
        raise CorruptError(f"chunk {chunk.id.hex()} does not match its hash")
    return plain


def is_intact(chunk: StoredChunk) -> bool:
    """Whether the bytes of a chunk match its id."""
    try:
        unpack(chunk)
    except CorruptError:
        return False
    return True


def unpack_unverified(chunk: StoredChunk) -> bytes | memoryview:
    """Return the plain bytes of a chunk without verifying them. The caller must verify them.

    Memory use never exceeds the maximum chunk size, whatever the stored bytes claim.

    Raises `CorruptError` if the bytes cannot be decompressed, or the codec is unknown.
    """
    if chunk.codec == ZSTD:
        try:
            return decompress(chunk.data, chunk.size)
        except CorruptError as error:
            raise CorruptError(f"chunk {chunk.id.hex()}: {error.message}") from error
    if chunk.codec != PLAIN:
        raise CorruptError(f"chunk {chunk.id.hex()} has an unknown codec")
    return chunk.data
