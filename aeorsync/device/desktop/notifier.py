"""Shows notifications. This is the only module that imports desktop-notifier."""

import asyncio
import subprocess
from collections.abc import Callable
from typing import Final

from desktop_notifier import Button, Capability, DesktopNotifier, Icon

from aeorsync.device.desktop.entries import ICON
from aeorsync.runtime import log
from aeorsync.runtime.concurrency.loop_thread import LoopThread
from aeorsync.system import desktop

_TIMEOUT_S: Final = 10

_log = log.get_logger(__name__)


class Notifier:
    """A connection to the system's notifications. Blocking; callbacks run in another thread."""

    def __init__(self) -> None:
        self._loop = LoopThread()
        self._notifier: DesktopNotifier | None = None

    def show(
        self,
        title: str,
        text: str,
        *,
        on_click: Callable[[], object] | None = None,
        button: tuple[str, Callable[[], object]] | None = None,
    ) -> bool:
        """Show plain text, and return whether the system accepted it."""
        try:
            if command := desktop.notification_command(title, text):
                subprocess.run(command, capture_output=True, timeout=_TIMEOUT_S, check=True)  # noqa: S603
                return True
            sending = self._send(title, text, on_click, [Button(*button)] if button else [])
            return self._loop.run(asyncio.wait_for(sending, _TIMEOUT_S))
        except Exception as error:  # noqa: BLE001  # each backend has errors of its own
            _log.warning("cannot show a notification", title=title, error=error)
            self._loop.close_resource(self._disconnect_if_no_daemon)
            return False

    def close(self) -> None:
        """Stop listening for clicks."""
        self._loop.close()

    async def _disconnect_if_no_daemon(self) -> None:
        """Close a D-Bus connection that found no daemon. The library opens one for each try."""
        backend = getattr(self._notifier, "_backend", None)
        bus = getattr(backend, "bus", None)
        if bus is not None and getattr(backend, "interface", None) is None:
            bus.disconnect()

    async def _send(
        self, title: str, text: str, on_click: Callable[[], object] | None, buttons: list[Button]
    ) -> bool:
        if self._notifier is None:
            self._notifier = DesktopNotifier("aeorsync", Icon(path=ICON))
        # Xfce's daemon reports clicks only on buttons.
        if on_click and Capability.ON_CLICKED not in await self._notifier.get_capabilities():
            buttons = [*buttons, Button("Open", on_click)]
        if await _may_interpret_markup(self._notifier):
            text = desktop.escape_notification(text)
        delivered = asyncio.Event()  # the library logs a failure instead of raising it
        await self._notifier.send(
            title,
            text,
            buttons=buttons,
            on_clicked=on_click,
            on_dispatched=delivered.set,
        )
        return delivered.is_set()


async def _may_interpret_markup(notifier: DesktopNotifier) -> bool:
    """Whether a body must be escaped. A D-Bus daemon without markup would show the escapes."""
    await notifier.get_capabilities()  # connects, but omits this capability from its result
    daemon = getattr(getattr(notifier, "_backend", None), "interface", None)
    return daemon is None or "body-markup" in await daemon.call_get_capabilities()
