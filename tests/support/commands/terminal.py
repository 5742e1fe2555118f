"""Runs a command in a pseudo-terminal, types into it and reads its output."""

import os
import pty
import re
import select
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Sequence
from fcntl import ioctl
from pathlib import Path
from typing import Self

from tests.support.nodes.processes import wait_until


class Terminal:
    """A terminal with 80 columns and 24 lines. Leaving the ``with`` block kills its command."""

    def __init__(self, command: Sequence[str], environment: dict[str, str]) -> None:
        self._ours, theirs = pty.openpty()
        ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
        usual = {name: value for name, value in environment.items() if name != "COLUMNS"}
        self.process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.processes.launcher", "terminal", *command],
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            env={**usual, "TERM": "xterm", "PROMPT_TOOLKIT_NO_CPR": "1"},
        )
        os.close(theirs)
        self._seen = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        os.close(self._ours)

    def type(self, keys: str) -> None:
        """Send keystrokes. `await_text` then sees only later output."""
        self._seen = ""
        os.write(self._ours, keys.encode())

    def interrupt_prompt(self) -> None:
        """Press Ctrl-C at a prompt that has been shown, once the command waits for the answer.

        Python misses a signal that arrives after it has printed a prompt and before it reads.
        """
        status = Path(f"/proc/{self.process.pid}/status")
        wait_until(lambda: "(sleeping)" in status.read_text())
        self.type("\x03")

    def await_text(self, text: str, seconds: float = 60) -> None:
        """Wait until the output contains a text, ignoring color and cursor escape sequences."""
        end = time.monotonic() + seconds
        while not self._has_shown(text):
            assert time.monotonic() < end, self._seen
            self._read()

    def await_prompt_line(self, line: str, seconds: float = 60) -> None:
        """Wait until a prompt's line contains a text, and not merely its completion menu.

        A prompt prints only what changed, so Ctrl-L makes it print the whole line again.
        """
        end = time.monotonic() + seconds
        while not self._has_shown(line):
            assert time.monotonic() < end, self._seen
            if not self._read():
                os.write(self._ours, b"\x0c")

    def _has_shown(self, text: str) -> bool:
        return text in re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", self._seen)

    def _read(self) -> bool:
        """Read output for at most 0.2 s. Return whether there was any."""
        if not select.select([self._ours], [], [], 0.2)[0]:
            return False
        self._seen += os.read(self._ours, 65536).decode(errors="replace")
        return True

    def await_end(self, seconds: float = 60) -> int:
        """Wait for the exit code. Keep reading, since a process with unread output may block."""
        end = time.monotonic() + seconds
        while self.process.poll() is None:
            assert time.monotonic() < end, self._seen
            if select.select([self._ours], [], [], 0.2)[0]:
                try:
                    os.read(self._ours, 65536)
                except OSError:  # the process has closed the terminal
                    break
        return self.process.wait(timeout=60)
