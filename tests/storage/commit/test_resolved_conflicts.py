"""Tests that versions discarded in a conflict are retained on all nodes.

They are retained like deleted files. So is the common base version, which merging requires.
"""

import pytest

from aeorsync.core.globs import Filter
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import to_key
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.cluster.members.tombstones import TombstoneCollector
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import delete
from aeorsync.node.storage.changes.resolve import resolve
from aeorsync.node.storage.chunk_access import DAY_MS
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.commit.replaced_versions import MAX_BASE_SIZE
from aeorsync.node.storage.commit.resolved_conflicts import (
    conflict_side_records,
    discarded_version_key,
    find_resolved_conflict,
    list_discarded_versions,
)
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import conflicts, make_conflict, text
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    files,
    get,
    put,
)
from tests.support.timing.clock import FakeClock


def discarded_texts(node: Repository, path: str = "/f") -> list[bytes]:
    with node.view() as view:
        return sorted(text(node, one.version) for one in list_discarded_versions(view, path))


def collect_garbage(node: Repository, clock: FakeClock) -> None:
    clock.now += GRACE_MS + DAY_MS
    GarbageCollector(node, clock).run()


@pytest.mark.parametrize(
    ("settle", "shown", "given"),
    [
        (lambda node: commit_operation(node, resolve, "/f", "winner"), b"second", [b"first"]),
        (lambda node: commit_operation(node, resolve, "/f", "loser"), b"first", [b"second"]),
        (lambda node: commit_operation(node, delete, "/f"), None, [b"first"]),
        (lambda node: put(node, "/f", b"merged"), b"merged", [b"first", b"second"]),
    ],
    ids=["pick the winner", "pick the loser", "delete", "write over both"],
)
def test_discarded_version_is_retained_on_every_node(node, other, settle, shown, given) -> None:
    put(node, "/f", b"first")
    put(other, "/f", b"second")
    exchange(node, other)
    settle(node)
    exchange(node, other)
    assert [(get(one, "/f"), discarded_texts(one)) for one in (node, other)] == [
        (shown, given)
    ] * 2
    assert node.head.root == other.head.root


def test_edit_is_retained_when_deleted_on_a_node_that_had_not_received_it(node, other) -> None:
    """The tombstone can record only the content that its node had."""
    put(node, "/f", b"old")
    exchange(node, other)
    commit_operation(
        other, delete, "/f", conditions=Conditions(base=put(node, "/f", b"new").context)
    )
    exchange(node, other)
    assert (files(node), files(other), discarded_texts(node)) == ({}, {}, [b"new"])
    with other.view() as view:
        [known] = list_discarded_versions(view, "/f")
    assert known.version.content.hash == content_hash(b"new")


def test_discarded_version_expires_at_the_same_time_as_a_deleted_file(node, clock) -> None:
    make_conflict(node, "/f")
    put(node, "/deleted", b"deleted")
    settled = commit_operation(node, resolve, "/f", "winner")
    commit_operation(node, delete, "/deleted")
    graves = TombstoneCollector(node, clock, retention_s=30 * 86_400)
    for days, left in ((20, [b"loser"]), (10, [])):
        clock.now += days * DAY_MS
        graves.collect()
        collect_garbage(node, clock)
        with node.view() as view:
            known = find_resolved_conflict(view, "/f", settled.id)
        can_be_undone = (
            known is not None and not node.chunks_to_fetch([one.content for one in known.sides])[0]
        )
        assert discarded_texts(node) == left
        assert can_be_undone is bool(entry_at(node, "/deleted")) is bool(left)
    assert get(node, "/f") == b"winner"


def test_conflict_at_a_very_long_path_resolves_without_retaining_the_loser(node) -> None:
    path = "/" + "/".join([*["d" * 250] * 16, "f" * 70])
    make_conflict(node, path)
    commit_operation(node, resolve, path, "winner")
    assert (get(node, path), discarded_texts(node, path)) == (b"winner", [])


@pytest.mark.parametrize(
    ("included", "passes"), [("/d/plan", True), ("/d/**", True), ("/e/**", False)]
)
def test_filter_that_passes_a_path_also_passes_its_history(node, included, passes) -> None:
    key, version = to_key("/d/plan"), put(node, "/d/plan", b"text")
    sides = dict(conflict_side_records(key, version, [version]))
    for place in (
        discarded_version_key(key, "1f-1"),
        replaced_versions.replaced_version_key(key, version),
        *sides,
    ):
        assert key_matches_filter(Filter.parse([included]), place) is passes


def test_the_base_of_a_conflict_is_kept_on_every_node_and_outlives_a_collection(
    node, other, clock
) -> None:
    put(node, "/f", b"base")
    exchange(node, other)
    put(node, "/f", b"first")
    put(other, "/f", b"second")
    assert discarded_texts(node) == discarded_texts(other) == []
    exchange(node, other)
    collect_garbage(node, clock)
    assert discarded_texts(node) == discarded_texts(other) == [b"base"]
    assert node.head.root == other.head.root


@pytest.mark.parametrize(
    ("size", "is_collected", "is_kept"),
    [(4, False, True), (4, True, False), (MAX_BASE_SIZE + 1, False, False)],
    ids=["small", "collected meanwhile", "large"],
)
def test_base_of_a_late_edit_is_retained_if_small_and_still_stored(
    node, clock, size, is_collected, is_kept
) -> None:
    keep_no_versions(node)
    seen = put(node, "/f", bytes(size)).context
    put(node, "/f", b"first", base=seen)
    if is_collected:
        collect_garbage(node, clock)
    put(node, "/f", b"second", base=seen)
    assert (conflicts(node), discarded_texts(node)) == (["/f"], [bytes(size)] * is_kept)
