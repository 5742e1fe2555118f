"""How far a cycle is, and its end before its time."""

import asyncio

import pytest

from aeorsync.cluster.peers.sync_stats import Progress, StoppedError
from aeorsync.core.versions import Content


def file(size: int) -> Content:
    return Content(size.to_bytes(32), size, 0, b"")


def test_files_are_counted_when_their_bytes_are_there() -> None:
    progress = Progress()
    assert progress.tell("pull", 5) is None
    progress.plan({file(10): b"d\0a", file(20): b"d\0b"})
    progress.note(15, 4)
    told = progress.tell("pull", 5)
    assert told is not None
    assert (told.files_done, told.files_total, told.path) == (1, 2, "/d/b")
    assert (told.bytes_done, told.bytes_total, told.started_at) == (15, 30, 5)
    progress.plan({file(7): b".aeordb-system\0x"})
    told = progress.tell("pull", 5)
    assert told is not None
    assert (told.files_done, told.files_total, told.path) == (2, 3, None)
    assert (told.bytes_done, told.bytes_total) == (30, 37)


def test_a_cycle_is_stopped_once_and_not_after_its_end() -> None:
    async def script() -> None:
        progress = Progress()
        progress.note(0, 9)
        cycle = asyncio.create_task(progress.run(lambda: asyncio.sleep(60)))
        await asyncio.sleep(0)
        assert progress.stop()
        await asyncio.sleep(0)
        assert not progress.stop()
        with pytest.raises(StoppedError) as stopped:
            await cycle
        assert stopped.value.report.bytes == 9
        assert not progress.stop()

    asyncio.run(script())
