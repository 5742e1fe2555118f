"""Simulates faulty file systems that mislead the folder client during a sync pass.

The replacements for `os` apply only in the folder client and the `files` part. Simulated users run
in the same process but see the real disk. Each faulty disk can be pickled, so that it can be
passed to a client in a separate process (`own_process`).
"""

import os
import shutil
import stat
import sys
import time
import unicodedata
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, Self
from unittest.mock import patch

import pytest

from aeorsync.system import files
from aeorsync.system.linux import mounts
from tests.support.disks.mounts import run

_MARKS: Final = "user."
"""What extended attributes begin with that programs give."""
_SECOND_NS: Final = 1_000_000_000
_CLIENT: Final = ("aeorsync.device.folder.", "aeorsync.system.posix.files")
_NAMED: Final = ("access", "mkdir", "open", "readlink", "rmdir", "stat", "unlink", "utime")
"""Calls that take a name and the folder that it is in."""

Disturbance = Callable[[Path], Any]
"""Makes a context in which a pass over a folder runs."""


@contextmanager
def _seen_by_client(calls: Mapping[str, Callable[..., Any]]) -> Iterator[None]:
    """Let the modules of the folder client have other calls of `os`."""
    other = SimpleNamespace(**{**vars(os), **calls})
    import_module("aeorsync.device.folder.stages.execute")  # the client would load it too late
    modules = [one for name, one in sys.modules.items() if name.startswith(_CLIENT)]
    changed = [one for one in modules if vars(one).get("os") is os]
    for one in changed:
        one.os = other  # type: ignore[attr-defined]
    try:
        yield
    finally:
        for one in changed:
            one.os = os  # type: ignore[attr-defined]


def torn(end: str) -> Disturbance:
    """A network disk that lists no names with this end, and no error; each opens all the same."""
    return partial(_torn, end)


@contextmanager
def _torn(end: str, _folder: Path) -> Iterator[None]:
    @contextmanager
    def scandir(at: Any = ".") -> Iterator[Iterator[os.DirEntry[str]]]:
        with os.scandir(at) as found:
            yield (one for one in found if not os.fsdecode(one.name).endswith(end))

    def listdir(at: Any = ".") -> list[str]:
        return [one.name for one in os.scandir(at) if not one.name.endswith(end)]

    with _seen_by_client({"scandir": scandir, "listdir": listdir}):
        yield


def dated(kind: str, *, behind_s: int = 0, has_ctime: bool = True) -> Disturbance:
    """A disk whose dates are whole seconds, and whose clock stands still for as long as we look.

    Args:
        kind: The file system that it says it is.
        behind_s: By how much its clock is behind ours.
        has_ctime: Whether it knows when a file was last changed in any way; else that is the date
            which programs can set.
    """
    return partial(_dated, time.time_ns(), kind, behind_s, has_ctime)


@contextmanager
def _dated(
    now: int,
    kind: str,
    behind_s: int,
    has_ctime: bool,  # noqa: FBT001 - of `partial`
    _folder: Path,
) -> Iterator[None]:
    def seen(found: os.stat_result) -> os.stat_result:
        if not stat.S_ISREG(found.st_mode):
            return found
        written = min(found.st_mtime_ns, now) // _SECOND_NS
        # What was dated before we look was so by a program; a later date is the disk's own.
        mtime = written - (behind_s if found.st_mtime_ns > now else 0)
        ctime = min(found.st_ctime_ns, now) // _SECOND_NS - behind_s if has_ctime else mtime
        whole = (*found[:8], mtime, ctime)
        fine = {"st_mtime_ns": mtime * _SECOND_NS, "st_ctime_ns": ctime * _SECOND_NS}
        return os.stat_result(whole, {"st_blocks": found.st_blocks, **fine})

    calls = {
        "stat": lambda *at, **how: seen(os.stat(*at, **how)),
        "lstat": lambda *at, **how: seen(os.lstat(*at, **how)),
        "fstat": lambda handle: seen(os.fstat(handle)),
    }
    with _seen_by_client(calls), patch.object(mounts, "file_system_type", lambda _: kind):
        yield


def spelled(kind: str, form: str) -> Disturbance:
    """A disk of some kind that keeps names in one Unicode form, and finds them by any."""
    return partial(_spelled, kind, form)


@contextmanager
def _spelled(kind: str, form: str, _folder: Path) -> Iterator[None]:
    def kept(name: Any) -> Any:
        return unicodedata.normalize(form, name) if isinstance(name, str) else name

    def by_name(call: Callable[..., Any]) -> Callable[..., Any]:
        return lambda name, *more, **how: call(kept(name), *more, **how)

    def by_two(call: Callable[..., Any]) -> Callable[..., Any]:
        return lambda one, other, *more, **how: call(kept(one), kept(other), *more, **how)

    def moving(call: Callable[..., Any]) -> Callable[..., Any]:
        return lambda name, new, *folders: call(kept(name), kept(new), *folders)

    calls = {name: by_name(getattr(os, name)) for name in _NAMED}
    calls |= {name: by_two(getattr(os, name)) for name in ("link", "rename", "symlink")}
    with (
        _seen_by_client(calls),
        patch.object(mounts, "file_system_type", lambda _: kind),
        patch.object(files, "rename_no_replace", moving(files.rename_no_replace)),
        patch.object(files, "exchange", moving(files.exchange)),
    ):
        yield


# Disks that are what they are, and not always there


class Mounted:
    """A subfolder that is a mount of another disk, or of another part of the same disk."""

    def __init__(self, locate: Callable[[], Path], base: Path, *, is_other: bool) -> None:
        """Say where; entering it moves the files there, and mounts it."""
        self._locate = locate  # a folder above the mount point may be renamed
        self._disk = base / f"disk of {locate().name}"
        self._is_other = is_other
        self._is_there = False

    def __enter__(self) -> Self:
        self._disk.mkdir()
        if os.geteuid():
            pytest.skip("needs root")
        if self._is_other:
            run("mount", "-t", "tmpfs", "-o", "size=1m", "aeorsync-test", self._disk)
        for one in self._locate().iterdir():
            shutil.move(one, self._disk)
        self.mount()
        return self

    def __exit__(self, *_: object) -> None:
        self.unmount()
        if self._is_other:
            run("umount", "--lazy", self._disk)

    @property
    def names(self) -> list[str]:
        """What is on it."""
        return [one.name for one in self._disk.iterdir()]

    def mount(self) -> None:
        """Have it there."""
        run("mount", "--bind", self._disk, self._locate())
        self._is_there = True

    def unmount(self) -> None:
        """Leave only the folder that it was mounted on."""
        if self._is_there:
            run("umount", "--lazy", self._locate())
            self._is_there = False


def copy_into(source: Path, to: Path) -> None:
    """Make a folder hold what another one holds, as a snapshot does that is put back."""
    to.mkdir(exist_ok=True)
    # A snapshot does not include the disks that another scenario has mounted in the folder.
    mounts = Path("/proc/self/mounts").read_text()
    kept = {entry.name for entry in to.iterdir() if f" {entry} " in mounts}
    for entry in to.iterdir():
        if entry.name in kept:
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    shutil.copytree(source, to, symlinks=True, ignore=lambda *_: kept, dirs_exist_ok=True)
    for name in os.listxattr(to):
        if name.startswith(_MARKS) and name not in os.listxattr(source):
            os.removexattr(to, name)
