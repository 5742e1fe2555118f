"""The ``processes`` part for macOS."""

import resource
from contextlib import suppress
from typing import Final

from aeorsync.system import fallbacks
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

_OPEN_FILE_LIMITS: Final = (65_536, 24_576, 10_240, 4096, 1024)
"""The hard limit is usually infinite, but the kernel may refuse a soft limit above
``kern.maxfilesperproc`` or ``OPEN_MAX`` (10,240). Processes start with 256."""


def raise_open_file_limit() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in _OPEN_FILE_LIMITS:
        limit = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        if soft == resource.RLIM_INFINITY or limit <= soft:
            return
        with suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            return
    fallbacks.record("RLIMIT_NOFILE", "the system refused a higher limit")


def limit_malloc_arenas(count: int) -> bool:  # noqa: ARG001
    return False


def set_malloc_thresholds(mmap_bytes: int, trim_bytes: int) -> bool:  # noqa: ARG001
    return False


def trim_heaps() -> None:
    """Do nothing: the allocator returns free memory by itself."""


def boot_id() -> str:
    from aeorsync.system.macos.native import identifiers  # noqa: PLC0415 - loads ctypes

    return identifiers.BOOT_ID.load() or ""


def uptime_s() -> float | None:
    return None
