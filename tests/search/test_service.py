"""Background indexing keeps the index current without slowing down clients."""

import asyncio
import random
import sqlite3
import threading
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.errors import UnavailableError
from aeorsync.node.search import service
from aeorsync.node.search.finder import Finder, SearchCursor, SearchQuery
from aeorsync.node.search.service import SearchService
from aeorsync.node.search.words import parse_query
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.worker import WorkerExitedError
from tests.support.disks.small_disk import fill_disk, tmpfs
from tests.support.storage.repositories import put
from tests.support.storage.search import IndexedRepository, InProcessIndexer


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The recorded sleep durations after each indexing step."""
    found: list[float] = []
    real = asyncio.sleep

    async def sleep(seconds: float) -> None:
        found.append(seconds)
        await real(0)

    monkeypatch.setattr(service.asyncio, "sleep", sleep)
    monkeypatch.setattr(service, "IndexerProcess", InProcessIndexer)
    return found


def make_service(kept: IndexedRepository, folder: Path) -> SearchService:
    bus: Bus[Committed] = Bus()
    kept.repository.add_commit_listener(bus.publish_threadsafe)
    return SearchService(kept.repository, bus, kept.clock, folder)


@pytest.mark.parametrize("writes", [0, 50])
async def test_indexing_pauses_only_under_heavy_write_load(
    kept: IndexedRepository, tmp_path: Path, pauses: list[float], writes: int
) -> None:
    def step() -> bool:
        for number in range(writes):
            put(kept.repository, f"/{number}", b"x")
        return real()

    put(kept.repository, "/before", b"x")
    found = make_service(kept, tmp_path)
    real, found._updater.step = found._updater.step, step  # type: ignore[method-assign]
    await found._step()
    found.close()
    assert (pauses.pop() > 0) == (writes > 0)


async def test_shutdown_between_indexing_and_counting_is_no_failure(
    kept: IndexedRepository, tmp_path: Path
) -> None:
    def shut_down_after_indexing() -> bool:
        found.close()
        return False

    found = make_service(kept, tmp_path)
    found._updater.step = shut_down_after_indexing
    assert not await found._step()
    assert found.problem is None


@pytest.mark.parametrize("spare", [1 << 30, 0])
async def test_indexer_stops_when_idle_or_the_disk_is_full_and_restarts(
    kept: IndexedRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, spare: int
) -> None:
    monkeypatch.setattr(service, "_IDLE_TIMEOUT_S", 0.05)
    monkeypatch.setattr(service, "IndexerProcess", InProcessIndexer)
    ended = threading.Event()
    monkeypatch.setattr(InProcessIndexer, "stop", lambda _: ended.set())
    found = make_service(kept, tmp_path)
    task = asyncio.create_task(found.run())
    with patch.object(
        type(kept.repository.store.disk_space), "available_bytes", return_value=spare
    ):
        found._wanted.set()
        assert await asyncio.to_thread(ended.wait, 30)
    await asyncio.to_thread(put, kept.repository, "/late.txt", b"late")
    await found.prepare()
    state = await asyncio.to_thread(found.state)
    found.close()
    task.cancel()
    assert (state.files, state.indexed) == (1, 1.0)


@pytest.mark.parametrize(
    "harm",
    [
        "UPDATE names_data SET block = x'ffffffff' WHERE id > 10",
        "UPDATE texts SET rest = x'00'",
        "UPDATE texts SET head = CAST(x'ff' AS TEXT)",
    ],
)
async def test_corruption_found_by_a_search_rebuilds_the_index(
    kept: IndexedRepository, tmp_path: Path, harm: str
) -> None:
    def work(index: sqlite3.Connection) -> list[str]:
        question = SearchQuery(parse_query("word"), "both", b"", EVERYTHING, lambda *_: True)
        finder = Finder(index, question)
        return [finder.snippet(one).text[:4] for one in finder.find_page(SearchCursor(), 1)[0]]

    kept.write_and_index(
        {"/a.txt": b"word " + random.Random(0).randbytes(9000).hex(" ", 4).encode()}
    )
    kept.worker.index._db.execute(harm)
    found = make_service(kept, tmp_path)
    with pytest.raises(UnavailableError, match="damaged"):
        found.read(work)
    kept.worker.is_lost = True
    kept.update_index()
    assert found.read(work) == ["word"]


async def test_a_search_that_a_full_disk_prevents_says_so_and_works_once_there_is_space(
    kept: IndexedRepository, tmp_path: Path
) -> None:
    def count(index: sqlite3.Connection) -> int:
        return index.execute("SELECT count(*) FROM texts").fetchone()[0]

    with tmpfs(tmp_path / "disk", "4m") as disk:
        put(kept.repository, "/a.txt", b"word")
        found = make_service(kept, disk)
        task = asyncio.create_task(found.run())
        await found.prepare()
        while found.indexed_fraction < 1:
            await found.prepare()
        await asyncio.to_thread(found._worker.stop)  # as on a full disk
        assert found.read(count) == 1  # the last connection removes the files of the log
        fill_disk(disk / "filler")
        space = type(kept.repository.store.disk_space)
        with (
            patch.object(space, "available_bytes", return_value=0),
            pytest.raises(UnavailableError, match=r"disk of this node is full.*once there is"),
        ):
            found.read(count)
        (disk / "filler").unlink()
        assert found.read(count) == 1
        found.close()
        task.cancel()


async def test_failed_indexer_raises_instead_of_returning_no_results(
    kept: IndexedRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        service, "FIRST_SEARCH_TIMEOUT_S", 60
    )  # however long its process takes to fail
    put(kept.repository, "/a.txt", b"x")
    found = make_service(kept, tmp_path / "missing")
    task = asyncio.create_task(found.run())
    with pytest.raises(UnavailableError, match=r"not running.*process"):
        await found.prepare()
    with pytest.raises(WorkerExitedError):
        await task
    state = await asyncio.to_thread(found.state)
    found.close()
    assert "unable to open database" in state.problem
