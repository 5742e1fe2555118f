"""A node that takes no changes of files from clients, and still does all the rest."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from aeorsync.core.paths import TreePath, to_key
from tests.api.conftest import Browser, running
from tests.support.repositories import files, memory_repository, open_repository, pull, put

WHY = "this node takes no changes from clients"


@pytest.fixture
def call(loop: asyncio.Runner, tmp_path: Path) -> Iterator[Browser]:
    """A node that refuses, with a file, a deleted one, and a snapshot."""

    repository = open_repository(tmp_path)
    put(repository, "/a", b"a")
    put(repository, "/d/b", b"b")
    put(repository, "/c", b"1")
    put(repository, "/c", b"2", base=())
    context = running(tmp_path, repository=repository)
    here = loop.run(context.__aenter__())
    refusal = AsyncMock(return_value=WHY)
    here.node.member.refusal = refusal  # type: ignore[method-assign]
    yield Browser(loop, here)
    loop.run(context.__aexit__(None, None, None))


@pytest.mark.parametrize(
    ("method", "url", "fields"),
    [
        ("PUT", "/files/new", {"content": b"1"}),
        ("PUT", "/files/a", {"content": b"1"}),
        ("DELETE", "/files/a", {}),
        ("DELETE", "/files/d?recursive=true", {}),
        ("PATCH", "/files/a", {"json": {"to": "/e"}}),
        ("POST", "/files/mkdir", {"json": {"path": "/new"}}),
        ("POST", "/files/copy", {"json": {"paths": ["/a"], "destination": "/d"}}),
        ("POST", "/files/batch", {"json": {"changes": [{"op": "delete", "path": "/a"}]}}),
        ("PUT", "/links/l", {"json": {"target": "a"}}),
        ("POST", "/sync/conflicts", {"json": {"pick": "winner", "paths": ["/c"]}}),
        ("POST", "/sync/conflicts/c", {"json": {"pick": "loser"}}),
        ("POST", "/blobs/commit", {"json": {"deletes": [{"path": "/a"}]}}),
    ],
)
def test_every_change_of_a_file_is_refused_with_the_reason(
    call: Browser, method: str, url: str, fields: dict[str, Any]
) -> None:
    before = files(call.here.node.repository)
    reply = call(method, url, **fields)
    assert (reply.status_code, reply.json()["code"]) == (403, "READ_ONLY"), reply.text
    assert reply.json()["error"] == WHY
    assert files(call.here.node.repository) == before


def test_a_snapshot_is_made_and_cannot_be_restored(call: Browser) -> None:
    made = call("POST", "/versions/snapshots", json={"name": "s"})
    assert made.status_code == 201
    repository = call.here.node.repository
    other = memory_repository(8)
    put(other, "/a", b"newer")
    pull(repository, other)
    other.close()
    assert call("POST", "/versions/restore", json={"name": "s"}).status_code == 403


def test_changes_of_other_nodes_are_taken(call: Browser) -> None:
    repository, other = call.here.node.repository, memory_repository(8)
    put(other, "/theirs", b"2")
    pull(repository, other)
    other.close()
    assert call("GET", "/files/theirs").content == b"2"
    with repository.view() as view:
        assert view.live_data(to_key(TreePath("/theirs")))


def test_keys_can_still_be_made(call: Browser) -> None:
    assert call("POST", "/auth/keys", json={"label": "new"}).status_code == 201
