"""The commands that a newcomer types first either work or name the command that does."""

import json
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.processes import Run, told
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.processes import NodeProcess

NO_LOGIN = {"AEORSYNC_URL": "", "AEORSYNC_KEY": ""}


@pytest.fixture(autouse=True)
def _own_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("pause", "aeorsync sync pause"),
        ("resume", "aeorsync sync resume"),
        ("stop", "aeorsync service stop"),
        ("sync statu", "aeorsync sync status"),
        ("sync puase notes", "aeorsync sync pause"),
    ],
)
def test_a_misplaced_or_misspelt_subcommand_is_named(run: Run, typed: str, meant: str) -> None:
    error = run(*typed.split(), code=Exit.USAGE).stderr.decode()
    assert meant in error
    assert "purge" not in error
    assert not list(Path().iterdir())


def test_a_folder_named_almost_like_a_subcommand_is_synced(run: Run, node: NodeProcess) -> None:
    run("sync", "statue", f"{node.url}/statue")
    assert b"REMOTE_URL" in run("sync", "statue", code=Exit.USAGE).stderr


def test_login_to_a_host_name_uses_https(run: Run, tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node", "--tls", "auto") as node:
        host, key = node.url.removeprefix("https://"), (node.key or "").encode()
        refused = run("login", host, give=key, code=Exit.NODE_UNREACHABLE).stderr.decode()
        done = run("login", host, "--json", "--fingerprint", refused.split()[-1], give=key)
        assert told(done)["url"] == node.url


def test_login_to_a_host_name_never_falls_back_to_http(run: Run, node: NodeProcess) -> None:
    host, key = node.url.removeprefix("http://"), (node.key or "").encode()
    refused = run("login", host, give=key, code=Exit.NODE_UNREACHABLE).stderr.decode()
    assert told(run("login", "--list", "--json"))["items"] == []
    assert node.url.encode() in run(*find_recommended_command(refused, "login"), give=key).stdout


def test_login_to_a_silent_host_says_so(run: Run) -> None:
    host = REFUSING_URL.removeprefix("http://")
    refused = run("login", host, give=b"key", code=Exit.NODE_UNREACHABLE)
    assert f"No response from {host}" in refused.stderr.decode()


def test_inviting_a_new_user_adds_that_user_once(run: Run, node: NodeProcess) -> None:
    run("mkdir", "/album")
    for _ in range(2):
        invitation = told(run("invite", f"{node.url}/album", "--user", "bo", "--read", "--json"))
    unknown_id = "11111111-2222-4333-8444-555555555555"
    run("invite", f"{node.url}/album", "--user", unknown_id, "--json", code=Exit.NOT_FOUND)
    [user] = node.get("/system/users")["items"]
    assert user["username"] == "bo"
    run("login", node.url, give=invitation["code"].encode())
    assert user["user_id"] in {
        key["user_id"] for key in told(run("keys", "list", "--json"))["items"]
    }
    run("ls", "/album", **NO_LOGIN)
    run("mkdir", "/album/new", code=Exit.NOT_FOUND, **NO_LOGIN)


def test_status_on_a_laptop_shows_its_folders(run: Run, node: NodeProcess) -> None:
    run("mkdir", "/letters")
    run(
        "login",
        node.url,
        give=told(run("invite", f"{node.url}/letters", "--json"))["code"].encode(),
    )
    assert b"only an administrator" in run("status", code=Exit.NODE_REFUSED, **NO_LOGIN).stderr
    run("sync", "letters", f"{node.url}/letters", **NO_LOGIN)
    shown = run("status", **NO_LOGIN).stdout.decode()
    assert "letters" in shown
    assert "in sync" in shown
    # A program that monitors a node must not take the folders' state for that of the node.
    run("status", "--url", node.url, code=Exit.NODE_REFUSED, **NO_LOGIN)
    refused = run("status", "--json", code=Exit.NODE_REFUSED, **NO_LOGIN)
    assert "aeorsync sync status" in json.loads(refused.stdout)["error"]["message"]


def test_maintenance_finds_the_data_folder_of_invite(run: Run, tmp_path: Path) -> None:
    run("verify", code=Exit.DATA_UNUSABLE)
    data = tmp_path / "data/aeorsync"
    data.parent.mkdir()
    with NodeProcess(data):
        assert b"aeorsync service stop node" in run("gc", code=Exit.DATA_LOCKED).stderr
    for words in (["verify"], ["gc"], ["export", "all.export"]):
        assert str(data).encode() in run(*words).stderr
    run("verify", "-D", "data.aeorsync", code=Exit.DATA_UNUSABLE)
    run("verify", code=Exit.DATA_UNUSABLE, AEORSYNC_DATA="data.aeorsync")
    run("import", "all.export")
    assert Path("data.aeorsync").is_dir()
    assert str(data).encode() not in run("verify").stderr
