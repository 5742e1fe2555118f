"""Runs a command as systemd or a login session would start it.

    python -m tests.support.processes.launcher service|terminal COMMAND

A shell or a ``preexec_fn`` could do the same, but `tests.support.processes.forking` cannot fork
either.
"""

import os
import runpy
import sys
import termios
from fcntl import ioctl
from pathlib import Path


def main() -> None:
    """Set the process up, then run the command in it."""
    _, how, *sys.argv = sys.argv
    if how == "service":
        os.environ["SYSTEMD_EXEC_PID"] = str(os.getpid())
    else:
        os.setsid()
        ioctl(0, termios.TIOCSCTTY, 0)
    if Path(sys.argv[0]).name == "aeorsync":
        runpy.run_path(sys.argv[0], run_name="__main__")
    elif sys.argv[1:3] == ["-m", "aeorsync"]:
        del sys.argv[:2]
        runpy.run_module("aeorsync", run_name="__main__", alter_sys=True)
    else:
        os.execvp(sys.argv[0], sys.argv)  # noqa: S606


if __name__ == "__main__":
    main()
