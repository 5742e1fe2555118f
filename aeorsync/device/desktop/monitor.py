"""Polls the status of the folders, sends notifications, and carries out the tray's commands.

The monitor runs in its own thread, so a slow disk or notification daemon never freezes the menu.
It shares only files with the sync service, which therefore does not depend on it.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import Enum, auto
from queue import Empty, SimpleQueue
from typing import Final

from aeorsync.device.desktop.alerts import (
    AlertHistory,
    Notification,
    attention_alerts,
    find_alerts,
)
from aeorsync.device.desktop.key_expiry import KeyExpiries
from aeorsync.device.desktop.summary import Badge, Summary, active_folders, summarize
from aeorsync.device.service.attention import AttentionList, read_attention
from aeorsync.device.service.folder_list import FolderList, list_folders, user_pauses
from aeorsync.errors import AeorError
from aeorsync.runtime import log
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.redact import redact
from aeorsync.system import desktop, processes

_POLL_S: Final = 2
_HOUR_S: Final = 3600
_FIRST_RETRY_S: Final = 2
_MAX_RETRY_S: Final = 6 * _HOUR_S

_log = log.get_logger(__name__)


class Command(Enum):
    """A request from the tray menu, a notification or the system."""

    OPEN = auto()
    PAUSE = auto()
    PAUSE_FOR_AN_HOUR = auto()
    RESUME = auto()
    SYNC_ANYWAY = auto()
    ENTER_METERED = auto()
    LEAVE_METERED = auto()
    QUIT = auto()


class Monitor:
    """The part of the desktop app that needs no GUI. Only `submit` is thread-safe.

    Attributes:
        summary: The latest state, which any thread may read.
    """

    def __init__(
        self, notify: Callable[[Notification], bool], clock: WallClock | None = None
    ) -> None:
        """``notify`` shows a notification, and returns whether it was delivered."""
        self.summary = Summary(Badge.NONE, ("Starting",))
        self._notify = notify
        self._clock = clock or SystemClock()
        self._commands: SimpleQueue[Command] = SimpleQueue()
        self._pauses = user_pauses()
        self._history = AlertHistory()
        self._expiries = KeyExpiries()
        self._is_metered = False
        self._retry_s, self._retry_at = _FIRST_RETRY_S, 0.0
        self._last_error = ""

    def submit(self, command: Command) -> None:
        """Queue a command. This is also safe in a signal handler."""
        self._commands.put(command)

    def run(self) -> None:
        """Poll and carry out commands until `Command.QUIT`."""
        command = None
        while command is not Command.QUIT:
            try:
                command = self._commands.get(timeout=_POLL_S)
            except Empty:
                self.poll()
            else:
                self.execute(command)
        # Nothing would notice the end of the metered network from now on.
        with suppress(AeorError, OSError):
            self._pauses.end_metered()

    def execute(self, command: Command) -> None:
        """Carry out a command, and update the state."""
        try:
            match command:
                case Command.OPEN:
                    # Starting a browser may block until it exits.
                    processes.start_detached([*desktop.program_command(), "desktop", "open"])
                case Command.PAUSE:
                    self._pauses.pause()
                case Command.PAUSE_FOR_AN_HOUR:
                    self._pauses.pause(seconds=_HOUR_S)
                case Command.RESUME:
                    self._pauses.resume()
                case Command.SYNC_ANYWAY:
                    self._pauses.allow_metered()
                case Command.ENTER_METERED:
                    self._is_metered = True
                case Command.LEAVE_METERED:
                    self._is_metered = False
                    self._pauses.end_metered()
                case Command.QUIT:
                    return
        except (AeorError, OSError) as error:
            self._notify(Notification("Nothing was changed", _describe_error(error)))
        self.poll()

    def poll(self) -> None:
        """Renew a pause for a metered network, read the status, and send what is due."""
        error = ""
        try:
            if self._is_metered:
                self._pauses.renew_metered()
        except (AeorError, OSError) as failure:
            error = _describe_error(failure)
        try:
            listing = list_folders()
        except (AeorError, OSError) as failure:
            error = _describe_error(failure)
            self.summary = Summary(Badge.ERROR, ("Cannot read the status",))
        else:
            attention = read_attention(folder.status for folder in active_folders(listing))
            self.summary = summarize(listing, self._clock.now_ms(), attention)
            self._send_due_notifications(listing, attention)
        if error and error != self._last_error:
            _log.warning("cannot update the state", error=error)
        self._last_error = error

    def _send_due_notifications(
        self, listing: FolderList, attention: Sequence[AttentionList]
    ) -> None:
        now_ms, monotonic_s = self._clock.now_ms(), self._clock.monotonic()
        alerts = find_alerts(
            listing, self._expiries.update(active_folders(listing), now_ms), now_ms
        )
        alerts += attention_alerts(attention)
        for notification in self._history.find_due(alerts, listing, monotonic_s):
            if monotonic_s < self._retry_at:
                return
            if self._notify(notification):
                self._history.mark_reported(notification)
                self._retry_s = _FIRST_RETRY_S
            else:  # at login, the notification daemon may start later than this process
                self._retry_at = monotonic_s + self._retry_s
                self._retry_s = min(2 * self._retry_s, _MAX_RETRY_S)


def _describe_error(error: AeorError | OSError) -> str:
    return redact(error.message if isinstance(error, AeorError) else str(error))
