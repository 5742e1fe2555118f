"""Later sync passes recover from a power cut at any operation of a pass."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.download.local_writer import OpenDirectories
from aeorsync.device.folder.moves.on_disk import Rename, rename_all
from tests.support.disks.crash_recordings import left
from tools.crashes.folder import STORIES, FolderStory
from tools.crashes.stories import cut_everywhere, cut_here_and_there, record
from tools.disk.disk import RecordedDisk
from tools.disk.model import Sync, Way


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_sync_recovers_from_a_power_cut_during_a_pass(story: FolderStory) -> None:
    tally = cut_here_and_there(story, 0.05)
    assert tally.wrong == []
    assert tally.operations > 30
    assert tally.states > 2


def test_download_recovers_when_only_fsynced_data_survives(base: Path) -> None:
    [story] = (one for one in STORIES if one.name == "download")
    recording = record(story, base / "disk")
    synced = {at for at, one in enumerate(recording.operations, 1) if isinstance(one, Sync)}
    tally = cut_everywhere(
        story, recording, base / "disk", 5, lambda at, _: [Way.NONE] if at in synced else []
    )
    assert tally.wrong == []


def test_parent_folders_of_a_file_are_as_durable_as_the_file(tmp_path: Path) -> None:
    with RecordedDisk(tmp_path) as disk, SafeRoot(tmp_path, "0123abcd") as root:
        folders = OpenDirectories(root, may_create=lambda _: True)
        held = folders.open_parent("a/b/c/file")
        os.close(os.open("file", os.O_CREAT | os.O_WRONLY, dir_fd=held.handle))
        folders.sync()
        folders.close()
    assert set(left(disk, Way.NONE)) == {"a", "b", "c", "file"}


def test_a_followed_move_is_durable_before_the_ledger_can_record_it(tmp_path: Path) -> None:
    for name in ("from", "to"):
        (tmp_path / name).mkdir()
    (tmp_path / "from/draft").write_text("unsent")
    with RecordedDisk(tmp_path) as disk, SafeRoot(tmp_path, "0123abcd") as root:
        rename_all(Mock(root=root), [Rename("from/draft", "from/draft", "to/final")])
    assert set(left(disk, Way.NONE)) == {"from", "to", "final"}
