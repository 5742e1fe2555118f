"""Prevents output errors from ending the process."""

import io
import os
import sys


def escape_unencodable_output() -> None:
    """Escape what the encoding of the output lacks (``PYTHONIOENCODING``), instead of failing."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def discard_stdout() -> None:
    """Drop all further output, since its reader is gone; the interpreter writes when it exits."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    try:
        os.dup2(nowhere, sys.stdout.fileno())
    finally:
        os.close(nowhere)
