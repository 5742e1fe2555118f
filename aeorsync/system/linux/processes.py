"""The ``processes`` part for Linux."""

import resource
import time
from contextlib import suppress
from typing import Final

from aeorsync.system.posix.processes import (
    add_signal_handler,
    call_after_fork,
    format_kill_command,
    handle_signal,
    has_fixed_features,
    ignore_signal,
    is_alive,
    is_signal_ignored,
    limit_worker,
    open_file_limit,
    preserve_signal_handlers,
    read_from_worker,
    reset_signal_handler,
    run,
    send_signal,
    set_cpu_time_limit,
    start_detached,
    start_worker,
    stop_child,
)

_BOOT_ID: Final = "/proc/sys/kernel/random/boot_id"
_MAX_OPEN_FILES: Final = 1 << 20
"""Child processes inherit the limit, and some close every possible descriptor one by one."""
# From <malloc.h> of glibc; other C libraries refuse options that they do not know.
_M_ARENA_MAX: Final = -8
_M_MMAP_THRESHOLD: Final = -3
_M_TRIM_THRESHOLD: Final = -1


def raise_open_file_limit() -> None:
    with suppress(OSError, ValueError):
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _MAX_OPEN_FILES)), hard))


def limit_malloc_arenas(count: int) -> bool:
    return _call_libc("mallopt", _M_ARENA_MAX, count)


def set_malloc_thresholds(mmap_bytes: int, trim_bytes: int) -> bool:
    return _call_libc("mallopt", _M_MMAP_THRESHOLD, mmap_bytes) and _call_libc(
        "mallopt", _M_TRIM_THRESHOLD, trim_bytes
    )


def trim_heaps() -> None:
    _call_libc("malloc_trim", 0)


def _call_libc(name: str, *arguments: int) -> bool:
    """Return whether the C library has a function, and the call returned 1."""
    import ctypes  # noqa: PLC0415  # slow to load, and most commands do not need it

    function = getattr(ctypes.CDLL(None), name, None)
    return function is not None and function(*arguments) == 1


def boot_id() -> str:
    with suppress(OSError), open(_BOOT_ID, encoding="ascii") as file:  # noqa: PTH123
        return file.read().strip()
    return ""


def uptime_s() -> float | None:
    return time.clock_gettime(time.CLOCK_BOOTTIME)
