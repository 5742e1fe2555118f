"""Runs Windows programs under Wine, for the end-to-end tests in ``tests/windows``.

``./scripts/test --windows`` sets up a folder with Wine and Windows Python, and names it in the
environment variable ``TEST_WINE``. The tests themselves run on Linux. They reach the files of a
Windows user through ordinary Linux paths, which `windows_path` translates.
"""

import contextlib
import json
import os
import select
import shutil
import signal
import subprocess
import tempfile
import textwrap
import threading
from collections.abc import Iterator
from pathlib import Path, PureWindowsPath
from typing import IO, Any, Final, Self

from tests.support.networks import NO_MULTICAST
from tests.support.nodes.processes import NodeProcess, wait_until

WINE_VARIABLE: Final = "TEST_WINE"
WINDOWS_PYTHON: Final = "3.14"  # see tools/windows/install
PYTHON: Final = r"C:\python\python.exe"
AEORSYNC: Final = r"C:\python\Scripts\aeorsync.exe"

_TIMEOUT_S: Final = 200
_INHERITED_PREFIXES: Final = ("PATH", "WINE", WINE_VARIABLE)
_PROFILE_FOLDERS: Final = {
    "USERPROFILE": ".",
    "APPDATA": "AppData/Roaming",
    "LOCALAPPDATA": "AppData/Local",
}

_HOLD_OPEN: Final = """
    import _winapi, sys

    path, access, share = sys.argv[1:]
    rights = {"r": 0x80000000, "w": 0x40000000, "d": 0x10000}
    share_modes = {"r": 1, "w": 2, "d": 4}
    backup_semantics = 0x02000000  # allows opening a folder
    handle = _winapi.CreateFile(
        path,
        sum(rights[letter] for letter in access),
        sum(share_modes[letter] for letter in share),
        0, _winapi.OPEN_EXISTING, backup_semantics, 0,
    )
    print("opened", flush=True)
    sys.stdin.read()
    _winapi.CloseHandle(handle)
"""


def wine_folder() -> Path:
    """Return the folder that contains Wine and its drive C:."""
    assert WINE_VARIABLE in os.environ, "this test needs Wine: run ./scripts/test --windows"
    return Path(os.environ[WINE_VARIABLE]).resolve()


def drive_c() -> Path:
    """Return the Linux path of drive C:."""
    return wine_folder() / "prefix/drive_c"


def windows_path(path: Path) -> str:
    """Return the Windows path of a file. Wine shows files outside drive C: on drive Z:."""
    if path.is_relative_to(drive_c()):
        return str(PureWindowsPath("C:/", path.relative_to(drive_c())))
    return str(PureWindowsPath("Z:/", path))


def allow_separate_profiles() -> None:
    """Let each program's environment choose its profile folders, until Wine's server stops.

    Wine otherwise overrides these variables with values from the registry.
    """
    key = r"HKCU\Volatile Environment"
    for name in _PROFILE_FOLDERS:
        command = [wine_folder() / "wine", "reg", "delete", key, "/v", name, "/f"]
        # This fails if an earlier run has already deleted the value.
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)


class _PipeReader:
    """Collects the output of a pipe in a thread.

    Reading to the end would not work: a detached child can keep the pipe open indefinitely.
    """

    def __init__(self, pipe: IO[bytes]) -> None:
        self._pipe = pipe
        self._data = bytearray()
        self._lock = threading.Lock()
        self.is_finished = False
        os.set_blocking(pipe.fileno(), False)
        self._thread = threading.Thread(target=self._collect, daemon=True)
        self._thread.start()

    def read(self) -> bytes:
        """Return everything that has been written so far."""
        with self._lock, contextlib.suppress(BlockingIOError):
            while not self.is_finished:
                block = os.read(self._pipe.fileno(), 1 << 16)
                self._data += block
                self.is_finished = not block
        return bytes(self._data)

    def close(self) -> None:
        """Stop collecting and close the pipe."""
        self.read()
        self.is_finished = True
        self._thread.join()
        self._pipe.close()

    def _collect(self) -> None:
        while not self.is_finished:
            if select.select([self._pipe], [], [], 0.2)[0]:
                self.read()


class WindowsProcess:
    """A running or finished Windows program, and its output so far."""

    def __init__(self, command: list[str], cwd: Path, environment: dict[str, str]) -> None:
        self.process = subprocess.Popen(
            [wine_folder() / "wine", *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=cwd,
            env=environment,
            start_new_session=True,  # its process group then corresponds to a console
        )
        self._stdout = _PipeReader(self.process.stdout)
        self._stderr = _PipeReader(self.process.stderr)

    @property
    def stdout_bytes(self) -> bytes:
        """The exact standard output."""
        return self._stdout.read()

    @property
    def stdout(self) -> str:
        """The standard output as UTF-8, with its line endings unchanged."""
        return self._stdout.read().decode(errors="replace")

    @property
    def stderr(self) -> str:
        """The standard error as UTF-8, with its line endings unchanged."""
        return self._stderr.read().decode(errors="replace")

    @property
    def output(self) -> str:
        """The standard output, followed by the standard error."""
        return self.stdout + self.stderr

    @property
    def is_running(self) -> bool:
        """Whether the program has not exited yet."""
        return self.process.poll() is None

    def json(self) -> Any:
        """Return the standard output as a JSON value."""
        return json.loads(self.stdout)

    def await_output(self, text: str) -> None:
        """Wait until the program has printed a text on either stream. Fail if it exits first."""
        with contextlib.suppress(TimeoutError):
            wait_until(lambda: text in self.output or not self.is_running, _TIMEOUT_S)
        assert text in self.output, self.output

    def finish(self, stdin: bytes = b"", code: int | None = 0) -> Self:
        """Send the remaining input, wait for the exit, and check the exit code unless None."""
        with contextlib.suppress(BrokenPipeError), self.process.stdin:
            self.process.stdin.write(stdin)
        actual = self.wait()
        assert code in {None, actual}, f"exit code {actual}\n{self.output}"
        return self

    def wait(self) -> int:
        """Wait for the exit, and return the low 8 bits of the exit code."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.process.wait(_TIMEOUT_S)
        raise AssertionError(f"the program is still running\n{self.output}")

    def ctrl_c(self) -> int:
        """Press Ctrl-C in the program's console, and return its exit code."""
        os.killpg(self.process.pid, signal.SIGINT)  # Wine turns this into CTRL_C_EVENT
        return self.wait()

    def kill(self) -> None:
        """Terminate the program and the children in its console, without any cleanup."""
        if self.is_running:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            wait_until(lambda: self._stdout.is_finished)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
        self._stdout.close()
        self._stderr.close()


class WindowsUser:
    """A Windows user with separate profile folders. All users share one registry and account.

    An argument that is a `Path` is translated to a Windows path. Keyword arguments in capitals
    are environment variables.

    Attributes:
        home: The Linux path of the profile, which is also the default working directory. Its name
            contains a space and a non-ASCII letter, as many real ones do.
        local_app_data: The Linux path of ``%LOCALAPPDATA%``.
        environment: The environment variables of every program that this user starts.
    """

    def __init__(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="Zoë ", suffix="x", dir=drive_c() / "users"))
        self.local_app_data = self.home / _PROFILE_FOLDERS["LOCALAPPDATA"]
        inherited = [name for name in os.environ if name.startswith(_INHERITED_PREFIXES)]
        self.environment = {**{name: os.environ[name] for name in inherited}, **NO_MULTICAST}
        self.environment["SSH_CONNECTION"] = "test"  # no desktop, so `accept` starts no GUI
        for name, folder in _PROFILE_FOLDERS.items():
            (self.home / folder).mkdir(parents=True, exist_ok=True)
            self.environment[name] = windows_path(self.home / folder)
        self._processes = contextlib.ExitStack()

    def use_node(self, node: NodeProcess) -> None:
        """Make all later commands use a node and its root key, without logging in."""
        self.environment |= {"AEORSYNC_URL": node.url, "AEORSYNC_KEY": node.key or ""}

    def start_program(
        self, *command: object, cwd: Path | None = None, **variables: str
    ) -> WindowsProcess:
        """Start any Windows program. It is killed at the end of the test."""
        words = [windows_path(word) if isinstance(word, Path) else str(word) for word in command]
        process = WindowsProcess(words, cwd or self.home, self.environment | variables)
        return self._processes.enter_context(process)

    def start(self, *arguments: object, **options: Any) -> WindowsProcess:
        """Start ``aeorsync.exe`` in the background."""
        return self.start_program(AEORSYNC, *arguments, **options)

    def run(
        self, *arguments: object, stdin: bytes = b"", code: int | None = 0, **options: Any
    ) -> WindowsProcess:
        """Run ``aeorsync.exe`` to completion, and check its exit code."""
        return self.start(*arguments, **options).finish(stdin, code)

    def start_python(self, source: str, *arguments: object, **options: Any) -> WindowsProcess:
        """Start Python source text, which may be indented, in the background."""
        return self.start_program(PYTHON, "-c", textwrap.dedent(source), *arguments, **options)

    def run_python(
        self, source: str, *arguments: object, code: int | None = 0, **options: Any
    ) -> WindowsProcess:
        """Run Python source text to completion, and check its exit code."""
        return self.start_python(source, *arguments, **options).finish(code=code)

    @contextlib.contextmanager
    def hold_open(self, path: Path, *, access: str = "rw", share: str = "r") -> Iterator[None]:
        """Keep a file or folder open in another program. The defaults are those of Word.

        Args:
            path: The file or folder, which must exist.
            access: What the program may do: any of ``r`` (read), ``w`` (write), ``d`` (delete).
            share: What other programs may do meanwhile, in the same letters.
        """
        holder = self.start_python(_HOLD_OPEN, path, access, share)
        holder.await_output("opened")
        try:
            yield
        finally:
            holder.finish()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._processes.close()
        shutil.rmtree(self.home, ignore_errors=True)
