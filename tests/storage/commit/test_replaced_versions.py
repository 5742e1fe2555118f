"""Tests that the version history retains every replaced version."""

from contextlib import closing
from operator import attrgetter

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import to_key
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from aeorsync.node.cluster.pull.plan import make_plan
from aeorsync.node.storage.changes.operations import delete, rename, undelete
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.replaced_versions import (
    MAX_PER_MINUTE,
    MIN_LIFETIME_MS,
    find_past_version,
    past_versions,
    replaced_version_key,
)
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.records.policies import POLICIES
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.sync import pack
from tests.storage.shortcuts import lose_record, text
from tests.support.storage.memory_store import MemoryStore
from tests.support.storage.repositories import (
    commit_operation,
    exchange,
    files,
    get,
    memory_repository,
    open_repository,
    put,
    put_many,
)
from tests.support.timing.clock import FakeClock


def past_contents(node: Repository, path: str = "/f") -> dict[bytes, str]:
    """Return the past contents at a path, each with the way it ended."""
    return {text(node, one.version): one.end for one in sorted_past_versions(node, path)}


def sorted_past_versions(node: Repository, path: str = "/f") -> list:
    with node.view() as view:
        return sorted(past_versions(view, path), key=lambda one: one.arrived_ms)


def write_versions(
    node: Repository, clock, *bodies: bytes, path: str = "/f", stands: int = HOUR_MS, **state
):
    """Write versions, advancing the clock after each. Return the last one."""
    for body in bodies:
        version = put(node, path, body, **state)
        clock.now += stands
    return version


def test_each_save_retains_the_previous_version_with_its_time_and_author(node, clock) -> None:
    first = write_versions(node, clock, b"one", by=Intent(author=7), mtime=5)
    second = write_versions(node, clock, b"two", by=Intent(author=8), executable=True)
    put(node, "/f", b"three")
    found = sorted_past_versions(node)
    facts = attrgetter("id", "stamp", "node", "author", "content", "mtime", "mode")
    for one, was in zip(found, (first, second), strict=True):
        assert (facts(one.version), one.arrived_ms, one.end) == (
            facts(was),
            was.updated,
            "replaced",
        )
    assert found[0].until == pytest.approx(second.updated, abs=10)
    with node.view() as view:
        assert find_past_version(view, "/f", first.id) == found[0].version
    assert files(node) == {"/f": b"three"}


def test_what_is_replaced_by_a_move_or_by_a_new_file_after_a_deletion_is_kept(node, clock) -> None:
    put(node, "/g", b"moved")
    write_versions(node, clock, b"under the move")
    for operation, *paths in ((delete, "/f"), (rename, "/g", "/f")):
        commit_operation(node, operation, *paths)
        assert past_contents(node) == {b"under the move": "deleted"}
        clock.now += HOUR_MS
    commit_operation(node, delete, "/f")
    commit_operation(node, undelete, "/f")
    assert get(node, "/f") == b"moved"
    assert past_contents(node) == {b"under the move": "deleted", b"moved": "deleted"}


def test_deleted_version_is_retained_despite_a_concurrent_new_file(node, other, clock) -> None:
    write_versions(node, clock, b"hers")
    commit_operation(node, delete, "/f")
    put(other, "/f", b"his")
    exchange(node, other)
    assert past_contents(node) == {b"hers": "deleted"}
    clock.now += HOUR_MS
    put(other, "/f", b"new")
    exchange(node, other)
    for one in (node, other):
        ends = {was.version.content.size: was.end for was in sorted_past_versions(one)}
        assert ends == {4: "deleted", 3: "replaced"}


def test_moved_file_is_retained_even_if_edited_immediately(node, clock) -> None:
    write_versions(node, clock, b"old", path="/d/f")
    commit_operation(node, rename, "/d", "/e")
    put(node, "/e/f", b"new")
    assert past_contents(node, "/e/f") == {b"old": "replaced"}


@pytest.mark.parametrize("ahead_ms", [-20_000, 20_000])
def test_versions_are_retained_despite_clock_skew_between_nodes(node, clock, ahead_ms) -> None:
    there = memory_repository(8, FakeClock(clock.now + ahead_ms))
    put(there, "/f", b"one")
    exchange(node, there)
    clock.now += 5 * MIN_LIFETIME_MS
    write_versions(node, clock, b"two", b"three", stands=5 * MIN_LIFETIME_MS)
    assert past_contents(node) == {b"one": "replaced", b"two": "replaced"}


def test_deleted_file_with_a_future_mtime_is_retained_when_replaced(node, clock) -> None:
    write_versions(node, clock, b"a boat", mtime=(clock.now + DAY_MS) * 1_000_000)
    commit_operation(node, delete, "/f")
    put(node, "/f", b"a house")
    assert past_contents(node) == {b"a boat": "deleted"}


def test_rewriting_the_same_content_adds_no_history(node, clock) -> None:
    for mtime in (1, 2, 3):
        write_versions(node, clock, b"text", mtime=mtime)
    assert past_contents(node) == {}


def test_every_node_has_the_same_list_also_of_edits_made_while_it_was_away(
    node, other, clock
) -> None:
    write_versions(node, clock, b"one", b"two", b"three")
    exchange(node, other)
    put(other, "/f", b"four")
    exchange(node, other)
    assert (node.head.root, sorted_past_versions(node)) == (
        other.head.root,
        sorted_past_versions(other),
    )
    assert [one.version.content.size for one in sorted_past_versions(node)] == [3, 3, 5]


def test_receiving_edits_page_by_page_does_not_duplicate_history(node, other, clock) -> None:
    names = [f"/{n}" for n in range(10)]
    put_many(node, names, b"one")
    exchange(node, other)
    clock.now += 2 * MIN_LIFETIME_MS
    told, written = node.head.seq, other.head.n
    put_many(node, names, b"two")
    other.receive_chunks(node.stored_chunks([chunk_id(b"two")]))
    for row in node.changes(told, 100):
        with node.view() as view:
            other.merge_peer_entries([(row.key, view.entry(row.key))], 7).result()
    assert past_contents(other, "/5") == {b"one": "replaced"}
    assert (other.head.n, other.head.tombstone_root) == (written, node.head.tombstone_root)


def test_overwriting_renews_a_history_entry_received_from_a_peer(node, other, clock) -> None:
    first = write_versions(node, clock, b"one")
    exchange(node, other)
    put(node, "/f", b"two")
    place = replaced_version_key(to_key("/f"), first)
    with node.view() as view:  # the cycle is interrupted before the edit
        other.merge_peer_entries([(place, view.entry(place))], 7).result()
    clock.now += 29 * DAY_MS
    put(other, "/f", b"three")
    exchange(node, other)
    with node.view() as view, other.view() as theirs:
        assert view.entry(place) == theirs.entry(place)
        assert len(view.entry(place).versions) == 1
    clock.now += 2 * DAY_MS
    remove_surplus_versions(other)
    assert past_contents(other) == {b"one": "replaced"}


def test_the_bytes_outlive_collections_until_the_version_is_thinned_out(node, clock) -> None:
    write_versions(node, clock, b"old", b"new")
    clock.now += GRACE_MS + DAY_MS
    GarbageCollector(node, clock).run()
    assert (remove_surplus_versions(node), past_contents(node)) == (0, {b"old": "replaced"})
    node.policies.update("/", {"keep_versions": 24 * 3600}).result()
    assert (remove_surplus_versions(node), past_contents(node)) == (1, {})
    GarbageCollector(node, clock).run()
    assert node.missing_chunks([chunk_id(b"old")])


def test_versions_stay_while_the_policy_that_keeps_them_is_lost(clock, tmp_path) -> None:
    with closing(open_repository(tmp_path, wall=clock)) as node:
        node.policies.update("/books", {"keep_versions": 365 * 24 * 3600}).result()
        for path in ("/books/f", "/f"):
            write_versions(node, clock, b"old", b"new", path=path)
        lost = lose_record(node, POLICIES)
    clock.now += 40 * DAY_MS
    with closing(open_repository(tmp_path, wall=clock)) as node:
        clock.now += 40 * DAY_MS
        assert (
            remove_surplus_versions(node),
            past_contents(node),
            past_contents(node, "/books/f"),
        ) == (
            1,
            {},
            {b"old": "replaced"},
        )
        node.receive_chunks(lost)
        assert remove_surplus_versions(node) == 0
        assert node.policies.at("/books").keep_versions == 365 * 24 * 3600


def test_a_deleted_file_with_an_old_date_is_not_thinned_out_for_an_older_version(
    node, clock
) -> None:
    write_versions(node, clock, b"first")
    write_versions(node, clock, b"second", mtime=5)
    commit_operation(node, delete, "/f")
    write_versions(node, clock, b"third", stands=2 * HOUR_MS)
    assert (remove_surplus_versions(node), past_contents(node)) == (
        0,
        {b"first": "replaced", b"second": "deleted"},
    )


def test_thinned_version_is_not_pulled_back_from_a_peer(node, other, clock) -> None:
    write_versions(node, clock, b"one", b"two", b"three", b"four", stands=2 * MIN_LIFETIME_MS)
    exchange(node, other)
    clock.now += 2 * HOUR_MS
    assert (remove_surplus_versions(node), {*past_contents(node)}) == (1, {b"one", b"three"})
    with other.view() as view:
        assert make_plan(node, [pack(list(view.tombstones(system=True)))]).new_entries == []


def test_version_replaced_by_a_node_without_history_is_retained_by_others(node, clock) -> None:
    old = Repository(MemoryStore(first_head(8), clock), clock, 0)
    write_versions(node, clock, b"one", stands=2 * MIN_LIFETIME_MS)
    exchange(node, old)
    put(old, "/f", b"two")
    exchange(node, old)
    assert past_contents(node) == {b"one": "replaced"}
    before = node.head, old.head
    exchange(node, old)
    assert (node.head, old.head) == before
    clock.now += 2 * HOUR_MS
    write_versions(old, clock, b"three", stands=2 * HOUR_MS)
    exchange(node, old)
    assert past_contents(node) == {b"one": "replaced"}  # it might have been thinned out meanwhile


@pytest.mark.parametrize("older", [[], [b"older"]], ids=["new file", "known file"])
@pytest.mark.parametrize("apart_ms", [0, 20 * DAY_MS], ids=["soon", "weeks later"])
def test_version_is_retained_after_two_saves_on_a_node_that_never_had_it(
    node, other, clock, older, apart_ms
) -> None:
    retained = [write_versions(node, clock, body) for body in older]
    exchange(node, other)
    missed = write_versions(node, clock, b"one", stands=2 * MIN_LIFETIME_MS)
    edit = write_versions(other, clock, b"two", base=missed.context, stands=2 * MIN_LIFETIME_MS)
    write_versions(other, clock, b"three", stands=2 * MIN_LIFETIME_MS + apart_ms)
    exchange(node, other)
    for one in (node, other):
        found = [past.version.id for past in sorted_past_versions(one)]
        assert found == [version.id for version in (*retained, missed, edit)]


def test_two_saves_by_one_key_within_a_second_keep_the_first(node) -> None:
    put(node, "/f", b"the good text")
    put(node, "/f", b"oops")
    assert past_contents(node) == {b"the good text": "replaced"}


def test_a_runaway_writer_leaves_its_first_versions_and_its_last(node, other, clock) -> None:
    put(node, "/f", b"the text of yesterday")
    clock.now += DAY_MS
    burst = [b"%d" % n for n in range(MAX_PER_MINUTE + 20)]
    for body in burst:
        put(node, "/f", body)
        exchange(node, other)
    clock.now += MIN_LIFETIME_MS
    put(node, "/f", b"after the burst")
    exchange(node, other)
    assert set(past_contents(node)) == {
        b"the text of yesterday",
        *burst[:MAX_PER_MINUTE],
        burst[-1],
    }
    assert sorted_past_versions(other) == sorted_past_versions(node)
    clock.now += 61_000
    write_versions(node, clock, b"good again", b"oops", stands=0)
    assert b"good again" in past_contents(node)


def test_version_replaced_immediately_by_another_author_is_retained(node) -> None:
    put(node, "/f", b"hers", by=Intent(author=7))
    put(node, "/f", b"his", by=Intent(author=8))
    assert past_contents(node) == {b"hers": "replaced"}
