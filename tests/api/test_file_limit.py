"""No route adds a file that some member of the cluster would not accept."""

from pathlib import Path
from unittest.mock import patch

import httpx
import pytest

from aeorsync.core.paths import join
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NODES
from aeorsync.node.storage.records.record_cache import put_record
from aeorsync.wire import limits
from tests.api.blob_calls import commit, file_entry, hex_ids, upload
from tests.support.api.nodes import NodeClient, Start
from tests.support.api.public_links import CURL, request_as_visitor
from tests.support.messages import assert_mentions

GIB = 1 << 30
OLD_LIMIT, NEW_LIMIT = 1_000, 5_000
LARGE = b"x" * (OLD_LIMIT + 1)
SEALED = "application/vnd.aeorsync.sealed"


@pytest.fixture
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "UNANNOUNCED_MAX_FILE", OLD_LIMIT)
    monkeypatch.setattr(limits, "MAX_FILE", NEW_LIMIT)


def add_member(call: NodeClient, record: bytes | None = b'{"name":"attic"}') -> None:
    """Add node 2 with its metadata, by default as 0.5.0 writes it."""
    repository = call.repository
    Members(repository).add_missing([2])
    if record is not None:
        path = join(NODES, "2.json")
        repository.commit(lambda draft: put_record(repository, draft, path, record)).result()


def announced(call: NodeClient) -> tuple[int, str]:
    config = call.json("GET", "/blobs/config")
    return config["max_file_size"], config["limiting_node"]


def assert_refused(reply: httpx.Response, *facts: str) -> None:
    assert reply.status_code == 413, reply.text
    assert_mentions(reply.json()["error"], *facts)


def test_the_limit_is_the_lowest_among_the_current_members(call: NodeClient) -> None:
    assert announced(call) == (100 * GIB, "")
    add_member(call, None)
    assert announced(call) == (0, "2")
    add_member(call)
    assert announced(call) == (0, "attic")
    add_member(call, b'{"name":"attic","max_file_size":%d}' % (500 * GIB))
    assert announced(call) == (100 * GIB, "")
    add_member(call)
    Members(call.repository).remove(2)
    assert announced(call) == (100 * GIB, "")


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


@pytest.mark.usefixtures("small_limits")
def test_a_commit_names_the_node_to_upgrade_and_changes_nothing(call: NodeClient) -> None:
    add_member(call)
    upload(call, LARGE, LARGE[1:])
    fitting = file_entry("/fits", LARGE[1:])
    assert_refused(commit(call, fitting, file_entry("/large", LARGE)), "upgrade", "attic")
    assert call.read("/fits") is None
    assert commit(call, fitting).status_code == 200


@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize("url", ["/files/new", "/dav/new", "/files/new?fork=draft"])
def test_a_put_obeys_the_limit_of_an_older_member(call: NodeClient, url: str) -> None:
    call.json("POST", "/versions/forks", json={"name": "draft"})
    add_member(call)
    assert call.status("PUT", url, content=LARGE) == 413
    assert call.status("GET", url) == 404


@pytest.mark.usefixtures("small_limits")
def test_a_file_over_the_limit_can_be_moved_and_restored_but_not_copied(call: NodeClient) -> None:
    call.json("PUT", "/files/a/large", content=LARGE)
    add_member(call)
    call("POST", "/files/copy", json={"paths": ["/a/large"], "destination": "/copies"})
    assert call.read("/copies/large") is None
    assert call.status("MOVE", "/dav/a", headers={"Destination": "/dav/b"}) == 201
    moved = commit(call, file_entry("/c", LARGE), deletes=[{"path": "/b/large"}])
    assert moved.status_code == 200
    call.json("DELETE", "/files/c")
    call.json("POST", "/files/restore", json={"path": "/c"})
    assert call.read("/c") == LARGE


@pytest.mark.usefixtures("small_limits")
def test_an_import_with_a_file_over_the_limit_changes_nothing(
    call: NodeClient, start: Start, tmp_path: Path
) -> None:
    call.json("PUT", "/files/a", content=b"small")
    call.json("PUT", "/files/large", content=LARGE)
    other = start(tmp_path / "other")
    add_member(other)
    archive = call("POST", "/versions/export").content
    assert_refused(other("POST", "/versions/import", content=archive), "/large", "attic")
    assert other.read("/a") is None


@pytest.mark.usefixtures("small_limits")
def test_an_upload_link_refuses_a_file_without_naming_nodes_or_paths(call: NodeClient) -> None:
    call.json("POST", "/files/mkdir", json={"path": "/inbox"})
    link = {"public_link": {"path": "/inbox", "hand_in": True}}
    url = call.json("POST", "/auth/keys", json=link)["url"] + "/film"
    add_member(call)
    whole = request_as_visitor(call, url, CURL, method="PUT", content=LARGE)
    part = request_as_visitor(call, f"{url}?upload=1&size={len(LARGE)}", CURL, method="PATCH")
    assert (whole.status_code, part.status_code) == (413, 413)
    assert "attic" not in whole.text + part.text
    assert "inbox" not in whole.text + part.text
    assert "upgrade" not in whole.text + part.text


@pytest.mark.usefixtures("small_limits")
def test_a_refused_restore_names_the_file_that_is_over_the_limit(call: NodeClient) -> None:
    call.json("PUT", "/files/a/large", content=LARGE)
    call.json("POST", "/versions/snapshots", json={"name": "before"})
    call.json("PUT", "/files/a/large", content=b"small")
    add_member(call)
    assert_refused(call("POST", "/versions/restore", json={"name": "before"}), "/a/large", "attic")


@pytest.mark.usefixtures("small_limits")
def test_the_padding_of_an_encrypted_file_counts_only_for_older_members(call: NodeClient) -> None:
    padded, padded_for_old = bytes(NEW_LIMIT + 150), bytes(OLD_LIMIT + 30)
    upload(call, padded, padded_for_old)
    assert commit(call, file_entry("/plain", padded)).status_code == 413
    assert commit(call, file_entry("/a", padded, content_type=SEALED)).status_code == 200
    add_member(call)
    assert commit(call, file_entry("/b", padded_for_old, content_type=SEALED)).status_code == 413


def test_a_file_that_the_node_cuts_into_too_many_chunks_is_refused(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_FILE_CHUNKS", 2)
    assert call.status("PUT", "/files/two", content=bytes(2 << 18)) == 201
    assert_refused(call("PUT", "/files/three", content=bytes(3 << 18)), "chunks")
