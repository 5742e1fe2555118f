"""Nodes whose data folder, or part of it, is restored from a backup while peers continue."""

import shutil
import time
from pathlib import Path

import pytest

from tests.support.commands.processes import (
    SHORT,
    absence,
    aeorsync,
    backup,
    put_back,
    put_back_late,
)
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, is_active, pair, wait_until
from tests.support.seeded import seeded_bytes


def test_restored_node_catches_up_and_replicates_its_new_writes(tmp_path: Path) -> None:
    with pair(tmp_path, "--sync-interval", "2") as (a, b):
        a.put("/old", b"1")
        await_idle(a, b)
        a.put("/gone")
        copy = backup(a)
        a.delete("/gone")
        a.put("/old", b"2")
        a.put("/since", b"s")
        await_idle(a, b)
        assert have_same_tree(a, b)
        put_back(a, copy)
        # Write immediately, with counters that the node may already have used before the restore.
        a.put("/again", b"a")
        await_idle(a, b)
        assert have_same_tree(a, b)
        for node in (a, b):
            assert [node.read(path) for path in ("/old", "/since", "/again")] == [b"2", b"s", b"a"]
            assert node.read("/gone") is None
            assert node.get("/sync/conflicts")["items"] == []


# Backups that are older than the tombstone retention


def test_backup_older_than_the_tombstone_retention_waits_for_a_decision(tmp_path: Path) -> None:
    with put_back_late(tmp_path) as (a, b):
        wait_until(lambda: absence(b).get("files") == 2)
        assert absence(b)["examples"] == ["/docs/gone", "/gone"]
        # The node serves reads and accepts writes, but does not sync, even when forced.
        assert b.read("/gone") == b"/gone"
        b.put("/written", b"w")
        b.post("/sync/trigger?force_activate=true")
        refused = b.request("POST", "/sync/diff", json={})
        assert (refused.status_code, refused.json()["code"]) == (503, "AWAY")
        assert "aeorsync peers decide" in b.peers()[0]["reason"]
        wait_until(lambda: not b.get("/sync/health")["healthy"])
        assert "a user must decide" in b.log
        assert a.paths() == {"/kept", "/since"}
        assert b.paths() == {"/gone", "/docs/gone", "/kept", "/written"}
        # A restart does not change that.
        b.restart()
        wait_until(lambda: absence(b).get("files") == 2)
        b.put("/gone", b"edited")
        reply = b.request("POST", "/sync/absence", json={"files": "delete"})
        assert reply.json() == {"deleted": 1}
        assert b.request("POST", "/sync/absence", json={"files": "delete"}).status_code == 409
        # A file that was edited in the meantime is new work, and is kept.
        whole = {"/kept", "/since", "/written", "/gone"}
        # The new tombstone may expire before the nodes are idle.
        wait_until(lambda: a.paths() == b.paths() == whole)
        b.post("/files/restore", path="/docs/gone")


def test_deciding_to_keep_brings_back_files_whose_tombstones_expired(tmp_path: Path) -> None:
    with put_back_late(tmp_path) as (a, b):
        wait_until(lambda: absence(b).get("files") == 2)
        b.post("/sync/absence", files="keep")
        whole = {"/kept", "/since", "/gone", "/docs/gone"}
        await_idle(a, b)
        assert a.paths() == b.paths() == whole
        assert not absence(b)


def test_new_node_need_not_wait_for_a_node_that_was_isolated_for_long(tmp_path: Path) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        a.put("/kept")
        b.stop()
        a.stop()
        time.sleep(3)
        a.start()
        a.post("/sync/absence", files="keep")  # the other node is gone permanently
        with a.start_peer(tmp_path / "new", *SHORT) as new:
            assert "alone for a long time" not in new.log
            await_idle(a, new)
            assert new.read("/kept")


def test_restored_node_that_ran_alone_still_needs_a_decision_when_peers_return(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        a.put("/gone")
        await_idle(a, b)
        copy = backup(b)
        a.delete("/gone")
        await_idle(a, b)
        assert not b.paths()
        wait_until(lambda: not a.get("/files/deleted")["items"])
        a.stop()
        put_back(b, copy)
        b.post("/sync/absence", files="keep")  # no other node seems to be left
        a.start()
        wait_until(lambda: absence(b).get("files") == 1 or a.paths())
        assert a.paths() == set()


def test_filtered_member_allows_tombstone_expiry_and_its_old_backup_needs_a_decision(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        terms = {"sync_paths": ["/docs"]}
        b.request_json("PATCH", f"/sync/peers/{a.node_id}", json=terms)
        for path in ("/gone", "/docs/gone", "/docs/kept"):
            a.put(path)
        await_idle(a, b)
        assert b.paths() == {"/docs/gone", "/docs/kept"}
        copy = backup(b)
        for path in ("/gone", "/docs/gone"):
            a.delete(path)
        wait_until(lambda: not a.get("/files/deleted")["items"], 120)
        assert b.paths() == {"/docs/kept"}
        put_back(b, copy)
        wait_until(lambda: absence(b).get("examples") == ["/docs/gone"])
        assert a.paths() == {"/docs/kept"}


def test_node_that_was_switched_off_for_long_resumes_automatically(tmp_path: Path) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        for path in ("/gone", "/kept"):
            a.put(path)
        await_idle(a, b)
        b.stop()
        a.delete("/gone")
        time.sleep(4)
        b.start()
        await_idle(a, b)
        assert b.paths() == {"/kept"}
        assert is_active(b)
        assert not absence(b)


def test_cluster_that_was_entirely_offline_for_long_resumes_automatically(tmp_path: Path) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        a.put("/x")
        await_idle(a, b)
        a.stop()
        b.stop()
        time.sleep(4)
        a.start()
        assert absence(a)["files"] is None
        b.start()
        await_idle(a, b)
        b.put("/y")
        await_idle(a, b)
        assert a.paths() == {"/x", "/y"}


@pytest.mark.parametrize("what", ["moved", "unpacked over"])
def test_node_rejects_writes_after_its_data_folder_is_moved_or_replaced(
    tmp_path: Path, what: str
) -> None:
    with NodeProcess(tmp_path / "a") as node, node.client() as client:
        client.put("/files/old", content=b"1").raise_for_status()
        if what == "unpacked over":
            shutil.copy(node.data / "meta.sqlite3", tmp_path / "copy")
            (tmp_path / "copy").replace(node.data / "meta.sqlite3")
        else:
            node.data.rename(tmp_path / "elsewhere")
            assert client.get("/system/ready").status_code == 503
            assert client.get("/system/health").json()["status"] == "unhealthy"
        for reply in (client.put("/files/empty"), client.delete("/files/old")):
            assert reply.status_code == 503
            assert "was moved or replaced" in reply.text
        assert node.stop() == 0


# Packs and a database from different points in time


FILES = {f"/data/{number}": seeded_bytes(30_000) for number in range(8)}


def is_ready(node: NodeProcess) -> bool:
    return node.request("GET", "/system/ready").is_success


def write_files(a: NodeProcess, b: NodeProcess) -> None:
    for path, body in FILES.items():
        a.put(path, body)
    await_idle(a, b)
    assert have_same_tree(a, b)


def has_files(node: NodeProcess) -> bool:
    return {path: node.read(path) for path in FILES} == FILES


def leave(node: NodeProcess) -> None:
    """Make a node hand over all its data, then kill it."""
    wait_until(lambda: is_active(node))
    node.request_json("PUT", "/sync/leaving")
    wait_until(lambda: node.get("/sync/leaving")["done"])
    node.kill()


def test_node_without_its_packs_fetches_the_missing_data_before_it_is_ready(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b):
        write_files(a, b)
        b.stop()
        shutil.rmtree(b.data / "packs")
        b.start()
        wait_until(lambda: is_ready(b))
        a.kill()
        assert has_files(b)


def test_node_with_an_old_database_and_newer_packs_recovers_all_files(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b):
        b.stop()
        shutil.copy2(b.data / "meta.sqlite3", tmp_path)
        b.start()
        write_files(a, b)
        b.stop()
        shutil.copy2(tmp_path / "meta.sqlite3", b.data)
        b.start()
        leave(a)
        assert has_files(b)


def test_leaving_node_makes_the_last_peer_verify_its_files_first(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        write_files(a, b)
        b.stop()
        for pack in (b.data / "packs").iterdir():
            text = bytearray(pack.read_bytes())
            text[len(text) // 2 :] = bytes(len(text) - len(text) // 2)
            pack.write_bytes(text)
        b.start()
        leave(a)
        assert has_files(b)


def test_single_node_reports_its_missing_packs(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        node.put("/a", b"a" * 30_000)
        node.stop()
        (node.data / "packs").rename(tmp_path / "away")
        node.start()
        ready, file = node.request("GET", "/system/ready"), node.request("GET", "/files/a")
        assert (ready.status_code, file.status_code) == (503, 503)
        assert "packs" in ready.json()["error"]
        node.stop()
        shutil.rmtree(node.data / "packs")
        (tmp_path / "away").rename(node.data / "packs")
        node.start()
        wait_until(lambda: is_ready(node))
        assert node.read("/a") == b"a" * 30_000


def test_single_node_lists_the_files_that_were_in_its_missing_packs(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node, node.client() as client:
        copy = backup(node, "packs")
        client.put("/files/lost.txt", content=b"a" * 30_000).raise_for_status()
        node.stop()
        shutil.copytree(copy, node.data / "packs", dirs_exist_ok=True)
        node.start()
        assert " 0 files" not in client.get("/system/ready").text
        wait_until(lambda: "delete them" in client.get("/sync/status").json()["lost_packs"])
        assert "lost.txt" not in client.get("/system/ready").text
        for words in (["status"], ["cluster", "status"]):
            assert "/lost.txt" in aeorsync(*words, *node.client_flags).stdout
