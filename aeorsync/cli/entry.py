"""Begins the process: sees to it that names are read and printed the same, however it is started.

The name of a file is bytes, and on a server it is UTF-8. Python reads names by the locale, so a
run under ``LANG=en_US`` (ISO-8859-1), as from cron, would see other names than the one before it:
files renamed, or deleted. Python's UTF-8 mode has to be on when the interpreter starts. So where
it is needed the process begins anew, before it has loaded or done anything.
"""

import gc
import os
import sys

from aeorsync.cli.output.streams import print_whatever_it_is

_UTF_8_MODE = ("-X", "utf8")


def main() -> int:
    """Run the command of ``sys.argv``; return the exit code, or exit with it."""
    _open_all_streams()
    _read_names_as_utf8()
    print_whatever_it_is()
    # Imported here: most of the time that a command takes goes into loading it.
    from aeorsync.cli.run import run  # noqa: PLC0415
    from aeorsync.config import service_environment  # noqa: PLC0415

    service_environment.load()
    try:
        return run(sys.argv[1:])
    finally:
        # Otherwise the interpreter searches all loaded modules for garbage before it exits, which
        # takes a tenth of a second.
        gc.freeze()


def _open_all_streams() -> None:
    """Begin this process anew if it was started without a standard stream, as by ``>&-``.

    Else the next file that is opened would take its place, and be given what is printed.
    """
    closed = [at for at, one in enumerate((sys.stdin, sys.stdout, sys.stderr)) if one is None]
    if closed and sys.executable:
        null = os.open(os.devnull, os.O_RDWR)
        for number in closed:
            os.dup2(null, number)
            os.set_inheritable(number, True)  # noqa: FBT003
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606


def _read_names_as_utf8() -> None:
    """Begin this process anew in UTF-8 mode if its locale has another encoding."""
    if sys.getfilesystemencoding() != "utf-8" and not sys.flags.utf8_mode and sys.executable:
        # The locale that decoded these words encodes them again: the new process gets their bytes.
        os.execv(sys.executable, [sys.executable, *_UTF_8_MODE, *sys.orig_argv[1:]])  # noqa: S606
