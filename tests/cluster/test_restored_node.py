"""Tests for restored, copied or partly lost data folders, and for wrong clocks.

Writes that a node acknowledged but never replicated are lost with its folder. All other writes end
up on every node, no dot identifies two versions, and deleted files stay deleted.
"""

import random
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import permutations
from pathlib import Path

import pytest

from aeorsync.core.merge import visible_versions
from aeorsync.core.versions import Dot, Version, decode_entry
from aeorsync.errors import AeorError, UnavailableError
from tests.cluster.pairs import put_each
from tests.support.cluster.cycles import remove
from tests.support.nodes.hosts import Host, pull
from tests.support.storage.repositories import files, get, put
from tests.support.timing.clock import FakeClock

HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS


async def exchange(*some: Host) -> None:
    """Sync all pairs of nodes until they converge."""
    for asker, server in [*permutations(some, 2)] * 2:
        await pull(asker, server)


def versions(host: Host) -> dict[Dot, Version]:
    """Return all versions on a node, by dot."""
    with host.repository.view() as view:
        entries = [decode_entry(data) for _, data in (*view.walk(), *view.tombstones())]
    return {version.dot: version for entry in entries for version in entry.versions}


def assert_equal(*some: Host) -> None:
    """Assert that all nodes have the same files and the same version for each dot."""
    assert len({host.repository.head.root for host in some}) == 1
    named: dict[Dot, Version] = {}
    for host in some:
        for dot, version in versions(host).items():
            assert named.setdefault(dot, version) == version
    first, *others = [files(host.repository) for host in some]
    assert all(other == first for other in others)


def conflicts(host: Host) -> set[str]:
    with host.repository.view() as view:
        entries = [(key, decode_entry(data)) for key, data in view.walk()]
    return {key.decode() for key, entry in entries if visible_versions(entry).losers}


@pytest.mark.parametrize("seed", range(2))
async def test_restored_node_loses_only_its_unreplicated_writes(tmp_path: Path, seed: int) -> None:
    source = random.Random(seed)
    async with (
        Host(tmp_path / "a", 1) as a,
        Host(tmp_path / "b", 2) as b,
        Host(tmp_path / "c", 3) as c,
    ):
        put_each(a.repository, {f"/old{number}": b"old" for number in range(6)})
        await exchange(a, b, c)
        await a.back_up()
        for number in range(4):
            put(a.repository, f"/since{number}", b"since")
            put(source.choice((a, b, c)).repository, f"/old{number}", b"new")
            if source.random() < 0.5 or number == 3:
                await exchange(a, b, c)
        remove(b.repository, "/old4")
        put(b.repository, "/old5", b"new")
        await exchange(b, c)
        put(a.repository, "/untold", b"untold")
        await a.restore_backup()
        # The node writes immediately, with counters that it may have used before.
        for number in range(3):
            put(a.repository, f"/again{number}", b"again")
        await exchange(a, b, c)
        assert_equal(a, b, c)
        assert files(a.repository) == {
            **{f"/old{number}": b"new" for number in (0, 1, 2, 3, 5)},
            **{f"/since{number}": b"since" for number in range(4)},
            **{f"/again{number}": b"again" for number in range(3)},
        }
        assert not conflicts(a)


async def test_copied_data_folder_reuses_no_dot_and_loses_nothing(tmp_path: Path) -> None:
    async with Host(tmp_path / "a", 1) as a, Host(tmp_path / "b", 2) as b:
        put(a.repository, "/old", b"old")
        await exchange(a, b)
        await a.stop()
        shutil.copytree(a.folder, tmp_path / "copy")
        await a.start()
        async with Host(tmp_path / "copy", 1) as copy:
            put_each(a.repository, {"/a": b"a", "/both": b"by a"})
            put_each(copy.repository, {"/copy": b"c", "/both": b"by the copy"})
            await exchange(a, b, copy)
            assert_equal(a, b, copy)
            assert (len(files(b.repository)), conflicts(b)) == (4, {"both"})


@asynccontextmanager
async def nodes_after_data_loss(base: Path, pattern: str) -> AsyncIterator[tuple[Host, Host]]:
    """Yield two nodes that shared a file, after the first lost part of its data folder."""
    async with Host(base / "a", 1) as a, Host(base / "b", 2) as b:
        put(a.repository, "/x", b"x" * 100_000)
        await exchange(a, b)
        await a.stop()
        for file in a.folder.glob(pattern):
            file.unlink()
        await a.start()
        yield a, b
        assert get(a.repository, "/x") == get(b.repository, "/x") == b"x" * 100_000


async def test_node_that_lost_its_database_gets_a_new_id_and_syncs_everything(
    tmp_path: Path,
) -> None:
    async with nodes_after_data_loss(tmp_path, "meta.sqlite3*") as (a, b):
        assert files(a.repository) == {}
        with pytest.raises(UnavailableError, match="another node"):
            await pull(b, a)
        a.number = a.repository.head.node
        await exchange(a, b)
        assert_equal(a, b)


async def test_node_that_lost_its_packs_never_serves_wrong_data(tmp_path: Path) -> None:
    async with nodes_after_data_loss(tmp_path, "packs/*") as (a, b):
        with pytest.raises(AeorError):
            get(a.repository, "/x")
        put(a.repository, "/y", b"y")
        await exchange(a, b)
        assert get(a.repository, "/y") == b"y"
        put(a.repository, "/z", b"x" * 100_000)  # the same bytes, written again, are stored again


# Clocks


class FrozenClock(FakeClock):
    """A clock that never advances."""

    def now_ms(self) -> int:
        return self.now


CLOCKS: dict[str, Callable[[], FakeClock]] = {
    "right": FakeClock,
    "an hour behind": lambda: FakeClock(FakeClock().now - HOUR_MS),
    "ten years behind": lambda: FakeClock(FakeClock().now - 10 * YEAR_MS),
    "ten years ahead": lambda: FakeClock(FakeClock().now + 10 * YEAR_MS),
    "at the end of 32 bits": lambda: FakeClock((1 << 31) * 1000 - 20),
    "at zero": lambda: FakeClock(0),
    "frozen": FrozenClock,
}


@pytest.mark.parametrize("name", CLOCKS)
async def test_later_edits_and_deletions_win_regardless_of_the_clock(
    tmp_path: Path, name: str
) -> None:
    async with (
        Host(tmp_path / "a", 1, CLOCKS[name]()) as a,
        Host(tmp_path / "b", 2, FakeClock()) as b,
    ):

        async def meet() -> None:
            a.wall.now = b.wall.now = max(a.wall.now, b.wall.now)  # otherwise they would not sync
            await pull(a, b)
            await pull(b, a)

        put_each(a.repository, {"/x": b"1", "/gone": b"1"})
        await meet()
        put(b.repository, "/x", b"2")
        remove(b.repository, "/gone")
        await meet()
        put(a.repository, "/x", b"3")
        await meet()
        assert files(a.repository) == files(b.repository) == {"/x": b"3"}
        assert not conflicts(a)
        put(a.repository, "/x", b"by a")
        put(b.repository, "/x", b"by b")
        await meet()
        assert conflicts(a) == conflicts(b) == {"x"}
        assert_equal(a, b)


async def test_clock_jumps_affect_only_timestamps(
    tmp_path: Path,
) -> None:
    clock = FakeClock()
    source = random.Random(1)
    async with Host(tmp_path / "a", 1, clock) as a, Host(tmp_path / "b", 2, clock) as b:
        held: dict[str, bytes] = {}
        for number in range(60):
            clock.now += source.choice((0, 1, HOUR_MS, -HOUR_MS, 10 * YEAR_MS, -10 * YEAR_MS))
            clock.now = max(0, clock.now)
            path = f"/f{source.randrange(6)}"
            if path in held and source.random() < 0.3:
                remove(a.repository, path)
                del held[path]
            else:
                held[path] = b"%d" % number
                put(a.repository, path, held[path])
            assert files(a.repository) == held
            if source.random() < 0.1:
                await a.stop()
                await a.start()
        stamps = [version.stamp for version in versions(a).values()]
        assert len(stamps) == len(set(stamps))
        clock.now = max(clock.now, FakeClock().now + 200 * YEAR_MS)
        await exchange(a, b)
        assert_equal(a, b)
        assert files(b.repository) == held
        assert not conflicts(b)
