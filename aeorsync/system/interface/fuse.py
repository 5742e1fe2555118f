"""Serves a file system from this process. Only Linux supports it, through FUSE.

The kernel names files by *node* numbers. Every `NodeEntry` that it receives adds one to that
node's lookup count, and `FileSystem.forget` subtracts from it. Open files and directories have
*handle* numbers. The kernel checks permission bits and manages locks itself, and does not delay
writes. Hard links, special files and extended attributes are refused.

All methods of a `FileSystem` are called on the event loop. A method that has to wait returns an
awaitable, which runs as a task and is cancelled if the calling program is interrupted. An
`OSError` becomes the error number of the call. Any other exception is logged, and becomes ``EIO``.

Reads through the page cache are never cancelled: the program can be killed, but the read goes on.
When a mount ends, the kernel does not release its remaining handles or forget its nodes.
"""

from collections.abc import Awaitable, Iterator
from pathlib import Path
from typing import Final, Protocol

import msgspec

type Result[T] = T | Awaitable[T]

ROOT_NODE: Final = 1
CACHE_SECONDS: Final = 0.5
"""How long the kernel may use a name or attributes without asking again. It caches no errors."""
ALTERNATIVES: Final = (
    "Without a mount, you can open the files through WebDAV (see docs/guide/webdav.md), or"
    " keep a local copy with `aeorsync sync` (see docs/guide/folders.md)"
)
"""The last sentence of a `MountError` for a system that cannot mount."""


class MountError(OSError):
    """A file system cannot be mounted. The message says why, and what to do."""


class Attributes(msgspec.Struct, gc=False):
    """What ``stat`` shows. The owner is the user of this process, and the link count is 1."""

    inode: int
    mode: int  # with the file type
    size: int
    mtime_ns: int  # also shown as the access time
    ctime_ns: int
    group: int | None = None  # None for the group of this process


class NodeEntry(msgspec.Struct, gc=False):
    """A node and its attributes."""

    node: int
    attributes: Attributes


class AttributeChanges(msgspec.Struct, frozen=True):
    """The attributes to set; None leaves one unchanged. Owner and group cannot change."""

    size: int | None = None
    mode: int | None = None  # permission bits only
    mtime_ns: int | None = None


class OpenFlags(msgspec.Struct, frozen=True):
    """How a program opens a file."""

    is_writable: bool = False
    is_truncated: bool = False
    is_exclusive: bool = False


class OpenFile(msgspec.Struct, frozen=True):
    """An open file. With ``keeps_cache``, the kernel keeps the pages that it has already read."""

    handle: int
    keeps_cache: bool = False


class DiskUsage(msgspec.Struct, frozen=True):
    """What ``df`` shows, in bytes."""

    total: int
    free: int


class FileSystem(Protocol):
    """The operations of a mounted file system. Names are decoded with `os.fsdecode`."""

    def look_up(self, parent: int, name: str) -> NodeEntry:
        """Return an entry of a directory."""

    def forget(self, node: int, count: int) -> None:
        """Subtract from a node's lookup count. At zero, the kernel no longer uses the number."""

    def get_attributes(self, node: int) -> Attributes:
        """Return a node's attributes. After ``ESTALE``, the kernel looks up the name again."""

    def set_attributes(self, node: int, changes: AttributeChanges) -> Result[Attributes]:
        """Change a node's attributes, and return all of them."""

    def read_link(self, node: int) -> str:
        """Return the target of a symlink."""

    def make_directory(self, parent: int, name: str, mode: int) -> Result[NodeEntry]:
        """Create a directory. The caller's umask is already applied to ``mode``."""

    def make_symlink(self, parent: int, name: str, target: str) -> Result[NodeEntry]:
        """Create a symlink."""

    def create(
        self, parent: int, name: str, mode: int, flags: OpenFlags, pid: int
    ) -> Result[tuple[NodeEntry, OpenFile]]:
        """Create and open a file for the thread ``pid``."""

    def unlink(self, parent: int, name: str) -> Result[None]:
        """Remove a file or a symlink."""

    def remove_directory(self, parent: int, name: str) -> Result[None]:
        """Remove an empty directory."""

    def rename(
        self, parent: int, name: str, new_parent: int, new_name: str, *, may_replace: bool
    ) -> Result[None]:
        """Rename an entry. An exchange of two entries is refused earlier, with ``EINVAL``."""

    def open(self, node: int, flags: OpenFlags, pid: int) -> Result[OpenFile]:
        """Open a file for the thread ``pid``. This method has to truncate the file itself."""

    def read(self, handle: int, offset: int, size: int) -> Result[bytes | memoryview]:
        """Read from a file. Fewer bytes than requested mean that the file ends there."""

    def write(self, handle: int, offset: int, data: memoryview) -> Result[int]:
        """Write to a file, and return the count. ``data`` is valid until the result is ready."""

    def sync(self, node: int) -> Result[None]:
        """Make a file or a directory durable."""

    def release(self, handle: int) -> None:
        """Close a file, after its last descriptor and mapping are gone."""

    def open_directory(self, node: int) -> int:
        """Open a directory, and return its handle."""

    def read_directory(self, handle: int, offset: int) -> Iterator[tuple[str, int, NodeEntry]]:
        """Yield each name from an offset on, with the offset after it and its entry.

        The first two names are ``.`` and ``..``, whose entries do not count as lookups. The caller
        stops when its buffer is full, and forgets the entry that did not fit.
        """

    def release_directory(self, handle: int) -> None:
        """Close a directory."""

    def disk_usage(self) -> DiskUsage:
        """Return the size of the file system."""


class Mounted(Protocol):
    """A mounted file system. This process must not access it from the event loop's thread."""

    async def serve(self) -> None:
        """Answer the kernel until the file system is unmounted, or this call is cancelled.

        It then cancels the calls that are still running, and waits for them. Call `unmount` in
        either case.
        """

    async def unmount(self) -> None:
        """Unmount even if files are open, whose next access then fails. May be called again."""


class Fuse(Protocol):
    """The part ``fuse``."""

    def require_support(self) -> None:
        """Raise `MountError` if this user cannot mount, saying what to install or use instead."""

    async def mount(
        self,
        directory: Path,
        file_system: FileSystem,
        *,
        is_read_only: bool = False,
        admits_others: bool = False,
    ) -> Mounted:
        """Mount a file system, or raise `MountError`. Calls await `serve`.

        Only this user can access it, unless it ``admits_others`` as far as its modes allow.
        """

    def find_group(self, name: str) -> int | None:
        """Return the id of the group with a name, or None if there is none."""

    def clear_stale_mount(self, directory: Path) -> bool:
        """Unmount what a killed aeorsync left at a directory; return whether there was one."""

    def program_name(self, pid: int) -> str:
        """Return the name of the executable that a thread runs; empty if it is unknown."""

    def program_age_s(self, pid: int) -> float | None:
        """Return how long a thread's process has run at most, or None if that is unknown."""

    def job_of(self, pid: int) -> int:
        """Return the process group of a thread, or 0 if it is unknown."""

    def has_job_ended(self, job: int) -> bool:
        """Whether a process group is known to have no process left."""
