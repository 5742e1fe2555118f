"""Large files that travel beside the passes, while the world goes on."""

import asyncio
import os
import threading
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from pathlib import Path

import pytest

from aeorsync import AsyncClient
from aeorsync.client.calls.chunk_frames import Along
from aeorsync.errors import UnavailableError
from aeorsync.folder.disk.directory import Directory, Staged
from aeorsync.folder.model.events import Event, Outcome, PassEnded, PassStarted, Uploaded, Waiting
from aeorsync.folder.session import FolderSync
from aeorsync.folder.transfers import Traffic
from aeorsync.folder.watch.progress import EVERY_S, ProgressMeter
from aeorsync.folder.watch.reasons import Reasons
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.blobs import CommitReply, CommitRequest
from aeorsync.wire.deltas import Bases, Delta
from aeorsync.wire.framing import Chunk
from tests.folder.test_watching import Make, until
from tests.support.loops import run
from tests.support.people import Synced

MB = 1_000_000


class Gated(AsyncClient):
    """A client whose first requests for chunks are answered; the next few wait to be let on."""

    def __init__(self, who: Synced, passes: int, waits: int) -> None:
        super().__init__(who.node.url, who.node.key)
        self.asked = 0
        self.passes = passes
        self.gates = [asyncio.Event() for _ in range(waits)]

    async def chunks(
        self, ids: Sequence[bytes], bases: Bases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk | Delta, None]:
        number = self.asked - self.passes
        self.asked += 1
        if 0 <= number < len(self.gates):
            await self.gates[number].wait()
        async for chunk in super().chunks(ids, bases, checked=checked):
            yield chunk


class Damaged(AsyncClient):
    """A client of a server whose disk has changed a byte of each chunk; another node has them."""

    async def chunks(
        self, ids: Sequence[bytes], bases: Bases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk | Delta, None]:
        async for chunk in super().chunks(ids, bases, checked=checked):
            wrong = bytes([chunk.stored[0] ^ 1]) + bytes(chunk.stored[1:])
            yield chunk if checked else chunk._replace(stored=wrong)


def beside(who: Synced, client: AsyncClient, scene: Callable[[], object]) -> None:
    """Watch a folder while something happens."""

    async def watch() -> None:
        async with client, FolderSync(who.path, client, who.remote, who.options, who.ledger) as b:
            watching = asyncio.create_task(b.watch(who.events.append))
            try:
                await scene()  # type: ignore[misc]
            finally:
                watching.cancel()
                await asyncio.gather(watching, return_exceptions=True)

    run(watch(), 60)


def test_a_film_that_is_replaced_while_it_is_fetched_has_no_byte_of_the_old_one(
    person: Make,
) -> None:
    a, b = person("a"), person("b")
    (a.path / "film").write_bytes(os.urandom(30 * MB))
    a.sync()
    client = Gated(b, passes=2, waits=3)

    async def scene() -> None:
        await until(lambda: client.asked == 5)
        new = os.urandom(MB)
        (a.path / "film").write_bytes(new)
        await asyncio.to_thread(a.sync)
        await asyncio.sleep(0.5)
        for gate in client.gates:
            gate.set()
            await asyncio.sleep(0.3)
        await until((b.path / "film").exists)
        assert (b.path / "film").read_bytes() == new

    beside(b, client, scene)


def test_what_came_damaged_is_fetched_again_once_the_server_has_checked_it(person: Make) -> None:
    a, b = person("a"), person("b")
    a.write("small", "text " * 100)
    (a.path / "large").write_bytes(os.urandom(30 * MB))
    a.sync()

    async def sync() -> Outcome:
        async with (
            Damaged(b.node.url, b.node.key) as client,
            FolderSync(b.path, client, b.remote, b.options, b.ledger) as folder,
        ):
            return await folder.run_once()

    assert run(sync(), 60).failures == ()
    for name in ("small", "large"):
        assert (b.path / name).read_bytes() == (a.path / name).read_bytes()


def test_who_is_stopped_as_a_large_file_begins_to_come_leaves_none_open(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    (a.path / "film").write_bytes(os.urandom(30 * MB))
    a.sync()
    has_begun, stage = threading.Event(), Directory.stage

    def slowly(folder: Directory) -> Staged:
        has_begun.set()
        time.sleep(0.3)
        return stage(folder)

    async def stop() -> None:
        async with (
            AsyncClient(b.node.url, b.node.key) as client,
            FolderSync(b.path, client, b.remote, b.options, b.ledger) as folder,
        ):
            syncing = asyncio.create_task(folder.run_once())
            await asyncio.to_thread(has_begun.wait)
            syncing.cancel()
            await asyncio.gather(syncing, return_exceptions=True)

    with monkeypatch.context() as patch:
        patch.setattr(Directory, "stage", slowly)
        run(stop(), 60)
    # What is open for writing passes for a file that a program uses, and is never replaced.
    open_files = [handle.resolve() for handle in Path("/proc/self/fd").iterdir()]
    assert not [file for file in open_files if b.path in file.parents]
    b.sync()
    assert (b.path / "film").read_bytes() == (a.path / "film").read_bytes()


def test_who_stops_it_does_not_wait_until_a_huge_file_is_read(person: Make) -> None:
    a = person("a")
    a.write("image", "x")
    a.sync()
    with (a.path / "image").open("r+b") as image:
        image.truncate(20_000 * MB)

    async def scene() -> None:
        await until(lambda: any(isinstance(event, PassEnded) for event in a.events))
        await asyncio.sleep(0.3)

    began = time.monotonic()
    beside(a, AsyncClient(a.node.url, a.node.key), scene)
    assert time.monotonic() - began < 5


class Refusing(AsyncClient):
    """A client whose first commit of a large file comes to nothing."""

    def __init__(self, who: Synced) -> None:
        super().__init__(who.node.url, who.node.key)
        self.checked: list[bytes] = []
        self.has_failed = False

    async def check(self, hashes: Sequence[bytes]) -> set[bytes]:
        self.checked += hashes
        return await super().check(hashes)

    async def commit(
        self, request: CommitRequest, chunks: Sequence[Chunk] = (), along: Along | None = None
    ) -> CommitReply:
        if not self.has_failed and any(file.path.endswith("film") for file in request.files):
            self.has_failed = True
            raise UnavailableError("the line is cut")
        return await super().commit(request, chunks, along)


def test_a_film_that_has_travelled_is_not_read_again_because_its_commit_failed(
    person: Make,
) -> None:
    a = person("a")
    (a.path / "film").write_bytes(os.urandom(30 * MB))
    client = Refusing(a)

    async def scene() -> None:
        await until(lambda: any(isinstance(event, Uploaded) for event in a.events))

    beside(a, client, scene)
    assert client.has_failed
    assert len(client.checked) == len(set(client.checked))


def test_nobody_hears_that_nothing_waits_while_a_pass_has_it_in_hand() -> None:
    told: list[Event] = []

    async def scene() -> None:
        traffic = Traffic(SystemClock())
        reasons = Reasons()
        async with ProgressMeter(traffic, told.append, reasons).running() as report:
            reasons.local(["a", "b"])
            await until(lambda: told)
            assert reasons.next(0) is not None
            report(PassStarted("local", is_full=False))
            await asyncio.sleep(1.5 * EVERY_S)
            assert told == [Waiting(2), PassStarted("local", is_full=False)]
            report(PassEnded(Outcome()))
            assert told[2:] == [Waiting(), PassEnded(Outcome())]

    run(scene())
