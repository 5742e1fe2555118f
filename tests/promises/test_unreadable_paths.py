"""A path that cannot be examined is not absent (promises 9, 10, 12, 25 and 28)."""

import errno
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.config import folders
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.folder.on_demand.status import find_unsent
from aeorsync.errors import AeorError
from aeorsync.node.operations.identity import replace_root_key_file
from aeorsync.node.storage.backup.peer_states import PEER_STATES, clear_checksum
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.store.packs import Packs
from aeorsync.node.thumbnails.cache import ThumbnailCache

type Fail = Callable[[str, Path], None]

FAILURE = os.strerror(errno.EIO)


@pytest.fixture
def fail(monkeypatch: pytest.MonkeyPatch) -> Fail:
    """Return a function that makes a function of `os` fail for one path."""

    def install(name: str, broken: Path) -> None:
        real = getattr(os, name)

        def call(path=".", *args, **options):
            if str(path).rstrip(os.sep) == str(broken):
                raise OSError(errno.EIO, FAILURE, str(path))
            return real(path, *args, **options)

        monkeypatch.setattr(os, name, call)

    return install


@pytest.mark.parametrize(
    ("name", "ask"),
    [
        ("meta.sqlite3", lambda top: DataFolder(top).is_new),
        ("signing.key", lambda top: DataFolder(top).has_key),
        ("root.key", lambda top: replace_root_key_file(DataFolder(top), "new")),
        ("ledger.sqlite3", lambda top: FolderRecord(top).has_ledger),
        ("mount.sqlite3", lambda top: find_unsent(top, top / "mount.sqlite3")),
        ("aeorsync.toml", lambda top: folders.load_if_exists(top / "aeorsync.toml")),
        (PEER_STATES, clear_checksum),
    ],
)
def test_a_file_that_cannot_be_seen_was_not_deleted(
    tmp_path: Path, fail: Fail, name: str, ask: Callable[[Path], object]
) -> None:
    (tmp_path / name).touch()
    fail("stat", tmp_path / name)
    with pytest.raises(OSError, match=FAILURE):
        ask(tmp_path)


def test_a_data_folder_on_a_failing_disk_is_not_taken_for_a_new_one(
    tmp_path: Path, fail: Fail
) -> None:
    fail("stat", tmp_path / "data")
    with pytest.raises(AeorError, match=FAILURE):
        DataFolder(tmp_path / "data").check_usable()


def test_packs_that_cannot_be_seen_are_not_missing(tmp_path: Path, fail: Fail) -> None:
    with closing(Packs(tmp_path / "packs", 0, 0)) as packs:
        fail("stat", packs.folder / "00000001.pack")
        with pytest.raises(OSError, match=FAILURE):
            packs.missing_packs([1])
        fail("scandir", packs.folder)
        with pytest.raises(OSError, match=FAILURE):
            packs.sizes()


def test_private_folders_are_not_forgotten_if_their_records_cannot_be_listed(
    tmp_path: Path, fail: Fail
) -> None:
    (tmp_path / "folders").mkdir()
    private_folders = PrivateFolders(tmp_path)
    fail("scandir", tmp_path / "folders")
    with pytest.raises(OSError, match=FAILURE):
        private_folders.refresh()


def test_thumbnails_that_cannot_be_seen_do_not_count_as_removed(
    tmp_path: Path, fail: Fail
) -> None:
    fail("stat", tmp_path / "thumbnails")
    with pytest.raises(OSError, match=FAILURE):
        ThumbnailCache(tmp_path / "thumbnails").clear()
