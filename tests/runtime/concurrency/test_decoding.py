"""Threads can decode at the same time, as those of a node do when it starts."""

import subprocess
import sys

# Each round defines new types, because msgspec analyzes a type only when it first decodes it.
FIRST_DECODES = """
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import msgspec

THREADS = 4
sys.setswitchinterval(1e-6)
barrier = threading.Barrier(THREADS)

def decode(shape):
    barrier.wait()
    return msgspec.json.decode(b'{"inner": null, "counts": {"x": 1}}', type=shape).counts

with ThreadPoolExecutor(THREADS) as pool:
    for _ in range(500):
        inner = msgspec.defstruct("Inner", [("names", "list[str]")])
        outer = msgspec.defstruct("Outer", [("inner", inner | None), ("counts", dict[str, int])])
        assert list(pool.map(decode, [outer] * THREADS)) == [{"x": 1}] * THREADS
"""


def test_threads_that_first_decode_a_type_at_the_same_time_do_not_crash_the_process() -> None:
    result = subprocess.run(
        [sys.executable, "-c", FIRST_DECODES], capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
