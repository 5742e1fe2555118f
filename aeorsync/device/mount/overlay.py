"""The tree that a mount shows: the backing folder, plus the files that only the ledger has.

Reading needs no network and no lock. All changes happen inside `Overlay.changing`, which excludes
the writes of a pass. Paths are relative to the mount, as in `folder.model.local`.
"""

import asyncio
import errno
import os
import sqlite3
import stat
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, closing, nullcontext, suppress
from pathlib import Path
from typing import Final

from aeorsync.core import modes
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.disk.names import list_names
from aeorsync.device.folder.ledger.database import LedgerWriteError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.online import FileRow
from aeorsync.device.folder.model import local
from aeorsync.runtime import private_marker
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import FileDescriptor, posix_error
from aeorsync.system.interface.volumes import Space

type Entry = os.stat_result | FileRow
"""A local entry, or an online-only file. Both are tuples, so test for `os.stat_result`."""

_FIRST_RETRY_S: Final = 0.001
_MAX_RETRY_S: Final = 0.02


def online_mode(*, executable: bool, closed: int) -> int:
    """Return the permission bits of an online-only file."""
    return modes.restrict_mode(modes.EXECUTABLE_MODE if executable else modes.DEFAULT_MODE, closed)


def backing_mode(mode: int, *, is_directory: bool) -> int:
    """Return the permission bits to store. The owner can always read, or no upload could."""
    return stat.S_IMODE(mode) | stat.S_IRUSR | (stat.S_IXUSR if is_directory else 0)


class Overlay:
    """The backing folder and its own connection to the ledger. Belongs to one event loop.

    Attributes:
        gate: Held during a change that waits for the server, so that no other change interferes.
    """

    def __init__(self, backing: Path, ledger: Path) -> None:
        self.ledger = Ledger(ledger)
        self._backing = backing
        self._root = files.open_directory(backing)
        self.gate = asyncio.Lock()

    def close(self) -> None:
        """Close the folder and the ledger."""
        os.close(self._root)
        self.ledger.close()

    # Reading

    def directory(self, path: str) -> FileDescriptor:
        """Open a backing directory without following symlinks. The caller closes it."""
        handle = os.dup(self._root)
        for name in path.split("/") if path else ():
            try:
                below = files.open_subdirectory(name, handle)
            except OSError as error:
                is_gone = error.errno in {errno.ENOTDIR, errno.ELOOP}
                raise posix_error(errno.ENOENT) if is_gone else error from None
            finally:
                os.close(handle)
            handle = below
        return FileDescriptor(handle)

    def parent_directory(self, path: str) -> FileDescriptor:
        """Open the directory that contains a path; see `directory`."""
        return self.directory(local.parent(path))

    def is_reserved(self, name: str) -> bool:
        """Whether a name is hidden from programs, because the folder client uses it.

        Private markers are not, and neither are the temporary files of ``get`` and other syncs.
        """
        if not temp_names.is_temp(name) or name in {private_marker.FILE, private_marker.EXEMPTION}:
            return False
        if (temp := temp_names.parse(name)) is not None:
            return temp.tag == self.ledger.journal.tag
        return not temp_names.is_partial_download(name)

    def find(self, path: str) -> Entry | None:
        """Return the entry at a path."""
        if not path:
            return files.fstat(self._root)
        folder, _, name = path.rpartition("/")
        if self.is_reserved(name) or not names.is_utf8(name):
            return None
        if path == private_marker.FILE and self.ledger.is_private:
            private_marker.mark(
                self._backing
            )  # a mount has no attribute that outlasts its deletion
        with suppress(FileNotFoundError), self.directory(folder) as handle:
            return files.stat(name, handle)
        rows = self.ledger.online.files_in(folder, name, name)
        return rows[0] if rows else None

    def find_all(self, folder: str, sorted_names: Sequence[str]) -> list[Entry | None]:
        """Return the entries with some names in a directory."""
        with self.directory(folder) as handle:
            on_disk = {name: _stat_or_none(name, handle) for name in sorted_names}
        rows = self.ledger.online.files_in(folder, sorted_names[0], sorted_names[-1])
        online = {row[0]: row for row in rows}
        return [on_disk[name] or online.get(name) for name in sorted_names]

    def list_names(self, folder: str) -> list[str]:
        """Return the names in a directory, sorted."""
        return sorted({*self._local_names(folder), *self.ledger.online.names_in(folder)})

    def is_empty(self, folder: str) -> bool:
        """Whether a directory shows no entries."""
        return not (self.ledger.online.names_in(folder, limit=1) or self._local_names(folder))

    def local_entries(self, path: str) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the local entry at a path and all local entries below it, parents first."""
        top = self.find(path)
        waiting = [(path, top)] if isinstance(top, os.stat_result) else []
        while waiting:
            one, found = waiting.pop()
            yield one, found
            if stat.S_ISDIR(found.st_mode):
                with self.directory(one) as handle:
                    inside = ((x, _stat_or_none(x, handle)) for x in self._local_names(one))
                    waiting += [(local.join(one, name), it) for name, it in inside if it]

    def space(self) -> Space:
        """Return the size of the backing folder's disk."""
        return volumes.space(self._root)

    def _local_names(self, folder: str) -> list[str]:
        with self.directory(folder) as handle:
            found = list_names(handle)
        return [name for name in found if not self.is_reserved(name) and names.is_utf8(name)]

    # Changing

    @asynccontextmanager
    async def changing(self, *, holds_gate: bool = False) -> AsyncIterator[None]:
        """Run a block as a ledger transaction, after waiting for others. It must not suspend.

        A crash inside the block may leave its changes to the disk without those to the ledger. A
        pass then finds an edit or a missing file, never a deletion (`folder.on_demand.missing`).
        """
        async with nullcontext() if holds_gate else self.gate:
            try:
                delay = _FIRST_RETRY_S
                while not self.ledger.try_begin():
                    await asyncio.sleep(delay)
                    delay = min(2 * delay, _MAX_RETRY_S)
                with self.ledger.finishing_transaction():
                    self.ledger.detect_external_writes()
                    yield
            except LedgerWriteError as error:
                is_full = getattr(error.__cause__, "sqlite_errorcode", 0) == sqlite3.SQLITE_FULL
                raise posix_error(errno.ENOSPC if is_full else errno.EIO) from error

    def touch_directory(self, folder: str) -> None:
        """Update a directory's time, after a change that the backing folder may not have seen."""
        with suppress(OSError), self.directory(folder) as handle:
            files.set_times(handle, SystemClock().now_ns())

    def discard_downloads(self, folder: str) -> None:
        """Delete a directory's incomplete downloads, which are hidden but prevent its removal."""
        with self.directory(folder) as handle:
            for entry in list(files.list_entries(handle)):
                if (temp := temp_names.parse(entry.name)) and temp.role == "s":
                    with suppress(FileNotFoundError):
                        files.remove(entry.name, handle)

    def sync(self, path: str | None, descriptor: int | None) -> None:
        """Make a file or directory durable, with its name and the ledger. Blocking.

        ``path`` is None for a removed file. ``descriptor`` is closed here.
        """
        if descriptor is not None:
            with FileDescriptor(descriptor):
                files.sync_file_and_metadata(descriptor)
        if path is not None:
            for folder in (*local.path_and_ancestors(path), ""):
                with suppress(FileNotFoundError), self.directory(folder) as handle:
                    files.sync_directory(handle)
        # Closing a descriptor of the database itself would drop SQLite's locks. The log has none.
        with (
            suppress(FileNotFoundError),
            closing(files.open_reader(f"{self.ledger.path}-wal")) as log,
        ):
            files.sync_file(log.fileno())


def _stat_or_none(name: str, directory: int) -> os.stat_result | None:
    try:
        return files.stat(name, directory)
    except FileNotFoundError:
        return None
