"""Runs ``aeorsync`` on a machine, as ``nsenter`` would, but in a process that can be forked.

python -m tests.support.networks.enter /proc/PID ENVIRONMENT ARGUMENTS
"""

import ctypes
import json
import os
import runpy
import signal
import sys
import termios
from fcntl import ioctl
from pathlib import Path
from typing import Final

_NAMESPACES: Final = ("net", "uts", "pid_for_children", "mnt")
_TIMEOUT_S: Final = 150


def main() -> None:
    """Enter the machine's namespaces, and run the command in a child process."""
    _, machine, variables, *arguments = sys.argv
    set_namespace = ctypes.CDLL(None, use_errno=True).setns
    for name in _NAMESPACES:  # the mounts come last, because they replace /proc
        with Path(machine, "ns", name).open() as namespace:
            if set_namespace(namespace.fileno(), 0):
                raise OSError(ctypes.get_errno(), f"cannot enter the namespace {name}")
    if child := os.fork():  # only children get a process id of the machine
        os._exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) & 0xFF)
    os.environ.clear()
    os.environ.update(json.loads(variables))
    os.chdir(os.environ["PWD"])
    if os.isatty(0):  # a `Window`, which must become the controlling terminal
        os.setsid()
        ioctl(0, termios.TIOCSCTTY, 0)
    signal.alarm(_TIMEOUT_S)
    sys.argv = [str(Path(sys.executable).with_name("aeorsync")), *arguments]
    runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main()
