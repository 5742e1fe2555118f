"""Creating, reading, renaming, deleting and restoring snapshots."""

from typing import Any

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import SYSTEM
from aeorsync.node.api.request import revision
from aeorsync.node.storage.snapshots.revisions import PastRevision
from tests.api.api_requests import advance_clock, put, put_symlink, snapshot
from tests.api.conflict_requests import create_conflict, get_conflict
from tests.storage.stores import lose_chunks
from tests.support.api.nodes import EACH_STORE, NodeClient
from tests.support.storage import repositories
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files


@pytest.fixture
def old(call: NodeClient) -> dict[str, object]:
    """A snapshot of files that have all been changed or deleted since."""
    keep_no_versions(call.repository)
    put(call, "/d/a.txt", b"first")
    put(call, "/gone.txt", b"gone")
    put_symlink(call, "/l", "d/a.txt")
    made = snapshot(call, "one")
    put(call, "/d/a.txt", b"second")
    put(call, "/new.txt", b"new")
    call("DELETE", "/files/gone.txt")
    call("DELETE", "/links/l")
    return made


def test_snapshot_has_the_expected_fields_and_a_unique_name(call: NodeClient) -> None:
    url, body = "/versions/snapshots", {"name": "one", "metadata": {"why": "a move"}}
    put(call, "/a", b"1")
    root = call.repository.head.root.hex()
    made = call.json("POST", url, json=body)
    assert (made["root_hash"], made["available"]) == (root, True)
    assert made["metadata"] == {"type": "manual", "why": "a move"}
    assert call.json("GET", url) == {"items": [made]}
    put(call, "/a", b"2")
    assert call.status("POST", url, json={"name": "one"}) == 409
    two = snapshot(call, "two")
    again = call("POST", url, json={"name": "two"})
    assert (again.status_code, again.json()) == (200, {**two, "duplicate": True})
    assert snapshot(call, "three")["id"] != two["id"]


@pytest.mark.parametrize("whole", [False, True])
def test_restore_fetches_missing_content_from_peers(
    call: NodeClient, old: dict[str, object], monkeypatch: pytest.MonkeyPatch, *, whole: bool
) -> None:
    repository = call.repository
    kept = repository.store.chunks([chunk_id(b"first"), chunk_id(b"gone")])
    lose_chunks(repository.store, [chunk.id for chunk in kept])

    def restore() -> int:
        if whole:
            return call.status("POST", "/versions/restore", json={"id": old["id"]})
        return call.status("POST", "/versions/restore/d", json={"snapshot": "one"})

    assert restore() == 503

    async def bring(_: object) -> None:
        repository.receive_chunks(kept)

    monkeypatch.setattr(
        call.here.node.member.snapshot_trees, "fetch_contents", bring, raising=False
    )
    assert restore() == 200
    assert call.read("/d/a.txt") == b"first"


@EACH_STORE
def test_a_snapshot_reads_as_it_was(call: NodeClient, old: dict[str, object]) -> None:
    for which in ("snapshot=one&_=1", f"snapshot={old['id']}", f"version={old['root_hash']}"):
        assert call.read(f"/d/a.txt?{which}") == b"first"
        assert call.read(f"/gone.txt?{which}") == b"gone"
        assert call.read(f"/l?{which}") == b"first"
        assert call.json("GET", f"/links/l?{which}")["target"] == "d/a.txt"
        assert call.read(f"/new.txt?{which}") is None
        rows = call.json("GET", f"/files/?depth=-1&sort=size&order=desc&{which}")["items"]
        assert [item["path"] for item in rows] == ["/l", "/d/a.txt", "/gone.txt"]
        rooted = call.json("GET", f"/files?{which}")
        assert [item["name"] for item in rooted["items"]] == ["d", "gone.txt", "l"]
    assert call.read("/d/a.txt") == b"second"


@pytest.mark.usefixtures("old")
def test_snapshot_reads_support_ranges_and_conditions(call: NodeClient) -> None:
    url = "/files/d/a.txt?snapshot=one"
    part = call("GET", url, headers={"Range": "bytes=1-3"})
    assert (part.status_code, part.text) == (206, "irs")
    head = call("HEAD", url)
    assert head.headers["x-aeordb-size"] == "5"
    tag = head.headers["etag"]
    assert call.status("GET", url, headers={"If-None-Match": tag}) == 304
    assert call.status("GET", "/files/d/a.txt", headers={"If-None-Match": tag}) == 200


@EACH_STORE
@pytest.mark.usefixtures("old")
def test_current_root_stays_readable_during_concurrent_writes(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository = call.repository

    def late(*args: Any) -> PastRevision:
        for number in range(3):
            repositories.put(repository, "/d/a.txt", b"%d" % number)
        return PastRevision(*args)

    monkeypatch.setattr(revision, "PastRevision", late)
    root = repository.head.root.hex()
    assert call.read(f"/d/a.txt?version={root}") == b"second"
    assert call.read(f"/d/a.txt?version={root}") is None


@pytest.mark.parametrize(
    "line",
    [
        *(f"{method} /files/a?snapshot=kept" for method in ("PUT", "DELETE", "PATCH")),
        *(f"POST /files/{deed}?snapshot=kept" for deed in ("mkdir", "restore")),
        "POST /sync/conflicts/a?snapshot=kept",
        "PUT /links/x?snapshot=kept",
        "POST /files/copy?version=" + "ab" * 32,
        "GET /files/deleted?snapshot=kept",
        "GET /files/a?fork=apart&snapshot=kept",
        "GET /files/a?snapshot=kept&version=" + "ab" * 32,
    ],
)
def test_snapshot_writes_and_ambiguous_revisions_are_rejected(
    still: NodeClient, line: str
) -> None:
    assert still.status(*line.split(), content=b"{}") == 400


@pytest.mark.parametrize(
    "which", ["snapshot=no", "version=" + "ab" * 32, "version=abcd", "fork=no"]
)
def test_unknown_snapshot_version_or_fork_is_not_found(still: NodeClient, which: str) -> None:
    assert still.read(f"/a?{which}") is still.read(f"?{which}") is None


@pytest.mark.parametrize(
    "name",
    ["", " a", "a/b", "a\nb", ".", "..", "x" * 256, "é" * 128, "ab" * 32, "AB" * 16, "12" * 8],
)
def test_invalid_snapshot_and_fork_names_are_rejected(still: NodeClient, name: str) -> None:
    assert still.status("POST", "/versions/snapshots", json={"name": name}) == 400
    assert still.status("POST", "/versions/forks", json={"name": name}) == 400


@EACH_STORE
def test_snapshot_is_renamed_and_deleted(call: NodeClient, old: dict[str, object]) -> None:
    snapshot(call, "two")
    assert call.status("PATCH", "/versions/snapshots/one", json={"name": "two"}) == 409
    assert call.status("PATCH", "/versions/snapshots/none", json={"name": "x"}) == 404
    renamed = call("PATCH", "/versions/snapshots/one", json={"name": "first"})
    assert renamed.json() == {"renamed": True, "from": "one", "to": "first", "id": old["id"]}
    assert call.read("/gone.txt?snapshot=one") is None
    assert call.read("/gone.txt?snapshot=first") == b"gone"
    deleted = call.json("DELETE", f"/versions/snapshots/{old['id']}")
    assert deleted == {"deleted": True, "id": old["id"], "name": "first"}
    assert call.read("/gone.txt?snapshot=first") is None
    assert call.status("DELETE", "/versions/snapshots/first") == 404
    assert [one["name"] for one in call.json("GET", "/versions/snapshots")["items"]] == ["two"]


@EACH_STORE
def test_full_restore_keeps_the_replaced_tree_in_an_automatic_snapshot(
    call: NodeClient, old: dict[str, object]
) -> None:
    _, key = call.here.make_key()
    snapshot(call, "two")
    restored = call.json("POST", "/versions/restore", json={"name": "one"})
    auto = restored.pop("auto_snapshot")
    assert restored == {"restored": True, "id": old["id"], "name": "one", "changed": 4}
    assert auto.startswith("auto-pre-restore 20")
    assert files(call.repository) == {"/d/a.txt": b"first", "/gone.txt": b"gone"}
    assert call.json("GET", "/links/l")["target"] == "d/a.txt"
    assert call.read(f"/new.txt?snapshot={auto}") == b"new"
    assert call.read(f"/d/a.txt?snapshot={auto}") == b"second"
    kinds = [one["metadata"]["type"] for one in call.json("GET", "/versions/snapshots")["items"]]
    assert kinds == ["manual", "manual", "auto"]
    assert call.here.node.accounts.by_id(key.key_id) == key
    again = call.json("POST", "/versions/restore", json={"id": old["id"]})
    assert (again["changed"], again["auto_snapshot"]) == (0, None)
    back = call("POST", "/versions/restore", json={"name": auto})
    assert back.json()["changed"] == 4
    assert files(call.repository) == {"/d/a.txt": b"second", "/new.txt": b"new"}


@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("snapshots", {"name": "a", "metadata": {"x": "y" * 20_000}}, 400),
        ("snapshots", {"name": 1}, 422),
        ("restore", {"name": "none"}, 404),
        ("restore", {"id": "ab"}, 404),
        ("restore", {"id": 7}, 422),
        ("restore/", {"snapshot": "kept"}, 400),
        ("restore/b", {"snapshot": "kept"}, 404),
        (f"restore{SYSTEM}/x", {"snapshot": "kept"}, 404),
        ("restore/a", {"snapshot": "none"}, 404),
        ("restore/a", {"version": "ab-1"}, 404),
        ("restore/a", {"version": "ab" * 32}, 404),
        ("restore/a", {"version": "nonsense"}, 400),
        ("restore/d", {"at": 1 << 60}, 400),
        ("restore/d", {"at": 5, "version": "1-1"}, 400),
        ("restore/d", {"dry_run": True, "version": "1-1"}, 400),
        ("restore/d", {"at": "monday"}, 422),
    ],
)
def test_invalid_request_changes_nothing(
    still: NodeClient, path: str, body: object, status: int
) -> None:
    assert still.status("POST", f"/versions/{path}", json=body) == status


def test_restore_needs_exactly_one_source(still: NodeClient) -> None:
    for path, body in (
        ("", {"id": "x", "name": "kept"}),
        ("", {}),
        ("/a", {"id": "x", "snapshot": "kept"}),
        ("/a", {"snapshot": "kept", "version": "1-1"}),
        ("/a", {"version": ""}),
        ("/a", {}),
    ):
        reply = still("POST", f"/versions/restore{path}", json=body)
        assert (reply.status_code, "exactly one of" in reply.text) == (400, True), (path, body)


def test_single_file_is_restored_from_a_snapshot(call: NodeClient, old: dict[str, object]) -> None:
    restored = call.json("POST", "/versions/restore/d/a.txt", json={"snapshot": "one"})
    assert restored["auto_snapshot"].startswith("auto-pre-restore ")
    assert (restored["path"], restored["size"]) == ("/d/a.txt", 5)
    assert restored["from_snapshot"] == "one"
    assert call.read("/d/a.txt") == b"first"
    assert call.read("/new.txt") == b"new"
    assert call.read("/gone.txt") is None
    assert call.status("POST", "/versions/restore/gone.txt", json={"id": old["id"]}) == 200
    assert call.read("/gone.txt") == b"gone"
    again = call.json("POST", "/versions/restore/gone.txt", json={"version": old["root_hash"]})
    assert (again["auto_snapshot"], again["from_version"]) == (None, old["root_hash"])


@pytest.mark.usefixtures("old")
def test_version_found_only_in_a_snapshot_can_be_read_and_restored(call: NodeClient) -> None:
    version = call("HEAD", "/files/d/a.txt?snapshot=one").headers["x-aeorsync-version"]
    assert call.read(f"/d/a.txt?version={version}") == b"first"
    assert call.read(f"/gone.txt?version={version}") is None
    restored = call.json("POST", "/versions/restore/d/a.txt", json={"version": version})
    assert (restored["from_snapshot"], restored["from_version"]) == ("one", version)
    assert call.read("/d/a.txt") == b"first"


@pytest.mark.usefixtures("old")
def test_restore_recreates_parents_and_replaces_a_folder_but_no_parent_file(
    call: NodeClient,
) -> None:
    call("DELETE", "/files/d?recursive=true")
    call("POST", "/versions/restore/d/a.txt", json={"snapshot": "one"})
    assert call.read("/d/a.txt") == b"first"
    put(call, "/gone.txt/inside", b"x")
    call("POST", "/versions/restore/gone.txt", json={"snapshot": "one"})
    assert call.read("/gone.txt") == b"gone"
    call("DELETE", "/files/d?recursive=true")
    put(call, "/d", b"a file now")
    answer = call("POST", "/versions/restore/d/a.txt", json={"snapshot": "one"})
    assert answer.status_code == 409
    assert call.read("/d") == b"a file now"


def test_restore_brings_back_a_conflict(call: NodeClient) -> None:
    create_conflict(call)
    snapshot(call, "torn")
    call("POST", "/sync/dismiss/a")
    put(call, "/a", b"later")
    call("POST", "/versions/restore", json={"name": "torn"})
    found = [call("GET", one["href"]).text for one in get_conflict(call)["versions"]]
    assert sorted(found) == ["loser", "winner"]


@pytest.mark.parametrize(("path", "by"), [("", "name"), ("/a", "snapshot")])
def test_restoring_a_conflict_needs_no_content_for_its_deleted_side(
    call: NodeClient, path: str, by: str
) -> None:
    put(call, "/a", b"deleted")
    seen = call("HEAD", "/files/a").headers["etag"]
    call("DELETE", "/files/a")
    put(call, "/a", b"edited", base=seen)
    snapshot(call, "torn")
    put(call, "/a", b"later")
    advance_clock(call, 2 * 86_400)
    call.here.node.files.collector.run(deleted=True)
    call.json("POST", f"/versions/restore{path}", json={by: "torn"})
    assert call.read("/a") == b"edited"
    assert call.json("GET", "/sync/conflicts/a")["conflict_type"] == "ModifyDelete"


@EACH_STORE
def test_history_of_a_path_lists_its_changes_across_snapshots(call: NodeClient) -> None:
    assert call.status("GET", "/versions/history/a") == 404
    put(call, "/other", b"1")
    snapshot(call, "empty")
    put(call, "/a", b"1")
    one = snapshot(call, "one")
    snapshot(call, "same")
    put(call, "/a", b"22")
    two = snapshot(call, "two")
    call("DELETE", "/files/a")
    end = call.json("GET", "/versions/history/a")["history"][0]
    assert (end["snapshot"], end["change_type"], "version" in end) == ("HEAD", "deleted", False)
    snapshot(call, "none")
    put(call, "/a", b"333")
    found = call.json("GET", "/versions/history/a")
    rows = [(row["snapshot"], row["change_type"], row.get("size")) for row in found["history"]]
    assert found["path"] == "a"
    before = [("none", "deleted", None), ("two", "modified", 2), ("one", "added", 1)]
    assert rows == [("HEAD", "added", 3), *before]
    assert [row["id"] for row in found["history"]][2:] == [two["id"], one["id"]]
    old = found["history"][3]
    assert call.read(f"/a?version={old['version']}") == b"1"
    assert old["timestamp"] == one["created_at"]
    few = call.json("GET", "/versions/history/a?limit=2")["history"]
    assert few == found["history"][:2]
    assert call.status("GET", "/versions/history/a?limit=0") == 400


def test_file_rewritten_with_the_same_content_gets_its_own_history_row(call: NodeClient) -> None:
    put(call, "/a", b"1", mtime="5")
    snapshot(call, "one")
    put(call, "/a", b"2", mtime="5")
    put(call, "/a", b"1", mtime="5")
    now = call("HEAD", "/files/a").headers["x-aeorsync-version"]
    first, *others = call.json("GET", "/versions/history/a")["history"]
    assert (first["snapshot"], first["version"], len(others)) == ("HEAD", now, 1)
