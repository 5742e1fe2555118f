"""A FUSE file system that mirrors a folder and imitates the quirks of other file systems.

    decomposed  lists names in NFD, and accepts both NFC and NFD (HFS+)
    one-case    ignores case, and lists each name as it was created (exFAT, macOS)
    no-sync     rejects fsync of a directory (VirtualBox shared folders)
    late=6      sets timestamps 6 s in the past, in whole seconds, with no separate ctime (sshfs,
        FAT)

``python -m tests.support.mount_quirky_disk SOURCE MOUNT_POINT QUIRK...`` serves until it is
unmounted.
"""

import ctypes
import errno
import os
import subprocess
import sys
import time
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

LIBRARY = "libfuse3.so.3"
_SECOND_NS = 1_000_000_000
_UTIME_NOW, _UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2

_Number = ctypes.c_int64
_Path = ctypes.c_char_p
_Pointer = ctypes.c_void_p


class _Time(ctypes.Structure):
    _fields_ = (("seconds", _Number), ("nanoseconds", _Number))


class _Stat(ctypes.Structure):
    """``struct stat`` of x86-64."""

    _fields_ = (
        *((name, ctypes.c_uint64) for name in ("st_dev", "st_ino", "st_nlink")),
        *((name, ctypes.c_uint32) for name in ("st_mode", "st_uid", "st_gid", "padding")),
        ("st_rdev", ctypes.c_uint64),
        *((name, _Number) for name in ("st_size", "st_blksize", "st_blocks")),
        *((name, _Time) for name in ("atime", "mtime", "ctime")),
        ("reserved", _Number * 3),
    )


class _Config(ctypes.Structure):
    """The start of ``struct fuse_config``."""

    _fields_ = (
        ("owner", ctypes.c_int * 6),
        *((name, ctypes.c_double) for name in ("entry_timeout", "no_timeout", "attr_timeout")),
        *((name, ctypes.c_int) for name in ("intr", "signal", "remember", "hard", "use_ino")),
    )


_Filler = ctypes.CFUNCTYPE(ctypes.c_int, _Pointer, _Path, _Pointer, _Number, ctypes.c_int)
_CALLS: dict[str, tuple[Any, ...]] = {
    "getattr": (_Path, ctypes.POINTER(_Stat), _Pointer),
    "readlink": (_Path, _Pointer, ctypes.c_size_t),
    "mknod": (),
    "mkdir": (_Path, ctypes.c_uint32),
    "unlink": (_Path,),
    "rmdir": (_Path,),
    "symlink": (_Path, _Path),
    "rename": (_Path, _Path, ctypes.c_uint),
    "link": (_Path, _Path),
    "chmod": (_Path, ctypes.c_uint32, _Pointer),
    "chown": (),
    "truncate": (_Path, _Number, _Pointer),
    "open": (_Path, _Pointer),
    "read": (_Path, _Pointer, ctypes.c_size_t, _Number, _Pointer),
    "write": (_Path, _Pointer, ctypes.c_size_t, _Number, _Pointer),
    **dict.fromkeys(("statfs", "flush", "release"), ()),
    "fsync": (_Path, ctypes.c_int, _Pointer),
    **dict.fromkeys(("setxattr", "getxattr", "listxattr", "removexattr", "opendir"), ()),
    "readdir": (_Path, _Pointer, _Filler, _Number, _Pointer, ctypes.c_int),
    "releasedir": (),
    "fsyncdir": (_Path, ctypes.c_int, _Pointer),
    "init": (_Pointer, ctypes.POINTER(_Config)),
    **dict.fromkeys(("destroy", "access"), ()),
    "create": (_Path, ctypes.c_uint32, _Pointer),
    "lock": (),
    "utimens": (_Path, ctypes.POINTER(_Time * 2), _Pointer),
    **dict.fromkeys(("bmap", "ioctl", "poll", "write_buf", "read_buf", "flock"), ()),
    **dict.fromkeys(("fallocate", "copy_file_range", "lseek"), ()),
}
"""The members of ``struct fuse_operations`` in order, with parameter types if implemented."""


class QuirkyFileSystem:
    """Mirrors a folder. The public methods are the FUSE operations in `_CALLS`."""

    def __init__(self, source: str, quirks: list[str]) -> None:
        self._source = os.fsencode(source)
        self._is_decomposed = "decomposed" in quirks
        self._is_folding = "one-case" in quirks
        self._supports_directory_fsync = "no-sync" not in quirks
        late = [quirk.partition("=")[2] for quirk in quirks if quirk.startswith("late=")]
        self._delay_s = int(late[0]) if late else None

    def _source_path(self, path: bytes) -> bytes:
        if self._is_decomposed:
            path = unicodedata.normalize("NFD", path.decode()).encode()
        if not self._is_folding:
            return self._source + path
        found = self._source
        for name in path.strip(b"/").split(b"/") if path != b"/" else ():
            listed = os.listdir(found) if os.path.isdir(found) else []
            alike = [one for one in listed if one.lower() == name.lower()]
            found += b"/" + (alike[0] if alike else name)
        return found

    def _update_timestamps(self, path: bytes) -> None:
        """Set a changed file's timestamps from this disk's delayed clock, if it has one."""
        if self._delay_s is not None:
            now = (int(time.time()) - self._delay_s) * _SECOND_NS
            os.utime(self._source_path(path), ns=(now, now))

    def init(self, _: Any, config: Any) -> None:
        """Use the source folder's inode numbers, and disable the kernel's caches."""
        config.contents.use_ino = config.contents.hard = 1
        config.contents.entry_timeout = config.contents.attr_timeout = 0

    def getattr(self, path: bytes, result: Any, _: Any) -> None:
        found, stat = os.lstat(self._source_path(path)), result.contents
        for name in ("ino", "nlink", "mode", "uid", "gid", "size", "blksize", "blocks"):
            setattr(stat, f"st_{name}", getattr(found, f"st_{name}"))
        for name in ("atime", "mtime", "ctime"):
            date = getattr(found, f"st_{name}_ns")
            if self._delay_s is not None:
                date = found.st_mtime_ns // _SECOND_NS * _SECOND_NS
            setattr(stat, name, _Time(*divmod(date, _SECOND_NS)))

    def readdir(self, path: bytes, buffer: Any, fill: Any, *_: Any) -> None:
        for name in (b".", b"..", *os.listdir(self._source_path(path))):
            fill(buffer, name, None, 0, 0)

    def readlink(self, path: bytes, buffer: int, size: int) -> None:
        target = os.readlink(self._source_path(path))[: size - 1] + b"\0"
        ctypes.memmove(buffer, target, len(target))

    def mkdir(self, path: bytes, mode: int) -> None:
        os.mkdir(self._source_path(path), mode)

    def unlink(self, path: bytes) -> None:
        os.unlink(self._source_path(path))

    def rmdir(self, path: bytes) -> None:
        os.rmdir(self._source_path(path))

    def symlink(self, target: bytes, path: bytes) -> None:
        os.symlink(target, self._source_path(path))

    def link(self, old: bytes, new: bytes) -> None:
        os.link(self._source_path(old), self._source_path(new))

    def rename(self, old: bytes, new: bytes, flags: int) -> None:
        if flags:
            raise OSError(errno.EINVAL, "rename flags are not supported")
        source, target = self._source_path(old), self._source_path(new)
        if source == target:
            target = os.path.dirname(target) + b"/" + os.path.basename(new)
        os.rename(source, target)

    def chmod(self, path: bytes, mode: int, _: Any) -> None:
        os.chmod(self._source_path(path), mode)

    def truncate(self, path: bytes, size: int, _: Any) -> None:
        os.truncate(self._source_path(path), size)
        self._update_timestamps(path)

    def open(self, path: bytes, how: int) -> None:
        # The open flags are the first member of ``struct fuse_file_info``.
        if ctypes.c_int.from_address(how).value & os.O_TRUNC:
            self.truncate(path, 0, None)

    def create(self, path: bytes, mode: int, _: Any) -> None:
        os.close(os.open(self._source_path(path), os.O_CREAT | os.O_EXCL | os.O_WRONLY, mode))
        self._update_timestamps(path)

    def read(self, path: bytes, buffer: int, size: int, at: int, _: Any) -> int:
        with open(self._source_path(path), "rb") as file:
            data = os.pread(file.fileno(), size, at)
        ctypes.memmove(buffer, data, len(data))
        return len(data)

    def write(self, path: bytes, buffer: int, size: int, at: int, _: Any) -> int:
        with open(self._source_path(path), "r+b") as file:
            done = os.pwrite(file.fileno(), ctypes.string_at(buffer, size), at)
        self._update_timestamps(path)
        return done

    def fsync(self, *_: Any) -> None:
        """Do nothing, because these tests simulate no power cuts."""

    def fsyncdir(self, *_: Any) -> None:
        if not self._supports_directory_fsync:
            raise OSError(errno.EINVAL, "fsync of a directory is not supported")

    def utimens(self, path: bytes, times: Any, _: Any) -> None:
        found = os.lstat(self._source_path(path))
        now = time.time_ns() - (self._delay_s or 0) * _SECOND_NS
        dates = []
        for wanted, before in zip(
            times.contents, (found.st_atime_ns, found.st_mtime_ns), strict=True
        ):
            special = {_UTIME_NOW: now, _UTIME_OMIT: before}
            given = wanted.seconds * _SECOND_NS + wanted.nanoseconds
            dates.append(special.get(wanted.nanoseconds, given))
        os.utime(self._source_path(path), ns=(dates[0], dates[1]), follow_symlinks=False)


def _with_errno_result(act: Callable[..., int | None]) -> Callable[..., int]:
    def answer(*values: Any) -> int:
        try:
            return act(*values) or 0
        except OSError as error:
            return -(error.errno or errno.EIO)

    return answer


def serve(source: str, mount_point: str, quirks: list[str]) -> int:
    """Mount a folder, and serve it until it is unmounted."""
    disk, members, calls = QuirkyFileSystem(source, quirks), [], {}
    for name, parameter_types in _CALLS.items():
        return_type = _Pointer if name == "init" else ctypes.c_int
        kind = ctypes.CFUNCTYPE(return_type, *parameter_types) if parameter_types else _Pointer
        members.append((name, kind))
        if parameter_types:
            calls[name] = kind(_with_errno_result(getattr(disk, name)))
    operations = type("Operations", (ctypes.Structure,), {"_fields_": members})(**calls)
    words = [
        b"odd",
        b"-f",
        b"-s",
        b"-o",
        b"subtype=odd,default_permissions",
        os.fsencode(mount_point),
    ]
    size = ctypes.sizeof(operations)
    given = (ctypes.c_char_p * len(words))(*words)
    main = ctypes.CDLL(LIBRARY).fuse_main_real
    return int(main(len(words), given, ctypes.byref(operations), ctypes.c_size_t(size), None))


@contextmanager
def mount_quirky_disk(base: Path, *quirks: str) -> Iterator[Path]:
    """Mount an empty disk with the given quirks, and yield its mount point.

    Raises:
        Skipped: Mounting is not permitted, or FUSE is not available.
    """
    source, mount_point = base / "source", base / "mounted"
    source.mkdir(parents=True)
    mount_point.mkdir()
    if os.uname().machine != "x86_64" or not Path("/dev/fuse").exists() or os.geteuid():
        pytest.skip("needs root and FUSE on x86-64")
    try:
        ctypes.CDLL(LIBRARY)
    except OSError:
        pytest.skip("needs libfuse 3")
    command = [sys.executable, "-m", __name__, str(source), str(mount_point), *quirks]
    server = subprocess.Popen(command)
    try:
        while not os.path.ismount(mount_point):
            assert server.poll() is None, "the FUSE server exited"
            time.sleep(0.02)
        yield mount_point
    finally:
        subprocess.run(["umount", "--lazy", mount_point], check=False, stderr=subprocess.DEVNULL)
        # The server would outlast the unmount if a parallel test has copied the mount namespace.
        server.kill()
        server.wait()


if __name__ == "__main__":
    sys.exit(serve(sys.argv[1], sys.argv[2], sys.argv[3:]))
