"""`POST /query` without streaming: filters, sorting and pagination."""

from itertools import pairwise, product
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.node.api.queries import queries
from aeorsync.node.storage.tree.views import View
from tests.api.api_requests import pages, put, put_symlink, snapshot
from tests.support.api.nodes import NodeClient

FILES = {
    "/a.txt": 5,
    "/d/B.jpg": 30,
    "/d/c.txt": 5,
    "/d/e/f.txt": 100,
    "/d/e/g.json": 7,
    "/d!/h.txt": 1,
}


def create_files(call: NodeClient, sizes: dict[str, int]) -> None:
    for at, (path, size) in enumerate(sizes.items()):
        put(call, path, b"x" * size, mtime=str(1000 + at))


def query_pages(call: NodeClient, **query_fields: object) -> list[list[Any]]:
    responses = pages(
        lambda after: call("POST", "/query", json={**query_fields, "after": after}), None
    )
    return [page["items"] for page in responses]


def post_query(call: NodeClient, token: str | None = None, **query_fields: object) -> Any:
    return call.json("POST", "/query", json=query_fields, token=token)


def matching_paths(
    call: NodeClient, token: str | None = None, **query_fields: object
) -> list[str]:
    return [item["path"] for item in post_query(call, token, **query_fields)["items"]]


def test_all_filters_must_match(call: NodeClient) -> None:
    create_files(call, FILES)
    put_symlink(call, "/d/l", "c.txt")
    assert matching_paths(call, glob="/d*") == ["/d", "/d!"]
    assert set(matching_paths(call)) == {*FILES, "/d", "/d/e", "/d/l", "/d!"}
    assert matching_paths(call, path="/d/e") == ["/d/e/f.txt", "/d/e/g.json"]
    assert matching_paths(call, glob="*.txt", path="d") == ["/d/c.txt", "/d/e/f.txt"]
    assert matching_paths(call, glob="/d/*.txt") == ["/d/c.txt"]
    assert matching_paths(call, type="folder") == ["/d", "/d/e", "/d!"]
    assert matching_paths(call, type="symlink") == ["/d/l"]
    assert matching_paths(call, type="IMAGE/*") == ["/d/B.jpg"]
    assert matching_paths(call, type="file", size={"min": 7, "max": 30}) == [
        "/d/B.jpg",
        "/d/e/g.json",
    ]
    assert matching_paths(call, size={"max": 5}) == ["/a.txt", "/d/c.txt", "/d!/h.txt"]
    texts = matching_paths(call, mtime={"min": 1001, "max": 1003}, type="text/*")
    assert texts == ["/d/c.txt", "/d/e/f.txt"]
    assert matching_paths(call, order="desc") == matching_paths(call)[::-1]
    assert post_query(call, path="/d/e")["items"] == call.json("GET", "/files/d/e")["items"]


def test_created_at_and_updated_at_filters_match_the_reported_values(call: NodeClient) -> None:
    create_files(call, FILES)
    items = post_query(call, type="file")["items"]
    for fact in ("created_at", "updated_at"):
        one = items[2][fact]
        assert matching_paths(call, **{fact: {"min": one, "max": one}}, type="file") == [
            item["path"] for item in items if item[fact] == one
        ]


@pytest.mark.parametrize("held", [0, queries.MAX_SORTED_KEYS_BYTES])
def test_pages_of_any_order_have_everything_once(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, held: int
) -> None:
    monkeypatch.setattr(queries, "MAX_SORTED_KEYS_BYTES", held)
    create_files(call, FILES)
    for sort, order in product(
        ("name", "size", "mtime", "created_at", "updated_at"), ("asc", "desc")
    ):
        [whole] = query_pages(call, type="file", sort=sort, order=order)
        assert sorted(item["path"] for item in whole) == sorted(FILES), (sort, order)
        if sort != "name":
            values = [item[sort] for item in whole]
            assert values == sorted(values, reverse=order == "desc"), (sort, order)
        parts = query_pages(call, type="file", sort=sort, order=order, limit=2)
        assert parts == [whole[:2], whole[2:4], whole[4:]], (sort, order)


def test_unchanged_entries_appear_once_despite_changes_between_pages(call: NodeClient) -> None:
    create_files(call, {f"/{number}": number for number in range(1, 7)})
    first = post_query(call, sort="size", limit=3)
    call("DELETE", "/files/3")
    create_files(call, {"/new": 2, "/later": 9})
    second = post_query(call, sort="size", after=first["next"])
    paths = [item["path"] for item in (*first["items"], *second["items"])]
    assert paths == ["/1", "/2", "/3", "/4", "/5", "/6", "/later"]


def test_the_next_page_needs_no_second_walk(call: NodeClient) -> None:
    create_files(call, FILES)
    first = post_query(call, sort="size", limit=2)
    with patch.object(View, "walk", autospec=True, side_effect=View.walk) as walk:
        assert post_query(call, sort="size", limit=2, after=first["next"])["items"]
    walk.assert_not_called()


def test_one_walk_serves_many_pages_even_beyond_the_sort_cache(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "MAX_SORTED_KEYS_BYTES", 0)
    create_files(call, {f"/{number}": number * 7 % 24 for number in range(24)})
    for order in ("asc", "desc"):
        with patch.object(View, "walk", autospec=True, side_effect=View.walk) as walk:
            sizes = [
                item["size"] for [item] in query_pages(call, sort="size", order=order, limit=1)
            ]
        assert sizes == sorted(range(24), reverse=order == "desc")
        assert walk.call_count <= 12, order


@pytest.mark.parametrize(
    ("body", "status"),
    [
        *[({"type": kind}, 400) for kind in ("dir", "")],
        ({"type": "folder", "size": {"min": 1}}, 400),
        *[({"glob": glob}, 400) for glob in ("[a", "docs/*")],
        *[
            (query_fields, 400)
            for query_fields in ({"path": "../x"}, {"limit": 0}, {"after": "3/a"})
        ],
        *[({"after": after, "sort": "size"}, 400) for after in ("/a", "x", "9" * 22 + "/a")],
        *[
            (query_fields, 422)
            for query_fields in ({"sort": "colour"}, {"size": 5}, {"size": {"least": 5}})
        ],
        *[({"path": path}, 404) for path in ("/none", "/a", "/.aeordb-system")],
    ],
    ids=str,
)
def test_invalid_query_is_rejected(still: NodeClient, body: object, status: int) -> None:
    assert still.status("POST", "/query", json=body) == status


def test_snapshots_and_forks_can_be_queried(call: NodeClient) -> None:
    create_files(call, {"/a": 1, "/b": 2})
    snapshot(call, "then")
    call("POST", "/versions/forks", json={"name": "apart"})
    call("DELETE", "/files/a")
    put(call, "/c?fork=apart", b"123")
    for sort in ("name", "size"):
        for query, paths in (
            ("", ["/b"]),
            ("?snapshot=then", ["/a", "/b"]),
            ("?fork=apart", ["/a", "/b", "/c"]),
        ):
            reply = call.json("POST", f"/query{query}", json={"sort": sort})
            assert [item["path"] for item in reply["items"]] == paths


def test_a_key_finds_what_it_may_list_and_read(call: NodeClient) -> None:
    create_files(
        call, {"/open/a": 1, "/open/in/b": 2, "/open/shut/c": 3, "/open/seen/d": 4, "/e": 5}
    )
    hidden, names_only = ("/open/shut{,/**}", "--------"), ("/open/seen/**", "----l---")
    key = call.here.key(hidden, names_only, ("/open/**", "-r--l---"))
    assert matching_paths(call, key) == [
        "/open",
        "/open/a",
        "/open/in",
        "/open/in/b",
        "/open/seen",
    ]
    by_size = ["/open", "/open/in", "/open/seen", "/open/a", "/open/in/b"]
    assert matching_paths(call, key, sort="size") == by_size
    page = post_query(call, key, limit=5)
    assert (page["next"], page["items"][1]["effective_permissions"]) == (None, "-r--l---")


def test_long_walk_is_subject_to_the_concurrency_limit(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "MAX_INLINE_ROWS", 3)
    create_files(call, {f"/{number}": number for number in range(10)})
    turns = []
    run = call.here.node.limits.walks.run
    monkeypatch.setattr(
        type(call.here.node.limits.walks), "run", lambda _, *walk: turns.append(1) or run(*walk)
    )
    assert matching_paths(call, limit=1) == ["/0"]
    assert turns == []
    assert matching_paths(call, size={"min": 9}, limit=1) == ["/9"]
    assert turns == [1]


def test_sort_keys_preserve_numeric_order() -> None:
    numbers = [-(10**18) + 1, -1, 0, 1, 255, 256, 10**18 - 1]
    assert all(a < b for a, b in pairwise(map(queries._encode_sort_number, numbers)))
