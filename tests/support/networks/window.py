"""A terminal window on a machine, in which a user answers a command's questions."""

import os
import pty
import re
import subprocess
import termios
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from tests.support.networks.programs import ROOT

_CONTROL: Final = re.compile(r"\x1b\[[0-9;?]*[a-zA-Z]|\r")


class Window:
    """A command that runs in a terminal until it ends, or its machine is powered off.

    Unlike a `tests.support.commands.terminal.Terminal`, it is read all the time, so it can stay
    open while a test does other things. `Machine.open_window` creates one.
    """

    def __init__(
        self, command: Sequence[str], log: Path, replies: Mapping[str, str], columns: int
    ) -> None:
        self._log = log
        self._replies = replies
        self._ours, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (50, columns))
        log.write_bytes(b"")
        self._process = subprocess.Popen(
            command, stdin=theirs, stdout=theirs, stderr=theirs, cwd=ROOT
        )
        os.close(theirs)
        self._reader = threading.Thread(target=self._read_and_reply, daemon=True)
        self._reader.start()

    @property
    def output(self) -> str:
        """What the terminal has shown so far, without escape sequences."""
        return _CONTROL.sub("", self._log.read_bytes().decode(errors="replace"))

    def wait(self) -> int:
        """Wait until the command has ended and its output is complete. Returns the exit code."""
        self._reader.join()
        return self._process.wait()

    def interrupt(self) -> int:
        """Press Ctrl-C, and return the exit code."""
        os.write(self._ours, b"\x03")
        return self.wait()

    def close(self) -> None:
        """Release the terminal, once its machine is off."""
        self.wait()
        os.close(self._ours)

    def _read_and_reply(self) -> None:
        line = ""
        # Reading fails when the command has closed the terminal.
        with suppress(OSError), self._log.open("ab", buffering=0) as log:
            while received := os.read(self._ours, 65536):
                log.write(received)
                line = (line + received.decode(errors="replace")).rpartition("\n")[2]
                replies = [reply for prompt, reply in self._replies.items() if prompt in line]
                # A hidden prompt discards earlier input, and only then prints its final space.
                if replies and line.endswith(": "):
                    os.write(self._ours, f"{replies[-1]}\n".encode())
                    line = ""
