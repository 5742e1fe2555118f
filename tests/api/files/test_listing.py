"""GET of a folder: rows, sorting and filters. Large and small folders list the same way."""

from contextlib import closing
from itertools import cycle, product
from typing import Any
from urllib.parse import urlencode

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core import paths
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.hashing import symlink_identity
from aeorsync.node.api.files import listing
from aeorsync.node.api.files.listing import NameFilter
from aeorsync.wire.limits import MIB
from tests.api.api_requests import (
    listed_paths,
    pages,
    put,
    put_files,
    put_symlink,
    snapshot,
    status_and_code,
)
from tests.support.api.nodes import NodeClient
from tests.support.storage import repositories
from tests.support.storage.repositories import memory_repository, put_many


def test_a_folder_is_listed_with_folders_first_and_names_without_case(call: NodeClient) -> None:
    put_files(call, "/d/b.txt", "/d/A.txt", "/d/Z/inner", "/d/a/inner", "/d/c.txt", "/other")
    assert listed_paths(call, "/d") == ["/d/a", "/d/Z", "/d/A.txt", "/d/b.txt", "/d/c.txt"]
    assert listed_paths(call, "/d/") == listed_paths(call, "/d")


def test_row_has_all_metadata_of_a_file_symlink_or_folder(call: NodeClient) -> None:
    assert call.json("GET", "/files") == {"items": [], "total": 0, "limit": None, "offset": 0}
    stored = put(call, "/a.txt", b"hello", mtime="1500.75", mode="755").json()
    put_symlink(call, "/l", "../x")
    call("POST", "/files/mkdir", json={"path": "/d"})
    folder, file, symlink = call.json("GET", "/files")["items"]
    same = ("path", "hash", "size", "created_at", "updated_at", "content_type", "content_hash")
    assert file == {
        **{name: stored[name] for name in (*same, "etag")},
        "name": "a.txt",
        "entry_type": 2,
        "conflict": False,
        "mtime": 1500,
        "executable": True,
        "mode": "755",
    }
    assert (symlink["entry_type"], symlink["target"], symlink["size"]) == (8, "../x", 4)
    assert symlink["hash"] == symlink_identity("/l", "../x").hex()
    assert (folder["entry_type"], folder["size"], folder["hash"]) == (3, 0, "")
    assert symlink["content_type"] is folder["content_type"] is folder["content_hash"] is None
    assert folder["etag"]
    assert listed_paths(call, "/d") == []


@pytest.mark.parametrize("path", [b"/files", b"/files/", b"//files", b"/files//"])
def test_the_root_can_be_listed_in_any_spelling(still: NodeClient, path: bytes) -> None:
    assert still.raw("GET", path).json()["total"] == 4


def test_system_and_config_folders_are_not_listed(call: NodeClient) -> None:
    put_files(call, "/.aeordb-config/cors.json", "/.hidden", "/d/.aeordb-x")
    call.here.make_key()
    assert listed_paths(call) == ["/d", "/.hidden"]
    assert listed_paths(call, depth=-1) == ["/d/.aeordb-x", "/.hidden"]


def test_a_depth_lists_the_files_below(call: NodeClient) -> None:
    below = ["/d/1", "/d/e/2", "/d/e/f/3", "/d/e/f/g/4"]
    put_files(call, *below, "/x")
    call("POST", "/files/mkdir", json={"path": "/d/empty"})
    assert listed_paths(call, "/d", depth=1) == below[:2]
    assert listed_paths(call, "/d", depth=2) == below[:3]
    assert listed_paths(call, "/d", depth=-1) == listed_paths(call, "/d", depth=999) == below


def test_glob_filters_the_listing(call: NodeClient) -> None:
    texts = ["/a.txt", "/b.txt", "/d/c.txt"]
    put_files(call, *texts)
    assert listed_paths(call, glob="*.txt", depth=0) == texts[:2]
    assert listed_paths(call, glob="[!a]*") == ["/d", "/b.txt"]
    assert listed_paths(call, glob="") == ["/d", "/a.txt", "/b.txt"]
    assert (
        listed_paths(call, glob="*.txt", depth=-1)
        == listed_paths(call, glob="/**", depth=-1)
        == texts
    )
    assert listed_paths(call, glob="/d/*", depth=-1) == ["/d/c.txt"]
    assert listed_paths(call, glob="nothing", depth=-1) == []


def test_limit_and_offset_select_a_page_and_total_counts_all_rows(still: NodeClient) -> None:
    reply = still.json("GET", "/files", params={"limit": 2, "offset": 1})
    assert [item["name"] for item in reply["items"]] == ["a", "b"]
    assert (reply["total"], reply["limit"], reply["offset"]) == (4, 2, 1)
    assert listed_paths(still, offset=3) == ["/l"]
    assert listed_paths(still, offset=99) == listed_paths(still, limit=0) == []


def test_a_file_is_listed_before_its_numbered_copies(call: NodeClient) -> None:
    ordered = ["/a.tar.gz", "/a (2).tar.gz", "/scan", "/scan.pdf", "/Scan (2).pdf", "/scan-b.pdf"]
    put_files(call, *ordered)
    assert listed_paths(call) == ordered


def test_rows_are_sorted_as_asked(call: NodeClient) -> None:
    for name, data in (("b", b""), ("a", b"22"), ("c", b"1"), ("b", b"333"), ("f/x", b"")):
        put(call, f"/{name}", data)
    orders = {
        "name": "abc",
        "size": "cab",
        "created_at": "bac",
        "mtime": "acb",
        "updated_at": "acb",
    }
    for sort, names in orders.items():
        paths = [f"/{name}" for name in names]
        assert listed_paths(call, sort=sort, order="asc") == ["/f", *paths], sort
        assert listed_paths(call, sort=sort, order="desc") == ["/f", *paths[::-1]], sort


@pytest.mark.parametrize(
    "query",
    [
        *("depth=-2", "depth=x", "depth=1.5", "depth=99999999999999999999"),
        *("limit=-1", "limit=ten", "limit=%D9%A1", "offset=-1", "sort=mood", "order=up"),
        *("glob=%5Bopen", "glob=***", "glob=%ff", "glob=" + "a" * 2000),
        *("words=+", "words=a&name=a", "words=" + "a+" * 17, "name=a&depth=1"),
    ],
    ids=lambda query: query[:30],
)
def test_invalid_listing_options_are_rejected(still: NodeClient, query: str) -> None:
    assert status_and_code(still("GET", f"/files?{query}")) == (400, "INVALID_INPUT")


# Finding by name


def find_by_name(call: NodeClient, folder: str, name: str, limit: int, **fields: Any) -> list[str]:
    """Return all matching paths, reading page by page."""
    url = f"/files{folder}?{urlencode({'name': name, 'limit': limit})}&"
    told = [*pages(lambda after: call("GET", url + urlencode({"after": after}), **fields))]
    assert all(len(page["items"]) <= limit for page in told)
    return [item["path"] for page in told for item in page["items"]]


def test_files_and_folders_are_found_at_any_depth(call: NodeClient) -> None:
    put_files(
        call, "/Photos/2024/beach.jpg", "/Photos/photo.txt", "/a/b/c/My PHOTOS.zip", "/other/x"
    )
    found = ["/Photos", "/Photos/photo.txt", "/a/b/c/My PHOTOS.zip"]
    for limit in (1, 2, 3, 100):
        assert find_by_name(call, "", "photo", limit) == found
    assert find_by_name(call, "/a", "photo", 2) == found[2:]
    assert find_by_name(call, "/Photos/", "photo", 2) == found[1:2]
    assert listed_paths(call, name="photo", sort="size", order="desc") == [found[0], *found[:0:-1]]


def test_name_search_ignores_case_and_unicode_normalization(call: NodeClient) -> None:
    names = ["Straße", "caf\u00e9", "cafe\u0301", "ЗАМЕТКИ", "a b&c=d%", "[x]*", "cafe"]
    paths = [f"/d/{name}" for name in names]
    put_many(call.repository, paths)
    for text, at in (("STRASSE", 0), ("заметки", 3), ("B&C=D%", 4), ("[X]*", 5)):
        assert find_by_name(call, "", text, 9) == [paths[at]]
    for text in ("CAFE\u0301", "caf\u00c9"):
        assert set(find_by_name(call, "", text, 9)) == set(paths[1:3])


def test_words_match_in_any_order_and_support_wildcards(call: NodeClient) -> None:
    put_files(
        call, "/2026/beach.JPG", "/2026/Beach/1.jpg", "/old/beach 2026.png", "/old/a.jpg.txt"
    )
    for words, found in {
        "2026 beach": ["/2026/Beach", "/2026/beach.JPG", "/old/beach 2026.png"],
        "*.jpg": ["/2026/Beach/1.jpg", "/2026/beach.JPG"],
        "beach/ 1*": ["/2026/Beach/1.jpg"],
        "b**2*6*g": ["/old/beach 2026.png"],
        "1.jp*jpg": [],
        "beach sand": [],
    }.items():
        assert listed_paths(call, words=words, after="") == found, words


def test_name_search_combines_with_glob_and_snapshot(call: NodeClient) -> None:
    put_files(call, "/a/note.txt", "/a/note.md")
    snapshot(call, "s")
    assert call.status("DELETE", "/files/a/note.md") == 200
    assert listed_paths(call, name="note", glob="*.md") == []
    assert listed_paths(call, name="note", glob="*.md", snapshot="s", after="") == ["/a/note.md"]
    assert listed_paths(call, name="") == ["/a"]


def test_name_search_omits_hidden_paths(call: NodeClient) -> None:
    put_files(
        call, "/open/secret plan", "/closed/secret/x", "/secret/way/to", "/secret/other/secret"
    )
    rules = (KeyRule("/open/**", "-r--l---"), KeyRule("/secret/way/**", "-r--l---"))
    user = call.here.make_user(rules=rules)
    text, _ = call.here.make_key(user_id=user.user_id)
    for limit in (1, 100):
        found = find_by_name(call, "", "secret", limit, token=text)
        assert found == ["/open/secret plan", "/secret"]


@pytest.fixture(scope="module")
def entry() -> bytes:
    """Any entry of a tree."""
    with closing(memory_repository()) as repository:
        repositories.put(repository, "/x", b"1")
        with repository.view() as view:
            return view.live_data(b"x")


NAMES = st.lists(st.text("abAB\u00e9\u0301", min_size=1, max_size=3), min_size=1, max_size=4)


@settings(max_examples=30)
@given(
    files=st.sets(NAMES.map(tuple), max_size=12), text=st.text("ab\u00e9", min_size=1, max_size=2)
)
def test_name_filter_yields_each_match_once_from_any_page_start(
    entry: bytes, files: set[tuple[str, ...]], text: str
) -> None:
    keys = sorted("\0".join(names).encode() for names in files)
    every = {"\0".join(names[:count]) for names in files for count in range(1, len(names) + 1)}
    wanted = NameFilter(text)
    expected = [key for key in every if wanted.text in paths.fold_case(key.rpartition("\0")[2])]

    def found(start: bytes) -> list[bytes]:
        items = ((key, entry) for key in keys if key > start)
        return [paths.to_key(row.path) for row in wanted.matching_rows(items, start)]

    whole = found(b"")
    assert whole == sorted(key.encode() for key in expected)
    for at, start in enumerate(whole):
        assert found(start) == whole[at + 1 :]


# Long listings


@pytest.fixture
def many(call: NodeClient, monkeypatch: pytest.MonkeyPatch) -> NodeClient:
    """A node whose ``/d`` has too many names for a short listing."""
    for at in range(14):
        name = f"{'inner/' * (at % 7 == 0)}{'aBcDé'[at % 5]}{at * 7919 % 61:02d}"
        put(call, f"/d/{name}", b"x" * (at * 31 % 6))
    call("POST", "/files/mkdir", json={"path": "/d/Empty"})
    monkeypatch.setattr(listing, "MAX_INLINE_ROWS", 3)
    return call


def test_long_listing_matches_a_short_listing(
    many: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    kinds = cycle(["", "depth=-1", "depth=-1&glob=*4*"])
    parts = cycle(["", "&limit=3", "&limit=2&offset=3", "&offset=11", "&limit=0"])
    orders = product(("name", "size", "created_at", "updated_at"), ("asc", "desc"), range(3))
    queries = [f"{next(kinds)}&sort={sort}&order={way}{next(parts)}" for sort, way, _ in orders]

    def answers() -> dict[str, bytes]:
        return {query: many("GET", f"/files/d?{query}").content for query in queries}

    monkeypatch.setattr(listing, "MAX_INLINE_ROWS", 1000)
    short = answers()
    for name, small in (("MAX_INLINE_ROWS", 3), ("_SPARE_KEYS", 2), ("_ROWS_PER_BATCH", 4)):
        monkeypatch.setattr(listing, name, small)
    assert answers() == short
    monkeypatch.setattr(many.here.node.files.sorted_folders, "get", lambda _: None)
    monkeypatch.setattr(listing, "MAX_SORTED_KEYS_BYTES", 0)
    assert answers() == short


def test_a_folder_is_sorted_once_for_all_its_pages_while_nothing_in_it_changes(
    many: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    sorted_anew = []
    sort_key = listing.sort_key
    monkeypatch.setattr(
        listing, "sort_key", lambda sort: sorted_anew.append(sort) or sort_key(sort)
    )

    def names(**query: str) -> list[str]:
        parts = (listed_paths(many, "/d", limit=5, offset=at, **query) for at in (0, 5, 10))
        return [path for part in parts for path in part]

    many("PUT", "/files/d-", content=b"x")
    whole = names()
    assert len(whole) == len(set(whole)) == 14
    many("PUT", "/files/elsewhere", content=b"x")
    many("PUT", "/files/d-", content=b"y")
    assert names() == whole
    assert len(sorted_anew) == 1
    assert names(order="desc") != whole
    many("DELETE", f"/files{whole[-1]}")
    assert names() == whole[:-1]
    assert len(sorted_anew) == 3
    many.here.node.files.sorted_folders.evict_unused()
    names()
    assert len(sorted_anew) == 3
    many.here.node.files.sorted_folders.evict_unused()
    many.here.node.files.sorted_folders.evict_unused()
    names()
    assert len(sorted_anew) == 4


def test_listing_uses_the_current_tree_once_its_view_has_expired(
    many: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listing, "VIEW_HOLD_S", -1.0)
    many("DELETE", "/files/d/B50")
    told = many.json("GET", "/files/d")
    assert len(told["items"]) == told["total"] == 13


@pytest.mark.parametrize("hold_s", [60.0, -1.0])
def test_a_long_listing_of_a_snapshot_shows_the_snapshot(
    many: NodeClient, monkeypatch: pytest.MonkeyPatch, hold_s: float
) -> None:
    monkeypatch.setattr(listing, "VIEW_HOLD_S", hold_s)
    before = listed_paths(many, "/d")
    snapshot(many, "s")
    many("DELETE", "/files/d/B50")
    assert listed_paths(many, "/d", snapshot="s") == before != listed_paths(many, "/d")


def test_listing_releases_memory_and_pins_when_sent_or_refused(
    many: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = many.here.node
    left = node.limits.budget.available
    assert many.status("GET", "/files/d") == 200
    assert node.limits.budget.available == left
    monkeypatch.setattr(listing, "MAX_SORT_KEY_BYTES", 10)
    assert many.status("GET", "/files/d") == 413
    node.limits.budget.available = 1000
    assert many.status("GET", "/files/d") == 429
    assert node.limits.budget.available == 1000
    node.limits.budget.available = left
    monkeypatch.setattr(listing, "MAX_SORT_KEY_BYTES", MIB)
    assert many.status("GET", "/files/d") == 200
    assert node.repository.store.pins.oldest() is None
