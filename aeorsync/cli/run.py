"""Runs a command, and turns every error into one line and an exit code."""

import errno
import json
import sys
from collections.abc import Sequence
from typing import Final

from aeorsync.cli.main import app
from aeorsync.config.switches import DEBUG_VARIABLE, is_debug_enabled
from aeorsync.config.values import CommandError, Exit
from aeorsync.errors import AeorError, StartupError
from aeorsync.runtime.redact import redact
from aeorsync.system import terminal

_DISK_FULL_ERRNOS: Final = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}


def run(words: Sequence[str], name: str | None = None) -> int:
    """Run one command; return the exit code, or exit with it.

    An error is printed as one line on stderr, and with ``--json`` also as an object on stdout. A
    traceback is shown only with ``AEORSYNC_DEBUG=1``.

    ``name`` is how messages call this program; None for the name it was started by.
    """
    as_json = "--json" in words
    try:
        try:
            # Given no arguments, typer would expand wildcards in server paths on Windows.
            app(args=words, prog_name=name)
        except SystemExit:
            _flush_stdout()
            raise
        _flush_stdout()
    except SystemExit as end:
        # Typer has printed what is wrong with the arguments, and exits.
        format_message = getattr(end.__context__, "format_message", None)
        if format_message is not None and as_json:
            _print_json_error(format_message(), Exit.USAGE)
        raise
    except Exception as error:  # noqa: BLE001  # the top-level handler
        return _report_error(error, as_json=as_json)
    return Exit.OK


def _flush_stdout() -> None:
    """Flush standard output while a write error can still be reported."""
    try:
        sys.stdout.flush()
    except BrokenPipeError:
        terminal.discard_stdout()


def _report_error(error: Exception, *, as_json: bool) -> int:
    """Print an error, and return the exit code."""
    code = error.exit_code if isinstance(error, StartupError | CommandError) else Exit.FAILED
    if isinstance(error, AeorError):
        message = error.message
    elif isinstance(error, OSError) and error.errno in _DISK_FULL_ERRNOS:
        destination = error.filename or "the output"
        message = (
            f"{destination} cannot be written: {error.strerror}. Free some space, then run the "
            "command again"
        )
        if error.filename is None:
            terminal.discard_stdout()
    elif isinstance(error, OSError) and error.filename:
        message = f"{error.filename}: {error.strerror}"
    else:
        message = _report_bug(error)
    if as_json and not (isinstance(error, CommandError) and error.is_reported):
        _print_json_error(message, code)
    _print_error(message)
    return code


def _print_json_error(message: str, code: int) -> None:
    problem = {"message": redact(message), "code": Exit(code).name, "exit_code": code}
    try:
        print(json.dumps({"error": problem}), flush=True)  # noqa: T201 - this is the command's output
    except OSError:
        terminal.discard_stdout()


def _print_error(message: str) -> None:
    from rich.console import Console  # noqa: PLC0415  # slow to import, and needed only for errors
    from rich.text import Text  # noqa: PLC0415

    from aeorsync.cli.output.wrapping import wrap_words  # noqa: PLC0415

    console = Console(stderr=True, highlight=False, markup=False, emoji=False)
    text = Text.assemble(("error:", "bold red"), " ", redact(message))
    # On a terminal, lines break between words; a program gets a single line.
    console.print(wrap_words(console, text), soft_wrap=True)


def _report_bug(error: Exception) -> str:
    """Log an unexpected error without secrets, and return a one-line message."""
    from aeorsync.runtime import log  # noqa: PLC0415  # takes a while to load

    if not log.is_set_up():
        log.set_up("pretty")
    wants_traceback = is_debug_enabled()
    log.get_logger(__name__).error(
        "unexpected error", error=repr(error), exc_info=error if wants_traceback else None
    )
    hint = "" if wants_traceback else f"; set {DEBUG_VARIABLE}=1 for a traceback"
    return f"{type(error).__name__}: {error} (this is a bug{hint})"
