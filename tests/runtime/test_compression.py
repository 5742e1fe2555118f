"""Chunk compression is thread-safe and reuses a small pool of compressors."""

from concurrent.futures import ThreadPoolExecutor

from aeorsync.runtime import compression
from aeorsync.runtime.compression import decompress
from tests.support.seeded import seeded_bytes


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
