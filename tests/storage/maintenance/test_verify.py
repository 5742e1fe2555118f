"""Tests that verify reports each kind of damage by path and accepts intact data."""

import errno
import os
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from unittest.mock import ANY, patch

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import from_key
from aeorsync.core.tree.nodes import decode_node
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.scrub import scrub
from aeorsync.node.storage.maintenance.verify import VerificationResult, verify
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import make_conflict, put_with_manifest, winner
from tests.storage.stores import flip_bit
from tests.support.cluster.cycles import random_bytes, remove
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import get, open_repository, put, put_many, take_snapshot
from tests.support.timing.clock import FakeClock

BIG, SEVEN = random_bytes(800_000), b"7 " * 100


@pytest.fixture(scope="module")
def template_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("filled")
    with closing(open_repository(folder)) as node:
        keep_no_versions(node)
        for number in range(60):
            put(node, f"/d{number % 4}/f{number}", b"%d " % number * 100)
        put_many(node, ["/twin1", "/twin2"], b"the same" * 50)
        put(node, "/empty", b"")
        put(node, "/gone", b"deleted")
        remove(node, "/gone")
        make_conflict(node, "/both")
        take_snapshot(node, "monday")
        put(node, "/d1/f1", b"of tuesday")
        # Now only the snapshot's tombstone tree refers to the old content.
        put(node, "/gone", b"back again")
        put_with_manifest(node, "/big", BIG)
    return folder


@pytest.fixture
def folder(template_folder: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template_folder, tmp_path / "data")


def verify_folder(folder: Path, *, repair: bool = False) -> VerificationResult:
    with closing(open_repository(folder)) as node:
        return verify(node, repair=repair)


def paths_with_finding(found: VerificationResult, kind: str = "file") -> list[str | None]:
    return sorted(finding.path for finding in found.findings if finding.kind == kind)


def sql(folder: Path, statement: str, *values: object) -> tuple | None:
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        return db.execute(statement, values).fetchone()


def damage_chunk(folder: Path, name: bytes) -> None:
    """Change a byte of a chunk, on the disk."""
    number, at = sql(folder, "SELECT pack, at + stored / 2 FROM chunks WHERE id = ?", name)
    flip_bit(folder / "packs" / f"{number:08d}.pack", at)


def test_intact_store_has_no_findings(folder: Path) -> None:
    found = verify_folder(folder)
    assert (found.findings, found.count) == ([], 0)
    assert min(found.files + 1, found.chunks, found.entries) > 66


@pytest.mark.parametrize(
    ("data", "named"),
    [
        (SEVEN, [("/d3/f7", "current")]),  # the snapshot has it too, but as the same version
        (b"1 " * 100, [("/d1/f1", "snapshot monday")]),
        (b"the same" * 50, [("/twin1", "current"), ("/twin2", "current")]),
        (b"deleted", [("/gone", ANY)]),
    ],
    ids=["a file", "in a snapshot", "twins", "a deleted file"],
)
def test_a_changed_byte_names_exactly_the_paths_that_need_it(
    folder: Path, data: bytes, named: list[tuple[str, str]]
) -> None:
    damage_chunk(folder, chunk_id(data))
    assert sorted((one.path, one.tree) for one in verify_folder(folder).findings) == named


def test_a_damaged_manifest_names_its_file_beside_other_damage(folder: Path) -> None:
    with closing(open_repository(folder)) as node:
        piece = winner(node, "/big").content.refs[:32]
    for name in (piece, chunk_id(SEVEN), chunk_id(b"1 " * 100)):
        damage_chunk(folder, name)
    assert paths_with_finding(verify_folder(folder)) == ["/big", "/d1/f1", "/d3/f7"]


def test_verify_changes_nothing_and_repair_quarantines_the_damaged_chunk(
    folder: Path,
) -> None:
    damage_chunk(folder, chunk_id(SEVEN))
    assert verify_folder(folder).findings == verify_folder(folder).findings
    assert verify_folder(folder, repair=True).quarantined == 1
    with closing(open_repository(folder)) as node:
        assert node.missing_chunks([chunk_id(SEVEN)])
        put(node, "/again", SEVEN)
        assert get(node, "/d3/f7") == SEVEN
    assert verify_folder(folder).count == 0


def test_chunks_that_the_index_lost_are_found_in_the_packs(folder: Path) -> None:
    sql(folder, "DELETE FROM chunks")
    assert {"/big", "/twin1", "/d3/f7"} <= set(paths_with_finding(verify_folder(folder)))
    repaired = verify_folder(folder, repair=True)
    assert (repaired.count, repaired.recovered > 60) == (0, True)
    with closing(open_repository(folder)) as node:
        assert get(node, "/big") == BIG


def test_a_sector_that_cannot_be_read_does_not_end_a_repair(folder: Path) -> None:
    def read(handle: int, size: int, at: int) -> bytes:
        if at < bad < at + size:
            raise OSError(errno.EIO, "Input/output error")
        return pread(handle, size, at)

    (bad,) = sql(folder, "SELECT at - 1 FROM chunks WHERE id = ?", chunk_id(SEVEN))
    pread = os.pread
    damage_chunk(folder, chunk_id(SEVEN))
    with patch.object(os, "pread", read):
        assert paths_with_finding(verify_folder(folder, repair=True)) == ["/d3/f7"]


@pytest.mark.parametrize("body", [b"other bytes", 7], ids=["changed", "unreadable"])
def test_a_running_node_counts_a_damaged_tree_node(folder: Path, body: object) -> None:
    with closing(open_repository(folder)) as node:
        root = decode_node(node.store.node(node.head.root))
    sql(folder, "UPDATE nodes SET body = ? WHERE name = ?", body, root.values[-1][:32])
    with closing(open_repository(folder)) as node:
        assert len(scrub(node).damaged_nodes) == 1


def test_damaged_garbage_is_reported_without_a_path(folder: Path) -> None:
    with closing(open_repository(folder)) as node:
        node.store_bytes(b"nobody needs me")
    damage_chunk(folder, chunk_id(b"nobody needs me"))
    assert [(f.kind, f.path) for f in verify_folder(folder).findings] == [("chunk", None)]
    assert verify_folder(folder, repair=True).count == 0
    assert verify_folder(folder).count == 0


@pytest.mark.parametrize(
    "how", ["DELETE FROM nodes", "UPDATE nodes SET body = CAST(body || x'00' AS BLOB)"]
)
def test_lost_tree_node_reports_the_affected_range(folder: Path, how: str) -> None:
    with closing(open_repository(folder)) as node:
        root = decode_node(node.store.node(node.head.root))
    assert root.level == 1
    sql(folder, f"{how} WHERE name = ?", root.values[0][:32])
    first = next(finding for finding in verify_folder(folder).findings if finding.kind == "node")
    assert first.path == from_key(root.keys[0])
    assert "from the first entry to" in first.text


def test_feed_with_a_gap_or_a_missing_end_is_reported(folder: Path) -> None:
    sql(folder, "DELETE FROM feed WHERE seq = 30")
    assert [f.text for f in verify_folder(folder).findings] == ["rows 30 to 30 are missing"]
    sql(folder, "DELETE FROM feed WHERE seq >= 30")
    assert [f.kind for f in verify_folder(folder).findings] == ["feed"]


def test_wrong_conflict_index_is_reported(folder: Path) -> None:
    sql(folder, "DELETE FROM conflicts")
    sql(folder, "INSERT INTO conflicts VALUES (?)", b"nowhere")
    assert paths_with_finding(verify_folder(folder), "conflict") == ["/both", "/nowhere"]


def test_snapshot_with_a_missing_tree_is_reported(node: Repository) -> None:
    put(node, "/a", b"1")
    node.store.sweep([take_snapshot(node, "monday")], (), 0)
    assert set() < {finding.kind for finding in verify(node).findings} <= {"snapshot", "node"}


def test_missing_pack_is_reported_per_file(folder: Path) -> None:
    [pack] = (folder / "packs").glob("*.pack")
    away = pack.rename(pack.with_suffix(".away"))
    assert {"/big", "/twin1"} <= set(paths_with_finding(verify_folder(folder)))
    away.rename(pack)  # nothing was changed, so it is all there again
    assert verify_folder(folder).count == 0


def test_store_verifies_cleanly_after_garbage_collection(
    node: Repository, clock: FakeClock
) -> None:
    keep_no_versions(node)
    for number in range(40):
        put(node, f"/f{number % 10}", b"%d" % number * 30)
    clock.now += 2 * GRACE_MS
    assert GarbageCollector(node, clock).run().chunks == 30
    found = verify(node)
    assert (found.count, found.chunks) == (0, 10)
