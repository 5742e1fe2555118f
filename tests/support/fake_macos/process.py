"""Makes a child process look like one on macOS: no Linux-only names, and no ``/proc``."""

import errno
import fcntl
import os
import resource
import select
import signal
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from tests.support.fake_macos.library import FakeLibrary

VARIABLE: Final = "TEST_MACOS_LIBRARY"
_LINUX_ONLY: Final = {
    os: "fdatasync posix_fallocate posix_fadvise O_PATH O_TMPFILE O_NOATIME O_DIRECT getxattr "
    "setxattr listxattr removexattr sched_getaffinity pipe2 copy_file_range splice eventfd "
    "memfd_create pidfd_open getrandom",
    fcntl: "F_SETLEASE F_GETLEASE F_SETSIG F_OFD_SETLK F_OFD_GETLK F_SETPIPE_SZ",
    socket: "TCP_KEEPIDLE TCP_INFO TCP_USER_TIMEOUT TCP_CORK TCP_QUICKACK MSG_MORE AF_NETLINK "
    "SO_BINDTODEVICE SO_PEERCRED SOCK_NONBLOCK",
    select: "epoll",
    resource: "prlimit",
    signal: "SIGRTMIN sigtimedwait pidfd_send_signal",
    errno: "ENOKEY",
}


def environment(*, has_library: bool) -> dict[str, str]:
    """Return the variables that make a new Python process call `pretend_to_be_macos`."""
    paths = Path(__file__).with_name("site"), Path(__file__).parents[3]
    return {"PYTHONPATH": ":".join(map(str, paths)), VARIABLE: "fake" * has_library}


class _DarwinForAeorsync(ModuleType):
    @property
    def platform(self) -> str:
        """Other packages keep their Linux code, because their binaries are for Linux."""
        caller = sys._getframe(1).f_globals.get("__name__", "")
        return "darwin" if caller.startswith("aeorsync") else "linux"


def _refuse_proc(*arguments: object) -> None:
    for one in arguments:
        if isinstance(one, str | bytes | Path) and os.fsdecode(one).startswith("/proc"):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), one)


def _without_proc(function: Callable[..., Any]) -> Callable[..., Any]:
    def call(*arguments: object, **options: object) -> Any:
        _refuse_proc(*arguments)
        return function(*arguments, **options)

    return call


def pretend_to_be_macos() -> None:
    """Change this process, before it imports aeorsync."""
    import shutil  # noqa: F401, PLC0415 - it inspects the functions that are wrapped below

    os.process_cpu_count = os.cpu_count
    socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE
    for module, names in _LINUX_ONLY.items():
        for name in names.split():
            vars(module).pop(name, None)  # some builds of Python lack it on Linux too
    sys.modules["shutil"]._copyxattr = lambda *_, **__: None
    for name in ("stat", "lstat", "readlink", "access"):
        setattr(os, name, _without_proc(getattr(os, name)))
    sys.addaudithook(
        lambda event, arguments: event.startswith(("open", "os.")) and _refuse_proc(*arguments)
    )
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, hard))
    sys.modules["_frozen_importlib"]._new_module = ModuleType  # it would use the class of `sys`
    sys.__class__ = _DarwinForAeorsync
    if os.environ[VARIABLE]:
        from aeorsync.system.macos.native import feature  # noqa: PLC0415

        library = FakeLibrary()
        feature.load_library, fcntl.fcntl = lambda _: library, library.fcntl
