"""Removing, leaving and rejoining a cluster loses no file and resurrects no deleted one."""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from itertools import count
from pathlib import Path

import httpx
import pytest

from aeorsync.config.settings import Exit
from aeorsync.runtime.clock import SystemClock
from tests.support.cluster.cycles import remove
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.processes import SOON, Run, absence, aeorsync, backup, peer_token, told
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import (
    NodeFailedError,
    NodeProcess,
    Pair,
    have_same_tree,
    is_active,
    mesh,
    pair,
    root_of,
    wait_until,
)
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import entry_at, open_repository

SHORT = (*SOON, "--tombstone-retention", "3s")


@pytest.fixture(scope="module")
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[NodeProcess]]:
    with mesh(tmp_path_factory.mktemp("trio"), *SHORT) as nodes:
        yield nodes


def trash(node: NodeProcess) -> list[str]:
    return [item["path"] for item in node.get("/files/deleted")["items"]]


def reason(node: NodeProcess) -> str:
    return next((str(one["reason"]) for one in node.peers()), "")


def test_tombstone_expires_everywhere_once_all_members_have_acknowledged_it(
    trio: list[NodeProcess],
) -> None:
    a, b, c = trio
    a.put("/gone", b"x")
    c.put("/kept", b"x")
    await_idle(*trio)
    assert all(node.read("/gone") and node.read("/kept") for node in trio)
    b.delete("/gone")
    wait_until(lambda: trash(a) == trash(b) == trash(c) == ["/gone"])
    wait_until(lambda: all(trash(node) == [] for node in trio))
    assert [node.read("/gone") for node in trio] == [None] * 3
    assert all(item["acknowledged_at"] for item in a.members().values())
    await_idle(*trio)
    c.restart()
    await_idle(*trio)
    assert is_active(c)
    assert root_of(a) == root_of(b) == root_of(c)
    assert [node.read("/gone") for node in trio] == [None] * 3
    assert [node.read("/kept") for node in trio] == [b"x"] * 3


def test_a_removed_node_is_refused_everywhere_and_comes_back_empty(
    trio: list[NodeProcess],
) -> None:
    a, b, c = trio
    a.put("/gone", b"x")
    await_idle(*trio)
    assert c.read("/gone")
    assert b.read("/gone")
    c.stop()
    b.delete("/gone")
    wait_until(lambda: trash(a) == ["/gone"])
    removed = a.request("DELETE", f"/sync/members/{c.node_id}")
    assert (removed.status_code, removed.json()["removed_at"] > 0) == (200, True)
    again = a.request("DELETE", f"/sync/members/{c.node_id}")
    assert again.json()["removed_at"] == removed.json()["removed_at"]
    # The removed node no longer delays tombstone expiry. The other nodes disconnect from it too.
    wait_until(lambda: trash(a) == trash(b) == [])
    wait_until(lambda: is_active(a) and b.members()[c.node_id]["removed_at"])
    c.start()
    wait_until(lambda: "removed from the cluster" in reason(c))
    assert "aeorsync leave -D" in reason(c)
    assert c.request("PUT", "/files/from-the-removed", content=b"x").status_code == 403
    answer = a.request("POST", "/sync/peers", json={"address": c.url})
    assert (answer.status_code, answer.json()["code"]) == (403, "REMOVED")
    assert c.read("/gone")
    assert not any(node.read(path) for node in (a, b) for path in ("/gone", "/from-the-removed"))
    old = c.node_id
    c.stop()
    c.flags = (*SHORT, "--join", a.url.replace("127.0.0.1", "localhost"))
    c.environment = {"AEORSYNC_JOIN_TOKEN": a.key or ""}
    with pytest.raises(NodeFailedError, match="removed from the cluster") as caught:
        c.start()
    assert caught.value.code == Exit.JOIN_REFUSED
    shutil.rmtree(c.data)
    c.start()
    await_idle(*trio)
    assert is_active(c)
    assert root_of(a) == root_of(c)
    assert c.node_id != old
    assert not c.read("/gone")
    assert a.members()[c.node_id]["removed_at"] is None


def test_peer_token_can_list_members_but_not_remove_them(node: NodeProcess) -> None:
    token = peer_token(node)
    with node.client(token) as client:
        assert client.get("/sync/members").json() == {"items": []}
        refused = client.delete("/sync/members/7")
        assert (refused.status_code, refused.json()["code"]) == (403, "FORBIDDEN")
        assert client.get("/sync/members", headers={"X-AeorSync-From": "me"}).status_code == 400
    assert node.request("DELETE", f"/sync/members/{node.node_id}").status_code == 409
    assert node.request("DELETE", "/sync/members/77").status_code == 404
    assert node.request("DELETE", "/sync/members/x").status_code == 400


# A removed node keeps its files


def try_put(node: NodeProcess, path: str) -> httpx.Response:
    return node.request("PUT", f"/files{path}", content=path.encode())


def leave(data: Path, code: int = 0) -> str:
    return aeorsync("leave", "--yes", "-D", data, code=code).stdout


def test_a_removed_node_refuses_changes_and_comes_back_with_its_files(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        b.put("/docs/plan")
        await_idle(a, b)
        assert a.paths() == b.paths() != set()
        a.request_json("DELETE", f"/sync/members/{b.node_id}")
        wait_until(lambda: try_put(b, "/new").status_code == 403)
        for _ in range(2):
            refused = try_put(b, "/new").json()
            assert refused["code"] == "READ_ONLY"
            assert "aeorsync leave -D" in refused["error"]
            ready = b.request("GET", "/system/ready")
            assert (ready.status_code, "removed" in ready.text) == (503, True)
            assert b.get("/system/health")["status"] == "unhealthy"
            assert b.read("/docs/plan") == b"/docs/plan"
            # The node remembers its removal across a restart.
            b.restart()
        b.stop()
        old = b.node_id
        aeorsync(*find_recommended_command(refused["error"], "leave", DATA=b.data), "--yes")
        b.flags = SOON
        b.start()
        b.put("/alone")
        b.restart(*SOON, *a.join_flags, "--merge")
        assert b.node_id != old
        await_idle(a, b)
        assert a.paths() == b.paths() >= {"/docs/plan", "/alone"}


def test_joining_a_node_that_left_does_not_count_its_former_cluster_members(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        assert a.node_id in b.members()
        b.stop()
        leave(b.data)
        b.restart(*SOON)
        with b.start_peer(tmp_path / "new", *SOON) as new:
            await_idle(b, new)
            assert root_of(b) == root_of(new)
            assert new.members().keys() == {b.node_id, new.node_id}
            for node in (b, new):
                asked = partial(
                    node.request, "PUT", "/files/a", headers={"X-Consistency": "quorum"}
                )
                wait_until(lambda asked=asked: asked(content=b"x").is_success)


def test_copy_of_a_data_folder_becomes_a_separate_node_beside_the_original(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        b.put("/docs/plan")
        await_idle(a, b)
        assert a.paths() == b.paths() != set()
        copy = backup(b)
        leave(copy)
        with a.start_peer(copy, *SOON, "--merge") as clone:
            b.put("/original")
            assert clone.node_id != b.node_id
            clone.put("/from-the-clone")
            whole = {"/original", "/from-the-clone", "/docs/plan"}
            await_idle(a, b, clone)
            assert a.paths() == b.paths() == clone.paths() >= whole


def test_removing_the_last_writer_warns_and_local_changes_are_not_stranded(
    tmp_path: Path, run: Run
) -> None:
    with mesh(tmp_path, *SOON) as (a, writer, c):
        policy = {"path": "/photos", "writers": [writer.node_id]}
        a.request_json("PUT", "/sync/policies", json=policy)
        writer.put("/photos/a")
        await_idle(a, writer, c)
        assert "/photos/a" in c.paths()
        here = a.client_flags
        name = str(writer.node_id)
        asked = run("cluster", "remove", name, *here, code=2).stderr.decode()
        assert_mentions(asked, "last node", "/photos/**")
        # The writer is only offline, and may come back.
        writer.stop()
        c.put("/photos/kept-here")
        removed = run("cluster", "remove", name, "--yes", "--json", *here)
        assert told(removed)["removed_at"]
        assert b"/photos/**" in removed.stderr
        # Use a new path each time: repeating a write from before the removal would change nothing.
        tries = count()
        wait_until(lambda: try_put(c, f"/photos/try{next(tries)}").status_code == 403)
        error = try_put(c, "/photos/b").json()["error"]
        c.put("/elsewhere")
        run(
            *find_recommended_command(error, "policies set", FOLDER="/photos", NODE=c.node_id),
            *here,
        )
        wait_until(lambda: try_put(c, "/photos/b").status_code == 201)
        wait_until(lambda: {"/photos/b", "/photos/kept-here"} <= a.paths())


def test_node_with_a_lost_signing_key_recommends_a_command_that_keeps_its_files(
    tmp_path: Path,
) -> None:
    with NodeProcess(tmp_path / "a") as node:
        node.put("/docs/plan")
        node.stop()
        (node.data / "signing.key").unlink()
        with pytest.raises(NodeFailedError) as caught:
            node.start()
        aeorsync(*find_recommended_command(caught.value.output, "leave", DATA=node.data), "--yes")
        node.start()
        node.put("/new")
        assert node.paths() == {"/docs/plan", "/new"}


def test_node_that_leaves_continues_alone_with_all_its_files(tmp_path: Path) -> None:
    flags = (*SOON, "--tombstone-retention", "2s")
    with pair(tmp_path, *flags) as (a, b):
        a.put("/x")
        b.put("/y")
        await_idle(a, b)
        assert a.paths() == {"/x", "/y"}
        assert b.paths() == {"/x", "/y"}
        assert is_active(a)
        leave(b.data, Exit.DATA_LOCKED)
        b.stop()
        left = b.node_id
        said = leave(b.data)
        b.flags = flags
        b.start()
        assert b.peers() == []
        b.delete("/y")
        # Tombstone expiry does not wait for the members of the former cluster.
        wait_until(lambda: not b.get("/files/deleted")["items"])
        assert b.get("/sync/members")["items"] == []
        wait_until(lambda: "another cluster" in str(a.peers()[0]["reason"]))
        aeorsync(
            *find_recommended_command(said, "cluster remove", URL=a.url), "--yes", "--key", a.key
        )
        assert a.members()[left]["removed_at"]
        assert (a.paths(), b.paths()) == ({"/x", "/y"}, {"/x"})
        # Rejoining counts as joining another cluster.
        b.stop()
        b.flags = (*flags, *a.join_flags)
        with pytest.raises(NodeFailedError) as caught:
            b.start()
        assert caught.value.code == Exit.WOULD_MERGE
        b.flags = (*b.flags, "--merge")
        b.start()
        # It asks about its own deletion, although the tombstone has expired.
        wait_until(lambda: absence(b).get("examples") == ["/y"])
        b.post("/sync/absence", files="keep")
        await_idle(a, b)
        assert is_active(a)
        assert is_active(b)
        assert a.paths() == b.paths() == {"/x", "/y"}
        assert b.node_id != left
        there = b.get("/sync/members")["items"]
        assert sum(not one["removed_at"] for one in there) == 2


@contextmanager
def tidied_up(folder: Path) -> Iterator[Pair]:
    """Start two nodes that were separated, deleted different files, and merged again."""
    with pair(folder, *SOON) as (a, b):
        for name in ("both", "a-tidied", "b-tidied"):
            a.put(f"/{name}", name.encode())
        await_idle(a, b)
        b.stop()
        leave(b.data)
        a.request_json("DELETE", f"/sync/members/{b.node_id}")
        b.flags = SOON
        b.start()
        a.delete("/a-tidied")
        b.delete("/b-tidied")
        b.restart(*SOON, *a.join_flags, "--merge")
        yield a, b


@pytest.mark.parametrize("choice", ["keep", "delete"])
def test_deletions_made_while_separated_are_applied_only_after_confirmation(
    choice: str, tmp_path: Path
) -> None:
    with tidied_up(tmp_path) as (a, b):
        wait_until(lambda: absence(b).get("files") == 2)
        assert absence(b)["examples"] == ["/a-tidied", "/b-tidied"]
        assert absence(b)["apart"]
        assert a.paths() == {"/both", "/b-tidied"}
        b.restart()
        wait_until(lambda: absence(b).get("files") == 2)
        b.post("/sync/absence", files=choice)
        whole = {"/both"} | ({"/a-tidied", "/b-tidied"} if choice == "keep" else set())
        await_idle(a, b)
        assert a.paths() == b.paths() == whole
        assert is_active(a)
        assert root_of(a) == root_of(b)
        assert a.get("/sync/conflicts")["items"] == []


def test_a_forgotten_deletion_that_a_merge_confirms_can_be_undone(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        for name in ("both", "b-tidied"):
            b.put(f"/{name}", name.encode())
        await_idle(a, b)
        b.stop()
        leave(b.data)
        a.request_json("DELETE", f"/sync/members/{b.node_id}")
        with closing(open_repository(b.data, wall=SystemClock())) as repository:
            remove(repository, "/b-tidied")
            tombstone = entry_at(repository, "/b-tidied")
            repository.remove_tombstones([(b"b-tidied", tombstone)]).result(30)
        b.flags = SOON
        b.start()
        b.collect_garbage()
        a.put("/new", b"the joining node never had this")
        b.restart(*SOON, *a.join_flags, "--merge")
        wait_until(lambda: absence(b).get("examples") == ["/b-tidied"])
        assert b.post("/sync/absence", files="delete")["deleted"] == 1
        await_idle(a, b)
        assert a.paths() == b.paths() == {"/both", "/new"}
        a.post("/files/restore", path="/b-tidied")
        await_idle(a, b)
        assert b.read("/b-tidied") == b"b-tidied"


# A leaving node hands over the data that only it has


FILES = {f"/files/data/{number}": seeded_bytes(20_000) for number in range(10)}
_LEAVING = "/sync/leaving"


def write(node: NodeProcess, copies: int) -> None:
    node.request_json("PUT", "/sync/policies", json={"path": "/data", "copies": copies})
    for path, body in FILES.items():
        node.request_json("PUT", path, content=body)


def test_a_stopped_node_that_leaves_warns_of_content_that_only_others_store(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (_, leaver):
        write(leaver, 1)
        leaver.stop()
        asked = aeorsync("leave", "-D", leaver.data, code=Exit.USAGE).stderr
        assert_mentions(asked, "may lack the content of files that other nodes store", "Unsent")


def test_leaving_node_hands_over_its_only_copies_before_it_may_be_switched_off(
    tmp_path: Path, run: Run
) -> None:
    # Disable garbage collection, which would drop data that others have before the node leaves.
    with mesh(tmp_path, "--gc-interval", "0") as (first, leaver, third):
        write(leaver, 1)
        leaver.request_json("PUT", _LEAVING)
        refused = leaver.request("PUT", "/files/data/new", content=b"new")
        assert (refused.status_code, refused.json()["code"]) == (403, "READ_ONLY")
        leaver.kill()
        leaver.start()
        done = told(run("cluster", "leave", "--remove", "--yes", "--json", *leaver.client_flags))
        assert (done["done"], done["files"], done["removed"]) == (True, 0, True)
        for path, body in FILES.items():
            assert leaver.request("GET", path).content == body, "nothing is dropped there"
        leaver.kill()
        for node in (first, third):
            for path, body in FILES.items():
                assert node.request("GET", path).content == body
            members = node.get("/sync/members")["items"]
            assert [bool(one["removed_at"]) for one in members].count(True) == 1


def test_leave_is_cancelled_by_stay_and_refused_without_enough_other_nodes(
    tmp_path: Path, run: Run
) -> None:
    with mesh(tmp_path, size=2) as (first, second):
        here = second.client_flags
        assert b"can be shut down" in run("cluster", "leave", *here).stdout
        run("cluster", "leave", "--stay", "--remove", *here, code=2)
        assert second.get(_LEAVING)["done"]
        assert b"stays" in run("cluster", "leave", "--stay", *here).stdout
        assert not second.get(_LEAVING)["leaving"]
        second.put("/new")

        write(first, 2)
        await_idle(first, second)
        assert b"/data" in run("policies", "list", *here).stdout
        refused = run("cluster", "leave", *here, code=1)
        assert_mentions(refused.stderr, "/data/** needs 2", "there are 1")
        assert not second.get(_LEAVING)["leaving"]
        run("policies", "set", "/data", "--copies", "1", *here)
        first.kill()
        wait_until(lambda: b"no other node" in run("cluster", "leave", *here, code=1).stderr)
        assert not second.get(_LEAVING)["leaving"]


def test_star_topology_reconnects_when_its_hub_leaves(tmp_path: Path, run: Run) -> None:
    flags = ("--topology", "explicit", *SOON)
    with pair(tmp_path, *flags) as (hub, a), hub.start_peer(tmp_path / "c", *flags) as b:
        await_idle(hub, a, b)
        a.put("/before")
        await_idle(hub, a, b)
        assert b.read("/before")
        run("cluster", "leave", "--remove", "--yes", *hub.client_flags)
        hub.stop()
        a.put("/a")
        b.put("/b")
        wait_until(lambda: a.read("/b") and b.read("/a"))


def test_a_node_that_left_brings_no_old_members_into_a_third_cluster(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (a, b), NodeProcess(tmp_path / "c", *SOON) as c:
        assert a.node_id in b.members()
        b.stop()
        leave(b.data)
        a.request_json("DELETE", f"/sync/members/{b.node_id}")
        b.restart(*SOON, *c.join_flags, "--merge")
        await_idle(b, c)
        assert have_same_tree(b, c)
        assert c.members().keys() == b.members().keys() == {b.node_id, c.node_id}
        asked = partial(c.request, "PUT", "/files/a", headers={"X-Consistency": "quorum"})
        wait_until(lambda: asked(content=b"x").is_success)

        # The old members count again when the clusters merge, and a removal still applies.
        a.restart(*SOON, *c.join_flags, "--merge")
        everybody = {a.node_id, b.node_id, c.node_id}

        def present(node: NodeProcess) -> set[int]:
            return {number for number, one in node.members().items() if not one["removed_at"]}

        await_idle(a, b, c)
        assert all(present(node) == everybody for node in (a, b, c))
        assert have_same_tree(a, b, c)
        assert c.get("/sync/conflicts")["items"] == []
