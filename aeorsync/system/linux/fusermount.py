"""Mounts and unmounts through ``fusermount3``, which lets users do so without root."""

import os
import shutil
import socket
import subprocess
import sys
from typing import Final

from aeorsync.core.text import on_one_line
from aeorsync.system.interface.fuse import ALTERNATIVES, MountError

FILE_SYSTEM_TYPE: Final = "fuse.aeorsync"

_PROGRAM: Final = "fusermount3"
_DEVICE: Final = "/dev/fuse"
_OPTIONS: Final = "fsname=aeorsync,subtype=aeorsync,default_permissions,nosuid,nodev"
_TIMEOUT_S: Final = 60
_DESCRIPTOR_BYTES: Final = 4
_CONTAINER_ADVICE: Final = f"A container needs --device {_DEVICE} and --cap-add SYS_ADMIN"


def require_support() -> None:
    _find_program()
    try:
        os.close(os.open(_DEVICE, os.O_RDWR | os.O_CLOEXEC))
    except PermissionError as error:
        raise MountError(
            f"cannot mount, because this user may not open {_DEVICE}. Ask an administrator to"
            f" allow it; its usual mode is 0666. {_CONTAINER_ADVICE}. {ALTERNATIVES}"
        ) from error
    except OSError as error:
        raise MountError(
            f"cannot mount, because {_DEVICE} is not available ({error.strerror}). Load the"
            f" driver with `sudo modprobe fuse`. {_CONTAINER_ADVICE}. {ALTERNATIVES}"
        ) from error


def mount(mount_point: str, *, is_read_only: bool, admits_others: bool = False) -> int:
    """Mount at an absolute path, and return the descriptor of the connection to the kernel."""
    options = f"{_OPTIONS},{'ro' if is_read_only else 'rw'}"
    if admits_others:
        options += ",allow_other"
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            problem = _run(["-o", options, "--", mount_point], theirs.fileno())
        # `socket.recv_fds` ignores its flags. A child that inherited the descriptor would keep
        # the connection open.
        _, received, _, _ = ours.recvmsg(
            1, socket.CMSG_SPACE(_DESCRIPTOR_BYTES), socket.MSG_CMSG_CLOEXEC | socket.MSG_DONTWAIT
        )
    if not received and "user_allow_other" in problem:
        raise MountError(
            "this system lets only root open a mount to other users. Nothing was mounted. Ask an"
            " administrator to add the line user_allow_other to /etc/fuse.conf, and try again"
        )
    if not received:
        raise MountError(
            f"cannot mount at {mount_point} ({problem}). Choose a directory that you own, on a"
            f" local disk. {_CONTAINER_ADVICE}. {ALTERNATIVES}"
        )
    return int.from_bytes(received[0][2], sys.byteorder)


def unmount(mount_point: str) -> str:
    """Detach a mount even if it is in use. Return the reason if that fails."""
    return _run(["-u", "-z", "--", mount_point])


def _find_program() -> str:
    program = shutil.which(_PROGRAM)
    if program is None:
        raise MountError(
            f"cannot mount, because the program {_PROGRAM} is missing. Install the package fuse3,"
            f" for example with `sudo apt install fuse3`. {ALTERNATIVES}"
        )
    return program


def _run(arguments: list[str], channel: int | None = None) -> str:
    """Run the program, and return why it failed, or an empty string."""
    program = _find_program()
    try:
        done = subprocess.run(  # noqa: S603 - no shell, and the path follows "--"
            [program, *arguments],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            env={} if channel is None else {"_FUSE_COMMFD": str(channel)},
            pass_fds=() if channel is None else (channel,),
            start_new_session=True,  # a second Ctrl-C must not stop it
            timeout=_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if done.returncode == 0:
        return ""
    output = on_one_line(done.stderr.decode(errors="replace"))
    return output or f"{_PROGRAM} exited with status {done.returncode}"
