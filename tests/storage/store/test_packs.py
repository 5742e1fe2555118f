"""Tests for the system calls that read and write pack files."""

import errno
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.node.storage.store import packs
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.packs import Packs
from aeorsync.system import files
from tests.storage.stores import chunk, full_disk, ids, pack_files


@pytest.fixture
def pack_store(tmp_path: Path) -> Iterator[Packs]:
    with closing(Packs(tmp_path / "packs", 0, 0)) as opened:
        yield opened


def make_chunks(count: int, size: int = 3000) -> list[StoredChunk]:
    return [chunk(b"%06d" % number + bytes(size + number)) for number in range(count)]


def append(pack_store: Packs, chunks: list[StoredChunk]) -> dict[bytes, packs.Location]:
    return dict(zip(ids(chunks), pack_store.append(chunks), strict=True))


def by_id(*chunks: StoredChunk) -> dict[bytes, StoredChunk]:
    return {one.id: one for one in chunks}


@patch.multiple(packs, WRITE_BEHIND=10_000, SEAL_SIZE=60_000)
def test_long_upload_starts_writeback_before_it_ends(pack_store: Packs) -> None:
    with patch.object(files, "start_writeback") as start:
        places = [pack_store.append([one])[0] for one in make_chunks(40)]
        pack_store.sync()
    asked = [call.args[1:] for call in start.call_args_list]
    first = asked[: [at for at, _ in asked].index(0, 1)]
    assert len(first) > 1
    assert all(size >= 10_000 for _, size in asked)
    assert [at for at, _ in first] == [0, *(at + size for at, size in first[:-1])]
    assert list(map(pack_store.read, ids(make_chunks(40)), places, strict=True)) == make_chunks(40)


def test_leftover_pack_from_a_failed_write_does_not_block_later_writes(pack_store: Packs) -> None:
    [small] = make_chunks(1)
    with full_disk(), patch.object(os, "unlink", side_effect=OSError), pytest.raises(OSError):
        pack_store.append([small])
    assert pack_store.read(small.id, *pack_store.append([small])) == small


def test_adjacent_chunks_are_read_in_one_call(pack_store: Packs) -> None:
    places = append(pack_store, chunks := make_chunks(100))
    for asked, reads in ((by_id(*chunks), 1), (by_id(chunks[90], chunks[3], chunks[4]), 2)):
        with patch.object(os, "pread", wraps=os.pread) as pread:
            assert pack_store.read_all({name: places[name] for name in asked}) == (asked, set())
        assert pread.call_count == reads


def test_of_many_chunks_only_those_that_cannot_be_read_fail(
    pack_store: Packs, tmp_path: Path
) -> None:
    places = append(pack_store, chunks := make_chunks(10))
    bad, pread = places[chunks[4].id], os.pread

    def damaged(handle: int, size: int, at: int) -> bytes:
        if at < bad.at + bad.stored and bad.at < at + size:
            raise OSError(errno.EIO, "a bad sector")
        return pread(handle, size, at)

    with patch.object(os, "pread", damaged):
        assert pack_store.read_all(places) == (by_id(*chunks[:4], *chunks[5:]), {chunks[4].id})
    os.truncate(*pack_files(tmp_path), places[chunks[8].id].at + 5)
    assert pack_store.read_all(places) == (by_id(*chunks[:8]), set(ids(chunks[8:])))


def test_large_append_is_written_in_bounded_calls_and_reads_back_intact(pack_store: Packs) -> None:
    calls, pwritev, chunks = list[int](), os.pwritev, make_chunks(20, 199_950)

    def counting(handle: int, buffers: list[bytes], at: int) -> int:
        calls.append(sum(map(len, buffers)))
        # Simulate a short write.
        return pwritev(handle, buffers if len(calls) % 3 else buffers[:1], at)

    with patch.object(os, "pwritev", counting):
        places = append(pack_store, chunks)
    assert max(calls) < 1 << 20
    assert len(calls) <= 1 + 20 // 2
    assert pack_store.read_all(places) == (by_id(*chunks), set())


def test_a_pack_stays_open_until_it_was_read_synced_or_cut(pack_store: Packs) -> None:
    places, find, open_ones = (
        append(pack_store, make_chunks(10)),
        pack_store._get_open_pack,
        list[bool](),
    )

    def late(number: int) -> object:
        handle = find(number)
        pack_store._handles.clear()  # meanwhile, a compaction removes the pack
        return handle

    def check(descriptor: int, *_: object) -> bytes:
        open_ones.append(Path(f"/proc/self/fd/{descriptor}").exists())
        return b""

    with (
        patch.object(pack_store, "_get_open_pack", late),
        patch.multiple(os, pread=check, ftruncate=check),
        patch.object(files, "sync_file", check),
    ):
        pack_store._read_adjacent_chunks(list(places.items()))
        pack_store.sync()
        pack_store.truncate(1, 100)
    assert open_ones == [True] * 3
