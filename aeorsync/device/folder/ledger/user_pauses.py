"""Stores the pauses of ``aeorsync sync pause`` and of metered networks.

They are kept in ``pauses.json`` in the state directory, so they survive restarts. Clients poll the
file. Writers replace it atomically, under a lock.

A timed pause ends by the wall clock, so time asleep or switched off counts. If the clock is set
back by more than the pause's length, the pause ends too, rather than lasting for months.
"""

from collections.abc import Callable
from enum import StrEnum
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.ledger.lock import try_lock_briefly
from aeorsync.device.folder.ledger.registry import is_same_folder
from aeorsync.errors import BusyError
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.command_lines import visible_path
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import locks
from aeorsync.system.interface.files import FileDescriptor

METERED_PAUSE_S: Final = 90
"""How long the pause for a metered network lasts unless it is renewed."""
_RENEW_AFTER_MS: Final = 30_000
_FILE: Final = "pauses.json"


class PauseReason(StrEnum):
    """Why a folder is paused. The value appears in JSON output."""

    USER = "user"
    METERED = "metered"


class Pause(msgspec.Struct, frozen=True):
    """A pause. Times are milliseconds since the Unix epoch; ``until`` is 0 if it has no end."""

    reason: PauseReason
    since: int
    until: int = 0

    def is_active(self, now_ms: int) -> bool:
        """Whether the pause is in force."""
        return not self.until or 0 < self.until - now_ms <= 2 * (self.until - self.since)


class _Stored(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file.

    Attributes:
        folders: The pauses of single folders, by local path.
        everything: The pause of all folders, including those that are added later.
        resumed: Folders that ``everything`` no longer applies to.
        metered_allowed: Folders that sync in spite of ``metered``; the empty string for all.
    """

    folders: dict[str, Pause] = {}
    everything: Pause | None = None
    resumed: tuple[str, ...] = ()
    metered: Pause | None = None
    metered_allowed: tuple[str, ...] = ()


class Pauses:
    """The pauses of this user's folders. Blocking.

    Methods that change them raise `OSError` or `BusyError` if the file cannot be written.
    """

    def __init__(self, home: Path, clock: WallClock | None = None) -> None:
        """``home`` is aeorsync's state directory."""
        self._file = home / _FILE
        self._clock = clock or SystemClock()

    def find(self, local: Path) -> Pause | None:
        """Return the pause of a folder or mount; of several, the user's that lasts longest."""
        stored, local = self._read(), visible_path(local)
        found = [pause for name, pause in stored.folders.items() if _names(name, local)]
        if stored.everything and not any(_names(name, local) for name in stored.resumed):
            found.append(stored.everything)
        if found:
            return max(found, key=lambda pause: (not pause.until, pause.until))
        is_allowed = any(not name or _names(name, local) for name in stored.metered_allowed)
        return None if is_allowed else stored.metered

    def pause(self, local: Path | None = None, seconds: int | None = None) -> None:
        """Pause one folder or all, for some time or until `resume`.

        Pausing all folders does not shorten the pause of a single one.
        """
        now = self._clock.now_ms()
        pause = Pause(PauseReason.USER, now, 0 if seconds is None else now + seconds * 1000)

        def change(stored: _Stored) -> _Stored:
            if local is None:
                return replace(stored, everything=pause, resumed=())
            stored = _without_user_pause(stored, local)
            return replace(stored, folders={**stored.folders, str(local): pause})

        self._update(change)

    def resume(self, local: Path | None = None) -> None:
        """Resume one folder or all. On a metered network, this applies until it is left."""

        def change(stored: _Stored) -> _Stored:
            if local is None:
                return _Stored(metered=stored.metered, metered_allowed=("",))
            allowed = tuple(sorted({*stored.metered_allowed, str(local)}))
            return replace(_without_user_pause(stored, local), metered_allowed=allowed)

        self._update(change)

    def forget(self, local: Path) -> None:
        """Remove the pause of a single folder that is no longer synced."""
        self._update(lambda stored: replace(stored, folders=_other_folders(stored, local)))

    def renew_metered(self) -> None:
        """Pause all folders for `METERED_PAUSE_S`. Frequent calls write only now and then."""
        now = self._clock.now_ms()
        last = self._read().metered
        if last is None or not 0 <= now - last.since < _RENEW_AFTER_MS:
            pause = Pause(PauseReason.METERED, now, now + METERED_PAUSE_S * 1000)
            self._update(lambda stored: replace(stored, metered=pause))

    def allow_metered(self) -> None:
        """Sync on this metered network, until it is left. The user's own pauses remain."""
        self._update(lambda stored: replace(stored, metered_allowed=("",)))

    def end_metered(self) -> None:
        """End the pause for a metered network. The next such network pauses all folders again."""
        self._update(lambda stored: replace(stored, metered=None))

    def _read(self) -> _Stored:
        """Return the pauses that are in force. A damaged file has none, and causes a warning."""
        try:
            stored = state_files.read_json(self._file, _Stored)
        except StateFileError as error:
            if error.os_error and not isinstance(error.os_error, PermissionError):
                raise error.os_error from None  # it may pass, and must not end a pause
            error.warn("The pauses in it do not apply. Pause again, or delete the file")
            return _Stored()
        return _Stored() if stored is None else _only_active(stored, self._clock.now_ms())

    def _update(self, change: Callable[[_Stored], _Stored]) -> None:
        def changed() -> _Stored | None:
            before = self._read()
            after = _only_active(change(before), self._clock.now_ms())
            return None if after == before else after

        if changed() is None:
            return
        durable.make_private_parent(self._file)
        with FileDescriptor(locks.open_lock_file(self._file.with_suffix(".lock"))) as handle:
            if not try_lock_briefly(handle):
                raise BusyError("another process is changing the pauses; try again")
            if (after := changed()) is not None:
                durable.write_atomically(self._file, msgspec.json.encode(after))


def _only_active(stored: _Stored, now_ms: int) -> _Stored:
    everything, metered = (
        pause if pause is not None and pause.is_active(now_ms) else None
        for pause in (stored.everything, stored.metered)
    )
    return _Stored(
        folders={name: one for name, one in stored.folders.items() if one.is_active(now_ms)},
        everything=everything,
        resumed=stored.resumed if everything else (),
        metered=metered,
        metered_allowed=stored.metered_allowed if metered else (),
    )


def _without_user_pause(stored: _Stored, local: Path) -> _Stored:
    resumed = tuple(sorted({*stored.resumed, str(local)}))
    return replace(stored, folders=_other_folders(stored, local), resumed=resumed)


def _other_folders(stored: _Stored, local: Path) -> dict[str, Pause]:
    return {name: pause for name, pause in stored.folders.items() if not _names(name, local)}


def _names(name: str, local: Path) -> bool:
    """Whether a stored path is a folder's. The disk is read only if they differ just in case."""
    return name.casefold() == str(local).casefold() and is_same_folder(name, local)
