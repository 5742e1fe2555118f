"""The standard streams on Unix.

File names are bytes on disk and UTF-8 on a server. If UTF-8 mode is off, as with
``PYTHONUTF8=0``, Python decodes names using the locale. A run under ``LANG=en_US`` (ISO-8859-1)
would then see different names and treat files as renamed or deleted. The mode can be enabled only
at interpreter startup, so the process re-executes itself if necessary.
"""

import io
import os
import select
import sys
from typing import Final

assert sys.platform != "win32"  # noqa: S101  # for the type checker

_UTF_8_MODE: Final = ("-X", "utf8")
_TERMINAL: Final = "/dev/tty"


def prepare_process() -> None:
    _reexec_if_stream_closed()
    _reexec_in_utf8_mode()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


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


def can_prompt() -> bool:
    if sys.stdin.isatty():
        return True
    try:
        with open(_TERMINAL, "rb"):  # noqa: PTH123  # pathlib takes a while to load
            return sys.stderr.isatty()
    except OSError:
        return False


def may_block(file: io.FileIO) -> bool:
    return not file.seekable() and os.get_blocking(file.fileno())


def wait_for_input(descriptor: int, timeout_s: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(timeout_s * 1000))


def discard_stdout() -> None:
    nowhere = os.open(os.devnull, os.O_WRONLY)
    try:
        os.dup2(nowhere, sys.stdout.fileno())
    finally:
        os.close(nowhere)


def is_stdout_discarded() -> bool:
    return os.path.samestat(os.fstat(1), os.stat(os.devnull))  # noqa: PTH116


def is_all_output_discarded() -> bool:
    return is_stdout_discarded() and os.path.sameopenfile(1, 2)
