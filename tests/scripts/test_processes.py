"""A forked test subprocess behaves like a newly started one."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes.forking import (
    Command,
    forkable_command,
    has_same_interpreter_settings,
)

SHOW = [sys.executable, "-m", "tests.support.processes.print_inputs"]


def plain(words: list[str], folder: Path) -> subprocess.CompletedProcess[str]:
    """Run the command through a shell, which bypasses the fork optimization."""
    return subprocess.run(
        ["sh", "-c", 'exec "$@"', "sh", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        input="told\n",
        env={**os.environ, "COLOUR": "grün", "PYTHONPATH": str(Path(__file__).parents[2])},
        check=False,
        umask=0o027,
    )


def forked(words: list[str], folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        words,
        cwd=folder,
        capture_output=True,
        text=True,
        input="told\n",
        env={**os.environ, "COLOUR": "grün"},
        check=False,
        umask=0o027,
    )


@pytest.mark.parametrize("end", ["0", "7", "error"])
def test_forked_process_has_the_same_arguments_streams_environment_and_exit_code(
    tmp_path: Path, end: str
) -> None:
    words = [*SHOW, end, "ein Wort"]
    one, other = plain(words, tmp_path), forked(words, tmp_path)
    assert one.stdout
    assert (other.returncode, other.stdout) == (one.returncode, one.stdout)
    assert other.stderr.splitlines()[-1:] == one.stderr.splitlines()[-1:]


def test_forked_script_reports_the_usual_program_name(tmp_path: Path) -> None:
    script = [str(Path(sys.executable).with_name("aeorsync")), "ls", "--nonsense"]
    one, other = plain(script, tmp_path), forked(script, tmp_path)
    assert "aeorsync ls" in other.stderr
    assert (other.returncode, other.stderr) == (one.returncode, one.stderr)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_forked_process_is_terminated_by_signals(number: signal.Signals) -> None:
    with subprocess.Popen([*SHOW, "wait"], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as one:
        assert one.stdout is not None
        assert one.stdout.readline()
        assert one.poll() is None
        one.send_signal(number)
        assert one.wait(30) == -number


def test_only_project_commands_with_a_compatible_environment_are_forked() -> None:
    python = sys.executable
    assert forkable_command([python, "-m", "aeorsync", "ls"]) == Command("aeorsync", ["ls"])
    assert forkable_command([python, "-m", "pip"]) is None
    assert forkable_command([python, "-c", "pass"]) is None
    assert forkable_command(["git", "-m", "aeorsync"]) is None
    assert forkable_command("aeorsync") is None
    assert has_same_interpreter_settings({**os.environ, "AEORSYNC_KEY": "x"})
    assert not has_same_interpreter_settings({**os.environ, "LD_PRELOAD": "x.so"})
    assert not has_same_interpreter_settings({**os.environ, "PYTHONOPTIMIZE": "1"})
