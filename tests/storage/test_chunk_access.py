"""Tests for which chunks access rules make readable, and for upload ownership."""

import random
from unittest.mock import patch

import pytest

from aeorsync.core.auth.access import EVERYTHING, NOTHING, Access, Op
from aeorsync.core.hashing import chunk_id
from aeorsync.storage import chunk_access
from aeorsync.storage.changes.operations import delete, rename
from aeorsync.storage.chunk_access import (
    DAY_MS,
    UPLOADED,
    ReadableChunks,
    TimestampedIdSet,
    UploadedChunks,
)
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.views import View
from tests.storage.shortcuts import texts
from tests.support.clock import FakeClock
from tests.support.repositories import commit_operation, put

ACCESS = Access.from_rule_lists([[("/open/**", "-r------"), ("/single", "-r------")]])


def expected_readable_chunks(node: Repository, paths: list[str]) -> set[bytes]:
    """Compute the readable chunks by brute force."""
    return {
        chunk_id(body) for path in paths if ACCESS.may(path, Op.READ) for body in texts(node, path)
    }


@pytest.mark.parametrize("behind", [100_000, 3])
def test_incremental_readable_set_matches_a_full_scan(
    node: Repository, clock: FakeClock, behind: int
) -> None:
    draw, found = random.Random(7), ReadableChunks(node, ACCESS, clock)
    paths = ["/single", "/open/a", "/open/d/b", "/hidden/a", "/hidden/b", "/open/d/c"]
    bodies = [b"text %d" % number for number in range(8)]
    with patch.object(chunk_access, "_MAX_BEHIND", behind):
        for _ in range(150):
            path, body = draw.choice(paths), draw.choice(bodies)
            with node.view() as view:
                free = [other for other in paths if view.visible_at(other) is None]
            if path not in free and draw.random() < 0.3:
                commit_operation(node, delete, path)
            elif path not in free and free and draw.random() < 0.5:
                commit_operation(node, rename, path, draw.choice(free))
            else:
                put(node, path, body, base=() if draw.random() < 0.3 else None)
            if draw.random() < 0.4:
                assert found.filter_readable(
                    list(map(chunk_id, bodies))
                ) == expected_readable_chunks(node, paths)


def test_only_paths_covered_by_the_rules_are_walked(node: Repository, clock: FakeClock) -> None:
    put(node, "/open/a", b"a")
    put(node, "/hidden/b", b"b")
    with patch.object(View, "walk", autospec=True, side_effect=View.walk) as walk:
        assert ReadableChunks(node, ACCESS, clock).filter_readable(
            [chunk_id(b"a"), chunk_id(b"b")]
        ) == {chunk_id(b"a")}
    assert [call.args[1] for call in walk.call_args_list] == ["/open", "/single"]


def test_no_lookup_happens_without_read_access(node: Repository, clock: FakeClock) -> None:
    put(node, "/open/a", b"a")
    with patch.object(node, "view", side_effect=AssertionError):
        assert ReadableChunks(node, NOTHING, clock).filter_readable([chunk_id(b"a")]) == set()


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
    assert len(ids) == 2
