"""Assembles the desktop process.

thread     runs
------     ----
main       Qt: the tray icon and the network's state (`tray`)
worker     the status, notifications and commands (`monitor`)
own loop   clicks on notifications (`notifier`)
own loop   the local page (`page`)
"""

import os
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from aeorsync.config.folders import find_config_file
from aeorsync.config.settings import Exit
from aeorsync.device.desktop import instance
from aeorsync.device.desktop.alerts import Notification
from aeorsync.device.desktop.monitor import Command, Monitor
from aeorsync.device.desktop.notifier import Notifier
from aeorsync.device.desktop.page.server import PageServer
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.system import desktop, processes
from aeorsync.system.interface.processes import Signal

if TYPE_CHECKING:
    from aeorsync.device.desktop.tray import Tray

_QT_ADVICE: Final = f"{desktop.qt_advice()}. Syncing works without the desktop app"


def run(on_started: Callable[[], None]) -> None:
    """Run the desktop app until the user quits it.

    Raises:
        AlreadyRunningError: This user has a desktop process already.
        DesktopError: Qt cannot be loaded.
    """
    with instance.claim(), closing(Notifier()) as notifier, ExitStack() as stack:

        def notify(notification: Notification) -> bool:
            sync_anyway = ("Sync anyway", partial(monitor.submit, Command.SYNC_ANYWAY))
            return notifier.show(
                notification.title,
                notification.text,
                on_click=partial(monitor.submit, Command.OPEN),
                button=sync_anyway if notification.offers_sync_anyway else None,
            )

        try:
            # The file manager's directory would keep its disk from being ejected.
            if find_config_file().is_absolute():
                os.chdir(Path(sys.executable).anchor)
            monitor = Monitor(notify)
            quit_app = partial(monitor.submit, Command.QUIT)
            for signal in (Signal.INTERRUPT, Signal.TERMINATE):
                stack.enter_context(processes.handle_signal(signal, quit_app))
            tray = _create_tray(monitor)
            stack.enter_context(PageServer())
            stack.enter_context(instance.mark_running())
        except (AeorError, OSError) as error:
            instance.record_failure(error.message if isinstance(error, AeorError) else str(error))
            raise
        on_started()
        monitoring = blocking.submit(monitor.run)
        try:
            tray.run(is_finished=monitoring.done)
        finally:
            quit_app()
            monitoring.result()


def _create_tray(monitor: Monitor) -> Tray:
    try:
        from aeorsync.device.desktop.tray import Tray  # noqa: PLC0415  # needs libraries of the system
    except ImportError as error:
        raise instance.DesktopError(f"Qt cannot be loaded: {error}. {_QT_ADVICE}") from error
    return Tray(monitor, _exit_before_abort)


def _exit_before_abort() -> NoReturn:
    """Exit with advice. Qt cannot continue, and no exception can pass through it."""
    message = f"Qt cannot use the display. Check that it exists. {_QT_ADVICE}"
    instance.record_failure(message)
    print(f"error: {message}", file=sys.stderr, flush=True)  # noqa: T201
    os._exit(Exit.FAILED)
