"""A search finds the files that the caller may read, and reveals nothing about others."""

import asyncio
from pathlib import Path

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.node.search import finder
from tests.support.api.nodes import NodeClient
from tests.support.api.search import Searcher, _in_this_process, node
from tests.support.seeded import seeded_uuid

__all__ = ["_in_this_process", "node"]


def test_first_search_builds_the_index_and_later_ones_see_changes(
    node: Searcher, tmp_path: Path
) -> None:
    node.put("/docs/a.txt", text="The annual report")
    assert not (tmp_path / "search.sqlite3").exists()
    found = node.find("report")
    [item] = found["items"]
    assert item["entry"] == node.json("GET", "/files/docs/")["items"][0]
    assert item["found_in"] == "content"
    assert item["snippet"] == {"text": "The annual report", "places": [[11, 6]]}
    assert 0 < item["score"] < 1
    assert (found["next"], found["indexed"]) == (None, 1.0)
    node("DELETE", "/files/docs/a.txt")
    node.put("/docs/b.txt", text="Another report")
    assert node.paths("report") == ["/docs/b.txt"]


def test_search_filters_by_folder_and_kind_and_is_paginated(node: Searcher) -> None:
    node.put("/a/word.txt", text="x")
    node.put("/a/b.txt", "/b/c.txt", text="a word")
    assert node.paths("word") == ["/a/word.txt", "/a/b.txt", "/b/c.txt"]
    assert node.paths("word", kind="name") == ["/a/word.txt"]
    assert node.paths("word", **{"in": "/b"}) == ["/b/c.txt"]
    first = node.find("word", limit=2)
    assert [item["entry"]["path"] for item in first["items"]] == ["/a/word.txt", "/a/b.txt"]
    assert node.paths("word", limit=2, after=first["next"]) == ["/b/c.txt"]


def test_invalid_search_query_is_rejected(node: Searcher) -> None:
    words = ("", "q=", "q=%22%22", "q=%ff", f"q={'x' * 1001}")
    rest = ("kind=else", "limit=0", "limit=x", "after=x", "in=/a/../b", "folder=/b", "nodes=some")
    for query in (*words, *(f"q=a&{one}" for one in (*rest, "nodes=all&after=00"))):
        assert node.status("GET", f"/search?{query}") == 400, query
    assert node.status("GET", "/search?q=a&in=/.aeordb-system") == 404


def test_disabled_search_returns_404_with_a_reason(still: NodeClient) -> None:
    reply = still("GET", "/search?q=a")
    assert (reply.status_code, "is off" in reply.json()["error"]) == (404, True)


def test_a_limited_key_finds_what_it_may_list_and_read(node: Searcher) -> None:
    node.put("/open/word.txt", "/open/deep/word", "/closed/word", "/names/word", "/bytes/word")
    node.put("/open/not/word", "/single")
    rules = (
        KeyRule("/open/not/**", "--------"),
        KeyRule("/open/**", "-r--l---"),
        KeyRule("/names/**", "----l---"),
        KeyRule("/bytes/**", "-r------"),
        KeyRule("/single", "-r--l---"),
    )
    key, _ = node.here.make_key(user_id=seeded_uuid(), rules=rules)
    assert sorted(node.paths("word", key)) == ["/open/deep/word", "/open/word.txt"]
    assert sorted(node.paths("text", key)) == ["/open/deep/word", "/open/word.txt", "/single"]
    assert node.paths("open", key, kind="name") == ["/open"]
    assert node.paths("closed", key) == []
    hidden = node("GET", "/search?q=word&in=/closed", token=key)
    missing = node("GET", "/search?q=word&in=/nowhere", token=key)
    assert hidden.status_code == missing.status_code == 404
    [item, *_] = node.find("single", key)["items"]
    assert item["entry"]["effective_permissions"] == "-r--l---"
    nobody, _ = node.here.make_key(user_id=seeded_uuid())
    assert node.status("GET", "/search?q=word", token=nobody) == 403


def test_hidden_files_do_not_affect_search_results(
    loop: asyncio.Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(finder, "ROUND_SIZE", 3)
    rules = (KeyRule("/open/hush*{,/**}", "--------"), KeyRule("/open/**", "-r--l---"))
    answers = []
    for name in ("with", "without"):
        (tmp_path / name).mkdir()
        node = Searcher(loop, tmp_path / name)
        if name == "with":
            # Identical contents are stored first, so they are indexed before the others.
            node.put("/hidden/word", "/open/hush/word", text="a word, and 4")
        node.find("word")
        for number in range(8):
            node.put(f"/open/word {number}", f"/open/{number}.txt", text=f"a word, and {number}")
        if name == "with":
            node.put(*(f"/open/hush/word {number}" for number in range(9)))
        key, _ = node.here.make_key(user_id=seeded_uuid(), rules=rules)
        told = []
        for words in ("word", "word 4", "4", "and", "hush", "wo"):
            after: str | None = ""
            while after is not None:
                page = node.find(words, key, limit=3, after=after)
                after = page["next"]
                told.append((words, after is None, page["indexed"]))
                told += [
                    (item["entry"]["path"], item["score"], item["snippet"])
                    for item in page["items"]
                ]
        answers.append(told)
        node.close()
    assert answers[0] == answers[1]
    assert "hush" not in str([one[0] for one in answers[0] if one[0].startswith("/")])


def test_index_state_is_reported_in_status_and_metrics(node: Searcher) -> None:
    assert node.search.state().state == "waiting"
    node.put("/a.txt", "/b.docx")
    node.find("word")
    state = node.search.state()
    assert (state.state, state.indexed) == ("ready", 1.0)
    assert (state.files, state.texts, state.unread) == (2, 2, 1)
    assert [failure.path for failure in state.failures] == ["/b.docx"]
    assert state.bytes > 10_000
    text = node("GET", "/metrics").text
    assert "aeorsync_search_indexed 1.0" in text
    assert "aeorsync_search_unread 1.0" in text


def test_index_deleted_while_the_node_runs_is_rebuilt(node: Searcher, tmp_path: Path) -> None:
    node.put("/a.txt", text="word")
    assert node.paths("word") == ["/a.txt"]
    for file in tmp_path.glob("search.sqlite3*"):
        file.unlink()
    node.search._worker.is_lost = True  # type: ignore[attr-defined]  # as the real one sees
    assert node.paths("word") == ["/a.txt"]


def test_each_unreadable_file_is_listed_with_a_readable_reason(
    node: Searcher, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read_text(*_: object) -> str:
        raise MemoryError

    monkeypatch.setattr("aeorsync.node.search.index.read_text", read_text)
    node.put("/a.odt", "/b.odt", "/c.odt", text="equal")
    node.find("word")
    told = [(failure.path, failure.reason) for failure in node.search.state().failures]
    assert [path for path, _ in told] == [f"/{name}.odt" for name in "abc"]
    assert all("too much memory" in reason for _, reason in told)
