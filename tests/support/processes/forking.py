"""Speeds up `aeorsync ...` in tests by importing the package once and forking each process.

The import takes a second of processor time, which the suite would spend a thousand times. A test
that starts `python -m aeorsync` or this environment's `aeorsync` script with `subprocess` still
gets its own child process, which runs the program from its first line.

Other programs are started normally, and so is a command that changes an environment variable that
the interpreter reads at startup. ``TEST_EXEC=1`` disables forking entirely.
"""

import contextlib
import ctypes
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from tests.support.networks.namespaces import THREAD_NAMESPACE
from tests.support.processes import patches

_SUBREAPER: Final = 36
"""PR_SET_CHILD_SUBREAPER of prctl(2): orphaned descendants become children of this process."""

_SCRIPT: Final = str(Path(sys.executable).with_name("aeorsync"))
_FORKABLE_MODULES: Final = ("aeorsync", "tests.support.")
_INTERPRETER_VARIABLES: Final = ("PYTHON", "LD_", "LC_", "LANG")


@dataclass(frozen=True, slots=True)
class Command:
    """A command that can be forked.

    Attributes:
        module: The module to run as with ``python -m``, or None for the `aeorsync` script.
        words: The command's arguments.
    """

    module: str | None
    words: list[str]


def forkable_command(words: object) -> Command | None:
    """Return the forkable command for a command line, or None for any other program."""
    if not isinstance(words, Sequence) or isinstance(words, (str, bytes)):
        return None
    match [os.fspath(word) for word in words]:
        case [sys.executable, "-m", module, *rest] if module.startswith(_FORKABLE_MODULES):
            return Command(module, rest)
        case [head, *rest] if head == _SCRIPT:
            return Command(None, rest)
        case _:
            return None


def has_same_interpreter_settings(environment: Mapping[str, str]) -> bool:
    """Return whether an environment has the same interpreter settings as this process."""
    environment, own = patches.without_patch(environment), patches.without_patch(os.environ)
    keys = {*environment, *own}
    return all(
        environment.get(key) == own.get(key)
        for key in keys
        if key.startswith(_INTERPRETER_VARIABLES)
    )


class _ForkServer:
    """A handle for the fork server, which is started on first use."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._channel: socket.socket | None = None

    def fork(
        self, command: Command, folder: str, environment: object, umask: int, files: list[int]
    ) -> int:
        """Start a command; return its process id. A negative umask means the server's own."""
        request = {
            "module": command.module,
            "script": _SCRIPT,
            "words": command.words,
            "folder": folder,
            "environment": environment,
            "umask": umask,
        }
        with self._lock, THREAD_NAMESPACE.open() as network:
            if self._channel is None:
                self._channel = self._start()
            socket.send_fds(
                self._channel, [json.dumps(request).encode()], [*files, network.fileno()]
            )
            return int(self._channel.recv(32))

    def stop(self) -> None:
        """Stop the fork server. The processes that it forked keep running."""
        if self._channel is not None:
            self._channel.close()
            self._process.wait(30)

    def _start(self) -> socket.socket:
        if ctypes.CDLL(None).prctl(_SUBREAPER, 1, 0, 0, 0):
            raise OSError("this process cannot become a subreaper")
        # SOCK_SEQPACKET preserves message boundaries, so requests need no framing.
        ours, others = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with others:
            self._process = subprocess.Popen(
                [
                    sys.executable,
                    "-m",
                    "tests.support.processes.fork_server",
                    str(others.fileno()),
                ],
                pass_fds=[others.fileno()],
                cwd=Path(__file__).parents[3],
                env=patches.without_patch(os.environ),
            )
        return ours


@contextlib.contextmanager
def using_fork_server() -> Iterator[None]:
    """Patch `subprocess` during the block, so that forkable commands use the fork server."""
    if os.environ.get("TEST_EXEC") or sys.platform != "linux":
        yield
        return
    loader = _ForkServer()
    plain: Any = subprocess.Popen._execute_child  # type: ignore[attr-defined]

    def execute(self: Any, *how: Any) -> None:
        # args, executable, preexec_fn, close_fds, pass_fds, cwd, env, startupinfo, creationflags,
        # shell, six files, restore_signals, gid, gids, uid, umask, start_new_session, group
        command = forkable_command(how[0])
        environment = dict(os.environ if how[6] is None else how[6])
        is_usual = not (how[2] or how[4] or how[9]) and how[17:20] + how[21:] == _POPEN_DEFAULTS
        if command is None or not is_usual or not has_same_interpreter_settings(environment):
            plain(self, *how)
            return
        files = [how[at] if how[at] >= 0 else own for own, at in enumerate((10, 13, 15))]
        folder = os.path.abspath(how[5] or ".")  # noqa: PTH100 - keeps links, as a shell does
        self.pid = loader.fork(command, folder, environment, how[20], files)
        self._child_created = True
        self._close_pipe_fds(*how[10:16])

    subprocess.Popen._execute_child = execute  # type: ignore[attr-defined]
    try:
        yield
    finally:
        subprocess.Popen._execute_child = plain  # type: ignore[attr-defined]
        loader.stop()


_POPEN_DEFAULTS: Final = (None, None, None, False, -1)
"""The defaults of `Popen` for user, groups, session and process group."""
