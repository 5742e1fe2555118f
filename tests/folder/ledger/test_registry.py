"""The status records of the synced folders on this machine."""

import fcntl
import threading
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderState,
    StatusRecord,
    StoredProblem,
)
from tests.support.disks.small_disk import fill_disk, tmpfs


@pytest.mark.starts_process
def test_the_status_record_is_updated_even_on_a_full_disk(tmp_path: Path) -> None:
    note = StatusRecord(local="/f", url="http://a:1", path="/")
    problems = [StoredProblem(f"file {number}", "disk", "No space left") for number in range(1000)]
    full = replace(note, state=FolderState.PROBLEMS, problem_count=1000, problems=problems)
    with tmpfs(tmp_path / "small", "1m") as small:
        record = FolderRecord(small / "record")
        record.create_directory()
        record.write(note)
        fill_disk(small / "others")
        record.write(full)
        found = record.read()
        assert found is not None
        assert replace(found, problems=problems) == full
        assert found.problems
        assert found.problems == problems[: len(found.problems)]
        record.write(note)
        assert record.read() == note
        (small / "others").unlink()
        record.write(full)
        assert record.read() == full


def test_a_client_that_starts_during_a_status_query_is_shown_as_running(
    tmp_path: Path,
) -> None:
    record = FolderRecord(tmp_path)
    with (tmp_path / "running").open("wb") as asking:
        fcntl.flock(asking, fcntl.LOCK_SH)
        answered = threading.Timer(0.05, asking.close)
        answered.start()
        with record.mark_running():
            answered.join()
            assert record.is_running
    assert not record.is_running
