"""A folder keeps its synced state when it reaches one cluster at different addresses."""

import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.folder.ledger.registry import FolderRegistry
from aeorsync.folder.model.options import Options
from tests.support.nodes import Pair, await_same_tree, pair, wait_until
from tests.support.ports import free_port
from tests.support.synced_folders import SyncedFolder
from tests.tools.folders.clients import FolderProcess
from tests.tools.folders.trees import look


@pytest.fixture
def folder(nodes: Pair, tmp_path: Path) -> FolderProcess:
    return FolderProcess(tmp_path, "docs", "", nodes[0].key or "")


def sync(folder: FolderProcess, url: str, code: int = 0) -> str:
    folder.url = f"{url}/{folder.root.parent.name}"
    done = folder.once()
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def age(folder: FolderProcess) -> None:
    """Rewrite a folder's state in the format of a release that recorded no cluster name."""
    places = FolderRegistry(folder.state / "aeorsync")
    ((place, note),) = places.all()
    path = place.folder / "note.json"
    old = json.loads(path.read_text())
    path.write_text(json.dumps({**old, "cluster": "", "addresses": []}))
    with closing(sqlite3.connect(place.ledger)) as ledger:
        ledger.execute("DELETE FROM notes WHERE name = 'cluster'")
        ledger.commit()
    place.folder.rename(places.new_record(folder.root, note.url, note.path).folder)


def test_alternating_between_two_nodes_causes_no_conflict_with_own_edits(
    nodes: Pair, folder: FolderProcess
) -> None:
    for name in ("edited", "moved", "deleted"):
        (folder.root / name).write_text("0")
    for turn in range(1, 5):
        sync(folder, nodes[turn % 2].url)
        (folder.root / "edited").write_text(f"{turn}")
        (folder.root / "deleted").unlink(missing_ok=True)
        next(folder.root.glob("moved*")).rename(folder.root / f"moved {turn}")
    sync(folder, nodes[0].url)
    await_same_tree(*nodes)
    assert sync(folder, nodes[1].url).startswith("nothing to do")
    assert {path.name for path in folder.root.iterdir()} == {"edited", "moved 4"}
    status = json.loads(folder.aeorsync("sync", "status", "--json").stdout)
    assert [one["state"] for one in status["folders"]] == ["in-sync"]


def test_sync_waits_for_a_lagging_node(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        folder = FolderProcess(tmp_path, "docs", "", a.key or "")
        (folder.root / "edited").write_text("1")
        (folder.root / "deleted").write_text("1")
        sync(folder, a.url)
        await_same_tree(a, b)
        b.stop()
        (folder.root / "edited").write_text("2")
        (folder.root / "deleted").unlink()
        sync(folder, a.url)
        a.stop()
        b.start()
        assert "problem edited" in sync(folder, b.url, 31)
        assert {problem["why"] for problem in folder.status()["problems"]} == {"unheard"}
        (folder.root / "edited").write_text("3")
        sync(folder, b.url, 31)
        a.start()
        await_same_tree(a, b)
        for node in (a, b):
            sync(folder, node.url)
            assert look(folder.root).tree.keys() == {"edited"}
            assert (folder.root / "edited").read_text() == "3"


def test_ledger_without_a_cluster_name_is_recognized_at_another_address(
    nodes: Pair, folder: FolderProcess
) -> None:
    (folder.root / "edited").write_text("1")
    (folder.root / "deleted").write_text("1")
    sync(folder, nodes[0].url)
    age(folder)
    (folder.root / "edited").write_text("2")
    (folder.root / "deleted").unlink()
    told = sync(folder, nodes[0].url.replace("127.0.0.1", "localhost"))
    assert "deleted on the server deleted" in told
    assert {path.name for path in folder.root.iterdir()} == {"edited"}


def test_synced_state_recorded_by_an_older_release_in_between_is_used(
    nodes: Pair, folder: FolderProcess, tmp_path: Path
) -> None:
    (folder.root / "edited").write_text("1")
    sync(folder, nodes[0].url)
    ((place, _),) = FolderRegistry(folder.state / "aeorsync").all()
    shutil.copytree(place.folder, tmp_path / "stale")
    (folder.root / "edited").write_text("2")
    (folder.root / "deleted").write_text("2")
    sync(folder, nodes[0].url)
    age(folder)
    shutil.copytree(tmp_path / "stale", place.folder)
    (folder.root / "edited").write_text("3")
    (folder.root / "deleted").unlink()
    sync(folder, nodes[0].url)
    assert {path.name: path.read_text() for path in folder.root.iterdir()} == {"edited": "3"}
    assert len(FolderRegistry(folder.state / "aeorsync").all()) == 1


def test_mistyped_address_is_forgotten_after_a_pass_at_the_right_address(
    nodes: Pair, folder: FolderProcess
) -> None:
    sync(folder, f"http://127.0.0.1:{free_port()}", 10)
    assert folder.aeorsync("sync", "status").returncode == 10
    sync(folder, nodes[0].url)
    done = folder.aeorsync("sync", "status", "--json")
    assert (done.returncode, len(json.loads(done.stdout)["folders"])) == (0, 1)


def test_two_processes_cannot_sync_one_folder_even_at_different_addresses(
    nodes: Pair, folder: FolderProcess
) -> None:
    sync(folder, nodes[0].url)
    folder.start()
    wait_until(lambda: folder.status()["is_running"])
    sync(folder, nodes[1].url, 4)
    assert folder.stop() == 0


def test_deleting_file_and_conflict_copy_on_partitioned_nodes_keeps_both_versions(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b):
        ada = SyncedFolder(tmp_path / "ada", a, "/notes", Options())
        bob = SyncedFolder(tmp_path / "bob", b, "/notes", Options())
        a.put("/notes/f.txt", b"old")
        await_same_tree(a, b)
        for who in (ada, bob):
            who.sync()
            who.write("f.txt", f"by {who.path.parent.name}")
        for who in (ada, bob, ada, bob):
            who.sync()
            await_same_tree(a, b)
        assert ada.names == bob.names
        assert len(ada.copies) == 1
        shown, beside = ada.read("f.txt"), ada.read(ada.copies[0])
        b.stop()
        (ada.path / ada.copies[0]).unlink()
        ada.sync()
        a.stop()
        b.start()
        (bob.path / "f.txt").unlink()
        bob.sync()
        bob.sync()
        assert [bob.read(name) for name in bob.names] == [beside]
        a.start()
        await_same_tree(a, b)
        for who in (ada, bob, ada, bob):
            who.sync()
        for who in (ada, bob):
            assert sorted(who.read(name) for name in who.names) == sorted((shown, beside))
