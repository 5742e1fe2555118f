"""What is meant for Windows does not apply to Windows file systems that Linux has mounted."""

import errno
import os
import stat
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.client.calls import sources
from aeorsync.client.calls.downloads import PartialDownload
from aeorsync.client.model import Entry
from aeorsync.core.hashing import content_hash
from aeorsync.core.modes import missing_read_bits
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.system import files
from aeorsync.system.linux import mounts, rename


@pytest.fixture(autouse=True)
def smb_share(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make every volume look like an SMB share with Unix extensions, which stores modes."""
    monkeypatch.setattr(mounts, "file_system_type", lambda _: "cifs")


def test_a_node_keeps_the_mode_of_an_existing_data_folder(tmp_path: Path) -> None:
    tmp_path.chmod(0o750)
    open_repository(DataFolder(tmp_path), 1).close()
    assert stat.S_IMODE(tmp_path.stat().st_mode) == 0o750


def test_a_downloaded_directory_stays_readable_for_its_group(tmp_path: Path) -> None:
    with SafeRoot(tmp_path, "0" * 8) as root, root.open_directory() as top:
        top.make_folder("team", missing_read_bits(0o750))
    assert stat.S_IMODE((tmp_path / "team").stat().st_mode) == 0o750 & ~files.umask()


def test_put_reports_that_a_file_is_no_longer_executable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sources, "_has_modes_by_device", {})
    (tmp_path / "script").touch()
    (tmp_path / "script").chmod(0o644)
    with sources.open_source(tmp_path / "script") as source:
        assert source.has_mode()


@pytest.mark.parametrize("overwrite", [False, True])
@pytest.mark.parametrize("code", [errno.EACCES, errno.EIO], ids=["Android", "rclone"])
def test_get_works_where_hard_links_are_denied(
    tmp_path: Path, code: int, monkeypatch: pytest.MonkeyPatch, *, overwrite: bool
) -> None:
    monkeypatch.setattr(rename, "_renameat2", None)
    monkeypatch.setattr(os, "link", Mock(side_effect=OSError(code, "denied")))
    entry = Entry(path="/a", size=4, content_hash=content_hash(b"body").hex(), etag='"e"')
    with PartialDownload(tmp_path / "a", entry, overwrite=overwrite) as part:
        part.add([b"body"])
        part.finish()
    assert {one.name: one.read_bytes() for one in tmp_path.iterdir()} == {"a": b"body"}
