"""Compresses chunks, by themselves or as deltas against similar ones; safe from any thread.

Of a long chunk a sample is compressed first, because most large files are compressed already, and
trying every chunk of them would cost more than hashing. Trying a short one costs no more than its
sample.

A delta is a zstd frame with the *base* as its dictionary: parts of the chunk that are in the base
take only a few bytes. zstd's fastest strategy is used, so making a delta costs about as much as
reading and hashing, and less when the base does not help.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, Generic, TypeVar

import zstandard

from aeorsync.errors import CorruptError
from aeorsync.wire.limits import MAX_CHUNK

T = TypeVar("T")
_LEVEL = 1
_SAMPLE = 4096
_SAMPLED = 64 * 1024
"""Only chunks of more bytes are sampled."""
_MIN_SIZE = 128
"""Chunks of fewer bytes are not compressed: the frame costs more than it saves."""


_PARAMETERS: Final = zstandard.ZstdCompressionParameters(
    strategy=zstandard.STRATEGY_FAST,
    # The window holds base and chunk together; the table has room for about each 16th byte of the
    # base.
    window_log=21,
    hash_log=16,
    min_match=7,
    write_content_size=True,
    write_checksum=False,
    write_dict_id=False,
)


class _Tools(Generic[T]):
    """A pool of objects, each of which is lent to one thread at a time.

    It grows to the number that were in use at once. With one compressor for each of sixteen
    threads, each would take a MiB, although only one or two are working.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._idle: list[T] = []

    def lend(self) -> T:
        """Lend out one object."""
        try:
            return self._idle.pop()
        except IndexError:
            return self._make()

    def take_back(self, tool: T) -> None:
        """Take back an object that was lent out."""
        self._idle.append(tool)


_compressors: Final = _Tools(partial(zstandard.ZstdCompressor, _LEVEL, write_content_size=True))
_decompressors: Final = _Tools(zstandard.ZstdDecompressor)


def compress(plain: bytes | memoryview) -> bytes | None:
    """Return the bytes of a chunk as one zstd frame; None when that saves too little."""
    size = len(plain)
    if size < _MIN_SIZE:
        return None
    compressor = _compressors.lend()
    try:
        if size > _SAMPLED:
            middle = size // 2
            sample = compressor.compress(plain[middle : middle + _SAMPLE])
            if len(sample) >= _SAMPLE - _SAMPLE // 16:
                return None
        squeezed = compressor.compress(plain)
    finally:
        _compressors.take_back(compressor)
    return squeezed if len(squeezed) < size - size // 16 else None


def decompress(squeezed: bytes | memoryview, size: int) -> bytes:
    """Return the ``size`` bytes in a zstd frame.

    Never uses more memory than the largest chunk, whatever the frame claims.

    Raises `CorruptError` if the frame is damaged, or holds another number of bytes.
    """
    try:
        stated = zstandard.frame_content_size(squeezed)
        if stated != size or stated > MAX_CHUNK:
            raise CorruptError("a chunk states a wrong size")
        decompressor = _decompressors.lend()
        try:
            return decompressor.decompress(squeezed, max_output_size=MAX_CHUNK)
        finally:
            _decompressors.take_back(decompressor)
    except zstandard.ZstdError as error:
        raise CorruptError("a chunk cannot be decompressed") from error


def make_delta(plain: bytes | memoryview, base: bytes) -> bytes:
    """Return a delta from ``base`` to ``plain``; it may be longer than ``plain``.

    ``base`` is chunks that are probably similar, joined; at most 1 MiB and not empty.
    """
    past = zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
    return zstandard.ZstdCompressor(dict_data=past, compression_params=_PARAMETERS).compress(plain)


def apply_delta(delta: bytes | memoryview, base: bytes, size: int) -> bytes:
    """Return the chunk that a delta makes from its base.

    Never uses more memory than the largest chunk, whatever the delta claims.

    It may come from an untrusted sender. Another base than that given to `make_delta` gives other
    bytes, or a `CorruptError`; so does a delta that cannot be read, or states another ``size``.
    """
    try:
        stated = zstandard.frame_content_size(delta)
        if stated != size or stated > MAX_CHUNK:
            raise CorruptError("a delta states a wrong size")
        past = zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
        unpacker = zstandard.ZstdDecompressor(dict_data=past, max_window_size=1 << 21)
        return unpacker.decompress(delta, max_output_size=MAX_CHUNK)
    except zstandard.ZstdError as error:
        raise CorruptError("a delta cannot be read") from error
