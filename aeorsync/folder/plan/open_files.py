"""Postpones downloads that would replace a file while a program is using or saving it.

A close is not the end of a save. LibreOffice closes the document, writes a temporary file, and
renames it over the document without another check. It writes its lock file again when it begins.

    the file                                       its download waits
    --------                                       ------------------
    is open for writing                            until it is closed
    was open when a pass last checked              until it has stayed closed for `MIN_CLOSED_S`
    has a LibreOffice lock file that is recent     until that is removed or old

A save during the wait meets the pending download, so the server keeps both versions. If a download
gets into a save all the same, `saves.bases` keeps both.
"""

from collections.abc import Container, Iterator
from typing import Final

from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.file_content import ParentDirectoryCache
from aeorsync.folder.disk.root import InUseError, translate_disk_errors
from aeorsync.folder.model import local, waits
from aeorsync.folder.model.steps import Plan
from aeorsync.folder.model.waits import Wait
from aeorsync.folder.scan.program_files import libreoffice_lock_name
from aeorsync.runtime.system import files

MIN_CLOSED_S: Final = 3.0
_MAX_SAVE_NS: Final = 30 * 1_000_000_000
"""An older lock file does not belong to a save. It may be left from a crash."""


class OpenFiles:
    """The files whose downloads wait for a program. Blocking."""

    def __init__(self) -> None:
        self._closed_at: dict[str, float | None] = {}  # monotonic times; None while open

    def find_waits(
        self, context: PassContext, plan: Plan, now: float, open_in_mount: Container[str]
    ) -> Iterator[Wait]:
        """Yield a wait for each download that would disturb a program."""
        for path in [path for path in self._closed_at if context.ledger.pending_at(path) is None]:
            del self._closed_at[path]
        with ParentDirectoryCache(context.root) as parents:
            for step in plan.downloads:
                path, fingerprint = step.path, step.fingerprint
                if not fingerprint or fingerprint.kind is not Kind.FILE or step.has_same_content:
                    continue
                if path in open_in_mount or _is_open_for_writing(parents, path):
                    self._closed_at[path] = None
                    yield Wait(waits.OPEN_FILE, path)
                elif seconds := self._seconds_to_wait(path, now):
                    yield Wait(waits.JUST_CLOSED, path, seconds=seconds)
                elif _has_recent_lock_file(parents, path, context.began_ns):
                    yield Wait(waits.OPEN_FILE, path)

    def _seconds_to_wait(self, path: str, now: float) -> float:
        """Return how much longer a closed file has to stay closed."""
        if path not in self._closed_at:
            return 0.0
        closed_at = self._closed_at[path]
        if closed_at is None:
            closed_at = self._closed_at[path] = now
        return max(closed_at + MIN_CLOSED_S - now, 0.0)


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
    except (AeorError, OSError):
        return False
    return lock is not None and abs(now_ns - lock.st_mtime_ns) < _MAX_SAVE_NS
