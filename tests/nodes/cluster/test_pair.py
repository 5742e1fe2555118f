"""Two real nodes stay in sync, preserve conflicts, and record the author of each version."""

import json
from pathlib import Path
from random import Random
from typing import Any

from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, pair
from tests.support.seeded import seeded_bytes


def conflict_types(node: NodeProcess) -> dict[str, str]:
    return {item["path"]: item["conflict_type"] for item in node.get("/sync/conflicts")["items"]}


def test_file_content_and_metadata_replicate(nodes: Pair) -> None:
    a, b = nodes
    body = seeded_bytes(1_000_000)
    headers = {"X-AeorSync-Mtime": "1234567890123.5", "X-AeorSync-Mode": "755"}
    a.request_json("PUT", "/files/kept/tool.bin", content=body, headers=headers)
    await_idle(a, b)
    assert b.read("/kept/tool.bin") == body

    here, there = (node.request("HEAD", "/files/kept/tool.bin").headers for node in nodes)
    for name in ("etag", "x-aeordb-created"):
        assert here[name] == there[name]
    for name, stated in headers.items():
        assert here[name] == there[name] == stated


def test_folders_symlinks_renames_and_deletes_replicate(nodes: Pair) -> None:
    a, b = nodes
    a.post("/files/mkdir", path="/empty/folder")
    a.request_json("PUT", "/links/shortcut", json={"target": "old/name.txt"})
    a.put("/old/name.txt", b"content")
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert b.get("/links/shortcut")["target"] == "old/name.txt"
    assert b.read("/shortcut") == b"content"
    assert [item["name"] for item in b.get("/files/empty/")["items"]] == ["folder"]

    b.request_json("PATCH", "/files/old", json={"to": "/new"})
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert (a.read("/new/name.txt"), a.read("/old/name.txt")) == (b"content", None)

    a.delete("/new/name.txt")
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert b.read("/new/name.txt") is None


def test_event_stream_of_one_node_reports_writes_on_the_other(nodes: Pair) -> None:
    a, b = nodes
    url = "/system/events?events=entries_created&path_prefix=/heard"
    with b.client() as client, client.stream("GET", url) as events:
        lines = events.iter_lines()
        a.put("/heard/news.txt", b"news")
        data = next(line for line in lines if line.startswith("data: "))
    paths = [entry["path"] for entry in json.loads(data[6:])["payload"]["entries"]]
    assert paths == ["/heard", "/heard/news.txt"]


def test_conflicts_from_a_partition_appear_on_both_nodes_and_resolve_on_either(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b):
        for name in ("both", "delete-a", "delete-b", "same", "renamed", "kind"):
            a.put(f"/{name}", b"base")
        await_idle(a, b)
        b.stop()
        for name in ("both", "delete-b", "created", "kind"):
            a.put(f"/{name}", b"by a")
        a.put("/same")
        a.delete("/delete-a")
        a.request_json("PATCH", "/files/renamed", json={"to": "/moved"})
        a.stop()
        b.start()
        for name in ("both", "delete-a", "created", "renamed"):
            b.put(f"/{name}", b"by b")
        b.put("/same")
        b.delete("/delete-b")
        b.request_json("PUT", "/links/kind", json={"target": "elsewhere"})
        a.start()
        await_idle(a, b)
        assert have_same_tree(a, b)

        expected = {
            "/both": "ConcurrentModify",
            "/created": "ConcurrentCreate",
            "/delete-a": "ModifyDelete",
            "/delete-b": "ModifyDelete",
            "/kind": "ConcurrentModify",
            "/renamed": "ModifyDelete",
        }
        versions = a.get("/sync/conflicts/both")["versions"]
        for node in (a, b):
            assert conflict_types(node) == expected
            assert {node.request("GET", one["href"]).content for one in versions} == {
                b"by a",
                b"by b",
            }
            assert node.read("/both") == node.read("/delete-a") == node.read("/renamed") == b"by b"
            assert node.read("/delete-b") == b"by a"
            assert (node.read("/same"), node.read("/moved")) == (b"/same", b"base")

        b.post("/sync/conflicts/both", pick="loser")
        for path in expected.keys() - {"/both"}:
            b.post(f"/sync/resolve{path}", pick="winner")
        await_idle(a, b)
        assert have_same_tree(a, b)
        assert a.read("/both") == b.read("/both") == b"by a"
        assert conflict_types(a) == conflict_types(b) == {}


EDITED = 4_000_000


def test_scattered_edits_of_a_large_file_transfer_only_small_deltas(tmp_path: Path) -> None:
    source = Random(1)
    old = source.randbytes(EDITED)
    new = bytearray(old)
    for _ in range(8):
        at = source.randrange(EDITED - 8)
        new[at : at + 8] = source.randbytes(8)
    with NodeProcess(tmp_path / "a") as a, Relay(a.port) as relay:
        joining = ("--join", relay.url, "--join-token", a.key or "")
        with NodeProcess(tmp_path / "b", *joining) as b:
            b.key = a.key
            await_idle(a, b)
            a.put("/f", old)
            await_idle(a, b)
            before = relay.bytes_forwarded + relay.bytes_returned
            a.put("/f", bytes(new))
            await_idle(a, b)
            assert have_same_tree(a, b)
            assert relay.bytes_forwarded + relay.bytes_returned - before < 25_000
            assert b.read("/f") == new


# Authors


def key(node: NodeProcess, label: str) -> str:
    """Create an unrestricted key with this label."""
    return str(node.post("/auth/keys", label=label)["key"])


def author(node: NodeProcess, path: str) -> str | None:
    """Return the label of the key that wrote the current version."""
    rows = node.request("GET", f"/versions/history{path}").json().get("history")
    return rows[0]["author"]["label"] if rows else None


def test_author_of_a_file_is_known_on_every_node(nodes: Pair) -> None:
    a, b = nodes
    with a.client(key(a, "ada")) as ada, a.client(key(a, "bob")) as bob:
        first = ada.put("/files/x/plan", content=b"one").raise_for_status()
        await_idle(a, b)
        assert author(b, "/x/plan") == "ada"
        said = b.get("/versions/history/x/plan")["history"][0]["author"]
        assert said["username"] == "root"
        # The same bytes from another user create no new version, so Ada remains the author.
        again = bob.put("/files/x/plan", content=b"one").raise_for_status()
        assert again.headers["etag"] == first.headers["etag"]
        assert author(a, "/x/plan") == "ada"
        bob.put("/files/x/plan", content=b"two").raise_for_status()
        assert author(a, "/x/plan") == "bob"
        moved = ada.request("PATCH", "/files/x/plan", json={"to": "/x/moved"})
        assert moved.status_code == 200, moved.text
        assert author(a, "/x/moved") == "bob"
        head = ada.get("/files/x/moved")
        assert head.headers["content-type"] == bob.get("/files/x/moved").headers["content-type"]
        assert "by=" not in head.headers["content-type"]


def test_each_side_of_a_conflict_has_its_author(nodes: Pair) -> None:
    a, b = nodes
    with a.client(key(a, "cyd")) as cyd, a.client(key(a, "dan")) as dan:
        base = cyd.put("/files/c", content=b"base").headers["etag"]
        cyd.put("/files/c", content=b"cyd's").raise_for_status()
        dan.put("/files/c", content=b"dan's", headers={"X-AeorSync-Base": base}).raise_for_status()

        def sides(node: NodeProcess) -> list[str]:
            said = node.request("GET", "/sync/conflicts/c").json().get("versions", [])
            return [one["author"]["label"] for one in said]

        assert sides(a) == ["dan", "cyd"]
        await_idle(a, b)
        assert sides(b) == ["dan", "cyd"]
        cyd.post("/sync/conflicts/c", json={"pick": "winner"}).raise_for_status()
        said = a.get("/versions/history/c")
        assert said["history"][0]["author"]["label"] == "dan"
        assert {one["author"]["label"] for one in said["kept"]} == {"cyd"}


def test_patch_copy_and_restore_set_the_author_which_outlives_its_key(
    nodes: Pair,
) -> None:
    a, _ = nodes
    with a.client(key(a, "eve")) as eve, a.client(key(a, "fay")) as fay:
        eve.put("/files/d/a.json", content=b'{"a": 1}').raise_for_status()
        kind = {"Content-Type": "application/merge-patch+json"}
        fay.patch("/files/d/a.json", content=b'{"a": 2}', headers=kind).raise_for_status()
        assert author(a, "/d/a.json") == "fay"
        eve.post("/files/copy", json={"paths": ["/d/a.json"], "destination": "/e"})
        assert author(a, "/e/a.json") == "eve"
        fay.delete("/files/e/a.json").raise_for_status()
        fay.post("/files/restore", json={"path": "/e/a.json"}).raise_for_status()
        assert author(a, "/e/a.json") == "fay"
        commit = {"files": [{"path": "/d/b", "chunks": []}]}
        eve.post("/blobs/commit", json=commit).raise_for_status()
        assert author(a, "/d/b") == "eve"
    [gone] = [one["key_id"] for one in a.get("/auth/keys") if one["label"] == "eve"]
    a.request_json("DELETE", f"/auth/keys/{gone}")
    assert author(a, "/d/b") == "eve"


# Tasks


def status_of(node: NodeProcess, task: dict[str, Any]) -> str:
    return str(node.get(f"/system/tasks/{task['id']}")["status"])


def test_tasks_schedules_and_lifecycle_settings_survive_a_crash(tmp_path: Path) -> None:
    preflight = {"Origin": "https://app.example", "Access-Control-Request-Method": "PUT"}
    with NodeProcess(tmp_path / "a", "--cors-origins", preflight["Origin"]) as node:
        assert node.request("OPTIONS", "/files/a", headers=preflight).status_code == 204
        task = node.post("/system/tasks/gc")
        await_idle(node)
        assert status_of(node, task) == "completed"
        node.post("/system/cron", id="often", task_type="verify", schedule="*/5 * * * *")
        node.request("DELETE", "/system/cron/cleanup").raise_for_status()
        node.request_json("PUT", "/system/lifecycle", json={"snapshot_writes_enabled": False})
        node.kill()
        node.start()

        assert status_of(node, task) == "completed"
        assert [one["id"] for one in node.get("/system/cron")["items"]] == ["gc", "often"]
        assert node.request("POST", "/versions/snapshots", json={"name": "s"}).status_code == 403


def test_retention_settings_replicate_but_schedules_stay_local(nodes: Pair) -> None:
    a, b = nodes
    a.post("/system/cron", id="x", task_type="snapshot", schedule="0 1 1 1 *")
    a.request_json("PUT", "/system/lifecycle", json={"snapshot_retention": {"auto_months": 2}})

    await_idle(a, b)
    assert b.get("/system/lifecycle")["snapshot_retention"]["auto_months"] == 2
    assert [one["id"] for one in b.get("/system/cron")["items"]] == ["cleanup", "gc"]
