"""A restore or a move never leaves two folders that can start, and can always be finished."""

import json
import os
import sqlite3
from contextlib import closing, suppress
from functools import partial
from unittest.mock import Mock

import pytest
import typer

from aeorsync.cli.admin import backup as backup_commands
from aeorsync.cli.admin import relocation
from aeorsync.config.target import stored_key
from aeorsync.config.values import CommandError
from aeorsync.core.auth.people import PasswordRecord
from aeorsync.core.dots import author_mark_of_key
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import StartupError
from aeorsync.node.operations import copies, folder_move
from aeorsync.node.operations import restore as restoring
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.backup import activation
from aeorsync.node.storage.backup.activation import SERVICE_URL
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.revocations import REVOKED_UNTIL
from aeorsync.node.storage.store.base import PACKS_MISSING_SINCE
from aeorsync.node.storage.store.startup_checks import COPY_MARK
from tests.storage.stores import flip_bit, lose_chunks, pack_files
from tests.support.disks import mounts
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes, seeded_uuid
from tests.support.storage.backups import (
    back_up,
    leave_to_other_nodes,
    read_files,
    ruin_page,
    write_files,
)

URL = "http://localhost:7000"
NOTES = {f"/note-{number:03}": b"text %d" % number for number in range(300)}
restore = partial(relocation.restore, yes=True, has_service=False, as_json=False)
move = partial(relocation.move, as_json=False)


def opened(path):
    DataFolder(path).check_initialized()
    return closing(open_repository(DataFolder(path), 1))


def restore_damaged(backup):
    with pytest.raises(StartupError, match="restored, but") as raised:
        restore(backup, None)
    assert raised.value.exit_code == 20


def read_warnings(capsys):
    return " ".join(capsys.readouterr().err.split())


def change_record(folder, space, change):
    """Change the values of local records, but not their checksums."""
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as database, database:
        database.create_function("change", 1, change)
        query = "UPDATE notes SET value = change(value) WHERE space = ?"
        assert database.execute(query, (space,)).rowcount


def startable(root):
    folders = set()
    for database in root.glob("*/meta.sqlite3"):
        with suppress(StartupError), opened(database.parent):
            folders.add(database.parent.resolve().name)
    return folders


@pytest.fixture(autouse=True)
def data(tmp_path, monkeypatch):
    """A stopped node in the default location, with a backup in ``usb``."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setattr("aeorsync.cli.devices.service_command.find_managers", lambda _: [])
    monkeypatch.setattr("aeorsync.runtime.log.set_up", lambda _: None)
    folder = DataFolder(tmp_path / "aeorsync")
    folder.create()
    folder.save_signing_key(folder.generate_signing_key())
    with closing(open_repository(folder, 1)) as repository:
        SERVICE_URL.write(repository, URL)
    backup_commands.init(tmp_path / "usb", data=str(folder.path), same_disk=True)
    return folder.path


@pytest.mark.parametrize("step", ["copy_folder", "retire", "activate"])
@pytest.mark.parametrize("target", ["moved", "restored", "aeorsync"])
def test_an_interrupted_command_is_finished_by_repeating_it(data, tmp_path, step, target):
    def run():
        if target == "moved":
            move(None, tmp_path / target)
        else:
            restore(tmp_path / "usb", str(tmp_path / target))

    key = (data / "signing.key").read_bytes()
    operation = folder_move if target == "moved" else restoring
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(copies if step == "copy_folder" else operation, step, lambda *_, **__: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            run()
    assert startable(tmp_path) == (set() if step == "activate" else {"aeorsync"})
    run()
    assert startable(tmp_path) == {target}
    assert (data / "signing.key").read_bytes() == key
    assert len(list(tmp_path.glob("aeorsync.old-*/meta.sqlite3.moved"))) == 1
    with opened(data) as repository:
        # The mark makes Nextcloud desktop apps upload what the node lacks.
        assert (COPY_MARK.read(repository) is None) == (target == "moved")


def test_a_folder_that_was_rolled_back_still_counts_as_restored_after_a_move(data, tmp_path):
    (data / "opened").unlink()
    move(None, tmp_path / "new")
    with opened(data) as repository:
        assert COPY_MARK.read(repository)


def test_a_restore_replaces_a_login_that_is_newer_than_the_backup(data, tmp_path):
    for _ in range(2):
        restore(tmp_path / "usb", None)
        with opened(data) as repository:
            assert Accounts(repository).find(stored_key(URL) or "")


def test_a_damaged_key_record_is_left_for_a_peer_to_repair(data, tmp_path, capsys):
    with opened(data) as repository:
        Members(repository).add_missing([1, 5])
    back_up(data, tmp_path / "usb")
    restore(tmp_path / "usb", None)  # stores a login
    back_up(data, tmp_path / "second")
    flip_bit(pack_files(tmp_path / "second")[-1], -1)
    old_login = stored_key(URL)
    restore_damaged(tmp_path / "second")
    assert "records are damaged" in capsys.readouterr().err
    assert stored_key(URL) != old_login
    with opened(data) as repository:
        assert Accounts(repository).find(stored_key(URL) or "")


def test_access_can_be_managed_after_restoring_a_damaged_key_record(data, tmp_path, capsys):
    intact, damaged = new_root_key(1)[1], new_root_key(1)[1]
    spared_user, exposed_user = seeded_uuid(), seeded_uuid()
    with opened(data) as repository:
        accounts = Accounts(repository)
        for user, key in (spared_user, intact), (exposed_user, damaged):
            accounts.passwords.commit(
                lambda passwords, user=user: passwords.put(user, PasswordRecord("hash")),
                Intent(author_mark_of_key(key.key_id)),
            ).result()
            accounts.save(key).result()
    back_up(data, tmp_path / "usb")
    with closing(open_repository(DataFolder(tmp_path / "usb"), 1)) as repository:
        lose_chunks(repository.store, [chunk_id(damaged.to_json())])
    restore_damaged(tmp_path / "usb")
    with opened(data) as repository:
        accounts = Accounts(repository)
        assert accounts.all() == [intact, accounts.find(stored_key(URL) or "")]
        assert accounts.has_valid_password(spared_user)
        # The lost record may have said that the device on which it was set was stolen.
        assert not accounts.has_valid_password(exposed_user)
    assert "records were removed" in capsys.readouterr().err
    assert not back_up(data, tmp_path / "usb").is_damaged


def test_a_restore_names_the_node_that_it_replaces_before_it_asks(
    data, tmp_path, capsys, monkeypatch
):
    monkeypatch.setattr(relocation, "confirm", lambda *_, **__: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        restore(tmp_path / "usb", str(tmp_path / "trial"))
    assert f"replaces the node in {data}," in capsys.readouterr().err
    assert startable(tmp_path) == {"aeorsync"}


def test_a_backup_is_not_the_target_of_a_move(tmp_path):
    with pytest.raises(StartupError, match="is a backup"):
        move(None, tmp_path / "usb")
    assert startable(tmp_path) == {"aeorsync"}


def test_a_running_node_is_neither_replaced_nor_moved(data, tmp_path):
    with opened(data):
        with pytest.raises(StartupError, match="Stop it"):
            restore(tmp_path / "usb", str(tmp_path / "twin"))
        with pytest.raises(StartupError, match="Stop it"):
            move(None, tmp_path / "new")
    assert startable(tmp_path) == {"aeorsync"}


def test_a_restore_does_not_take_the_folder_of_another_node_that_is_running(tmp_path):
    other = write_files(tmp_path / "other", {"/own": b"own"})
    with opened(other), pytest.raises(StartupError, match="Stop it"):
        restore(tmp_path / "usb", str(other))
    assert startable(tmp_path) == {"aeorsync", "other"}
    assert read_files(other) == {"/own": b"own"}


def test_a_damage_flag_that_came_from_a_backup_does_not_prevent_a_move(data, tmp_path):
    with opened(data) as repository:
        PACKS_MISSING_SINCE.write(repository, 1)
    move(None, tmp_path / "new")
    assert startable(tmp_path) == {"new"}


@pytest.mark.starts_process
def test_a_node_whose_content_is_missing_is_not_moved(tmp_path):
    with NodeProcess(tmp_path / "node") as node:
        node.put("/photo", seeded_bytes(100_000))
    for pack in node.data.glob("packs/*"):
        pack.unlink()
    with pytest.raises(StartupError, match="is damaged"):
        move(str(node.data), tmp_path / "new")
    assert startable(tmp_path) == {"aeorsync", "node"}


def test_repeating_a_finished_move_says_where_the_data_is(tmp_path):
    move(None, tmp_path / "new")
    with pytest.raises(StartupError, match=r"already in .*new"):
        move(None, tmp_path / "new")


def test_a_damaged_backup_replaces_the_original_only_after_a_second_question(
    data, tmp_path, monkeypatch
):
    def agree_only_to_restore(question, *, assume_yes):
        if not (assume_yes or question.startswith("Restore it")):
            raise SystemExit

    back_up(write_files(data, {"/a": b"intact"}), tmp_path / "usb")
    flip_bit(pack_files(tmp_path / "usb")[-1], -1)
    monkeypatch.setattr(relocation, "confirm", agree_only_to_restore)
    with pytest.raises(SystemExit):
        restore(tmp_path / "usb", None, yes=False)
    assert startable(tmp_path) == {"aeorsync"}
    assert read_files(data)["/a"] == b"intact"
    restore_damaged(tmp_path / "usb")
    assert any(tmp_path.glob("aeorsync.old-*"))


@pytest.mark.parametrize("target", ["usb", "restored"])
def test_a_restore_lists_a_damaged_tree_node_and_returns_the_rest(data, tmp_path, capsys, target):
    notes = {f"/note-{number:03}": b"text %d" % number for number in range(200)}
    back_up(write_files(data, notes), tmp_path / "usb")
    database, name = tmp_path / "usb/meta.sqlite3", b"note-150"
    database.write_bytes(database.read_bytes().replace(name, b"note-15p"))
    with pytest.raises(StartupError, match="restored, but") as raised:
        restore(tmp_path / "usb", str(tmp_path / target))
    assert raised.value.exit_code == 20
    assert "Damaged: " in capsys.readouterr().err
    with opened(tmp_path / target) as repository:
        assert 100 < verify(repository).files < 200


def test_a_restore_reports_a_damaged_old_version(data, tmp_path):
    back_up(write_files(write_files(data, {"/a": b"first"}), {"/a": b"second"}), tmp_path / "usb")
    pack = pack_files(tmp_path / "usb")[-1]
    flip_bit(pack, pack.read_bytes().index(b"first"))
    restore_damaged(tmp_path / "usb")


def test_a_move_fails_if_its_service_does_not_become_ready(tmp_path, monkeypatch):
    manager = Mock(**{"has_failed.return_value": True, "read_log_tail.return_value": "port taken"})
    monkeypatch.setattr("aeorsync.cli.devices.service_command.find_managers", lambda _: [manager])
    with pytest.raises(CommandError, match=r"not ready.*port taken"):
        move(None, tmp_path / "new")
    assert startable(tmp_path) == {"new"}


@pytest.mark.parametrize("refused_command", ["init", "init --manual", "run"])
def test_backups_resume_as_requested_after_restoring_an_older_generation(
    data, tmp_path, capsys, refused_command
):
    usb = tmp_path / "usb"
    back_up(data, tmp_path / "older")
    back_up(write_files(data, {"/newer": b"newer"}), usb)
    restore(tmp_path / "older", None)
    run = partial(backup_commands.run, usb, data=str(data), as_json=False)
    init = partial(backup_commands.init, usb, data=str(data), same_disk=True, as_json=False)
    commands = {
        "init": partial(init, manual=False),
        "init --manual": partial(init, manual=True),
        "run": partial(run, force=False),
    }
    for command in commands[refused_command], commands["run"]:
        with pytest.raises(StartupError, match="--force"):
            command()
    capsys.readouterr()
    run(force=True)
    is_automatic = json.loads((data / "backup.json").read_bytes())["is_automatic"]
    assert is_automatic == (refused_command == "init")
    assert ("aeorsync backup init" in capsys.readouterr().err) == (not is_automatic)


@pytest.mark.parametrize("has_started", [False, True])
def test_root_restores_for_the_user_of_the_service_on_this_machine(tmp_path, capsys, has_started):
    if os.geteuid():
        pytest.skip("needs root")
    os.chown(tmp_path / "usb", 990, 990)
    (state := tmp_path / "state").mkdir()
    new = state / "data.aeorsync"
    os.chown(write_files(new, {"/a": b"a"}) if has_started else state, 991, 991)
    restore(tmp_path / "usb", str(new))
    assert {path.stat().st_uid for path in (new, *new.rglob("*"))} == {991}
    assert "(ID 991). If the node runs as another user" in read_warnings(capsys)


def test_a_move_and_a_run_warn_about_a_shared_disk(data, tmp_path, capsys):
    move(None, tmp_path / "new")
    warnings = " ".join(capsys.readouterr().err.split())
    assert "own disk" in warnings
    assert "same disk as the backup" in warnings
    backup_commands.run(tmp_path / "usb", data=str(data), force=False, as_json=False)
    assert "own disk" in " ".join(capsys.readouterr().err.split())


def test_neither_a_node_nor_its_backup_goes_into_memory(data, tmp_path):
    if mounts.run("stat", "-f", "-c", "%T", tmp_path).strip() == "tmpfs":
        pytest.skip("needs a temporary directory that is not in memory")
    (memory := tmp_path / "memory").mkdir()
    with mounts.mounted(memory):
        with pytest.raises(StartupError, match="is in memory"):
            move(None, memory / "new")
        with pytest.raises(StartupError, match="is in memory"):
            backup_commands.init(
                memory / "b", data=str(data), same_disk=False, manual=False, as_json=False
            )
        assert not any(memory.iterdir())


@pytest.mark.parametrize("former", ["first", "aeorsync"])
def test_a_node_can_move_back(data, tmp_path, former):
    write_files(data, {"/a": b"a"})
    move(None, tmp_path / "first")
    move(None, tmp_path / "second")
    write_files(data, {"/b": b"b"})
    move(None, tmp_path / former)
    assert startable(tmp_path) == {"first" if former == "first" else "aeorsync.data"}
    assert read_files(data) == {"/a": b"a", "/b": b"b"}


@pytest.mark.parametrize("content", ["node", "backup", "other files"])
def test_moving_back_never_renames_a_folder_that_is_in_use(data, tmp_path, content):
    first = tmp_path / "first"
    move(None, first)
    move(None, tmp_path / "second")
    if content == "node":
        move(None, first / "data")
    elif content == "backup":
        backup_commands.init(
            first / "usb", data=str(data), same_disk=True, manual=False, as_json=False
        )
    else:
        (first / "meta.sqlite3.moved").unlink()
    with pytest.raises(StartupError, match="contains other files"):
        move(None, first)
    assert not list(tmp_path.glob("first.old-*"))


def test_another_node_cannot_move_to_the_default_location(data, tmp_path):
    move(None, tmp_path / "first")
    other = write_files(tmp_path / "other", {})
    with pytest.raises(StartupError, match="contains other files"):
        move(str(other), data)
    assert startable(tmp_path) == {"first", "other"}


def test_a_restore_that_does_not_fit_mentions_the_kept_folder(data, tmp_path, monkeypatch):
    back_up(write_files(data, {"/a": b"a"}), tmp_path / "usb")
    monkeypatch.setattr(
        "aeorsync.node.storage.store.disk_space.DiskSpace.available_bytes", lambda _: 0
    )
    with pytest.raises(StartupError, match=f"not enough space.*keeps the old folder {data}"):
        restore(tmp_path / "usb", None)
    assert startable(tmp_path) == {"aeorsync"}


@pytest.mark.parametrize("space", ["head", "backup", "backup files", "database"])
def test_a_restore_corrects_a_flipped_bit_in_a_local_record(data, tmp_path, space):
    key = (data / "signing.key").read_bytes()
    back_up(write_files(data, {"/a": b"a"}), tmp_path / "usb")
    change_record(tmp_path / "usb", space, lambda value: value[:-1] + bytes([value[-1] ^ 4]))
    restore(tmp_path / "usb", None)
    assert read_files(data) == {"/a": b"a"}
    assert (data / "signing.key").read_bytes() == key


def test_a_restore_names_a_lost_record_and_warns_about_access(data, tmp_path, capsys):
    with opened(write_files(data, {"/a": b"a"})) as repository:
        REVOKED_UNTIL.write(repository, 12345)
    back_up(data, tmp_path / "usb")
    change_record(tmp_path / "usb", "members", lambda _: b"ruined")
    with pytest.raises(StartupError, match="another folder") as raised:
        restore(tmp_path / "usb", str(tmp_path / "usb"))
    assert raised.value.exit_code == 5
    restore_damaged(tmp_path / "usb")
    warnings = read_warnings(capsys)
    assert "revoked until" in warnings
    assert "may have withdrawn access" in warnings
    assert read_files(data) == {"/a": b"a"}


def test_a_backup_without_its_head_replaces_nothing(tmp_path):
    change_record(tmp_path / "usb", "head", lambda _: b"ruined")
    with pytest.raises(StartupError, match=r"usb is damaged.*another backup") as raised:
        restore(tmp_path / "usb", None)
    assert raised.value.exit_code == 5
    assert startable(tmp_path) == {"aeorsync"}


def test_a_backup_without_its_signing_key_does_not_replace_the_original(tmp_path):
    change_record(tmp_path / "usb", "backup files", lambda _: b"ruined")
    with pytest.raises(StartupError, match="signing key; nothing was changed") as raised:
        restore(tmp_path / "usb", None)
    assert raised.value.exit_code == 5
    assert startable(tmp_path) == {"aeorsync"}


def test_a_node_that_is_restored_without_its_key_is_not_started(data, tmp_path, monkeypatch):
    monkeypatch.setattr(relocation, "start_service", Mock(side_effect=AssertionError))
    change_record(tmp_path / "usb", "backup files", lambda _: b"ruined")
    data.rename(tmp_path / "lost")
    with pytest.raises(StartupError, match="cannot start without its signing key") as raised:
        restore(tmp_path / "usb", None, has_service=True)
    assert raised.value.exit_code == 20


def test_a_restore_returns_the_files_around_a_malformed_page(data, tmp_path, capsys):
    back_up(write_files(data, NOTES), tmp_path / "usb")
    ruin_page(tmp_path / "usb", b"note-050")
    damaged = (tmp_path / "usb/meta.sqlite3").read_bytes()
    restore_damaged(tmp_path / "usb")
    assert "Damaged: " in read_warnings(capsys)
    assert (tmp_path / "usb/meta.sqlite3").read_bytes() == damaged
    with opened(data) as repository:
        result = verify(repository)
    assert 100 < result.files < 300
    assert {finding.kind for finding in result.findings} == {"node"}


def test_a_restore_does_not_advise_backing_up_into_a_damaged_database(data, tmp_path, capsys):
    back_up(write_files(data, NOTES), tmp_path / "usb")
    ruin_page(tmp_path / "usb", b"note-050")
    restore_damaged(tmp_path / "usb")
    assert "aeorsync backup init DEST" in read_warnings(capsys)


@pytest.mark.parametrize("is_read_only", [False, True])
def test_a_restore_advises_backing_up_only_to_a_place_that_can_be_written(
    tmp_path, capsys, monkeypatch, is_read_only
):
    usb, access = tmp_path / "usb", os.access
    if is_read_only:
        monkeypatch.setattr(os, "access", lambda path, mode: path != usb and access(path, mode))
    restore(usb, None)
    assert f"backup init {'DEST' if is_read_only else usb}" in read_warnings(capsys)


def test_a_restore_finds_the_chunks_of_a_malformed_page_in_the_packs(data, tmp_path):
    back_up(write_files(data, NOTES), tmp_path / "usb")
    with closing(sqlite3.connect(tmp_path / "usb/meta.sqlite3")) as database:
        ((page,),) = database.execute("SELECT rootpage FROM sqlite_schema WHERE name = 'chunks'")
    with (tmp_path / "usb/meta.sqlite3").open("r+b") as file:
        file.seek((page - 1) * 8192)
        file.write(bytes(8192))
    restore(tmp_path / "usb", None)
    assert read_files(data) == NOTES


def test_a_restore_says_so_if_it_cannot_store_a_root_key(data, tmp_path, capsys):
    back_up(write_files(data, {"/a": b"a"}), tmp_path / "usb")
    with closing(sqlite3.connect(tmp_path / "usb/meta.sqlite3")) as database, database:
        database.execute("DELETE FROM nodes")
    restore_damaged(tmp_path / "usb")
    assert "No new root key" in read_warnings(capsys)


@pytest.mark.parametrize("target", ["restored", "usb"])
def test_a_restore_that_lacks_files_counts_them_and_does_not_report_success(
    data, tmp_path, target, capsys
):
    write_files(data, {"/films/here": b"here", "/films/away": b"away"})
    leave_to_other_nodes(data, "/films/away")
    backup_commands.run(tmp_path / "usb", data=str(data), force=False, as_json=False)
    with pytest.raises(typer.Exit) as failure:
        restore(tmp_path / "usb", str(tmp_path / target))
    assert "The backup lacks 1 file" in read_warnings(capsys)
    assert failure.value.exit_code == 20
    assert startable(tmp_path) == {target}


def test_a_restore_to_a_disk_without_permissions_warns(tmp_path, monkeypatch, capsys):
    def mark_on_fat(*arguments, **options):
        mark_backup(*arguments, **options)
        return False

    mark_backup = activation.mark_backup
    monkeypatch.setattr(activation, "mark_backup", mark_on_fat)
    restore(tmp_path / "usb", str(tmp_path / "stick"))
    assert "other users can read your files and signing key" in read_warnings(capsys)
