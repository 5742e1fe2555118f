"""Snapshots, forks, and discarded or purged versions, across kills and between two nodes."""

import shlex
from pathlib import Path

import pytest

from aeorsync.core.hashing import chunk_id, content_hash
from tests.support.cluster.cycles import random_bytes
from tests.support.commands.processes import Run, aeorsync
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, pair, wait_until
from tests.support.seeded import seeded_bytes


def test_a_snapshot_and_a_fork_survive_a_kill(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        for number in range(40):
            node.put(f"/d/{number % 20}/{number}", b"old %d" % number)
        node.post("/versions/snapshots", name="s")
        node.post("/versions/forks", name="f")
        node.put("/d/0/0?fork=f", b"forked")
        node.delete("/d/1/1?fork=f")
        node.kill()
        node.start()
        for number in range(40):
            node.put(f"/d/{number % 20}/{number}", b"new %d" % number)
        node.delete("/d/7?recursive=true")
        for number in range(40):
            url = f"/d/{number % 20}/{number}?snapshot=s"
            assert node.read(url) == b"old %d" % number
        assert len(node.get("/files?depth=-1&snapshot=s")["items"]) == 40
        assert node.read("/d/0/0?fork=f") == b"forked"
        assert node.read("/d/1/1?fork=f") is None
        node.kill()
        node.start()
        restored = node.post("/versions/restore", name="s")
        assert restored["changed"] == 40 + 1
        node.kill()
        node.start()
        assert len(node.get("/files?depth=-1")["items"]) == 40
        auto = restored["auto_snapshot"]
        assert node.read(f"/d/0/0?snapshot={auto}") == b"new 0"


def test_snapshot_replicates_and_can_be_restored_on_the_other_node(nodes: Pair) -> None:
    a, b = nodes
    a.put("/x", b"1")
    a.put("/y", b"gone later")
    await_idle(a, b)
    made = a.post("/versions/snapshots", name="s")
    await_idle(a, b)
    assert b.get("/versions/snapshots")["items"] == [made]
    b.put("/x", b"2")
    b.delete("/y")
    assert b.read("/x?snapshot=s") == b"1"
    assert b.read(f"/y?version={made['root_hash']}") == b"gone later"
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert a.read("/x") == b"2"
    b.post("/versions/restore", name="s")
    await_idle(a, b)
    assert a.read("/y") == b"gone later"
    assert a.read("/x") == b"1"
    assert a.get("/sync/conflicts")["items"] == []
    b.request_json("DELETE", "/versions/snapshots/s")
    await_idle(a, b)
    assert a.read("/x?snapshot=s") is None
    assert have_same_tree(a, b)


def test_a_fork_is_written_on_two_nodes_and_promoted_with_a_conflict(nodes: Pair) -> None:
    a, b = nodes
    for name in ("x", "y", "z"):
        a.put(f"/{name}", b"before")
    await_idle(a, b)
    a.post("/versions/forks", name="f")
    await_idle(a, b)
    assert b.get("/versions/forks")["items"]
    assert have_same_tree(a, b)
    assert b.get("/versions/forks")["items"][0]["available"] is True
    a.put("/x?fork=f", b"by a")
    b.put("/y?fork=f", b"by b")
    b.delete("/z?fork=f")
    await_idle(a, b)
    assert have_same_tree(a, b)
    for node in (a, b):
        assert node.read("/x?fork=f") == b"by a"
        assert node.read("/y?fork=f") == b"by b"
        assert node.read("/z?fork=f") is None
        assert node.read("/x") == b"before"
        assert node.get("/sync/conflicts")["items"] == []
    a.put("/y", b"meanwhile")
    promoted = a.post("/versions/forks/f/promote")
    assert (promoted["changed"], promoted["conflicts"]) == (3, 1)
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert b.get("/versions/forks")["items"] == []
    assert b.read("/x") == b"by a"
    assert b.read("/z") is None
    (conflict,) = b.get("/sync/conflicts")["items"]
    found = {b.request("GET", version["href"]).content for version in conflict["versions"]}
    assert (conflict["path"], found) == ("/y", {b"by b", b"meanwhile"})


def test_write_to_a_fork_that_is_promoted_on_another_node_is_not_lost(
    nodes: Pair,
) -> None:
    a, b = nodes
    a.put("/x", b"before")
    await_idle(a, b)
    a.post("/versions/forks", name="f")
    a.put("/x?fork=f", b"forked")
    await_idle(a, b)
    assert b.get("/versions/forks")["items"]
    assert have_same_tree(a, b)
    a.kill()
    b.put("/late?fork=f", b"late")
    b.kill()
    a.start()
    a.post("/versions/forks/f/promote")
    b.start()
    await_idle(a, b)
    assert have_same_tree(a, b)
    for node in (a, b):
        assert node.read("/x") == b"forked"
        assert node.read("/late") is None
        assert node.read("/late?fork=f") == b"late"


def said(node: NodeProcess, *words: str) -> str:
    """Return the output of a command on a terminal with 80 columns."""
    return aeorsync(*words, *node.client_flags, COLUMNS="80", NO_COLOR="1").stdout


def test_discarded_conflict_version_is_restored_on_a_node_that_was_offline(tmp_path: Path) -> None:
    path, given = "/d/the plan.txt", seeded_bytes(3 << 20)
    with pair(tmp_path) as (a, b):
        for text in (given, b"shown"):
            a.request_json("PUT", f"/files{path}", content=text, headers={"X-AeorSync-Base": '""'})
        await_idle(a, b)
        b.stop()
        answer = said(a, "conflicts", "resolve", path, "--pick", "winner")
        assert "version 1 (5 bytes" in answer
        assert "discarded: version 2 (3.1 MB" in answer
        a.stop()
        aeorsync("gc", "-D", a.data)
        a.start()
        b.start()
        await_idle(a, b)
        assert have_same_tree(a, b)

        assert "discarded" in said(b, "history", path)
        [named] = [line for line in answer.splitlines() if "aeorsync restore" in line]
        assert "is restored" in said(b, *shlex.split(named)[1:])
        await_idle(a, b)
        assert a.read(path) == b.read(path) == given
        assert a.get("/sync/conflicts")["items"] == b.get("/sync/conflicts")["items"] == []

        # A node that joined later never had the data, and fetches it from its peers.
        with a.start_peer(tmp_path / "c") as c:
            await_idle(a, b, c)
            assert have_same_tree(a, c)
            replaced = c.get(f"/versions/history{path}")["kept"]
            [shown] = [one["version"] for one in replaced if one["size"] == len(b"shown")]
            said(c, "restore", path, "--version", shown)
            await_idle(a, b, c)
            assert a.read(path) == b"shown"


# Purging


SECRET, OLDER = random_bytes(9000, 1), random_bytes(9000, 2)


@pytest.fixture(scope="module")
def node(nodes: Pair) -> NodeProcess:
    return nodes[0]


def traces(folder: Path) -> list[str]:
    """Return the files that contain a part of the secret, or one of its hashes."""
    names = [n for one in (SECRET, OLDER) for n in (one[:40], content_hash(one), chunk_id(one))]
    sought = [*names, *(name.hex().encode() for name in names)]
    files = [path for path in folder.rglob("*") if path.is_file()]
    return [path.name for path in files if any(one in path.read_bytes() for one in sought)]


def test_purge_leaves_no_trace_of_a_secret_on_any_node(nodes: Pair, run: Run) -> None:
    a, b = nodes
    with a.client() as client:
        for number in range(10):
            client.put(f"/files/docs/{number}", content=b"%d" % number)
        for body in (OLDER, SECRET):
            assert client.put("/files/docs/secret", content=body).status_code == 201
        assert client.post("/versions/snapshots", json={"name": "monday"}).status_code == 201
    await_idle(a, b)
    assert b.read("/docs/secret") == SECRET
    b.stop()
    a.put("/docs/other", b"new")
    assert traces(a.data) != []
    assert traces(b.data) != []
    refused = run("purge", "/docs/secret", code=2).stderr.decode()
    assert "1 file" in refused
    assert "monday" in refused
    said = run("purge", "/docs/secret", "--yes", code=31).stdout.decode()
    assert "offline" in said
    assert traces(a.data) == []
    assert b"offline" in run(*said.splitlines()[-1].split()[1:], code=31).stdout
    b.start()

    def is_done() -> bool:
        [state] = a.request("GET", "/system/purges").json()["items"]
        return all(one["done"] for one in state["nodes"])

    wait_until(is_done)
    assert b"gone from all nodes" in run("purge", "--status").stdout
    assert traces(a.data) == []
    assert traces(b.data) == []
    assert b.request("GET", "/files/docs/secret").status_code == 404
    assert b.read("/docs/7") == b"7"
    assert b.read("/docs/7?snapshot=monday") == b"7"
    assert b.request("GET", "/files/docs/secret?snapshot=monday").status_code == 404
