"""`/system/lifecycle`: snapshot retention and related settings."""

import asyncio
import threading

import pytest

from tests.api.api_requests import advance_clock, put, snapshot, status_and_code
from tests.support.api.nodes import NodeClient
from tests.support.timing.loops import until


def names(call: NodeClient) -> list[str]:
    return [item["name"] for item in call.json("GET", "/versions/snapshots")["items"]]


def set_lifecycle(call: NodeClient, **changes: object) -> None:
    assert call.status("PUT", "/system/lifecycle", json=changes) == 200


def test_retention_is_unlimited_by_default_and_updates_are_partial(
    call: NodeClient,
) -> None:
    usual = {"snapshot_writes_enabled": True, "snapshot_before_delete": False}
    for_ever = {"snapshot_retention": {"auto_months": 0, "manual_months": 0}}
    assert call.json("GET", "/system/lifecycle") == usual | for_ever
    before = call.repository.head.root
    set_lifecycle(call, snapshot_retention={"auto_months": 3})
    set_lifecycle(call, snapshot_retention={"manual_months": 12})
    set_lifecycle(call, snapshot_writes_enabled=False)
    told = call.json("GET", "/system/lifecycle")
    assert told["snapshot_retention"] == {"auto_months": 3, "manual_months": 12}
    assert told["snapshot_writes_enabled"] is False
    # The settings are stored in the tree, so they replicate, but no file exposes them.
    assert call.repository.head.root != before
    assert call.read("/.aeordb-system/lifecycle.json") is None


async def test_concurrent_lifecycle_changes_are_all_applied(call: NodeClient) -> None:
    runs, goes = threading.Event(), threading.Event()
    call.repository.commit(lambda _: runs.set() or goes.wait(20))
    await until(runs.is_set)
    changes = {"snapshot_before_delete": True, "snapshot_writes_enabled": False}
    both = asyncio.gather(
        *(call.client.put("/system/lifecycle", json=dict([one])) for one in changes.items())
    )
    await until(lambda: call.repository.queued_operations == 2)
    goes.set()
    await both
    assert changes.items() <= (await call.client.get("/system/lifecycle")).json().items()


def test_invalid_lifecycle_settings_are_rejected(still: NodeClient) -> None:
    times = [{"snapshot_retention": {"auto_months": months}} for months in (-1, 1201)]
    for bad in (*times, {"snapshot_writes_enabled": "no"}):
        assert still.status("PUT", "/system/lifecycle", json=bad) == 422, bad
    assert still.status("PUT", "/system/lifecycle", content=b"{") == 400


def test_disabled_snapshots_forbid_new_snapshots_and_tree_restores(call: NodeClient) -> None:
    put(call, "/a", b"old")
    put(call, "/d/a", b"old")
    snapshot(call, "s")
    put(call, "/a", b"new")
    put(call, "/d/a", b"new")
    set_lifecycle(call, snapshot_writes_enabled=False, snapshot_before_delete=True)
    for method, url, body in (
        ("POST", "/versions/snapshots", {"name": "t"}),
        ("POST", "/versions/restore", {"name": "s"}),
        ("POST", "/versions/restore/d", {"snapshot": "s"}),
    ):
        reply = call(method, url, json=body)
        assert status_and_code(reply) == (403, "FORBIDDEN")
        assert "/system/lifecycle" in reply.json()["error"]
    assert call.read("/a") == b"new"
    assert call.status("DELETE", "/files/a") == 200
    assert names(call) == ["s"]
    set_lifecycle(call, snapshot_writes_enabled=True)
    assert call.status("POST", "/versions/restore", json={"name": "s"}) == 200
    assert call.read("/a") == b"old"


@pytest.mark.parametrize("source", ["snapshot", "version"])
def test_single_file_restore_works_with_snapshots_disabled_and_is_undoable(
    call: NodeClient, source: str
) -> None:
    put(call, "/a", b"old")
    version = call("HEAD", "/files/a").headers["X-AeorSync-Version"]
    snapshot(call, "s")
    put(call, "/a", b"new")
    set_lifecycle(call, snapshot_writes_enabled=False)
    body = {source: "s" if source == "snapshot" else version}
    reply = call("POST", "/versions/restore/a", json=body)
    assert (reply.status_code, reply.json()["auto_snapshot"]) == (200, None)
    assert call.read("/a") == b"old"
    assert names(call) == ["s"]
    [kept] = reply.json()["kept"]
    assert kept["size"] == 3
    back = call("POST", "/versions/restore/a", json={"version": kept["version"]})
    assert (back.status_code, call.read("/a")) == (200, b"new")
    call("DELETE", "/files/a")
    told = call.json("POST", "/versions/restore/a", json=body)
    assert (told["changed"], call.read("/a")) == (1, b"old")
    deleted = call.json("GET", "/versions/history/a")["kept"][0]
    assert call.read(f"/a?version={deleted['version']}") == b"new"


def test_cleanup_prunes_only_expired_snapshots(call: NodeClient) -> None:
    put(call, "/a", b"1")
    snapshot(call, "old")
    put(call, "/a", b"2")
    call("POST", "/versions/restore/a", json={"snapshot": "old"})  # makes an automatic one
    automatic = next(name for name in names(call) if name.startswith("auto-"))
    advance_clock(call, 40 * 86_400)
    put(call, "/a", b"3")
    snapshot(call, "new")
    clean = "/system/tasks/cleanup"
    kept = {"tokens_cleaned": 0, "links_cleaned": 0, "snapshots_pruned": 0, "keys_cleaned": 0}
    assert call.json("POST", clean) == kept
    set_lifecycle(call, snapshot_retention={"auto_months": 1, "manual_months": 2})
    assert call.json("POST", clean)["snapshots_pruned"] == 1
    assert (automatic in names(call), len(names(call))) == (False, 2)
    advance_clock(call, 40 * 86_400)
    assert call.json("POST", clean)["snapshots_pruned"] == 1
    assert names(call) == ["new"]


def test_snapshot_before_delete_is_made_at_most_once_a_minute(call: NodeClient) -> None:
    for name in "abcd":
        put(call, f"/{name}", name.encode())
    assert call.status("DELETE", "/files/a") == 200
    assert names(call) == []
    set_lifecycle(call, snapshot_before_delete=True)
    assert call.status("DELETE", "/files/gone") == 404
    assert names(call) == []
    call("DELETE", "/files/b")
    call("DELETE", "/files/c")
    assert len(names(call)) == 1
    name = names(call)[0]
    assert name.startswith("auto-pre-delete 20")
    assert call.read(f"/b?snapshot={name}") == b"b"
    advance_clock(call, 60)
    call("DELETE", "/files/d")
    assert len(names(call)) == 2
