"""Applies remote changes to the local file system. Blocking.

An entry is only changed if it has the expected fingerprint. Otherwise it is left for the next
pass. A file is also read before it is replaced or deleted, because a write through a memory
mapping may leave its fingerprint as it is.

Directory entries are made durable before anything is recorded. Otherwise a power failure could
leave a file in the ledger but not on the disk, which would look like a deletion. Files are
installed in four steps:

    1  write the data under temporary names
    2  make the data durable, many files at a time
    3  rename each file into place, if the existing entry is as expected
    4  make the directory entries durable

With consecutive batches, one sync makes both the data of a batch and the directory entries of the
previous batch durable (`pull`).
"""

import os
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.device.folder.chunks import (
    ChunkCheckNeededError,
    ChunkLocations,
    ChunkReader,
    DamagedChunkError,
    mismatch_error,
    split_chunk_ids,
)
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids, file_content
from aeorsync.device.folder.disk.directory import (
    Directory,
    EntryChangedError,
    NameCollisionError,
    ReplacedError,
    StagedFile,
)
from aeorsync.device.folder.disk.root import (
    BadNameError,
    ParentGoneError,
    SafeRoot,
    translate_disk_errors,
)
from aeorsync.device.folder.download.install_log import logging_installs
from aeorsync.device.folder.local_checks.exclusions import MARKER_HASH, REMOTE_PRIVATE_MESSAGE
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import Content, Fingerprint, SyncedState
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import DeleteLocal, Download, PathStep, paths_of
from aeorsync.errors import AeorError, ConflictError, CorruptError, StaleError
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files, processes
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.wire.framing import Chunk

MAX_INDIVIDUAL_FSYNCS: Final = 4
"""The most entries to fsync individually. For more, the whole file system is synced."""
_MAX_OPEN_DIRECTORIES: Final = 200
_OPEN_FILE_SHARES: Final = 16
"""A batch may use one of so many shares of the open file limit: several batches run at once."""
_MAX_UNSYNCED_FILES: Final = 32
"""Files that stay open until they are fsynced together."""
_FSYNC_THREADS: Final = 8
_NO_CHECK: Final = nullcontext()


def max_open_directories() -> int:
    """Return how many directories one batch may hold open. A move needs two."""
    return max(2, min(_MAX_OPEN_DIRECTORIES, processes.open_file_limit() // _OPEN_FILE_SHARES))


def are_individual_fsyncs_faster(count: int) -> bool:
    """Whether this many individual fsyncs are faster than syncing the file system."""
    return count <= MAX_INDIVIDUAL_FSYNCS


def should_fsync_each(root: SafeRoot, count: int) -> bool:
    """Whether to fsync this many entries individually instead of the file system."""
    return are_individual_fsyncs_faster(count) or not root.has_reliable_sync


class NotADirectoryConflictError(ConflictError):
    """One side has a directory and the other side has something else. Both are kept."""


type StateUpdates = dict[str, SyncedState | None]
"""New synced states by path. None removes the synced state."""


class OpenDirectories:
    """Folders held open while their entries change. For one thread at a time."""

    def __init__(
        self, root: SafeRoot, may_create: Callable[[str], bool], *, syncs_filesystem: bool = False
    ) -> None:
        """Prepare the cache. With ``syncs_filesystem``, `sync` syncs the whole file system.

        ``may_create`` tells whether a missing directory may be created.
        """
        self._root = root
        self._may_create = may_create
        self._directories: dict[str, Directory] = {}
        self._syncs_filesystem = syncs_filesystem
        self._capacity = max_open_directories()

    def open_parent(self, path: str, *, create: bool = True) -> Directory:
        """Return the parent directory of a path, creating it if it does not exist.

        Without ``create`` it is not created, as for an entry that is deleted or moved away.

        Raises:
            NotADirectoryConflictError: An ancestor is not a directory.
            ParentGoneError: An ancestor does not exist.
            DiskError: The file system reported an error.
        """
        parent = local.parent(path)
        found = self._directories.get(parent)
        if found is None:
            self.make_room(1)
            with translate_disk_errors(parent):
                found = Directory(
                    self._root.settings, self._open_or_create(parent, create=create), parent
                )
            self._directories[parent] = found
        return found

    def make_room(self, count: int) -> None:
        """Ensure that opening ``count`` more directories closes none that is in use."""
        if len(self._directories) + count > self._capacity:
            self._syncs_filesystem = True
            if not self._root.has_reliable_sync:
                self.sync()
            self.close()

    def sync(self) -> None:
        """Make the changed directories durable, or the file system if there are many."""
        if self._syncs_filesystem or not should_fsync_each(self._root, len(self._directories)):
            self._root.sync()
            if self._root.has_reliable_sync:
                return
        with translate_disk_errors(""):
            for folder in self._directories.values():
                folder.sync_in_batch()
        if self._directories:
            self._root.finish_batch()

    def release(self, path: str) -> None:
        """Close a directory that is about to be removed.

        Windows cannot remove an open directory, and FUSE cannot sync a removed one.
        """
        must_close = self._root.volume.has_mandatory_locks or not self._root.has_reliable_sync
        if must_close and path in self._directories:
            folder = self._directories.pop(path)
            with FileDescriptor(folder.handle):
                folder.sync()

    def close(self) -> None:
        """Close all of them; `open_parent` opens them again."""
        for folder in self._directories.values():
            os.close(folder.handle)
        self._directories.clear()

    def _open_or_create(self, path: str, *, create: bool) -> int:
        try:
            return self._root.open_descriptor(path)
        except OSError as error:
            self._require_folders(path)
            if not create or not isinstance(error, FileNotFoundError):
                raise
            for ancestor in local.paths_down_to(path):
                with self._root.open_directory(local.parent(ancestor)) as folder:
                    name = local.name(ancestor)
                    if folder.stat(name) is None and not self._may_create(ancestor):
                        raise
                    folder.make_folder(name)
                    folder.sync()
            return self._root.open_descriptor(path)

    def _require_folders(self, path: str) -> None:
        """Raise `NotADirectoryConflictError` if the path or an ancestor is not a directory.

        Missing directories are not an error.
        """
        for ancestor in local.paths_down_to(path):
            with self._root.open_directory(local.parent(ancestor)) as folder:
                found = folder.stat(local.name(ancestor))
            if found is None:
                return
            if not stat.S_ISDIR(found.st_mode):
                raise NotADirectoryConflictError(
                    f"{local.printable(ancestor)} is not a folder here, but on the server it is a "
                    "folder that contains this path; both were kept. Rename yours, and the "
                    "folder will be downloaded"
                )


class LocalWriter:
    """Creates, replaces, moves and deletes local entries. For one thread at a time.

    Attributes:
        replaced: Paths whose new version was immediately moved or replaced by another program.
    """

    def __init__(self, context: PassContext, clock: WallClock) -> None:
        self.replaced: set[str] = set()
        self._context = context
        self._clock = clock

    def skip_name_collisions(self, downloads: list[Download]) -> list[Download]:
        """Report and skip downloads into directories whose names collide on this disk."""
        context, refused = self._context, set[str]()
        for path in sorted(local.ancestor_folders(paths_of(downloads))):
            if context.ledger.synced_state(path) is None and context.root.exists(path):
                try:
                    with context.root.open_parent(path) as (above, name):
                        above.require_exact_name(name, in_any_form=True)
                except NameCollisionError as error:
                    refused.add(path)
                    context.report_problem(path, ProblemReason.CLASH, error.message)
                except AeorError:
                    continue  # the later write reports the error
        if not refused:
            return downloads
        return [download for download in downloads if not local.is_within(download.path, refused)]

    def make_folders(self, downloads: Sequence[Download]) -> StateUpdates:
        """Create folders, the outer ones first, in place of files and symlinks."""
        # If a synced directory has left such a path, the new one must not inherit its ID.
        missing = (step.path for step in downloads if not is_folder(step.fingerprint))
        directory_ids.store_ids(
            self._context.ledger, dict.fromkeys(missing, directory_ids.UNKNOWN)
        )

        def make(folders: OpenDirectories, download: Download) -> StateUpdates:
            folder, name = folders.open_parent(download.path), local.name(download.path)
            if download.fingerprint is not None and not download.fingerprint.is_folder:
                self._require_unchanged_content(
                    folder, download.path, download.fingerprint, download.local_content
                )
                folder.remove(name, download.fingerprint)
            folder.make_folder(name, download.remote.closed)
            return {
                download.path: SyncedState(
                    local.FOLDER_FINGERPRINT,
                    permissions=download.remote.synced_permissions(download.synced),
                )
            }

        return self._apply_each(downloads, make)

    def make_symlinks(self, downloads: Iterable[Download]) -> StateUpdates:
        """Create symlinks, in place of what is there."""

        def make(folders: OpenDirectories, download: Download) -> StateUpdates:
            folder, state = folders.open_parent(download.path), download.remote
            expected = self._prepare_target(folder, download)
            staged = folder.create_staged_symlink(state.content.decode(), state.mtime_ns)
            renames = [(download, local.join(folder.path, staged.name))]
            with closing(staged), logging_installs(self._context, renames):
                fingerprint = folder.install_staged(staged, local.name(download.path), expected)
            return {download.path: self._installed_state(fingerprint, download, b"")}

        # The times of a symlink become durable only with a sync of the whole file system.
        return self._apply_each(downloads, make, syncs_filesystem=True)

    def update_metadata(self, downloads: Sequence[Download]) -> StateUpdates:
        """Set the times and the executable bit of files whose content is already correct."""
        should_fsync = should_fsync_each(self._context.root, len(downloads))

        def touch(folders: OpenDirectories, download: Download) -> StateUpdates:
            folder = folders.open_parent(download.path)
            if download.fingerprint is None or download.local_content is None:
                raise StaleError("it no longer exists")
            if download.synced and download.synced.fingerprint == download.fingerprint:
                # No scan has read it, and with new times any damage would look like an edit.
                self._require_unchanged_content(
                    folder, download.path, download.fingerprint, download.local_content
                )
            return {
                download.path: self._update_file_metadata(
                    folder,
                    download,
                    download.fingerprint,
                    download.local_content.chunks,
                    should_fsync=should_fsync,
                )
            }

        return self._apply_each(downloads, touch, syncs_filesystem=not should_fsync)

    def move_files(self, moves: Sequence[LocalMove]) -> StateUpdates:
        """Move deleted files to the paths of new ones; a file that changed stays where it is."""
        should_fsync = should_fsync_each(self._context.root, len(moves))

        def move(folders: OpenDirectories, step: LocalMove) -> StateUpdates:
            source, download, chunks = step
            # The file keeps its permissions, so it also keeps their synced state.
            download = download._replace(synced=self._context.ledger.synced_state(source.path))
            folders.make_room(2)
            old, new = (
                folders.open_parent(source.path, create=False),
                folders.open_parent(download.path),
            )
            remote_state, name = download.remote, local.name(download.path)
            if not self._context.root.has_reliable_timestamps:  # an edit stays at its path
                self._require_unchanged_content(
                    old, source.path, source.fingerprint, source.content
                )
            with logging_installs(self._context, [(download, source.path)]):
                old.move(local.name(source.path), new, name, source.fingerprint)
            fingerprint = new.fingerprint(name)
            if fingerprint is None:
                raise StaleError("it no longer exists")
            is_touched = (fingerprint.mtime_ns, fingerprint.executable) != (
                remote_state.mtime_ns,
                remote_state.executable,
            )
            if is_touched or remote_state.closed or download.granted_bits:
                synced = self._update_file_metadata(
                    new, download, fingerprint, chunks, should_fsync=should_fsync
                )
            else:
                synced = self._installed_state(fingerprint, download, chunks)
            return {source.path: None, download.path: synced}

        return self._apply_each(moves, move, syncs_filesystem=not should_fsync)

    def delete_entries(self, removes: Sequence[DeleteLocal]) -> StateUpdates:
        """Delete files and symlinks, then the folders that are empty by then, deepest first."""
        leaves = [step for step in removes if not step.fingerprint.is_folder]
        inner = [step for step in removes if step.fingerprint.is_folder]
        inner.sort(key=lambda step: step.path.split("/"), reverse=True)

        def remove(folders: OpenDirectories, step: DeleteLocal) -> StateUpdates:
            try:
                folder, name = folders.open_parent(step.path, create=False), local.name(step.path)
            except NotADirectoryConflictError:
                return {step.path: None}
            except ParentGoneError:
                # A scan finds a synced parent missing. It does not look below a forgotten one, as
                # is left when a directory's deletion was synced and that of its files was held.
                if self._context.ledger.synced_state(local.parent(step.path)) is not None:
                    raise
                self._context.root.require_present()
                return {step.path: None}
            if step.fingerprint.is_folder:
                folders.release(step.path)
                if not folder.remove_folder(name):
                    text = "it was deleted on the server, but is kept here because it is not empty"
                    self._context.report_problem(step.path, ProblemReason.NOT_EMPTY, text)
                    return {}
            elif folder.fingerprint(name) is not None:
                self._require_unchanged_content(folder, step.path, step.fingerprint, step.content)
                folder.remove(name, step.fingerprint)
            return {step.path: None}

        return self._apply_each([*leaves, *inner], remove)

    def install_file(
        self, folder: Directory, download: Download, file: StagedFile, chunks: bytes
    ) -> SyncedState:
        """Rename a complete file into place. The caller syncs the directory."""
        with self.unless_removed(download.path):
            # First, because on some systems the client's own read counts as a program's.
            if not self._context.prepare_replacement(download, local.join(folder.path, file.name)):
                raise StaleError("a program is reading it")
            expected = self._prepare_target(folder, download)
            fingerprint = folder.install_staged(file, local.name(download.path), expected)
        synced = self._installed_state(fingerprint, download, chunks)
        # A write makes both times equal, so it will show. Reading the file again would hide from
        # `saves.reads` whether a program has read it before saving.
        has_distinct_times = fingerprint.mtime_ns != fingerprint.ctime_ns
        if synced.is_racy and has_distinct_times and self._context.root.has_reliable_timestamps:
            return replace(synced, is_racy=False)
        return synced

    def unless_removed(self, path: str) -> AbstractContextManager[None]:
        """Run a block, or raise `StaleError` if an online-only file was removed since the plan.

        The disk does not show such a removal. The transaction excludes one during the block.
        """
        is_online = path in self._context.online_downloads
        return self._unless_unlinked(path) if is_online else _NO_CHECK

    @contextmanager
    def _unless_unlinked(self, path: str) -> Iterator[None]:
        with self._context.ledger.transaction(durable=False):
            if self._context.ledger.online.is_unlinked(path):
                raise StaleError("it was removed during its download")
            yield

    def _apply_each[S: PathStep](
        self,
        steps: Iterable[S],
        apply_step: Callable[[OpenDirectories, S], StateUpdates],
        *,
        syncs_filesystem: bool = False,
    ) -> StateUpdates:
        """Run ``apply_step`` for each step, continuing after errors, then sync the directories."""
        updates: StateUpdates = {}
        root, may_create = self._context.root, self._context.may_create_directory
        with closing(
            OpenDirectories(root, may_create, syncs_filesystem=syncs_filesystem)
        ) as folders:
            for step in steps:
                try:
                    with translate_disk_errors(step.path):
                        updates |= apply_step(folders, step)
                except AeorError as error:
                    self.report_failure(step.path, error)
            folders.sync()
        return updates

    def report_failure(self, path: str, error: AeorError) -> None:
        """Report why a path was not updated, or schedule a retry if it has changed."""
        if isinstance(error, StaleError):
            self._context.retry_later(path)
            if isinstance(error, ReplacedError):
                self.replaced.add(path)
        elif isinstance(error, CorruptError):
            self._context.report_problem(path, ProblemReason.MISSING_CONTENT, error.message)
        elif isinstance(error, NameCollisionError | NotADirectoryConflictError):
            self._context.report_problem(path, ProblemReason.CLASH, error.message)
        elif isinstance(error, BadNameError):
            self._context.report_problem(path, ProblemReason.NAME, error.message)
        else:
            self._context.report_problem(path, ProblemReason.DISK, error.message)

    def _prepare_target(self, folder: Directory, download: Download) -> Fingerprint | None:
        """Return the fingerprint to expect at a target path. Remove an empty directory."""
        if download.fingerprint is None:
            return None
        if not download.fingerprint.is_folder:
            self._require_unchanged_content(
                folder, download.path, download.fingerprint, download.local_content
            )
            return download.fingerprint
        if not folder.remove_folder(local.name(download.path)):
            if download.remote.content == MARKER_HASH:
                raise NotADirectoryConflictError(REMOTE_PRIVATE_MESSAGE)
            raise NotADirectoryConflictError(
                "it is now a file on the server, but locally a folder that is not empty; both "
                "were kept. Rename or delete your folder"
            )
        return None

    def _update_file_metadata(
        self,
        folder: Directory,
        download: Download,
        fingerprint: Fingerprint,
        chunks: bytes,
        *,
        should_fsync: bool,
    ) -> SyncedState:
        remote_state, name = download.remote, local.name(download.path)
        closed = remote_state.closed if self._context.root.can_restrict_access else 0
        fingerprint = folder.set_times_and_mode(
            name,
            fingerprint,
            remote_state.mtime_ns,
            executable=remote_state.executable,
            closed=closed,
            opened=download.granted_bits,
            sync=files.sync_in_batch if should_fsync else None,
        )
        # Setting the time hides a write just before it, so the next scan reads the file.
        return replace(self._installed_state(fingerprint, download, chunks), is_racy=True)

    def _require_unchanged_content(
        self, folder: Directory, path: str, fingerprint: Fingerprint, content: Content | None
    ) -> None:
        """Read a file, and raise `StaleError` unless it has the expected content."""
        if not fingerprint.is_file or content is None:
            return
        if file_content.hash_unchanged_file(folder, local.name(path), fingerprint) != content.hash:
            self._context.ledger.mark_altered(path, fingerprint)
            raise EntryChangedError(
                f"{local.printable(path)} was edited during the sync; it is kept"
            )

    def _installed_state(
        self, fingerprint: Fingerprint, download: Download, chunks: bytes
    ) -> SyncedState:
        """Return the synced state of an entry that was just installed."""
        # A program that writes to the file changes its mtime. The file is therefore racy only if
        # the mtime is too recent. The ctime does not count, because the installation itself
        # changed it.
        is_racy = local.is_recent_timestamp(fingerprint.mtime_ns, self._clock.now_ns())
        remote_state, permissions = (
            download.remote,
            download.remote.synced_permissions(download.synced),
        )
        return SyncedState(
            fingerprint,
            remote_state.mtime_ns,
            remote_state.content,
            chunks,
            remote_state.base,
            remote_state.version,
            is_racy,
            permissions,
        )


class LocalMove(NamedTuple):
    """A file that is deleted at one path and appears at another, with its packed chunk list."""

    source: DeleteLocal
    download: Download
    chunks: bytes

    @property
    def path(self) -> str:
        """The new path."""
        return self.download.path


class DownloadBatch:
    """A batch of downloaded files to install. For one thread at a time.

    Attributes:
        fsyncs_each: Whether each file is fsynced individually. Otherwise the caller syncs them all
            between `write_temp_files` and `install`, and again before anything is recorded.
        incomplete: Files with missing or damaged chunks.
    """

    def __init__(
        self, context: PassContext, writer: LocalWriter, downloads: Sequence[Download]
    ) -> None:
        """Prepare; the caller calls `close`."""
        self.downloads = downloads
        self.fsyncs_each = should_fsync_each(context.root, len(downloads))
        self.state_updates: StateUpdates = {}
        self.incomplete: list[Download] = []
        self._root = context.root
        self._writer = writer
        self.folders = OpenDirectories(context.root, context.may_create_directory)
        self._staged: list[tuple[Download, StagedFile, bytes]] = []
        self._unsynced: list[tuple[Download, StagedFile, bytes]] = []

    def write_temp_files(
        self, chunks: Sequence[Chunk], on_disk: ChunkLocations, *, check_each_chunk: bool
    ) -> None:
        """Write all files whose chunks are available, under temporary names."""
        with ChunkReader(
            self._root, chunks, on_disk, check_each_chunk=check_each_chunk
        ) as sources:
            for download in self.downloads:
                try:
                    self._write_temp_file(sources, download)
                except ChunkCheckNeededError, DamagedChunkError:
                    self.incomplete.append(download)
                except AeorError as error:
                    self._writer.report_failure(download.path, error)
                if len(self._unsynced) >= _MAX_UNSYNCED_FILES:
                    self._fsync_written_files()
        self._fsync_written_files()
        if self.fsyncs_each and self._staged:
            self._root.finish_batch()

    def list_renames(self) -> list[tuple[Download, str]]:
        """Return the staged downloads with their temporary paths."""
        return [(step, local.sibling(step.path, file.name)) for step, file, _ in self._staged]

    def install(self) -> None:
        """Rename the staged files into place."""
        for download, file, chunks in self._staged:
            try:
                with translate_disk_errors(download.path):
                    folder = self.folders.open_parent(download.path)
                    self.state_updates[download.path] = self._writer.install_file(
                        folder, download, file, chunks
                    )
            except AeorError as error:
                self._writer.report_failure(download.path, error)

    def close(self) -> None:
        """Delete the files that were not installed, and close the directories."""
        for _, file, _ in (*self._staged, *self._unsynced):
            file.close()
        self._staged.clear()
        self._unsynced.clear()
        self.folders.close()

    def _write_temp_file(self, sources: ChunkReader, download: Download) -> None:
        data, packed = _assemble_file(download, sources)
        with translate_disk_errors(download.path):
            with self._writer.unless_removed(download.path):  # do not create its directory again
                folder = self.folders.open_parent(download.path)
                file = stage_download(folder, download)
            try:
                file.write(data)
                set_metadata(folder, download, file)
            except BaseException:
                file.close()
                raise
            if self.fsyncs_each:
                self._unsynced.append((download, file, packed))
                return
            file.close_descriptor()
        self._staged.append((download, file, packed))

    def _fsync_written_files(self) -> None:
        """Fsync and close the open files, several at a time: each call waits for the disk."""
        written = self._unsynced
        if are_individual_fsyncs_faster(len(written)):
            errors = [_fsync_and_close(download, file) for download, file, _ in written]
        else:
            with ThreadPoolExecutor(_FSYNC_THREADS, "aeorsync-fsync") as threads:
                errors = list(threads.map(lambda one: _fsync_and_close(*one[:2]), written))
        self._unsynced = []
        for one, error in zip(written, errors, strict=True):
            if error is None:
                self._staged.append(one)
            else:
                one[1].close()
                self._writer.report_failure(one[0].path, error)


def _fsync_and_close(download: Download, file: StagedFile) -> AeorError | None:
    try:
        with translate_disk_errors(download.path):
            files.sync_in_batch(file.handle)
            file.close_descriptor()
    except AeorError as error:
        return error
    return None


def _assemble_file(download: Download, sources: ChunkReader) -> tuple[bytes, bytes]:
    """Return the verified data of a file and its packed chunk list.

    Raises:
        DamagedChunkError: A chunk is missing or damaged.
        ChunkCheckNeededError: The file is wrong, and its chunks were not checked.
        CorruptError: The chunks are intact, but the file is not what the server reported.
    """
    parts, sizes = [], []
    size = 0
    for wanted in split_chunk_ids(download.remote.chunks):
        plain = sources.get(wanted)
        if plain is None:
            raise DamagedChunkError("some of its content is missing on the server")
        size += len(plain)
        if size > download.remote.size:
            raise mismatch_error(
                "the server lists more chunk data than the size of the file",
                were_chunks_checked=sources.checks_each_chunk,
            )
        parts.append(plain)
        sizes.append((wanted, len(plain)))
    data = b"".join(parts)
    if content_hash(data) != download.remote.content:
        raise mismatch_error(
            "the content that the server sent does not match its hash; it was discarded",
            were_chunks_checked=sources.checks_each_chunk,
        )
    return data, local.pack_chunk_list(sizes)


def stage_download(folder: Directory, download: Download) -> StagedFile:
    """Create the temporary file of a download, no more readable than the result will be."""
    replaced = None if download.fingerprint is None else local.name(download.path)
    return folder.create_staged_file(download.remote.closed, replaced)


def set_metadata(folder: Directory, download: Download, file: StagedFile) -> None:
    """Set the times and the mode of a staged file before it is installed."""
    inherited = None
    if download.fingerprint is not None and download.fingerprint.is_file:
        inherited = folder.read_metadata(local.name(download.path))
    remote_state = download.remote
    file.set_times_and_mode(
        remote_state.mtime_ns,
        executable=remote_state.executable,
        inherited=inherited,
        closed=remote_state.closed,
        opened=0 if inherited is None else download.granted_bits,
    )
