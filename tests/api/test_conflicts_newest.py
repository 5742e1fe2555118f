"""Folders in which nobody has to decide: the newest version holds, the others can come back."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.core.paths import TreePath
from aeorsync.storage.repository import Repository
from tests.api.conftest import Browser, running
from tests.support.repositories import exchange, memory_repository, open_repository, put

FOLDER = TreePath("/auto")


@pytest.fixture
def call(loop: asyncio.Runner, tmp_path: Path) -> Iterator[Browser]:
    """A node with a conflict in /auto, where nobody has to decide, and one elsewhere."""
    repository = open_repository(tmp_path)
    context = running(tmp_path, repository=repository)
    here = loop.run(context.__aenter__())
    browser = Browser(loop, here)
    say(browser, "newest")
    for path in ("/auto/a", "/b"):
        put(repository, path, b"older", base=())
        put(repository, path, b"newest", base=())
    yield browser
    loop.run(context.__aexit__(None, None, None))


def say(call: Browser, what: str) -> None:
    """Say what becomes of conflicts in the folder."""
    call.here.node.repository.policies.change(FOLDER, {"conflicts": what}).result()


def listed(call: Browser) -> list[str]:
    return [one["path"] for one in call("GET", "/sync/conflicts").json()["items"]]


def losers(call: Browser) -> list[int]:
    """How many losers a reader of changes hears of, by path."""
    files = call("POST", "/sync/diff", json={}).json()["changes"]["files_added"]
    return [len(one.get("losers", ())) for one in sorted(files, key=lambda one: str(one["path"]))]


def test_only_where_somebody_has_to_decide_is_there_a_conflict(call: Browser) -> None:
    assert listed(call) == ["/b"]
    assert losers(call) == [0, 1]
    assert call("GET", "/sync/conflicts/auto/a").status_code == 404
    assert call("POST", "/sync/conflicts/auto/a", json={"pick": "loser"}).status_code == 404
    assert "x-aeorsync-conflict" not in call("GET", "/files/auto/a").headers
    assert call("GET", "/files/auto/a").content == b"newest"
    [row] = call("GET", "/files/auto/").json()["items"]
    assert row["conflict"] is False
    assert call("GET", "/system/stats").json()["counts"]["conflicts"] == 1


def test_the_other_version_is_listed_and_comes_back(call: Browser) -> None:
    [lost] = call("GET", "/versions/history/auto/a").json()["kept"]
    assert call("GET", f"/files/auto/a?version={lost['version']}").content == b"older"
    answer = call("POST", "/versions/restore/auto/a", json={"version": lost["version"]})
    assert answer.status_code == 200, answer.text
    assert call("GET", "/files/auto/a").content == b"older"
    kept = {one["size"] for one in call("GET", "/versions/history/auto/a").json()["kept"]}
    assert len(b"newest") in kept


def test_it_is_a_conflict_again_once_somebody_has_to_decide(call: Browser) -> None:
    before = call("POST", "/sync/diff", json={}).json()["policies"]
    root = call.here.node.repository.head.root
    say(call, "keep")
    assert listed(call) == ["/auto/a", "/b"]
    assert losers(call) == [1, 1]
    assert call("POST", "/sync/diff", json={}).json()["policies"] != before
    say(call, "newest")
    assert listed(call) == ["/b"]
    assert call.here.node.repository.head.root != root  # records of the system are in the tree


def test_a_file_and_a_folder_of_one_name_stay_a_conflict(call: Browser) -> None:
    ours = call.here.node.repository
    other = memory_repository(8)
    put(ours, "/auto/both", b"file")
    put(other, "/auto/both/inside", b"file")
    exchange(ours, other)
    other.close()
    assert listed(call) == ["/auto/both", "/b"]


def test_nodes_agree_whatever_each_has_heard_of_the_policy(call: Browser) -> None:
    ours = call.here.node.repository
    other: Repository = memory_repository(8)
    exchange(ours, other)
    put(ours, "/auto/c", b"ours")
    put(other, "/auto/c", b"theirs")
    exchange(ours, other)
    assert ours.head.root == other.head.root
    assert [one.path for one in other.conflicts()] == ["/b"]
    other.close()
