"""`POST /query` answered once: what matches, in which order, page by page."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest

from aeorsync.api.queries import queries
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.storage.tree.views import View
from tests.api.conftest import Browser

FILES = {
    "/a.txt": 5,
    "/d/B.jpg": 30,
    "/d/c.txt": 5,
    "/d/e/f.txt": 100,
    "/d/e/g.json": 7,
    "/d!/h.txt": 1,
}


def fill(call: Browser, sizes: dict[str, int]) -> None:
    for at, (path, size) in enumerate(sizes.items()):
        headers = {"X-AeorSync-Mtime": str(1000 + at)}
        reply = call("PUT", f"/files{path}", content=b"x" * size, headers=headers)
        assert reply.status_code == 201


def ask(call: Browser, token: str | None = None, **asked: object) -> Any:
    reply = call("POST", "/query", json=asked, token=token)
    assert reply.status_code == 200, reply.text
    return reply.json()


def found(call: Browser, token: str | None = None, **asked: object) -> list[str]:
    return [item["path"] for item in ask(call, token, **asked)["items"]]


def test_all_that_is_said_has_to_be_true(call: Browser) -> None:
    fill(call, FILES)
    call("PUT", "/links/d/l", json={"target": "c.txt"})
    assert found(call, glob="/d*") == ["/d", "/d!"]
    assert set(found(call)) == {*FILES, "/d", "/d/e", "/d/l", "/d!"}
    assert found(call, path="/d/e") == ["/d/e/f.txt", "/d/e/g.json"]
    assert found(call, glob="*.txt", path="d") == ["/d/c.txt", "/d/e/f.txt"]
    assert found(call, glob="/d/*.txt") == ["/d/c.txt"]
    assert found(call, type="folder") == ["/d", "/d/e", "/d!"]
    assert found(call, type="symlink") == ["/d/l"]
    assert found(call, type="IMAGE/*") == ["/d/B.jpg"]
    assert found(call, type="file", size={"min": 7, "max": 30}) == ["/d/B.jpg", "/d/e/g.json"]
    assert found(call, size={"max": 5}) == ["/a.txt", "/d/c.txt", "/d!/h.txt"]
    assert found(call, mtime={"min": 1001, "max": 1003}, type="text/*") == [
        "/d/c.txt",
        "/d/e/f.txt",
    ]


def test_times_of_the_server_can_be_asked_for_as_it_tells_them(call: Browser) -> None:
    fill(call, FILES)
    items = ask(call, type="file")["items"]
    for fact in ("created_at", "updated_at"):
        one = items[2][fact]
        assert found(call, **{fact: {"min": one, "max": one}}, type="file") == [
            item["path"] for item in items if item[fact] == one
        ]


def test_an_entry_looks_as_in_a_listing(call: Browser) -> None:
    fill(call, FILES)
    assert ask(call, path="/d/e")["items"] == call("GET", "/files/d/e").json()["items"]


@pytest.mark.parametrize("sort", ["name", "size", "mtime", "created_at", "updated_at"])
@pytest.mark.parametrize("order", ["asc", "desc"])
@pytest.mark.parametrize("held", [0, queries.MAX_SORTED])
def test_pages_of_any_order_have_everything_once(
    call: Browser, monkeypatch: pytest.MonkeyPatch, sort: str, order: str, held: int
) -> None:
    monkeypatch.setattr(queries, "MAX_SORTED", held)
    fill(call, FILES)
    whole = ask(call, type="file", sort=sort, order=order)
    assert whole["next"] is None
    assert {item["path"] for item in whole["items"]} == set(FILES)
    if sort != "name":
        values = [item[sort] for item in whole["items"]]
        assert values == sorted(values, reverse=order == "desc")
    pages, after = [], None
    while after is not None or not pages:
        page = ask(call, type="file", sort=sort, order=order, limit=2, after=after)
        pages.append(page["items"])
        after = page["next"]
    assert [len(page) for page in pages] == [2, 2, 2]
    assert [item for page in pages for item in page] == whole["items"]


def test_descending_names_are_the_reverse_of_ascending_ones(call: Browser) -> None:
    fill(call, FILES)
    assert found(call, order="desc") == found(call)[::-1]


def test_what_stays_is_told_once_whatever_comes_and_goes_between_pages(call: Browser) -> None:
    fill(call, {f"/{number}": number for number in range(1, 7)})
    first = ask(call, sort="size", limit=3)
    call("DELETE", "/files/3")
    fill(call, {"/new": 2, "/later": 9})
    second = ask(call, sort="size", after=first["next"])
    paths = [item["path"] for item in (*first["items"], *second["items"])]
    assert paths == ["/1", "/2", "/3", "/4", "/5", "/6", "/later"]


def test_the_next_page_needs_no_second_walk(
    call: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(call, FILES)
    first = ask(call, sort="size", limit=2)
    seen = call.here.node.files.sorted_folders.get
    asked: list[object] = []
    monkeypatch.setattr(
        call.here.node.files.sorted_folders,
        "get",
        lambda name: asked.append(seen(name)) or asked[-1],
    )
    ask(call, sort="size", limit=2, after=first["next"])
    assert asked != [None]


@pytest.mark.parametrize("order", ["asc", "desc"])
def test_one_walk_serves_many_pages_also_of_more_than_can_be_kept(
    call: Browser, monkeypatch: pytest.MonkeyPatch, order: str
) -> None:
    monkeypatch.setattr(queries, "MAX_SORTED", 0)
    fill(call, {f"/{number}": number * 7 % 40 for number in range(40)})
    walks: list[object] = []
    walk = View.walk

    def count(view: View, *asked: Any, **more: Any) -> Iterator[tuple[bytes, bytes]]:
        walks.append(asked)
        return walk(view, *asked, **more)

    monkeypatch.setattr(View, "walk", count)
    sizes, after, pages = [], None, 0
    while after is not None or not pages:
        page = ask(call, sort="size", order=order, limit=1, after=after)
        sizes += [item["size"] for item in page["items"]]
        after, pages = page["next"], pages + 1
    assert sizes == sorted(range(40), reverse=order == "desc")
    assert len(walks) <= pages // 2


@pytest.mark.parametrize(
    ("asked", "status"),
    [
        ({"type": "dir"}, 400),
        ({"type": ""}, 400),
        ({"type": "folder", "size": {"min": 1}}, 400),
        ({"glob": "[a"}, 400),
        ({"glob": "docs/*"}, 400),
        ({"path": "../x"}, 400),
        ({"limit": 0}, 400),
        ({"after": "3/a"}, 400),
        ({"after": "/a", "sort": "size"}, 400),
        ({"after": "x", "sort": "size"}, 400),
        ({"after": "9999999999999999999999/a", "sort": "size"}, 400),
        ({"sort": "colour"}, 422),
        ({"size": 5}, 422),
        ({"size": {"least": 5}}, 422),
        ({"path": "/none"}, 404),
        ({"path": "/a.txt"}, 404),
        ({"path": "/.aeordb-system"}, 404),
    ],
)
def test_what_makes_no_sense_is_refused(call: Browser, asked: object, status: int) -> None:
    fill(call, {"/a.txt": 1})
    reply = call("POST", "/query", json=asked)
    assert reply.status_code == status
    assert reply.json()["error"]


def test_snapshots_and_forks_can_be_asked(call: Browser) -> None:
    fill(call, {"/a": 1, "/b": 2})
    call("POST", "/versions/snapshots", json={"name": "then"})
    call("POST", "/versions/forks", json={"name": "apart"})
    call("DELETE", "/files/a")
    call("PUT", "/files/c?fork=apart", content=b"123")
    for sort in ("name", "size"):
        for query, paths in (
            ("", ["/b"]),
            ("?snapshot=then", ["/a", "/b"]),
            ("?fork=apart", ["/a", "/b", "/c"]),
        ):
            reply = call("POST", f"/query{query}", json={"sort": sort}).json()
            assert [item["path"] for item in reply["items"]] == paths


def test_a_key_finds_what_it_may_list_and_read(call: Browser) -> None:
    fill(
        call, {"/open/a": 1, "/open/in/b": 2, "/open/shut/c": 3, "/open/seen/d": 4, "/other/e": 5}
    )
    rules = (
        KeyRule("/open/shut{,/**}", "--------"),
        KeyRule("/open/seen/**", "----l---"),
        KeyRule("/open/**", "-r--l---"),
    )
    key, _ = call.here.make_key(rules=rules)
    shown = ["/open", "/open/a", "/open/in", "/open/in/b", "/open/seen"]
    assert found(call, key) == shown
    by_size = ["/open", "/open/in", "/open/seen", "/open/a", "/open/in/b"]
    assert found(call, key, sort="size") == by_size
    page = ask(call, key, limit=5)
    assert page["next"] is None
    assert page["items"][1]["effective_permissions"] == "-r--l---"
    hidden, none = (
        call("POST", "/query", json={"path": path}, token=key) for path in ("/other", "/nowhe")
    )
    assert hidden.status_code == none.status_code == 404
    assert hidden.text.replace("/other", "/nowhe") == none.text


def test_a_long_walk_waits_for_its_turn(call: Browser, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queries, "SHORT", 3)
    fill(call, {f"/{number}": number for number in range(10)})
    turns = []
    run = call.here.node.limits.walks.run
    monkeypatch.setattr(
        type(call.here.node.limits.walks), "run", lambda _, *walk: turns.append(1) or run(*walk)
    )
    assert found(call, limit=1) == ["/0"]
    assert turns == []
    assert found(call, size={"min": 9}, limit=1) == ["/9"]
    assert turns == [1]


def test_keys_are_in_the_order_of_their_numbers() -> None:
    numbers = [-(10**18) + 1, -1, 0, 1, 255, 256, 10**18 - 1]
    assert all(a < b for a, b in pairwise(map(queries._number, numbers)))
