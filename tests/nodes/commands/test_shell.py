"""``aeorsync shell`` runs commands from a pipe and at a terminal, in one process."""

import json
from pathlib import Path

import pytest

from tests.support.commands.processes import COMMAND, Run
from tests.support.commands.terminal import Terminal
from tests.support.loopback.ports import REFUSING_URL


def test_piped_commands_run_and_the_exit_code_is_that_of_the_last_failure(run: Run) -> None:
    lines = (
        "mkdir '/a b' /c\ncluster\nstatus --json\naeorsync ls /\nexit\nls /none\n# done\nls /\n"
    )
    done = run("shell", give=lines.encode(), code=12)
    status, *names = done.stdout.decode().splitlines()
    assert json.loads(status)["nodes"][0]["presence"] == "this node"
    assert names == ["a b/", "c/", "a b/", "c/"]
    assert done.stderr == b"error: not found: /none\n"


@pytest.mark.parametrize(
    ("line", "code", "told"),
    [
        ("ls 'a", 2, "unterminated quote"),
        ("put - /x", 1, "its commands from standard input"),
        ("login http://127.0.0.1:1", 1, "its commands from standard input"),
        ("shell", 2, "already in the shell"),
        ("cluster stats", 2, "Did you mean 'status'"),
    ],
    ids=["quote", "content", "key", "shell", "typo"],
)
def test_invalid_line_is_refused_and_the_next_one_runs(
    run: Run, line: str, code: int, told: str
) -> None:
    done = run("shell", give=f"{line}\nhash --help\n".encode(), code=code)
    assert told in done.stderr.decode()
    assert b"Usage: aeorsync hash" in done.stdout


def test_shell_options_apply_to_its_commands(run: Run) -> None:
    done = run("shell", "--url", REFUSING_URL, give=b"ls /\n", code=10)
    assert REFUSING_URL.encode() in done.stderr


def test_ctrl_c_ends_a_command_and_not_the_shell(
    environment: dict[str, str], tmp_path: Path
) -> None:
    state = {"XDG_STATE_HOME": str(tmp_path / "state")}
    with Terminal([*COMMAND, "shell"], {**environment, **state}) as terminal:
        terminal.await_text(">")
        terminal.type("clus\t")
        terminal.await_prompt_line("> cluster")
        terminal.type("\r")
        terminal.await_text("cluster>")
        terminal.type("..\raeorsync events\r")
        terminal.await_text("server_ready")
        terminal.type("\x03")
        terminal.await_text(">")
        terminal.type("hash --help\r")
        terminal.await_text("Usage: aeorsync hash")
        terminal.type("exit\r")
        assert terminal.await_end() == 0
