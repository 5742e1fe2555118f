"""The crash scenario of a backup: a first run, and a second that adds, removes and compacts."""

import shutil
from pathlib import Path
from random import Random

from aeorsync.errors import StartupError
from aeorsync.node.storage.backup.inspection import read_origin
from tests.support.storage.backups import back_up, collect, opened, read_files, write_files
from tools.crashes.stories import Moment
from tools.disk.disk import RecordedDisk

MONDAY = {"/kept": Random(1).randbytes(9000), "/edited": Random(2).randbytes(20_000)}
TUESDAY = MONDAY | {"/edited": Random(3).randbytes(9000), "/new": b"new"}


class BackupStory:
    """Only the destination is on the recorded disk. `stories.Story` documents the methods."""

    name = "backup"

    def prepare(self, folder: Path) -> None:
        monday, tuesday = folder.with_name("monday"), folder.with_name("tuesday")
        shutil.copytree(write_files(monday, MONDAY), tuesday)
        with opened(write_files(tuesday, TUESDAY)) as repository:
            collect(repository, MONDAY["/edited"])

    def play(self, disk: RecordedDisk) -> None:
        disk.mark(None)
        for day, contents in (("monday", MONDAY), ("tuesday", TUESDAY)):
            back_up(disk.folder.with_name(day), disk.folder / "backup")
            disk.mark(contents)

    def judge(self, moment: Moment) -> None:
        backup, restored = moment.folder / "backup", moment.folder / "restored"
        try:
            read_origin(backup)
        except StartupError:
            assert None in moment.allowed, "a finished backup is gone"
        else:
            assert not back_up(backup, restored).is_damaged
            assert read_files(restored) in moment.allowed
        back_up(moment.folder.with_name("tuesday"), backup)
        assert read_files(backup) == TUESDAY
