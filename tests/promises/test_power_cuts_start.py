"""A power cut at each operation on the small files that nodes and users store."""

import shutil
from pathlib import Path

import pytest

from aeorsync.errors import StartupError
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from tools.crashes.start import STORIES
from tools.crashes.stories import Story, cut_here_and_there


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_acknowledged_state_survives_a_power_cut(story: Story) -> None:
    tally = cut_here_and_there(story, 0.1)
    assert tally.wrong == []
    assert tally.operations > 40


def test_first_start_that_left_only_a_journal_starts_over(tmp_path: Path) -> None:
    folder = DataFolder(tmp_path)
    (tmp_path / "meta.sqlite3-journal").write_bytes(bytes(512))
    folder.check_usable()
    open_repository(folder, 1).close()
    (tmp_path / "meta.sqlite3").rename(tmp_path / "notes.txt")
    for ours in set(tmp_path.iterdir()) - {tmp_path / "notes.txt"}:
        shutil.rmtree(ours) if ours.is_dir() else ours.unlink()
    with pytest.raises(StartupError, match="contains other files"):
        folder.check_usable()
