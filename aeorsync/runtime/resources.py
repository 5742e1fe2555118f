"""Configures the process's memory allocator and garbage collector."""

import gc
from typing import Final

from aeorsync.system import processes

ARENAS: Final = 2
"""The number of malloc arenas that threads share. It matches the number of threads that run C code
concurrently on a small machine. By default each thread gets its own arena, up to eight per
processor. Memory that databases and compressors free in one arena cannot be reused in another.
With 16 threads, that wasted 76 MiB in half an hour of mixed load."""

MMAP_THRESHOLD: Final = 8 << 20
"""Largest allocation in bytes that comes from a heap; larger ones come from the system."""
TRIM_THRESHOLD: Final = 32 << 20
"""Free bytes that each heap may keep instead of returning them to the system."""

GC_THRESHOLDS: Final = (20_000, 20, 50)
"""Arguments of `gc.set_threshold`: the net number of new objects that triggers a collection of the
youngest generation, then the number of collections of each generation before the next older one is
collected. An object takes a few hundred bytes, so at most a few MiB of garbage accumulate."""


def limit_malloc_arenas() -> bool:
    """Let the threads of this process share their heaps; call this before the first one starts.

    Returns whether the C library supports it.
    """
    return processes.limit_malloc_arenas(ARENAS)


def reduce_gc_frequency() -> None:
    """Run the cyclic garbage collector less often, and exclude all existing objects.

    Call this function again after creating more permanent objects. Reference counting frees almost
    all objects. Only cycles need a collection, which visits every object. With the default
    thresholds, a commit of thousands of files triggered a collection every few files, which took
    10 to 20 % of all CPU time. Imported modules are never garbage.
    """
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)


def retain_freed_memory() -> bool:
    """Make the allocator retain some freed memory for later allocations.

    Otherwise each buffer of one or two MiB comes from the kernel, which has to find and clear its
    pages. In a transfer of 1 GiB, that took a third of all system time on both ends.

    Returns whether the C library supports this.
    """
    return processes.set_malloc_thresholds(MMAP_THRESHOLD, TRIM_THRESHOLD)


def release_memory(*, also_old: bool = False) -> None:
    """Collect all cyclic garbage, and return free memory to the system.

    Each interrupted event stream leaves a cycle of a hundred objects. By then they are in the
    oldest generation, where `reduce_gc_frequency` would retain them for hours. The collection
    blocks all other Python code, for 10 ms per 60,000 objects. ``also_old`` includes the objects
    that were frozen as permanent.
    """
    if also_old:
        gc.unfreeze()
    gc.collect()
    processes.trim_heaps()
