"""Ends a mount or a sync when the process is asked to stop."""

import asyncio
from collections.abc import Callable
from functools import partial

from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal


def catch_stop_signals(on_signal: Callable[[Signal], None]) -> None:
    """Call ``on_signal`` in the running event loop on Ctrl-C, SIGTERM or a closed terminal.

    The same signal again ends the process at once.
    """

    def receive(signal: Signal) -> None:
        processes.reset_signal_handler(signal)
        on_signal(signal)

    for signal in Signal:
        is_under_nohup = signal is Signal.RELOAD and processes.is_signal_ignored(signal)
        if not is_under_nohup:
            processes.add_signal_handler(signal, partial(receive, signal))


class StopSignals:
    """Catches Ctrl-C, SIGTERM and a closed terminal. The same signal again ends the process."""

    def __init__(self) -> None:
        """Install the handlers in the running event loop."""
        self._received = asyncio.Event()
        catch_stop_signals(lambda _: self._received.set())

    @property
    def is_received(self) -> bool:
        """Whether one of the signals has arrived."""
        return self._received.is_set()

    async def wait(self) -> None:
        """Wait for one of the signals."""
        await self._received.wait()
