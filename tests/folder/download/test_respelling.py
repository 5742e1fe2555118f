"""A directory whose name changes case keeps the ledger records of its contents."""

from pathlib import Path

from aeorsync.core.versions import Kind
from aeorsync.device.folder.download.respelling import _move_directory_records
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import ConflictCopy, Fingerprint


def test_conflict_copy_records_move_to_the_new_directory_name(tmp_path: Path) -> None:
    look = Fingerprint(Kind.FILE, 5, 7, 9, 11, executable=False)
    with Ledger(tmp_path / "ledger.sqlite3") as ledger:
        ledger.add_copy("docs/in/copy", ConflictCopy("docs/in/a", "v", "etag", b"hash", look))
        ledger.add_copy("other", ConflictCopy("a", "v", "etag", b"hash", look))
        _move_directory_records(ledger, "docs", "Docs")
        assert {path: copy.path for path, copy in ledger.conflict_copies().items()} == {
            "Docs/in/copy": "Docs/in/a",
            "other": "a",
        }
