"""Tests for frame compression and for the limits on decompression."""

import gzip
import tracemalloc
import zlib

import pytest
import zstandard
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.errors import BadRequestError
from aeorsync.wire.compression import (
    MAX_OUTPUT_SIZE,
    Compressor,
    Decompressor,
    Encoding,
    ZstdDecompressor,
    accept_encoding_header,
    negotiate_encoding,
)


@pytest.mark.parametrize("encoding", Encoding)
def test_accept_encoding_header_round_trips(encoding: Encoding) -> None:
    assert negotiate_encoding(accept_encoding_header(encoding)) is encoding


@pytest.mark.parametrize(
    ("header", "encoding"),
    [
        (None, Encoding.ZSTD),
        ("", Encoding.NONE),
        ("*", Encoding.ZSTD),
        ("gzip, deflate, zstd", Encoding.ZSTD),
        ("GZIP, deflate", Encoding.GZIP),
        ("gzip;q=0.5, identity", Encoding.GZIP),
        ("gzip;q=0, identity", Encoding.NONE),
        ("zstd; q=0.0, gzip", Encoding.GZIP),
        ("identity", Encoding.NONE),
        ("br", Encoding.NONE),
    ],
)
def test_accept_encoding_of_other_clients_is_parsed(
    header: str | None, encoding: Encoding
) -> None:
    assert negotiate_encoding(header) is encoding


@settings(max_examples=25)
@given(st.lists(st.binary(max_size=2000)), st.integers(1, 100))
def test_compressed_data_round_trips_however_it_is_split(parts: list[bytes], cut: int) -> None:
    squeezer, inflater = Compressor(), Decompressor()
    data = b"".join([*map(squeezer.feed, parts), squeezer.finish()])
    assert gzip.decompress(data) == b"".join(parts)
    pieces = (data[at : at + cut] for at in range(0, len(data), cut))
    assert b"".join(out for piece in pieces for out in inflater.feed(piece)) == b"".join(parts)
    inflater.finish()


def test_decompression_bomb_is_inflated_only_on_demand() -> None:
    bomb = zlib.compress(bytes(20 * MAX_OUTPUT_SIZE), wbits=31)
    assert len(bomb) < MAX_OUTPUT_SIZE // 10
    inflater = Decompressor()
    pieces = inflater.feed(bomb)
    assert [len(next(pieces)) for _ in range(3)] == [MAX_OUTPUT_SIZE] * 3


@pytest.mark.parametrize(
    "data",
    [b"plain text", gzip.compress(b"one") + gzip.compress(b"two"), gzip.compress(b"one") + b"x"],
    ids=["not gzip", "two", "one and more"],
)
def test_anything_but_a_single_gzip_stream_is_rejected(data: bytes) -> None:
    inflater = Decompressor()
    with pytest.raises(BadRequestError):
        list(inflater.feed(data))


def test_truncated_gzip_stream_is_rejected() -> None:
    inflater = Decompressor()
    assert list(inflater.feed(gzip.compress(b"whole")[:-1])) == [b"whole"]
    with pytest.raises(BadRequestError, match="truncated"):
        inflater.finish()


def inflate_zstd(*pieces: bytes) -> bytes:
    inflater = ZstdDecompressor()
    plain = b"".join(part for piece in pieces for part in inflater.feed(piece))
    inflater.finish()
    return plain


@settings(max_examples=25)
@given(st.binary(max_size=2000), st.integers(1, 1000))
def test_a_zstd_frame_round_trips_however_it_is_split(plain: bytes, cut: int) -> None:
    data = zstandard.compress(plain * 200)
    assert inflate_zstd(*(data[at : at + cut] for at in range(0, len(data), cut))) == plain * 200


FRAME = zstandard.compress(b"one")


@pytest.mark.parametrize(
    "pieces",
    [[], [b"plain text"], [FRAME[:-1]], [FRAME + b"x"], [FRAME, FRAME], [FRAME + FRAME * 100]],
    ids=["empty", "not zstd", "truncated", "one and more", "two", "many"],
)
def test_anything_but_a_single_zstd_frame_is_rejected(pieces: list[bytes]) -> None:
    with pytest.raises(BadRequestError):
        inflate_zstd(*pieces)


def test_a_zstd_bomb_is_inflated_only_on_demand() -> None:
    squeezer = zstandard.ZstdCompressor(1).compressobj()
    bomb = b"".join([*(squeezer.compress(bytes(1 << 20)) for _ in range(100)), squeezer.flush()])
    tracemalloc.start()
    try:
        assert max(map(len, ZstdDecompressor().feed(bomb))) == MAX_OUTPUT_SIZE
        assert tracemalloc.get_traced_memory()[1] < 30 << 20
    finally:
        tracemalloc.stop()
