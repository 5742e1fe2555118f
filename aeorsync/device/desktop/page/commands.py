"""Runs ``aeorsync`` commands for the page, so that it does exactly what they do.

A command runs in its own process, and finishes even if the desktop app exits meanwhile.
"""

import asyncio
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from tempfile import TemporaryFile
from typing import IO, Any, Final

import msgspec

from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.runtime.redact import redact

_POLL_S: Final = 0.1
_MAX_ERROR_LINES: Final = 10


class CommandFailedError(BadRequestError):
    """A command did not succeed. The message is the command's."""

    code = "COMMAND_FAILED"


async def run_command(words: Sequence[str], *, secret: str = "") -> dict[str, Any]:
    """Run a command whose words include ``--json``, and return its result.

    ``secret`` is sent to its standard input, because other users can read a command line.
    """
    if any("\0" in word for word in words):
        raise BadRequestError("a path or address contains a null character")
    with TemporaryFile() as stdin, TemporaryFile() as stdout, TemporaryFile() as stderr:
        stdin.write(f"{secret}\n".encode())
        stdin.seek(0)
        process = subprocess.Popen(  # noqa: ASYNC220, S603  # asyncio would kill it on exit
            [sys.executable, "-P", "-m", "aeorsync", *words],
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            start_new_session=True,
        )
        while process.poll() is None:  # noqa: ASYNC110  # no thread may wait, as it delays exit
            await asyncio.sleep(_POLL_S)
        result: dict[str, Any] = {}
        with suppress(*DECODE_ERRORS, IndexError):
            result = msgspec.json.decode(_last_lines(stdout)[-1], type=dict[str, Any])
        if process.returncode == 0:
            return result
        message = result.get("error", {}).get("message") or " ".join(_last_lines(stderr))
        raise CommandFailedError(
            redact(message) or f"aeorsync {words[0]} failed with exit code {process.returncode}"
        )


def _last_lines(file: IO[bytes]) -> list[str]:
    file.seek(0)
    return file.read().decode(errors="replace").strip().split("\n")[-_MAX_ERROR_LINES:]
