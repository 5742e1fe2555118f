"""Transfers keep a slow line busy: requests overlap, and none is made without need."""

import asyncio
from collections.abc import Iterator, Sequence
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private.roots import find_root
from aeorsync.device.folder import session, transfers
from aeorsync.device.folder.model.events import PassEnded
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.transfers import MAX_CONCURRENT_PIECES, RequestSizer, TransferManager
from aeorsync.errors import DeniedError
from aeorsync.remote.http1 import Http1Connection
from aeorsync.remote.pool import ConnectionPool
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.system import files
from aeorsync.wire.blobs import CommitReply
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import KIB, MIB
from tests.folder.scenarios import Person, are_equal, record_calls, sync
from tests.support.nodes.processes import NodeProcess
from tests.support.restricted.selection import needs
from tests.support.restricted.systems import Capability
from tests.support.timing.loops import until

pytestmark = pytest.mark.usefixtures("whole_plans")

BATCHES = 6
FILE_SIZE = 100 * KIB


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A separate node, because another test's background purge would cause an extra diff."""
    with NodeProcess(tmp_path_factory.mktemp("quiet") / "node") as process:
        yield process


@pytest.fixture(autouse=True)
def fixed_request_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, "INITIAL_REQUEST_BYTES", 256 * KIB)
    monkeypatch.setattr(RequestSizer, "record_request", lambda *_: None)


def write_batches(who: Person) -> None:
    """Write new files that fill `BATCHES` batches."""
    source = Random(who.remote)
    for number in range(2 * BATCHES):
        who.write(f"file {number:02}", source.randbytes(FILE_SIZE))


async def test_waiting_batches_send_their_chunks_ahead_and_share_a_commit(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_batches(a)
    send, commit = SyncCalls.send_chunks, SyncCalls.commit
    sent, chunks_per_commit = [], []

    async def count(*given: Any, **how: Any) -> None:
        await send(*given, **how)
        sent.append(given)

    async def slow_commit(*given: Any) -> CommitReply:
        chunks_per_commit.append(len(given[2]))
        await until(lambda: len(sent) == BATCHES - 1)
        return await commit(*given)

    monkeypatch.setattr(SyncCalls, "send_chunks", count)
    monkeypatch.setattr(SyncCalls, "commit", slow_commit)
    assert (await a.sync_async()).bytes_sent == 2 * BATCHES * FILE_SIZE
    assert len(chunks_per_commit) <= 2
    assert not any(chunks_per_commit[1:])
    await b.sync_async()
    assert are_equal(a, b)


@pytest.mark.parametrize("is_refused", [False, True], ids=["lost", "refused"])
def test_commit_carries_the_chunks_that_could_not_be_sent_ahead(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, is_refused: bool
) -> None:
    async def fail(*_: object, **__: object) -> None:
        if is_refused:
            raise DeniedError("this key may not upload chunks")

    write_batches(a)
    monkeypatch.setattr(SyncCalls, "send_chunks", fail)
    commits = record_calls(monkeypatch, SyncCalls, "commit")
    assert a.sync().problems == ()
    assert len(commits) < 2 * BATCHES
    b.sync()
    assert are_equal(a, b)


def test_many_large_files_share_their_commits(a: Person, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, "_GATHER_S", 600)
    source = Random(a.remote)
    for number in range(30):
        a.write(f"photo {number}", source.randbytes(300 * KIB))
    commits = record_calls(monkeypatch, SyncCalls, "commit")
    assert a.sync().uploaded == 30
    assert len(commits) <= 10


@pytest.mark.parametrize(("request_bytes", "skipped"), [(4 * MIB, []), (8 * MIB, range(9, 16))])
def test_only_a_fast_line_skips_checks_and_at_most_seven_in_a_row(
    monkeypatch: pytest.MonkeyPatch, request_bytes: int, skipped: Sequence[int]
) -> None:
    monkeypatch.setattr(transfers, "INITIAL_REQUEST_BYTES", request_bytes)
    sizer = RequestSizer(SystemClock())
    assert [piece for piece in range(1, 17) if sizer.skips_check()] == list(skipped)


def test_a_copy_is_not_sent_again_on_a_fast_line(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transfers, "MAX_REQUEST_BYTES", 256 * KIB)
    film = Random(a.remote).randbytes(6 * MIB)
    a.write("film", film)
    assert a.sync().bytes_sent == len(film)
    a.write("copy", film)
    assert a.sync().bytes_sent == 0


async def test_next_pieces_are_checked_while_others_are_sent(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transfers, "_MAX_YIELD_S", 0)
    a.write("film", Random(a.remote).randbytes(4 * MIB))
    checks, send = record_calls(monkeypatch, SyncCalls, "check"), SyncCalls.send_chunks
    started, may_send = [], asyncio.Event()

    async def wait_and_send(client: SyncCalls, chunks: Sequence[Chunk], **how: Any) -> None:
        started.append(chunks)
        await may_send.wait()
        await send(client, chunks, **how)

    monkeypatch.setattr(SyncCalls, "send_chunks", wait_and_send)
    async with a.opened() as folder:
        running = asyncio.create_task(folder.run_once())
        # A file that may not stay open is checked as a whole.
        whole = folder._open_pair.root.volume.has_mandatory_locks
        expected = MAX_CONCURRENT_PIECES, 1 if whole else MAX_CONCURRENT_PIECES + 2
        await until(lambda: (len(started), len(checks)) == expected)
        may_send.set()
        assert (await running).uploaded == 1


@pytest.mark.parametrize(
    ("count", "expected"),
    [(6, [6]), (18, [6, 6, 6]), (24, [2, 4, 6, 6, 6])],
    ids=["one request", "one round", "long"],
)
def test_first_requests_of_a_long_download_differ_in_size_so_the_line_stays_busy(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, count: int, expected: list[int]
) -> None:
    source = Random(a.remote)
    for number in range(count):
        a.write(f"file {number:02}", source.randbytes(40 * KIB))
    a.sync()
    requests = record_calls(monkeypatch, SyncCalls, "chunks")
    b.sync()
    assert sorted(map(len, requests)) == expected
    assert are_equal(a, b)


async def test_a_long_list_of_changes_arrives_compressed(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.create_files(*(f"file {number}" for number in range(200)))
    await a.sync_async()
    reads = record_calls(monkeypatch, Http1Connection, "buffer_updated")
    async with a.client() as client:
        page = await client.diff(None, [f"{a.remote}/**"], packed=True)
    assert len(page.changes.files_added) == 200
    assert sum(reads) < 200 * 250  # a file takes about 500 bytes of JSON


@pytest.mark.parametrize("size", [256 * KIB, 4 * MIB, 4 * MIB + 1, 8 * MIB])
def test_prepared_pieces_take_no_more_memory_than_the_largest_requests(
    monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    monkeypatch.setattr(transfers, "INITIAL_REQUEST_BYTES", size)
    pieces = RequestSizer(SystemClock()).max_upload_pieces()
    assert pieces * size <= MAX_CONCURRENT_PIECES * transfers.MAX_REQUEST_BYTES


@needs(Capability.RENAMING_OPEN_DIRECTORIES)
def test_new_large_file_is_read_in_blocks_no_larger_than_a_request(a: Person) -> None:
    a.write("film", Random(a.remote).randbytes(MIB))
    with patch.object(files, "read_at", wraps=files.read_at) as read:
        assert a.sync().uploaded == 1
    assert max(call.args[1] for call in read.call_args_list) == 256 * KIB


async def test_prepared_piece_lets_small_files_go_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, "_MAX_YIELD_S", None)
    manager = TransferManager(SystemClock())

    async def send() -> None:
        async with manager.uploads.turn_to_send():
            pass

    with manager.prioritize_small_files():
        sending = asyncio.create_task(send())
        assert not (await asyncio.wait([sending], timeout=0.05))[0]
    await sending


def test_committing_a_finished_transfer_does_not_pause_the_others(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in "abc":
        a.write(name, Random(a.remote + name).randbytes(MIB))
    pauses = record_calls(monkeypatch, TransferManager, "prioritize_small_files")
    sync(a, b)
    assert len(pauses) == 2  # the first pass of each


@pytest.mark.parametrize(("recheck_s", "more_diffs"), [(3600, 0), (0, 1)], ids=["short", "long"])
def test_remote_changes_are_read_again_only_after_a_long_transfer(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, recheck_s: int, more_diffs: int
) -> None:
    a.create_files("small")
    sync(a, b)
    a.write("film", Random(a.remote).randbytes(MIB))
    a.sync()
    monkeypatch.setattr(session, "REMOTE_RECHECK_S", recheck_s)
    diffs = record_calls(monkeypatch, SyncCalls, "diff")
    assert b.sync().downloaded == 1
    assert len(diffs) == 1 + more_diffs


def test_signatures_for_a_small_edit_are_fetched_during_its_check(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = Random(a.remote).randbytes(MIB)
    a.write("film", data)
    a.sync()
    a.write("film", b"!" + data)
    requests, check = record_calls(monkeypatch, SyncCalls, "chunk_parts"), SyncCalls.check

    async def slow_check(client: SyncCalls, hashes: Sequence[bytes]) -> set[bytes]:
        await until(lambda: requests)
        return await check(client, hashes)

    monkeypatch.setattr(SyncCalls, "check", slow_check)
    assert a.sync().bytes_sent < 16 * KIB
    assert len(requests) == 1


async def test_first_lookups_share_two_connections_and_one_configuration(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.create_files("one/two/file")
    await a.sync_async()
    connections = record_calls(monkeypatch, ConnectionPool, "_connect")
    configurations = record_calls(monkeypatch, SyncCalls, "blob_config")
    async with a.client() as client:
        await client.blob_config()
        assert await find_root(client, f"{a.remote}/one/two") is None
        assert await client.supports_deltas()
    assert (len(connections), len(configurations)) == (2, 1)


class AdjustableClock(SystemClock):
    """The system's clock, with a monotonic time that a test can advance."""

    offset = 0.0

    def monotonic(self) -> float:
        return super().monotonic() + self.offset


async def test_time_of_a_watching_pass_includes_its_background_transfer(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.write("film", Random(a.remote).randbytes(MIB))
    clock, send, events = AdjustableClock(), SyncCalls.send_chunks, []

    def outcomes() -> list[Any]:
        return [event.outcome for event in events if isinstance(event, PassEnded)]

    async def slow_send(*given: Any, **how: Any) -> None:
        await until(outcomes)
        clock.offset = 3600
        await send(*given, **how)

    monkeypatch.setattr(SyncCalls, "send_chunks", slow_send)
    async with (
        a.client() as client,
        FolderSync(a.path, client, a.remote, a.options, a.ledger, clock=clock) as folder,
    ):
        watching = asyncio.create_task(folder.watch(events.append))
        try:
            await until(lambda: any(outcome.bytes_sent for outcome in outcomes()))
        finally:
            await cancel_and_wait([watching])
    assert next(outcome for outcome in outcomes() if outcome.bytes_sent).seconds >= 3600
