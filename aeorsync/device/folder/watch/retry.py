"""The retry policy of a watched folder: why it waits, for how long, and when that is reported.

One `Retry` serves a folder for as long as it is watched. `FolderSync.watch` waits with it while
the folder can stay open (`keeps_folder_open`), so that it goes on noticing local changes. It
raises every other error. Its caller then closes the folder, waits with the same `Retry`, and opens
the folder again.
"""

import errno
import math
import re
import sqlite3
import traceback
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from aeorsync.device.folder.disk.root import DiskError, RootGoneError
from aeorsync.device.folder.ledger.database import LedgerWriteError
from aeorsync.device.folder.model.events import (
    Blocked,
    Cause,
    Failure,
    Offline,
    Online,
    Report,
    Resumed,
)
from aeorsync.device.folder.moves.synced_path import PathMovedError
from aeorsync.device.folder.observe.changes import OtherClusterError
from aeorsync.errors import (
    AeorError,
    BusyError,
    CorruptError,
    DeniedError,
    FolderMismatchError,
    ForgedError,
    NodeChangedError,
    StartupError,
    UnauthorizedError,
    UntrustedError,
)
from aeorsync.runtime import randomness
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import loop_time, time_limit

FIRST_PAUSE_S: Final = 0.5
_MAX_PAUSE_S: Final = {
    Cause.FOLDER: 2.0,
    Cause.BUSY: 2.0,
    Cause.DISK: 5.0,
    Cause.MOVED: 5.0,
    Cause.ERROR: 60.0,
}
_DEFAULT_MAX_PAUSE_S: Final = 15.0
_LONG_PAUSE_S: Final = 60.0
_PAUSE_TO_SCAN_RATIO: Final = 10
"""Passes that fail again and again take at most a tenth of the time, up to `_LONG_PAUSE_S`."""
_OFFLINE_CAUSES: Final = frozenset({Cause.SERVER, Cause.UNTRUSTED, Cause.REFUSED})
_BACKOFF_RESET_S: Final = 10.0
"""A failure this soon after a recovery continues the backoff, so that flapping slows down."""
# The first match counts, because some of these classes are subclasses of others.
_CAUSES: Final[tuple[tuple[type[Exception], Cause], ...]] = (
    (RootGoneError, Cause.FOLDER),
    (PathMovedError, Cause.MOVED),
    (OtherClusterError, Cause.OTHER_CLUSTER),
    (FolderMismatchError, Cause.PRIVATE),
    (ForgedError, Cause.PRIVATE),
    (UntrustedError, Cause.UNTRUSTED),
    (UnauthorizedError, Cause.REFUSED),
    (DeniedError, Cause.REFUSED),
    (BusyError, Cause.BUSY),
    (CorruptError, Cause.DAMAGED),
    (LedgerWriteError, Cause.DISK),
    (DiskError, Cause.DISK),
    (OSError, Cause.DISK),
    (StartupError, Cause.DISK),
    (AeorError, Cause.SERVER),
)


def cause_of(error: Exception) -> Cause:
    """Return the kind of obstacle that an error stands for."""
    if isinstance(error.__cause__, sqlite3.OperationalError):
        return Cause.DISK
    return next((cause for kind, cause in _CAUSES if isinstance(error, kind)), Cause.ERROR)


def keeps_folder_open(error: AeorError) -> bool:
    """Whether the next attempt can use the same open folder, ledger and client."""
    return error.retry and not isinstance(error, RootGoneError | UntrustedError | NodeChangedError)


def describe_error(error: Exception) -> str:
    """Return the message of an error; for an unexpected one, also where it was raised."""
    if isinstance(error, AeorError):
        return error.message
    if isinstance(error, OSError) and error.strerror:
        is_named = error.filename and error.errno not in {errno.EMFILE, errno.ENFILE}
        return f"{error.filename}: {error.strerror}" if is_named else error.strerror
    frames = traceback.extract_tb(error.__traceback__)
    where = f" ({Path(frames[-1].filename).name}, line {frames[-1].lineno})" if frames else ""
    return f"{type(error).__name__}: {error}{where}"


class Retry:
    """Backs off after failures, and reports each change of their cause. For one event loop.

    Attributes:
        failure: The event that reported the current cause; None while the folder syncs.
    """

    def __init__(
        self, report: Report, explain: Callable[[Exception], str] = describe_error
    ) -> None:
        """``explain`` returns the message that is reported for an error."""
        self.failure: Failure | None = None
        self._report = report
        self._explain = explain
        self._failures = 0
        self._recovered_at = math.inf
        self._opened_at: float | None = None

    def record_opened(self) -> None:
        """Record that this attempt has opened the folder, and will scan all of it."""
        self._opened_at = loop_time()

    def record_failure(self, error: Exception, *, is_listening: bool = False) -> float:
        """Count a failed attempt; return the seconds to wait before the next one.

        A caller that ``is_listening`` to the server's events notices its return without attempts.
        """
        if self.failure is None and loop_time() - self._recovered_at >= _BACKOFF_RESET_S:
            self._failures = 0
        self._failures += 1
        cause = cause_of(error)
        maximum = _MAX_PAUSE_S.get(cause, _DEFAULT_MAX_PAUSE_S)
        if is_listening and cause is Cause.SERVER:
            maximum = _LONG_PAUSE_S
        seconds = backoff(self._failures, FIRST_PAUSE_S, maximum, randomness.fraction())
        if self.failure is not None and self._opened_at is not None:
            seconds = max(
                seconds, min(_PAUSE_TO_SCAN_RATIO * (loop_time() - self._opened_at), _LONG_PAUSE_S)
            )
        self._opened_at = None
        kind = Offline if cause in _OFFLINE_CAUSES else Blocked
        # A file name in it may not be UTF-8, which JSON cannot hold.
        reason = self._explain(error).encode(errors="backslashreplace").decode()
        failure = kind(reason, seconds, cause)
        if self.failure is None or _normalize_failure(self.failure) != _normalize_failure(failure):
            self.failure = failure
            self._report(failure)
        return seconds

    def record_success(self) -> None:
        """Record that syncing works."""
        if self.failure is not None:
            event = Online() if isinstance(self.failure, Offline) else Resumed()
            self.failure, self._recovered_at = None, loop_time()
            self._report(event)

    @staticmethod
    async def wait(seconds: float, until_changed: Callable[[], Awaitable[None]]) -> None:
        """Wait before the next attempt, but no longer than ``until_changed`` takes to return."""
        async with time_limit(seconds):
            await until_changed()


def _normalize_failure(failure: Failure) -> tuple[Cause, str]:
    """Return a failure without the numbers, such as seconds, that differ between attempts."""
    return failure.cause, re.sub(r"\d+", "", failure.reason)
