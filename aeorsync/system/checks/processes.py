"""Contract checks of the ``processes`` part, with Python child processes."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import Popen
from typing import Final

from aeorsync.system import processes
from aeorsync.system.checking import (
    CheckFailedError,
    NotSupportedError,
    missing_feature,
    require,
)
from aeorsync.system.interface.processes import Signal

_TIMEOUT_S: Final = 60.0
_PRELUDE: Final = """
import os, sys, time
from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal
def report(text): os.write(1, f"{text} ".encode())
"""
_HANDLE_SIGNALS: Final = """
import asyncio
async def main():
    stop = asyncio.Event()
    processes.add_signal_handler(Signal.TERMINATE, stop.set)
    processes.add_signal_handler(Signal.RELOAD, lambda: report("reloaded"))
    report(os.getpid())
    await asyncio.wait_for(stop.wait(), 120)
    report("stopped")
processes.run(main())
"""
_EXCEED_MEMORY: Final = """
processes.limit_worker(256 << 20)
try:
    bytes(512 << 20)
except MemoryError:
    report("refused")
"""
_EXCEED_CPU_TIME: Final = """
processes.limit_worker(1 << 40)
report("started")
processes.set_cpu_time_limit(0.05)
until = time.process_time() + 1.5
while time.process_time() < until: pass
report("survived")
"""


def check_stop_and_reload(_: Path) -> None:
    """A process can be asked to reload, and to stop in order."""
    with _run_worker(_HANDLE_SIGNALS) as worker:
        processes.send_signal(int(_read_word(worker)), Signal.RELOAD)
        require(_read_word(worker) == "reloaded", "the request to reload did not arrive")
        processes.stop_child(worker)
        require(_read_word(worker) == "stopped", "the process ended without its handler")
        require(worker.wait(_TIMEOUT_S) == 0, "the process failed while it stopped")


def check_liveness(_: Path) -> None:
    """A running process is alive, and one that has exited is not."""
    with _run_worker("sys.stdin.read()") as worker:
        require(processes.is_alive(worker.pid), "a running process is reported as ended")
        worker.kill()
        worker.wait(_TIMEOUT_S)
        require(not processes.is_alive(worker.pid), "an ended process is reported as running")


def check_worker_timeout(_: Path) -> None:
    """Waiting for a silent worker ends after the timeout."""
    with _run_worker("sys.stdin.read()") as worker:
        try:
            processes.read_from_worker(worker, 1, 0.05)
        except TimeoutError:
            return
    raise CheckFailedError("the read returned instead of timing out")


def check_memory_limit(_: Path) -> None:
    """A worker cannot exceed its memory limit."""
    with _run_worker(_EXCEED_MEMORY) as worker:
        is_refused = _read_word(worker) == "refused"
        require(worker.wait(_TIMEOUT_S) == 0, "the worker failed")
    if not is_refused:
        raise missing_feature("the system does not enforce the limit")


def check_cpu_time_limit(_: Path) -> None:
    """A worker ends when it exceeds its processor time limit."""
    with _run_worker(_EXCEED_CPU_TIME) as worker:
        require(_read_word(worker) == "started", "the worker failed")
        if _read_word(worker):
            raise NotSupportedError("the limit was not enforced within 1.5 seconds")


def check_boot_id(_: Path) -> None:
    """All processes see the same boot id."""
    if not processes.boot_id():
        raise missing_feature("the system has no boot id")
    with _run_worker("report(processes.boot_id())") as worker:
        require(_read_word(worker) == processes.boot_id(), "two processes see different ids")


@contextmanager
def _run_worker(source: str) -> Iterator[Popen[bytes]]:
    worker, stderr = processes.start_worker([sys.executable, "-P", "-c", _PRELUDE + source])
    try:
        yield worker
    finally:
        worker.kill()
        worker.communicate()
        os.close(stderr)


def _read_word(worker: Popen[bytes]) -> str:
    """Return the worker's next report, or "" if it has exited."""
    word = b""
    while (byte := processes.read_from_worker(worker, 1, _TIMEOUT_S)).strip():
        word += byte
    return word.decode()
