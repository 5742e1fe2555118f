"""Pagination by name: each page continues after the last name, despite concurrent writes."""

from collections.abc import Callable
from typing import Any
from unittest.mock import ANY
from urllib.parse import quote

import pytest

from aeorsync.core.auth.api_keys import read_rules
from aeorsync.node.api.files import listing
from tests.api.api_requests import listed_paths, pages, snapshot
from tests.api.conflict_requests import create_conflict
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put_many

ODD = ["a", "a b", "a&limit=1", "a+b", "a-b", "a.txt", "A", "Z", "100%", "%41", "..x", "ss", "~"]
ODD += ["é", "e\u0301", "\uff5e", "\U0001f600", "ß"]
"""Some sort differently by bytes, by UTF-16, without case, or among folders."""


def paths(
    call: NodeClient,
    url: str,
    meanwhile: Callable[[int], object] = lambda _: None,
    token: str | None = None,
    **query: Any,
) -> list[str]:
    """Return the paths on all pages of a listing, calling ``meanwhile`` after each page."""
    told: list[str] = []
    asked = pages(lambda after: call("GET", url, params={**query, "after": after}, token=token))
    for count, page in enumerate(asked):
        assert 0 < len(page["items"]) <= query["limit"] or count == 0
        told += [item["path"] for item in page["items"]]
        meanwhile(count)
    return told


def fill(call: NodeClient, *names: str) -> None:
    put_many(call.repository, [*names])


def remove(call: NodeClient, path: str) -> None:
    assert call.status("DELETE", f"/files{quote(path)}?recursive=true") == 200


def test_pages_list_each_name_once_whatever_its_characters(call: NodeClient) -> None:
    names = [f"/d/{name}" for name in sorted(ODD, key=str.encode)]
    fill(call, *names)
    for limit in (1, 7, 1000):
        assert paths(call, "/files/d", limit=limit) == names, limit


@pytest.mark.parametrize("limit", [1, 3, 100])
def test_folder_and_names_with_the_same_prefix_are_listed_once(
    call: NodeClient, limit: int
) -> None:
    fill(call, "/a/b", "/a/c/d", "/a-b", "/a.x/y", "/a b", "/ab", "/b")
    assert paths(call, "/files", limit=limit) == ["/a", "/a b", "/a-b", "/a.x", "/ab", "/b"]
    below = ["/a/b", "/a/c/d", "/a b", "/a-b", "/a.x/y", "/ab", "/b"]
    assert paths(call, "/files", limit=limit, depth=-1) == below
    assert paths(call, "/files/", limit=limit, depth=1) == [p for p in below if p != "/a/c/d"]
    assert paths(call, "/files/a", limit=limit, depth=-1) == ["/a/b", "/a/c/d"]


def test_page_continues_after_a_name_that_does_not_exist(call: NodeClient) -> None:
    fill(call, "/d/a", "/d/c", "/d/e/f")

    def behind(after: str, **query: Any) -> list[str]:
        return listed_paths(call, "/d", after=after, **query)

    assert behind("b") == behind("/d/b") == behind("a") == behind("a/") == ["/d/c", "/d/e"]
    assert behind("c/x//../y\0\x07") == ["/d/e"]
    assert behind("e", depth=-1) == ["/d/e/f"]
    assert behind("e/f", depth=-1) == behind("e") == behind("z" * 9000) == []


@pytest.mark.parametrize("query", ["sort=size", "order=desc", "offset=3", "limit=0", "limit=-1"])
def test_after_rejects_sort_order_offset_and_invalid_limits(still: NodeClient, query: str) -> None:
    assert still.status("GET", f"/files?after=&{query}") == 400


def test_page_reports_limit_and_next_and_after_must_be_in_the_folder(still: NodeClient) -> None:
    assert still.json("GET", "/files?after=&limit=1") == {"items": ANY, "limit": 1, "next": "a"}
    assert still.json("GET", "/files?after=a&limit=99999")["limit"] == 10_000
    reply = still("GET", "/files/d?after=/x/a")
    assert (reply.status_code, "/d" in reply.json()["error"]) == (400, True)


def test_pages_respect_globs_and_key_rules(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(call, *(f"/d/{at:02d}.{'txt' if at % 9 == 0 else 'jpg'}" for at in range(60)), "/e/x")
    token, _ = call.here.make_key(rules=read_rules([{"/d/*5.jpg": "-r--l---"}]))
    texts = [f"/d/{at:02d}.txt" for at in range(0, 60, 9)]
    mine = [f"/d/{at:02d}.jpg" for at in range(5, 60, 10) if at % 9]
    for most in (1000, 3):
        monkeypatch.setattr(listing, "MAX_INLINE_ROWS", most)
        assert paths(call, "/files/d", limit=2, glob="*.txt") == texts
        assert paths(call, "/files/d", limit=2, token=token) == mine


def test_snapshots_and_forks_are_paginated(call: NodeClient) -> None:
    fill(call, *(f"/d/{at}" for at in range(6)))
    snapshot(call, "then")
    call("POST", "/versions/forks", json={"name": "try"})
    call("DELETE", "/files/d/2?fork=try")
    call("PUT", "/files/d/25?fork=try", content=b"x")
    remove(call, "/d")
    assert paths(call, "/files/d", limit=4, snapshot="then") == [f"/d/{at}" for at in range(6)]
    forked = ["/d/0", "/d/1", "/d/25", "/d/3", "/d/4", "/d/5"]
    assert paths(call, "/files/d", limit=4, fork="try") == forked


def test_trash_is_paginated(call: NodeClient) -> None:
    fill(call, *(f"/d/{at}" for at in range(9)), "/e/1")
    remove(call, "/d")
    remove(call, "/e/1")
    gone = ["/d", *(f"/d/{at}" for at in range(9))]

    def restore(page: int) -> None:
        call("POST", "/files/restore", json={"path": f"/d/{page}"})

    assert paths(call, "/files/deleted", limit=4, path="/d") == gone
    assert paths(call, "/files/deleted", restore, limit=4)[-6:] == [*gone[-5:], "/e/1"]


def test_conflicts_are_paginated(call: NodeClient) -> None:
    torn = [f"/d/{at}" for at in range(7)]
    create_conflict(call, *torn)

    def settle(page: int) -> None:
        call("POST", f"/sync/conflicts{torn[page]}")

    assert paths(call, "/sync/conflicts", limit=3) == torn
    assert paths(call, "/sync/conflicts", settle, limit=3) == torn
    whole = call.json("GET", "/sync/conflicts")
    assert (len(whole["items"]), whole["more"], whole["next"]) == (4, False, None)


def test_key_user_snapshot_and_fork_lists_can_be_paginated(call: NodeClient) -> None:
    for at in range(5):
        call.here.make_key(user_id=call.here.make_user().user_id)
        snapshot(call, f"s{at}")
        call("POST", "/versions/forks", json={"name": f"f{at}"})
    for url, name in {
        "/auth/keys/admin": "key_id",
        "/auth/keys/users": "user_id",
        "/system/users": "user_id",
        "/versions/snapshots": "id",
        "/versions/forks": "id",
    }.items():
        whole = call.json("GET", url)
        assert ("next" in whole, len(whole["items"]) > 2) == (False, True), url
        parts = pages(lambda after, url=url: call("GET", url, params={"after": after, "limit": 2}))
        told = [item for page in parts for item in page["items"]]
        assert told == sorted(whole["items"], key=lambda item: str(item[name])), url


def test_bare_array_list_ends_with_an_empty_page(call: NodeClient) -> None:
    ids = sorted(str(call.here.make_key()[1].key_id) for _ in range(3))
    told = call.json("GET", f"/auth/keys?limit=2&after={ids[0]}")
    assert [key["key_id"] for key in told] == ids[1:]
    assert call.json("GET", f"/auth/keys?after={ids[-1]}") == []


def test_history_pagination_survives_the_deletion_of_a_snapshot(call: NodeClient) -> None:
    for at in range(6):
        call("PUT", "/files/a", content=b"%d" % at)
        snapshot(call, f"s{at}")
    call("PUT", "/files/a", content=b"now")
    told = []
    for page in pages(lambda after: call("GET", f"/versions/history/a?limit=2&after={after}")):
        told += [row["snapshot"] for row in page["history"]]
        if told[-1] == "s4":
            call("DELETE", "/versions/snapshots/s4")
    assert told == ["HEAD", "s5", "s4", "s3", "s2", "s1", "s0"]
