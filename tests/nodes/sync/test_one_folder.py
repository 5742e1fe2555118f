"""One local folder with several users, names and server paths: who may sync it, and how."""

import json
import os
import shutil
import time
from pathlib import Path

from tests.support.commands.advice import find_recommended_command
from tests.support.disks.mounts import mounted
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tools.folders.clients import FolderProcess


def keeps(node: NodeProcess, work: Path, name: str, root: Path, path: str) -> FolderProcess:
    """Return a user with separate client state who syncs a folder with a server path."""
    found = FolderProcess(work, name, f"{node.url}/{work.name}{path}", node.key or "")
    found.root = root
    return found


def also(one: FolderProcess, root: Path, path: str) -> FolderProcess:
    """Return the same user with another folder and server path."""
    url = "/".join(one.url.split("/")[:4])
    other = FolderProcess(one.state.parent, one.name, f"{url}{path}", "")
    other.environment = one.environment
    other.root = root
    return other


def test_second_user_of_a_shared_folder_is_told_who_already_syncs_it(
    node: NodeProcess, tmp_path: Path
) -> None:
    shared = tmp_path / "shared"
    shared.mkdir()
    (shared / "a").write_text("1")
    ada = keeps(node, tmp_path, "ada", shared, "/docs")
    bob = keeps(node, tmp_path, "bob", shared, "/docs")
    ada.start()
    try:
        ada.await_in_sync()
        done = bob.once()
        assert done.returncode == 4, done.stdout + done.stderr
        assert "you are syncing this folder" in done.stdout
        with NodeProcess(tmp_path / "stranger") as stranger:
            assert keeps(stranger, tmp_path, "elsewhere", shared, "/docs").once().returncode == 0
        (tmp_path / "link").symlink_to(shared)
        bob.root = tmp_path / "link"
        assert bob.once().returncode == 4
        ada.root = tmp_path / "link"
        assert ada.once().returncode == 4
        (status,) = _all(ada)
        assert (status["local"], status["state"]) == (str(shared), "in-sync")
    finally:
        ada.stop()
    assert bob.once().returncode == 0


def test_renamed_folder_continues_syncing_under_its_new_name(
    node: NodeProcess, tmp_path: Path
) -> None:
    ada = keeps(node, tmp_path, "ada", tmp_path / "docs", "/docs")
    bob = keeps(node, tmp_path, "bob", tmp_path / "bobs", "/docs")
    ada.root.mkdir()
    for name in ("deleted", "edited", "kept"):
        (ada.root / name).write_text("1")
    ada.once()
    bob.once()
    (bob.root / "deleted").unlink()
    (bob.root / "edited").write_text("2")
    bob.once()
    ada.root = ada.root.rename(tmp_path / "documents")
    (ada.root / "kept").write_text("3")
    done = ada.once()
    assert done.returncode == 0, done.stdout
    assert {path.name: path.read_text() for path in ada.root.iterdir()} == {
        "edited": "2",
        "kept": "3",
    }
    assert [one["local"] for one in _all(ada)] == [str(ada.root)]
    # A new folder with the old name starts without a synced state.
    ada.root = tmp_path / "docs"
    assert ada.once().returncode == 0
    assert (ada.root / "kept").read_text() == "3"
    assert len(_all(ada)) == 2


def _all(who: FolderProcess) -> list[dict[str, object]]:
    return list(json.loads(who.aeorsync("sync", "status", "--json").stdout)["folders"])


def test_a_copy_under_another_name_is_merged_like_on_a_first_pass(
    node: NodeProcess, tmp_path: Path
) -> None:
    ada = keeps(node, tmp_path, "ada", tmp_path / "docs", "/docs")
    ada.root.mkdir()
    (ada.root / "a").write_text("1")
    ada.once()
    shutil.copytree(ada.root, tmp_path / "backup")
    assert os.listxattr(tmp_path / "backup")
    (ada.root / "b").write_text("new")
    ada.once()
    ada.root = tmp_path / "backup"
    assert ada.once().returncode == 0
    assert {path.name for path in ada.root.iterdir()} == {"a", "b"}


def test_folders_that_would_copy_each_other_endlessly_are_refused(
    node: NodeProcess, tmp_path: Path
) -> None:
    home = tmp_path / "home"
    (home / "notes").mkdir(parents=True)
    (home / "notes/a").write_text("1")
    outer = keeps(node, tmp_path, "ada", home, "/all/home")
    inner = also(outer, home / "notes", "/all")
    assert outer.once().returncode == 0
    for _ in range(2):
        done = inner.once()
        assert done.returncode == 3, done.stdout + done.stderr
        assert "endlessly" in done.stdout
        assert f"aeorsync sync forget {home}" in done.stdout
    # Neither a refused folder nor a forgotten one blocks the other.
    assert outer.once().returncode == 0
    assert [path.name for path in (home / "notes").iterdir()] == ["a"]
    outer.aeorsync(*find_recommended_command(done.stdout, "sync forget"))
    assert inner.once().returncode == 0
    assert outer.once().returncode == 3


def test_folders_of_two_users_that_would_copy_each_other_are_refused(
    node: NodeProcess, tmp_path: Path
) -> None:
    home = tmp_path / "home"
    (home / "notes").mkdir(parents=True)
    (home / "notes/a").write_text("1")
    outer = keeps(node, tmp_path, "ada", home, "/all/home")
    inner = keeps(node, tmp_path, "bob", home / "notes", "/all")
    inner.start()
    try:
        inner.await_state("in-sync")
        assert outer.once().returncode == 0
        inner.await_state("stopped")
    finally:
        inner.stop()
    done = inner.once()
    assert done.returncode == 3, done.stdout + done.stderr
    assert "endlessly" in done.stdout
    # The inner folder may sync again once the outer one excludes it or is forgotten.
    outer.flags = ("--exclude", "/notes")
    assert outer.once().returncode == 0
    assert inner.once().returncode == 0
    outer.flags = ()
    assert outer.once().returncode == 0
    assert inner.once().returncode == 3
    outer.aeorsync(*find_recommended_command(done.stdout, "sync forget"))
    assert inner.once().returncode == 0


def test_harmless_nested_folders_keep_syncing(node: NodeProcess, tmp_path: Path) -> None:
    home = tmp_path / "home"
    for name in ("apart", "ignored", "films"):
        (home / name).mkdir(parents=True)
        (home / name / "a").write_text(name)
    outer = keeps(node, tmp_path, "ada", home, "/home")
    outer.flags = ("--exclude", "/ignored")
    assert also(outer, home / "ignored", "/home/ignored").once().returncode == 0
    with mounted(home / "films"):
        assert outer.once().returncode == 31
        for name, path in (
            ("apart", "/apart"),
            ("ignored", "/home/ignored"),
            ("films", "/home/f"),
        ):
            done = also(outer, home / name, path).once()
            assert done.returncode == 0, done.stderr
        assert outer.once().returncode == 31
    assert outer.once().returncode == 31


def test_home_directory_that_contains_a_node_syncs_and_becomes_idle(
    node: NodeProcess, tmp_path: Path
) -> None:
    home = keeps(node, tmp_path, "home", tmp_path / "home", "/home")
    home.state = home.root / ".local/state"
    home.environment |= {
        "XDG_STATE_HOME": str(home.state),
        "XDG_CONFIG_HOME": str(home.root / ".config"),
    }
    (home.root / "a").write_text("1")
    login = home.aeorsync("login", node.url, "--key", node.key or "")
    assert login.returncode == 0, login.stderr
    home.start()
    try:
        wait_until(lambda: _sent(node, tmp_path, "a"))
        with NodeProcess(home.root / "data.aeorsync"):
            (home.root / "b").write_text("1")
            wait_until(lambda: _sent(node, tmp_path, "b"))
            wait_until(lambda: time.time() - home.log_file.stat().st_mtime > 2.5, 30)
    finally:
        home.stop()
    home.once()
    named = {problem["path"].partition("/")[0] for problem in home.status()["problems"]}
    assert named == {".config", ".local", "data.aeorsync"}
    assert home.status()["state"] == "in-sync"
    other = keeps(node, tmp_path, "other", tmp_path / "other", "/home")
    other.once()
    files = {path.name for path in other.root.rglob("*") if path.is_file()}
    # In this test the node's log is beside its data folder.
    assert files == {"a", "b", "data.aeorsync.log"}


def _sent(node: NodeProcess, work: Path, name: str) -> bool:
    return node.request("GET", f"/files/{work.name}/home/{name}").status_code == 200


def test_disk_mounted_inside_a_watched_folder_changes_nothing_for_other_clients(
    node: NodeProcess, tmp_path: Path
) -> None:
    ada = keeps(node, tmp_path, "ada", tmp_path / "docs", "/home")
    bob = keeps(node, tmp_path, "bob", tmp_path / "bobs", "/home")
    for name in ("films/one", "a"):
        (ada.root / name).parent.mkdir(exist_ok=True, parents=True)
        (ada.root / name).write_text("1")
    ada.start()
    try:
        wait_until(lambda: _sent(node, tmp_path, "films/one"))
        ada.await_in_sync()
        with mounted(ada.root / "films"):
            bob.root.mkdir()
            bob.once()
            (bob.root / "films/two").write_text("2")
            (bob.root / "b").write_text("2")
            bob.once()
            wait_until((ada.root / "b").exists)
            await_idle(ada)
            assert not list((ada.root / "films").iterdir())
            (ada.root / "films/own").write_text("own")
            (ada.root / "c").write_text("3")
            wait_until(lambda: _sent(node, tmp_path, "c"))
        # The underlying disk has an empty folder there, as after moving the files to the new disk.
        (ada.root / "films/one").unlink()
        (ada.root / "d").write_text("4")
        wait_until(lambda: _sent(node, tmp_path, "d"))
    finally:
        ada.stop()
    ada.once()
    bob.once()
    assert {path.name for path in bob.root.rglob("*")} == {"films", "one", "two", *"abcd"}
    assert not list((ada.root / "films").iterdir())
