"""Disks with little room: real ones where we may mount them, and a made-up one."""

import errno
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from aeorsync.errors import DiskFullError
from aeorsync.storage.store.disk_space import StorageSpace


class SmallRoom(StorageSpace):
    """Room that is used up by what is taken, or by others.

    Attributes:
        free: Bytes that are left, as far as anybody is told.
        truly: Bytes that can be taken before others have the rest; None for as many as said.
    """

    def __init__(self, free: int, truly: int | None = None) -> None:
        super().__init__()
        self.free = free
        self.truly = truly

    def available_bytes(self) -> int:
        return self.free

    def claim_bytes(self, size: int) -> None:
        if self.truly is not None and size > self.truly:
            self.free = self.truly = 0
            raise DiskFullError("others were faster")
        self.require(size)
        self.free -= size
        if self.truly is not None:
            self.truly -= size


@contextmanager
def tmpfs(folder: Path, size: str) -> Iterator[Path]:
    """A file system of its own in a folder that is made.

    Raises:
        Skipped: We may not mount one.
    """
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", f"size={size}", "aeorsync-test", str(folder)]
    if subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("mounting a file system needs more rights")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "-l", folder], check=False)


def fill(path: Path) -> None:
    """Write into a file until not one more byte fits on its disk."""
    with path.open("ab", buffering=0) as file:
        for piece in (1 << 16, 1):
            with suppress_full():
                while file.write(bytes(piece)) == piece:
                    pass


@contextmanager
def suppress_full() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise


def empty(*paths: Path) -> None:
    for path in paths:
        with suppress(FileNotFoundError):
            path.unlink()
