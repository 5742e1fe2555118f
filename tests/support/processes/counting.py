"""Counts the Python calls and system calls of real processes, independently of the machine's load.

A process that starts with `counted(folder)` in its environment profiles all its threads, and has
strace attached. It imports all modules first, so the counts do not include loading them.

Work that depends on the elapsed time is left out. Once time is stopped, a timer of `_LONG_TIMER_S`
or more never fires, only shorter timers advance the monotonic clocks, and no file is recent enough
to need a second look. System calls that wait, wake a thread or manage memory are not counted.
"""

import asyncio
import atexit
import ctypes
import json
import math
import os
import re
import socket
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any, ClassVar, Final
from unittest.mock import patch

import uvloop

from aeorsync.device.folder.model import local
from aeorsync.node.server import response
from aeorsync.remote import liveness
from aeorsync.runtime.clock import SystemClock
from tests.support.checkout import ROOT
from tests.support.nodes.processes import wait_until
from tests.support.processes.fork_server import preload_modules
from tests.support.processes.patches import patched

_LONG_TIMER_S: Final = 0.09
"""Shorter timers delay work that is already queued. Longer ones poll, report or time out."""
_TRACED: Final = "%file,%desc,%network,getrandom"
_SYSTEM_CALL: Final = re.compile(r"^(\d+) +(\w+)\((.*)", re.MULTILINE)
_DEPENDS_ON_TIMING: Final = re.compile(
    r"(epoll_|p?poll|p?select|mmap|io_uring)"
    r"|\w+\(\d+<(anon_inode:\[eventfd|pipe:)"  # wakes an event loop
    r"|(read|recv)\w*\(\d+<(socket:|/proc/)"  # returns as much as there is
)
_UNCOUNTED_FILES: Final = (
    f"{ROOT}/tests/",
    f"{ROOT}/aeorsync/system/linux/mounts.py",  # reads all mounts of the machine
    "shibokensupport/",  # the import hook of Qt, if it is installed
)
_SET_PTRACER: Final = 0x59616D61
"""PR_SET_PTRACER of prctl(2): with Yama, lets a process be traced by its own child."""


@dataclass(frozen=True, slots=True)
class Counts:
    """The work of one or more processes.

    Attributes:
        calls: Python calls by file and function. A built-in is listed with the file that calls it.
        system_calls: System calls by name.
    """

    calls: Counter[str] = field(default_factory=Counter)
    system_calls: Counter[str] = field(default_factory=Counter)

    def __add__(self, other: Counts) -> Counts:
        return Counts(self.calls + other.calls, self.system_calls + other.system_calls)


def counted(folder: Path, *, is_time_stopped: bool = False) -> dict[str, str]:
    """Return the variables that make a process count its work, for `Meter`."""
    arguments = f"{str(folder)!r}, is_time_stopped={is_time_stopped}"
    return patched(f"from {__name__} import _Counter; _Counter({arguments}).install()")


class Meter:
    """Reads the counts of one process that was started with `counted`."""

    def __init__(self, folder: Path, pid: int) -> None:
        self._pid = pid
        self._report_file, self._trace_file = folder / f"{pid}.json", folder / f"{pid}.trace"
        self._taken_calls: Counter[str] = Counter()
        self._taken_bytes = 0

    def stop_time(self) -> None:
        """Stop the work that depends on the elapsed time. `await_idle` no longer works then."""
        self._request_report()

    def take(self) -> Counts:
        """Return the work since the last call, after `await_sleeping` or the process's exit."""
        report = self._report()
        calls, self._taken_calls = self._taken_calls, Counter(report["calls"])
        with self._trace_file.open("rb") as trace:
            trace.seek(self._taken_bytes)
            lines = trace.read().rpartition(b"\n")[0]
        self._taken_bytes += len(lines)
        system_calls = Counter(
            name
            for thread, name, arguments in _SYSTEM_CALL.findall(lines.decode())
            if thread != report["thread"] and not _DEPENDS_ON_TIMING.match(f"{name}({arguments}")
        )
        return Counts(self._taken_calls - calls, system_calls)

    def _report(self) -> dict[str, Any]:
        return dict(json.loads(self._report_file.read_bytes()))

    def _request_report(self) -> dict[str, Any]:
        with socket.socket(socket.AF_UNIX) as channel:
            channel.connect(_address(self._pid))
            channel.recv(1)
        return self._report()

    def _sleeping_threads(self) -> list[list[str]] | None:
        """Return how often each thread has been scheduled, or None if one has work to do."""
        own_thread, switches = self._report()["thread"], []
        for thread in Path(f"/proc/{self._pid}/task").iterdir():
            if thread.name != own_thread:
                try:
                    status = (thread / "status").read_text()
                except OSError:  # the thread has just ended
                    return None
                if "State:\tS" not in status:
                    return None
                switches.append(re.findall(r"ctxt_switches:\t(\d+)", status))
        return switches


def await_sleeping(*meters: Meter) -> None:
    """Wait until all threads of the processes sleep at the same moment, with no timer to come."""

    def are_sleeping() -> bool:
        before = [meter._sleeping_threads() for meter in meters]
        return (
            all(before)
            and not any(meter._request_report()["has_short_timers"] for meter in meters)
            and before == [meter._sleeping_threads() for meter in meters]
        )

    wait_until(are_sleeping)


def _address(pid: int) -> str:
    return f"\0aeorsync-test-counts-{pid}"


class _Loop(uvloop.Loop):
    """The product's event loop, with a time that can be stopped."""

    stopped_at: ClassVar[float | None] = None
    short_timers: ClassVar[dict[object, asyncio.TimerHandle]] = {}

    def time(self) -> float:
        return _Loop.stopped_at or super().time()

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., object], *arguments: object, **options: Any
    ) -> asyncio.TimerHandle:
        due = self.time() + delay

        def fire() -> None:
            is_short = self.short_timers.pop(fire, None) is not None
            if _Loop.stopped_at is not None:
                if not is_short:
                    return
                _Loop.stopped_at = max(_Loop.stopped_at, math.nextafter(due, math.inf))
            callback(*arguments)

        timer = super().call_later(delay, fire, **options)
        if delay < _LONG_TIMER_S:
            self.short_timers[fire] = timer
        return timer


class _Counter:
    """Counts the work of this process, and writes a report on request and at exit."""

    def __init__(self, folder: str, *, is_time_stopped: bool) -> None:
        self._files = f"{folder}/{os.getpid()}"
        self._calls: defaultdict[tuple[str, str], int] = defaultdict(int)
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._listener = socket.create_server(_address(os.getpid()), family=socket.AF_UNIX)
        if is_time_stopped:
            _stop_time()

    def install(self) -> None:
        if "aeorsync.cli.main" not in sys.modules:  # the process was not forked
            preload_modules()
        uvloop.run = partial(uvloop.run, loop_factory=_Loop)
        ctypes.CDLL(None).prctl(_SET_PTRACER, ctypes.c_long(-1), 0, 0, 0)
        options = f"-f -qq -y -s0 -e signal=none -e trace={_TRACED} -p {os.getpid()}".split()
        os.posix_spawnp("strace", ["strace", *options, "-o", f"{self._files}.trace"], os.environ)
        wait_until(self._is_traced)
        self._thread.start()
        atexit.register(self._write_report)
        threading.setprofile(self._count)
        sys.setprofile(self._count)

    def _is_traced(self) -> bool:
        trace = Path(f"{self._files}.trace")
        return trace.exists() and trace.stat().st_size > 0  # it lists these very calls

    def _count(self, frame: FrameType, event: str, builtin: Any) -> None:
        if event == "call":
            self._calls[frame.f_code.co_filename, frame.f_code.co_qualname] += 1
        elif event == "c_call":
            self._calls[frame.f_code.co_filename, f"{builtin.__name__}()"] += 1

    def _serve(self) -> None:
        while True:
            with self._listener.accept()[0]:
                _stop_time()
                self._write_report()

    def _write_report(self) -> None:
        sys.setprofile(None)
        timers = _Loop.short_timers.copy().values()
        report = {
            "calls": {
                f"{file.removeprefix(f'{ROOT}/')}: {function}": count
                for (file, function), count in self._calls.copy().items()
                if not file.startswith(_UNCOUNTED_FILES)
            },
            "thread": str(self._thread.native_id),
            "has_short_timers": not all(timer.cancelled() for timer in timers),
        }
        Path(f"{self._files}.json").write_text(json.dumps(report))


def _stop_time() -> None:
    if _Loop.stopped_at is None:
        # Otherwise the wall clock, which keeps running, would suggest that the machine has slept.
        patch.object(liveness, "_CLOCK_JUMP_S", math.inf).start()
        patch.object(local, "TIMESTAMP_RESOLUTION_NS", -math.inf).start()
        date = response.date_field()
        patch.object(response, "_build_date_header", lambda _: date).start()
        _Loop.stopped_at = time.monotonic()
        patch.object(SystemClock, "monotonic", lambda _: _Loop.stopped_at).start()
