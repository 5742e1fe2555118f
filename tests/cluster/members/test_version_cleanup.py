"""A purge does not sit idle while its user waits, and a pending one costs little time."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from functools import partial

import pytest

from aeorsync.node.cluster.members.version_cleanup import process_purges_periodically
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.purges import purge_and_record
from aeorsync.node.storage.snapshots.purge import preview_purge
from tests.storage.shortcuts import snapshot
from tests.support.storage.maintenance import remaining_purge_work
from tests.support.storage.repositories import memory_repository, put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import in_background, run

pytestmark = pytest.mark.usefixtures("virtual_time")

PASS_S = 2
COMMAND_WAITS_S = 60


class SlowWorker(PurgeWorker):
    """A worker on a slow disk, where each pass with an open purge takes `PASS_S`."""

    busy_s = 0

    def _find_remaining_data(self, *arguments):
        asyncio.get_running_loop().jump(PASS_S)
        self.busy_s += PASS_S
        return super()._find_remaining_data(*arguments)


@pytest.fixture
def worker(node) -> SlowWorker:
    clock = FakeClock()
    return SlowWorker(node, GarbageCollector(node, clock), clock, lambda: None)


@pytest.fixture
def node() -> Iterator:
    """A node with the files ``/1`` and ``/2``, which are also in a snapshot."""
    with closing(memory_repository(1, FakeClock())) as repository:
        put(repository, "/1", b"first secret")
        put(repository, "/2", b"second secret")
        snapshot(repository, "monday")
        yield repository


def purge_file(node, name: str) -> None:
    path = f"/{name}"
    seen = preview_purge(node, path).seen
    operation = partial(purge_and_record, node, purge_id=name * 16, path=path, seen=seen)
    node.commit(operation, alone=True).result(30)


async def test_a_slow_node_completes_two_purges_in_a_row_while_their_commands_wait(node, worker):
    async with in_background(process_purges_periodically(node, worker)):
        purge_file(node, "1")
        await asyncio.sleep(COMMAND_WAITS_S / 5)
        assert remaining_purge_work(node) == [{1: ""}]
        purge_file(node, "2")
        await asyncio.sleep(COMMAND_WAITS_S / 5)
        assert remaining_purge_work(node) == [{1: ""}, {1: ""}]


def test_a_purge_that_waits_for_an_offline_node_takes_little_time_from_a_busy_one(node, worker):
    async def write_for_ten_minutes() -> None:
        async with in_background(process_purges_periodically(node, worker)):
            for number in range(600):
                put(node, "/log", b"%d" % number)
                await asyncio.sleep(1)

    Members(node).add_missing([1, 2])
    purge_file(node, "1")
    run(write_for_ten_minutes(), seconds=3600)
    assert remaining_purge_work(node) == [{1: ""}]
    assert worker.busy_s < 600 * 0.05
