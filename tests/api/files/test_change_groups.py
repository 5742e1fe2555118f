"""A request that names large directories is bounded in memory and in the time of the writer."""

import asyncio
import threading
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.core.paths import TreePath, parse
from aeorsync.node.api.state.caller_limits import MAX_CONCURRENT_WALKS, MemoryBudget
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.wire.limits import MIB
from tests.support.api.batches import statuses
from tests.support.api.nodes import NodeClient

LARGE = 1100


def make_directory(call: NodeClient, path: str, count: int) -> None:
    state = FileState(call.repository.store_bytes(b"x"), "text/plain")
    names = [parse(f"{path}/{number}") for number in range(count)]
    call.repository.commit(lambda draft: [put_file(draft, one, state) for one in names]).result()


@pytest.fixture
def walks() -> Iterator[list[tuple[Draft, bool]]]:
    """Each draft that went through a filled directory, and whether the writer thread ran it."""
    found, inside, begin_apart = [], Draft.keys_inside, Draft.begin_detached
    apart, lock = [], threading.Lock()

    def begin(draft: Draft, *arguments: Any) -> None:
        apart.append(draft)
        begin_apart(draft, *arguments)

    def walk(draft: Draft, path: TreePath) -> list[bytes]:
        if keys := inside(draft, path):
            with lock:
                found.append((draft, draft not in apart))
        return keys

    with patch.object(Draft, "keys_inside", walk), patch.object(Draft, "begin_detached", begin):
        yield found


Walks = list[tuple[Draft, bool]]


def test_a_batch_that_deletes_one_directory_many_times_prepares_it_once(
    call: NodeClient, walks: Walks
) -> None:
    make_directory(call, "/d", LARGE)
    assert statuses(call, *[{"op": "delete", "path": "/d", "recursive": True}] * 8) == [
        200,
        *[404] * 7,
    ]
    assert len({draft for draft, _ in walks}) == 1


def test_chained_moves_of_a_large_directory_stay_out_of_the_writer_thread(
    call: NodeClient, walks: Walks
) -> None:
    make_directory(call, "/0", LARGE)
    moves = [{"op": "move", "path": f"/{n}", "to": f"/{n + 1}"} for n in range(3)]
    assert statuses(call, *moves) == [200] * 3
    assert {is_in_writer for _, is_in_writer in walks} == {False}
    assert call.read("/3/0") == b"x"


def test_many_small_directories_do_not_add_up_to_one_long_commit(
    call: NodeClient, walks: Walks
) -> None:
    for number in range(4):
        make_directory(call, f"/{number}", 600)
    moves = [{"op": "move", "path": f"/{n}", "to": f"/new{n}"} for n in range(4)]
    assert statuses(call, *moves) == [200] * 4
    assert len({draft for draft, _ in walks}) == 4


def test_repeated_copies_of_a_large_directory_stay_out_of_the_writer_thread(
    call: NodeClient, walks: Walks
) -> None:
    make_directory(call, "/d", LARGE)
    reply = call.json("POST", "/files/copy", json={"paths": ["/d"] * 3, "destination": "/to"})
    assert "errors" not in reply
    assert {is_in_writer for _, is_in_writer in walks} == {False}


def test_parallel_changes_of_large_directories_obey_the_concurrency_limit(
    call: NodeClient,
) -> None:
    make_directory(call, "/d", LARGE)
    running, counts, run_apart = [], [], call.repository.run_detached

    def counted(*arguments: Any) -> Any:
        running.append(None)
        counts.append(len(running))
        try:
            return run_apart(*arguments)
        finally:
            running.pop()

    async def copy_all() -> list[int]:
        bodies = [{"paths": ["/d"], "destination": f"/to{n}", "exact": True} for n in range(5)]
        replies = await asyncio.gather(*(call.client.post("/files/copy", json=b) for b in bodies))
        return [reply.status_code for reply in replies]

    with patch.object(call.repository, "run_detached", counted):
        assert call.run(copy_all()) == [200] * 5
    assert max(counts) <= MAX_CONCURRENT_WALKS


def test_a_change_of_a_large_directory_is_charged_to_its_callers_memory(call: NodeClient) -> None:
    make_directory(call, "/d", LARGE)
    with patch.object(call.here.node.limits, "budget", MemoryBudget(2 * MIB)):
        assert statuses(call, {"op": "delete", "path": "/d", "recursive": True}) == [429]
    assert call.read("/d/0") == b"x"


def test_directories_that_moves_create_count_towards_the_size_of_a_commit(
    call: NodeClient,
) -> None:
    make_directory(call, "/d", 3)
    moves = [{"op": "move", "path": f"/d/{n}", "to": f"/{n}" + "/a" * 600} for n in range(3)]
    sizes: list[int] = []
    call.repository.add_commit_listener(lambda committed: sizes.append(len(committed.changes)))
    assert statuses(call, *moves) == [200] * 3
    assert max(sizes) < LARGE
