"""The trash, versions and timeline of an item follow its moves, and reveal nothing new."""

from typing import Any

import pytest

from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from tests.support.api.bindings import NONE, WRITE, Holder, delete, move, now, put
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put_many


def trash(call: NodeClient, path: str = "/", **fields: Any) -> list[str]:
    url = f"/files/deleted?skip_moved=true&path={path}"
    listed = sorted(item["path"] for item in call.json("GET", url, **fields)["items"])
    paged = []
    after = ""
    while after is not None:
        page = call.json("GET", f"{url}&limit=1&after={after}", **fields)
        paged += [item["path"] for item in page["items"]]
        after = page.get("next")
    assert sorted(paged) == listed
    return listed


def undelete(call: NodeClient, path: str, **fields: Any) -> int:
    return call.status("POST", "/files/restore", json={"path": path, "recursive": True}, **fields)


def read(call: NodeClient, path: str, **fields: Any) -> str | None:
    reply = call("GET", f"/files{path}", **fields)
    return reply.text if reply.is_success else None


def versions(call: NodeClient, path: str, **fields: Any) -> list[str | None]:
    kept = call("GET", f"/versions/history{path}", **fields).json().get("kept", [])
    return [read(call, f"{path}?version={past['version']}", **fields) for past in kept]


def save(call: NodeClient, path: str, *texts: str) -> None:
    for text in texts:
        put(call, path, text=text)
        now(call)


@pytest.mark.parametrize("names", ["b", "bc", "ba", "bab", "bcb"])
def test_the_trash_moves_with_its_folder(call, names):
    save(call, "/a/receipt", "draft", "final")
    put(call, "/a/letter", "/a/sub/note")
    delete(call, "/a/receipt")
    delete(call, "/a/sub")
    top = "/a"
    for name in names:
        now(call)
        move(call, top, f"/{name}")
        top = f"/{name}"
    assert trash(call) == trash(call, top) == [f"{top}/receipt", f"{top}/sub", f"{top}/sub/note"]
    assert versions(call, f"{top}/receipt") == ["final", "draft"]
    assert undelete(call, f"{top}/receipt") == undelete(call, f"{top}/sub") == 200
    assert (read(call, f"{top}/receipt"), read(call, f"{top}/sub/note")) == (
        "final",
        "/a/sub/note",
    )
    move(call, top, "/last")
    assert trash(call) == []
    assert "draft" in versions(call, "/last/receipt")


def test_each_archived_folder_keeps_its_own_trash(call):
    for year in ("2025", "2026"):
        put(call, "/inbox/kept", "/inbox/sub/scan", text=year)
        now(call)
        delete(call, "/inbox/sub")
        move(call, "/inbox", f"/{year}")
        now(call)
    put(call, "/inbox/new")
    assert trash(call, "/inbox") == []
    assert undelete(call, "/inbox") == 409
    assert "/2026/sub" in call("POST", "/files/restore", json={"path": "/inbox/sub"}).text
    for year in ("2025", "2026"):
        assert trash(call, f"/{year}") == [f"/{year}/sub", f"/{year}/sub/scan"]
        assert undelete(call, f"/{year}/sub") == 200
        assert read(call, f"/{year}/sub/scan") == year


def test_swapped_folders_swap_their_trash(call):
    put(call, "/a/x", "/b/x", "/a/only")
    for path in ("/a/x", "/b/x", "/a/only"):
        delete(call, path)
    for source, target in (("/a", "/c"), ("/b", "/a"), ("/c", "/b")):
        now(call)
        move(call, source, target)
    assert trash(call) == ["/a/x", "/b/only", "/b/x"]
    assert undelete(call, "/a/x") == undelete(call, "/b/x") == 200
    assert (read(call, "/a/x"), read(call, "/b/x")) == ("/b/x", "/a/x")


def test_a_file_can_be_restored_at_its_old_path_while_that_folder_is_vacant(call):
    put(call, "/a/x")
    delete(call, "/a/x")
    move(call, "/a", "/b")
    assert "/a/x" in call("POST", "/system/purges", json={"path": "/b/x"}).text
    assert (undelete(call, "/a/x"), read(call, "/a/x")) == (200, "/a/x")


def test_an_archived_folder_returns_to_its_own_past(call):
    put(call, "/inbox/edited", "/inbox/deleted", "/2026/earlier")
    delete(call, "/2026")
    then = now(call)
    delete(call, "/inbox/deleted")
    save(call, "/inbox/edited", "edit")
    move(call, "/inbox", "/2026")
    now(call)
    put(call, "/inbox/next")
    call.json("POST", "/versions/restore/2026", json={"at": then})
    texts = [read(call, f"/2026/{name}") for name in ("edited", "deleted", "next")]
    assert texts == ["/inbox/edited", "/inbox/deleted", None]


def test_the_versions_of_a_recreated_file_move_with_its_folder(call):
    save(call, "/a/x", "first")
    delete(call, "/a/x")
    now(call)
    save(call, "/a/x", "second")
    move(call, "/a", "/b")
    assert (versions(call, "/b/x"), trash(call)) == (["first"], [])


@pytest.mark.parametrize("current", ["/logs/now", "/elsewhere/now"])
def test_a_rotated_file_keeps_its_past(call, current):
    put(call, current, text="first")
    then = now(call)
    save(call, current, "second")
    move(call, current, "/logs/old")
    now(call)
    save(call, current, "other")
    move(call, "/logs/old", "/logs/older")
    move(call, current, "/logs/old")
    assert versions(call, "/logs/older") == ["first"]
    call.json("POST", "/versions/restore/logs/older", json={"at": then})
    assert read(call, "/logs/older") == "first"


@pytest.mark.parametrize("names", ["b", "bc", "ba"])
def test_a_guest_keeps_exactly_the_past_of_a_renamed_share(call, names):
    put(call, "/a/secret-early", "/a/receipt", "/a/hr/secret-pay")
    delete(call, "/a/secret-early")
    save(call, "/a/plan", "secret draft", "first")
    early = now(call)
    guest = {"headers": Holder(call, {"/a/hr": NONE, "/a": WRITE}, ["/a"]).headers}
    put(call, "/b/secret-neighbor", "/b/plan", text="secret")
    then = now(call)
    for path in ("/b", "/a/receipt", "/a/hr/secret-pay"):
        delete(call, path)
    save(call, "/a/plan", "second")
    top = "/a"
    for name in names:
        move(call, top, f"/{name}")
        now(call)
        put(call, f"{top}/secret-successor", f"{top}/plan", text="secret")
        delete(call, top)
        now(call)
        top = f"/{name}"
    assert trash(call, **guest) == [f"{top}/receipt"]
    assert set(versions(call, f"{top}/plan", **guest)) - {"second"} == {"first"}
    for folder in (top, "/"):
        timeline = call("GET", f"/versions/timeline{folder}?details=true", **guest).text
        assert ("receipt" in timeline, "secret" in timeline) == (True, False)
    assert undelete(call, f"{top}/secret-early", **guest) == 404
    assert undelete(call, f"{top}/hr/secret-pay", **guest) == 404
    url = f"/versions/restore{top}"
    assert call.status("POST", url, json={"at": early}, **guest) == 404
    preview = call("POST", url, json={"at": then, "dry_run": True}, **guest)
    assert "secret" not in preview.text
    assert [
        read(call, f"{change['was_at'] or change['path']}?version={change['version']}", **guest)
        for change in preview.json()["changes"]
    ] == ["first", "/a/receipt"]
    call.json("POST", url, json={"at": then}, **guest)
    assert read(call, f"{top}/plan", **guest) == "first"
    assert read(call, f"{top}/receipt", **guest) == "/a/receipt"


def test_a_folder_that_is_moved_into_a_share_brings_no_past_along(call):
    put(call, "/shared/x", "/mine/secret")
    guest = {"headers": Holder(call, {"/shared": WRITE}, ["/shared"]).headers}
    save(call, "/mine/plan", "secret")
    then = now(call)
    save(call, "/mine/plan", "clean")
    delete(call, "/mine/secret")
    move(call, "/mine", "/shared/new")
    assert trash(call) == ["/shared/new/secret"]
    assert trash(call, **guest) == versions(call, "/shared/new/secret", **guest) == []
    assert undelete(call, "/shared/new/secret", **guest) == 404
    assert "mine" not in call("GET", "/versions/timeline/shared/new?details=true", **guest).text
    reply = call("POST", "/versions/restore/shared/new", json={"at": then}, **guest)
    assert "secret" not in reply.text
    assert read(call, "/shared/new/plan") is None  # to the guest, it came later


def test_the_timeline_of_a_folder_continues_before_its_rename(call):
    save(call, "/a/plan", "first", "second")
    move(call, "/a", "/b")
    now(call)
    put(call, "/a/other")
    entries = call.json("GET", "/versions/timeline/b")["entries"]
    actions = ("added", "changed", "renamed", "deleted")
    assert [sum(entry[action] for entry in entries) for action in actions] == [1, 1, 1, 0]


@pytest.mark.parametrize("names", ["b", "bc", "ba"])
def test_a_guest_sees_the_rename_of_a_share_as_no_deletion(call, names):
    put(call, "/a/x", "/a/y")
    now(call)
    guest = {"headers": Holder(call, {"/a": WRITE}, ["/a"]).headers}
    for source, target in zip(f"a{names}", names, strict=False):
        now(call)
        move(call, f"/{source}", f"/{target}")
    for folder in (names[-1], ""):
        entries = call.json("GET", f"/versions/timeline/{folder}", **guest)["entries"]
        actions = ("added", "changed", "renamed", "deleted")
        assert {action for entry in entries for action in actions if entry[action]} == {"renamed"}


def test_the_trash_skips_the_files_of_a_large_move(call, monkeypatch):
    put_many(call.repository, [f"/cy/photos/{number}" for number in range(3000)])
    put(call, "/cy/tax")
    member = {"headers": Holder(call, {"/cy": WRITE}, ["/cy"]).headers}
    now(call)
    delete(call, "/cy/tax")
    move(call, "/cy/photos", "/cy/pictures")
    assert trash(call, **member) == ["/cy/tax"]
    looked_up = set()
    move_of = Whereabouts.move_of

    def count(self, path, tombstone):
        looked_up.add(path)
        return move_of(self, path, tombstone)

    monkeypatch.setattr(Whereabouts, "move_of", count)
    assert trash(call, **member) == ["/cy/tax"]
    assert len(looked_up) < 1000


def test_a_file_that_was_renamed_and_edited_at_once_is_restored_and_not_deleted(call):
    put(call, "/draft", text="first")
    then = now(call)
    base = call("HEAD", "/files/draft").headers["etag"]
    commit = {
        "files": [{"path": "/final"}],
        "deletes": [{"path": "/draft", "base": base}],
        "origins": [{"path": "/final", "source": "/draft", "base": base}],
    }
    call.json("POST", "/blobs/commit", json=commit)
    call.json("POST", "/versions/restore/final", json={"at": then})
    assert read(call, "/final") == "first"


def test_a_restored_share_shows_nothing_of_the_folder_that_had_its_name_meanwhile(call):
    put(call, "/top/a/plan")
    guest = {"headers": Holder(call, {"/top/a": WRITE}, ["/top/a"]).headers}
    then = now(call)
    move(call, "/top/a", "/top/archived")
    now(call)
    put(call, "/top/a/plan", "/top/a/other", text="secret")
    now(call)
    call.json("POST", "/versions/restore/top", json={"at": then})
    assert read(call, "/top/a/plan", **guest) == "/top/a/plan"
    assert "secret" not in versions(call, "/top/a/plan", **guest)
    assert trash(call, **guest) == versions(call, "/top/a/other", **guest) == []


@pytest.mark.parametrize("restored", ["/top", "/top/in"])
def test_an_undone_restore_shows_a_guest_nothing_of_the_archive(call, restored):
    put(call, "/top/in/plan", "/top/in/secret", text="secret")
    before = now(call)
    move(call, "/top/in", "/top/old")
    now(call)
    put(call, "/top/in/plan")
    guest = {"headers": Holder(call, {"/top/in": WRITE}, ["/top/in"]).headers}
    for moment in (before, now(call)):
        call.json("POST", f"/versions/restore{restored}", json={"at": moment})
        now(call)
    assert read(call, "/top/in/plan", **guest) == "/top/in/plan"
    assert "secret" not in versions(call, "/top/in/plan", **guest)
    assert trash(call, **guest) == versions(call, "/top/in/secret", **guest) == []
    assert "secret" not in call("GET", "/versions/timeline/top/in?details=true", **guest).text
    assert undelete(call, "/top/in/secret", **guest) == 404
    delete(call, "/top/in/plan")
    assert trash(call, **guest) == ["/top/in/plan"]


@pytest.mark.parametrize("deleted", ["/top", "/top/in"])
def test_a_deleted_folder_returns_without_the_files_that_were_moved_away(call, deleted):
    put(call, "/top/in/archived")
    move(call, "/top/in", "/old")
    now(call)
    put(call, "/top/in/new")
    delete(call, deleted)
    assert undelete(call, deleted) == 200
    assert (read(call, "/top/in/new"), read(call, "/top/in/archived")) == ("/top/in/new", None)


@pytest.mark.parametrize("name", ["file", "sub", "sub/file", "sub/deleted"])
def test_an_archived_entry_is_not_restored_into_the_new_folder(call, name):
    put(call, "/in/file", "/in/sub/file", "/in/sub/deleted")
    delete(call, "/in/sub/deleted")
    move(call, "/in", "/old")
    now(call)
    put(call, "/in/new")
    reply = call("POST", "/files/restore", json={"path": f"/in/{name}", "recursive": True})
    assert f"/old/{name}" in reply.text
    assert read(call, f"/in/{name}") is None
