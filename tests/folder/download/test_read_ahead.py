"""A pull requests its next files while it writes the current ones, also across passes."""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from random import Random

import pytest

from aeorsync import AsyncClient
from aeorsync.device.folder import transfers
from aeorsync.device.folder.context import PassStats, UrgentChanges
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.sync_pass import SyncPass
from aeorsync.errors import UnavailableError
from aeorsync.wire.deltas import DeltaBases
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import KIB
from tests.folder.scenarios import Person, are_equal
from tests.support.timing.loops import until

pytestmark = pytest.mark.usefixtures("whole_plans")

PHOTOS = [f"photo{number:02}" for number in range(12)]
PHOTO_BYTES = 60 * KIB  # a single chunk


class Client(AsyncClient):
    """Records the requested chunks, and can spoil the responses to the next requests."""

    def __init__(self, who: Person) -> None:
        super().__init__(who.node.url, who.key())
        self.requested: list[bytes] = []
        self.answered = 0
        self.spoiled: dict[int, str] = {}

    async def chunks(
        self, ids: Sequence[bytes], bases: DeltaBases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk]:
        fault = self.spoiled.get(len(self.requested))
        self.requested += ids
        if fault == "lost":
            raise UnavailableError("the connection broke")
        async for chunk in super().chunks(ids, bases, checked=checked):
            yield chunk._replace(stored=bytes(chunk.stored)[::-1]) if fault else chunk
        self.answered += 1


@pytest.fixture(autouse=True)
def album(a: Person, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """Upload the photos. The line counts as fast, and each photo fills one request."""
    source = Random(request.node.nodeid)
    for path in PHOTOS:
        a.write(path, source.randbytes(PHOTO_BYTES))
    a.sync()
    monkeypatch.setattr(transfers, "INITIAL_REQUEST_BYTES", 32 * KIB)
    monkeypatch.setattr(transfers.RequestSizer, "record_request", lambda *_: None)


def set_line(folder: FolderSync, *, is_limited: bool = False) -> None:
    sizer = folder._open_pair.transfers.request_sizer
    sizer._estimate = 64 * KIB
    sizer._max_rate = lambda: 10**9 if is_limited else 0


async def run_interrupted_pass(folder: FolderSync, scope: ScanScope | None = None) -> None:
    """Run a pass during which someone makes another change."""
    urgent = UrgentChanges(is_set=True)
    scope = scope or ScanScope("interval", None)
    await SyncPass(folder._open_pair, scope, lambda _: None, PassStats(), urgent).run()


async def test_the_next_files_arrive_between_passes_and_are_not_fetched_again(
    a: Person, b: Person
) -> None:
    client = Client(b)
    async with b.opened(client) as folder:
        set_line(folder)
        await run_interrupted_pass(folder)
        assert sorted(b.names) == PHOTOS[:3]
        await until(lambda: client.answered == 6)
        outcome = await folder.run_once()
    assert are_equal(a, b)
    assert len(client.requested) == len(PHOTOS)
    assert outcome.bytes_received == 9 * PHOTO_BYTES


async def test_nothing_is_read_ahead_under_a_bandwidth_limit(b: Person) -> None:
    client = Client(b)
    async with b.opened(client) as folder:
        set_line(folder, is_limited=True)
        await run_interrupted_pass(folder)
        assert not folder._open_pair.transfers.read_ahead.paths
    assert len(client.requested) == len(b.names) == 3


async def test_a_new_change_does_not_wait_behind_the_files_that_were_read_ahead(
    a: Person, b: Person
) -> None:
    async with b.opened(Client(b)) as folder:
        set_line(folder)
        await run_interrupted_pass(folder)
        a.create_files("urgent")
        await a.sync_async()
        await run_interrupted_pass(folder, ScanScope("remote", frozenset(), remote=True))
        assert sorted(b.names) == [*PHOTOS[:6], "urgent"]


@pytest.mark.parametrize("fault", ["lost", "damaged"])
async def test_a_file_whose_early_request_went_wrong_is_fetched_again(
    a: Person, b: Person, fault: str
) -> None:
    client = Client(b)
    async with b.opened(client) as folder:
        set_line(folder)
        client.spoiled[5] = fault  # the first pass's last request is always one made ahead
        await run_interrupted_pass(folder)
        assert (await folder.run_once()).failures == ()
    assert are_equal(a, b)


async def test_files_that_change_after_they_were_read_ahead_arrive_as_they_are_now(
    a: Person, b: Person
) -> None:
    async with b.opened(Client(b)) as folder:
        set_line(folder)
        await run_interrupted_pass(folder)
        a.write(PHOTOS[3], "edited")
        a.delete(PHOTOS[4])
        await a.sync_async()
        await folder.run_once()
        assert not folder._open_pair.transfers.read_ahead.paths
    assert are_equal(a, b)


async def test_the_rest_of_a_deleted_album_is_never_fetched(a: Person, b: Person) -> None:
    client = Client(b)
    async with b.opened(client) as folder:
        set_line(folder)
        await run_interrupted_pass(folder)
        a.delete(*PHOTOS)
        await a.sync_async()
        await folder.run_once()
        a.write("later", Random(1).randbytes(63 * KIB) + a.remote.encode())
        await a.sync_async()
        await folder.run_once()
        assert not folder._open_pair.transfers.read_ahead.paths
    assert b.names == ["later"]
    assert len(client.requested) <= 6 + 1


async def test_closing_a_folder_stops_its_early_requests(b: Person) -> None:
    stopped = asyncio.Event()

    async def never_ends() -> list[Chunk]:
        try:
            return await asyncio.Future()
        finally:
            stopped.set()

    async with b.opened() as folder:
        folder._open_pair.transfers.read_ahead.start(["photo"], [b"id"], never_ends)
        await asyncio.sleep(0)
    assert stopped.is_set()
