"""Shares disk blocks between files, and lends open files to another process on this machine.

A *clone* uses the same blocks as its source until either is written to. A write to one never
reaches the other. Only some volumes on Linux can clone, such as btrfs and XFS. Elsewhere
`can_clone` returns False, and the other operations raise `OSError`.
"""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from pathlib import Path
from typing import Final, Protocol

SECRET_SIZE: Final = 32


class Clones(Protocol):
    """The ``clones`` part."""

    def can_clone(self, folder: Path) -> bool:
        """Try whether the volume of a writable directory can clone. Leaves nothing behind.

        Raises `OSError` if a passing failure, such as a full disk, leaves that open.
        """

    def open_unnamed(self, folder: Path) -> int:
        """Create a file without a name, which no crash leaves behind. The caller closes it."""

    def clone_range(self, source: int, start: int, size: int, target: int, at: int) -> None:
        """Make ``size`` bytes of ``target``, from ``at``, share the blocks of ``source``.

        Both offsets must be multiples of the block size, and so must the size unless the range
        ends where the source does. Bytes are never copied instead.
        """

    def find_shared(
        self, one: int, one_at: int, other: int, other_at: int, size: int
    ) -> list[range]:
        """Return where two ranges of files are the same blocks on the disk, or are both holes.

        The result has offsets from the start of the ranges, in order, and joins adjacent parts.
        No data is read. The files must be on the same volume.
        """

    def count_shared_bytes(self, descriptor: int, start: int, size: int) -> int:
        """Return how much of a range shares its blocks with any other file or with a snapshot."""

    def lend(self, descriptors: Sequence[int]) -> AbstractAsyncContextManager[bytes]:
        """Yield a secret, with which a process can borrow the open files during the block.

        The borrower may be another user, but must be in the same network namespace.
        """

    def borrow(self, secret: bytes, count: int) -> AbstractContextManager[list[int]]:
        """Yield the ``count`` files that are lent under a secret, and close them afterwards.

        Waits up to 10 seconds for each step of the lender, but indefinitely for a file on a volume
        that hangs.

        Raises `ConnectionRefusedError` if no process here lends
        under this secret, and another `OSError` unless it sends exactly that many regular files,
        all open for reading.
        """
