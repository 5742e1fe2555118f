"""Tests that a store shares the blocks of ordinary files on btrfs and XFS, and stays unharmed."""

import mmap
import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError, DiskFullError
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.system import clones
from tests.storage.stores import HEAD, chunk, has_all_chunks, pack_files, put_durable_chunks
from tests.support.cluster.cycles import random_bytes
from tests.support.disks.mounts import disk, run
from tests.support.storage.cloned_chunks import clone_file, format_version, verify_file

pytestmark = pytest.mark.starts_process

MIB = 1 << 20


def new_chunks(count: int, seed: int = 0) -> list[bytes]:
    """Return chunks of about 200 kB that do not end at a block."""
    return [random_bytes(200_001 + number, seed * 1000 + number) for number in range(count)]


CHUNKS = new_chunks(10)


@pytest.fixture(scope="module", params=["btrfs", "xfs"])
def mounted(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Path]:
    with disk(request.param, tmp_path_factory.mktemp("clones")) as made:
        yield made.path


@pytest.fixture
def place(mounted: Path) -> Iterator[Path]:
    (mounted / "test/data").mkdir(parents=True)
    yield mounted / "test"
    shutil.rmtree(mounted / "test")


@pytest.fixture
def store(place: Path) -> Iterator[EmbeddedStore]:
    with closing(EmbeddedStore(place / "data", HEAD)) as made:
        yield made


def holds(store: EmbeddedStore, chunks: Sequence[bytes]) -> bool:
    return has_all_chunks(store, *map(chunk, chunks))


def shared(store: EmbeddedStore, file: Path, chunks: Sequence[bytes]) -> list[bool]:
    listed = [(chunk_id(data), len(data)) for data in chunks]
    with file.open("rb") as opened:
        found = store.clones.find_shared(opened.fileno(), 0, listed)
    return [name in found for name, _ in listed]


def sweep(store: EmbeddedStore, chunks: Sequence[bytes]) -> None:
    store.sweep((), [chunk_id(data) for data in chunks], 1 << 60)


def free_bytes(place: Path) -> int:
    """Return the free space, once the disk has carried out all deletions."""
    mounted = place.parent
    run("fsfreeze", "--freeze", mounted)
    run("fsfreeze", "--unfreeze", mounted)
    return shutil.disk_usage(mounted).free


def fill_disk(place: Path, left: int) -> None:
    with (place / "filler").open("wb") as filler:
        while (excess := free_bytes(place) - left) > 0:
            size = os.fstat(filler.fileno()).st_size
            os.posix_fallocate(filler.fileno(), size, max(excess // 2, MIB))


def test_a_cloned_file_takes_almost_no_space(store: EmbeddedStore, place: Path) -> None:
    chunks, file = new_chunks(100), place / "film"
    file.write_bytes(b"".join(chunks))
    before = free_bytes(place)
    assert store.clones.is_supported
    store.clones.put([verify_file(store, file, chunks)])
    assert before - free_bytes(place) < MIB / 2
    assert holds(store, chunks)
    assert all(shared(store, file, chunks))
    assert store.clones.cloned_bytes == file.stat().st_size
    assert store.clones.reclaimable_bytes == 0


def test_editing_or_deleting_the_file_never_changes_the_copy(
    store: EmbeddedStore, place: Path
) -> None:
    file = place / "photo"
    file.write_bytes(b"".join(CHUNKS))
    with file.open("r+b") as opened, mmap.mmap(opened.fileno(), 0) as mapped:
        mapped[300_000] = mapped[300_000]  # the page is writable before it is cloned
        store.clones.put([verify_file(store, file, CHUNKS)])
        mapped[300_000:300_100] = bytes(100)
        os.pwrite(opened.fileno(), bytes(100), 900_000)
        mapped.flush()
        os.fsync(opened.fileno())
    assert not any(shared(store, file, CHUNKS)[number] for number in (1, 4))
    assert holds(store, CHUNKS)
    os.truncate(file, 10)
    file.unlink()
    for pack in pack_files(place / "data"):
        with pack.open("rb") as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    assert holds(store, CHUNKS)


def test_a_change_between_verify_and_put_has_no_effect(store: EmbeddedStore, place: Path) -> None:
    file = place / "photo"
    file.write_bytes(b"".join(CHUNKS))
    verified = verify_file(store, file, CHUNKS[1:9], len(CHUNKS[0]))
    with file.open("r+b") as opened:
        opened.write(bytes(file.stat().st_size))
    store.clones.put([verified])
    assert holds(store, CHUNKS[1:9])
    assert store.sizes().chunks == 8


def test_an_edit_that_is_undone_just_after_the_cloning_is_not_stored(
    store: EmbeddedStore, place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, clone_range = place / "photo", clones.clone_range
    file.write_bytes(b"edit" + CHUNKS[0][4:])

    def clone_and_undo(*arguments: int) -> None:
        clone_range(*arguments)
        file.write_bytes(CHUNKS[0])

    monkeypatch.setattr(clones, "clone_range", clone_and_undo)
    with pytest.raises(CorruptError):
        verify_file(store, file, CHUNKS[:1])


def test_damage_stays_known_in_a_file_after_its_twin_was_repaired(
    store: EmbeddedStore, place: Path
) -> None:
    good, bad = CHUNKS[0], b"flip" + CHUNKS[0][4:]
    (place / "twin").write_bytes(bad)
    store.clones.damage.record({chunk_id(good): bad})
    clone_file(store, place / "repaired", [good])
    assert not store.clones.damage.list_reported()
    with (place / "twin").open("rb") as twin:
        assert store.clones.damage.find_in_file(twin.fileno(), 0, [(chunk_id(good), len(good))])


@pytest.mark.parametrize("body", [b"".join(CHUNKS)[:-1], b"".join(CHUNKS)[:-1] + b"?"], ids=len)
def test_a_file_with_other_bytes_leaves_nothing_behind(
    store: EmbeddedStore, place: Path, body: bytes
) -> None:
    (place / "photo").write_bytes(body)
    with pytest.raises(CorruptError):
        verify_file(store, place / "photo", CHUNKS)
    assert list((place / "data/packs").iterdir()) == []
    assert format_version(place / "data") == 3


def test_a_file_on_another_disk_is_refused(store: EmbeddedStore, tmp_path: Path) -> None:
    with pytest.raises(OSError, match="cross-device"):
        clone_file(store, tmp_path / "photo", CHUNKS)


def test_format_4_begins_with_the_first_clone(place: Path) -> None:
    data = place / "data"
    with closing(EmbeddedStore(data, HEAD)) as store:
        put_durable_chunks(store, chunk(b"ordinary"))
        assert store.clones.is_supported
        store.clones.put([])
        assert (format_version(data), store.clones.has_records) == (3, False)
        clone_file(store, place / "photo", CHUNKS)
        assert (format_version(data), store.clones.has_records) == (4, True)
        folder_id = store.clones.folder_id
    with closing(EmbeddedStore(data, HEAD)) as store:
        assert (store.clones.has_records, store.clones.folder_id) == (True, folder_id)
        assert holds(store, CHUNKS)


def test_a_copy_on_a_disk_that_cannot_clone_is_read_and_compacted(
    place: Path, tmp_path: Path
) -> None:
    with closing(EmbeddedStore(place / "data", HEAD)) as store:
        clone_file(store, place / "photo", CHUNKS)
        folder_id = store.clones.folder_id
    with disk("ext4", tmp_path) as other:
        copy = shutil.copytree(place / "data", other.path / "data")
        with closing(EmbeddedStore(copy, HEAD)) as store:
            assert not store.clones.is_supported
            assert store.clones.folder_id != folder_id
            sweep(store, CHUNKS[:1])
            assert store.compact(0, lambda: True).packs == 1
            assert holds(store, CHUNKS[1:])
            assert store.clones.cloned_bytes == 0


def test_a_purge_leaves_no_purged_byte_and_keeps_the_sharing(
    store: EmbeddedStore, place: Path
) -> None:
    chunks, file = [*CHUNKS[:5], b"a very small secret", *CHUNKS[5:]], place / "photo"
    clone_file(store, file, chunks)
    for purged in (chunks[5], chunks[2]):
        sweep(store, [purged])
        assert store.compact(0, lambda: True).packs == 1
        packs = b"".join(pack.read_bytes() for pack in pack_files(place / "data"))
        assert not any(trace in packs for trace in (purged[:8], purged[-8:], chunk_id(purged)))
    assert shared(store, file, chunks) == [number not in {2, 5} for number in range(11)]
    assert holds(store, CHUNKS[:2] + CHUNKS[3:])
    assert store.compact(0, lambda: True).packs == 0, "padding is not garbage"


def test_the_rest_of_a_deleted_file_does_not_keep_its_space(
    store: EmbeddedStore, place: Path
) -> None:
    chunks, before = new_chunks(100), free_bytes(place)
    clone_file(store, place / "film", chunks)
    (place / "film").unlink()
    sweep(store, chunks[1:])
    store.compact(0.2, lambda: True)
    assert before - free_bytes(place) < 2 * MIB
    assert holds(store, chunks[:1])


def test_replaced_copies_are_freed_even_after_a_restart(place: Path) -> None:
    chunks, file = new_chunks(100), place / "film"
    with closing(EmbeddedStore(place / "data", HEAD)) as store:
        before = free_bytes(place)
        store.put_chunks([chunk(data) for data in [b"small", *chunks]])
        clone_file(store, file, chunks)
    with closing(EmbeddedStore(place / "data", HEAD)) as store:
        assert store.clones.reclaimable_bytes == file.stat().st_size
        store.clones.reclaim()
        assert store.clones.reclaimable_bytes == 0
        assert before - free_bytes(place) < 1.03 * file.stat().st_size
        assert holds(store, [b"small", *chunks])
        assert all(shared(store, file, chunks))


def test_one_photo_does_not_rewrite_a_large_pack(store: EmbeddedStore, place: Path) -> None:
    put_durable_chunks(store, *map(chunk, new_chunks(150, 1) + CHUNKS))
    clone_file(store, place / "photo", CHUNKS)
    store.clones.reclaim()
    assert [pack.name for pack in pack_files(place / "data")] == ["00000001.pack"]
    assert store.clones.reclaimable_bytes == 0, "nobody should wait for this space"


def test_a_disk_too_full_for_uploads_still_replaces_copies_and_purges(
    store: EmbeddedStore, place: Path
) -> None:
    chunks, file = new_chunks(200), place / "film"
    put_durable_chunks(store, *map(chunk, chunks[:20]))
    file.write_bytes(b"".join(chunks))
    store.clones.put([verify_file(store, file, chunks[20:], sum(map(len, chunks[:20])))])
    (place / "new").write_bytes(b"new" * 30_000)
    fill_disk(place, 5 * MIB)
    with pytest.raises(DiskFullError):
        store.disk_space.claim_bytes(16 * MIB)
    with pytest.raises(DiskFullError):
        store.clones.put([verify_file(store, place / "new", [b"new" * 30_000])])
    store.clones.put([verify_file(store, file, chunks[:20])])
    assert store.clones.is_reclaim_urgent()
    store.clones.reclaim()
    sweep(store, chunks[100:101])
    assert store.compact(0, lambda: True).packs == 1
    assert shared(store, file, chunks) == [number != 100 for number in range(200)]
    assert holds(store, chunks[:100] + chunks[101:])
