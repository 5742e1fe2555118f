"""Contract checks of the ``terminal`` part."""

import io
import os
import subprocess
import sys
from pathlib import Path

from aeorsync.system import terminal
from aeorsync.system.checking import require

_TIMEOUT_S = 60
_PREPARE = "import sys; from aeorsync.system import terminal; terminal.prepare_process()\n"


def check_waiting_for_input(_folder: Path) -> None:
    """Waiting for a pipe ends with data, its end or a timeout."""
    reading, writing = os.pipe()
    with io.FileIO(reading) as reader:
        with io.FileIO(writing, "w") as writer:
            require(terminal.may_block(reader), "a pipe counts as a file")
            require(not terminal.wait_for_input(reading, 0.01), "an empty pipe counts as ready")
            writer.write(b"x")
            require(terminal.wait_for_input(reading, 1), "data was not noticed")
            reader.read(1)
        require(terminal.wait_for_input(reading, 1), "the end was not noticed")


def check_pipes(_folder: Path) -> None:
    """Pipes carry UTF-8 with LF, and bytes unchanged."""
    output = _run_prepared(
        r"print('\u65e5', sys.stdin.isatty(), terminal.is_stdout_discarded(), flush=True);"
        r"sys.stdout.buffer.write(b'\r\n\x1a\n')",
        subprocess.PIPE,
    ).stdout
    require(output == "\u65e5 False False\n\r\n\x1a\n".encode(), f"the output was {output[:40]!r}")


def check_null_device(_folder: Path) -> None:
    """The null device is recognized, and is not a terminal."""
    source = "sys.exit(sys.stdout.isatty() or not terminal.is_stdout_discarded())"
    require(not _run_prepared(source, subprocess.DEVNULL).returncode, "it was not recognized")


def check_closed_pipe(_folder: Path) -> None:
    """A pipe without a reader is reported as broken."""
    source = (
        "try: print(flush=True)\nexcept BrokenPipeError: terminal.discard_stdout(); sys.exit(7)"
    )
    reading, writing = os.pipe()
    os.close(reading)
    with io.FileIO(writing, "w"):
        code = _run_prepared(source, writing).returncode
    require(code == 7, f"the writer ended with code {code}")  # noqa: PLR2004  # as above


def _run_prepared(source: str, stdout: int) -> subprocess.CompletedProcess[bytes]:
    """Run Python source in a prepared process, whose input is the null device."""
    return subprocess.run(  # noqa: S603  # our own source
        [sys.executable, "-P", "-c", _PREPARE + source],
        stdin=subprocess.DEVNULL,
        stdout=stdout,
        stderr=subprocess.DEVNULL,
        timeout=_TIMEOUT_S,
        check=False,
    )
