"""What anybody saved can be had again, however it was replaced."""

import pytest

from aeorsync.cluster.feed import is_wanted
from aeorsync.cluster.pull.plan import make_plan
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse, to_key
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from aeorsync.storage.changes.operations import delete, rename, restore
from aeorsync.storage.commit.intent import Intent
from aeorsync.storage.commit.past import SHORTEST_MS, find_past, past_versions, place_of
from aeorsync.storage.identities import first_head
from aeorsync.storage.maintenance.collector import GRACE_MS, Collector
from aeorsync.storage.maintenance.thinning import thin
from aeorsync.storage.records.policies import POLICIES
from aeorsync.storage.repository import Repository
from aeorsync.wire.sync import pack
from tests.support.clock import FakeClock
from tests.support.memory_store import MemoryStore
from tests.support.repositories import (
    exchange,
    files,
    get,
    memory_repository,
    open_repository,
    put,
    put_many,
)


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def node(clock):
    node = memory_repository(1, clock)
    yield node
    node.close()


def past(node: Repository, path: str = "/f") -> dict[bytes, str]:
    """What can be had again at a path, and what became of it."""
    with node.view() as view:
        found = list(past_versions(view, parse(path)))
    return {b"".join(node.read(one.version.content)): one.end for one in found}


def test_each_save_leaves_the_one_before_it_with_its_time_and_its_author(node, clock) -> None:
    first = put(node, "/f", b"one", by=Intent(author=7), mtime=5)
    clock.now += HOUR_MS
    second = put(node, "/f", b"two", by=Intent(author=8), executable=True)
    clock.now += HOUR_MS
    put(node, "/f", b"three")
    with node.view() as view:
        found = sorted(past_versions(view, parse("/f")), key=lambda one: one.written)
        assert find_past(view, parse("/f"), first.id) == found[0].version
    for one, version in zip(found, (first, second), strict=True):
        told, was = one.version, version
        assert (told.id, told.stamp, told.node, told.author) == (
            was.id, was.stamp, was.node, was.author
        )  # fmt: skip
        assert (told.content, told.mtime, told.mode) == (was.content, was.mtime, was.mode)
        assert (one.written, one.end) == (was.updated, "replaced")
    assert found[0].until == pytest.approx(second.updated, abs=10)


def test_what_is_replaced_by_a_move_or_by_a_new_file_after_a_deletion_is_kept(node, clock) -> None:
    put(node, "/f", b"under the move")
    put(node, "/g", b"moved")
    clock.now += HOUR_MS
    node.commit(lambda draft: delete(draft, parse("/f"))).result()
    assert past(node) == {b"under the move": "deleted"}
    clock.now += HOUR_MS
    node.commit(lambda draft: rename(draft, parse("/g"), parse("/f"))).result()
    assert past(node) == {b"under the move": "deleted"}
    clock.now += HOUR_MS
    node.commit(lambda draft: delete(draft, parse("/f"))).result()
    node.commit(lambda draft: restore(draft, parse("/f"))).result()
    assert get(node, "/f") == b"moved"
    assert past(node) == {b"under the move": "deleted", b"moved": "deleted"}


def test_a_program_that_writes_without_a_pause_leaves_only_what_stood_for_a_second(
    node, clock
) -> None:
    put(node, "/f", b"the text of yesterday")
    clock.now += DAY_MS
    for n in range(100):
        put(node, "/f", b"%d" % n)
    clock.now += SHORTEST_MS
    put(node, "/f", b"last")
    assert past(node) == {b"the text of yesterday": "replaced", b"99": "replaced"}


def test_what_was_deleted_while_another_node_wrote_a_new_file_there_is_kept(clock) -> None:
    a, b = memory_repository(1, clock), memory_repository(2, clock)
    put(a, "/f", b"hers")
    clock.now += HOUR_MS
    a.commit(lambda draft: delete(draft, parse("/f"))).result()
    put(b, "/f", b"his")
    exchange(a, b)
    assert past(a) == {b"hers": "deleted"}
    clock.now += HOUR_MS
    put(b, "/f", b"new")
    exchange(a, b)
    for node in (a, b):
        with node.view() as view:
            found = {one.version.content.size: one.end for one in past_versions(view, parse("/f"))}
        assert found == {4: "deleted", 3: "replaced"}
        node.close()


def test_what_was_moved_is_kept_also_if_it_is_edited_at_once(node, clock) -> None:
    put(node, "/d/f", b"old")
    clock.now += HOUR_MS
    node.commit(lambda draft: rename(draft, parse("/d"), parse("/e"))).result()
    put(node, "/e/f", b"new")
    assert past(node, "/e/f") == {b"old": "replaced"}


def test_what_somebody_else_replaces_at_once_is_kept(node) -> None:
    put(node, "/f", b"hers", by=Intent(author=7))
    put(node, "/f", b"his", by=Intent(author=8))
    assert past(node) == {b"hers": "replaced"}


@pytest.mark.parametrize("ahead_ms", [-20_000, 20_000])
def test_what_stood_is_kept_also_where_the_clocks_of_nodes_differ(clock, ahead_ms) -> None:
    other_clock = FakeClock(clock.now + ahead_ms)
    here, there = memory_repository(1, clock), memory_repository(2, other_clock)
    put(there, "/f", b"one")
    exchange(here, there)
    for text in (b"two", b"three"):
        clock.now += 5 * SHORTEST_MS
        put(here, "/f", text)
    assert past(here) == {b"one": "replaced", b"two": "replaced"}
    here.close()
    there.close()


def test_a_deleted_file_with_a_date_in_the_future_is_kept_when_something_new_is_there(
    node, clock
) -> None:
    put(node, "/f", b"a boat", mtime=(clock.now + DAY_MS) * 1_000_000)
    clock.now += HOUR_MS
    node.commit(lambda draft: delete(draft, parse("/f"))).result()
    put(node, "/f", b"a house")
    assert past(node) == {b"a boat": "deleted"}


def test_to_write_the_same_again_leaves_nothing(node, clock) -> None:
    for mtime in (1, 2, 3):
        put(node, "/f", b"text", mtime=mtime)
        clock.now += HOUR_MS
    assert past(node) == {}


def test_every_node_has_the_same_list_also_of_edits_made_while_it_was_away(clock) -> None:
    a, b = memory_repository(1, clock), memory_repository(2, clock)
    for text in (b"one", b"two", b"three"):
        put(a, "/f", text)
        clock.now += HOUR_MS
    exchange(a, b)
    put(b, "/f", b"four")
    exchange(a, b)
    assert a.head.root == b.head.root
    with a.view() as ours, b.view() as theirs:
        known = sorted(past_versions(ours, parse("/f")), key=lambda one: one.written)
        assert sorted(past_versions(theirs, parse("/f")), key=lambda one: one.written) == known
    assert [one.version.content.size for one in known] == [3, 3, 5]
    a.close()
    b.close()


def test_who_hears_of_many_edits_page_by_page_keeps_nothing_that_others_keep(clock) -> None:
    a, b = memory_repository(1, clock), memory_repository(2, clock)
    names = [f"/{n}" for n in range(10)]
    put_many(a, names, b"one")
    exchange(a, b)
    clock.now += 2 * SHORTEST_MS
    told, written = a.head.seq, b.head.n
    put_many(a, names, b"two")
    b.receive(a.stored_chunks([chunk_id(b"two")]))
    for row in a.changes(told, 100):
        with a.view() as view:
            entry = view.entry(row.key)
        assert entry is not None
        b.apply([(row.key, entry)], 1).result()
    assert past(b, "/5") == {b"one": "replaced"}
    assert (b.head.n, b.head.graves) == (written, a.head.graves)
    a.close()
    b.close()


def test_the_bytes_outlive_collections_until_the_version_is_thinned_out(node, clock) -> None:
    put(node, "/f", b"old")
    clock.now += HOUR_MS
    put(node, "/f", b"new")
    clock.now += GRACE_MS + DAY_MS
    Collector(node, clock).run()
    assert past(node) == {b"old": "replaced"}
    assert thin(node) == 0
    node.policies.change(parse("/"), {"keep_versions": 24 * 3600}).result()
    assert thin(node) == 1
    assert past(node) == {}
    Collector(node, clock).run()
    assert node.missing([chunk_id(b"old")])


def test_versions_stay_while_the_policy_that_keeps_them_is_lost(clock, tmp_path) -> None:
    node = open_repository(tmp_path, wall=clock)
    node.policies.change(parse("/books"), {"keep_versions": 365 * 24 * 3600}).result()
    for path in ("/books/f", "/f"):
        put(node, path, b"old")
        clock.now += HOUR_MS
        put(node, path, b"new")
    with node.view() as view:
        [record] = view.children(POLICIES, system=True)
    content = record.version.content
    said = b"".join(node.read(content))
    node.store.quarantine([name for _, name, _ in node.references(content)])
    node.close()
    clock.now += 40 * DAY_MS
    node = open_repository(tmp_path, wall=clock)
    clock.now += 40 * DAY_MS
    assert thin(node) == 1
    assert (past(node), past(node, "/books/f")) == ({}, {b"old": "replaced"})
    node.store_small(said)  # as a peer brings it back
    assert thin(node) == 0
    assert node.policies.at(parse("/books")).keep_versions == 365 * 24 * 3600
    node.close()


def test_a_deleted_file_with_an_old_date_is_not_thinned_out_for_an_older_version(
    node, clock
) -> None:
    put(node, "/f", b"first")
    clock.now += HOUR_MS
    put(node, "/f", b"second", mtime=5)
    clock.now += HOUR_MS
    node.commit(lambda draft: delete(draft, parse("/f"))).result()
    put(node, "/f", b"third")
    clock.now += 2 * HOUR_MS
    assert thin(node) == 0
    assert past(node) == {b"first": "replaced", b"second": "deleted"}


def test_what_was_thinned_out_does_not_come_back_from_a_node_that_still_has_it(clock) -> None:
    a, b = memory_repository(1, clock), memory_repository(2, clock)
    for text in (b"one", b"two", b"three"):
        put(a, "/f", text)
        clock.now += 2 * SHORTEST_MS
    exchange(a, b)
    clock.now += 2 * HOUR_MS
    assert thin(a) == 1
    assert past(a) == {b"two": "replaced"}
    with b.view() as view:
        page = pack(list(view.tombstones(system=True)))
    assert make_plan(a, [page]).news == []
    a.close()
    b.close()


def test_a_link_brings_the_past_of_the_paths_that_it_brings(node) -> None:
    version = put(node, "/photos/a", b"old")
    place = place_of(to_key(parse("/photos/a")), version)
    assert is_wanted(Filter.parse(["/photos/**"]), place)
    assert not is_wanted(Filter.parse(["/notes/**"]), place)


def test_nothing_of_the_past_is_among_the_files(node, clock) -> None:
    put(node, "/f", b"old")
    clock.now += HOUR_MS
    put(node, "/f", b"new")
    assert files(node) == {"/f": b"new"}


def test_what_a_node_that_keeps_nothing_replaces_is_kept_by_the_others(clock) -> None:
    new, old = memory_repository(1, clock), Repository(MemoryStore(first_head(2), clock), clock, 0)
    put(new, "/f", b"one")
    exchange(new, old)
    clock.now += 2 * SHORTEST_MS
    put(old, "/f", b"two")
    exchange(new, old)
    assert past(new) == {b"one": "replaced"}
    before = new.head, old.head
    exchange(new, old)
    assert (new.head, old.head) == before
    clock.now += 2 * HOUR_MS
    put(old, "/f", b"three")
    clock.now += 2 * HOUR_MS
    exchange(new, old)
    assert past(new) == {b"one": "replaced"}  # it might have been thinned out meanwhile
    new.close()
    old.close()
