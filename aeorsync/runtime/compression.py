"""Compresses chunks, individually or as deltas against similar chunks. Thread-safe.

For a large chunk, a sample is compressed first. Most large files are already compressed, and
trying every chunk in full would cost more than hashing. Trying a small chunk costs no more than
sampling it.

A delta is a zstd frame with the *base* as its dictionary: parts of the chunk that occur in the
base take only a few bytes. zstd's fastest strategy is used, so making a delta costs about as much
as reading and hashing, and less when the base does not help.

The standard library makes deltas, because it can use the base as a prefix, which is five times as
fast as building a dictionary. `zstandard` does the rest, because it decompresses faster.
"""

from collections.abc import Callable
from compression import zstd
from functools import partial
from typing import Final

import zstandard

from aeorsync.errors import CorruptError
from aeorsync.wire.limits import MAX_CHUNK

_LEVEL = 1
SAMPLE_SIZE = 4096
_SAMPLING_THRESHOLD = 64 * 1024
"""Only chunks larger than this number of bytes are sampled."""
_MIN_SIZE = 128
"""Smaller chunks are not compressed, because the frame overhead exceeds the savings."""
MIN_BASE_SIZE: Final = 8
"""`compression.zstd` rejects a shorter base."""


class _ObjectPool[T]:
    """A pool of objects, each used by one thread at a time.

    The pool grows to the peak number in concurrent use. A compressor per thread would take a MiB
    for each of sixteen threads, although only one or two are active.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._idle: list[T] = []

    def acquire(self) -> T:
        """Return an idle object, or create one."""
        try:
            return self._idle.pop()
        except IndexError:
            return self._make()

    def release(self, tool: T) -> None:
        """Return an object to the pool."""
        self._idle.append(tool)


_compressors: Final = _ObjectPool(
    partial(zstandard.ZstdCompressor, _LEVEL, write_content_size=True)
)
_decompressors: Final = _ObjectPool(zstandard.ZstdDecompressor)


def compress(plain: bytes | memoryview) -> bytes | None:
    """Return the bytes of a chunk as one zstd frame; None when that saves too little."""
    size = len(plain)
    if size < _MIN_SIZE:
        return None
    middle = size // 2
    if size > _SAMPLING_THRESHOLD and compress(plain[middle : middle + SAMPLE_SIZE]) is None:
        return None
    compressor = _compressors.acquire()
    try:
        compressed = compressor.compress(plain)
    finally:
        _compressors.release(compressor)
    return compressed if len(compressed) < size - size // 16 else None


def decompress(compressed: bytes | memoryview, size: int) -> bytes:
    """Decompress a zstd frame that contains ``size`` bytes.

    Memory use never exceeds the maximum chunk size, whatever the frame declares.

    Raises `CorruptError` if the frame is damaged or has a different size.
    """
    try:
        declared = zstandard.frame_content_size(compressed)
        if declared != size or declared > MAX_CHUNK:
            raise CorruptError("a chunk declares a wrong size")
        decompressor = _decompressors.acquire()
        try:
            return decompressor.decompress(compressed, max_output_size=MAX_CHUNK)
        finally:
            _decompressors.release(decompressor)
    except zstandard.ZstdError as error:
        raise CorruptError("a chunk cannot be decompressed") from error


def make_delta(plain: bytes | memoryview, base: bytes) -> bytes:
    """Return a delta from ``base`` to ``plain``; it may be longer than ``plain``.

    ``base`` is chunks that are probably similar, joined; from `MIN_BASE_SIZE` bytes to 1 MiB.
    """
    options: dict[int, int] = {
        zstd.CompressionParameter.strategy: zstd.Strategy.fast,
        zstd.CompressionParameter.window_log: 21,  # holds base and chunk together
        # zstd indexes only the last 2 ** (hash_log + 3) bytes of a base. A larger table is slower.
        zstd.CompressionParameter.hash_log: 16 if len(base) <= 1 << 19 else 17,
        zstd.CompressionParameter.min_match: 7,
    }
    prefix = zstd.ZstdDict(base, is_raw=True).as_prefix
    return zstd.compress(plain, options=options, zstd_dict=prefix)


def apply_delta(delta: bytes | memoryview, base: bytes, size: int) -> bytes:
    """Reconstruct a chunk from a delta and its base.

    The delta may come from an untrusted sender. Memory use never exceeds the maximum chunk size,
    whatever the delta declares.

    A base other than the one passed to `make_delta` produces wrong bytes or a `CorruptError`. A
    delta that is unreadable or declares a different ``size`` raises `CorruptError`.
    """
    try:
        declared = zstandard.frame_content_size(delta)
        if declared != size or declared > MAX_CHUNK:
            raise CorruptError("a delta declares a wrong size")
        dictionary = zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
        unpacker = zstandard.ZstdDecompressor(dict_data=dictionary, max_window_size=1 << 21)
        return unpacker.decompress(delta, max_output_size=MAX_CHUNK)
    except zstandard.ZstdError as error:
        raise CorruptError("a delta cannot be read") from error
