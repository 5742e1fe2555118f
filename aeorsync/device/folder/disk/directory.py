"""Race-safe operations on the entries of one open directory below the root.

New files and symlinks are *staged* under a temporary name before they are renamed into place.

Names are single components, validated by `names.path_error`, and no symlink is followed. A call
that changes an entry states what it expects to find: a fingerprint, or None for no entry. The user
may change anything at any time, even between the check and the rename, so no call relies on the
check alone:

    create     the rename itself fails if the name exists
    replace    the two entries are exchanged, then the old one is compared with the expected one
    delete     the entry is renamed to a temporary name, then compared, then deleted

If the old entry is not as expected, or another program has it open for writing, it gets its name
back and the call raises `EntryChangedError`. If the user has reused that name in the meantime, the
entry gets a similar one (``name (rescued 1f3a)``). User data is therefore never lost. At worst, a
name refers to the wrong one of two versions for some microseconds.
"""

import errno
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import cached_property
from typing import Final, Never

import msgspec

from aeorsync.core.chunks.chunking import PLAIN, Chunking
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.modes import add_read_bits, restrict_mode
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint
from aeorsync.errors import ConflictError, StaleError
from aeorsync.runtime import durable
from aeorsync.system import files
from aeorsync.system.interface.files import (
    ExchangeUnsupportedError,
    FileDescriptor,
    FileInUseError,
    ImpossibleNameError,
    LocalMetadata,
    ModesUnsupportedError,
)
from aeorsync.system.interface.volumes import Capabilities

_COPY_BLOCK_SIZE: Final = 1 << 20
_NO_SYMLINK_ERRNOS: Final = {errno.EPERM, errno.ENOSYS, errno.EOPNOTSUPP}
_NO_BATCH_SYNC_ERRNOS: Final = {errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP}
NO_SYMLINKS: Final = "does not support symbolic links"
IN_CLOUD: Final = "its content is only in a cloud; keep it on this device to sync it"
_EXECUTE_BITS: Final = 0o111
_DEFAULT_FILE_MODE: Final = 0o666


class EntryChangedError(StaleError):
    """The entry is not as expected, so it was left unchanged."""


class ReplacedError(EntryChangedError):
    """Another program moved or replaced the entry right after it was installed."""


class NameCollisionError(ConflictError):
    """The file system treats the name as that of another entry, which is kept."""


def collision_message(path: str) -> str:
    """Return the text of a `NameCollisionError`."""
    return (
        f"{local.printable(path)} cannot be written: this disk treats its name as that of another "
        "entry, which was kept; rename one of them"
    )


class RootSettings(msgspec.Struct, frozen=True):
    """Settings shared by all directories below a root.

    Attributes:
        tag: The tag in the names of temporary files.
        device: Device of the root. Entries on other devices are not synced.
        mode: Permission bits that new entries may have.
        path_resolves_to: Tests whether a path from the root still leads to an open directory.
        volume: The capabilities of the root's volume.
    """

    tag: str
    device: int
    mode: int
    path_resolves_to: Callable[[str, os.stat_result], bool]
    volume: Capabilities
    chunking: Chunking = PLAIN


class StagedFile(msgspec.Struct):
    """A new file or symlink under a temporary name.

    Attributes:
        folder: Its folder; the code that staged it holds that open.
        name: Its name now; empty once it was placed or discarded.
        handle: The file, open for reading and writing; -1 for a symlink.
        mode: Permission bits that a new file may have.
    """

    folder: int
    name: str
    handle: int
    inode: int
    mode: int
    size: int = 0

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Append bytes."""
        durable.append(self.handle, data)
        self.size += len(data)

    def set_times_and_mode(
        self,
        mtime_ns: int,
        *,
        executable: bool,
        inherited: LocalMetadata | None = None,
        closed: int = 0,
        opened: int = 0,
    ) -> None:
        """Set the times and the mode of the open file. `sync` makes them durable.

        ``inherited`` is the metadata of the file that is replaced, or None for a new file.
        ``closed`` are the permission bits to remove (`core.modes`), and ``opened`` are the bits to
        grant.
        """
        if inherited is not None:
            files.apply_metadata(self.handle, inherited)
        bits = (
            (_DEFAULT_FILE_MODE & self.mode)
            if inherited is None
            else add_read_bits(inherited.mode, opened & self.mode)
        )
        bits = restrict_mode(bits, closed)
        with suppress(PermissionError):  # we own the file, so this disk has no modes
            _set_mode(self.handle, with_executable(bits, executable=executable), closed)
        files.set_times(self.handle, mtime_ns)

    def sync(self) -> None:
        """Make the contents durable, with times and mode: the next scan compares these, too."""
        files.sync_file_and_metadata(self.handle)

    def close_descriptor(self) -> None:
        """Close the file. It keeps its temporary name."""
        handle, self.handle = self.handle, -1
        if handle >= 0:
            os.close(handle)

    def close(self) -> None:
        """Close the file, and delete it unless it was installed."""
        self.close_descriptor()
        if self.name:
            # If the folder is closed by now, the next run deletes the file.
            with suppress(OSError):
                files.remove(self.name, self.folder)
            self.name = ""


class Directory:
    """An open directory, which its creator closes. For one thread at a time."""

    def __init__(self, settings: RootSettings, handle: int, path: str) -> None:
        """Take an open folder, which the caller closes, and its path below the root."""
        self.settings = settings
        self.handle = handle
        self.path = path
        self._listed_names: set[str] = set()

    def stat(self, name: str) -> os.stat_result | None:
        """Return the `stat` result of an entry, or None if it does not exist."""
        try:
            return files.stat(name, self.handle)
        except FileNotFoundError, ImpossibleNameError:
            return None

    def fingerprint(self, name: str) -> Fingerprint | None:
        """Return the fingerprint of an entry, or None if it is missing or a special file."""
        found = self.stat(name)
        return found and Fingerprint.from_stat(found)

    def read_metadata(self, name: str) -> LocalMetadata | None:
        """Return the inheritable metadata of a file, or None if it does not exist."""
        try:
            with self.open(name) as handle:
                return files.read_metadata(handle)
        except FileNotFoundError:
            return None
        except PermissionError:
            found = self.stat(name)
            return found and LocalMetadata(found.st_mode & 0o777, found.st_uid, found.st_gid)

    def open(self, name: str) -> FileDescriptor:
        """Open a file for reading, or raise `EntryChangedError` if it is not a file.

        The caller closes the file.
        """
        try:
            handle = files.open_to_read(name, self.handle)
        except OSError as error:
            if error.errno in {errno.ELOOP, errno.ENXIO}:
                self._raise_changed(name)
            raise
        found = files.fstat(handle)
        if not stat.S_ISREG(found.st_mode):
            os.close(handle)
            self._raise_changed(name)
        if self.settings.volume.has_placeholders and files.is_placeholder(found):
            os.close(handle)
            raise OSError(errno.ENODATA, IN_CLOUD, name)
        return FileDescriptor(handle)

    def open_for_hashing(self, name: str) -> FileDescriptor:
        """Open a file for hashing, so that a later write changes its fingerprint."""
        handle = self.open(name)
        files.ensure_next_write_updates_times(handle)
        return handle

    def read_first_bytes(self, name: str, size: int) -> bytes:
        """Return the first bytes of a file; none if it cannot be read."""
        with suppress(OSError, EntryChangedError), self.open(name) as handle:
            return files.read_at(handle, size, 0)
        return b""

    def read_link(self, name: str) -> str:
        """Return the target of a symlink."""
        return files.read_symlink(name, self.handle)

    def make_folder(self, name: str, closed: int = 0) -> None:
        """Create a folder, ``closed`` to some users (`core.modes`); an existing one stays.

        Raises:
            ChangedError: Something else is there.
            NameTakenError: The disk takes the name for that of another entry.
        """
        self._require_not_moved()
        try:
            mode, private = restrict_mode(0o777, closed), self._needs_access_list(closed)
            files.make_directory(name, self.handle, mode=mode, private=private)
        except FileExistsError:
            self.require_exact_name(name)
            if self.fingerprint(name) != local.FOLDER_FINGERPRINT:
                self._raise_changed(name)
        except FileNotFoundError:
            # Some file systems report an invalid name this way.
            raise names.invalid_name_error(name) from None
        else:
            self._undo_if_truncated(name, files.remove_directory)

    def remove_folder(self, name: str) -> bool:
        """Remove an empty folder; return False when it is not empty."""
        try:
            files.remove_directory(name, self.handle)
        except FileNotFoundError:
            return True
        except NotADirectoryError:
            self._raise_changed(name)
        except OSError as error:
            if error.errno not in {errno.ENOTEMPTY, errno.EEXIST}:
                raise
            return self._remove_if_only_id_file(name)
        return True

    def _remove_if_only_id_file(self, name: str) -> bool:
        """Remove a directory whose only entry is the ID file of a copied synced folder."""
        with FileDescriptor(files.open_subdirectory(name, self.handle)) as handle:
            if any(entry.name != temp_names.ID_FILE for entry in files.list_entries(handle)):
                return False
            files.remove(temp_names.ID_FILE, handle)
        return self.remove_folder(name)

    def create_staged_file(self, closed: int = 0, replaced: str | None = None) -> StagedFile:
        """Create an empty file under a temporary name, accessible only to its owner.

        With access lists, that applies only to a file that will be ``closed`` to some users,
        or that replaces a private one. Other files get the access list of their directory.
        """
        name = next(self._staged_names)
        private = self._needs_access_list(closed, replaced)
        handle = files.create(name, self.handle, mode=0o600, private=private)
        return StagedFile(
            self.handle, name, handle, local.inode(files.fstat(handle)), self.settings.mode
        )

    def _needs_access_list(self, closed: int, replaced: str | None = None) -> bool:
        if not self.settings.volume.ignores_modes:
            return False
        if replaced is not None and not closed:
            with suppress(OSError, EntryChangedError), self.open(replaced) as handle:
                return files.is_private(handle)
        return bool(closed)

    def resume_staged(self, staged: StagedFile) -> None:
        """Open a staged file again after `StagedFile.close_descriptor`, to append to it."""
        again = self.reopen_staged(staged.name)
        if again is not None:
            staged.folder, staged.handle, staged.inode = self.handle, again.handle, again.inode
        if again is None or again.size != staged.size:
            self._raise_changed(staged.name)
        os.lseek(staged.handle, staged.size, os.SEEK_SET)

    def reopen_staged(self, name: str) -> StagedFile | None:
        """Open a file that an earlier run staged. Return None if it is gone or hard-linked."""
        found = temp_names.parse(name)
        if found is None or (found.tag, found.role) != (self.settings.tag, "s"):
            return None
        try:
            handle = files.open_to_update(name, self.handle)
        except OSError:
            return None
        seen = files.fstat(handle)
        if not stat.S_ISREG(seen.st_mode) or seen.st_nlink != 1:
            os.close(handle)
            return None
        return StagedFile(
            self.handle, name, handle, local.inode(seen), self.settings.mode, seen.st_size
        )

    def create_staged_symlink(self, target: str, mtime_ns: int) -> StagedFile:
        """Create a symlink under a temporary name."""
        name = temp_names.staged_name(self.settings.tag)
        try:
            files.make_symlink(target, name, self.handle)
        except OSError as error:
            if error.errno in _NO_SYMLINK_ERRNOS:
                raise OSError(error.errno, f"it {NO_SYMLINKS}", name) from error
            raise
        if self.settings.volume.has_symlink_times:
            files.set_symlink_times(name, self.handle, mtime_ns)
        found = files.stat(name, self.handle)
        return StagedFile(self.handle, name, -1, local.inode(found), self.settings.mode)

    def install_staged(
        self, staged: StagedFile, name: str, expected: Fingerprint | None
    ) -> Fingerprint:
        """Rename a staged entry over the ``expected`` one, and return its fingerprint.

        Raises:
            ChangedError: Another entry is there. It is kept, and so is the staged file.
            ReplacedError: A program moved or replaced the entry right after the rename.
            NameTakenError: The name collides with that of another entry. Both are kept.
            OSError: The file system reported an error. Both are kept.
        """
        self._require_not_moved()
        staged.folder = self.handle
        if self.settings.volume.has_mandatory_locks:
            staged.close_descriptor()  # else the user could not open it for a moment
        written = self.fingerprint(staged.name)
        if expected is None:
            self._install_new(staged, name)
        else:
            self._replace_entry(staged, name, expected)
        installed = self.fingerprint(name)
        if written is None or installed is None or installed.inode != staged.inode:
            self._raise_changed(name, ReplacedError)
        # A program may have saved in place since the rename. That must show as a change.
        return installed._replace(size=written.size, mtime_ns=written.mtime_ns)

    def remove(self, name: str, expected: Fingerprint) -> None:
        """Delete a file or a symlink; after any error it is kept."""
        self._require_not_moved()
        self._require_unchanged(name, expected)
        self._discard(self._rename_to_temp(name, expected))

    def move(self, name: str, folder: Directory, to_name: str, expected: Fingerprint) -> None:
        """Give a file, symlink or folder a name that is free; after any error both stay."""
        folder._require_not_moved()
        self._require_unchanged(name, expected)
        try:
            with self._missing_as_changed(name):
                inode = files.rename_no_replace(name, to_name, self.handle, folder.handle)
        except FileExistsError:
            folder.require_exact_name(to_name)
            folder._raise_changed(to_name)
        found = folder.fingerprint(to_name)
        if found is not None and not found.equals_ignoring_ctime(expected.with_inode(inode)):
            with suppress(OSError):
                files.rename_no_replace(to_name, name, folder.handle, self.handle)
            self._raise_changed(name)

    def set_times_and_mode(
        self,
        name: str,
        expected: Fingerprint,
        mtime_ns: int,
        *,
        executable: bool,
        closed: int = 0,
        opened: int = 0,
        sync: Callable[[int], None] | None,
    ) -> Fingerprint:
        """Set the times and the mode of a file without changing its content.

        ``closed`` are the permission bits to remove, and ``opened`` are the bits to grant
        (`core.modes`). ``sync`` is called with the changed file. Without it, the caller
        syncs before recording anything. A file with other hard links, such as those of a
        backup, is replaced by a copy, so that the other links keep their metadata.
        """
        with self.open(name) as handle:
            found = files.fstat(handle)
            if Fingerprint.from_stat(found) != expected:
                self._raise_changed(name)
            if found.st_nlink > 1:
                with closing(self.create_staged_file(closed, name)) as staged:
                    while data := files.read_at(handle, _COPY_BLOCK_SIZE, staged.size):
                        staged.write(data)
                    inherited = files.read_metadata(handle)
                    staged.set_times_and_mode(
                        mtime_ns,
                        executable=executable,
                        inherited=inherited,
                        closed=closed,
                        opened=opened,
                    )
                    staged.sync()
                    installed = self.install_staged(staged, name, expected)
                self.sync()
                return installed
            mode = bits = found.st_mode & 0o777
            if expected.executable != executable:
                bits = with_executable(mode, executable=executable)
            if (
                bits := restrict_mode(add_read_bits(bits, opened & self.settings.mode), closed)
            ) != mode:
                _set_mode(handle, bits, closed)
            files.set_times(handle, mtime_ns)
            if sync is not None:
                sync(handle)
            after = Fingerprint.from_stat(files.fstat(handle))
        if after is None or after.size != expected.size:
            self._raise_changed(name)
        return after

    def sync(self) -> None:
        """Make the names in this folder durable."""
        files.sync_directory(self.handle)

    def sync_in_batch(self) -> None:
        """Like `sync`, but the names are durable only after `SafeRoot.finish_batch`."""
        try:
            files.sync_in_batch(self.handle)
        except OSError as error:
            if error.errno not in _NO_BATCH_SYNC_ERRNOS:  # some disks cannot sync a directory
                raise

    def change_spelling(self, name: str, wanted: str) -> bool:
        """Rename an entry if the disk treats both names as one. Return whether it did."""
        listed = names.find_listed_variant(self.handle, wanted)
        if listed is None or to_nfc(listed) != to_nfc(name):
            return False
        self._require_not_moved()
        files.replace(name, wanted, self.handle, self.handle)
        if names.is_listed_only_as_variant(self.handle, wanted, in_any_form=True):
            # The disk ignored the rename. After a crash here, `temp_cleanup` restores the name.
            temp_name = temp_names.case_change_name(self.settings.tag, name)
            files.rename_no_replace(name, temp_name, self.handle, self.handle)
            try:
                files.rename_no_replace(temp_name, wanted, self.handle, self.handle)
            except OSError:
                self.restore_name(temp_name, name)
                raise
        return True

    def restore_name(self, temp_name: str, name: str) -> str:
        """Restore an entry's name, or use a similar one if it is taken. Return the name."""
        wanted = name
        while True:
            try:
                files.rename_no_replace(temp_name, wanted, self.handle, self.handle)
            except FileExistsError:
                wanted = names.rescue_name(name)
            else:
                return wanted

    def _rename_to_temp(self, name: str, expected: Fingerprint) -> str:
        """Give an entry a temporary name, if it is as expected; return that name."""
        temp_name = temp_names.displaced_name(self.settings.tag)
        with self._missing_as_changed(name):
            inode = files.rename_no_replace(name, temp_name, self.handle, self.handle)
        if not self._is_unchanged(temp_name, expected.with_inode(inode)):
            self.restore_name(temp_name, name)
            self._raise_changed(name)
        return temp_name

    def _discard(self, temp_name: str) -> None:
        """Delete a displaced entry that was found to be as expected."""
        try:
            files.remove(temp_name, self.handle)
        except FileInUseError, PermissionError:
            if not self.settings.volume.has_mandatory_locks:
                raise
            # A running program can be renamed but not deleted. A later pass deletes staged files.
            staged_name = temp_names.staged_name(self.settings.tag)
            files.rename_no_replace(temp_name, staged_name, self.handle, self.handle)

    def _install_new(self, staged: StagedFile, name: str) -> None:
        try:
            inode = files.rename_no_replace(staged.name, name, self.handle, self.handle)
            staged.inode = inode or staged.inode
        except FileExistsError:
            self.require_exact_name(name)
            self._raise_changed(name)
        except FileNotFoundError:
            if self.stat(staged.name) is None:
                raise
            raise names.invalid_name_error(name) from None
        staged.name = ""
        self._undo_if_truncated(name, files.remove)

    def _undo_if_truncated(self, name: str, undo: Callable[[str, int], None]) -> None:
        """Undo a creation if the file system truncated the end of the name."""
        try:
            names.require_not_truncated(self.handle, name)
        except OSError:
            undo(name, self.handle)
            raise

    def _replace_entry(self, staged: StagedFile, name: str, expected: Fingerprint) -> None:
        self._require_unchanged(name, expected)
        if to_nfc(name) not in self._listed_names:  # one listing serves a whole batch
            self.require_exact_name(name, in_any_form=True)
        if self.settings.volume.has_mandatory_locks:  # such disks have no exchange
            self._replace_without_exchange(staged, name, expected)
            return
        # A crash from here on may leave the user's file under this name. Its inode identifies it.
        exchange_name = temp_names.exchange_name(self.settings.tag, staged.inode)
        files.replace(staged.name, exchange_name, self.handle, self.handle)
        staged.name = exchange_name
        try:
            with self._missing_as_changed(name):
                files.exchange(exchange_name, name, self.handle, self.handle)
        except ExchangeUnsupportedError:
            self._replace_without_exchange(staged, name, expected)
            return
        if self._is_unchanged(exchange_name, expected):
            files.remove(exchange_name, self.handle)
            staged.name = ""
            return
        self._undo_exchange(staged, name)
        self._raise_changed(name)

    def _replace_without_exchange(
        self, staged: StagedFile, name: str, expected: Fingerprint
    ) -> None:
        """Replace an entry without an atomic exchange. The name is briefly missing."""
        temp_name = self._rename_to_temp(name, expected)
        try:
            # After a crash here, the next run gives the user's file its name back.
            self._install_new(staged, name)
        except OSError:
            self.restore_name(temp_name, name)
            raise
        except EntryChangedError:
            self._discard(temp_name)
            raise
        self._discard(temp_name)

    def _undo_exchange(self, staged: StagedFile, name: str) -> None:
        """Undo a swap whose replaced entry was not the expected one."""
        exchange_name, staged.name = staged.name, ""
        with suppress(FileNotFoundError):
            files.exchange(exchange_name, name, self.handle, self.handle)
            found = self.stat(exchange_name)
            if found is not None and local.inode(found) == staged.inode:
                staged.name = exchange_name
                return
            # The user has replaced our file since the swap: the newest version gets the name.
            with suppress(FileNotFoundError):
                files.exchange(exchange_name, name, self.handle, self.handle)
        self.restore_name(exchange_name, name)

    def _is_unchanged(self, name: str, expected: Fingerprint) -> bool:
        """Whether a replaced entry is as expected, and no program can be writing to it."""
        found = self.fingerprint(name)
        if found is None or not found.equals_ignoring_ctime(expected):
            return False
        if found.kind is not Kind.FILE:
            return True
        try:
            handle = files.open_to_read(name, self.handle)
        except PermissionError:
            # The file is unreadable, but its fingerprint is unchanged.
            return True
        except OSError:
            return False  # as while a file server holds a lease for a program that has it open
        with FileDescriptor(handle):
            if files.is_open_for_writing(handle):
                return False
            after = Fingerprint.from_stat(files.fstat(handle))
            return after is not None and after.equals_ignoring_ctime(expected)

    @cached_property
    def _staged_names(self) -> Iterator[str]:
        return temp_names.staged_names(self.settings.tag)

    @cached_property
    def _stat_self(self) -> os.stat_result:
        return files.fstat(self.handle)

    def _require_not_moved(self) -> None:
        """Raise if the directory was moved, because it may now be outside the root."""
        if not self.settings.path_resolves_to(self.path, self._stat_self):
            shown = local.printable(self.path)
            raise EntryChangedError(f"{shown} was moved during the sync; it will be checked again")

    def require_exact_name(self, name: str, *, in_any_form: bool = False) -> None:
        """Raise `NameCollisionError` if the file system resolves a name to another entry."""
        seen = self._listed_names
        if names.is_listed_only_as_variant(self.handle, name, in_any_form=in_any_form, seen=seen):
            raise NameCollisionError(collision_message(local.join(self.path, name)))

    def _require_unchanged(self, name: str, expected: Fingerprint) -> None:
        if self.fingerprint(name) != expected:
            self._raise_changed(name)

    @contextmanager
    def _missing_as_changed(self, name: str) -> Iterator[None]:
        """Raise `EntryChangedError` in place of `FileNotFoundError`."""
        try:
            yield
        except FileNotFoundError:
            self._raise_changed(name)

    def _raise_changed(
        self, name: str, kind: type[EntryChangedError] = EntryChangedError
    ) -> Never:
        path = local.printable(local.join(self.path, name))
        raise kind(f"{path} changed or is in use by another program; it was left unchanged")


def _set_mode(handle: int, mode: int, closed: int) -> None:
    """Set the permission bits. On a system without them, restrict a closed file to its owner."""
    try:
        files.set_mode(handle, mode)
    except ModesUnsupportedError:
        if closed:
            files.make_private(handle)


def with_executable(mode: int, *, executable: bool) -> int:
    """Return permission bits that let all who may read the file run it, or nobody."""
    if executable:
        return mode | ((mode & 0o444) >> 2) | 0o100
    return mode & ~_EXECUTE_BITS
