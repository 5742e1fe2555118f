"""A backup follows its node, and no failure or wrong source costs it data."""

import os
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import TreePath
from aeorsync.errors import StartupError
from aeorsync.node.storage.backup import checking
from aeorsync.node.storage.backup.activation import activate
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.reader import FolderReader
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.signing_key import approve_key, load_or_create_key
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from tests.storage.stores import flip_bit, full_disk, pack_files
from tests.support.disks.small_disk import fill_disk, tmpfs
from tests.support.storage.backups import back_up, collect, opened, read_files, write_files
from tests.support.storage.maintenance import purge, run_purge_worker
from tests.support.storage.repositories import put
from tests.support.timing.clock import FakeClock

OLD = {"/old": Random(1).randbytes(50_000)}
NEW = {"/new": Random(2).randbytes(500)}


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return write_files(tmp_path / "data", OLD)


@pytest.fixture
def backup(data: Path, tmp_path: Path) -> Path:
    """A backup with `OLD`, of a node that also has `NEW`."""
    back_up(data, tmp_path / "usb")
    write_files(data, NEW)
    return tmp_path / "usb"


def test_a_backup_cannot_start_in_this_or_an_older_version(backup: Path) -> None:
    with pytest.raises(StartupError, match="backup restore"):
        DataFolder(backup).check_usable()
    with closing(FolderReader(backup)) as reader:
        assert reader.get_record("move", "to")
    assert not (backup / "signing.key").exists()


def test_a_users_file_named_backup_does_not_stop_a_node(data: Path) -> None:
    (data / "backup").write_text("#!/bin/sh\n")
    DataFolder(data).check_usable()


def test_keys_and_peer_states_are_copied_and_outlive_their_loss(data: Path, backup: Path) -> None:
    expected = {"signing.key": (data / "signing.key").read_bytes(), "node.pem": b"certificate"}
    (data / "node.pem").write_bytes(b"certificate")
    (data / "signing.key").unlink()
    with closing(sqlite3.connect(data / "foreign.sqlite3")) as states:
        states.executescript("PRAGMA journal_mode=WAL; CREATE TABLE states AS SELECT 42")
        copy_folder(data, backup)
        copy_folder(data, backup)
    back_up(backup, restored := data.with_name("restored"))
    with closing(FolderReader(restored)) as reader:
        assert reader.list_records("backup files") == expected
    with closing(sqlite3.connect(restored / "foreign.sqlite3")) as states:
        assert states.execute("SELECT * FROM states").fetchall() == [(42,)]


def test_a_collection_after_the_snapshot_leaves_no_gap(data: Path, backup: Path) -> None:
    compare = FolderReader.compare
    with opened(data) as node:

        def compare_and_collect(reader: FolderReader) -> object:
            snapshot = compare(reader)
            put(node, "/new", b"newer")
            collect(node, NEW["/new"])
            return snapshot

        with patch.object(FolderReader, "compare", compare_and_collect):
            assert not copy_folder(data, backup).is_damaged
    assert read_files(backup) == OLD | {"/new": b"newer"}


def test_a_key_that_is_replaced_after_the_snapshot_is_copied_with_its_own_records(
    data: Path, backup: Path
) -> None:
    compare, key = FolderReader.compare, SigningKey(bytes(range(32)))
    with opened(data) as node:

        def compare_and_replace_key(reader: FolderReader) -> object:
            snapshot = compare(reader)
            approve_key(node, key)
            DataFolder(data).save_signing_key(key)
            return snapshot

        with patch.object(FolderReader, "compare", compare_and_replace_key):
            copy_folder(data, backup)
    activate(backup, is_restored=False)
    with opened(backup) as restored:
        assert load_or_create_key(DataFolder(backup), restored) == key


def test_another_node_and_a_newer_format_are_refused_despite_force(
    data: Path, backup: Path
) -> None:
    with pytest.raises(StartupError, match="another node"):
        copy_folder(write_files(data.with_name("other"), NEW), backup, force=True)
    (backup / "backup").write_bytes(b"aeorsync backup 2\n")
    with pytest.raises(StartupError, match="newer aeorsync"):
        copy_folder(data, backup, force=True)
    assert read_files(backup) == OLD


def test_an_older_node_needs_force_even_after_more_writes(data: Path, backup: Path) -> None:
    older = shutil.copytree(data, data.with_name("older"))
    copy_folder(write_files(data, {"/latest": b"1"}), backup)
    write_files(older, {"/a": b"a", "/b": b"b"})
    with pytest.raises(StartupError, match="changes that this node lacks"):
        copy_folder(older, backup)
    assert "/latest" in read_files(backup)
    copy_folder(older, backup, force=True)
    assert read_files(backup).keys() == {"/old", "/new", "/a", "/b"}


def test_a_refusal_prints_the_whole_command(data: Path, backup: Path) -> None:
    older = shutil.copytree(data, data.with_name("older"))
    copy_folder(write_files(data, NEW), backup)
    with pytest.raises(StartupError) as refused:
        copy_folder(older, backup)
    command = command_line("backup", "run", backup, "-D", older, "--force")
    assert refused.value.message.endswith(command)


def test_a_much_emptier_node_needs_force(data: Path, backup: Path) -> None:
    with opened(write_files(data, {"/old": b"x"})) as node:
        collect(node, OLD["/old"])
    with patch("aeorsync.node.storage.backup.copying._MIN_REFUSED_LOSS", 1000):
        with pytest.raises(StartupError, match="over half"):
            copy_folder(data, backup)
        assert read_files(backup) == OLD
        copy_folder(data, backup, force=True)
    assert read_files(backup) == NEW | {"/old": b"x"}


def test_content_stays_after_the_node_has_lost_and_forgotten_it(data: Path, backup: Path) -> None:
    flip_bit(pack_files(data)[0], 1000)
    with opened(data) as node:
        node.store.quarantine([name := chunk_id(OLD["/old"])])
        assert copy_folder(data, backup).is_damaged
        node.store.set_record("lost chunks", name.hex(), None)
    copy_folder(data, backup)
    copy_folder(data, backup)
    assert read_files(backup) == OLD | NEW


def test_lost_content_that_no_file_needs_stays_until_a_forced_run(
    data: Path, backup: Path
) -> None:
    name = chunk_id(OLD["/old"])
    flip_bit(pack_files(data)[0], 1000)
    with opened(data) as node:
        node.store.quarantine([name])
        copy_folder(data, backup)
        put(node, "/old", b"replaced")
        node.store.set_record("lost chunks", name.hex(), None)
    assert not copy_folder(data, backup).is_damaged
    with opened(backup) as copy:
        assert copy.store.peek([name])
    copy_folder(data, backup, force=True)
    with opened(backup) as copy:
        assert not copy.store.peek([name])


def test_a_node_is_sound_once_lost_content_is_uploaded_again(data: Path, backup: Path) -> None:
    flip_bit(pack_files(data)[0], 1000)
    with opened(data) as node:
        node.store.quarantine([chunk_id(OLD["/old"])])
    assert copy_folder(data, backup).is_damaged
    write_files(data, OLD)
    assert not copy_folder(data, backup).is_damaged
    assert not back_up(data, backup.with_name("second")).is_damaged
    assert read_files(backup) == OLD | NEW


def test_a_purge_erases_even_a_small_file(data: Path, backup: Path) -> None:
    copy_folder(data, backup)
    with opened(write_files(data, {"/new": b"x"})) as node:
        collect(node, NEW["/new"])
        node.store.set_record("purges", "id", b"version")
    copy_folder(data, backup)
    assert not any(NEW["/new"] in pack.read_bytes() for pack in pack_files(backup))


def test_a_purge_leaves_no_trace_in_a_backup_whose_tables_were_rebuilt(
    data: Path, backup: Path
) -> None:
    secrets = {f"/secret/{number}": Random(number).randbytes(100) for number in range(10, 310)}
    copy_folder(write_files(data, secrets), backup)
    with patch.object(checking, "is_sound", side_effect=[False, True]):
        copy_folder(data, backup)
    with opened(data) as node:
        purge(node, TreePath("/secret"))
        assert run_purge_worker(node, FakeClock(SystemClock().now_ms()))
    copy_folder(data, backup)
    stored = b"".join(path.read_bytes() for path in backup.glob("meta.sqlite3*"))
    assert [path for path, content in secrets.items() if chunk_id(content) in stored] == []


def test_the_next_run_erases_a_purged_file_that_an_interrupted_run_has_left(
    data: Path, backup: Path
) -> None:
    def interrupt(step: str, *_: int) -> None:
        if step == "removing old data":
            raise KeyboardInterrupt

    copy_folder(data, backup)
    with opened(write_files(data, {"/new": b"x"})) as node:
        collect(node, NEW["/new"])
        node.store.set_record("purges", "id", b"version")
    with pytest.raises(KeyboardInterrupt):
        copy_folder(data, backup, interrupt)
    assert any(NEW["/new"] in pack.read_bytes() for pack in pack_files(backup))
    copy_folder(data, backup)
    assert not any(NEW["/new"] in pack.read_bytes() for pack in pack_files(backup))


def test_a_write_that_the_disk_garbled_is_found_and_repeated(data: Path, backup: Path) -> None:
    def garble(step: str, *_: int) -> None:
        if step == "bytes copied":
            flip_bit(pack_files(backup)[-1], -1)

    with pytest.raises(StartupError, match="did not return the data"):
        copy_folder(data, backup, garble)
    assert read_files(backup) == OLD
    copy_folder(data, backup)
    assert read_files(backup) == OLD | NEW


@pytest.mark.parametrize("moment", ["bytes copied", "bytes checked", "removing old data"])
def test_an_unplugged_disk_keeps_a_whole_backup(data: Path, backup: Path, moment: str) -> None:
    def unplug(step: str, *_: int) -> None:
        if step == moment:
            backup.rename(backup.with_name("away"))
            backup.mkdir()

    with pytest.raises(StartupError, match="usb failed"):
        copy_folder(data, backup, unplug)
    with pytest.raises(StartupError, match="Mount its disk"):
        copy_folder(data, backup)
    assert list(backup.iterdir()) == []
    assert read_files(backup.with_name("away")) in (OLD, OLD | NEW)


def test_a_refused_write_names_the_destination(data: Path, backup: Path) -> None:
    with full_disk(), pytest.raises(StartupError, match="usb failed"):
        copy_folder(data, backup)
    assert read_files(backup) == OLD


@pytest.mark.starts_process
def test_a_disk_that_fills_up_keeps_the_last_backup(data: Path, tmp_path: Path) -> None:
    large = {"/large": Random(3).randbytes(14_000_000)}
    with tmpfs(tmp_path / "disk", "64m") as disk:
        back_up(data, disk / "usb")
        write_files(data, large)
        for _ in range(2):  # it fills up, and then it is full from the start
            with pytest.raises(StartupError, match="usb failed"):
                copy_folder(data, disk / "usb", lambda *_: fill_disk(disk / "filler"))
        (disk / "filler").unlink()
        assert read_files(disk / "usb") == OLD
        copy_folder(data, disk / "usb")
        assert read_files(disk / "usb") == OLD | large


@pytest.mark.parametrize("was_killed", [False, True])
@pytest.mark.starts_process
def test_a_backup_is_read_from_read_only_media(
    data: Path, backup: Path, *, was_killed: bool
) -> None:
    with tmpfs(data.with_name("disk"), "64m") as disk:

        def save_with_log(step: str, *_: int) -> None:
            if was_killed and step == "removing old data":
                shutil.copytree(backup, disk / "usb")

        copy_folder(data, backup, save_with_log)
        if not was_killed:
            shutil.copytree(backup, disk / "usb")
        subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
        back_up(disk / "usb", data.with_name("restored"))
    assert read_files(data.with_name("restored")) == OLD | NEW


@pytest.mark.starts_process
def test_a_backup_whose_log_has_only_a_header_is_read_from_read_only_media(
    data: Path, backup: Path
) -> None:
    with tmpfs(data.with_name("disk"), "64m") as disk:
        with closing(sqlite3.connect(backup / "meta.sqlite3")) as database:
            database.execute("PRAGMA application_id = 1")
            shutil.copytree(backup, disk / "usb")
        os.truncate(disk / "usb/meta.sqlite3-wal", 32)
        subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
        back_up(disk / "usb", data.with_name("restored"))
    assert read_files(data.with_name("restored")) == OLD


@pytest.mark.starts_process
def test_a_backup_is_read_from_a_disk_that_is_too_full_to_update_it(
    data: Path, backup: Path
) -> None:
    with tmpfs(data.with_name("disk"), "4m") as disk:
        shutil.copytree(backup, disk / "usb")
        fill_disk(disk / "filler")
        with pytest.raises(StartupError, match="usb failed"):
            copy_folder(data, disk / "usb")
        back_up(disk / "usb", data.with_name("restored"))
    assert read_files(data.with_name("restored")) == OLD


def test_a_later_backup_does_not_write_unchanged_records_again(data: Path, backup: Path) -> None:
    def written_bytes() -> int:
        return int(Path("/proc/thread-self/io").read_text().split()[3])

    with opened(data) as node:
        for number in range(20):
            node.set_record("photos", str(number), Random(number).randbytes(100_000))
    copy_folder(data, backup)
    before = written_bytes()
    copy_folder(data, backup)
    assert written_bytes() - before < 1_000_000


@pytest.mark.starts_process
def test_a_nearly_full_disk_is_refused_before_the_database_is_opened(
    data: Path, tmp_path: Path
) -> None:
    # On a disk with 1 KiB blocks, SQLite would be killed by SIGBUS.
    with tmpfs(tmp_path / "disk", "64m") as disk:
        back_up(data, disk / "usb")
        (disk / "spare").write_bytes(bytes(30_000))
        fill_disk(disk / "filler")
        (disk / "spare").unlink()
        with pytest.raises(StartupError, match="usb failed: its disk is full"):
            copy_folder(data, disk / "usb")
