"""Tests that a running node frees the copies that clones have replaced, without a command."""

import asyncio
import errno
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.errors import DiskFullError
from aeorsync.node.server import replaced_copies
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.system import clones
from tests.storage.stores import (
    HEAD,
    chunk,
    full_disk,
    has_all_chunks,
    pack_files,
    put_durable_chunks,
)
from tests.support.cluster.cycles import random_bytes
from tests.support.storage.cloned_chunks import clone_file, copying_clones

pytestmark = pytest.mark.anyio

FILM = [random_bytes(200_000, number) for number in range(10)]


@pytest.fixture
def store(tmp_path: Path) -> Iterator[EmbeddedStore]:
    with copying_clones(), closing(EmbeddedStore(tmp_path, HEAD)) as made:
        put_durable_chunks(made, *map(chunk, FILM))
        yield made


@asynccontextmanager
async def running(store: EmbeddedStore, quiet_s: float) -> AsyncIterator[None]:
    with patch.object(replaced_copies, "_QUIET_S", quiet_s):
        task = asyncio.create_task(replaced_copies.free_replaced_copies(store.clones))
        await asyncio.sleep(0)
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task])


async def require_one_copy(store: EmbeddedStore, folder: Path) -> None:
    async with asyncio.timeout(30):
        while store.clones.reclaimable_bytes or (folder / "packs/00000001.pack").exists():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    assert sum(pack.stat().st_size for pack in pack_files(folder)) < 2_010_000
    assert has_all_chunks(store, *map(chunk, FILM))


async def test_copies_are_freed_when_lending_has_ended(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    async with running(store, 0.05):
        clone_file(store, tmp_path / "film", FILM)
        await require_one_copy(store, tmp_path)


async def test_copies_from_before_the_start_are_freed(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    clone_file(store, tmp_path / "film", FILM)
    async with running(store, 0.05):
        await require_one_copy(store, tmp_path)


async def test_copies_are_freed_at_once_on_a_low_disk(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    with patch.object(store.disk_space, "available_bytes", lambda: 10_000_000):
        async with running(store, 3600):
            clone_file(store, tmp_path / "film", FILM)
            await require_one_copy(store, tmp_path)


def test_nobody_waits_for_space_that_could_not_be_freed(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    clone_file(store, tmp_path / "film", FILM)
    with full_disk(), pytest.raises(DiskFullError):
        store.clones.reclaim()
    assert store.clones.reclaimable_bytes == 0
    assert has_all_chunks(store, *map(chunk, FILM))


async def test_the_log_of_the_database_is_emptied_after_a_small_import(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    async with running(store, 0.05), asyncio.timeout(30):
        clone_file(store, tmp_path / "new", [random_bytes(200_000, 99)])
        while (tmp_path / "meta.sqlite3-wal").stat().st_size:  # noqa: ASYNC110
            await asyncio.sleep(0.01)


def test_a_disk_that_is_too_full_for_a_trial_is_tried_again(store: EmbeddedStore) -> None:
    with patch.object(clones, "can_clone", side_effect=[OSError(errno.ENOSPC, "full"), True]):
        assert [store.clones.is_supported for _ in range(2)] == [False, True]
