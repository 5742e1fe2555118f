"""Downloads are on the disk before they are recorded, whatever the file system."""

import os
from pathlib import Path

import pytest

from aeorsync.device.folder.download import local_writer
from aeorsync.system.linux import mounts, syncing
from tests.folder.scenarios import Person, create_and_sync
from tests.support.restricted.selection import needs
from tests.support.restricted.systems import Capability

pytestmark = pytest.mark.usefixtures("whole_plans")

NAMES = [f"d{n}/f" for n in range(2 * local_writer.MAX_INDIVIDUAL_FSYNCS)]


@pytest.fixture
def fsynced(monkeypatch: pytest.MonkeyPatch) -> set[int]:
    """The inodes of the files and directories that were passed to fsync."""
    inodes, fsync = set[int](), os.fsync

    def record(descriptor: int) -> None:
        inodes.add(os.fstat(descriptor).st_ino)
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", record)
    return inodes


def inodes_in(folder: Path) -> set[int]:
    return {
        path.stat().st_ino for name in NAMES for path in (folder / name, (folder / name).parent)
    }


@pytest.mark.parametrize("change", ["content", "date"])
@pytest.mark.parametrize("kind", ["fuse.gocryptfs", "fuseblk", "9p", ""])
def test_each_download_is_fsynced_unless_the_file_system_honors_syncfs(
    a: Person, b: Person, fsynced: set[int], kind: str, change: str
) -> None:
    create_and_sync(a, b, *NAMES)
    for name in NAMES:
        a.write(name, "new") if change == "content" else os.utime(a.path / name, ns=(1, 1))
    a.sync()
    fsynced.clear()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(mounts, "file_system_type", lambda _: kind)
        assert b.sync().downloaded == len(NAMES)
    assert inodes_in(b.path) <= fsynced


@needs(Capability.VOLUME_SYNC)
@pytest.mark.skipif(not syncing.syncfs_reports_errors(), reason="needs Linux 5.8 or newer")
def test_many_downloads_to_ext4_share_one_syncfs(
    a: Person, b: Person, fsynced: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mounts, "file_system_type", lambda _: "ext4")
    create_and_sync(a, b, *NAMES)
    assert not {(b.path / name).stat().st_ino for name in NAMES} & fsynced
