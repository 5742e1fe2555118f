"""The identity, free space and capabilities of the volume that holds a file.

All functions block, and are safe from any thread. Descriptors are those of the ``files`` part.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from aeorsync.system.interface.files import StrPath

MEMORY: Final = "memory"
"""The disk ID of a volume that loses its content at a restart."""
UNKNOWN_DISK: Final = "unknown"
"""Stands for the disks below a local volume that the system does not name."""


class Capabilities(NamedTuple):
    """What a volume can do, judged by its type. None means that only a probe can tell.

    Attributes:
        file_system: The type, such as ``ext4`` or ``NTFS``, or empty. Only for messages.
        has_modes: It stores permission bits. A probe overrides this: mount options can change it.
        has_symlinks: `Files.make_symlink` works.
        has_symlink_times: `Files.set_symlink_times` is safe. On sshfs it changes the target.
        has_attributes: Extended attributes work, and every driver for the volume sees them.
        has_stable_inodes: Inode numbers survive a remount.
        has_stable_id: `Volumes.volume_id` survives a remount.
        has_change_time: Every change sets a ctime that no program can set back.
        has_reliable_sync: `Volumes.sync` makes everything durable and reports write errors.
        has_placeholders: `Files.is_placeholder` may be true for its entries.
        has_mandatory_locks: A program with an open file can keep others from using it.
        preserves_names: It lists names in the Unicode form in which they were given.
        ignores_case: Names that differ only in case refer to the same entry.
        is_network: Other machines can change files without this system noticing.
        has_access_lists: It restricts access with lists instead of permission bits.
        detects_writers: If false, `Files.is_open_for_writing` is never true on this system.
        has_unique_inodes: A new entry never gets the inode number of a deleted one.
    """

    file_system: str
    has_modes: bool
    has_symlinks: bool | None
    has_symlink_times: bool
    has_attributes: bool
    has_stable_inodes: bool
    has_stable_id: bool
    has_change_time: bool | None
    has_reliable_sync: bool
    has_placeholders: bool
    has_mandatory_locks: bool
    preserves_names: bool
    ignores_case: bool | None
    is_network: bool
    has_access_lists: bool = False
    detects_writers: bool = True
    has_unique_inodes: bool = False

    @property
    def ignores_modes(self) -> bool:
        """Whether the system itself has no permission bits for this volume, as on Windows.

        Unix reports and applies modes even where `has_modes` is false, if the mount supports them.
        """
        return self.has_mandatory_locks and not self.has_modes


class Space(NamedTuple):
    """The size of a volume, in bytes.

    Attributes:
        total: The capacity, or 0 if the volume does not report it.
        free: What an ordinary user can still write.
        usable: What this process can still write. For root, that includes reserved blocks.
    """

    total: int
    free: int
    usable: int
    is_read_only: bool


class WalIndex(Protocol):
    """The memory-mapped ``-shm`` file of an SQLite database, as one connection uses it."""

    def protect(self, wait: Callable[[str], None]) -> None:
        """Keep a write to the file from killing the process when the volume is full.

        A write that needs space then calls ``wait`` with the file's path, and is repeated when
        that returns. Call this between opening the connection and its first statement. No other
        thread may open the database meanwhile.
        """

    def is_writable(self) -> bool:
        """Whether a write to the file's header would not wait now. True if that is unknown."""


class Volumes(Protocol):
    """The ``volumes`` part."""

    def capabilities(self, descriptor: int) -> Capabilities:
        """Return the capabilities of the volume. This is too slow to call for every file."""

    def space(self, target: StrPath | int) -> Space:
        """Return the space on the volume that holds a path or an open file."""

    def lacks_metadata_space(self, descriptor: int) -> bool:
        """Whether the volume is about to run out of space for its own records, as btrfs can.

        `space` may still report free bytes. What is left should go to changes that free space.
        """

    def wal_index(self, database: StrPath) -> WalIndex | None:
        """Return a database's index, if overwriting it is known to need space on its volume.

        The database need not exist yet.
        """

    def volume_id(self, descriptor: int) -> int:
        """Return the ID of the volume, or 0 if it has none."""

    def disk_ids(self, directory: int) -> frozenset[str]:
        """Return the IDs of what stores a directory. Two directories on one volume share an ID.

        So do two on partitions of one disk, unless either has `UNKNOWN_DISK`. Only Linux reports
        `MEMORY`. The IDs are valid until something is unmounted. The call may take seconds.
        """

    def mount_id(self, target: StrPath | int) -> str:
        """Return the ID of the mount that holds a directory; empty if the system has none.

        A bind mount has a different ID from the rest of its volume. A path that does not lead to
        a directory raises `OSError`.
        """

    def mount_points(self, directory: int) -> frozenset[str]:
        """Return where something is mounted below a directory, as relative paths with slashes."""

    def physical_location(self, path: str) -> tuple[str, str] | None:
        """Return a directory's device and its path there, with slashes; None if it is missing.

        The result is the same whichever symlinks, mounts and spellings lead to the directory.
        """

    def sync(self, descriptor: int) -> None:
        """Make all changes on the volume durable, if `Capabilities.has_reliable_sync` is true.

        For many small files this is much faster than syncing each.
        """

    def name_error(self, name: str) -> str | None:
        """Return why no entry on this system can have a name, or None if one can.

        The reason is a clause such as ``it ends in a dot``. No disk is accessed, and a particular
        volume may refuse more names.
        """
