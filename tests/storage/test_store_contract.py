"""Contract tests for every implementation of `storage.store.base.Store`."""

from collections.abc import Iterator
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.core.hashing import node_id
from aeorsync.errors import CorruptError, StaleError
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import (
    BEFORE_ALL,
    EVICTION_PERMIT,
    LOST_CHUNKS,
    TOUCH_MS,
    Change,
    Commit,
    Head,
    Store,
    StoredChunk,
)
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.movable import MovableStore, MovableStoreState
from tests.storage.stores import (
    HEAD,
    chunk,
    commit_next_head,
    commit_once,
    has_all_chunks,
    ids,
    next_head,
    put_durable_chunks,
)
from tests.support.storage.memory_store import MemoryStore
from tests.support.timing.clock import FakeClock

A, B = chunk(b"a"), chunk(b"b")
NONE, NAME = b"x" * 32, b"n" * 32
NODES = dict(sorted((node_id(b"body %d" % at), b"body %d" % at) for at in range(5)))


@pytest.fixture(
    params=["embedded", "memory", pytest.param("shared", marks=pytest.mark.starts_process)]
)
def store(
    request: pytest.FixtureRequest, tmp_path: Path, clock: FakeClock
) -> Iterator[MovableStore]:
    opening = {
        "embedded": lambda: EmbeddedStore(tmp_path, HEAD, clock),
        "memory": lambda: MemoryStore(HEAD, clock),
        "shared": lambda: SharedStore(
            request.getfixturevalue("place").conninfo, Bucket(), HEAD, clock
        ),
    }
    with closing(opening[request.param]()) as made:
        yield made


# Chunks


def test_chunks_are_readable_as_soon_as_they_are_put_and_unknown_ones_left_out(
    store: Store,
) -> None:
    memory = bytearray(b"b")
    store.put_chunks([A, StoredChunk(B.id, 0, 1, memoryview(memory)), A])
    memory[:] = b"c"  # nothing refers to the caller's memory
    assert store.chunks([B.id, NONE, A.id, B.id]) == [B, A, B]
    assert store.peek([B.id, NONE, A.id]) == [B, A]
    assert (store.missing([A.id, NONE]), store.recover_from_packs([NONE])) == ({NONE}, set())


def test_chunks_stay_readable_after_flush_and_commit_however_many(store: Store) -> None:
    many = [chunk(b"%d" % number) for number in range(2100)]
    put_durable_chunks(store, A)
    store.put_chunks(many)
    commit_once(store)
    assert (store.missing(ids([A, *many])), has_all_chunks(store, A, *many)) == (set(), True)
    assert store.sizes().chunks == 2101


def test_quarantined_chunks_are_gone_until_they_are_put_again(store: Store) -> None:
    for sound, how in ((A, store.flush), (chunk(b"c"), lambda: None)):
        store.put_chunks([StoredChunk(sound.id, 0, 1, b"x"), B])
        how()
        store.quarantine([sound.id, NONE])
        assert store.missing([sound.id, B.id]) == {sound.id}
        store.put_chunks([sound])
        assert has_all_chunks(store, sound)


def test_chunk_stored_after_a_failed_read_is_not_quarantined(store: Store) -> None:
    put_durable_chunks(store, A)
    store.put_chunks([B])
    store.quarantine([A.id, B.id])
    assert has_all_chunks(store, A, B)
    assert not LOST_CHUNKS.all(store)


def test_chunks_are_listed_in_pages_by_id_and_by_location(
    store: MovableStore, clock: FakeClock
) -> None:
    began, many = clock.now, [chunk(b"%d" % number * 100) for number in range(10)]
    put_durable_chunks(store, *many)
    rows, places = store.chunk_rows(b"", 99), store.chunk_positions(BEFORE_ALL, 99)
    assert [(row.id, row.stored, row.size) for row in rows] == [
        (name, 100, 100) for name in sorted(ids(many))
    ]
    assert all(began < row.touched <= clock.now for row in rows)
    assert store.chunk_rows(rows[1].id, 2) == rows[2:4]
    assert places == sorted(places)
    assert {(name, stored) for _, _, name, stored in places} == {(one.id, 100) for one in many}
    assert (store.chunk_positions(places[4], 3), store.other_process_urls()) == (places[5:8], [])


def test_sweep_removes_chunks_and_compaction_keeps_the_rest(
    store: Store, clock: FakeClock
) -> None:
    many, (first, *rest) = [chunk(b"%d" % number * 100) for number in range(50)], sorted(NODES)
    store.put_nodes(NODES)
    put_durable_chunks(store, *many)
    store.sweep([first], [*ids(many[10:]), NONE], clock.now + 1)
    assert store.node_names(b"", 10) == rest
    assert [row.id for row in store.chunk_rows(b"", 99)] == sorted(ids(many[:10]))
    assert store.missing(ids(many)) == set(ids(many[10:]))
    store.compact(0.1, lambda: True)
    assert store.chunks(ids(many)) == many[:10]


def test_touching_or_rewriting_protects_a_chunk_but_querying_does_not(
    store: Store, clock: FakeClock
) -> None:
    put_durable_chunks(store, A, B, again := chunk(b"again"))
    clock.now += 2 * TOUCH_MS
    assert store.touch([A.id, NONE]) == store.missing([A.id, B.id, NONE]) == {NONE}
    with store.write_lock():
        store.put_chunks([again])
        commit_once(store)
    store.sweep([], ids([A, B, again]), clock.now - TOUCH_MS)
    assert store.missing(ids([A, B, again])) == {B.id}


def test_sweep_requires_a_valid_permit(store: Store) -> None:
    put_durable_chunks(store, A)
    for valid, goes in ((None, False), (b"another", False), (b"this one", True)):
        if valid is not None:
            EVICTION_PERMIT.write(store, valid)
        assert store.sweep([], [A.id], 1 << 60, b"this one") is goes
        assert bool(store.missing([A.id])) is goes


# Commits


def test_a_new_store_has_the_first_head_and_a_commit_publishes_everything_at_once(
    store: Store,
) -> None:
    assert (store.head(), store.changes(0, 10)) == (HEAD, [])
    assert (store.first_seq(), store.seq_of_root(HEAD.root)) == (1, 0)
    after, change = next_head(HEAD, root=b"r" * 32, n=9, stamp=77), Change(1, b"key", 0, 2, 5)
    store.commit(Commit(HEAD, after, {NAME: b"body"}, (), [change], {b"key": True}))
    assert (store.head(), store.node(NAME), store.changes(0, 10)) == (after, b"body", [change])
    assert (store.seq_of_root(b"r" * 32), store.conflicts(b"", 10)) == (1, [b"key"])


def test_a_commit_on_an_old_head_changes_nothing(store: Store) -> None:
    new = commit_once(store)
    late = Commit(HEAD, next_head(HEAD, root=b"s" * 32), {NAME: b""}, (), [Change(1, b"z", 0, 2)])
    with pytest.raises(StaleError):
        store.commit(late)
    assert (store.head(), [change.key for change in store.changes(0, 10)]) == (new, [b"k"])
    with pytest.raises(CorruptError):
        store.node(NAME)


def test_only_the_store_that_started_an_incarnation_continues_it(store: Store) -> None:
    assert store.own_incarnation is None
    commit_next_head(store)
    assert store.own_incarnation is None
    began = commit_once(store, incarnation=HEAD.incarnation + 1).incarnation
    assert store.own_incarnation == began
    commit_next_head(store)
    assert store.own_incarnation == began


def test_feed_is_paged_maps_roots_to_the_latest_seq_and_can_be_trimmed(
    store: Store,
) -> None:
    for root in (b"1", b"2", b"3", b"1", b"5"):
        commit_once(store, root, root * 32)
    assert [change.seq for change in store.changes(1, 2)] == [2, 3]
    assert [change.key for change in store.changes(3, 10)] == [b"1", b"5"]
    assert (store.first_seq(), *map(store.seq_of_root, (b"1" * 32, NONE))) == (1, 4, None)
    store.trim_feed(3)
    assert (store.first_seq(), *map(store.seq_of_root, (b"2" * 32, b"3" * 32))) == (4, None, 3)
    commit_once(store, b"6")
    assert [change.seq for change in store.changes(0, 10)] == [4, 5, 6]


def test_conflicts_are_listed_in_order_and_in_pages(store: Store) -> None:
    commit_next_head(store, conflicts={b"b": True, b"a": True, b"c": True})
    commit_next_head(store, conflicts={b"b": False, b"zz": False})
    assert store.conflicts(b"", 10) == [b"a", b"c"]
    assert (store.conflicts(b"a", 10), store.conflicts(b"", 1)) == ([b"c"], [b"a"])


def test_notes_are_kept_by_space_and_name(store: Store) -> None:
    store.set_record("links", "a", b"1")
    store.set_record("links", "b", b"2")
    store.set_record("cursors", "a", b"3")
    store.set_record("links", "b", None)
    store.set_record("links", "nobody", None)
    assert (store.get_record("links", "a"), store.get_record("links", "b")) == (b"1", None)
    assert (store.list_records("links"), store.list_records("none")) == ({"a": b"1"}, {})


# Tree nodes


def test_dropped_nodes_go_with_the_next_commit_unless_a_view_needs_them(store: Store) -> None:
    commit_next_head(store, {NAME: b"body"})
    assert commit_next_head(store, dropped=[NAME]) == []
    assert (store.node(NAME), store.pins.dropped_nodes()) == (b"body", [NAME])
    assert (commit_next_head(store), store.pins.dropped_nodes()) == ([NAME], [])
    with pytest.raises(CorruptError):
        store.node(NAME)
    commit_next_head(store, {NAME: b"body"})
    reader = store.pins.acquire(store.head)
    commit_next_head(store, dropped=[NAME])
    commit_next_head(store)
    assert store.node(NAME) == b"body"
    store.pins.release(reader.seq)
    commit_next_head(store)
    assert store.missing_nodes([NAME]) == {NAME}


def test_unreferenced_tree_nodes_can_be_stored_and_read(store: MovableStore) -> None:
    store.put_nodes(NODES)
    first, *rest = NODES
    assert store.missing_nodes([*NODES, NONE]) == {NONE}
    assert store.node(first, rest) == NODES[first]  # the others may be read ahead
    assert {name: store.node(name) for name in NODES} == store.nodes(b"", 10) == NODES
    assert (store.node_names(b"", 10), store.node_names(first, 2)) == ([*NODES], rest[:2])
    assert store.nodes(first, 2) == {name: NODES[name] for name in rest[:2]}


def test_tree_nodes_born_up_to_the_kept_seq_are_retained_even_if_recreated(
    store: Store,
) -> None:
    def replace_in_turn(*names: bytes) -> None:
        for old, new in pairwise(names):
            commit_next_head(store, {new: b"body"}, [old])
            commit_next_head(store)

    one, two, three, four, _ = NODES
    replace_in_turn(NONE, one)
    store.retain_nodes_up_to(store.head().seq)
    replace_in_turn(one, two, three)
    assert store.missing_nodes([one, two, three]) == {two}
    replace_in_turn(three, one, three)
    assert store.missing_nodes([one, three]) == set()
    store.retain_nodes_up_to(None)
    replace_in_turn(three, four)
    assert store.missing_nodes([three, four]) == {three}


def test_take_over_replaces_the_store_metadata(store: MovableStore) -> None:
    commit_once(store)
    store.set_record("links", "old", b"1")
    head = Head(b"r" * 32, b"g" * 32, 50, 77, 5, 6, 9)
    notes = {("links", "1"): b"2", ("care", "1"): b"3"}
    answers = {b"n" * 16: b"first", b"a" * 16: b"second"}
    store.replace_metadata(
        taken := MovableStoreState(head, [(12, 1), (11, 30)], 40, [b"a", b"b"], notes, answers)
    )
    assert (store.metadata(), list(store.metadata().responses)) == (taken, list(answers))
    assert (store.head(), store.own_incarnation) == (head, None)
    assert (store.changes(0, 10), store.first_seq()) == ([], 51)
    assert (store.seq_of_root(head.root), store.seq_of_root(HEAD.root)) == (50, None)
    assert store.list_records("links") == {"1": b"2"}
    assert store.stored_responses([b"a" * 16, b"x" * 16]) == {b"a" * 16: b"second"}
    store.begin_run()
    assert store.epochs[:2] == taken.epochs
    assert commit_once(store).seq == 51


def test_responses_are_trimmed_up_to_a_mark_that_cannot_match_later_ones(store: Store) -> None:
    head, first, second = store.head(), b"a" * 16, b"b" * 16
    assert store.trim_responses(b"") == b""
    store.commit(Commit(head, head, responses={first: b"1" * 40}))
    mark = store.trim_responses(b"")
    store.commit(Commit(head, head, responses={second: b"2" * 40}))
    store.trim_responses(mark)
    assert store.stored_responses([first, second]).keys() == {second}
    store.commit(Commit(head, head, responses={first: b"3" * 40}))
    store.trim_responses(mark)
    assert store.stored_responses([first, second]).keys() == {first, second}
