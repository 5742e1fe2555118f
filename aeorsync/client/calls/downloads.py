"""Downloads a file to disk atomically, and resumes interrupted downloads.

    .aeorsync-tmp-<hash>     the partial download, which may grow over several runs
    <name>                   appears when the file is complete, verified and durable

The first half of the hash covers the name and the second half the version, so a partial download
of another version is never resumed, and can be found and deleted. The downloading process holds a
lock on the temporary file.
"""

import os
import stat
import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final, NoReturn, Self

from aeorsync.client.call import Consistency
from aeorsync.client.calls.destinations import (
    Destination,
    NameClashError,
    is_variant_of,
    other_spelling_at,
    require_safe_destination,
    same_entry_reason,
)
from aeorsync.client.calls.point_in_time import PointInTime, PointInTimeCalls
from aeorsync.client.calls.reads import Download
from aeorsync.client.model import Entry
from aeorsync.core import paths
from aeorsync.core.hashing import hasher, short_hash
from aeorsync.core.modes import restrict_mode
from aeorsync.core.versions import MAX_SIZE
from aeorsync.errors import BadRequestError, BusyError, ConflictError, CorruptError
from aeorsync.runtime import blocking, durable
from aeorsync.runtime.disk_reserve import fits_beside_reserve, no_space_error
from aeorsync.system import files, locks
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.wire.headers import parse_closed
from aeorsync.wire.limits import MIB

TEMP_PREFIX: Final = ".aeorsync-tmp-"
MIN_SIZE_FOR_CLEANUP: Final = 64 * MIB
"""Smaller files download faster than a large directory is searched for their old partial files."""
_BLOCK_SIZE: Final = MIB
_GROUP_AND_OTHER_BITS: Final = 0o077
_RENAME_LOCK: Final = threading.Lock()
"""Where case-insensitive names are emulated, as in Wine, two concurrent renames to case twins can
both succeed."""
Progress = Callable[[int, int | None], None]


class DownloadCalls(PointInTimeCalls):
    """Calls that download whole files to memory or to disk."""

    async def read(
        self,
        path: str,
        *,
        version: str | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        at: PointInTime | None = None,
        consistency: Consistency | None = None,
    ) -> bytes:
        """Return the content of a file. For large files, use `open` or `get`.

        Args:
            path: Path of the file. A symbolic link is followed.
            version: ID of the version to read.
            snapshot: Name or ID of a snapshot to read from.
            fork: Name or ID of a fork to read from.
            at: Read the version that was current at this time. See `version_at`.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The file does not exist.

        Example:
            >>> client.read("/notes/hello.txt")
            b'hello'
            >>> client.read("/notes/hello.txt", at=datetime(2026, 12, 21, 15))
            b'hell'
        """
        if at is not None:
            path, version = await self._locate_version_at(
                path, at, consistency, version, snapshot, fork
            )
        reading = self.open(
            path, version=version, snapshot=snapshot, fork=fork, consistency=consistency
        )
        async with reading as download:
            return b"".join([piece async for piece in download])

    async def get(  # noqa: PLR0913  # version selectors and download options
        self,
        path: str,
        to: Path | str,
        *,
        version: str | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        at: PointInTime | None = None,
        consistency: Consistency | None = None,
        overwrite: bool = False,
        progress: Progress | None = None,
    ) -> Entry:
        """Download a file to disk, preserving its modification time and executable bit.

        ``to`` appears only when the download is complete, verified and durable. Calling the method
        again resumes an interrupted download.

        Args:
            path: Path of the remote file. A symbolic link is followed.
            to: Local destination path. Its parent folder must exist.
            version: ID of the version to download.
            snapshot: Name or ID of a snapshot to download from.
            fork: Name or ID of a fork to download from.
            at: Download the version that was current at this time. See `version_at`.
            consistency: Overrides the client's `Consistency` for this call.
            overwrite: Whether to replace an existing local file.
            progress: Called periodically with the bytes downloaded so far and the total size.

        Raises:
            NotFoundError: The file does not exist.
            ConflictError: ``to`` already exists, or the disk treats it as another file, such as
                ``README`` if the server has both that and ``readme``. It was not modified.
            BusyError: Another process is downloading the file to the same destination.
            PreconditionError: The file changed during the download. Call the method again.
            OSError: A local disk operation failed, or ``to`` ends with a name from ``path`` that
                this system cannot store, such as ``a:b`` on Windows.
        """
        require_safe_destination(path, Path(to))
        if at is not None:
            path, version = await self._locate_version_at(
                path, at, consistency, version, snapshot, fork
            )
        return await download_file(
            self,
            path,
            Destination(Path(to)),
            version=version,
            snapshot=snapshot,
            fork=fork,
            consistency=consistency,
            overwrite=overwrite,
            progress=progress,
        )

    async def _locate_version_at(
        self, path: str, at: PointInTime, consistency: Consistency | None, *others: str | None
    ) -> tuple[str, str]:
        """Return the path and ID of the version that was current at a given time.

        Raises:
            BadRequestError: A version, snapshot or fork was also given.
        """
        if any(other is not None for other in others):
            raise BadRequestError("specify only one of a time, a version, a snapshot or a fork")
        if consistency is not None:
            # A quorum read makes the server catch up with a majority, including history.
            await self.exists(path, consistency=consistency)
        found = await self.version_at(path, at)
        return found.path or path, found.id


async def download_file(  # noqa: PLR0913  # version selectors and download options
    client: DownloadCalls,
    path: str,
    to: Destination,
    *,
    version: str | None,
    snapshot: str | None,
    fork: str | None,
    consistency: Consistency | None = None,
    overwrite: bool,
    progress: Progress | None,
) -> Entry:
    """Download a file as `DownloadCalls.get` does, possibly into an open directory."""
    entry = await client.stat(
        path, follow=True, version=version, snapshot=snapshot, fork=fork, consistency=consistency
    )
    if entry.kind != "file":
        raise BadRequestError(f"{path} is a {entry.kind}, not a file")
    with ExitStack() as stack:

        def open_part(listed_name: str | None) -> PartialDownload:
            # Enter the context in the worker thread, because a cancelled caller never receives
            # the result.
            part = PartialDownload(
                to.path,
                entry,
                overwrite=overwrite,
                directory=to.directory,
                listed_name=listed_name,
            )
            return stack.enter_context(part)

        try:
            part = await blocking.run(open_part, None)
        except NameClashError as clash:
            listed = clash.listed_name
            is_chosen_by_server = to.path.name == paths.name(path)
            if listed is None or (
                is_chosen_by_server
                and await is_other_entry(client, path, listed, snapshot=snapshot, fork=fork)
            ):
                raise
            part = await blocking.run(open_part, listed)
        start = await blocking.run(part.begin)
        if start < entry.size:
            source = client.open(
                path,
                start=start,
                # `PartialDownload` checks the hash, because it has the earlier part of the file.
                stop=entry.size,
                version=version,
                snapshot=snapshot,
                fork=fork,
                if_match=entry.etag,
            )
            await _download_into(source, part, progress)
        await blocking.run(part.finish)
    if progress is not None:
        progress(entry.size, entry.size)
    return entry


async def is_other_entry(
    client: DownloadCalls, path: str, listed_name: str, *, snapshot: str | None, fork: str | None
) -> bool:
    """Whether the local entry that the last name of ``path`` opens must not be replaced by it.

    That is so if the name is its short alias, or if the server also has ``listed_name``.
    """
    folder, _, name = path.rpartition("/")
    if not is_variant_of(name, listed_name):
        return True
    return await client.exists(f"{folder}/{listed_name}", snapshot=snapshot, fork=fork)


async def _download_into(
    source: AbstractAsyncContextManager[Download],
    part: PartialDownload,
    progress: Progress | None,
) -> None:
    buffered: list[bytes] = []
    size = 0
    async with source as download:
        try:
            async for piece in download:
                buffered.append(piece)
                size += len(piece)
                if size >= _BLOCK_SIZE:
                    ready, buffered, size = buffered, [], 0
                    await blocking.run(part.add, ready)
                    if progress is not None:
                        progress(part.size, download.entry.size)
        finally:
            # Keep what arrived before an interruption, so that it need not be sent again.
            await blocking.run(part.add, buffered)


class PartialDownload:
    """A partially downloaded file on disk. All methods block."""

    def __init__(
        self,
        to: Path,
        entry: Entry,
        *,
        overwrite: bool,
        directory: int | None = None,
        listed_name: str | None = None,
    ) -> None:
        """Open the temporary file, which may contain data from an earlier run.

        ``directory`` is the open parent of ``to``; see `Destination`. ``listed_name`` is another
        spelling that counts as the same file.

        Raises:
            ConflictError: The path ``to`` already exists.
            BusyError: Another process is downloading the file.
            OSError: A local disk operation failed.
        """
        self._to = Destination(to, directory)
        self._entry = entry
        self._restricted_mode_bits = 0 if entry.mode is None else parse_closed(entry.mode)
        self._overwrite = overwrite
        self._listed_name = listed_name
        self._is_published = False
        self._check_destination()
        self._temp_prefix = TEMP_PREFIX + short_hash(to.name, 12)
        self._temp_name = self._temp_prefix + short_hash(f"{entry.content_hash}\0{entry.etag}", 12)
        self._temp = self._to.sibling(self._temp_name)
        self._file = self._open_locked(must_be_new=False)
        found = files.fstat(self._file)
        # With a second hard link, or another owner, the file could be read or changed by another
        # user, or the download could overwrite another file.
        if stat.S_ISREG(found.st_mode) and (found.st_nlink != 1 or not files.is_own(self._file)):
            os.close(self._file)
            files.remove(self._temp, directory)
            self._file = self._open_locked(must_be_new=True)
        self._hasher = hasher()
        self.size = 0

    def _open_locked(self, *, must_be_new: bool) -> int:
        mode = restrict_mode(0o666, self._restricted_mode_bits)
        open_file = files.create if must_be_new else partial(files.open_to_update, create=True)
        handle = open_file(
            self._temp, self._to.directory, mode=mode, private=not mode & _GROUP_AND_OTHER_BITS
        )
        try:
            is_busy = not locks.try_lock(handle)
        except OSError:  # the disk has no locks, but the complete file's hash is checked anyway
            is_busy = False
        if is_busy:
            os.close(handle)
            raise BusyError(f"another process is already downloading {self._to.path}")
        return handle

    def begin(self) -> int:
        """Hash the data that was already downloaded and return its size.

        Raises:
            OSError: The rest of the file does not fit on the disk.
        """
        found = files.fstat(self._file)
        if not stat.S_ISREG(found.st_mode):
            raise ConflictError(f"{self._temp} is not a regular file; remove it and try again")
        if found.st_size > self._entry.size:
            os.ftruncate(self._file, 0)
        while piece := os.read(self._file, _BLOCK_SIZE):
            self._hasher.update(piece)
            self.size += len(piece)
        if self._entry.size >= MIN_SIZE_FOR_CLEANUP:
            with suppress(OSError):
                self._remove_other_versions()
        self._require_space()
        return self.size

    def _remove_other_versions(self) -> None:
        """Delete the partial downloads of other versions, unless a process is writing them."""
        path, directory = self._to
        handle = files.open_directory(path.parent) if directory is None else os.dup(directory)
        with FileDescriptor(handle) as folder:
            names = {entry.name for entry in files.list_entries(folder)} - {self._temp_name}
            for name in names:
                if name.startswith(self._temp_prefix) and _is_abandoned(name, folder):
                    files.remove(name, folder)

    def _require_space(self) -> None:
        if not fits_beside_reserve(self._file, self._entry.size - self.size):
            error = no_space_error(self._file)
            if self.size:
                error.strerror = f"{error.strerror}; the part in {self._temp} is kept for a retry"
            raise error

    def drop(self) -> None:
        """Discard all downloaded data."""
        os.ftruncate(self._file, 0)
        os.lseek(self._file, 0, os.SEEK_SET)
        self._hasher, self.size = hasher(), 0

    def add(self, pieces: Sequence[bytes]) -> None:
        """Append received bytes.

        Raises:
            CorruptError: There are more bytes than the file has; the temporary file was deleted.
            OSError: The rest of the file no longer fits on the disk.
        """
        self._require_space()  # other downloads and programs use the same disk
        for piece in pieces:
            if self.size + len(piece) > self._entry.size:
                self._discard_corrupt()
            durable.append(self._file, piece)
            self._hasher.update(piece)
            self.size += len(piece)

    def finish(self) -> None:
        """Verify the complete file, make it durable and give it its final name.

        Raises:
            CorruptError: The size or hash is wrong. The temporary file was deleted.
            ConflictError: The final path was created in the meantime. It was not modified.
        """
        expected = self._entry.content_hash
        if self.size != self._entry.size or (expected and expected != self._hasher.hexdigest()):
            self._discard_corrupt()
        mode = restrict_mode(
            stat.S_IMODE(files.fstat(self._file).st_mode), self._restricted_mode_bits
        )
        if self._entry.executable:
            # Users who may read it may execute it.
            mode |= (mode & 0o444) >> 2
        with suppress(PermissionError):  # we own the file, so the file system lacks modes
            files.set_mode(self._file, mode)
        if self._entry.mtime_ns is not None and abs(self._entry.mtime_ns) < MAX_SIZE:
            files.set_times(self._file, self._entry.mtime_ns)
        files.sync_file(self._file)
        self._publish()
        self._is_published = True

    def _discard_corrupt(self) -> NoReturn:
        self._remove_temp_file()
        raise CorruptError(
            f"the download of {self._entry.path} failed verification and was discarded; try again"
        )

    def _remove_temp_file(self) -> None:
        with suppress(FileNotFoundError):
            files.remove(self._temp, self._to.directory)

    def _publish(self) -> None:
        with _RENAME_LOCK:
            self._rename_to_destination()
        if self._to.directory is None:
            durable.sync_folder(self._to.path.parent)
        else:
            files.sync_directory(self._to.directory)

    def _rename_to_destination(self) -> None:
        directory = self._to.directory
        try:
            # Also when overwriting: a concurrent download may just have created a case twin.
            files.rename_no_replace(self._temp, self._to.entry, directory, directory)
        except FileExistsError as error:
            try:
                self._check_destination()
            except NameClashError:
                self._remove_temp_file()  # repeating the download cannot succeed
                raise
            if not self._overwrite:
                raise _exists_error(self._to.path) from error
            files.replace(self._temp, self._to.entry, directory, directory)

    def _check_destination(self) -> None:
        path, directory = self._to
        try:
            mode = files.stat(self._to.entry, directory).st_mode
        except FileNotFoundError, NotADirectoryError:
            return
        other = None if stat.S_ISDIR(mode) else other_spelling_at(self._to, exact_form=True)
        if other is not None and other != self._listed_name:
            clash = NameClashError(f"{path}: {same_entry_reason(other)}")
            clash.listed_name = other
            raise clash
        if not self._overwrite:
            raise _exists_error(path)
        with suppress(OSError):  # a symlink to a folder counts as a folder
            if stat.S_ISDIR(files.stat(self._to.entry, directory, follow_symlinks=True).st_mode):
                mode = stat.S_IFDIR
        if stat.S_ISDIR(mode):
            raise ConflictError(f"{path} is a folder; it was left alone")
        if not (stat.S_ISLNK(mode) or stat.S_ISREG(mode)):
            raise ConflictError(f"{path} is a special file; it was left alone")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            # On some FUSE disks, a descriptor is stale once its temporary name is gone.
            is_empty = not self._is_published and files.fstat(self._file).st_size == 0
        finally:
            os.close(self._file)
        if is_empty:
            # There is nothing to resume.
            self._remove_temp_file()


def _is_abandoned(name: str, directory: int) -> bool:
    """Whether an entry is a file of this user that no process has locked."""
    if not stat.S_ISREG(files.stat(name, directory).st_mode):
        return False
    with FileDescriptor(files.open_to_update(name, directory)) as handle:
        return files.is_own(handle) and locks.try_lock(handle)


def _exists_error(path: Path) -> ConflictError:
    return ConflictError(f"{path} exists; it was left alone")
