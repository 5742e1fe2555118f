"""The preview of a restore to a time says what the restore will do, and when it is too early."""

from typing import Any

from aeorsync.core.hashing import chunk_id
from tests.api.api_requests import advance_clock, put
from tests.storage.stores import lose_chunks
from tests.support.api.nodes import NodeClient

URL = "/versions/restore/d"


def preview(call: NodeClient, at: int, url: str = URL, **more: object) -> dict[str, Any]:
    body = {"at": at, "dry_run": True, "check_content": True, **more}
    return call.json("POST", url, json=body)


def rewritten(call: NodeClient) -> int:
    """Write two files and replace them; return a time in between."""
    for name in "ab":
        put(call, f"/d/{name}", f"good {name}".encode())
    good = advance_clock(call, 10)
    advance_clock(call, 10)
    for name in ("a", "b", "new"):
        put(call, f"/d/{name}", b"bad")
    advance_clock(call, 10)
    return good


def test_preview_does_not_promise_files_whose_content_is_gone(call: NodeClient) -> None:
    good = rewritten(call)
    lose_chunks(call.repository.store, [chunk_id(b"good a")])
    looked = preview(call, good)
    assert [one["path"] for one in looked["changes"]] == ["/d/b", "/d/new"]
    assert (looked["unknown"], looked["content_checked"]) == (["/d/a"], True)
    done = call.json("POST", URL, json={"at": good})
    assert all(done[name] == looked[name] for name in ("changed", "changes", "unknown", "stays"))
    assert preview(call, good)["changed"] == 0


def test_preview_promises_no_deletion_when_no_file_can_come_back(call: NodeClient) -> None:
    good = rewritten(call)
    lose_chunks(call.repository.store, [chunk_id(b"good a"), chunk_id(b"good b")])
    looked = preview(call, good)
    assert (looked["changed"], looked["unknown"]) == (0, ["/d/a", "/d/b"])
    assert call.status("POST", URL, json={"at": good}) == 503


def test_limit_sets_the_page_of_a_preview_and_is_refused_without_dry_run(call: NodeClient) -> None:
    good = rewritten(call)
    assert preview(call, good, limit=2)["next"] == "/d/b"
    for wrong in ({"limit": 2}, {"check_content": True}):
        assert call.status("POST", URL, json={"at": good, **wrong}) == 400
    assert call.read("/d/a") == b"bad"


def test_a_time_before_the_first_file_gets_the_end_of_the_first_upload(call: NodeClient) -> None:
    call("POST", "/files/mkdir", json={"path": "/d"})
    empty = advance_clock(call, 10)
    advance_clock(call, 10)
    put(call, "/d/first", b"first")
    advance_clock(call, 5)
    good = rewritten(call)
    for url in (URL, "/versions/restore/"):
        earliest = preview(call, empty, url)["earliest"]
        assert preview(call, earliest, url)["changes"] == preview(call, good, url)["changes"]
        assert "earliest" not in preview(call, earliest, url)


def test_a_time_at_which_all_files_were_deleted_is_not_too_early(call: NodeClient) -> None:
    put(call, "/d/a", b"a")
    advance_clock(call, 10)
    call("DELETE", "/files/d/a")
    emptied = advance_clock(call, 10)
    advance_clock(call, 10)
    put(call, "/d/a", b"again")
    advance_clock(call, 10)
    assert "earliest" not in preview(call, emptied)
