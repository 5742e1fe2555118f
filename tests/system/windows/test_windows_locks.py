"""What the locks of Windows do beyond the contract checks."""

from pathlib import Path

import pytest

from aeorsync.device.folder.ledger.lock import FolderLock
from aeorsync.errors import BusyError
from aeorsync.system import locks
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.windows import security


def test_the_claim_of_another_user_is_reported_as_such(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    held = FolderLock(tmp_path, "cluster /docs")
    monkeypatch.setattr(security, "current_user_sid", lambda: "S-1-5-21-1-2-3-1002")
    with pytest.raises(BusyError, match="another user is syncing this folder"):
        FolderLock(tmp_path, "cluster /docs")
    held.release()
    FolderLock(tmp_path, "cluster /docs").release()


def test_a_status_query_does_not_make_a_client_lose_its_byte_lock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (
        FileDescriptor(locks.open_lock_file(tmp_path / "lock")) as client,
        FileDescriptor(locks.open_lock_file(tmp_path / "lock")) as query,
    ):
        byte = locks._FIRST_BYTE_LOCK_OFFSET
        assert locks._lock_range(query, byte, locks._FAIL_IMMEDIATELY)
        monkeypatch.setattr(locks.time, "sleep", lambda _: locks._unlock_range(query, byte))
        assert locks.byte_locks(client).try_lock(0)
        assert locks.is_byte_locked(query, 0)
