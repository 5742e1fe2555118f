"""Files and symlinks that are created under a temporary name before they take their place."""

import errno
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from aeorsync.core.chunks.chunking import PLAIN, Chunking
from aeorsync.core.modes import narrow
from aeorsync.folder.disk import temp_names
from aeorsync.folder.model import local
from aeorsync.runtime.disk import durable, mounts

_MAKE: Final = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
_AGAIN: Final = os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
_NO_LINKS: Final = {errno.EPERM, errno.ENOSYS, errno.EOPNOTSUPP}
_EXECUTE: Final = 0o111
_PLAIN: Final = 0o666
_PEOPLE: Final = "system.posix_acl_access"


class Owner(msgspec.Struct, frozen=True):
    """What all folders below a root share.

    Attributes:
        tag: Stands in the names of temporary files.
        device: Device of the root; an entry on another one takes no part.
        mode: Permission bits that new entries may have.
        leads_to: Whether a path from the root still leads to a folder that is held open.
    """

    tag: str
    device: int
    mode: int
    leads_to: Callable[[str, os.stat_result], bool]
    chunking: Chunking = PLAIN


class Access(NamedTuple):
    """Who may use a file; what replaces it is for the same people.

    Attributes:
        people: Its access control list, as Linux stores it; empty for none.
    """

    mode: int
    user: int
    group: int
    people: bytes = b""

    @classmethod
    def of(cls, handle: int) -> "Access":
        """Return that of an open file."""
        found = os.fstat(handle)
        people = b""
        with suppress(OSError, AttributeError):
            people = os.getxattr(handle, _PEOPLE)
        return cls(found.st_mode & 0o777, found.st_uid, found.st_gid, people)

    def give(self, handle: int) -> None:
        """Give an open file the same owner, group and list, as far as the system lets us.

        Only root may give files away; others may choose among their own groups.
        """
        found = os.fstat(handle)
        if found.st_uid != self.user:
            with suppress(OSError):
                os.fchown(handle, self.user, self.group)
        if found.st_gid != self.group:
            with suppress(OSError):
                os.fchown(handle, -1, self.group)
        if self.people:
            with suppress(OSError):
                os.setxattr(handle, _PEOPLE, self.people)


class Staged(msgspec.Struct):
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

    def finish(
        self, mtime_ns: int, *, executable: bool, like: "Access | None" = None, closed: int = 0
    ) -> None:
        """Set times and mode of the open file; `sync` makes them durable.

        ``like`` is who may use the file that it replaces; None for a new file. ``closed`` says
        which users may not read it (`core.modes`).
        """
        if like is not None:
            like.give(self.handle)
        bits = narrow((_PLAIN & self.mode) if like is None else like.mode, closed)
        with suppress(PermissionError):  # we own the file, so this disk has no modes
            os.fchmod(self.handle, with_executable(bits, executable=executable))
        os.utime(self.handle, ns=(mtime_ns, mtime_ns))

    def sync(self) -> None:
        """Make the contents durable, with times and mode: the next scan compares these, too."""
        durable.sync_whole(self.handle)

    def close(self) -> None:
        """Close the file; delete it if it was not placed."""
        if self.handle >= 0:
            os.close(self.handle)
            self.handle = -1
        if self.name:
            # If the folder is closed by now, the next run deletes the file.
            with suppress(OSError):
                os.unlink(self.name, dir_fd=self.folder)
            self.name = ""


def make(owner: Owner, folder: int) -> Staged:
    """Create an empty file in an open folder; only this user may open it until it is placed."""
    name = temp_names.staged(owner.tag)
    handle = os.open(name, _MAKE, 0o600, dir_fd=folder)
    return Staged(folder, name, handle, local.inode(os.fstat(handle)), owner.mode)


def take_up(owner: Owner, folder: int, name: str) -> Staged | None:
    """Open a file that an earlier run staged; return None when it is gone, or not only ours."""
    found = temp_names.parse(name)
    if found is None or (found.tag, found.role) != (owner.tag, "s"):
        return None
    try:
        handle = os.open(name, _AGAIN, dir_fd=folder)
    except OSError:
        return None
    seen = os.fstat(handle)
    if not stat.S_ISREG(seen.st_mode) or seen.st_nlink != 1:
        os.close(handle)
        return None
    return Staged(folder, name, handle, local.inode(seen), owner.mode, seen.st_size)


def make_link(owner: Owner, folder: int, target: str, mtime_ns: int) -> Staged:
    """Create a symlink in an open folder."""
    name = temp_names.staged(owner.tag)
    try:
        os.symlink(target, name, dir_fd=folder)
    except OSError as error:
        if error.errno in _NO_LINKS:
            raise OSError(error.errno, "it has no symbolic links", name) from error
        raise
    # Some file systems would set the times of the symlink's target (sshfs).
    if mounts.is_linux(mounts.kind(folder)):
        os.utime(name, ns=(mtime_ns, mtime_ns), dir_fd=folder, follow_symlinks=False)
    found = os.stat(name, dir_fd=folder, follow_symlinks=False)
    return Staged(folder, name, -1, local.inode(found), owner.mode)


def with_executable(mode: int, *, executable: bool) -> int:
    """Return permission bits that let all who may read the file run it, or nobody."""
    if executable:
        return mode | ((mode & 0o444) >> 2) | 0o100
    return mode & ~_EXECUTE
