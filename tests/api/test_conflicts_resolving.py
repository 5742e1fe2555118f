"""One conflict is settled in one step, whatever is to become of its versions."""

from typing import Any

import httpx
import pytest

from aeorsync.core.auth.api_keys import KeyRule
from tests.api.conftest import Browser
from tests.support.repositories import put


def conflict(call: Browser, path: str = "/a", *texts: bytes) -> None:
    """Versions of which none had seen another; the last one wins."""
    for text in texts or (b"loser", b"winner"):
        put(call.here.node.repository, path, text, base=())


def conflicts(call: Browser) -> list[str]:
    return [one["path"] for one in call("GET", "/sync/conflicts").json()["items"]]


def read(call: Browser, path: str) -> bytes:
    return call("GET", f"/files{path}").content


def test_keeping_both_saves_what_does_not_stay_beside_the_path(call: Browser) -> None:
    conflict(call, "/d/a")
    told = call("POST", "/sync/conflicts/d/a", json={"keep_both": "b"}).json()
    [copy] = told["copies"]
    assert (told["resolved"], copy["path"]) == (True, "/d/b")
    assert (read(call, "/d/a"), read(call, "/d/b")) == (b"winner", b"loser")
    assert call("HEAD", f"/files/d/b?version={copy['version']}").status_code == 200
    assert conflicts(call) == []


def test_another_than_the_winner_may_stay_where_both_are_kept(call: Browser) -> None:
    conflict(call)
    asked = {"keep_both": "b", "pick": "loser"}
    assert call("POST", "/sync/conflicts/a", json=asked).json()["pick"] == "loser"
    assert (read(call, "/a"), read(call, "/b")) == (b"loser", b"winner")


def test_a_request_to_keep_both_that_is_repeated_makes_one_copy(call: Browser) -> None:
    conflict(call)
    body: dict[str, Any] = {"json": {"keep_both": "b"}, "headers": {"Idempotency-Key": "once"}}
    first, second = (call("POST", "/sync/conflicts/a", **body) for _ in range(2))
    assert first.json() == second.json()
    assert call("GET", "/files/").json()["total"] == 2


def test_an_empty_wish_to_give_up_keeps_older_servers_from_picking_the_winner(
    call: Browser,
) -> None:
    conflict(call)
    assert call("POST", "/sync/conflicts/a", json={"give_up": ""}).status_code == 404
    assert conflicts(call) == ["/a"]
    settled = call("POST", "/sync/conflicts/a", json={"keep_both": "b", "give_up": ""}).json()
    assert settled["resolved"]
    asked = {"undo": settled["version"], "give_up": ""}
    assert call("POST", "/sync/conflicts/a", json=asked).status_code == 200
    assert conflicts(call) == ["/a"]


@pytest.mark.parametrize(
    ("asked", "status"),
    [
        ({"keep_both": "taken"}, 409),
        ({"keep_both": "x/y"}, 400),
        ({"keep_both": "b", "give_up": "1-1"}, 400),
        ({"keep_both": "b", "pick": "1-1"}, 404),
        ({"keep_both": 5}, 422),
    ],
)
def test_both_cannot_be_kept_so_and_nothing_changes(
    call: Browser, asked: dict[str, Any], status: int
) -> None:
    put(call.here.node.repository, "/taken", b"taken")
    conflict(call)
    root = call.here.node.repository.head.root
    assert call("POST", "/sync/conflicts/a", json=asked).status_code == status
    assert call.here.node.repository.head.root == root


def test_a_key_that_may_not_create_beside_the_path_may_only_pick(call: Browser) -> None:
    conflict(call, "/d/a")
    token, _ = call.here.make_key(rules=(KeyRule("/d/a", "-ru-----"),))
    reply = call("POST", "/sync/conflicts/d/a", json={"keep_both": "b"}, token=token)
    assert (reply.status_code, conflicts(call)) == (404, ["/d/a"])
    assert "/d/b cannot be made with this key" in reply.json()["error"]
    assert call("POST", "/sync/conflicts/d/a", token=token).status_code == 200


def test_a_key_that_may_not_read_a_path_cannot_read_it_from_a_copy(call: Browser) -> None:
    conflict(call, "/d/a")
    rules = (KeyRule("/d/a", "c-u-----"), KeyRule("/d/**", "crudl---"))
    token, _ = call.here.make_key(rules=rules)
    reply = call("POST", "/sync/conflicts/d/a", json={"keep_both": "b"}, token=token)
    assert (reply.status_code, conflicts(call)) == (404, ["/d/a"])


def test_both_are_kept_at_many_paths_each_for_itself(call: Browser) -> None:
    for path in ("/d/a.txt", "/d/b.txt", "/e"):
        conflict(call, path)
    told = call("POST", "/sync/conflicts", json={"pick": "both", "prefix": "/d"}).json()["items"]
    copies = [copy["path"] for one in told for copy in one["copies"]]
    assert [one["resolved"] for one in told] == [True, True]
    assert [path[:15] for path in copies] == ["/d/a (conflict ", "/d/b (conflict "]
    assert {read(call, path) for path in copies} == {b"loser"}
    assert conflicts(call) == ["/e"]


# Undoing


def versions(call: Browser, path: str = "/a") -> list[dict[str, Any]]:
    """What is told of the versions of a conflict, but what only names them."""
    told = call("GET", f"/sync/conflicts{path}").json()
    named = {"id", "etag", "href"}
    return [{key: one[key] for key in one.keys() - named} for one in told["versions"]]


@pytest.mark.parametrize(
    "asked",
    [
        {"pick": "winner"},
        {"pick": "loser"},
        {"keep_both": "b"},
        {"keep_both": "b", "pick": "loser"},
    ],
)
def test_the_answer_names_what_undoes_it(call: Browser, asked: dict[str, str]) -> None:
    conflict(call)
    before, meta = versions(call), call("GET", "/sync/conflicts/a").json()
    settled = call("POST", "/sync/conflicts/a", json=asked).json()
    reply = call("POST", "/sync/conflicts/a", json={"undo": settled["version"]})
    assert reply.status_code == 200, reply.text
    told = reply.json()
    assert (told["resolved"], told["copies"], told["kept"]) == (False, [], [])
    after = call("GET", "/sync/conflicts/a").json()
    assert versions(call) == before
    assert told["version"] == after["versions"][0]["id"]
    for field in ("conflict_type", "created_at", "winner", "loser", "base"):
        assert after[field] == meta[field]
    assert [read(call, one["href"].removeprefix("/files")) for one in after["versions"]] == [
        b"winner",
        b"loser",
    ]
    assert call("GET", "/files/").json()["total"] == 1


def test_what_was_combined_comes_apart_and_is_kept(call: Browser) -> None:
    conflict(call)
    call("PUT", "/files/a", content=b"combined")
    settled = call("GET", "/versions/history/a").json()["history"][0]["version"]
    told = call("POST", "/sync/conflicts/a", json={"undo": settled}).json()
    assert [one["size"] for one in told["kept"]] == [len(b"combined")]
    assert read(call, f"/a?version={told['kept'][0]['version']}") == b"combined"


def test_nothing_is_undone_over_what_somebody_wrote_since(call: Browser) -> None:
    conflict(call)
    settled = call("POST", "/sync/conflicts/a").json()["version"]
    call("PUT", "/files/a", content=b"since")
    reply = call("POST", "/sync/conflicts/a", json={"undo": settled})
    assert (reply.status_code, read(call, "/a")) == (409, b"since")


@pytest.mark.parametrize(
    ("asked", "status"),
    [
        ({"undo": "1-1"}, 404),
        ({"undo": ""}, 404),
        ({"undo": "1-1", "pick": "winner"}, 400),
        ({"undo": "1-1", "keep_both": ""}, 400),
        ({"undo": 1}, 422),
    ],
)
def test_what_never_settled_anything_cannot_be_undone(
    call: Browser, asked: dict[str, Any], status: int
) -> None:
    conflict(call)
    assert call("POST", "/sync/conflicts/a", json=asked).status_code == status


def test_whoever_may_resolve_may_undo_and_nobody_else(call: Browser) -> None:
    conflict(call, "/d/a")
    settled = call("POST", "/sync/conflicts/d/a").json()["version"]

    def undo(rule: KeyRule) -> httpx.Response:
        token, _ = call.here.make_key(rules=(rule,))
        return call("POST", "/sync/conflicts/d/a", json={"undo": settled}, token=token)

    denied = undo(KeyRule("/d/**", "cr-dl---"))
    missing = call("POST", "/sync/conflicts/d/b", json={"undo": settled})
    assert (denied.status_code, missing.status_code) == (404, 404)
    assert denied.json()["error"] == missing.json()["error"].replace("/d/b", "/d/a")
    assert undo(KeyRule("/d/a", "-ru-----")).status_code == 200
    assert conflicts(call) == ["/d/a"]


def test_who_read_what_settled_a_conflict_is_not_told_that_it_is_still_there(
    call: Browser,
) -> None:
    conflict(call)
    call.here.node.wall.now += 60_000  # type: ignore[attr-defined]
    settled = call("POST", "/sync/conflicts/a", json={"pick": "loser"}).json()["version"]
    seen = call("HEAD", "/files/a").headers["last-modified"]
    call("POST", "/sync/conflicts/a", json={"undo": settled})
    assert call("GET", "/files/a", headers={"If-Modified-Since": seen}).content == b"winner"
    refused = call("PUT", "/files/a", content=b"x", headers={"If-Unmodified-Since": seen})
    assert refused.status_code == 412


def test_many_are_undone_each_for_itself(call: Browser) -> None:
    for path in ("/a", "/b", "/c"):
        conflict(call, path)
    told = call("POST", "/sync/conflicts", json={"pick": "both", "prefix": "/"}).json()["items"]
    settled = {one["path"]: one["version"] for one in told} | {"/none": "1-1"}
    call("PUT", "/files/b", content=b"since")
    told = call("POST", "/sync/conflicts", json={"undo": settled}).json()["items"]
    codes = {one["path"]: one["code"] for one in told}
    assert codes == {"/a": None, "/b": "ALREADY_EXISTS", "/c": None, "/none": "NOT_FOUND"}
    assert conflicts(call) == ["/a", "/c"]
    both = {"undo": settled, "pick": "winner"}
    assert call("POST", "/sync/conflicts", json=both).status_code == 400
    assert call("POST", "/sync/conflicts", json={"prefix": "/"}).status_code == 422
