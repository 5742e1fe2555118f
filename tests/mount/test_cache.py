"""The block cache of a mount."""

import asyncio
import errno
import os
import shutil
from pathlib import Path

import pytest

from aeorsync.core.hashing import content_hash
from aeorsync.device.mount.cache import BLOCK_SIZE, BlockCache
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files
from aeorsync.wire.limits import MIB

BLOCK = bytes(range(256)) * (BLOCK_SIZE // 256)
A, B, C = (content_hash(name) for name in (b"a", b"b", b"c"))


class SteppingClock(SystemClock):
    """A clock that gains two minutes whenever it is read."""

    offset_ns = 0

    def now_ns(self) -> int:
        self.offset_ns += 120 * 10**9
        return super().now_ns() + self.offset_ns


def cached(cache: BlockCache) -> list[bytes]:
    return [one for one in (A, B, C) if cache.is_complete(one, BLOCK_SIZE)]


def test_only_stored_blocks_are_found(tmp_path: Path):
    cache = BlockCache(tmp_path, MIB)
    for number in (1, 31, 32):
        cache.put(A, number, BLOCK)
    assert cache.missing(A, range(30, 34)) == [30, 33]
    assert [one for one in range(40) if cache.get(A, one, BLOCK_SIZE) == BLOCK] == [1, 31, 32]
    cache.discard(A, 33 * BLOCK_SIZE)
    assert (cache.size, cache.oldest_use_ns, list(tmp_path.iterdir())) == (0, None, [])


def test_only_the_owner_can_read_the_cache(tmp_path: Path):
    BlockCache(tmp_path / "state" / "cache", MIB).put(A, 0, b"secret")
    paths = list(tmp_path.rglob("*"))
    assert len(paths) == 3
    for path in paths:
        descriptor = files.open_to_read(path)
        assert files.is_private(descriptor)
        os.close(descriptor)


def test_small_files_count_with_their_disk_use(tmp_path: Path):
    cache = BlockCache(tmp_path, 10 * 4096)
    for number in range(20):
        cache.put(content_hash(bytes(number)), 0, b"x")
    assert 0 < len(list(tmp_path.iterdir())) <= 10


async def test_the_least_recently_used_block_is_evicted_even_after_a_restart(tmp_path: Path):
    cache = BlockCache(tmp_path, MIB, SteppingClock())
    for one in (A, B, C):
        cache.put(one, 0, BLOCK)
    for one in (B, C, A):
        cache.get(one, 0, BLOCK_SIZE)
    cache.evict_oldest()
    assert cached(cache) == [A, C]
    restarted = BlockCache(tmp_path, BLOCK_SIZE * 3 // 2)
    await restarted.load()
    assert cached(restarted) == [A]


async def test_the_cache_works_while_it_loads(tmp_path: Path):
    earlier = BlockCache(tmp_path, MIB)
    earlier.put(A, 0, BLOCK)
    earlier.put(B, 0, BLOCK)
    cache = BlockCache(tmp_path, MIB)
    loading = asyncio.create_task(cache.load())
    await asyncio.sleep(0)
    assert cache.get(A, 0, BLOCK_SIZE) == BLOCK
    cache.put(C, 0, BLOCK)
    await loading
    assert cache.size // BLOCK_SIZE == 3
    cache.evict_oldest()
    assert cached(cache) == [A, C]


def test_local_files_take_at_most_half_of_the_limit(tmp_path: Path):
    cache = BlockCache(tmp_path, 5 * BLOCK_SIZE)
    for one in (A, B, C):
        cache.put(one, 0, BLOCK)
    cache.reserve(100 * MIB)
    assert cached(cache) == [B, C]
    cache.reserve(0)
    cache.put(A, 0, BLOCK)
    assert cached(cache) == [A, B, C]


@pytest.mark.parametrize("damage", ["changed", "truncated", "misplaced"])
def test_a_damaged_block_is_never_returned(tmp_path: Path, damage: str):
    cache = BlockCache(tmp_path, MIB)
    cache.put(A, 0, BLOCK)
    cache.put(B, 0, BLOCK)
    path, other = (tmp_path / f"{one.hex()}-0" for one in (A, B))
    stored = path.read_bytes()
    versions = {"changed": stored[:-1] + b"x", "truncated": stored[:-1]}
    path.write_bytes(versions.get(damage) or other.read_bytes())
    assert cache.get(A, 0, BLOCK_SIZE) is None
    assert cached(cache) == [B]


def test_a_deleted_directory_is_created_again(tmp_path: Path):
    cache = BlockCache(tmp_path / "cache", MIB)
    cache.put(A, 0, BLOCK)
    shutil.rmtree(tmp_path / "cache")
    cache.put(B, 0, BLOCK)
    assert (cached(cache), cache.size // BLOCK_SIZE) == ([B], 1)


async def test_an_unusable_cache_is_bypassed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def write_at(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    async def check(cache: BlockCache) -> None:
        await cache.load()
        cache.put(A, 0, BLOCK)
        assert (cache.get(A, 0, BLOCK_SIZE), cache.size) == (None, 0)

    (tmp_path / "file").touch()
    await check(BlockCache(tmp_path / "file" / "cache", MIB))
    await check(BlockCache(tmp_path / "off", 0))
    monkeypatch.setattr(files, "write_at", write_at)
    await check(BlockCache(tmp_path / "full", MIB))
    assert not list((tmp_path / "full").iterdir())
