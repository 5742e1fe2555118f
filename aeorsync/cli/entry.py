"""Process entry point: makes file names decode the same way under every locale.

File names are bytes on disk and UTF-8 on a server. Python decodes names using the locale. A run
under ``LANG=en_US`` (ISO-8859-1), for example from cron, would therefore see different names and
treat files as renamed or deleted. Python's UTF-8 mode must be enabled at interpreter startup, so
the process re-executes itself if necessary, before loading anything else.
"""

import gc
import os
import sys

from aeorsync.cli.output.streams import escape_unencodable_output

_UTF_8_MODE = ("-X", "utf8")


def main() -> int:
    """Run the command of ``sys.argv``; return the exit code, or exit with it."""
    _reexec_if_stream_closed()
    _reexec_in_utf8_mode()
    escape_unencodable_output()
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


def _reexec_if_stream_closed() -> None:
    """Re-execute this process if a standard stream is closed, for example by ``>&-``.

    Otherwise the next opened file would get the stream's descriptor and receive the output.
    """
    closed = [at for at, one in enumerate((sys.stdin, sys.stdout, sys.stderr)) if one is None]
    if closed and sys.executable:
        null = os.open(os.devnull, os.O_RDWR)
        for number in closed:
            os.dup2(null, number)
            os.set_inheritable(number, True)  # noqa: FBT003
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606


def _reexec_in_utf8_mode() -> None:
    """Re-execute this process in UTF-8 mode if its locale uses another encoding."""
    if sys.getfilesystemencoding() != "utf-8" and not sys.flags.utf8_mode and sys.executable:
        # The arguments are encoded with the same locale, so the new process gets the same bytes.
        os.execv(sys.executable, [sys.executable, *_UTF_8_MODE, *sys.orig_argv[1:]])  # noqa: S606
