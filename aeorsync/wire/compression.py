"""Compresses responses with the encoding that the caller requests. Sans-I/O.

    wanted   Accept-Encoding   chunks in their frames   the whole response
    ------   ---------------   ----------------------   ------------------
    zstd     zstd, or none     as stored                unchanged
    gzip     gzip              uncompressed             Content-Encoding: gzip
    none     identity, empty   uncompressed             unchanged

The table is for framed responses. Hashes are always computed over the uncompressed bytes. A long
JSON page of changes is compressed as a whole, and only if the caller names zstd.
"""

import zlib
from collections.abc import Iterator
from enum import Enum
from typing import Final

from aeorsync.errors import BadRequestError
from aeorsync.wire.limits import KIB, MIB

MAX_OUTPUT_SIZE: Final = 256 * KIB
"""Maximum number of bytes that are decompressed at a time."""
_LEVEL: Final = 1
_GZIP_WINDOW: Final = 31
_MAX_ZSTD_WINDOW: Final = 8 * MIB
_ZSTD_INPUT_SIZE: Final = 256
"""Bytes that are passed to zstd at a time. It has no output limit, and they yield up to 8 MiB."""


class Encoding(Enum):
    """The compression of responses on a peer connection."""

    ZSTD = "zstd"
    GZIP = "gzip"
    NONE = "none"


def accept_encoding_header(encoding: Encoding) -> str:
    """Return the ``Accept-Encoding`` value that requests an encoding."""
    return "identity" if encoding is Encoding.NONE else encoding.value


def negotiate_encoding(header: str | None) -> Encoding:
    """Return the first encoding in the module's table that an ``Accept-Encoding`` allows."""
    names = _accepted_names(
        "*" if header is None else header
    )  # an empty header refuses all encodings
    if names & {"zstd", "*"}:
        return Encoding.ZSTD
    return Encoding.GZIP if "gzip" in names else Encoding.NONE


def accepts_gzip(header: str) -> bool:
    """Return whether an ``Accept-Encoding`` header lists gzip."""
    return "gzip" in _accepted_names(header)


def accepts_zstd(header: str) -> bool:
    """Return whether an ``Accept-Encoding`` header lists zstd."""
    return "zstd" in _accepted_names(header)


def _accepted_names(header: str) -> set[str]:
    words = (word.partition(";") for word in header.lower().split(","))
    return {name.strip() for name, _, weight in words if not _is_zero_weight(weight)}


def _is_zero_weight(weight: str) -> bool:
    name, _, value = weight.strip().partition("=")
    return name.strip() == "q" and value.strip().strip("0") in {"", "."}


class Compressor:
    """Compresses a stream with gzip."""

    def __init__(self) -> None:
        self._stream = zlib.compressobj(_LEVEL, zlib.DEFLATED, _GZIP_WINDOW)

    def feed(self, data: bytes) -> bytes:
        """Return the compressed bytes that are ready; there may be none."""
        return self._stream.compress(data)

    def finish(self) -> bytes:
        """Return the last compressed bytes."""
        return self._stream.flush()


class Decompressor:
    """Decompresses a gzip stream in pieces of at most `MAX_OUTPUT_SIZE` bytes, to limit memory."""

    def __init__(self) -> None:
        self._stream = zlib.decompressobj(_GZIP_WINDOW)

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield the decompressed bytes of ``data``, decompressing each piece on demand.

        Raises:
            BadRequestError: The data is not gzip, or more bytes follow its end.
        """
        while data:
            if self._stream.eof:
                raise BadRequestError("bytes follow the end of a compressed response")
            try:
                piece = self._stream.decompress(data, MAX_OUTPUT_SIZE)
            except zlib.error as error:
                raise BadRequestError(f"a response is not gzip: {error}") from error
            data = self._stream.unconsumed_tail or self._stream.unused_data
            if piece:
                yield piece

    def finish(self) -> None:
        """Raise `BadRequestError` if the stream is truncated."""
        if not self._stream.eof:
            raise BadRequestError("a compressed response was truncated")


class ZstdDecompressor:
    """Like `Decompressor`, for one zstd frame."""

    def __init__(self) -> None:
        import zstandard  # noqa: PLC0415  # a sync with nothing to do does not load it

        self._frame = zstandard.ZstdDecompressor(max_window_size=_MAX_ZSTD_WINDOW).decompressobj()
        self._error = zstandard.ZstdError

    def feed(self, data: bytes) -> Iterator[bytes]:
        """See `Decompressor`."""
        for start in range(0, len(data), _ZSTD_INPUT_SIZE):
            try:
                plain = self._frame.decompress(data[start : start + _ZSTD_INPUT_SIZE])
            except self._error as error:
                raise BadRequestError(f"a response is not one zstd frame: {error}") from error
            for at in range(0, len(plain), MAX_OUTPUT_SIZE):
                yield plain[at : at + MAX_OUTPUT_SIZE]

    def finish(self) -> None:
        """Raise `BadRequestError` unless the stream ended with its frame."""
        if not self._frame.eof or self._frame.unused_data:
            raise BadRequestError("a compressed response was truncated, or has extra bytes")
