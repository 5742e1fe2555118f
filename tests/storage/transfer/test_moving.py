"""Tests that moving a node to another store preserves it, even if interrupted."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest

from aeorsync.errors import BusyError, ConflictError, CorruptError, NotFoundError
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.snapshots.snapshots import snapshots
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.movable import MOVED_TO, MovableStore, MovableStoreState
from aeorsync.node.storage.transfer.moving import StoreMove
from aeorsync.runtime.clock import SystemClock
from tests.storage.shared.backends import SharedBackend
from tests.storage.shortcuts import snapshot
from tests.storage.stores import flip_bit, pack_files
from tests.support.storage.repositories import files, memory_repository, pull, put, put_many

WALL = SystemClock()
Open = Callable[[], MovableStore]
WRITES = {"set_record", "put_chunks", "put_nodes", "flush", "replace_metadata"}


class ProcessKilled(BaseException):
    """The process ends here."""


class CrashingStore:
    """A store whose process is killed before its nth write."""

    def __init__(self, store: MovableStore, writes: int) -> None:
        self._store = store
        self._left = writes

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._store, name)
        return partial(self._write, found) if name in WRITES else found

    def _write(self, call: Callable[..., Any], *values: Any, **options: Any) -> Any:
        if not self._left:
            raise ProcessKilled
        self._left -= 1
        return call(*values, **options)


@pytest.fixture
def shared(place: SharedBackend) -> Open:
    return lambda: SharedStore(place.conninfo, place.bucket, first_head(8), WALL)


@pytest.fixture
def folder(tmp_path: Path) -> Open:
    (tmp_path / "node").mkdir()
    return lambda: EmbeddedStore(tmp_path / "node", first_head(7), WALL)


@pytest.fixture(params=["to shared", "to folder"])
def source_and_target(
    request: pytest.FixtureRequest, shared: Open, folder: Open
) -> tuple[Open, Open]:
    """Return the source and target stores of a move."""
    return (folder, shared) if request.param == "to shared" else (shared, folder)


@contextmanager
def open_node(store: Open) -> Iterator[Repository]:
    opened = store()
    try:
        node = Repository(opened, WALL)
    except BaseException:
        opened.close()
        raise
    with closing(node):
        yield node


def fill(store: Open) -> None:
    """Create files, a conflict, version history, a snapshot and local records."""
    with open_node(store) as node, closing(memory_repository(9, WALL)) as other:
        for number in range(3):
            put(node, f"/many/{number}", b"%d " % number * 100)
        put_many(node, [f"/more/{number}" for number in range(30)])
        put(node, "/big", bytes(range(256)) * 4096)
        put(node, "/plan", b"ours")
        put(other, "/plan", b"theirs")
        pull(node, other)
        snapshot(node, "monday")
        put(node, "/many/1", b"after the snapshot")
        node.set_record("links", "1", b"a peer")


def preserved_state(node: Repository) -> tuple[object, ...]:
    """Return the state that a move must preserve."""
    return (
        node.head.node,
        node.database_id,
        files(node),
        [(found.path, len(found.entry.versions)) for found in node.conflicts()],
        snapshots(node),
        node.get_record("links", "1"),
        node.known_versions(),
    )


def move(before: Open, after: Open, writes: int | None = None) -> None:
    """Move a node, in a process that is killed after so many writes."""
    with closing(before()) as source, closing(after()) as target:
        work = StoreMove(source, target if writes is None else CrashingStore(target, writes))
        work.copy("there")
        work.finish()


def assert_start_refused(store: Open, why: str) -> None:
    """Assert that a node cannot start on the store."""
    with pytest.raises(CorruptError, match=why), open_node(store):
        pass


def assert_move_refused(before: Open, after: Open, why: str) -> None:
    with pytest.raises((ConflictError, NotFoundError), match=why):
        move(before, after)


def test_moved_node_keeps_its_data_and_the_cursors_of_its_peers(
    source_and_target: tuple[Open, Open],
) -> None:
    before, after = source_and_target
    fill(before)
    with open_node(before) as node:
        was, epoch, seq = preserved_state(node), node.epoch, node.head.seq
        assert len(list(node.conflicts())) == 1
    move(before, after)
    with open_node(after) as node:
        assert preserved_state(node) == was
        assert node.has_feed_since(epoch, seq)
        assert not node.has_feed_since(epoch, seq - 1)
        incarnation = node.head.incarnation
        put(node, "/new", b"new")
        assert node.head.incarnation != incarnation
        assert node.changes(seq, 10)[0].seq == seq + 1
        (monday,) = snapshots(node)
        assert node.has_trees(monday.trees)


def test_killed_move_leaves_the_source_intact_and_can_be_rerun(
    source_and_target: tuple[Open, Open],
) -> None:
    before, after = source_and_target
    fill(before)
    is_done, writes = False, 0
    while not is_done:
        try:
            move(before, after, writes)
            is_done = True
        except ProcessKilled:
            writes += 1
        with open_node(before) as node:
            put(node, f"/later/{writes}", b"%d" % writes)
            was = preserved_state(node)
        if not is_done and writes > 1:
            assert_start_refused(after, "aeorsync move again")
    assert writes > 4
    # As if the move was killed after the target was complete, and the source kept running.
    move(before, after)
    with open_node(after) as node:
        assert preserved_state(node) == was


def test_repeated_move_keeps_the_used_copy_and_refuses_if_both_were_used(
    source_and_target: tuple[Open, Open],
) -> None:
    before, after = source_and_target
    fill(before)
    move(before, after)
    with open_node(after) as node:
        put(node, "/new", b"new")
        was = preserved_state(node)
    move(before, after)
    with open_node(after) as node:
        assert preserved_state(node) == was
    with open_node(before) as node:
        put(node, "/new", b"new")
    assert_move_refused(before, after, "both copies were used since")


def test_target_with_other_data_is_rejected(source_and_target: tuple[Open, Open]) -> None:
    before, after = source_and_target
    fill(before)
    with open_node(after) as node:
        put(node, "/mine", b"mine")
    assert_move_refused(before, after, "another node has its data at the target")
    with open_node(after) as node:
        assert files(node) == {"/mine": b"mine"}


def test_a_shared_node_that_runs_or_was_moved_is_refused(shared: Open, folder: Open) -> None:
    assert_move_refused(shared, folder, "no node has its data at the source")
    fill(shared)
    with closing(shared()) as source, closing(folder()) as target:
        work = StoreMove(source, target)
        work.copy("there")
        with open_node(shared), pytest.raises(BusyError, match="the node is still running"):
            work.finish()
        work.finish(lambda: MOVED_TO.write(source, "/data"))
    assert_start_refused(shared, "moved to /data; start it there")
    assert_move_refused(folder, shared, "has been moved to /data")


def test_damaged_data_is_reported_and_not_moved(
    shared: Open, folder: Open, tmp_path: Path
) -> None:
    fill(folder)
    flip_bit(*pack_files(tmp_path / "node"), 16 + 45 + 5)  # in the first chunk
    with pytest.raises(CorruptError, match="1 chunks or tree nodes"):
        move(folder, shared)
    with open_node(folder) as node:
        assert node.head.seq


def test_node_is_not_moved_without_chunks_that_its_position_index_omits(
    shared: Open, folder: Open, tmp_path: Path
) -> None:
    fill(folder)
    with closing(sqlite3.connect(tmp_path / "node/meta.sqlite3")) as database, database:
        database.execute("DELETE FROM chunk_positions WHERE at = 57")  # the first chunk
    with pytest.raises(CorruptError, match="1 chunks or tree nodes"):
        move(folder, shared)


def test_a_node_whose_packs_are_not_there_is_not_moved(
    shared: Open, folder: Open, tmp_path: Path
) -> None:
    fill(folder)
    (tmp_path / "node/packs").rename(tmp_path / "not mounted")
    with pytest.raises(CorruptError, match="packs"):
        move(folder, shared)


def test_move_fails_if_the_target_loses_records(
    source_and_target: tuple[Open, Open], monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = source_and_target
    fill(old)
    with closing(old()) as source, closing(new()) as target:
        take_over = target.replace_metadata

        def lose_one(rest: MovableStoreState) -> None:
            notes = {name: value for name, value in rest.notes.items() if name[0] != "links"}
            take_over(msgspec.structs.replace(rest, notes=notes))

        monkeypatch.setattr(target, "replace_metadata", lose_one)
        move = StoreMove(source, target)
        move.copy("here")
        with pytest.raises(CorruptError, match="not all records"):
            move.finish(lambda: MOVED_TO.write(source, "there"))
    assert_start_refused(new, "not all data")
    with open_node(old) as node:
        assert node.get_record("links", "1") == b"a peer"
