"""`aeorsync gc | verify | export | import` as a user calls them."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.config.settings import Exit
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import join
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.snapshots.snapshots import SNAPSHOTS
from aeorsync.node.storage.store.lock import FolderLock
from aeorsync.runtime.clock import SystemClock
from tests.support.cluster.cycles import remove
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.in_process import Call
from tests.support.messages import assert_mentions
from tests.support.storage.backups import back_up, opened, write_files
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import entry_at, files, open_repository, put, take_snapshot


def corrupt_pack_file(data: Path) -> None:
    """Flip one bit of ``/b.txt`` in its pack file."""
    pack = next((data / "packs").glob("*.pack"))
    body = bytearray(pack.read_bytes())
    body[-3] ^= 1
    pack.write_bytes(body)


@pytest.fixture
def data(tmp_path: Path) -> Path:
    folder = tmp_path / "node"
    repository = open_repository(folder, wall=SystemClock())
    keep_no_versions(repository)
    put(repository, "/a.txt", b"old " * 100)
    put(repository, "/a.txt", b"new " * 100)
    put(repository, "/b.txt", b"b " * 100)
    repository.close()
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        db.execute("UPDATE chunks SET touched = 1")
    return folder


def test_gc_dry_run_reports_what_gc_then_collects(aeorsync: Call, data: Path) -> None:
    report = aeorsync("gc", "-D", data, "--dry-run", "--json")
    assert json.loads(report.out)["chunks"] == 1
    done = aeorsync("gc", "-D", data)
    assert "1 chunks" in done.out
    assert "collected" in done.out
    assert json.loads(aeorsync("gc", "-D", data, "--json").out)["chunks"] == 0


def test_gc_leaves_a_backup_alone(aeorsync: Call, tmp_path: Path) -> None:
    """A backup can have the only copy of content that the node has lost."""
    data, backup = write_files(tmp_path / "data", {"/a.txt": b"old"}), tmp_path / "usb"
    back_up(write_files(data, {"/a.txt": b"new"}), backup)
    refused = aeorsync("gc", "-D", backup, "--deleted", code=Exit.DATA_UNUSABLE)
    assert_mentions(refused.err, "is a backup", "nothing was changed")
    with opened(backup) as copy:
        assert copy.store.peek([chunk_id(b"old")])


def test_verify_has_an_exit_code_of_its_own_for_damage(aeorsync: Call, data: Path) -> None:
    assert "no damage" in aeorsync("verify", "-D", data).out
    corrupt_pack_file(data)
    found = aeorsync("verify", "-D", data, "--json", code=20)
    assert [f["path"] for f in json.loads(found.out)["findings"]] == ["/b.txt"]
    assert "/b.txt" in aeorsync("verify", "-D", data, "--repair", code=20).out


@pytest.mark.parametrize("flags", [(), ("--repair",)])
def test_damage_that_verify_finds_no_longer_counts_as_a_copy(
    aeorsync: Call, data: Path, flags: tuple[str, ...]
) -> None:
    corrupt_pack_file(data)
    found = aeorsync("verify", "-D", data, "--json", *flags, code=20)
    assert json.loads(found.out)["quarantined"] == 1
    name = chunk_id(b"b " * 100)
    with opened(data) as repository:
        assert repository.missing_chunks([name]) == {name}
        assert repository.lost_chunks.is_lost(name)


def test_a_damaged_path_is_printed_in_full_with_its_snapshot(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = f"/{'long/' * 20}name"
    repository = open_repository(tmp_path / "data")
    put(repository, path, bytes(range(256)))
    take_snapshot(repository, "monday")
    remove(repository, path)
    repository.close()
    pack = next((tmp_path / "data/packs").glob("*.pack"))
    pack.write_bytes(pack.read_bytes().replace(b"abc", b"aBc"))
    monkeypatch.setenv("COLUMNS", "80")
    output = aeorsync("verify", "-D", tmp_path / "data", code=20).out.splitlines()
    assert any(line.endswith(f"{path} (snapshot monday)") for line in output), output


def test_a_damaged_old_version_is_named_by_its_file(aeorsync: Call, tmp_path: Path) -> None:
    repository = open_repository(tmp_path / "data")
    put(repository, "/plan", bytes(range(256)))
    put(repository, "/plan", b"newer")
    repository.close()
    pack = next((tmp_path / "data/packs").glob("*.pack"))
    pack.write_bytes(pack.read_bytes().replace(b"abc", b"aBc"))
    output = aeorsync("verify", "-D", tmp_path / "data", code=20).out
    assert " /plan (old version)" in output
    assert "aeordb-system" not in output


def test_an_incomplete_snapshot_is_reported_but_is_not_damage(aeorsync: Call, data: Path) -> None:
    repository = open_repository(data, wall=SystemClock())
    record = {"id": "ab", "name": "then", "root": "ab" * 32, "created_at": 1, "node": 8}
    file = FileState(repository.store_bytes(json.dumps(record).encode()), "application/json")
    path = join(SNAPSHOTS, "ab.json")
    repository.commit(lambda draft: put_file(draft, path, file)).result(30)
    repository.close()
    people = aeorsync("verify", "-D", data)
    assert_mentions(people.out, "snapshot then", "not fully downloaded")
    found = json.loads(aeorsync("verify", "-D", data, "--json").out)
    assert (found["findings"], found["awaited"]) == ([], ["snapshot then"])


def test_export_and_import_carry_everything_over(
    aeorsync: Call, data: Path, tmp_path: Path
) -> None:
    file = tmp_path / "all.export"
    aeorsync("export", "-D", data, file)
    assert "exists already" in aeorsync("export", "-D", data, file, code=1).err
    target = tmp_path / "target"
    done = aeorsync("import", "-D", target, file, "--json")
    assert json.loads(done.out)["changed"] == 2
    repository = open_repository(target)
    assert files(repository) == {"/a.txt": b"new " * 100, "/b.txt": b"b " * 100}
    repository.close()


def test_a_patch_export_that_lacks_a_deletion_fails(aeorsync: Call, data: Path) -> None:
    with closing(open_repository(data)) as repository:
        take_snapshot(repository, "monday")
        remove(repository, "/b.txt")
        repository.remove_tombstones([(b"b.txt", entry_at(repository, "/b.txt"))]).result(30)
    done = aeorsync("export", "-D", data, "--from", "monday", data / "patch", code=1)
    assert "/b.txt" in done.err
    assert not (data / "patch").exists()


def test_a_truncated_export_file_is_named_and_has_its_own_exit_code(
    aeorsync: Call, data: Path, tmp_path: Path
) -> None:
    file = tmp_path / "all.export"
    aeorsync("export", "-D", data, file)
    file.write_bytes(file.read_bytes()[:-30])
    done = aeorsync("import", "-D", tmp_path / "target", file, code=21)
    assert "all.export is truncated" in done.err
    assert "nothing was changed" in done.err
    assert not (tmp_path / "target").exists()


def test_a_damaged_file_stops_an_export(aeorsync: Call, data: Path, tmp_path: Path) -> None:
    corrupt_pack_file(data)
    done = aeorsync("export", "-D", data, tmp_path / "all.export", code=20)
    assert "/b.txt cannot be exported" in done.err
    assert (
        "/b.txt"
        in aeorsync(*find_recommended_command(done.err, "verify"), "-D", data, code=20).out
    )
    assert not (tmp_path / "all.export").exists()


@pytest.mark.parametrize("command", [["gc"], ["verify"], ["export", "x"], ["import", __file__]])
def test_a_data_folder_in_use_is_refused(aeorsync: Call, data: Path, command: list[str]) -> None:
    lock = FolderLock(data)
    done = aeorsync(*command, "-D", data, code=4)
    assert "stop it first" in done.err
    lock.release()


def test_a_missing_snapshot_exits_with_not_found(aeorsync: Call, data: Path) -> None:
    done = aeorsync(
        "export", "-D", data, data / "x.export", "--snapshot", "monday", code=Exit.NOT_FOUND
    )
    assert_mentions(done.err, "no snapshot monday", "nothing was written")


@pytest.mark.parametrize(
    "words",
    ["verify", "gc", "export all.export", "key export -o new.key", "emergency-reset --yes"],
)
def test_a_folder_without_node_data_is_named_and_left_unchanged(
    aeorsync: Call, tmp_path: Path, words: str
) -> None:
    (tmp_path / "other").mkdir()
    (tmp_path / "other/file").touch()
    for folder in ("missing", "other"):
        done = aeorsync(*words.split(), "-D", tmp_path / folder, code=Exit.DATA_UNUSABLE)
        assert_mentions(done.err, "no node", f"{tmp_path / folder}", "nothing was changed")
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["file", "other"]


def test_without_a_data_folder_the_error_points_to_the_api(aeorsync: Call, tmp_path: Path) -> None:
    # This is the data folder of a node that uses a shared store.
    (tmp_path / "lock").touch()
    (tmp_path / "ledger.sqlite3").touch()
    for command in (("gc",), ("verify",), ("export", tmp_path / "file")):
        refused = aeorsync(*command, "-D", tmp_path, code=Exit.DATA_UNUSABLE)
        assert "POST /system/gc" in refused.err


@pytest.mark.parametrize("command", ["start", "gc", "verify"])
def test_the_former_retention_variable_stops_a_command_before_it_changes_anything(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    # If it were ignored, a year of trash would expire after the default of 30 days.
    monkeypatch.setenv("AEORSYNC_GRAVE_RETENTION", "365d")
    monkeypatch.setattr("aeorsync.node.server.node.run", Mock(side_effect=AssertionError))
    data = tmp_path / "new"
    refused = aeorsync(command, "-D", str(data), code=Exit.CONFIG)
    assert "AEORSYNC_TOMBSTONE_RETENTION" in refused.err
    assert not data.exists()
