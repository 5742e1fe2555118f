"""Pulls and pushes that take days, while the receiver collects garbage."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import closing, suppress
from random import Random

import httpx
import pytest

from aeorsync.core.times import DAY_MS, HOUR_MS
from aeorsync.errors import UnavailableError
from aeorsync.node.cluster import push, push_receiver
from aeorsync.node.cluster.pull import fetch, transfer
from aeorsync.node.cluster.pull.cycle import run_cycle
from aeorsync.node.cluster.push import run_push
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.storage.maintenance import unfinished_downloads
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from tests.support.cluster.cycles import context, cycle
from tests.support.cluster.peer import Body, FakePeer, Frames
from tests.support.storage.chunk_windows import PART_SIZE, put_parts, set_window
from tests.support.storage.repositories import get, memory_repository
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import run

PARTS = [Random(number).randbytes(PART_SIZE) for number in range(200)]
DATA = b"".join(PARTS)
BATCH = 10


class LongTransfer:
    """A sender and a receiver. The receiver's clock advances only when a test says so."""

    def __init__(self, route: str, sender: Repository, receiver: Repository, wall: FakeClock):
        self.route, self.sender, self.receiver, self.wall = route, sender, receiver, wall
        self.collector = GarbageCollector(receiver, wall)
        self.received = 0  # data chunks, with repetitions
        self.before_batch: Callable[[], object] = lambda: None

    def run(self) -> None:
        """Run one cycle. Nothing but the stores is left of earlier cycles, as after a restart."""
        if self.route == "pull":
            assert not cycle(self.receiver, FakePeer(self.sender)).is_partial
        else:
            peer = FakePeer(self.receiver, stance=PushPolicy())
            assert not run(run_push(context(self.sender, peer))).is_partial

    def run_until_half_has_arrived(self) -> None:
        def cut_line() -> None:
            if self.received >= len(PARTS) // 2:
                raise UnavailableError("the line is down")

        self.before_batch = cut_line
        with pytest.raises(UnavailableError):
            self.run()
        self.before_batch = lambda: None

    def collect_after(self, ms: int, **options: bool) -> int:
        """Let time pass, collect garbage, and return the bytes that were swept."""
        self.wall.now += ms
        return self.collector.run(**options).chunk_bytes


@pytest.fixture(params=["pull", "push"])
def slow(
    request: pytest.FixtureRequest, theirs: Repository, monkeypatch: pytest.MonkeyPatch
) -> Iterator[LongTransfer]:
    monkeypatch.setattr(unfinished_downloads, "MIN_RECORDED_BYTES", BATCH * PART_SIZE)
    for module in (transfer, push):
        monkeypatch.setattr(module, "BATCH_IDS", BATCH)
    wall = FakeClock()
    with closing(memory_repository(node=1, wall=wall)) as receiver:
        made = LongTransfer(request.param, theirs, receiver, wall)
        receive_chunks = receiver.receive_chunks

        def receive(chunks: Sequence[StoredChunk], **options: bool) -> object:
            if count := sum(bytes(chunk.data) in PARTS for chunk in chunks):
                made.before_batch()
                made.received += count
            assert made.received < 3 * len(PARTS), "the transfer does not end"
            return receive_chunks(chunks, **options)

        monkeypatch.setattr(receiver, "receive_chunks", receive)
        yield made


@pytest.mark.parametrize("window", [80, 1000])
def test_transfer_of_two_months_fetches_nothing_twice(
    slow: LongTransfer, window: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_window(monkeypatch, window)
    put_parts(slow.sender, "/big", PARTS)
    slow.before_batch = lambda: slow.collect_after(3 * DAY_MS)
    slow.run()
    assert get(slow.receiver, "/big") == DATA
    assert slow.received == len(PARTS)


def test_file_that_has_arrived_is_kept_while_the_rest_of_its_page_takes_days(
    slow: LongTransfer, monkeypatch: pytest.MonkeyPatch
) -> None:
    group_by_size = fetch.group_by_size
    for module in (fetch, push_receiver):
        monkeypatch.setattr(module, "group_by_size", lambda files, _=0: group_by_size(files, 1))
    put_parts(slow.sender, "/first", PARTS[:100])
    put_parts(slow.sender, "/second", PARTS[100:])
    slow.before_batch = lambda: slow.collect_after(DAY_MS)
    slow.run()
    assert get(slow.receiver, "/first") + get(slow.receiver, "/second") == DATA
    assert slow.received == len(PARTS)


def test_transfer_resumes_after_a_node_was_off_for_weeks(slow: LongTransfer) -> None:
    put_parts(slow.sender, "/big", PARTS)
    slow.run_until_half_has_arrived()
    slow.collect_after(29 * DAY_MS)
    slow.run()
    assert get(slow.receiver, "/big") == DATA
    assert slow.received == len(PARTS)


def test_running_transfer_is_kept_when_another_file_does_not_fit(slow: LongTransfer) -> None:
    def collect_for_space() -> None:
        slow.receiver.store.disk_space.is_under_pressure = True
        slow.collect_after(3 * 60_000)

    put_parts(slow.sender, "/big", PARTS)
    slow.before_batch = collect_for_space
    slow.run()
    assert slow.received == len(PARTS)


def test_abandoned_transfer_is_collected_after_30_days(slow: LongTransfer) -> None:
    put_parts(slow.sender, "/big", PARTS)
    slow.run_until_half_has_arrived()
    assert slow.collect_after(31 * DAY_MS) >= len(DATA) // 2
    assert not slow.receiver.list_records("unfinished downloads")


def test_interrupted_transfer_is_collected_when_space_is_needed(slow: LongTransfer) -> None:
    put_parts(slow.sender, "/big", PARTS)
    slow.run_until_half_has_arrived()
    slow.receiver.store.disk_space.is_under_pressure = True
    assert slow.collect_after(HOUR_MS) >= len(DATA) // 2


def test_erasing_all_garbage_leaves_nothing_of_an_interrupted_transfer(slow: LongTransfer) -> None:
    put_parts(slow.sender, "/big", PARTS)
    slow.run_until_half_has_arrived()
    assert slow.collect_after(0, erase_all=True) >= len(DATA) // 2
    assert not slow.receiver.list_records("unfinished downloads")


def test_finished_transfer_leaves_no_record(slow: LongTransfer) -> None:
    put_parts(slow.sender, "/big", PARTS)
    slow.run_until_half_has_arrived()
    assert slow.receiver.list_records("unfinished downloads")
    slow.run()
    assert not slow.receiver.list_records("unfinished downloads")


class UnsteadyPeer(FakePeer):
    """Sends a frame a second, on a line that breaks after ten seconds."""

    def _frames_response(self, name: str, frames: Frames) -> httpx.Response:
        async def send_slowly() -> AsyncIterator[bytes]:
            for frame in self.frames(name, frames)[:10]:
                await asyncio.sleep(1)
                yield frame
            if frames[10:]:
                raise httpx.ReadError("connection reset")

        return httpx.Response(200, stream=Body(send_slowly()))


def test_pull_finishes_on_a_line_that_breaks_before_any_batch_is_complete(
    ours: Repository, theirs: Repository
) -> None:
    put_parts(theirs, "/big", PARTS[:50])
    for _ in range(10):
        with suppress(UnavailableError):
            run(run_cycle(context(ours, UnsteadyPeer(theirs))), 100)
    assert get(ours, "/big") == DATA[: 50 * PART_SIZE]
