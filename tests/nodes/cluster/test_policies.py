"""Folder policies and node roles are enforced between real nodes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.options import Options
from tests.support.commands.processes import SOON, Run, backup, pull_twice, put_back, told
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, mesh, pair, wait_until
from tests.support.seeded import seeded_bytes


def say(node: NodeProcess, path: str, **said: Any) -> None:
    """Set the policy of a folder."""
    node.request_json("PUT", "/sync/policies", json={"path": path, **said})


def knows(node: NodeProcess, path: str) -> bool:
    """Whether a node has received the policy of a folder."""
    return path in {item["path"] for item in node.get("/sync/policies")["items"]}


def diverged(node: NodeProcess) -> set[str]:
    """Return the paths whose local changes a policy withholds from other nodes."""
    return {item["path"] for item in node.get("/sync/diverged")["items"]}


def test_only_writers_replicate_changes_and_a_new_writer_sends_its_earlier_ones(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        b.put("/photos/early")
        await_idle(a, b)
        assert a.read("/photos/early")
        say(a, "/photos", writers=[a.node_id])
        await_idle(a, b)
        assert knows(b, "/photos/**")
        b.put("/photos/mine")
        b.put("/notes/mine")
        a.put("/photos/theirs")
        await_idle(a, b)
        assert a.read("/notes/mine")
        assert b.read("/photos/theirs")
        pull_twice(a, b)
        assert a.paths() == {"/photos/early", "/photos/theirs", "/notes/mine"}
        assert b.paths() == a.paths() | {"/photos/mine"}
        assert diverged(a) == set()
        assert diverged(b) == {"/photos/mine"}
        b.delete("/photos/early")
        assert diverged(b) == {"/photos/early", "/photos/mine"}
        b.put("/photos/early")
        say(b, "/photos", writers=[a.node_id, b.node_id])
        wait_until(lambda: a.read("/photos/mine"))
        await_idle(a, b)
        assert a.paths() == b.paths()


def test_replica_only_changes_do_not_spread_even_through_a_synced_folder(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        for name in ("keep", "gone", "edited"):
            a.put(f"/n/{name}")
        await_idle(a, b)
        assert b.paths() == a.paths()
        b.request_json("PATCH", f"/sync/members/{b.node_id}", json={"replica_only": True})
        folder = SyncedFolder(tmp_path / "folder", b, "/n", Options())
        folder.sync()
        b.delete("/n/gone")
        b.put("/n/edited", b"by b")
        b.put("/n/new", b"by b")
        assert folder.sync().failures == ()
        a.put("/theirs")
        await_idle(a, b)
        assert b.read("/theirs")
        pull_twice(a, b)
        folder.node = a
        for _ in range(2):
            left = {(one.path, one.why) for one in folder.sync().failures}
            assert left == {(name, ProblemReason.UNHEARD) for name in ("gone", "edited", "new")}
        assert a.paths() == {"/n/keep", "/n/gone", "/n/edited", "/theirs"}
        assert folder.names == ["edited", "keep", "new"]
        b.request_json("PATCH", f"/sync/members/{b.node_id}", json={"replica_only": None})
        wait_until(lambda: a.read("/n/new"))


def test_status_explains_files_that_a_new_node_lacks_because_their_writer_is_gone(
    run: Run, tmp_path: Path
) -> None:
    with (
        NodeProcess(tmp_path / "nas", "--name", "nas") as nas,
        nas.start_peer(tmp_path / "old", "--name", "old") as old,
    ):
        nas.put("/photos/one")
        say(nas, "/photos", writers=[nas.node_id])
        await_idle(nas, old)
        assert old.read("/photos/one")
        assert knows(old, "/photos/**")
        nas.stop()
        here = old.client_flags
        run("cluster", "remove", "nas", "--yes", *here)
        with old.start_peer(tmp_path / "new", "--name", "new") as new:
            old.put("/notes")
            await_idle(old, new)
            assert new.read("/notes")
            assert not new.read("/photos/one")
            there = new.client_flags
            text = run("cluster", "status", *there).stdout.decode()
            assert "in sync" not in text
            assert_mentions(" ".join(text.split()), "/photos", "last on nas")
            run("policies", "set", "/photos", "--writers", "old", *there)
            wait_until(lambda: new.read("/photos/one"))
            await_idle(old, new)
            assert "/photos" not in run("cluster", "status", *there).stdout.decode()


def test_policies_are_set_listed_and_removed_by_commands(run: Run, node: NodeProcess) -> None:
    shown = run("policies", "set", "/photos", "--writers", str(node.node_id)).stdout.decode()
    assert "/photos/**" in shown
    run("policies", "set", "/photos/", "--conflicts", "newest", "--consistency", "quorum")
    [made] = told(run("policies", "list", "--json"))["items"]
    assert (made["path"], made["writers"]) == ("/photos/**", [node.node_id])
    assert (made["consistency"], made["conflicts"]) == ("quorum", "newest")
    run("policies", "set", "/photos", "--writers", "all", "--consistency", "none")
    [made] = told(run("policies", "list", "--json"))["items"]
    assert (made["writers"], made["consistency"]) == ([], None)
    assert b"all nodes" in run("policies", "list").stdout
    run("policies", "set", "/photos", "--copies", "2", "--zones", "attic")
    assert b"2 in attic" in run("policies", "list").stdout
    assert b"node's disk fails" in run("policies", "set", "/photos", "--copies", "1").stdout
    run("policies", "set", "/photos", "--copies", "all", "--zones", "all")
    [made] = told(run("policies", "list", "--json"))["items"]
    assert (made["copies"], made["zones"]) == ("all", [])
    run("policies", "set", "/photos", "--copies", "0", code=Exit.FAILED)
    run("policies", "set", "/photos", "--writers", "", code=Exit.USAGE)
    run("policies", "set", "/photos", "--writers", "nobody", code=Exit.FAILED)
    run("policies", "remove", "/photos")
    run("policies", "remove", "/photos", code=Exit.NOT_FOUND)
    assert b"No policies" in run("policies", "list").stdout


def test_role_given_at_startup_cannot_be_overridden_and_is_known_to_peers(tmp_path: Path) -> None:
    closed = ("--reject-local-writes", "on")
    with NodeProcess(tmp_path / "a") as a, a.start_peer(tmp_path / "b", *closed) as b:
        await_idle(a, b)
        assert a.members().get(b.node_id, {}).get("reject_local_writes")
        assert not a.members()[a.node_id]["reject_local_writes"]
        url = f"/sync/members/{b.node_id}"
        answer = a.request("PATCH", url, json={"reject_local_writes": False})
        assert answer.status_code == 409
        assert "--reject-local-writes" in answer.json()["error"]
        assert a.request_json("PATCH", url, json={"replica_only": False})["given"] == [
            "reject_local_writes"
        ]

        assert b.request("PUT", "/files/x", content=b"1").status_code == 403
        for enabled in (False, True):  # this way, a request starts the peer connection
            b.change(a, enabled=enabled)
        a.put("/theirs")
        await_idle(a, b)
        assert b.read("/theirs")
        assert b.link(a)["sync_status"]["last_error"] is None


# Files stored on only some nodes are readable on all, even if one is offline


SIZE = 20_000
Nodes = list[NodeProcess]


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    with mesh(tmp_path, "--replace-after", "10") as three:
        yield three


def spread(nodes: Nodes, copies: int, bodies: dict[str, bytes]) -> None:
    """Store files in a folder whose policy requires this many copies."""
    nodes[0].request_json("PUT", "/sync/policies", json={"path": "/data", "copies": copies})
    await_idle(*nodes)
    assert all(knows(node, "/data/**") for node in nodes)
    for path, body in bodies.items():
        nodes[0].put(path, body)
    await_idle(*nodes)
    assert have_same_tree(*nodes)


def some_files(count: int) -> dict[str, bytes]:
    return {f"/data/{number}": seeded_bytes(SIZE) for number in range(count)}


def bytes_after_collection(nodes: Nodes) -> int:
    for node in nodes:
        node.collect_garbage()
    return sum(node.get("/system/stats")["sizes"]["chunk_bytes"] for node in nodes)


def serves(node: NodeProcess, bodies: dict[str, bytes]) -> bool:
    return {path: node.read(path) for path in bodies} == bodies


def test_two_of_three_nodes_store_each_file_and_all_can_read_it(nodes: Nodes) -> None:
    large = seeded_bytes(2_500_000)
    bodies = some_files(20) | {"/data/large": large}
    spread(nodes, 2, bodies)
    wait_until(lambda: bytes_after_collection(nodes) < 2.02 * sum(map(len, bodies.values())))

    for node in nodes:
        part = node.request("GET", "/files/data/large", headers={"Range": "bytes=2000000-2000099"})
        assert part.content == large[2_000_000:2_000_100]
        assert serves(node, bodies)
    nodes[2].kill()
    assert serves(nodes[0], bodies)
    assert serves(nodes[1], bodies)


def test_node_with_old_packs_refetches_its_share_before_it_is_ready(
    nodes: Nodes,
) -> None:
    first, _, third = nodes
    bodies, copy = some_files(16), backup(third, "packs")
    spread(nodes, 2, bodies)
    wait_until(lambda: bytes_after_collection(nodes) < 2.3 * len(bodies) * SIZE)

    put_back(third, copy, "packs")
    wait_until(lambda: third.request("GET", "/system/ready").is_success)
    first.kill()
    assert serves(third, bodies)


def is_placed(node: NodeProcess, *failed: NodeProcess) -> bool:
    """Whether a node has all the data assigned to it, given these failed nodes."""
    now = node.get("/sync/placement")
    is_known = len(now["items"]) == 2 and now["failed"] == [one.node_id for one in failed]
    return is_known and now["moves"]["is_complete"]


def test_other_nodes_take_over_the_files_of_a_failed_node(nodes: Nodes) -> None:
    first, second, third = nodes
    bodies = some_files(16)
    spread(nodes, 2, bodies)
    wait_until(lambda: all(map(is_placed, nodes)))
    (rule,) = first.get("/sync/placement?path=/data/1")["items"]
    (partition,) = rule["partitions"]
    assert len(partition["holders"]) == 2
    assert [one["copies"] for one in rule["nodes"]] == pytest.approx([181] * 3, abs=1)
    for node in (second, third):
        is_here = node.get("/sync/placement?path=/data/1")["is_here"]
        assert is_here == (node.node_id in partition["holders"])

    third.kill()
    wait_until(lambda: is_placed(first, third) and is_placed(second, third))
    first.kill()
    assert serves(second, bodies)


def test_export_that_needs_an_offline_node_sends_nothing(nodes: Nodes) -> None:
    first, _, third = nodes
    spread(nodes, 1, some_files(40))
    wait_until(lambda: all(map(is_placed, nodes)))
    wait_until(lambda: bytes_after_collection(nodes) < 1.1 * 40 * SIZE)
    assert len(first.request("POST", "/versions/export").raise_for_status().content) > 40 * SIZE

    third.kill()
    wait_until(lambda: first.request("POST", "/versions/export").status_code == 503)
    assert "nothing was sent" in first.request("POST", "/versions/export").json()["error"]
