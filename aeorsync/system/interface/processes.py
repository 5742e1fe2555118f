"""The ``processes`` part: the event loop, signals, child processes and resource limits."""

from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence
    from contextlib import AbstractContextManager
    from subprocess import Popen


class Signal(Enum):
    """A request that a process receives from outside."""

    INTERRUPT = auto()
    """Ctrl-C. On Windows, also Ctrl-Break."""
    TERMINATE = auto()
    """SIGTERM. On Windows, a named event, a closed console window, logoff or shutdown."""
    RELOAD = auto()
    """SIGHUP, which a closing terminal also sends. On Windows, a named event."""


class Processes(Protocol):
    """Controls this process and others. Only the main thread may change signal handlers."""

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine like `asyncio.run`, on the fastest event loop of this system."""

    def add_signal_handler(self, signal: Signal, callback: Callable[[], object]) -> None:
        """Call ``callback`` in the running event loop on each signal, until that loop closes."""

    def reset_signal_handler(self, signal: Signal) -> None:
        """Remove the running loop's handler, so that the next such signal ends the process."""

    def ignore_signal(self, signal: Signal) -> None:
        """Ignore a signal until a handler is added for it."""

    def is_signal_ignored(self, signal: Signal) -> bool:
        """Whether a signal is ignored, as `Signal.RELOAD` is under ``nohup``."""

    def handle_signal(
        self, signal: Signal, callback: Callable[[], object]
    ) -> AbstractContextManager[None]:
        """Call ``callback`` on each signal within a block that runs no event loop.

        The callback may run in any thread.
        """

    def preserve_signal_handlers(self) -> AbstractContextManager[None]:
        """Restore all signal handlers at the end of a block."""

    def send_signal(self, pid: int, signal: Signal) -> None:
        """Send a signal to a process of the same user, without waiting for its effect.

        Raises:
            ProcessLookupError: There is no such process. On Windows, also if the process has
                never had a handler for `Signal.TERMINATE` or `Signal.RELOAD`.
            PermissionError: The process belongs to another user.
        """

    def is_alive(self, pid: int) -> bool:
        """Whether a process exists. The system may have reused the id for another program."""

    def format_kill_command(self, pid: int) -> str:
        """Return the command with which a user ends a process that does not respond."""

    def call_after_fork(self, callback: Callable[[], object]) -> None:
        """Call ``callback`` in each forked child, if the system can fork."""

    def start_detached(self, command: Sequence[str]) -> int:
        """Start a program that outlives this process and its terminal, and return its id.

        The program has no window and no input, and its output is discarded.
        """

    def stop_child(self, child: Popen[bytes]) -> None:
        """Send `Signal.TERMINATE` to a child, which ends at once if it has no handler yet.

        Use this instead of ``Popen.terminate``, which kills the process on Windows.
        """

    def start_worker(self, command: Sequence[str]) -> tuple[Popen[bytes], int]:
        """Start a child with unbuffered pipes for its input and output.

        Also returns the descriptor of a pipe with its error output, which the caller closes.
        Output that does not fit into that pipe is dropped. The worker must exit at the end of its
        input, so that it does not outlive this process.
        """

    def read_from_worker(self, worker: Popen[bytes], size: int, timeout_s: float) -> bytes:
        """Read up to ``size`` bytes of a worker's output. An empty result means that it exited.

        Raises:
            TimeoutError: Nothing arrived in time. The worker is unusable and must be killed.
        """

    def limit_worker(self, memory_bytes: int) -> None:
        """Limit the memory of this process, lower its priority and make it ignore Ctrl-C.

        A limit that the system forbids is skipped.
        """

    def set_cpu_time_limit(self, seconds: float) -> None:
        """End this worker once it has used so much more CPU time. Zero removes the limit."""

    def open_file_limit(self) -> int:
        """Return how many files this process may have open."""

    def raise_open_file_limit(self) -> None:
        """Raise `open_file_limit` as far as the system allows."""

    def limit_malloc_arenas(self, count: int) -> bool:
        """Make all threads share ``count`` heaps. Returns whether the allocator supports it."""

    def set_malloc_thresholds(self, mmap_bytes: int, trim_bytes: int) -> bool:
        """Set the largest allocation from a heap, and how much free memory a heap may keep.

        Returns whether the allocator supports it.
        """

    def trim_heaps(self) -> None:
        """Return free heap memory to the system, if the allocator does not do so itself."""

    def boot_id(self) -> str:
        """Return a text that changes whenever the machine boots, or "" if there is none."""

    def uptime_s(self) -> float | None:
        """Return the time since the machine booted, including sleep, or None if it is unknown."""

    def has_fixed_features(self) -> bool:
        """Whether every supported version and setup of this system has the same features."""
