"""Several processes on one shared store; here each is a repository of its own."""

from concurrent.futures import Future, ThreadPoolExecutor, wait
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import StaleError, UnavailableError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent, StoredResponse
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared import database
from tests.storage.shared.backends import SharedBackend
from tests.support.storage.repositories import commit_operation, files, put


def write(process: Repository, name: str) -> None:
    put(process, name, name.encode())


def test_writes_of_all_processes_appear_once_in_a_single_feed(place: SharedBackend) -> None:
    processes, heard = [place.process() for _ in range(3)], list[int]()
    last = processes[-1]
    last.add_commit_listener(lambda one: heard.extend(change.seq for change in one.changes))
    names = [f"/{at % 4}/{at}" for at in range(36)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, processes * 12, names))
    for number, process in enumerate(processes):
        write(process, f"/last/{number}")
    assert set(names) <= files(last).keys()
    assert [row.seq for row in last.changes(0, 999)] == [*range(1, last.head.seq + 1)]
    assert heard == [*range(heard[0], last.head.seq + 1)]
    assert len({process.head.incarnation for process in processes}) == 1


def test_a_view_keeps_its_tree_whoever_commits(place: SharedBackend) -> None:
    reader, writer = place.process(), place.process()
    write(reader, "/first")
    with reader.view() as view:
        reader.store.send_heartbeat()
        for number in range(5):
            write(writer, f"/later/{number}")
        assert writer.store.pins.dropped_nodes()
        reader._cache.clear()
        assert [key for key, _ in view.walk()] == [b"first"]
    write(reader, "/last")
    reader.store.send_heartbeat()
    write(writer, "/end")
    write(writer, "/very-end")
    assert len(writer.store.pins.dropped_nodes()) <= 4


def test_catch_up_sees_the_commits_of_other_processes(place: SharedBackend) -> None:
    one, other, heard = place.process(), place.process(), list[bytes]()
    other.add_commit_listener(lambda committed: heard.extend(row.key for row in committed.changes))
    other.recheck_trees().result()  # its initial recheck would also pick up a write
    for name in ("/0", "/1", "/2"):
        write(one, name)
        assert name not in files(other)
        other.catch_up()
        assert name in files(other)
    assert heard == [b"0", b"1", b"2"]
    assert other.has_issued_seq(one.epoch, one.head.seq)
    assert other.epoch == one.epoch


def test_catch_up_does_not_wait_for_the_write_lock(place: SharedBackend) -> None:
    one, other = place.process(), place.process()
    write(one, "/a")
    with ThreadPoolExecutor(2) as pool, place.db.transaction():
        place.db.execute("SELECT 1 FROM turn FOR UPDATE")
        writing = pool.submit(write, other, "/b")
        wait([writing], 0.5)
        pool.submit(other.catch_up).result(5)
        assert (files(other).keys(), writing.done()) == ({"/a"}, False)
    assert files(other).keys() == {"/a", "/b"}


def test_files_written_in_one_commit_need_no_per_file_queries(place: SharedBackend) -> None:
    process = place.process()
    write(process, "/known")
    process.store.flush()

    def put_all(draft: Draft) -> None:
        for name in ("/known", "/b", "/c"):
            put_file(draft, f"{name}.txt", FileState(process.store_bytes(name.encode()), ""))

    with patch.object(process.store._postgres, "rows", wraps=process.store._postgres.rows) as rows:
        commit_operation(process, put_all)
    rows.assert_not_called()
    assert list(files(process).values()) == [b"/b", b"/c", b"/known", b"/known"]


def test_request_ids_waiting_for_the_write_lock_are_looked_up_in_one_batch(
    place: SharedBackend,
) -> None:
    def request(number: int) -> Future:
        kept = StoredResponse(b"%d" % number * 16, lambda _: b"done", lambda _: True)
        return process.commit(lambda _: None, Intent(stored_response=kept))

    process = place.process()
    with patch.object(
        process.store, "stored_responses", wraps=process.store.stored_responses
    ) as answers:
        with place.db.transaction():
            place.db.execute("SELECT 1 FROM turn FOR UPDATE")
            futures = [request(number) for number in (0, 1, 2, 1)]
        assert [future.result(20) for future in futures] == [None] * 4
        with pytest.raises(StaleError, match="has just been executed"):
            request(2).result(20)
    assert [len(call.args[0]) for call in answers.call_args_list] == [4, 1]


@patch.object(database, "_STUCK_MS", 200)
def test_stalled_process_neither_blocks_others_nor_sweeps_their_data(
    place: SharedBackend,
) -> None:
    one, other = place.process(), place.process()
    one.store_bytes(b"/film")
    one.flush()

    def stand_still_and_sweep() -> None:
        write(other, "/film")  # once the server has released the first one's write lock
        one.store.sweep([other.head.root], [chunk_id(b"/film")], 1 << 60)

    with pytest.raises(UnavailableError):
        one.run_sweep(stand_still_and_sweep).result()
    assert files(other) == {"/film": b"/film"}
    assert other.store.missing_nodes([other.head.root]) == set()
