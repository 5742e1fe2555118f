"""Allocator settings affect a whole process, so each test runs in a subprocess."""

import subprocess
import sys

LOAD = """
import re, sqlite3, sys, threading
from aeorsync.runtime import resources
if sys.argv[1] == "shared":
    assert resources.limit_malloc_arenas()
barrier = threading.Barrier(8)
def work():
    db = sqlite3.connect(":memory:", check_same_thread=False)
    db.execute("create table t (a)")
    db.executemany("insert into t values (?)", [(b"x" * 500,)] * 1000)
    held.append(db)
    barrier.wait()
held = []
threads = [threading.Thread(target=work) for _ in range(8)]
for thread in threads: thread.start()
for thread in threads: thread.join()
starts = [int(line.split("-")[0], 16) for line in open("/proc/self/maps") if " 00:00 0 " in line]
print(sum(start % (64 << 20) == 0 for start in starts))
"""


def script_output(script: str, how: str) -> int:
    return int(subprocess.check_output([sys.executable, "-c", script, how], timeout=60))


def test_threads_share_malloc_arenas() -> None:
    assert script_output(LOAD, "each its own") >= 4  # else this test would show nothing
    assert script_output(LOAD, "shared") <= 2


BUFFERS = """
import resource, sys
from aeorsync.runtime import resources
if sys.argv[1] == "spare":
    assert resources.retain_freed_memory()
before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
for _ in range(25):
    held = [b"x" * (2 << 20) for _ in range(4)]
    held.clear()
print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""


def test_freed_buffers_are_reused_without_page_faults() -> None:
    assert script_output(BUFFERS, "none") > 10_000  # else this test would show nothing
    assert script_output(BUFFERS, "spare") < 3_000


HELD = """
import gc, sys, weakref
from aeorsync.runtime import resources
resources.limit_malloc_arenas(), resources.retain_freed_memory()
resources.reduce_gc_frequency()
class Cycle: pass
one = Cycle(); one.self = one; seen = weakref.ref(one)
held = [b"x" * 100_000 for _ in range(300)]
gc.collect()  # old by now
last = b"x" * 100_000  # what lies below it the C library cannot let go of
del one
held.clear()
if sys.argv[1] == "given back":
    resources.release_memory()
    assert seen() is None
print(next(int(line.split()[1]) for line in open("/proc/self/status") if "VmRSS" in line) // 1024)
"""


def test_unused_memory_is_released() -> None:
    assert script_output(HELD, "given back") < script_output(HELD, "held") - 20
