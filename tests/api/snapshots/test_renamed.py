"""History, the trash and events show a rename as a rename."""

from typing import Any

from aeorsync.node.storage.changes import moves
from tests.api.streams import ServedNode
from tests.support.api.nodes import NodeClient
from tests.support.api.versions import move, read_earlier_versions, write
from tests.support.storage.repositories import put_many

EVENTS = "/system/events"


def trash(call: NodeClient, **fields: Any) -> dict[str, str | None]:
    items = call.json("GET", "/files/deleted?path=/", **fields)["items"]
    return {item["path"]: item.get("moved_to") for item in items}


def test_history_continues_under_earlier_names_of_a_file_and_its_directory(
    call: NodeClient,
) -> None:
    write(call, "/d/untitled", b"1", b"2")
    move(call, "/d/untitled", "/d/plan")
    write(call, "/d/plan", b"3")
    move(call, "/d", "/e")
    write(call, "/e/plan", b"4")
    write(call, "/d/untitled", b"another file", b"edited")
    assert read_earlier_versions(call, "/e/plan") == [b"3", b"2", b"1"]
    history = call.json("GET", "/versions/history/e/plan")
    assert [one["path"] for one in history["earlier_paths"]] == ["/d/plan", "/d/untitled"]
    first = {"version": history["kept"][-1]["version"]}
    call.json("POST", "/versions/restore/e/plan", json=first)
    assert call("GET", "/files/e/plan").content == b"1"


def test_a_new_file_under_an_old_name_inherits_no_earlier_names(call: NodeClient) -> None:
    write(call, "/a", b"1", b"2")
    move(call, "/a", "/b")
    call("DELETE", "/files/b")
    write(call, "/b", b"new")
    assert b"1" not in read_earlier_versions(call, "/b")


def test_history_stops_at_an_earlier_name_that_the_key_may_not_read(call: NodeClient) -> None:
    write(call, "/secret/draft", b"with salaries", b"without")
    move(call, "/secret/draft", "/open/report")
    version = call.json("GET", "/versions/history/open/report")["kept"][0]["version"]
    key = call.here.key(("/open/**", "crudl---"))
    assert "secret" not in call("GET", "/versions/history/open/report", token=key).text
    assert read_earlier_versions(call, "/open/report", key) == []
    assert call.status("GET", f"/files/open/report?version={version}", token=key) == 404
    restoring = {"json": {"version": version}, "token": key}
    assert call.status("POST", "/versions/restore/open/report", **restoring) in {403, 404}


def test_trash_distinguishes_moves_from_deletions(call: NodeClient) -> None:
    for name in ("kept", "deleted"):
        write(call, f"/d/{name}", b"x")
    call("DELETE", "/files/d/deleted")
    move(call, "/d", "/e")
    assert trash(call) == {"/d": "/e", "/d/kept": "/e/kept", "/e/deleted": None}
    assert call.json("GET", "/versions/history/d/kept")["moved_to"] == "/e/kept"
    move(call, "/e", "/d")
    call("DELETE", "/files/d/kept")
    move(call, "/d", "/e")
    assert trash(call)["/e/kept"] is None


def test_a_move_to_a_hidden_path_looks_like_a_deletion(call: NodeClient) -> None:
    write(call, "/open/a", b"x")
    move(call, "/open/a", "/secret/a")
    key = call.here.key(("/open/**", "crudl---"))
    assert trash(call, token=key) == {"/open/a": None}
    assert "secret" not in call("GET", "/versions/history/open/a", token=key).text


async def test_move_event_includes_the_new_path_only_if_it_is_readable(there: ServedNode) -> None:
    repository = there.repository
    put_many(repository, ["/open/a"])
    repository.commit(lambda draft: moves.move(draft, "/open/a", "/secret/a")).result(30)
    key = there.here.key(("/open/**", "-r--l---"))
    for token, wanted in ((None, "/secret/a"), (key, None)):
        async with there.listen(f"{EVENTS}?events=entries_deleted&last=1", token=token) as stream:
            while (event := await stream.event()).kind != "entries_deleted":
                pass
            assert event.data["payload"]["entries"][0].get("moved_to") == wanted
