"""``backup init`` and ``backup run`` refuse unsafe places and record true results."""

import json
import os
import shlex
import sqlite3
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import typer

from aeorsync.cli.admin import backup, maintenance
from aeorsync.core.internal_files import classify_folder
from aeorsync.errors import StartupError
from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import volumes
from aeorsync.system.interface.volumes import UNKNOWN_DISK
from tests.storage.stores import flip_bit, pack_files
from tests.support.storage.backups import (
    leave_to_other_nodes,
    opened,
    read_files,
    ruin_page,
    write_files,
)


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr("aeorsync.runtime.log.set_up", lambda _: None)
    monkeypatch.setenv("AEORSYNC_DATA", str(tmp_path / "data"))
    return write_files(tmp_path / "data", {"/a": b"first"})


def state(data: Path) -> Any:
    return json.loads((data / "backup.json").read_bytes())


@pytest.mark.parametrize(
    ("place", "reason"), [("usb", "own disk"), ("data/usb", "is inside"), (".", "other files")]
)
def test_an_unsafe_destination_changes_nothing(data: Path, place: str, reason: str) -> None:
    before = set(data.parent.rglob("*"))
    with pytest.raises(StartupError, match=reason):
        backup.init(data.parent / place, same_disk=place != "usb")
    assert set(data.parent.rglob("*")) == before


def test_a_disk_that_the_system_does_not_name_is_accepted_with_a_warning(
    data: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (usb := data.with_name("usb")).mkdir()
    monkeypatch.setattr(
        volumes, "disk_ids", lambda folder: frozenset({str(os.fstat(folder).st_ino), UNKNOWN_DISK})
    )
    backup.init(usb)
    assert "is not known whether" in " ".join(capsys.readouterr().err.split())
    assert state(data).get("disk_risk") is None


def test_json_output_is_one_object(data: Path, capsys: pytest.CaptureFixture[str]) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True, as_json=True)
    assert json.loads(capsys.readouterr().out)["destination"] == str(usb)


def test_a_backup_is_private_and_never_synced(data: Path) -> None:
    (usb := data.with_name("usb")).mkdir(0o755)
    backup.init(usb, same_disk=True)
    assert usb.stat().st_mode & 0o777 == 0o700
    names = [path.name for path in usb.iterdir()]
    assert classify_folder(names, lambda name: (usb / name).read_bytes()) == "data folder"


def test_an_extra_copy_hides_no_failure_of_the_automatic_backup(data: Path) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True)
    usb.rename(away := data.with_name("away"))
    with pytest.raises(StartupError):
        backup.run(usb)
    backup.init(data.with_name("extra"), same_disk=True, manual=True)
    assert state(data)["is_automatic"]
    assert "usb does not exist" in state(data)["error"]
    backup.init(away.rename(usb), same_disk=True, manual=True)
    assert (state(data)["is_automatic"], state(data)["error"]) == (False, None)


def test_the_backup_of_a_damaged_node_does_not_count_as_good(data: Path) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True)
    good_ms = state(data)["good_ms"]
    flip_bit(pack_files(write_files(data, {"/b": b"second"}))[-1], -1)
    with pytest.raises(StartupError, match="damaged") as failure:
        backup.run(usb)
    assert (failure.value.exit_code, state(data)["good_ms"]) == (20, good_ms)


def test_a_new_destination_says_that_the_former_is_no_longer_updated(
    data: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, manual in ("first", False), ("first", False), ("extra", True):
        backup.init(data.with_name(name), same_disk=True, manual=manual)
    assert "no longer" not in capsys.readouterr().err
    backup.init(data.with_name("second"), same_disk=True)
    assert "first is no longer updated" in capsys.readouterr().err


def test_a_full_destination_is_not_blamed_on_the_nodes_disk(
    data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "aeorsync.node.storage.store.disk_space.DiskSpace.available_bytes", lambda _: 0
    )
    with pytest.raises(StartupError, match=r"usb failed: not enough space there: .* needed"):
        backup.init(data.with_name("usb"), same_disk=True)


def test_a_file_system_without_mmap_is_not_called_a_failing_disk(
    data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    error = sqlite3.OperationalError("disk I/O error")
    error.sqlite_errorcode = sqlite3.SQLITE_IOERR_SHMMAP
    error.sqlite_errorname = "SQLITE_IOERR_SHMMAP"
    failing = Mock(side_effect=error)
    monkeypatch.setattr(
        "aeorsync.node.storage.store.database.Database._initialize_schema", failing
    )
    with pytest.raises(StartupError, match=r"mmap.*cache\.files=partial"):
        backup.init(data.with_name("pool"), same_disk=True)


@pytest.mark.parametrize("side", ["data", "usb"])
def test_a_malformed_database_is_named(data: Path, side: str) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True)
    ruin_page(data.with_name(side), b"headcurrent")
    message = f"database in {data.with_name(side)} is damaged"
    with pytest.raises(StartupError, match=message) as raised:
        backup.run(usb)
    assert raised.value.exit_code == 5


def test_verify_recommends_the_backups_copy_of_a_damaged_file(
    data: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup.init(usb := data.with_name("my usb"), same_disk=True)
    pack = pack_files(data)[-1]
    flip_bit(pack, pack.read_bytes().index(b"first"))
    with pytest.raises(typer.Exit):
        maintenance.verify(data=str(data), repair=False, as_json=False)
    words = shlex.split(capsys.readouterr().out.rpartition("aeorsync ")[2])
    assert words == ["backup", "get", str(usb), "/a", "-o", "recovered/"]


def test_the_recommended_command_escapes_the_name_of_a_damaged_file(
    data: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_files(data, {"/b\u202e": b"reversed"})
    backup.init(data.with_name("usb"), same_disk=True)
    pack = pack_files(data)[-1]
    flip_bit(pack, pack.read_bytes().index(b"reversed"))
    with pytest.raises(typer.Exit):
        maintenance.verify(data=str(data), repair=False, as_json=False)
    assert "\u202e" not in capsys.readouterr().out


@pytest.mark.parametrize("repair", [False, True])
def test_verify_does_not_recommend_starting_a_backup(
    data: Path, capsys: pytest.CaptureFixture[str], *, repair: bool
) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True, manual=True)
    pack = pack_files(usb)[-1]
    flip_bit(pack, pack.read_bytes().index(b"first"))
    with pytest.raises(typer.Exit):
        maintenance.verify(data=str(usb), repair=repair, as_json=False)
    assert "Start the node" not in capsys.readouterr().out


@pytest.fixture
def partial_backup(data: Path, capsys: pytest.CaptureFixture[str]) -> Path:
    """A manual backup that was made after the node had left two of three films to other nodes."""
    write_files(data, {f"/films/{name}": name.encode() for name in ("one", "two", "three")})
    leave_to_other_nodes(data, "/films/one", "/films/two")
    backup.init(data.with_name("usb"), same_disk=True, manual=True)
    capsys.readouterr()
    return data.with_name("usb")


def test_a_run_and_a_check_count_the_files_that_a_backup_lacks(
    partial_backup: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup.run(partial_backup)
    said = " ".join(capsys.readouterr().out.split())
    assert "lacks 2 files" in said
    assert "up to date" not in said
    maintenance.verify(data=str(partial_backup), repair=False, as_json=False)
    assert "this backup lacks 2 files" in capsys.readouterr().out


def test_a_partial_backup_needs_attention_until_its_owner_accepts_it(
    data: Path, partial_backup: Path
) -> None:
    monitor = BackupMonitor(data, SystemClock())
    entry = monitor.find_trouble()
    assert entry.id == "backup-partial"
    assert shlex.split(entry.command)[-3:] == ["--same-disk", "--manual", "--partial"]
    backup.init(partial_backup, same_disk=True, manual=True, is_partial=True)
    backup.run(partial_backup)
    assert monitor.find_trouble() is None
    assert monitor.status(has_peers=True).lacking_files == 2


def test_a_partial_backup_needs_no_attention_once_it_has_the_files(
    data: Path, partial_backup: Path
) -> None:
    write_files(data, {"/films/one": b"one", "/films/two": b"two"})
    backup.run(partial_backup)
    assert BackupMonitor(data, SystemClock()).find_trouble() is None


@pytest.mark.parametrize("sync_paths", [None, ("/photos/**",)])
def test_init_warns_of_the_files_of_peers_only_if_some_do_not_reach_the_node(
    data: Path, capsys: pytest.CaptureFixture[str], sync_paths: tuple[str, ...] | None
) -> None:
    with opened(data) as node:
        peer = PeerConnectionRecord(id=2, address="http://attic", sync_paths=sync_paths)
        PeerConnectionStore(node).save(peer)
    backup.init(data.with_name("usb"), same_disk=True)
    assert ("lacks" in capsys.readouterr().err) == (sync_paths is not None)


def test_a_run_without_a_folder_updates_the_recorded_backup(data: Path) -> None:
    with pytest.raises(StartupError, match="backup init DEST"):
        backup.run()
    backup.init(usb := data.with_name("usb"), same_disk=True)
    write_files(data, {"/b": b"second"})
    backup.run()
    assert read_files(usb) == {"/a": b"first", "/b": b"second"}


@pytest.mark.parametrize("leaves_folder", [False, True])
def test_an_unplugged_disk_is_not_said_to_have_no_backup(
    data: Path, *, leaves_folder: bool
) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True)
    usb.rename(data.with_name("away"))
    if leaves_folder:
        usb.mkdir()
    with pytest.raises(StartupError, match="may be unplugged") as failure:
        backup.run()
    assert "backup init" not in failure.value.message


@pytest.mark.parametrize(
    "step", ["data_folder.make_private_directory", "backup.destination.write_atomically"]
)
def test_init_says_how_to_get_a_folder_on_a_disk_of_root(
    data: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    denied = Mock(side_effect=PermissionError(13, "Permission denied"))
    monkeypatch.setattr(f"aeorsync.node.storage.{step}", denied)
    with pytest.raises(StartupError, match=r"no permission.*sudo install -d .*usb"):
        backup.init(data.with_name("usb"), same_disk=True)


def test_a_damaged_state_needs_attention_until_the_backup_is_set_up_again(data: Path) -> None:
    backup.init(usb := data.with_name("usb"), same_disk=True)
    (data / "backup.json").write_bytes(bytes(100))
    monitor = BackupMonitor(data, SystemClock())
    assert "backup.json is damaged" in monitor.status(has_peers=True).warning
    with pytest.raises(StartupError, match=r"backup\.json is damaged"):
        backup.run()
    backup.run(usb)
    assert monitor.find_trouble().id == "backup-unknown"
    backup.init(usb, same_disk=True)
    assert monitor.find_trouble() is None


def test_a_run_before_the_first_backup_advises_init(
    data: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(StartupError, match="does not exist"):
        backup.run(data.with_name("usb"))
    assert "aeorsync backup init" in capsys.readouterr().err
