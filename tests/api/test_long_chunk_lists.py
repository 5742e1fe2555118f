"""Commits and diffs of a file with more chunks than one window."""

import pytest

from aeorsync.core.chunks.packed import PackedIds
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.node.api.sync.diff_page import DiffPage
from aeorsync.node.storage.content.assembly import FilePlan, KnownHashes
from tests.api.blob_calls import (
    commit,
    commit_files,
    commit_framed,
    fetch_chunks_json,
    file_entry,
    hex_ids,
    upload,
)
from tests.support.api.nodes import NodeClient
from tests.support.storage.chunk_windows import (
    make_parts,
    peak_bytes,
    put_parts,
    set_window,
    store_parts,
)
from tests.support.storage.repositories import entry_at, get, put

PARTS = make_parts(100)
WRITER = ("/open/**", "crudl---")


@pytest.fixture(autouse=True)
def _small_window(monkeypatch: pytest.MonkeyPatch) -> None:
    set_window(monkeypatch, 10)


def test_files_are_assembled_across_windows(call: NodeClient) -> None:
    files = [file_entry("/long", *PARTS, *PARTS[:15]), file_entry("/short", *PARTS[:2])]
    assert commit_framed(call, files, PARTS).status_code == 200
    assert get(call.repository, "/long") == b"".join(PARTS + PARTS[:15])
    assert get(call.repository, "/short") == b"".join(PARTS[:2])


def test_missing_chunk_in_a_late_window_is_named(call: NodeClient) -> None:
    upload(call, *PARTS[:-1])
    reply = commit(call, file_entry("/long", *PARTS))
    assert (reply.status_code, reply.json()["missing"]) == (400, hex_ids(PARTS[-1]))
    assert get(call.repository, "/long") is None


def test_limited_key_cannot_use_or_detect_a_hidden_chunk_in_any_window(call: NodeClient) -> None:
    token, hidden, absent = call.here.key(WRITER), b"hidden" * 200, b"absent" * 200
    put(call.repository, "/hidden", hidden)
    assert upload(call, *PARTS, token=token) == {"created": 100, "exists": 0}
    late = commit(call, file_entry("/open/a", *PARTS, hidden), token=token)
    assert (late.status_code, late.json()["missing"]) == (400, hex_ids(hidden))
    probes = [
        commit(call, file_entry("/open/a", b"first" * 300, *PARTS, last), token=token).json()
        for last in (hidden, absent)
    ]
    assert probes[0] == probes[1]
    commit_files(call, file_entry("/open/a", *PARTS), token=token)


def test_limited_key_may_fetch_the_chunks_of_a_packed_page(call: NodeClient) -> None:
    put_parts(call.repository, "/open/a", PARTS)
    token = call.here.key(WRITER)
    call.json("POST", "/sync/diff", json={"packed": True, "include_needed": False}, token=token)
    call("DELETE", "/files/open/a")
    assert [data for _, data in fetch_chunks_json(call, hex_ids(*PARTS), token=token)] == PARTS


def test_assembly_and_packed_page_take_under_100_bytes_for_each_chunk(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_window(monkeypatch, 100)
    repository, parts = call.repository, make_parts(10_000)
    ids = b"".join(store_parts(repository, parts))
    plan = FilePlan("/long", PackedIds(ids), content_hash(b"".join(parts)))
    known = KnownHashes(is_confirmed=lambda _: True)
    assert peak_bytes(lambda: repository.assemble_files([plan], known)) < 100 * len(parts)

    put_parts(repository, "/long", parts)
    page = DiffPage(
        repository, bytes(32), exact=True, bounds_chunks=False, packed=True, lists_needed=False
    )
    key, entry = to_key(parse("/long")), entry_at(repository, "/long")
    assert peak_bytes(lambda: page.add_for_known_state(key, entry, 0)) < 100 * len(parts)
    [file] = page.reply("", more=False, full=True).changes.files_added
    assert file.chunk_ids == b"".join(map(chunk_id, parts))
