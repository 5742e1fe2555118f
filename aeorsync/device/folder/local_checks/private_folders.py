"""Recognizes the local directories of private folders, so that nothing uploads them unencrypted.

A directory is private if it has the marker (`runtime.private_marker`). Earlier versions wrote no
marker, and a read-only directory takes none. For these, the user's sync records are consulted too.
They identify a directory by its folder id (`disk.identity`), which follows it when it is moved, or
else by its path.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.ledger import private_key
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.errors import AeorError, FolderMismatchError
from aeorsync.runtime import command_lines, presence, private_marker
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor


class PrivateFolderError(FolderMismatchError):
    """An unencrypted sync was requested for a private folder or a directory inside one."""

    def __init__(self, folder: Path, private: Path) -> None:
        is_itself = Path(os.path.realpath(folder)) == private
        what = "is a private folder" if is_itself else f"is inside the private folder {private}"
        unmark = command_lines.join(["aeorsync", "private", "unmark", str(folder)])
        super().__init__(
            escape_unprintable(
                f"{folder} {what}, and this sync is not encrypted. Nothing was sent. Check the"
                f" path on the node, or add --private. To allow unencrypted uploads: {unmark}"
            )
        )


class _RecordedPrivateFolder(msgspec.Struct, frozen=True):
    """A private folder in the user's sync records."""

    local: Path
    folder_id: str  # empty if the directory has none


class PrivateFolders:
    """The private folders of this machine. Blocking."""

    def __init__(self, state: Path | None = None, listed: Iterable[Path] = ()) -> None:
        """Read the sync records in the state directory; without one, only markers count.

        ``listed`` are configured as private, and count even before their first sync.
        """
        self._listed = {path: _RecordedPrivateFolder(path, "") for path in listed}
        self._state = state
        self._recorded: dict[Path, _RecordedPrivateFolder] = {}
        self.refresh()

    def refresh(self) -> None:
        """Notice private folders that were set up or forgotten since the last call."""
        found = dict(self._listed)
        for key in (
            presence.glob(self._state, f"folders/*/{private_key.FILE}") if self._state else ()
        ):
            known = self._recorded.get(key.parent)
            if (
                one := known
                if known and known.folder_id
                else _read_recorded_folder(FolderRecord(key.parent))
            ):
                found[key.parent] = one
        self._recorded = found

    def is_private(self, directory: Path | int) -> bool:
        """Whether a directory itself, given by path or descriptor, is a private folder."""
        if private_marker.is_marked(directory):
            return True
        return self._is_recorded(directory) and not private_marker.is_exempt(directory)

    def find_enclosing(self, path: Path) -> Path | None:
        """Return the innermost private folder that a path is, or is in; None if there is none."""
        return private_marker.find_private_folder(path, self.is_private)

    def require_outside(self, folder: Path) -> None:
        """Raise `PrivateFolderError` if a directory is a private folder, or is inside one."""
        if private := self.find_enclosing(folder):
            raise PrivateFolderError(folder, private)

    def write_missing_markers(self) -> None:
        """Write missing markers, so that copies and other users recognize these folders too."""
        for one in self._recorded.values():
            if self.is_private(one.local):  # another directory may have its path by now
                private_marker.mark(one.local)

    def _is_recorded(self, directory: Path | int) -> bool:
        if not self._recorded:
            return False
        if isinstance(directory, Path):
            with (
                suppress(OSError),
                FileDescriptor(files.open_directory(directory)) as handle,
            ):
                return self._is_recorded(handle)
            return False
        folder_id = identity.read_folder_id(directory)
        return any(
            one.folder_id == folder_id
            if one.folder_id
            else _is_same_directory(directory, one.local)
            for one in self._recorded.values()
        )


def _read_recorded_folder(record: FolderRecord) -> _RecordedPrivateFolder | None:
    status = record.read()
    if status is None:
        return None
    folder_id = None
    if record.has_ledger:
        with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
            folder_id = ledger.journal.folder_id
    return _RecordedPrivateFolder(Path(status.local), folder_id or "")


def _is_same_directory(directory: int, path: Path) -> bool:
    with suppress(OSError):
        return os.path.samestat(files.fstat(directory), files.stat(path, follow_symlinks=True))
    return False
