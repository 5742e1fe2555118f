"""Runs each command that the mass-deletion guard recommends, and checks its outcome."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.cli.sync.held_deletions import put_commands_on_own_lines
from aeorsync.config.settings import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.nodes.processes import NodeProcess, wait_until
from tools.folders.clients import FolderProcess

__all__ = ["commands_in_one_process", "runner"]

PHOTOS = {f"photos/{number}": f"photo {number}" for number in range(30)}
NOTES = {f"notes/{number}": f"note {number}" for number in range(5)}


@pytest.fixture
def ada(node: NodeProcess, tmp_path: Path) -> Iterator[FolderProcess]:
    """A synced folder with a space in its name."""
    with FolderProcess(tmp_path, "my docs", f"{node.url}/{tmp_path.name}", node.key or "") as ada:
        for path, text in (PHOTOS | NOTES).items():
            (ada.root / path).parent.mkdir(exist_ok=True)
            (ada.root / path).write_text(text)
        assert ada.once().returncode == Exit.OK
        yield ada


def on_disk(who: FolderProcess) -> dict[str, str]:
    files = (path for path in who.root.rglob("*") if path.is_file())
    return {str(path.relative_to(who.root)): path.read_text() for path in files}


def on_server(node: NodeProcess, who: FolderProcess) -> set[str]:
    top = who.url.removeprefix(node.url)
    with node.client() as client:
        changes = client.post("/sync/diff", json={"paths": [f"{top}/**"]}).json()["changes"]
    return {one["path"].removeprefix(f"{top}/") for one in changes["files_added"]}


def ask_server(node: NodeProcess, who: FolderProcess, method: str, path: str, **more) -> None:
    with node.client() as client:
        url = f"/files{who.url.removeprefix(node.url)}{path}"
        client.request(method, url, **more).raise_for_status()


def stop_reason(who: FolderProcess, *flags: str) -> str:
    done = who.once("--json", *flags)
    assert done.returncode == Exit.MASS_DELETION, done.stdout
    return json.loads(done.stdout.splitlines()[-1])["reason"]


def held_message(who: FolderProcess) -> str:
    return "".join(one["message"] for one in who.note()["problems"] if one["why"] == "held")


def follow(who: FolderProcess, message: str, word: str, *more: str) -> None:
    """Run the only command in ``message`` that contains ``word``."""
    commands = map(shlex.split, re.findall(r"`aeorsync (.+?)`", message))
    [command] = [words for words in commands if word in words]
    done = who.aeorsync(*command, *more)
    assert done.returncode == Exit.OK, done.stdout + done.stderr


@pytest.mark.parametrize("deleted", ["here", "on the server"])
def test_the_recommended_restore_brings_back_the_files(
    node: NodeProcess, ada: FolderProcess, deleted: str
) -> None:
    for part in (list(PHOTOS)[:12], list(PHOTOS)[12:]):
        assert ada.once().returncode == Exit.OK
        for path in part:
            if deleted == "here":
                (ada.root / path).unlink()
            else:
                ask_server(node, ada, "DELETE", f"/{path}")
    (ada.root / "notes/0").write_text("an edit elsewhere")
    follow(ada, stop_reason(ada), "restore", "--yes")
    assert ada.once().returncode == Exit.OK
    assert on_disk(ada) == PHOTOS | NOTES | {"notes/0": "an edit elsewhere"}
    assert on_server(node, ada) == (PHOTOS | NOTES).keys()


def test_release_needs_a_side_when_both_are_held(node: NodeProcess, ada: FolderProcess) -> None:
    shutil.rmtree(ada.root / "photos")
    ask_server(node, ada, "DELETE", "/notes?recursive=true")
    reason = stop_reason(ada, "--max-delete", "2")
    held = [(one["side"], one["count"]) for one in ada.status()["held"]]
    assert held == [("local", 5), ("remote", 30)]
    refused = ada.aeorsync("sync", "release", str(ada.root))
    assert refused.returncode == Exit.USAGE
    follow(ada, " ".join(refused.stderr.split()), "--delete-local")
    assert "5 of" not in stop_reason(ada, "--max-delete", "2")
    follow(ada, reason, "--delete-remote")
    assert ada.once("--max-delete", "2").returncode == Exit.OK
    assert (on_disk(ada), on_server(node, ada), ada.status()["held"]) == ({}, set(), [])


@pytest.mark.real_processes
def test_release_needs_no_side_when_one_is_held(node: NodeProcess, ada: FolderProcess) -> None:
    shutil.rmtree(ada.root / "photos")
    ada.start()
    wait_until(lambda: held_message(ada))
    assert ada.aeorsync("sync", "release", str(ada.root)).returncode == Exit.OK
    ada.await_in_sync()
    assert on_server(node, ada) == NOTES.keys()


def test_release_does_not_promise_deletions_that_the_server_may_refuse(ada: FolderProcess) -> None:
    shutil.rmtree(ada.root / "photos")
    stop_reason(ada)
    assert "may not delete" in ada.aeorsync("sync", "release", str(ada.root)).stdout


@pytest.mark.parametrize("wants_them", [True, False])
@pytest.mark.real_processes
def test_release_refuses_to_delete_what_was_restored_after_ransomware(
    node: NodeProcess, ada: FolderProcess, *, wants_them: bool
) -> None:
    top = ada.url.removeprefix(node.url)
    with node.client() as client:
        client.post("/versions/snapshots", json={"name": top[1:]}).raise_for_status()
        for path in PHOTOS:
            (ada.root / path).rename(ada.root / f"{path}.locked").write_text(f"encrypted {path}")
        ada.start()
        wait_until(lambda: held_message(ada) and len(on_server(node, ada)) == 65)
        client.post(f"/versions/restore{top}", json={"snapshot": top[1:]}).raise_for_status()
    wait_until(lambda: "restored" in held_message(ada))
    assert "sync release" not in held_message(ada)
    refused = ada.aeorsync("sync", "release", str(ada.root))
    assert refused.returncode == Exit.USAGE
    words = ("restore", "--yes") if wants_them else ("--delete-remote",)
    follow(ada, " ".join(refused.stderr.split()), *words)
    ada.await_in_sync()
    wanted = PHOTOS | NOTES if wants_them else NOTES
    assert (on_disk(ada), on_server(node, ada)) == (wanted, wanted.keys())


@pytest.mark.parametrize("word", ["forget", "release"])
def test_the_commands_for_a_path_that_is_gone_from_the_server(
    node: NodeProcess, ada: FolderProcess, word: str
) -> None:
    trashed = f"/.trash{ada.url.removeprefix(node.url)}"  # the folder would follow another move
    ask_server(node, ada, "PATCH", "", json={"to": trashed})
    follow(ada, stop_reason(ada), word)
    ada.url = node.url + trashed if word == "forget" else ada.url
    assert ada.once().returncode == Exit.OK
    assert on_disk(ada) == (PHOTOS | NOTES if word == "forget" else {})


@pytest.mark.real_processes
def test_rm_r_counts_as_a_confirmation(ada: FolderProcess) -> None:
    assert ada.aeorsync("rm", "-r", "--yes", f"{ada.url}/photos").returncode == Exit.OK
    assert ada.once().returncode == Exit.OK
    assert on_disk(ada) == NOTES


def test_commands_are_shown_on_lines_of_their_own() -> None:
    shown = put_commands_on_own_lines("To undo, run `aeorsync a 'b c'`. Or run `aeorsync d`")
    lines = [line.strip() for line in shown.splitlines()]
    assert lines == ["To undo, run:", "aeorsync a 'b c'", "Or run:", "aeorsync d"]
