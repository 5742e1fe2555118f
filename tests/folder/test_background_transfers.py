"""Large files that are transferred in the background while sync passes continue."""

import asyncio
import os
import threading
import time
from collections.abc import AsyncGenerator, Sequence
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync import AsyncClient
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.context import PassStats, UrgentChanges
from aeorsync.device.folder.disk.directory import Directory, StagedFile
from aeorsync.device.folder.download import pull
from aeorsync.device.folder.model.events import (
    Downloaded,
    Event,
    Outcome,
    PassEnded,
    PassStarted,
    ProblemReason,
    Uploaded,
    Waiting,
)
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.sync_pass import SyncPass
from aeorsync.device.folder.transfers import TransferManager
from aeorsync.device.folder.watch.progress import REPORT_INTERVAL_S, ProgressMeter
from aeorsync.device.folder.watch.triggers import PassTriggers
from aeorsync.errors import UnavailableError
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.blobs import CommitReply, CommitRequest
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk
from tests.folder.scenarios import (
    Person,
    are_equal,
    create_and_sync,
    has_event,
    idle,
    paths_and_reasons,
    record_calls,
    watching,
    watching_all,
)
from tests.support.timing.loops import until


class GatedClient(AsyncClient):
    """A client whose first chunk requests succeed, while the next few wait at a gate."""

    def __init__(self, who: Person, passes: int, waits: int) -> None:
        super().__init__(who.node.url, who.node.key)
        self.asked = 0
        self.passes = passes
        self.gates = [asyncio.Event() for _ in range(waits)]

    async def chunks(
        self, ids: Sequence[bytes], bases: DeltaBases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk | Delta]:
        number = self.asked - self.passes
        self.asked += 1
        if 0 <= number < len(self.gates):
            await self.gates[number].wait()
        async for chunk in super().chunks(ids, bases, checked=checked):
            yield chunk


async def test_a_large_file_replaced_during_download_contains_no_old_data(
    a: Person, b: Person, big: bytes
) -> None:
    a.write("film", big)
    await a.sync_async()
    client = GatedClient(b, passes=2, waits=3)
    async with watching(b, client):
        await until(lambda: client.asked == 5)
        a.write("film", new := big[::-20])
        downloads = b.folder._open_pair.transfers.downloads
        await a.sync_async()
        await until(lambda: downloads._cancelled)
        [old] = downloads._cancelled
        for gate in client.gates:
            waiting = old.in_flight
            gate.set()
            await until(lambda waiting=waiting: old.in_flight < waiting)
        await idle(b)
        assert (b.path / "film").read_bytes() == new


class DamagingClient(AsyncClient):
    """A client whose server has corrupted one byte of each chunk. A peer has good copies."""

    async def chunks(
        self, ids: Sequence[bytes], bases: DeltaBases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk | Delta]:
        async for chunk in super().chunks(ids, bases, checked=checked):
            wrong = bytes([chunk.stored[0] ^ 1]) + bytes(chunk.stored[1:])
            yield chunk if checked else chunk._replace(stored=wrong)


async def test_damaged_chunks_are_fetched_again_after_a_server_check(
    a: Person, b: Person, big: bytes
) -> None:
    a.write("small", "text " * 100)
    a.write("large", big)
    await a.sync_async()
    async with b.opened(DamagingClient(b.node.url, b.key())) as folder:
        assert (await folder.run_once()).failures == ()
    assert are_equal(a, b)


async def test_a_conflict_copy_is_downloaded_in_parts_and_again_if_they_are_corrupt(
    a: Person, b: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.write("film", big[:1_500_000])
    await a.sync_async()
    b.write("film", "another one")
    asked = record_calls(monkeypatch, DamagingClient, "chunks")
    async with b.opened(DamagingClient(b.node.url, b.key())) as folder:
        assert (await folder.run_once()).failures == ()
    assert [(b.path / copy).read_bytes() for copy in b.copies] == [big[:1_500_000]]
    assert max(map(len, asked)) <= 4


def test_a_large_file_whose_local_parent_is_a_file_is_reported_as_a_clash(
    a: Person, b: Person, big: bytes
) -> None:
    create_and_sync(a, b, "d/x")
    a.delete("d")
    a.create_files("d")
    b.write("d/film", big[:300_000])
    b.sync()
    assert ("d/film", ProblemReason.CLASH) in paths_and_reasons(a.sync().problems)


async def test_cancelling_at_the_start_of_a_large_download_leaves_no_file_open(
    a: Person, b: Person, big: bytes
) -> None:
    a.write("film", big[:1_000_000])
    await a.sync_async()
    has_begun, stage = threading.Event(), Directory.create_staged_file

    def slowly(folder: Directory, *access: object) -> StagedFile:
        has_begun.set()
        time.sleep(0.3)
        return stage(folder, *access)

    with patch.object(Directory, "create_staged_file", slowly):
        async with b.opened() as folder:
            syncing = asyncio.create_task(folder.run_once())
            await asyncio.to_thread(has_begun.wait)
            syncing.cancel()
            await asyncio.gather(syncing, return_exceptions=True)
    # A file left open for writing counts as in use by a program and is never replaced.
    assert not [file for file in open_files() if b.path in file.parents]
    await b.sync_async()
    assert are_equal(a, b)


def open_files() -> list[Path]:
    return [handle.resolve() for handle in Path("/proc/self/fd").iterdir()]


async def test_a_save_is_uploaded_before_a_long_download_of_small_files_ends(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pull, "MAX_BATCH_FILES", 1)
    monkeypatch.setattr(UrgentChanges, "register_changes", lambda *_: None)  # nothing interrupts
    a.create_files(*(f"photos/{number}.jpg" for number in range(20)))
    await a.sync_async()
    b.write("note", b"saved")
    async with watching(b):
        await until(lambda: len(list(b.path.glob("photos/*.jpg"))) == 20)
        await idle(b)
    kinds = [type(event) for event in b.events]
    assert kinds[kinds.index(Uploaded) :].count(Downloaded) > 10
    await a.sync_async()
    assert are_equal(a, b)


async def test_stopping_the_watcher_does_not_wait_for_a_huge_file_to_be_read(a: Person) -> None:
    a.create_files("image")
    await a.sync_async()
    os.truncate(a.path / "image", 20_000_000_000)
    async with watching_all(a):
        await asyncio.sleep(0.3)
        began = time.process_time()
    assert time.process_time() - began < 5


async def test_an_uploaded_large_file_is_not_read_again_after_a_failed_commit(
    a: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.write("film", big)
    asked, commit = record_calls(monkeypatch, SyncCalls, "check"), SyncCalls.commit

    async def fails_once(client: SyncCalls, request: CommitRequest, *more: object) -> CommitReply:
        if any(file.path.endswith("film") for file in request.files):
            monkeypatch.setattr(SyncCalls, "commit", commit)
            raise UnavailableError("the line is cut")
        return await commit(client, request, *more)

    monkeypatch.setattr(SyncCalls, "commit", fails_once)
    async with watching(a):
        await idle(a)
        assert has_event(a, Uploaded)
    checked = [one for some in asked for one in some]
    assert SyncCalls.commit is commit
    assert len(checked) == len(set(checked)) > 0


async def test_idle_is_not_reported_while_a_pass_is_processing_paths() -> None:
    heard: list[Event] = []
    reasons = PassTriggers()
    async with ProgressMeter(
        TransferManager(SystemClock()), heard.append, reasons
    ).running() as report:
        reasons.add_local(["a", "b"])
        await until(lambda: heard)
        assert reasons.pop_next_scope(0) is not None
        report(PassStarted("local", is_full=False))
        await asyncio.sleep(1.5 * REPORT_INTERVAL_S)
        assert heard == [Waiting(2), PassStarted("local", is_full=False)]
        report(PassEnded(Outcome()))
        assert heard[2:] == [Waiting(), PassEnded(Outcome())]


async def test_a_second_upload_that_ends_within_its_pass_is_committed(
    a: Person, b: Person, big: bytes
) -> None:
    a.write("film", big)
    execute = SyncPass._execute_plan

    async def execute_slowly(sync_pass: SyncPass, plan: object) -> None:
        await execute(sync_pass, plan)
        await until(lambda: transfers.is_idle or transfers.has_finished)

    async with a.opened(AsyncClient(a.node.url, a.key())) as folder:
        transfers = folder._open_pair.transfers
        transfers.requeue_finished(["film"])  # as after a pass in which the first upload ended
        with patch.object(SyncPass, "_execute_plan", execute_slowly):
            assert (await folder.run_once()).failures == ()
    await b.sync_async()
    assert are_equal(a, b)


async def test_a_damaged_download_arrives_even_if_its_retry_ends_within_the_same_pass(
    a: Person, b: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.write("large", big)
    await a.sync_async()
    execute_plan = SyncPass._execute_plan

    async def outlast_the_transfer(sync_pass: SyncPass, plan: Plan) -> None:
        await execute_plan(sync_pass, plan)
        slots = sync_pass._pair.transfers.downloads._slots
        await until(lambda: all(slot.has_ended for slot in slots.values()))

    monkeypatch.setattr(SyncPass, "_execute_plan", outlast_the_transfer)
    async with b.opened(DamagingClient(b.node.url, b.key())) as folder:
        assert (await folder.run_once()).failures == ()
    assert (b.path / "large").read_bytes() == big


class InterruptedClient(AsyncClient):
    """A client that cannot fetch chunks until `is_down` is cleared."""

    is_down = True

    async def chunks(
        self, ids: Sequence[bytes], bases: DeltaBases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk | Delta]:
        if self.is_down:
            raise UnavailableError("no server is listening")
        async for chunk in super().chunks(ids, bases, checked=checked):
            yield chunk


@pytest.mark.usefixtures("whole_plans")
async def test_one_retry_resumes_all_transfers_that_an_outage_has_interrupted(
    a: Person, b: Person, big: bytes
) -> None:
    for number in range(5):
        a.write(f"photo {number}", big[number::5])
    await a.sync_async()
    client = InterruptedClient(b.node.url, b.key())
    async with b.opened(client) as folder:
        pair = folder._open_pair

        async def run_pass(reason: str) -> None:
            scope = ScanScope(reason, None)
            await SyncPass(pair, scope, b.events.append, PassStats(), UrgentChanges()).run()

        await run_pass("interval")
        await until(
            lambda: all(slot.has_ended for slot in pair.transfers.downloads._slots.values())
        )
        with pytest.raises(UnavailableError):
            await run_pass("local")
        client.is_down = False
        await run_pass("retry")
        await folder.run_once()
    assert are_equal(a, b)
