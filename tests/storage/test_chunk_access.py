"""Tests for which chunks access rules make readable, and for upload ownership."""

import random
import sqlite3
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.auth.access import EVERYTHING, NOTHING, Access, Op
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage import chunk_index
from aeorsync.node.storage.changes.operations import delete, rename
from aeorsync.node.storage.chunk_access import (
    DAY_MS,
    UPLOADED,
    TimestampedIdSet,
    UploadedChunks,
)
from aeorsync.node.storage.chunk_index import RETRY_MS, ChunkIndex
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import View
from tests.storage.shortcuts import texts
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import commit_operation, open_repository, put, put_many
from tests.support.timing.clock import FakeClock

ACCESS = Access.from_rule_lists([[("/open/**", "-r------"), ("/single", "-r------")]])


def expected_readable_chunks(node: Repository, paths: list[str]) -> set[bytes]:
    """Compute the readable chunks by brute force."""
    return {
        chunk_id(body) for path in paths if ACCESS.may(path, Op.READ) for body in texts(node, path)
    }


def readable(index: ChunkIndex, *bodies: bytes, access: Access = ACCESS) -> set[bytes]:
    while (ids := index.filter_readable(access, list(map(chunk_id, bodies)), 0)) is None:
        pass
    return ids


def update(index: ChunkIndex) -> None:
    while not index.update():
        pass


@pytest.mark.parametrize("step", [2000, 2])
def test_incremental_readable_set_matches_a_full_scan(
    node: Repository, clock: FakeClock, step: int
) -> None:
    draw = random.Random(7)
    index = ChunkIndex(node, clock, None)
    paths = ["/single", "/open/a", "/open/d/b", "/hidden/a", "/hidden/b", "/open/d/c"]
    bodies = [b"text %d" % number for number in range(8)]
    with patch.object(chunk_index, "_STEP_PATHS", step):
        for _ in range(400):
            path, body = draw.choice(paths), draw.choice(bodies)
            with node.view() as view:
                free = [other for other in paths if view.visible_at(other) is None]
            if path not in free and draw.random() < 0.3:
                commit_operation(node, delete, path)
            elif path not in free and free and draw.random() < 0.5:
                commit_operation(node, rename, path, draw.choice(free))
            else:
                put(node, path, body, base=() if draw.random() < 0.3 else None)
            if draw.random() < 0.1:
                node.store.trim_feed(node.head.seq)
            if draw.random() < 0.3:
                index.update()
            if draw.random() < 0.4:
                assert readable(index, *bodies) == expected_readable_chunks(node, paths)


def test_only_files_covered_by_the_rules_are_read(node: Repository, clock: FakeClock) -> None:
    put(node, "/single", b"a")
    put(node, "/hidden/b", b"b")
    index = ChunkIndex(node, clock, None)
    with patch.object(View, "live_data", autospec=True, side_effect=View.live_data) as read:
        assert readable(index, b"a", b"b", access=NOTHING) == set()
        assert readable(index, b"a", b"b") == {chunk_id(b"a")}
    assert [call.args[1] for call in read.call_args_list] == [b"single"]


def test_a_restart_or_other_rules_read_no_file_again(tmp_path: Path, clock: FakeClock) -> None:
    with closing(open_repository(tmp_path)) as node:
        put(node, "/open/a", b"a")
        put(node, "/open/secret", b"b")
        update(ChunkIndex(node, clock, tmp_path))
    narrow = Access.from_rule_lists([[("/open/secret", "--------"), ("/open/**", "-r------")]])
    with (
        closing(open_repository(tmp_path)) as node,
        patch.object(View, "live_data", side_effect=AssertionError),
    ):
        index = ChunkIndex(node, clock, tmp_path)
        assert len(readable(index, b"a", b"b")) == 2
        assert readable(index, b"a", b"b", access=narrow) == {chunk_id(b"a")}


def test_files_in_other_folders_add_no_steps_to_a_lookup(
    node: Repository, clock: FakeClock
) -> None:
    put_many(node, [f"/hidden/{number}" for number in range(200)], b"hidden")
    index = ChunkIndex(node, clock, None)
    update(index)

    def count_steps(body: bytes) -> int:
        steps: list[None] = []
        assert index._database is not None
        index._database.set_progress_handler(lambda: steps.append(None), 1)
        assert readable(index, body) == set()
        return len(steps)

    count_steps(b"the first call prepares the statements")
    assert abs(count_steps(b"hidden") - count_steps(b"unknown")) < 20


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_damaged_or_foreign_index_is_rebuilt(
    node: Repository, other: Repository, clock: FakeClock, tmp_path: Path, *, is_damaged: bool
) -> None:
    put(other, "/open/old", b"old")
    put(node, "/open/new", b"new")
    update(ChunkIndex(other, clock, tmp_path))
    if is_damaged:
        (tmp_path / "chunks.sqlite3").write_bytes(b"damage" * 1000)
    assert readable(ChunkIndex(node, clock, tmp_path), b"old", b"new") == {chunk_id(b"new")}


def test_a_file_is_indexed_after_its_manifest_arrives(node: Repository, clock: FakeClock) -> None:
    version = put(node, "/open/video", seeded_bytes(9_000_000))
    ids = [name for _, name, _ in node.references(version.content)]
    index = ChunkIndex(node, clock, None)
    with patch.object(node, "references", side_effect=CorruptError("a piece is missing")):
        update(index)
        assert index.filter_readable(ACCESS, ids, clock.now) == set()
    assert index.filter_readable(ACCESS, ids, clock.now + RETRY_MS) == set(ids)


def test_the_index_keeps_only_current_chunks(
    node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    index = ChunkIndex(node, clock, tmp_path)
    for body in (b"first", b"second"):
        put_many(node, ["/a", "/copy"], body)
        update(index)
    with closing(sqlite3.connect(tmp_path / "chunks.sqlite3")) as db:
        assert db.execute("SELECT id FROM chunks").fetchall() == [(chunk_id(b"second")[:16],)]
    index.remove()
    assert not list(tmp_path.glob("chunks.*"))


def test_bounds_cover_all_allowed_paths() -> None:
    assert EVERYTHING.allowed_roots(Op.READ) == ["/"]
    assert NOTHING.allowed_roots(Op.READ) == []
    assert ACCESS.allowed_roots(Op.READ) == ["/open", "/single"]
    assert Access.from_rule_lists([[("/a/**", "-r------"), ("/a/b/*", "-r------")]]).allowed_roots(
        Op.READ
    ) == ["/a"]
    assert Access.from_rule_lists([[("!/a/**", "-r------")]]).allowed_roots(Op.READ) == ["/"]
    assert Access.from_rule_lists([[("**/x", "-r------"), ("/a/**", "-r------")]]).allowed_roots(
        Op.READ
    ) == ["/"]
    assert Access.from_rule_lists([[("/a/**", "c-------")]]).allowed_roots(Op.READ) == []
    both = Access.from_rule_lists([[("**", "-r------")], [("/a/**", "-r------")]])
    assert both.allowed_roots(Op.READ) == ["/a"]


def test_uploaded_chunks_are_remembered_per_owner_for_a_day(
    node: Repository, clock: FakeClock
) -> None:
    ids = [chunk_id(b"%d" % number) for number in range(1000)]
    ann, bob = b"a" * 16, b"b" * 16
    brought = UploadedChunks(node.store, clock)
    brought.record_upload(ann, ids[:600])
    brought.record_upload(bob, ids[500:])
    again = UploadedChunks(node.store, clock)
    for known in (brought, again):
        assert known.filter_uploaded(ann, ids) == set(ids[:600])
        assert known.filter_uploaded(bob, ids) == set(ids[500:])
        assert known.filter_uploaded(b"c" * 16, ids) == set()
    clock.now += DAY_MS
    assert brought.filter_uploaded(ann, ids) == set()
    brought.record_upload(ann, ids[:1])
    assert brought.filter_uploaded(ann, ids) == set(ids[:1])
    assert len(UPLOADED.all(node)) == 1


def test_oldest_upload_records_are_dropped_at_the_limit(
    node: Repository, clock: FakeClock
) -> None:
    brought = UploadedChunks(node.store, clock, limit=100)
    ids = [chunk_id(b"%d" % number) for number in range(150)]
    for at in range(0, 150, 30):
        brought.record_upload(b"a" * 16, ids[at : at + 30])
    assert brought.filter_uploaded(b"a" * 16, ids) == set(ids[60:])
    assert len(UPLOADED.all(node)) == 3
    assert UploadedChunks(node.store, clock).filter_uploaded(b"a" * 16, ids) == set(ids[60:])


def test_id_set_filters_and_expires_by_time() -> None:
    ids = TimestampedIdSet()
    ids.add([b"a", b"b"], 10)
    ids.add([b"b", b"c"], 20)
    assert ids.find_present([b"a", b"b", b"c", b"d"]) == {b"a", b"b", b"c"}
    assert ids.find_present([b"a", b"b", b"c"], 11) == {b"b", b"c"}
    ids.remove_older_than(11)
    assert ids.find_present([b"a", b"b", b"c"]) == {b"b", b"c"}
