"""A folder is identified by a stored ID, and by its inode and file system ID if stable."""

import errno
import os
import shutil
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.identity import ID_FILE, RootId
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.watch.retry import keeps_folder_open
from aeorsync.system import files
from aeorsync.system.linux import mounts
from tests.support.folders.local import ScannedFolder


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "folder").mkdir()
    return tmp_path / "folder"


@pytest.fixture
def stick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make disks behave like USB sticks, without stable inode numbers or extended attributes."""
    monkeypatch.setattr(mounts, "file_system_type", lambda _: "exfat")


def sync(ledger: Ledger, folder: Path) -> RootId:
    """Check and store the folder's identity, as a sync pass does."""
    with SafeRoot(folder, "0123abcd", identity.stored_id(ledger)) as root:
        identity.store_id(ledger, root.ensure_id())
        return root.id


def simulate_remount(ledger: Ledger) -> None:
    """Make the stored inode number and file system ID differ from those on the disk."""
    ledger.journal.root = "7:7"


def test_a_folder_from_a_ledger_without_ids_gets_an_id(ledger: Ledger, folder: Path) -> None:
    found = folder.stat().st_ino, os.statvfs(folder).f_fsid
    ledger.journal.root = f"{found[0]}:{found[1]}"
    mark = sync(ledger, folder).folder_id
    assert len(mark) == 32
    assert sync(ledger, folder).folder_id == mark
    assert ledger.journal.root == f"{found[0]}:{found[1]}"
    assert not list(folder.iterdir())


@pytest.mark.usefixtures("stick")
def test_a_usb_stick_is_recognized_by_its_id_although_its_inodes_change(
    ledger: Ledger, folder: Path
) -> None:
    first = sync(ledger, folder)
    simulate_remount(ledger)
    assert sync(ledger, folder) == first
    (folder / ID_FILE).write_text("0" * 32)  # another stick at the same mount point
    with pytest.raises(RootGoneError):
        sync(ledger, folder)
    (folder / ID_FILE).unlink()
    with pytest.raises(RootGoneError, match="is its disk mounted"):
        sync(ledger, folder)
    (folder / "photo.jpg").touch()
    with pytest.raises(RootGoneError, match=f"{ID_FILE} was deleted.*sync forget"):
        sync(ledger, folder)


def test_a_removed_id_is_restored_if_the_inode_identifies_the_folder(
    ledger: Ledger, folder: Path
) -> None:
    first = sync(ledger, folder)
    os.removexattr(folder, identity.ID_ATTRIBUTE)
    assert sync(ledger, folder) == first
    assert os.getxattr(folder, identity.ID_ATTRIBUTE).decode() == first.folder_id


def test_an_open_folder_may_lose_its_id_attribute_but_not_get_another_id(folder: Path) -> None:
    with SafeRoot(folder, "0123abcd") as root:
        root.ensure_id()
        os.removexattr(folder, identity.ID_ATTRIBUTE)
        root.require_present()
        os.setxattr(folder, identity.ID_ATTRIBUTE, b"0" * 32)
        with pytest.raises(RootGoneError, match=r"not the folder that was synced.*sync forget"):
            root.require_present()


@pytest.mark.usefixtures("stick")
def test_an_open_stick_is_refused_once_its_id_file_is_replaced_or_deleted(folder: Path) -> None:
    with SafeRoot(folder, "0123abcd") as root:
        root.ensure_id()
        with patch.object(os, "open", side_effect=OSError(errno.EMFILE, "too many open files")):
            root.require_present()
        (folder / ID_FILE).write_text("0" * 32)
        with pytest.raises(RootGoneError, match="not the folder that was synced"):
            root.require_present()
        (folder / ID_FILE).unlink()
        with pytest.raises(RootGoneError, match="not the folder that was synced"):
            root.require_present()


def test_two_clients_that_open_a_new_folder_give_it_one_id(folder: Path) -> None:
    with SafeRoot(folder, "0123abcd") as first, SafeRoot(folder, "4567abcd") as second:
        assert first.ensure_id() == second.ensure_id()
        first.require_present()


def test_a_copy_of_the_folder_is_refused_although_it_has_the_same_id(
    ledger: Ledger, folder: Path
) -> None:
    first = sync(ledger, folder)
    folder.rename(folder.with_name("original"))
    shutil.copytree(folder.with_name("original"), folder)
    assert os.getxattr(folder, identity.ID_ATTRIBUTE).decode() == first.folder_id
    with pytest.raises(RootGoneError, match=r"not the folder that was synced.*backup"):
        sync(ledger, folder)


@pytest.mark.usefixtures("stick")
def test_the_id_file_is_not_synced(world: ScannedFolder) -> None:
    world.root.ensure_id()
    assert (world.path / ID_FILE).exists()
    (world.path / "sub").mkdir()
    shutil.copy(world.path / ID_FILE, world.path / "sub")
    scan = world.new_scan()
    assert [found.path for found in scan.all_changes()] == ["sub"]
    assert scan.temp_files == []
    # A copied ID file must not prevent the removal of a remotely deleted directory.
    with world.root.open_directory() as folder:
        assert folder.remove_folder("sub")


@pytest.mark.usefixtures("stick")
@pytest.mark.parametrize("number", [errno.EPERM, errno.EOPNOTSUPP])
def test_a_stick_that_refuses_chmod_gets_an_id_and_counts_as_without_modes(
    ledger: Ledger, folder: Path, number: int
) -> None:
    with patch.object(os, "fchmod", side_effect=OSError(number, "refused")):
        assert sync(ledger, folder).folder_id
        with SafeRoot(folder, "0123abcd", identity.stored_id(ledger)) as root:
            assert not root.has_modes


def test_a_read_only_folder_is_identified_by_inode_and_file_system_id(
    ledger: Ledger, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:

    def refuse(*_: object, **__: object) -> None:
        raise OSError(30, "Read-only file system")

    monkeypatch.setattr(os, "setxattr", refuse)
    monkeypatch.setattr(identity, "write_file", refuse)
    assert sync(ledger, folder).folder_id == ""
    assert sync(ledger, folder).folder_id == ""
    simulate_remount(ledger)
    with pytest.raises(RootGoneError):
        sync(ledger, folder)


@pytest.mark.parametrize("kind", ["f2fs", "nilfs2", "xfs"])
def test_a_folder_is_recognized_when_its_file_system_id_follows_the_device(
    ledger: Ledger, folder: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(mounts, "file_system_type", lambda _: kind)
    first = sync(ledger, folder)
    ledger.journal.root = f"{first.inode}:7"
    assert sync(ledger, folder) == first


def test_a_folder_is_opened_again_when_its_disk_is_back_but_the_old_handle_is_invalid(
    folder: Path,
) -> None:
    def stat(path, directory=None, **options):
        if directory is not None:
            raise OSError(errno.EIO, "The specified network name is no longer available")
        return Path(path).stat(**options)

    with SafeRoot(folder, "0123abcd") as root:
        known = root.ensure_id()
        with patch.object(files, "stat", stat), pytest.raises(RootGoneError) as raised:
            root.require_present()
    assert not keeps_folder_open(raised.value)
    with SafeRoot(folder, "0123abcd", known) as root:
        root.require_present()


def test_a_released_folder_is_opened_again_unless_it_was_replaced(folder: Path) -> None:
    with SafeRoot(folder, "0123abcd") as root:
        root.ensure_id()
        root.release()
        root.require_present()
        root.release()
        shutil.rmtree(folder)
        folder.mkdir()  # it may get the same inode number
        with pytest.raises(RootGoneError):
            root.exists("file")
