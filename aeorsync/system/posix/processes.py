"""The functions of the ``processes`` part that are the same on all Unix systems.

Every command loads this module, so slow imports are inside the functions that need them.
"""

import os
import resource
import select
import signal as signals
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

from aeorsync.system.interface.processes import Signal

if TYPE_CHECKING:
    from subprocess import Popen


_NUMBERS: Final = {
    Signal.INTERRUPT: signals.SIGINT,
    Signal.TERMINATE: signals.SIGTERM,
    Signal.RELOAD: signals.SIGHUP,
}
_WORKER_NICENESS: Final = 10
"""Gives a tenth of the CPU share of other programs. The lowest priority would starve a worker on
a busy machine."""


def run[T](main: Coroutine[Any, Any, T]) -> T:
    import uvloop  # noqa: PLC0415

    return uvloop.run(main)


def add_signal_handler(signal: Signal, callback: Callable[[], object]) -> None:
    import asyncio  # noqa: PLC0415

    asyncio.get_running_loop().add_signal_handler(_NUMBERS[signal], callback)


def reset_signal_handler(signal: Signal) -> None:
    import asyncio  # noqa: PLC0415

    asyncio.get_running_loop().remove_signal_handler(_NUMBERS[signal])
    signals.signal(_NUMBERS[signal], signals.SIG_DFL)


def ignore_signal(signal: Signal) -> None:
    signals.signal(_NUMBERS[signal], signals.SIG_IGN)


def is_signal_ignored(signal: Signal) -> bool:
    return signals.getsignal(_NUMBERS[signal]) is signals.SIG_IGN


@contextmanager
def handle_signal(signal: Signal, callback: Callable[[], object]) -> Iterator[None]:
    before = signals.signal(_NUMBERS[signal], lambda *_: callback())
    try:
        yield
    finally:
        signals.signal(_NUMBERS[signal], before)


@contextmanager
def preserve_signal_handlers() -> Iterator[None]:
    before = {number: signals.getsignal(number) for number in _NUMBERS.values()}
    try:
        yield
    finally:
        for number, handler in before.items():
            signals.signal(number, handler)


def send_signal(pid: int, signal: Signal) -> None:
    _kill(pid, _NUMBERS[signal])


def is_alive(pid: int) -> bool:
    try:
        with suppress(PermissionError):  # it belongs to another user
            _kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def _kill(pid: int, number: int) -> None:
    if not 0 < pid < 1 << 31:  # other numbers select whole groups of processes, or overflow
        raise ProcessLookupError(f"{pid} is not a process id")
    os.kill(pid, number)


def format_kill_command(pid: int) -> str:
    return f"kill -9 {pid}"


def call_after_fork(callback: Callable[[], object]) -> None:
    os.register_at_fork(after_in_child=callback)


def start_detached(command: Sequence[str]) -> int:
    from subprocess import DEVNULL, Popen  # noqa: PLC0415

    return Popen(  # noqa: S603
        command, stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL, start_new_session=True
    ).pid


def stop_child(child: Popen[bytes]) -> None:
    child.terminate()


def start_worker(command: Sequence[str]) -> tuple[Popen[bytes], int]:
    from subprocess import PIPE, Popen  # noqa: PLC0415

    reader, writer = os.pipe()
    try:
        os.set_blocking(writer, False)
        return Popen(command, stdin=PIPE, stdout=PIPE, stderr=writer, bufsize=0), reader  # noqa: S603
    except BaseException:
        os.close(reader)
        raise
    finally:
        os.close(writer)


def read_from_worker(worker: Popen[bytes], size: int, timeout_s: float) -> bytes:
    assert worker.stdout is not None  # noqa: S101  # for the type checker
    source = worker.stdout.fileno()
    waiting = select.poll()
    waiting.register(source, select.POLLIN)
    if not waiting.poll(timeout_s * 1000):
        raise TimeoutError
    return os.read(source, size)


def limit_worker(memory_bytes: int) -> None:
    ignore_signal(Signal.INTERRUPT)
    _lower_limit(resource.RLIMIT_AS, memory_bytes)
    _lower_limit(resource.RLIMIT_CORE, 0)
    with suppress(OSError):  # a service may forbid it
        os.nice(_WORKER_NICENESS)


def _lower_limit(kind: int, maximum: int) -> None:
    """Permanently lower the limit of a resource to at most ``maximum``."""
    with suppress(OSError, ValueError):
        hard = resource.getrlimit(kind)[1]
        if hard != resource.RLIM_INFINITY:
            maximum = min(maximum, hard)
        resource.setrlimit(kind, (maximum, maximum))


def set_cpu_time_limit(seconds: float) -> None:
    signals.setitimer(signals.ITIMER_PROF, seconds)  # an unhandled SIGPROF ends the process


def open_file_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def has_fixed_features() -> bool:
    return False
