"""Sets what this process may use, and how it allocates memory and collects garbage.

A service, a container or an administrator may have set narrower limits, or forbidden to change
them. Then the process goes on with what it has.
"""

import ctypes
import gc
import resource
from contextlib import suppress
from typing import Final

# From <malloc.h> of glibc; other C libraries refuse options that they do not know.
_M_ARENA_MAX: Final = -8
_M_MMAP_THRESHOLD: Final = -3
_M_TRIM_THRESHOLD: Final = -1
ARENAS: Final = 2
"""Heaps that the threads share: as many as threads run C code at once on a small machine. By
default each thread gets a heap of its own, up to eight for each processor. Memory that databases
and compressors free in one heap cannot be used in another: with 16 threads this came to 76 MiB in
half an hour of mixed load."""

LARGEST: Final = 8 << 20
"""Largest allocation in bytes that comes from a heap; larger ones come from the system."""
SPARE: Final = 32 << 20
"""Free bytes that each heap may keep instead of returning them to the system."""

THRESHOLDS: Final = (20_000, 20, 50)
"""Arguments of `gc.set_threshold`: the net number of new objects that starts a search of the
youngest generation, and the searches of each generation before one of the next. An object takes a
few hundred bytes, so at most some MiB of garbage wait."""


def share_arenas() -> bool:
    """Let the threads of this process share their heaps; call this before the first one starts.

    Returns whether the C library supports it.
    """
    return _set(_M_ARENA_MAX, ARENAS)


def search_seldom() -> None:
    """Search for garbage in reference cycles less often, and never among the present objects.

    Call this again after creating more objects that stay for good. Reference counting frees almost
    all objects; only cycles need a search, which visits every object. With the default thresholds,
    a commit of thousands of files started a search every few files, which took a tenth to a fifth
    of all processor time. Imported modules are never garbage.
    """
    gc.freeze()
    gc.set_threshold(*THRESHOLDS)


def keep_spare() -> bool:
    """Keep some freed memory for the next allocations.

    Otherwise each buffer of a MiB or two comes from the system, which has to find and clear its
    pages. In a transfer of 1 GiB that took a third of all system time, at either end.

    Returns whether the C library supports it.
    """
    return _set(_M_MMAP_THRESHOLD, LARGEST) and _set(_M_TRIM_THRESHOLD, SPARE)


def give_back(*, also_old: bool = False) -> None:
    """Free all garbage in reference cycles, and return free memory to the system.

    Each event stream that breaks off leaves a cycle of a hundred objects. They are in the oldest
    generation by then, where `search_seldom` would keep them for hours. No other Python code runs
    meanwhile: 10 ms for 60 000 objects. ``also_old`` searches among those, too, that were
    meant to stay for good.
    """
    if also_old:
        gc.unfreeze()
    gc.collect()
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)


def raise_limit(kind: int) -> None:
    """Allow this process as much of a resource as the system lets it have."""
    with suppress(OSError, ValueError):
        most = resource.getrlimit(kind)[1]
        resource.setrlimit(kind, (most, most))


def lower_limit(kind: int, most: int) -> None:
    """Allow this process at most so much of a resource, for good."""
    with suppress(OSError, ValueError):
        hard = resource.getrlimit(kind)[1]
        if hard != resource.RLIM_INFINITY:
            most = min(most, hard)
        resource.setrlimit(kind, (most, most))


def _set(option: int, value: int) -> bool:
    set_option = getattr(ctypes.CDLL(None), "mallopt", None)
    return set_option is not None and set_option(option, value) == 1
