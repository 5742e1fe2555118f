"""Postpones downloads and renames while a program is using or saving a file.

A close is not the end of a save. LibreOffice closes the document, writes a temporary file, and
renames it over the document without another check. It writes its lock file again when it begins.

    the file                                       its download waits
    --------                                       ------------------
    is open for writing                            until it is closed
    was open when a pass last checked              until it has stayed closed for `MIN_CLOSED_S`
    has a LibreOffice lock file that is recent     until that is removed or old

A save during the wait meets the pending download, so the server keeps both versions. If a download
gets into a save all the same, `saves.bases` keeps both.

A rename waits in the same way for each file in the item, ignored ones included. A watching client
also waits until nothing was written in a directory for `MIN_CLOSED_S`, as after an import.
"""

import stat
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.file_content import ParentDirectoryCache
from aeorsync.device.folder.disk.root import InUseError, SafeRoot, translate_disk_errors
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.scan.program_files import libreoffice_lock_name
from aeorsync.errors import AeorError
from aeorsync.system import files

MIN_CLOSED_S: Final = 3.0
_MAX_SAVE_NS: Final = 30 * 1_000_000_000
"""An older lock file does not belong to a save. It may be left from a crash."""
_MAX_SILENT_WAIT_S: Final = 10.0
_MOVE_MESSAGE: Final = (
    "it was moved to {target} on the server, and will be moved here when {condition}. Until"
    " then, only saves of files that nobody else has edited are synced"
)


class OpenFiles:
    """The files whose downloads or renames wait for a program. Blocking."""

    def __init__(self) -> None:
        self._closed_at: dict[str, float | None] = {}  # monotonic times; None while open
        self._moved_at: dict[str, float] = {}  # when each waiting move was first seen

    def find_waits(
        self, context: PassContext, plan: Plan, now: float, open_in_mount: Container[str]
    ) -> Iterator[Wait]:
        """Yield a wait for each download that would disturb a program."""
        for path in [path for path in self._closed_at if context.ledger.pending_at(path) is None]:
            del self._closed_at[path]
        with ParentDirectoryCache(context.root) as parents:
            for step in plan.downloads:
                path, fingerprint = step.path, step.fingerprint
                if not fingerprint or not fingerprint.is_file or step.has_same_content:
                    continue
                if path in open_in_mount or _is_open_for_writing(parents, path):
                    self._closed_at[path] = None
                    yield Wait(waits.OPEN_FILE, path)
                elif seconds := self._seconds_to_wait(path, now):
                    yield Wait(waits.JUST_CLOSED, path, seconds=seconds)
                elif _has_recent_lock_file(parents, path, context.began_ns):
                    yield Wait(waits.OPEN_FILE, path)

    def find_waiting_moves(
        self, context: PassContext, targets: Mapping[str, str], now: float, *, is_watching: bool
    ) -> list[Wait]:
        """Return a wait for each path whose rename to its target would disturb a program."""
        self._moved_at = {path: self._moved_at.get(path, now) for path in targets}
        waiting = []
        for path, target in targets.items():
            open_file, quiet_s = _find_use(context, path)
            if open_file is not None:
                self._closed_at[path] = None
                context.ledger.journal.moves_in_use.update({path: local.printable(open_file)})
                text = _MOVE_MESSAGE.format(target=target, condition=f"{open_file} is closed")
                waiting.append(Wait(waits.MOVE_IN_USE, path, local.printable(text)))
                continue
            seconds = self._seconds_to_wait(path, now)
            if is_watching:
                seconds = max(seconds, MIN_CLOSED_S - quiet_s)
            if seconds > 0:
                text = ""
                if now - self._moved_at[path] > _MAX_SILENT_WAIT_S:
                    text = _MOVE_MESSAGE.format(target=target, condition="no program writes in it")
                waiting.append(
                    Wait(waits.MOVE_JUST_USED, path, local.printable(text), seconds=seconds)
                )
        return waiting

    def _seconds_to_wait(self, path: str, now: float) -> float:
        """Return how much longer a closed file has to stay closed."""
        if path not in self._closed_at:
            return 0.0
        closed_at = self._closed_at[path]
        if closed_at is None:
            closed_at = self._closed_at[path] = now
        return max(closed_at + MIN_CLOSED_S - now, 0.0)


def is_in_use(parents: ParentDirectoryCache, path: str, now_ns: int) -> bool:
    """Whether a program has a file open for writing, or is saving it."""
    return _is_open_for_writing(parents, path) or _has_recent_lock_file(parents, path, now_ns)


def has_file_in_use(context: PassContext, directory: str) -> bool:
    """Whether any file in a directory, at any depth, is in use."""
    file, _ = _find_use(context, directory)
    return file is not None


def _find_use(context: PassContext, path: str) -> tuple[str | None, float]:
    """Return a file in use at or below a path, and the seconds since the last write below it."""
    now_ns = context.began_ns
    written_ns = 0
    last_used = context.ledger.journal.moves_in_use.get(path)
    if last_used == path and context.root.file_size(f"{path}-wal"):
        return path, 0.0  # SQLite was killed, and finds its last changes only under this name
    with ParentDirectoryCache(context.root) as parents:
        for file, ctime_ns in _list_files(context.root, path, last_used):
            if is_in_use(parents, file, now_ns):
                return file, 0.0
            if ctime_ns < now_ns + _MAX_SAVE_NS:  # else a clock is wrong
                written_ns = max(written_ns, ctime_ns)
    return None, (now_ns - written_ns) / 1e9


def _list_files(root: SafeRoot, path: str, first: str | None) -> Iterator[tuple[str, int]]:
    """Yield the files to check at a path. Those that a listing finds have their change times."""
    if first is not None:
        yield first, 0
    if root.file_size(path) is not None:
        yield path, 0
        return
    directories = [path]
    while directories:
        parent = directories.pop()
        with suppress(AeorError, OSError), root.open_directory(parent) as folder:
            for entry in files.list_entries(folder.handle):
                metadata = folder.stat(entry.name)
                if metadata is None or temp_names.is_temp(entry.name):
                    continue
                if stat.S_ISDIR(metadata.st_mode):
                    directories.append(local.join(parent, entry.name))
                elif stat.S_ISREG(metadata.st_mode):
                    yield local.join(parent, entry.name), metadata.st_ctime_ns


def _is_open_for_writing(parents: ParentDirectoryCache, path: str) -> bool:
    try:
        with (
            translate_disk_errors(path),
            parents.open_parent(path).open(local.name(path)) as handle,
        ):
            return files.is_open_for_writing(handle)
    except AeorError as error:  # the download reports any other error
        return isinstance(error, InUseError)


def _has_recent_lock_file(parents: ParentDirectoryCache, path: str, now_ns: int) -> bool:
    try:
        lock = parents.open_parent(path).stat(libreoffice_lock_name(local.name(path)))
    except AeorError, OSError:
        return False
    return lock is not None and abs(now_ns - lock.st_mtime_ns) < _MAX_SAVE_NS
