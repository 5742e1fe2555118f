"""Messages from ``purge`` and a fresh sync are true, and their recommended commands work."""

import shlex
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.cli.files import purge
from aeorsync.config.settings import Exit


@pytest.fixture
def client(node):
    with Client(node.url, node.key) as client:
        yield client


@pytest.fixture
def top(tmp_path):
    return f"/{tmp_path.name}"


@pytest.fixture
def sync(run, node, client, top, monkeypatch):
    """Syncs ``home``, which has ``keep`` and the second version of ``notes``."""

    def sync(*flags: str, code: int = 0) -> str:
        done = run("sync", "home", f"{node.url}{top}", *flags, code=code)
        return (done.stdout + done.stderr).decode()

    for name, data in (("keep", b"keep"), ("notes", top.encode()), ("notes", b"clean")):
        client.put(f"{top}/{name}", data)
    # Otherwise ``sync status`` also lists the folders of earlier tests.
    monkeypatch.setenv("XDG_STATE_HOME", str(Path("state").absolute()))
    Path("home").mkdir()
    sync()
    return sync


def recommended(said: str | bytes, verb: str) -> list[str]:
    """Return the arguments of the last ``aeorsync VERB`` command in a message."""
    text = said if isinstance(said, str) else said.decode()
    return [verb, *shlex.split(text.rpartition(f"aeorsync {verb} ")[2].splitlines()[0])]


def test_purge_says_before_and_after_that_synced_folders_lose_the_file(run, sync, top):
    warning = b"Synced folders delete their copies"
    assert warning in run("purge", f"{top}/notes", code=Exit.USAGE).stderr
    done = run("purge", f"{top}/notes", "--yes")
    assert (b"is gone from all nodes" in done.stdout, done.stderr.count(warning)) == (True, 2)
    sync()
    assert not Path("home/notes").exists()


def test_the_recommended_purge_of_old_versions_keeps_the_file(run, sync, client, top):
    asked = run("purge", f"{top}/notes", code=Exit.USAGE).stderr
    done = run(*recommended(asked, "purge"), "--yes")
    assert b"1 old or deleted version of 1 file" in done.stderr
    assert b"are gone from all nodes" in done.stdout
    assert "nothing to do" in sync()
    assert Path("home/notes").read_bytes() == client.read(f"{top}/notes") == b"clean"
    assert len(client.history(f"{top}/notes").versions) == 1
    assert b"only its old versions" in run("purge", "--status", top).stdout


def test_a_purge_of_old_versions_is_incomplete_while_a_conflict_holds_one(run, client, top):
    for data in (b"hunter2", b"clean"):
        client.put(f"{top}/notes", data, base="")
    said = run("purge", top, "--old-versions", "--yes", code=Exit.PROBLEMS).stdout
    assert b"gone from all" not in said
    run("conflicts", "resolve", f"{top}/notes", "--pick", "winner")
    run(*recommended(said, "purge"), "--yes")
    assert client.purge(top, old_versions=True, dry_run=True)["contents"] == 0


def test_a_purge_is_incomplete_if_the_file_is_back_meanwhile(run, client, top, monkeypatch):
    client.put(f"{top}/notes", b"hunter2")
    await_nodes = purge.wait_for_purge

    def after_an_upload(*arguments):
        client.put(f"{top}/notes", b"hunter2")
        return await_nodes(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(purge, "wait_for_purge", after_an_upload)
        said = run("purge", f"{top}/notes", "--yes", code=Exit.PROBLEMS).stdout
    assert b"gone from all" not in said + run("purge", "--status", f"{top}/notes").stdout
    assert b"gone from all nodes" in run(*recommended(said, "purge"), "--yes").stdout


def test_the_notice_of_a_returning_purged_file_says_how_to_remove_it(run, sync, client, top):
    client.purge(f"{top}/notes")
    assert client.purges()["items"][0]["path"] == f"{top}/notes"
    Path("home/notes").write_text("edited")
    run(*recommended(sync(), "purge"), "--yes")
    sync()
    assert not Path("home/notes").exists()


def test_a_purged_old_version_does_not_return_as_a_conflict(run, sync, client, top):
    client.put(f"{top}/notes", b"newer")
    run("purge", f"{top}/notes", "--old-versions", "--yes")
    run("sync", "forget", "home")
    assert "--delete-withheld" in sync(code=Exit.PROBLEMS)
    run("sync", "release", "--delete-withheld", "home", code=Exit.PROBLEMS)
    run("sync", "release", "--delete-withheld", "home/notes")
    sync()
    assert Path("home/notes").read_bytes() == client.read(f"{top}/notes") == b"newer"
    assert client.purge(top, old_versions=True, dry_run=True)["contents"] == 0
