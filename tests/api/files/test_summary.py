"""The summary of a folder: its totals, its cover, its limit, and what a limited key learns."""

from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.private import layout
from aeorsync.node.api.files import summary
from tests.api.api_requests import put, put_symlink, snapshot, status_and_code
from tests.support.api.nodes import NodeClient

NOTHING = {"files": 0, "size": 0, "mtime": None, "images": 0, "cover": None, "is_complete": True}


def summarize(call: NodeClient, folder: str, token: str | None = None, **query: Any) -> Any:
    """Return a summary with only the path of its cover."""
    found = call.json("GET", "/search/summary", params={"in": folder, **query}, token=token)
    assert found.pop("path") == folder
    return found | {"cover": found["cover"] and found["cover"]["path"]}


@pytest.fixture(autouse=True, params=[1, 1000], ids=["queued", "immediate"])
def photos(
    call: NodeClient, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(summary, "MAX_INLINE_ROWS", request.param)
    put(call, "/p/2025/b.heic", b"1", mtime="2000")
    put(call, "/p/2026/a.jpg", b"22", mtime="1000")
    put(call, "/p/2026/.thumbs/a.jpg", b"333", mtime="3000")
    put(call, "/p/notes.txt", b"4444", mtime="4000")
    put(call, "/p2/c.jpg", b"55555", mtime="5000")
    put_symlink(call, "/p/link", "/p2/c.jpg")


def test_summary_adds_up_all_depths_and_its_cover_is_the_newest_visible_image(
    call: NodeClient,
) -> None:
    totals = {"files": 4, "size": 10, "mtime": 4000, "images": 2, "is_complete": True}
    assert summarize(call, "/p") == totals | {"cover": "/p/2025/b.heic"}
    assert summarize(call, "/")["size"] == 15
    assert summarize(call, "/p/2026/.thumbs")["images"] == 1


def test_summary_says_when_the_limit_left_files_out(call: NodeClient) -> None:
    assert summarize(call, "/p", limit=4)["is_complete"]
    first = summarize(call, "/p", limit=1)
    assert (first["files"], first["size"], first["is_complete"]) == (1, 1, False)
    assert status_and_code(call("GET", "/search/summary?limit=0"))[0] == 400


def test_summary_reveals_nothing_of_files_that_the_key_may_not_list(call: NodeClient) -> None:
    key, _ = call.here.make_key(rules=(KeyRule("/p/2026/a.jpg", "-r--l---"),))
    totals = {"files": 1, "size": 2, "mtime": 1000, "images": 1, "is_complete": True}
    assert summarize(call, "/", key, limit=1) == totals | {"cover": "/p/2026/a.jpg"}
    assert summarize(call, "/p2", key) == summarize(call, "/missing", key) == NOTHING


def test_image_that_the_key_may_only_list_is_not_a_cover(call: NodeClient) -> None:
    key, _ = call.here.make_key(rules=(KeyRule("/p2/**", "----l---"),))
    assert summarize(call, "/p2", key) == NOTHING | {"files": 1, "size": 5, "mtime": 5000}


def test_summary_of_a_snapshot_counts_the_files_of_that_time(call: NodeClient) -> None:
    snapshot(call, "before")
    put(call, "/p2/later.txt", b"1")
    assert summarize(call, "/p2", snapshot="before")["files"] == 1
    assert summarize(call, "/p2")["files"] == 2


@pytest.mark.parametrize("folder", ["/", "/other"])
@pytest.mark.parametrize(
    "rules",
    [
        (KeyRule("/p2/**", "-r--l---"),),
        (
            KeyRule("/other/**", "--------"),
            KeyRule("/p/**", "--------"),
            KeyRule("/**", "-r--l---"),
        ),
    ],
    ids=["granted", "denied"],
)
def test_summary_skips_forbidden_folders_without_reading_their_entries(
    call: NodeClient, folder: str, rules: tuple[KeyRule, ...]
) -> None:
    for number in range(20):
        put(call, f"/other/{number}/a", b"1")
    key, _ = call.here.make_key(rules=rules)
    with patch.object(summary, "decode_entry", wraps=summary.decode_entry) as decode:
        assert summarize(call, folder, key)["files"] == (1 if folder == "/" else 0)
    assert decode.call_count < 10


@pytest.mark.parametrize("glob", ["/p/*/a.jpg", "/**/2026/a.jpg", "!/p2/**"])
def test_summary_skips_no_folder_that_a_pattern_opens(call: NodeClient, glob: str) -> None:
    key, _ = call.here.make_key(rules=(KeyRule(glob, "-r--l---"),))
    assert summarize(call, "/", key)["size"] == (10 if glob.startswith("!") else 2)


def test_summary_includes_the_store_of_a_granted_private_folder(call: NodeClient) -> None:
    marker_type = {"Content-Type": layout.MARKER_TYPE}
    call("PUT", "/files/diary", content=layout.MARKER_CONTENT, headers=marker_type)
    for name in layout.KDF_FILE, "AAA/BBB":
        put(call, f"/diary.private/{name}", b"1")
    rules = KeyRule("/diary", "-r--l---"), KeyRule("/diary/**", "-r--l---")
    key, _ = call.here.make_key(rules=rules)
    assert summarize(call, "/diary.private", key)["files"] == 2
