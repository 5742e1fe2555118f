"""Mounts other file system types for the duration of a test."""

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

PROGRAMS = {
    "ext4": ("mkfs.ext4", "losetup"),
    "xfs": ("mkfs.xfs", "losetup"),
    "btrfs": ("mkfs.btrfs", "btrfs", "losetup"),
    "exfat": ("mkfs.exfat", "mount.exfat-fuse", "losetup"),
    "ntfs": ("mkfs.ntfs", "ntfs-3g"),
    "sshfs": ("sshfs", "/usr/lib/openssh/sftp-server"),
}
MKFS_FLAGS = {
    "ext4": ("-q",),
    "xfs": ("-q",),
    "btrfs": ("-q",),
    "exfat": (),
    "ntfs": ("-q", "-F", "-Q"),
}
SIZES = {
    "ext4": 64 << 20,
    "xfs": 300 << 20,
    "btrfs": 300 << 20,
    "exfat": 16 << 20,
    "ntfs": 16 << 20,
}


class Disk:
    """A removable disk.

    Attributes:
        path: The mount point, which is an empty folder while the disk is unmounted.
    """

    def __init__(self, kind: str, base: Path, size: int | None = None) -> None:
        """Create an unmounted disk.

        Raises:
            Skipped: A requirement is missing. The reason names it.
        """
        missing = [name for name in PROGRAMS[kind] if shutil.which(name) is None]
        if os.geteuid() != 0:
            missing.append("root")
        if not Path("/dev/fuse").exists() and kind not in {"ext4", "xfs", "btrfs"}:
            missing.append("/dev/fuse")
        if missing:
            pytest.skip(f"needs {', '.join(missing)}")
        self.kind = kind
        self.path = base / "mounted"
        self.path.mkdir(parents=True)
        self._source = base / "source"
        self._loop = self._last = ""
        self._servers: list[subprocess.Popen[bytes]] = []
        if kind == "sshfs":
            self._source.mkdir()
            return
        with self._source.open("wb") as image:
            image.truncate(size or SIZES[kind])
        run(f"mkfs.{kind}", *MKFS_FLAGS[kind], self._source)

    def plug_in(self) -> None:
        """Mount the disk.

        Raises:
            Skipped: The kernel lacks the driver.
        """
        match self.kind:
            case "ext4" | "xfs" | "btrfs":
                mount = ["mount", self._attach(), self.path]
                if subprocess.run(mount, check=False).returncode:
                    pytest.skip(f"needs a kernel that can mount {self.kind}")
            case "exfat":
                run("mount.exfat-fuse", self._attach(), self.path)
            case "ntfs":
                run("ntfs-3g", self._source, self.path)
            case _:
                self._mount_sshfs()

    def pull_out(self) -> None:
        """Unmount the disk, even if it is in use."""
        if os.path.ismount(self.path):
            subprocess.run(["umount", self.path], check=False, stderr=subprocess.DEVNULL)
        if os.path.ismount(self.path):
            run("umount", "--lazy", self.path)
        for server in self._servers:
            server.wait(10)
        self._servers.clear()
        if self._loop:
            # The driver may still be flushing data.
            run("losetup", "--detach", self._loop)
            self._loop = ""
            time.sleep(0.2)

    def _attach(self) -> str:
        """Attach the image to a different loop device than before, as happens with USB sticks."""
        attach = "losetup", "--find", "--show", self._source
        self._loop = run(*attach).strip()
        if self._loop == self._last:
            self._loop = run(*attach).strip()
            run("losetup", "--detach", self._last)
        self._last = self._loop
        return self._loop

    def _mount_sshfs(self) -> None:
        """Mount a folder through an SFTP server on a socket pair."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            sftp = ["/usr/lib/openssh/sftp-server"]
            self._servers.append(subprocess.Popen(sftp, stdin=theirs, stdout=theirs))
            sshfs = ["sshfs", "-f", "-o", "passive", f":{self._source}", str(self.path)]
            self._servers.append(subprocess.Popen(sshfs, stdin=ours, stdout=ours))
        end = time.monotonic() + 10
        while not os.path.ismount(self.path) and time.monotonic() < end:
            time.sleep(0.02)


@contextmanager
def disk(kind: str, base: Path, size: int | None = None) -> Iterator[Disk]:
    """Yield a mounted disk, and always unmount it afterward."""
    made = Disk(kind, base, size)
    try:
        made.plug_in()
        yield made
    finally:
        with suppress(OSError):
            made.pull_out()


def run(*command: str | Path) -> str:
    """Run a program that has to succeed; return what it printed."""
    done = subprocess.run(command, check=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    return done.stdout.decode()


@contextmanager
def mounted(place: Path, source: Path | None = None) -> Iterator[None]:
    """Mount an empty disk at a folder during the block, or bind-mount ``source``.

    Raises:
        Skipped: Mounting is not permitted.
    """
    if os.geteuid() != 0:
        pytest.skip("needs root")
    what = ["-t", "tmpfs", "none"]
    if source is not None:
        source.mkdir(parents=True, exist_ok=True)
        what = ["--bind", str(source)]
    if subprocess.run(["mount", *what, place], check=False).returncode:
        pytest.skip("needs permission to mount")
    handle = os.open(place, os.O_PATH)
    try:
        yield
    finally:
        # The parent folders may have been renamed.
        place = Path(f"/proc/self/fd/{handle}").readlink()
        os.close(handle)
        run("umount", "--lazy", place)
