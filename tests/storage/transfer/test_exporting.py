"""Tests that an export imports completely and that imports are verified and idempotent."""

import json
import re
from collections.abc import Collection
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.core.hashing import chunk_id
from aeorsync.core.versions import Entry, encode_entry
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    CorruptError,
    NotFoundError,
    UnavailableError,
)
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.transfer import exporting, importing
from aeorsync.node.storage.transfer.archive import MAGIC, ArchiveEncoder, ArchiveReader, Header
from aeorsync.node.storage.transfer.exporting import export, stream_archive
from aeorsync.node.storage.transfer.importing import import_archive
from tests.storage.shortcuts import (
    conflicts,
    make_conflict,
    put_with_manifest,
    stored_chunk_ids,
    texts,
)
from tests.storage.stores import lose_chunks
from tests.support.cluster.cycles import random_bytes, remove
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.repositories import (
    entry_at,
    exchange,
    files,
    get,
    memory_repository,
    open_repository,
    put,
    put_many,
    take_snapshot,
)
from tests.support.timing.clock import FakeClock

NOW = 1_700_000_000_000
VECTOR = Path(__file__).parents[3] / "docs/internals/vectors/export.json"
BIG = random_bytes(1_500_000)
EDITED = BIG[:700_000] + b"?" + BIG[700_001:]


@pytest.fixture
def source(node: Repository) -> Repository:
    for number in range(8):
        put(node, f"/d{number % 4}/f{number}", b"%d " % number * 100)
    put(node, "/empty", b"")
    put(node, "/gone", b"deleted")
    remove(node, "/gone")
    make_conflict(node, "/both")
    put_with_manifest(node, "/big", BIG)
    return node


def write(node: Repository, folder: Path, **how: str) -> Path:
    export(node, file := folder / "-".join(["export", *how]), now_ms=NOW, **how)
    return file


def test_import_is_complete_and_idempotent_and_the_nodes_can_then_sync(
    source: Repository, other: Repository, tmp_path: Path
) -> None:
    file = write(source, tmp_path)
    done, head = import_archive(other, file), other.head
    assert (files(other), conflicts(other)) == (files(source), ["/both"])
    assert (head.root, head.tombstone_root) == (source.head.root, source.head.tombstone_root)
    assert (done.changed, verify(other).findings) == (done.entries, [])
    assert file.stat().st_mode & 0o777 == 0o600
    assert import_archive(other, file).changed == import_archive(source, file).changed == 0
    assert (other.head.root, other.head.seq) == (head.root, head.seq)
    put(other, "/d1/f1", b"edited there")
    exchange(source, other)
    assert (get(source, "/d1/f1"), source.head.root) == (b"edited there", other.head.root)


@patch.object(exporting, "_PAGE_ITEMS", 5)
@patch.object(importing, "_BATCH_BYTES", 400_000)
def test_import_merges_page_by_page_and_concurrent_edits_conflict(
    source: Repository, other: Repository, tmp_path: Path
) -> None:
    put_many(other, ["/d1/f1", "/mine"], b"mine")
    assert import_archive(other, write(source, tmp_path)).conflicts == 2
    assert conflicts(other) == ["/both", "/d1/f1"]
    assert files(other) == files(source) | {"/d1/f1": b"mine", "/mine": b"mine"}
    assert set(texts(other, "/d1/f1")) == {b"mine", b"1 " * 100}


def test_older_export_does_not_revert_later_changes(source: Repository, tmp_path: Path) -> None:
    file = write(source, tmp_path)
    put(source, "/d1/f1", b"newer")
    remove(source, "/d2/f2")
    head = source.head
    assert (import_archive(source, file).changed, source.head) == (0, head)


def test_a_snapshot_is_exported_as_it_was_and_a_patch_brings_what_differs_from_it(
    source: Repository, other: Repository, tmp_path: Path
) -> None:
    was = files(source)
    take_snapshot(source, "monday")
    put(source, "/d1/f1", b"of tuesday")
    put(source, "/copy", b"7 " * 100)
    remove(source, "/d2/f2")
    put_with_manifest(source, "/big", EDITED)
    difference, head = write(source, tmp_path, base="monday"), other.head
    assert difference.stat().st_size < 600_000
    with pytest.raises(CorruptError, match=r"/big.*snapshot monday: import that first"):
        import_archive(other, difference)
    assert (other.head, stored_chunk_ids(other)) == (head, set())
    import_archive(other, write(source, tmp_path, snapshot="monday"))
    assert files(other) == was
    import_archive(other, difference)
    assert files(other) == files(source)


def test_a_patch_between_two_snapshots_deletes_what_was_made_again_after_both(
    source: Repository, other: Repository, tmp_path: Path
) -> None:
    take_snapshot(source, "monday")
    remove(source, "/d2/f2")
    take_snapshot(source, "tuesday")
    was = files(source)
    put(source, "/d2/f2", b"of wednesday")
    import_archive(other, write(source, tmp_path, snapshot="monday"))
    import_archive(other, write(source, tmp_path, snapshot="tuesday", base="monday"))
    assert files(other) == was


def test_a_patch_that_would_lack_a_deletion_fails_before_its_first_byte(
    source: Repository, tmp_path: Path
) -> None:
    take_snapshot(source, "monday")
    remove(source, "/empty")
    remove(source, "/big")
    source.remove_tombstones([(b"big", entry_at(source, "/big"))]).result(30)
    with pytest.raises(ConflictError, match="/big"):
        export(source, tmp_path / "patch", now_ms=NOW, base="monday")
    assert not (tmp_path / "patch").exists()
    take_snapshot(source, "tuesday")
    put(source, "/big", b"written again after the snapshot")
    with pytest.raises(ConflictError, match="/big"):
        next(stream_archive(source, now_ms=NOW, snapshot="tuesday", base="monday"))


def test_an_export_that_fails_leaves_no_file_and_replaces_none(
    source: Repository, tmp_path: Path
) -> None:
    with pytest.raises(NotFoundError, match="no snapshot nobody"):
        write(source, tmp_path, snapshot="nobody")
    lose_chunks(source.store, [chunk_id(b"7 " * 100)])
    with pytest.raises(CorruptError, match="/d3/f7 cannot be exported"):
        write(source, tmp_path)
    assert (list(tmp_path.iterdir()), retained_roots(source)) == ([], {})
    (tmp_path / "export").write_bytes(b"precious")
    with pytest.raises(ConflictError, match="exists already"):
        write(memory_repository(), tmp_path)
    assert (tmp_path / "export").read_bytes() == b"precious"


def test_a_file_that_takes_the_name_during_an_export_is_not_replaced(
    source: Repository, tmp_path: Path
) -> None:
    file = tmp_path / "export"
    with pytest.raises(ConflictError, match="exists already"):
        export(source, file, now_ms=NOW, progress=lambda *_: file.write_bytes(b"precious"))
    assert [one.read_bytes() for one in tmp_path.iterdir()] == [b"precious"]


def test_system_entries_come_only_when_asked_for(
    source: Repository, other: Repository, tmp_path: Path
) -> None:
    take_snapshot(source, "monday")
    file = write(source, tmp_path)
    assert import_archive(other, file).skipped > 0
    assert retained_roots(other) == {}
    assert import_archive(other, file, system=True).skipped == 0
    assert set(retained_roots(other).values()) == {"snapshot monday"}


def test_entries_from_the_future_are_refused(node: Repository, tmp_path: Path) -> None:
    put(node, "/late", b"1")
    with pytest.raises(BadRequestError, match="written in the future"):
        import_archive(memory_repository(2, FakeClock(NOW - 3_600_000)), write(node, tmp_path))


CHANGES = {
    "flip": lambda body, at: body[:at] + bytes([body[at] ^ 1 << at % 8]) + body[at + 1 :],
    "cut": lambda body, at: body[:at],
    "insert": lambda body, at: body[:at] + random_bytes(1 + at % 40) + body[at:],
    "drop": lambda body, at: body[:at] + body[at + 1 + at % 60 :],
    "grow": lambda body, at: body + b"x" * (1 + at),
}


@pytest.mark.parametrize("how", CHANGES)
def test_corrupted_archive_is_rejected_and_changes_nothing(
    node: Repository, other: Repository, tmp_path: Path, how: str
) -> None:
    put(node, "/a", b"hello " * 30)
    put(node, "/b", b"")
    file, head = write(node, tmp_path), other.head
    whole = file.read_bytes()
    for at in range(0, len(whole), 3 if how == "flip" else 13):
        file.write_bytes(CHANGES[how](whole, at))
        with pytest.raises(BadRequestError, match=re.escape(str(file))):
            import_archive(other, file)
        assert (other.head, stored_chunk_ids(other)) == (head, set()), at


def write_crafted_archive(path: Path, *items: tuple[bytes, bytes], version: int = 1) -> Path:
    """Write an archive with valid checksums and arbitrary entries."""
    made, header = ArchiveEncoder(), Header(version, NOW, 1, b"r" * 32, "current")
    path.write_bytes(made.header(header) + made.entries(items) + made.end())
    return path


@pytest.mark.parametrize(
    ("key", "data"),
    [(b"a\0..\0b", None), (b"", None), (b"a\0\0b", None), (b"a", b"\x91\x90"), (b"a", b"text")],
)
def test_a_crafted_entry_is_refused_whole(
    node: Repository, other: Repository, tmp_path: Path, key: bytes, data: bytes | None
) -> None:
    good = encode_entry(Entry((put(node, "/b", b""),)))
    with pytest.raises(BadRequestError, match="nothing was changed"):
        import_archive(
            other, write_crafted_archive(tmp_path / "x", (b"b", good), (key, data or good))
        )
    assert files(other) == {}


def test_a_file_that_does_not_match_its_content_hash_is_refused(
    node: Repository, tmp_path: Path
) -> None:
    version = put(node, "/x", b"hello " * 30)
    lying = replace(version, content=replace(version.content, hash=b"h" * 32))
    with pytest.raises(CorruptError, match="nothing was changed"):
        import_archive(
            node, write_crafted_archive(tmp_path / "x", (b"a", encode_entry(Entry((lying,)))))
        )
    assert get(node, "/a") is None


def test_newer_archive_format_is_distinguished_from_damage(
    node: Repository, tmp_path: Path
) -> None:
    with pytest.raises(BadRequestError, match="newer aeorsync"):
        import_archive(node, write_crafted_archive(tmp_path / "x", version=2))
    (tmp_path / "y").write_bytes(b"PK\x03\x04" * 10)
    with pytest.raises(BadRequestError, match="not an aeorsync export"):
        import_archive(node, tmp_path / "y")
    with pytest.raises(AeorError, match="cannot be read"):
        import_archive(node, tmp_path / "nowhere")


def test_documented_test_vector_imports_and_exports_identically(tmp_path: Path) -> None:
    vector = json.loads(VECTOR.read_text())
    body = bytes.fromhex(vector["archive"])
    assert body.startswith(MAGIC)
    (tmp_path / "v").write_bytes(body)
    with closing(open_repository(tmp_path / "data")) as target:
        done = import_archive(target, tmp_path / "v")
        assert {path: data.decode() for path, data in files(target).items()} == vector["files"]
        assert done.header.root.hex() == target.head.root.hex() == vector["root"]
        export(target, tmp_path / "again", now_ms=done.header.created)
    with ArchiveReader(tmp_path / "v") as old, ArchiveReader(tmp_path / "again") as new:
        frames = [frame for _, frame in old.frames()]
        assert [frame.kind.name for frame in frames] == vector["frames"]
        assert frames[1:] == [frame for _, frame in new.frames()][1:]


def test_export_borrows_remote_chunks_and_retries_damaged_ones(
    node: Repository, other: Repository, tmp_path: Path
) -> None:
    put(other, "/away/film", film := bytes(range(256)) * 20_000)
    node.placement, asked = FakePlacement(), list[Collection[bytes]]()
    node.merge_peer_entries([(b"away\0film", entry_at(other, "/away/film"))], 8).result(10)
    with pytest.raises(UnavailableError, match=r"/away/film.*other nodes"):
        write(node, tmp_path)  # a node that is stopped; this is no damage
    assert list(tmp_path.iterdir()) == []

    def borrow(names: Collection[bytes]) -> None:
        first, *rest = other.stored_chunks([*names])
        node.chunk_source.cache_chunks(
            [first if asked else StoredChunk(first.id, 0, 5, b"wrong"), *rest]
        )
        asked.append(names)

    (tmp_path / "all").write_bytes(b"".join(stream_archive(node, now_ms=1, borrow=borrow)))
    import_archive(restored := memory_repository(), tmp_path / "all")
    assert (get(restored, "/away/film"), stored_chunk_ids(node), len(asked[1])) == (film, set(), 1)


def test_export_borrows_a_remote_manifest_or_reports_it_as_remote(
    node: Repository, other: Repository, tmp_path: Path
) -> None:
    def borrow(names: Collection[bytes]) -> None:
        node.chunk_source.cache_chunks(other.stored_chunks([*names]))

    put_with_manifest(other, "/away/film", BIG)
    node.placement = FakePlacement()
    node.merge_peer_entries([(b"away\0film", entry_at(other, "/away/film"))], 8).result(10)
    with pytest.raises(UnavailableError, match="only other nodes store it"):
        write(node, tmp_path)
    (tmp_path / "all").write_bytes(b"".join(stream_archive(node, now_ms=1, borrow=borrow)))
    import_archive(restored := memory_repository(), tmp_path / "all")
    assert get(restored, "/away/film") == BIG
