"""Runs many short ``aeorsync`` commands one after another in one process.

Even a forked process spends two thirds of a short command on page faults and empty caches. Here
each command still has its own environment, working directory, streams and exit code. Passphrases
use `fast_kdf`, so no other process can unlock a private folder that was created here.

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
from typing import Any, BinaryIO, Self
from unittest.mock import patch

import pytest
import structlog
import typer.main

from aeorsync.core.private.slots import Kdf
from aeorsync.runtime.system import processes
from tests.support.fast_kdf import derive_keys
from tests.support.processes import forkable_command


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
        """Run ``python -m MODULE ...`` like `subprocess.run`, and capture its output."""
        command = forkable_command(words)
        assert command, words
        if self._process is None:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.command_runner"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                cwd=Path(__file__).parents[2],
            )
        requests, responses = self._process.stdin, self._process.stdout
        try:
            pickle.dump((command.module, command.words, input, cwd, dict(env), umask), requests)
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
    module: str, words: list[str], stdin: bytes, cwd: Path, environment: dict[str, str], umask: int
) -> tuple[int, bytes, bytes]:
    os.chdir(cwd)
    os.umask(umask)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = [module, *words]
    with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:
        _connect_streams(stdin, stdout, stderr)
        # `tests.support.skewed_clock` replaces these functions.
        clocks = patch.multiple(time, time=time.time, time_ns=time.time_ns)
        with processes.preserve_signal_handlers(), clocks:
            code = _run_module(module)
        for stream in (sys.stdout, sys.stderr):
            stream.flush()
        os.chdir("/")  # the directory may be in a mount
        structlog.reset_defaults()
        logging.getLogger().handlers.clear()
        logging.getLogger().setLevel(logging.WARNING)
        gc.collect()
        stdout.seek(0)
        stderr.seek(0)
        return code, stdout.read(), stderr.read()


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


def _run_module(module: str) -> int:
    try:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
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
