"""Runs many short ``aeorsync`` commands one after another in one process.

Even a forked process spends two thirds of a short command on page faults and empty caches. Here
each command still has its own environment, working directory, streams and exit code. Passphrases
use `fast_kdf`, so no other process can unlock a private folder that was created here.

A test module that imports the fixture `commands_in_one_process` needs no other change: the
commands that its helpers run with `subprocess.run` come here. A test opts out with the marker
``real_processes``.

Use a real process for a command that keeps running, gets a signal, or depends on process startup.
"""

import gc
import io
import logging
import os
import pickle
import runpy
import select
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, BinaryIO, Final, Self
from unittest.mock import patch

import pytest
import structlog
import typer.main

from aeorsync.cli.devices import service
from aeorsync.core.private.slots import Kdf
from aeorsync.remote.trust import system_trust
from aeorsync.system import processes
from tests.support.folders import slices
from tests.support.private.fast_kdf import derive_keys
from tests.support.processes import patches
from tests.support.processes.fork_server import CA_VARIABLES
from tests.support.processes.forking import forkable_command, has_same_interpreter_settings

_SUPPORTED_OPTIONS: Final = {
    "capture_output",
    "check",
    "cwd",
    "env",
    "input",
    "stdin",
    "text",
    "timeout",
}
_NO_STDIN: Final = (None, subprocess.DEVNULL)
_DEFAULT_TIMEOUT_S: Final = 120


class CommandRunner:
    """A handle for the process, which starts on first use and again after a command has hung."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None

    def run(
        self,
        words: Sequence[str],
        *,
        input: bytes,  # noqa: A002 - as in `subprocess.run`
        cwd: Path,
        env: Mapping[str, str],
        umask: int,
        timeout: float,
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a forkable command like `subprocess.run`, and capture its output.

        A negative umask means the one with which the tests were started.
        """
        command = forkable_command(words)
        assert command, words
        if self._process is None:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.commands.command_runner"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                cwd=Path(__file__).parents[3],
            )
        requests, responses = self._process.stdin, self._process.stdout
        try:
            program = command.module or Path(words[0])
            pickle.dump((program, command.words, input, cwd, dict(env), umask), requests)
            requests.flush()
            if not select.select([responses], [], [], timeout)[0]:
                raise subprocess.TimeoutExpired(words, timeout)  # noqa: TRY301
            return subprocess.CompletedProcess(words, *pickle.load(responses))  # noqa: S301
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        if self._process is not None:
            with suppress(BrokenPipeError), self._process:
                self._process.kill()
            self._process = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


@pytest.fixture(scope="module")
def runner() -> Iterator[CommandRunner]:
    with CommandRunner() as runner:
        yield runner


@pytest.fixture(autouse=True)
def commands_in_one_process(
    request: pytest.FixtureRequest, runner: CommandRunner
) -> Iterator[None]:
    """Send this test's short commands to the runner. ``TEST_EXEC=1`` turns this off.

    `subprocess.Popen` still starts a process, so nodes, watching clients and commands on a
    terminal remain real.
    """
    if request.node.get_closest_marker("real_processes") or os.environ.get("TEST_EXEC"):
        yield
        return
    run_process = subprocess.run

    def run(words: Any, **options: Any) -> subprocess.CompletedProcess[Any]:
        if _fits_runner(words, options):
            return _run_like_subprocess(runner, words, options)
        return run_process(words, **options)

    with patch.object(subprocess, "run", run):
        yield


def _fits_runner(words: object, options: Mapping[str, Any]) -> bool:
    """Return whether the runner can stand in for `subprocess.run` with these arguments."""
    if forkable_command(words) is None or not options.get("capture_output"):
        return False
    if options.keys() - _SUPPORTED_OPTIONS or options.get("stdin") not in _NO_STDIN:
        return False
    if threading.current_thread() is not threading.main_thread():
        return False  # the runner has one command at a time
    environment = options.get("env") or os.environ
    return not patches.is_patched(environment) and has_same_interpreter_settings(environment)


def _run_like_subprocess(
    runner: CommandRunner, words: Sequence[str], options: Mapping[str, Any]
) -> subprocess.CompletedProcess[Any]:
    stdin = options.get("input") or b""
    done: subprocess.CompletedProcess[Any] = runner.run(
        words,
        input=stdin.encode() if isinstance(stdin, str) else stdin,
        cwd=Path(options.get("cwd") or ".").absolute(),
        env=options.get("env") or os.environ,
        umask=-1,
        timeout=options.get("timeout") or _DEFAULT_TIMEOUT_S,
    )
    if options.get("text"):
        done.stdout, done.stderr = _decode(done.stdout), _decode(done.stderr)
    if options.get("check"):
        done.check_returncode()
    return done


def _decode(output: bytes) -> str:
    """Decode output as `subprocess` does, which also translates line endings."""
    return io.TextIOWrapper(io.BytesIO(output)).read()


def _serve() -> None:
    requests, responses = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    builders = {name: cache(getattr(typer.main, name)) for name in ("get_group", "get_command")}
    with patch.object(Kdf, "derive_keys", derive_keys), patch.multiple(typer.main, **builders):
        while requests.peek(1):
            # The entry point freezes all objects, which would keep the garbage of every command.
            with patch.object(gc, "freeze", lambda: None):
                response = _run(*pickle.load(requests))  # noqa: S301
            gc.freeze()
            pickle.dump(response, responses)
            responses.flush()


def _run(
    program: str | Path,
    words: list[str],
    stdin: bytes,
    cwd: Path,
    environment: dict[str, str],
    umask: int,
) -> tuple[int, bytes, bytes]:
    """Run a module, given by its name, or a script; return the exit code, stdout and stderr."""
    os.chdir(cwd)
    own_umask = os.umask(umask) if umask >= 0 else None
    _forget_earlier_commands(environment)
    os.environ.clear()
    os.environ.update(environment)
    slices.apply()
    sys.argv = [str(program), *words]
    with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:
        _connect_streams(stdin, stdout, stderr)
        # `tests.support.timing.skewed_clock` replaces these functions.
        clocks = patch.multiple(time, time=time.time, time_ns=time.time_ns)
        with processes.preserve_signal_handlers(), clocks:
            code = _run_program(program)
        for stream in (sys.stdout, sys.stderr):
            stream.flush()
        os.chdir("/")  # the directory may be in a mount
        if own_umask is not None:
            os.umask(own_umask)
        structlog.reset_defaults()
        logging.getLogger().handlers.clear()
        logging.getLogger().setLevel(logging.WARNING)
        gc.collect()
        stdout.seek(0)
        stderr.seek(0)
        return code, stdout.read(), stderr.read()


def _forget_earlier_commands(environment: Mapping[str, str]) -> None:
    """Clear the caches that would change the output of a command with this environment."""
    service._print_once.cache_clear()
    if any(os.environ.get(name) != environment.get(name) for name in CA_VARIABLES):
        system_trust.cache_clear()


def _connect_streams(stdin: bytes, stdout: BinaryIO, stderr: BinaryIO) -> None:
    reader, writer = os.pipe()

    def write() -> None:
        with suppress(BrokenPipeError), os.fdopen(writer, "wb") as pipe:
            pipe.write(stdin)

    threading.Thread(target=write, daemon=True).start()
    for number, file in enumerate((reader, stdout.fileno(), stderr.fileno())):
        os.dup2(file, number)
    os.close(reader)
    sys.stdin = io.TextIOWrapper(os.fdopen(0, "rb", closefd=False), sys.stdout.encoding)


def _run_program(program: str | Path) -> int:
    try:
        if isinstance(program, Path):
            runpy.run_path(str(program), run_name="__main__")
        else:
            runpy.run_module(program, run_name="__main__", alter_sys=True)
    except SystemExit as stop:
        code: Any = stop.code
        return int(code or 0)
    except Exception:  # noqa: BLE001 - reported as the interpreter does
        traceback.print_exc()
        return 1
    return 0


if __name__ == "__main__":
    with sys.stdin:  # otherwise it would close file 0 when it is replaced
        _serve()
