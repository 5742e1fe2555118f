"""The folder lock, which shows who is syncing a folder."""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from aeorsync.device.folder.ledger.lock import FolderLock
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.model.events import Cause
from aeorsync.device.folder.watch.retry import cause_of
from aeorsync.device.service.failures import exit_code, is_permanent
from aeorsync.errors import AeorError, BusyError
from tests.folder.scenarios import Person

HOLD_LOCK_SCRIPT = """
import os, sys
from pathlib import Path
from aeorsync.device.folder.ledger.lock import FolderLock
folder = Path(f"/proc/self/fd/{sys.argv[1]}")
os.setuid(int(sys.argv[2]))
lock = FolderLock(folder, "cluster /docs")
print("held", flush=True)
sys.stdin.read()
"""


def test_one_process_locks_a_folder_per_remote_path_even_through_a_symlink(
    tmp_path: Path,
) -> None:
    folder, link = tmp_path / "folder", tmp_path / "link"
    folder.mkdir()
    link.symlink_to(folder)
    lock = FolderLock(folder, "one /docs")
    with pytest.raises(BusyError, match="you are syncing this folder"):
        FolderLock(link, "one /docs")
    other = FolderLock(link, "another /docs")
    lock.release()
    FolderLock(link, "one /docs").release()
    other.release()


@pytest.mark.starts_process
def test_the_lock_error_names_the_other_user(tmp_path: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("needs root")
    folder = os.open(tmp_path, os.O_RDONLY)
    tmp_path.chmod(0o555)
    command = [sys.executable, "-c", HOLD_LOCK_SCRIPT, str(folder), "65534"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[folder]
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"held\n"
        with pytest.raises(BusyError, match="nobody is syncing this folder"):
            FolderLock(tmp_path, "cluster /docs")
        process.kill()
    FolderLock(tmp_path, "cluster /docs").release()
    os.close(folder)


def test_locking_succeeds_on_systems_without_ofd_locks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(fcntl, "F_OFD_SETLK")
    for _ in range(2):
        FolderLock(tmp_path, "cluster /docs")


@pytest.mark.starts_process
def test_the_library_raises_its_own_error_if_the_lock_file_cannot_be_created(a: Person) -> None:
    a.write("f.txt", "text")
    a.ledger = a.ledger.parent / "missing" / a.ledger.name
    with pytest.raises(AeorError, match=r"missing.ledger\.sqlite3\.lock") as raised:
        a.sync()
    # A watching client waits for the disk, and a single run fails.
    assert not is_permanent(raised.value, FolderRecord(a.ledger.parent))
    assert (cause_of(raised.value), exit_code(raised.value)) == (Cause.DISK, 1)


def test_a_suspended_lock_still_excludes_other_clients(tmp_path: Path) -> None:
    lock = FolderLock(tmp_path, "one /docs")
    lock.suspend()
    with pytest.raises(BusyError):
        FolderLock(tmp_path, "one /docs")
    lock.resume()
    lock.release()
