"""No route adds a file over the limit."""

from collections.abc import Callable
from pathlib import Path
from unittest.mock import patch

import httpx
import pytest

from aeorsync.node.storage.content.files import FileReader
from aeorsync.wire import limits
from tests.api.blob_calls import commit, file_entry, hex_ids, upload
from tests.support.api.nodes import NodeClient, Start
from tests.support.api.public_links import CURL, request_as_visitor
from tests.support.messages import assert_mentions

GIB = 1 << 30
LIMIT = 1_000
LARGE = b"x" * (LIMIT + 1)
SEALED = "application/vnd.aeorsync.sealed"


@pytest.fixture
def lower_limit(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Return a function that lowers the limit, so that a test can first store a larger file."""
    return lambda: monkeypatch.setattr(limits, "MAX_FILE", LIMIT)


def assert_refused(reply: httpx.Response, *facts: str) -> None:
    assert reply.status_code == 413, reply.text
    assert_mentions(reply.json()["error"], *facts)


@pytest.mark.parametrize("states_size", [True, False])
def test_a_commit_over_100_gib_is_refused_before_the_file_is_read(
    call: NodeClient, *, states_size: bool
) -> None:
    chunk, count = bytes(1 << 18), 100 * 4096 + 1
    upload(call, chunk)
    file: dict[str, object] = {"path": "/image", "chunks": hex_ids(chunk) * count}
    if states_size:
        file["size"] = count * len(chunk)
    with patch.object(FileReader, "compute_hash", side_effect=AssertionError):
        reply = commit(call, file)
    assert_refused(reply, "100 GiB")
    assert reply.json()["path"] == "/image"


def test_a_commit_over_the_limit_names_the_file_and_changes_nothing(
    call: NodeClient, lower_limit
) -> None:
    lower_limit()
    upload(call, LARGE, LARGE[1:])
    fitting = file_entry("/fits", LARGE[1:])
    assert_refused(commit(call, fitting, file_entry("/large", LARGE)), "/large", "limit")
    assert call.read("/fits") is None
    assert commit(call, fitting).status_code == 200


@pytest.mark.parametrize("url", ["/files/new", "/dav/new", "/files/new?fork=draft"])
def test_a_put_obeys_the_limit(call: NodeClient, lower_limit, url: str) -> None:
    call.json("POST", "/versions/forks", json={"name": "draft"})
    lower_limit()
    assert call.status("PUT", url, content=LARGE) == 413
    assert call.status("GET", url) == 404


def test_a_file_over_the_limit_can_be_moved_and_restored_but_not_copied(
    call: NodeClient, lower_limit
) -> None:
    call.json("PUT", "/files/a/large", content=LARGE)
    lower_limit()
    call("POST", "/files/copy", json={"paths": ["/a/large"], "destination": "/copies"})
    assert call.read("/copies/large") is None
    assert call.status("MOVE", "/dav/a", headers={"Destination": "/dav/b"}) == 201
    moved = commit(call, file_entry("/c", LARGE), deletes=[{"path": "/b/large"}])
    assert moved.status_code == 200
    call.json("DELETE", "/files/c")
    call.json("POST", "/files/restore", json={"path": "/c"})
    assert call.read("/c") == LARGE


def test_an_import_with_a_file_over_the_limit_changes_nothing(
    call: NodeClient, lower_limit, start: Start, tmp_path: Path
) -> None:
    call.json("PUT", "/files/a", content=b"small")
    call.json("PUT", "/files/large", content=LARGE)
    other = start(tmp_path / "other")
    lower_limit()
    archive = call("POST", "/versions/export").content
    assert_refused(other("POST", "/versions/import", content=archive), "/large", "limit")
    assert other.read("/a") is None


def test_an_upload_link_refuses_a_file_without_naming_its_path(
    call: NodeClient, lower_limit
) -> None:
    call.json("POST", "/files/mkdir", json={"path": "/inbox"})
    link = {"public_link": {"path": "/inbox", "hand_in": True}}
    url = call.json("POST", "/auth/keys", json=link)["url"] + "/film"
    lower_limit()
    whole = request_as_visitor(call, url, CURL, method="PUT", content=LARGE)
    part = request_as_visitor(call, f"{url}?upload=1&size={len(LARGE)}", CURL, method="PATCH")
    assert (whole.status_code, part.status_code) == (413, 413)
    assert "inbox" not in whole.text + part.text


def test_a_refused_restore_names_the_file_that_is_over_the_limit(
    call: NodeClient, lower_limit
) -> None:
    call.json("PUT", "/files/a/large", content=LARGE)
    call.json("POST", "/versions/snapshots", json={"name": "before"})
    call.json("PUT", "/files/a/large", content=b"small")
    lower_limit()
    assert_refused(call("POST", "/versions/restore", json={"name": "before"}), "/a/large", "limit")


def test_the_padding_of_an_encrypted_file_does_not_count(call: NodeClient, lower_limit) -> None:
    padded, too_large = bytes(LIMIT + 30), bytes(LIMIT + 50)
    upload(call, padded, too_large)
    lower_limit()
    assert commit(call, file_entry("/plain", padded)).status_code == 413
    assert commit(call, file_entry("/a", padded, content_type=SEALED)).status_code == 200
    assert commit(call, file_entry("/b", too_large, content_type=SEALED)).status_code == 413


def test_a_file_that_the_node_cuts_into_too_many_chunks_is_refused(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_FILE_CHUNKS", 2)
    assert call.status("PUT", "/files/two", content=bytes(2 << 18)) == 201
    assert_refused(call("PUT", "/files/three", content=bytes(3 << 18)), "chunks")
