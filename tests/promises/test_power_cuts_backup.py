"""A backup's disk loses power or is unplugged, and unflushed writes are lost."""

from tools.crashes.backup import BackupStory
from tools.crashes.stories import cut_here_and_there


def test_the_last_backup_can_be_restored_and_updated_after_a_power_cut() -> None:
    tally = cut_here_and_there(BackupStory(), 0.1)
    assert tally.wrong == []
    assert tally.operations > 100
