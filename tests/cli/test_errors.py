"""Errors are printed as one line, and also as a JSON object with --json."""

import json
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.config.settings import Exit
from aeorsync.system import services
from tests.support.commands.catalog import COMMANDS, JSON_COMMANDS
from tests.support.commands.in_process import Call
from tests.support.loopback.ports import REFUSING_URL
from tests.support.messages import assert_mentions

NEED_NOTHING = {"service status", "service stop", "service remove"}
"""Commands that succeed without a server or a data folder."""


@pytest.mark.parametrize("name", sorted(JSON_COMMANDS - NEED_NOTHING))
def test_an_error_is_printed_as_json_on_stdout_and_as_text_on_stderr(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """No server is reachable, and the data folder does not exist."""
    monkeypatch.setenv("AEORSYNC_URL", REFUSING_URL)
    words = name.split()
    for parameter in COMMANDS[name].params:
        if parameter.required:
            option = parameter.opts[:1] if parameter.param_type_name == "option" else []
            words += [*option, str(tmp_path / "none")]
    done = aeorsync(*words, "--json", code=None)
    error = json.loads(done.out)["error"]
    assert (error["exit_code"], error["code"]) == (done.code, Exit(done.code).name)
    assert error["message"].split()[0] in done.err


@pytest.mark.parametrize("name", sorted(NEED_NOTHING))
def test_service_commands_report_a_missing_service_as_json(
    aeorsync: Call, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setattr(services, "managers", list)
    found = json.loads(aeorsync(*name.split(), "--json").out)
    assert found.get("items", [found])[0]["state"] == "not-installed"


def test_usage_errors_are_reported_as_json(aeorsync: Call) -> None:
    error = json.loads(aeorsync("ls", "--frob", "--json", code=Exit.USAGE).out)["error"]
    assert error["code"] == "USAGE"
    assert "--frob" in error["message"]


def test_an_error_reaches_stderr_when_stdout_is_a_closed_pipe(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    done = subprocess.run(
        [sys.executable, "-m", "aeorsync", "logout", "--profile", "none", "--json"],
        stdout=writer,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "XDG_CONFIG_HOME": str(tmp_path), "NO_COLOR": "1"},
        check=False,
    )
    os.close(writer)
    assert (done.returncode, done.stderr) == (12, "error: there is no profile none\n")


def test_output_to_a_full_disk_is_reported_as_a_write_error() -> None:
    command = [sys.executable, "-m", "aeorsync", "hash", __file__]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert done.returncode == Exit.FAILED
    assert done.stderr.startswith("error: the output cannot be written: No space left on device")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["history", "/a", "--limit", "x"], "valid integer"),
        (["history", "/a", "--limit", "0"], "greater than or equal to 1"),
        (["lss"], "Did you mean 'ls'"),
    ],
)
def test_invalid_arguments_are_rejected(aeorsync: Call, words: list[str], message: str) -> None:
    assert message in aeorsync(*words, code=Exit.USAGE).err


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("sync status --watch", "--watch"),
        ("sync status -nq", "--dry-run or --quiet"),
        ("sync forget /x --dry-run", "--dry-run"),
        ("sync release /x --config f.toml", "--config"),
        ("login --list http://localhost:1", "URL"),
        ("login --list --profile work", "--profile"),
        ("ls --deleted --glob *.txt --sort size", "--glob or --sort"),
    ],
)
def test_incompatible_flags_are_rejected(aeorsync: Call, words: str, named: str) -> None:
    stderr = aeorsync(*words.split(), code=Exit.USAGE).err
    assert_mentions(stderr, f"combined with {named}", "nothing was done")


@pytest.mark.parametrize(
    "words",
    ["share", "rm -r --yes", "policies set --copies 1", "ls --url", "ls --profile"],
)
def test_an_empty_argument_means_neither_the_root_nor_the_default(
    aeorsync: Call, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    monkeypatch.setenv("AEORSYNC_URL", REFUSING_URL)
    assert aeorsync(*words.split(), "", code=None).code in {Exit.USAGE, Exit.CONFIG}


def test_an_empty_name_is_not_the_whole_working_folder(aeorsync: Call) -> None:
    assert "empty" in aeorsync("put", "", "/public/", "--url", REFUSING_URL, code=Exit.USAGE).err


def test_ctrl_c_during_cluster_leave_exits_with_the_interrupted_code(
    aeorsync: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = {"node_id": 1, "lines": [], "done": False, "problem": None, "files": 0}
    state |= {"name": None, "backup": None}
    monkeypatch.setattr("aeorsync.cli.cluster.overview.send_request", lambda *_, **__: state)
    send_request = Mock(side_effect=[state, state, KeyboardInterrupt])
    monkeypatch.setattr("aeorsync.cli.cluster.command.send_request", send_request)
    assert (
        "--stay" in aeorsync("cluster", "leave", "--url", REFUSING_URL, code=Exit.INTERRUPTED).err
    )


def test_invite_exits_with_a_documented_code_if_its_node_is_killed(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setattr(services, "program_command", lambda: ["sh", "-c", "kill -9 $$"])
    aeorsync("invite", "--node", "--no-service", "--json", "--url", REFUSING_URL, code=Exit.FAILED)
