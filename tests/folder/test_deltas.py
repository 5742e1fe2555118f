"""Delta transfer: the unchanged parts of an edited file are not transferred again."""

from collections.abc import AsyncGenerator, Sequence
from random import Random
from unittest.mock import Mock

import pytest
from pyfastcdc import FastCDC

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.hashing import chunk_id
from aeorsync.device.folder.chunks import find_delta_bases
from aeorsync.device.folder.model.local import CHUNK_REFERENCE
from aeorsync.wire.deltas import Delta
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import KIB
from tests.folder.scenarios import Person, are_equal, record_calls, sync
from tests.support.seeded import seeded_bytes


@pytest.fixture
def size() -> int:
    return 300_000


@pytest.fixture
def data(a: Person, b: Person, big: bytes, size: int) -> bytes:
    """The content of the file ``f``, which both users have synced."""
    a.write("f", big[:size])
    sync(a, b)
    return big[:size]


small_and_large = pytest.mark.parametrize("size", [200_000, 1_500_000], ids=["small", "large"])


def with_random_edits(data: bytes, count: int) -> bytes:
    source, changed = Random(3), bytearray(data)
    for _ in range(count):
        at = source.randrange(len(data) - 8)
        changed[at : at + 8] = source.randbytes(8)
    return bytes(changed)


def measure_transfer(a: Person, b: Person, data: bytes) -> tuple[int, int]:
    """Sync new content of ``f`` from ``a`` to ``b``. Return the bytes sent and received."""
    a.write("f", data)
    moved = a.sync().bytes_sent, b.sync().bytes_received
    assert are_equal(a, b)
    return moved


@small_and_large
def test_edited_files_transfer_little_data_in_both_directions(
    a: Person, b: Person, data: bytes
) -> None:
    data, half = with_random_edits(data, 10), len(data) // 2
    changes = {"edited": data, "grown": b"!" + data, "shrunk": data[:half] + data[half + 99 :]}
    for what, changed in changes.items():
        sent, received = measure_transfer(a, b, changed)
        assert sent < 60_000, what
        assert received < 3000, what
    assert a.sync().changes == b.sync().changes == 0


def swap_halves(data: bytes) -> bytes:
    return data[len(data) // 2 :] + data[: len(data) // 2]


def split(data: bytes) -> list[bytes]:
    """Return the chunks of a file, as docs/internals/formats.md defines them."""
    chunker = FastCDC(avg_size=128 * KIB, min_size=64 * KIB, max_size=256 * KIB)
    return [bytes(chunk.data) for chunk in chunker.cut_buf(data)]


@pytest.mark.parametrize("size", [3_000_000])
def test_swapped_halves_transfer_at_most_the_chunks_that_are_new(
    a: Person, b: Person, data: bytes
) -> None:
    """Chunks change from each seam until a boundary falls on an old one, which depends on luck.

    Deltas usually save most of these bytes, but their bases are a guess in a long run of chunks.
    """
    new_chunks = set(split(swap_halves(data))) - set(split(data))
    assert max(measure_transfer(a, b, swap_halves(data))) <= sum(map(len, new_chunks))


def test_swapped_halves_transfer_only_their_seams_if_the_other_chunks_stay(
    a: Person, b: Person
) -> None:
    """Only the first, middle and last chunk are replaced, so no base has to be guessed."""
    data = seeded_bytes(3_000_000)
    while len(set(split(data)) - set(split(swap_halves(data)))) > 3:
        data = seeded_bytes(3_000_000)
    a.write("f", data)
    sync(a, b)
    sent, received = measure_transfer(a, b, swap_halves(data))
    assert sent < 6 * 2 * 4 * KIB  # at most two parts of 4 KiB at each end of the three chunks
    assert received < 3000


def test_each_edited_chunk_gets_its_old_version_as_a_base_although_sizes_differ() -> None:
    """The downloading client does not know the sizes of new chunks, so it misjudges offsets."""
    sizes = [70 * KIB] * 3 + [250 * KIB] * 3
    old, new = ([chunk_id(b"%s %d" % (age, at)) for at in range(6)] for age in (b"old", b"new"))
    download = Mock()
    download.synced.chunks = b"".join(map(CHUNK_REFERENCE.pack, old, sizes, strict=True))
    download.remote.chunks, download.remote.size = b"".join(new), sum(sizes)
    bases = find_delta_bases(download, old)
    assert [old[at] in bases[new[at]] for at in range(6)] == [True] * 6


@pytest.mark.parametrize("size", [200_000, 3_000_000], ids=["small", "large"])
def test_entirely_new_content_is_transferred_whole(a: Person, b: Person, data: bytes) -> None:
    assert measure_transfer(a, b, data[::-1]) == (len(data), len(data))


@small_and_large
def test_a_corrupt_delta_falls_back_to_whole_chunks_in_both_directions(
    a: Person, b: Person, data: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, fetch = SyncCalls.send_recipes, SyncCalls.chunks

    def spoiled(one: Chunk | Delta) -> Chunk | Delta:
        return one._replace(stored=one.stored[:-1]) if isinstance(one, Delta) else one

    async def send_spoiled(self: SyncCalls, recipes: Sequence[Delta]) -> set[bytes]:
        return await send(self, list(map(spoiled, recipes)))

    async def fetch_spoiled(
        self: SyncCalls, *given: object, **more: bool
    ) -> AsyncGenerator[Chunk | Delta]:
        async for one in fetch(self, *given, **more):
            yield spoiled(one)

    monkeypatch.setattr(SyncCalls, "send_recipes", send_spoiled)
    monkeypatch.setattr(SyncCalls, "chunks", fetch_spoiled)
    assert min(measure_transfer(a, b, with_random_edits(data, 3))) > 60_000


@pytest.mark.parametrize("size", [1000, 200_000, 1_500_000])
def test_chunks_of_a_renamed_file_are_neither_uploaded_nor_queried(
    a: Person, b: Person, data: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = record_calls(monkeypatch, SyncCalls, "check")
    a.move("f", "g")
    a.write("new", new := b"new %d" % len(data))
    sent, got = a.sync(), b.sync()
    assert (sent.moved, sent.bytes_sent) == (got.moved, got.bytes_received) == (1, len(new))
    assert {one for some in asked for one in some} <= {chunk_id(new)}
    assert (b.path / "g").read_bytes() == data


def test_a_renamed_file_is_uploaded_if_the_server_lost_its_chunks(
    a: Person, b: Person, data: bytes
) -> None:
    b.delete("f")
    b.sync()
    a.move("f", "g")
    sync(a, a, b)
    assert (b.path / "g").read_bytes() == data
