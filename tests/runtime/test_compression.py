"""Chunk compression is thread-safe and reuses its compressors, and deltas are plain zstd."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import zstandard

from aeorsync.runtime import compression
from aeorsync.runtime.compression import decompress
from tests.support.seeded import seeded_bytes

DICTIONARY_MAGIC = bytes.fromhex("37a430ec")


def round_trips(number: int) -> bool:
    plain = seeded_bytes(64) * (50 + number) + b"%d" % number
    squeezed = compression.compress(plain)
    return squeezed is not None and decompress(squeezed, len(plain)) == plain


def test_sequential_threads_share_a_compressor() -> None:
    round_trips(0)
    before = len(compression._compressors._idle)
    for number in range(20):
        with ThreadPoolExecutor(1) as thread:
            assert thread.submit(round_trips, number).result()
    assert len(compression._compressors._idle) == before


def test_concurrent_threads_do_not_share_a_compressor() -> None:
    with ThreadPoolExecutor(8) as threads:
        assert all(threads.map(round_trips, range(100)))
    assert len(compression._compressors._idle) <= 9
    one, other = compression._compressors.acquire(), compression._compressors.acquire()
    assert one is not other
    compression._compressors.release(one)
    compression._compressors.release(other)


@pytest.mark.parametrize("start", [b"", DICTIONARY_MAGIC], ids=["any base", "dictionary magic"])
@pytest.mark.parametrize("base_size", [2000, 1 << 20])
def test_deltas_are_exchanged_with_a_peer_that_uses_a_raw_dictionary(
    start: bytes, base_size: int
) -> None:
    base = start + seeded_bytes(base_size - len(start))
    plain = (base[:1000] + b"edited" + base[1000:])[: 256 << 10]
    dictionary = zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)

    ours = compression.make_delta(plain, base)
    decoder = zstandard.ZstdDecompressor(dict_data=dictionary, max_window_size=1 << 21)
    assert len(ours) < 200
    assert zstandard.frame_content_size(ours) == len(plain)
    assert decoder.decompress(ours) == plain

    parameters = zstandard.ZstdCompressionParameters(
        strategy=zstandard.STRATEGY_FAST, window_log=21, hash_log=17, min_match=7
    )
    encoder = zstandard.ZstdCompressor(dict_data=dictionary, compression_params=parameters)
    theirs = encoder.compress(plain)
    assert len(theirs) < 200
    assert compression.apply_delta(theirs, base, len(plain)) == plain
