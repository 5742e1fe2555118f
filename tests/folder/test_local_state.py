"""No file is lost when the ledger is missing, outdated or belongs to another folder."""

import errno
import os
import shutil
import stat
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.system import files
from aeorsync.system.linux import syncing
from tests.folder.scenarios import Person, PersonFactory, are_equal, create_and_sync, sync


def copy_of(who: Person, person: PersonFactory) -> Person:
    """Copy the folder and its ledger, as a backup would."""
    copy = person("copy")
    shutil.copytree(who.path, copy.path, dirs_exist_ok=True)
    shutil.copy2(who.ledger, copy.ledger)
    return copy


@pytest.fixture
def yesterday(a: Person, b: Person, person: PersonFactory) -> Person:
    """A backup of ``a``, taken before files were edited, deleted and created on both sides."""
    create_and_sync(a, b, *"12345")
    backup = copy_of(a, person)
    a.write("1", "new 1")
    a.delete("2")
    a.create_files("made")
    b.write("3", "new 3")
    b.delete("4")
    sync(a, b, a)
    return backup


TODAY = {"1": "new 1", "3": "new 3", "5": "5", "made": "made"}


@pytest.mark.usefixtures("yesterday")
def test_after_ledger_loss_nothing_is_deleted_or_uploaded_again(a: Person, b: Person) -> None:
    a.ledger.unlink()
    a.write("meanwhile", "")
    outcome = a.sync()
    assert (outcome.uploaded, outcome.downloaded, outcome.conflicts) == (1, 0, 0)
    assert (outcome.bytes_sent, outcome.bytes_received) == (0, 0)
    assert (b.sync().changes, a.sync().changes) == (1, 0)
    assert a.texts == b.texts == TODAY | {"meanwhile": ""}


@pytest.mark.parametrize("files", ["of today", "of yesterday"])
def test_a_client_with_an_outdated_ledger_catches_up(
    a: Person, b: Person, yesterday: Person, files: str
) -> None:
    if files == "of yesterday":
        a.delete(*a.names)
        shutil.copytree(yesterday.path, a.path, dirs_exist_ok=True)
    shutil.copy2(yesterday.ledger, a.ledger)
    sync(a, b)
    assert a.sync().changes == b.sync().changes == 0
    assert a.texts == b.texts == TODAY


def test_unsynced_edits_survive_restoring_an_outdated_ledger(
    a: Person, b: Person, yesterday: Person
) -> None:
    a.write("5", "newer 5")
    a.write("1", "newer 1")
    shutil.copy2(yesterday.ledger, a.ledger)
    sync(a, b, a)
    assert a.read("5") == b.read("5") == "newer 5"
    assert "newer 1" in a.all_contents
    assert a.all_contents == b.all_contents


def test_two_machines_that_are_copies_of_each_other_lose_nothing(
    a: Person, b: Person, person: PersonFactory
) -> None:
    create_and_sync(a, b, "1", "2")
    copy = copy_of(a, person)
    # The whole disk was copied, so this machine cannot tell the folder from the other.
    with Ledger(copy.ledger) as ledger, SafeRoot(copy.path, "00000000") as root:
        ledger.journal.root = str(root.id)
    a.write("1", "by a")
    a.create_files("of a")
    copy.write("1", "by the copy")
    copy.create_files("of the copy")
    copy.delete("2")
    sync(a, copy, b, a)
    assert (
        a.all_contents
        == copy.all_contents
        == b.all_contents
        == ["by a", "by the copy", "of a", "of the copy"]
    )


def test_a_missing_folder_deletes_nothing_and_resumes_at_its_new_path(
    a: Person, b: Person, tmp_path: Path
) -> None:
    create_and_sync(a, b, "1")
    a.path.rename(tmp_path / "moved")
    with pytest.raises(RootGoneError):
        a.sync()
    a.path.mkdir()  # as where a disk is not mounted
    with pytest.raises(RootGoneError):
        a.sync()
    a.path = tmp_path / "moved"
    create_and_sync(a, b, "made")
    assert a.sync().changes == 0
    assert a.all_contents == b.all_contents == ["1", "made"]


def test_a_disk_error_is_detected_on_kernels_whose_syncfs_reports_none(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    a.create_files(*"0123456789")
    a.sync()
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release="5.4.0-200-generic"))
    syncing.syncfs_reports_errors.cache_clear()
    request.addfinalizer(syncing.syncfs_reports_errors.cache_clear)

    def fail_for_files(descriptor: int) -> None:
        if stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EIO, "Input/output error")

    with patch.object(files, "sync_in_batch", fail_for_files):
        b.sync()
    assert list(b.path.glob("[0-9]")) == []
    b.sync()
    assert are_equal(a, b)
