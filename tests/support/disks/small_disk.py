"""Disks with little free space: a real tmpfs if mounting is permitted, and a fake."""

import errno
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from aeorsync.errors import DiskFullError
from aeorsync.node.storage.store.disk_space import StorageSpace


class FakeStorageSpace(StorageSpace):
    """Fake free space, which this process or other programs can use up.

    Attributes:
        free: The reported number of free bytes.
        truly: The number of bytes that can be claimed before other programs take the rest. None
            means that the reported number is correct.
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
            raise DiskFullError("other programs used the free space")
        self.require(size)
        self.free -= size
        if self.truly is not None:
            self.truly -= size


@contextmanager
def tmpfs(folder: Path, size: str) -> Iterator[Path]:
    """Create a folder, and mount a tmpfs on it during the block.

    Raises:
        Skipped: Mounting is not permitted.
    """
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", f"size={size}", "aeorsync-test", str(folder)]
    if subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("needs permission to mount")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "-l", folder], check=False)


def fill_disk(path: Path) -> None:
    """Append to a file until its disk is completely full."""
    with path.open("ab", buffering=0) as file:
        for piece in (1 << 16, 1):
            with suppress_full():
                while file.write(bytes(piece)) == piece:
                    pass


def fill_flushed_disk(path: Path) -> None:
    """Fill a real disk, and flush it so that no page of a mapped file stays writable.

    A flush returns the space that the file system had set aside, so this repeats until none is.
    """
    path.touch()
    size = -1
    while path.stat().st_size > size:
        size = path.stat().st_size
        with path.open("ab") as file:
            for piece in (16 << 20, 1 << 20, 4096):
                with suppress_full():
                    while True:
                        os.posix_fallocate(file.fileno(), path.stat().st_size, piece)
        subprocess.run(["sync", "--file-system", path], check=True)


@contextmanager
def suppress_full() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise


def remove_files(*paths: Path) -> None:
    for path in paths:
        with suppress(FileNotFoundError):
            path.unlink()
