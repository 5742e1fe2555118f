"""`GET /files/{folder}?name=`: finds files and folders by a part of their names."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.api.files.listing import NameFilter
from aeorsync.core import paths
from aeorsync.core.auth.api_keys import KeyRule
from tests.api.conftest import Browser
from tests.api.files.test_listing import fill, listed
from tests.support.repositories import memory_repository, put


def pages(call: Browser, folder: str, name: str, limit: int, **fields: Any) -> list[str]:
    """All that is found, page by page."""
    found: list[str] = []
    after: str | None = ""
    while after is not None:
        query = {"name": name, "after": after, "limit": limit}
        reply = call("GET", f"/files{folder}", params=query, **fields).json()
        assert len(reply["items"]) <= limit
        found += [item["path"] for item in reply["items"]]
        after = reply["next"]
    return found


def test_files_and_folders_are_found_at_any_depth(call: Browser) -> None:
    fill(call, "/Photos/2024/beach.jpg", "/Photos/photo.txt", "/a/b/c/My PHOTOS.zip", "/other/x")
    found = ["/Photos", "/Photos/photo.txt", "/a/b/c/My PHOTOS.zip"]
    for limit in (1, 2, 3, 100):
        assert pages(call, "", "photo", limit) == found
    assert pages(call, "/a", "photo", 2) == found[2:]
    assert pages(call, "/Photos/", "photo", 2) == found[1:2]
    assert listed(call, "", name="photo", sort="size", order="desc") == [found[0], *found[:0:-1]]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("Straße.txt", "STRASSE"),
        ("caf\u00e9.txt", "CAFE\u0301"),
        ("cafe\u0301.txt", "caf\u00c9"),
        ("ЗАМЕТКИ.md", "заметки"),
        ("a b&c=d%.txt", "B&C=D%"),
        ("[x]*.txt", "[X]*"),
    ],
)
def test_case_and_the_composition_of_letters_do_not_matter(
    call: Browser, name: str, text: str
) -> None:
    for path in (f"/d/{name}", "/d/cafe", "/d/other"):
        put(call.here.node.repository, path, b"1")
    assert pages(call, "", text, 9) == [f"/d/{name}"]


@pytest.mark.parametrize(
    ("words", "found"),
    [
        ("2026 beach", ["/2026/Beach", "/2026/beach.JPG", "/old/beach 2026.png"]),
        ("*.jpg", ["/2026/Beach/1.jpg", "/2026/beach.JPG"]),
        ("beach/ 1*", ["/2026/Beach/1.jpg"]),
        ("b**2*6*g", ["/old/beach 2026.png"]),
        ("1.jp*jpg", []),
        ("beach sand", []),
    ],
)
def test_words_are_found_in_any_order_and_stars_stand_for_anything(
    call: Browser, words: str, found: list[str]
) -> None:
    fill(call, "/2026/beach.JPG", "/2026/Beach/1.jpg", "/old/beach 2026.png", "/old/a.jpg.txt")
    assert listed(call, "", words=words, after="") == found


@pytest.mark.parametrize("query", ["words=+", "words=a&name=a", "words=" + "a+" * 17])
def test_words_that_make_no_sense_are_refused(call: Browser, query: str) -> None:
    assert call("GET", f"/files?{query}").status_code == 400


def test_a_search_can_be_combined_and_asked_of_the_past(call: Browser) -> None:
    fill(call, "/a/note.txt", "/a/note.md")
    assert call("POST", "/versions/snapshots", json={"name": "s"}).status_code == 201
    assert call("DELETE", "/files/a/note.md").status_code == 200
    assert listed(call, "", name="note", glob="*.md") == []
    assert listed(call, "", name="note", glob="*.md", snapshot="s", after="") == ["/a/note.md"]
    assert listed(call, "", name="") == ["/a"]
    assert call("GET", "/files?name=a&depth=1").status_code == 400


def test_what_one_may_not_see_is_not_found(call: Browser) -> None:
    fill(call, "/open/secret plan", "/closed/secret/x", "/secret/way/to", "/secret/other/secret")
    rules = (KeyRule("/open/**", "-r--l---"), KeyRule("/secret/way/**", "-r--l---"))
    user = call.here.make_user(rules=rules)
    text, _ = call.here.make_key(user_id=user.user_id)
    for limit in (1, 100):
        found = pages(call, "", "secret", limit, token=text)
        assert found == ["/open/secret plan", "/secret"]


NAMES = st.lists(st.text("abAB\u00e9\u0301", min_size=1, max_size=3), min_size=1, max_size=4)


@pytest.fixture(scope="module")
def entry() -> bytes:
    """Any entry of a tree."""
    repository = memory_repository()
    put(repository, "/x", b"1")
    with repository.view() as view:
        data = view.live_data(b"x")
    repository.close()
    assert data is not None
    return data


@given(
    files=st.sets(NAMES.map(tuple), max_size=12), text=st.text("ab\u00e9", min_size=1, max_size=2)
)
def test_every_name_is_judged_once_wherever_a_page_begins(
    entry: bytes, files: set[tuple[str, ...]], text: str
) -> None:
    keys = sorted("\0".join(names).encode() for names in files)
    every = {"\0".join(names[:count]) for names in files for count in range(1, len(names) + 1)}
    wanted = NameFilter(text)
    expected = [key for key in every if wanted.text in paths.fold(key.rpartition("\0")[2])]

    def found(start: bytes) -> list[bytes]:
        items = ((key, entry) for key in keys if key > start)
        return [paths.to_key(row.path) for row in wanted.rows(items, start)]

    whole = found(b"")
    assert whole == sorted(key.encode() for key in expected)
    for at, start in enumerate(whole):
        assert found(start) == whole[at + 1 :]
