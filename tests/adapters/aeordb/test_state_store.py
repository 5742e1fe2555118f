"""The file that stores the synced state for AeorDB peers."""

from pathlib import Path

import pytest

from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore


def test_only_a_damaged_file_is_said_to_be_removable(tmp_path: Path) -> None:
    file = tmp_path / "book"
    AeordbStateStore(file).close()
    (tmp_path / "book-wal").mkdir()  # it cannot be written, as on a full disk
    with pytest.raises(UnavailableError, match="keep the file"):
        AeordbStateStore(file)
    (tmp_path / "other").write_bytes(b"damaged" * 1000)
    with pytest.raises(CorruptError, match="may be removed"):
        AeordbStateStore(tmp_path / "other")
