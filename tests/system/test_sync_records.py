"""The records of synced folders, with the files and locks of this system."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.device.folder.ledger import heartbeat, private_key
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry, StatusRecord
from aeorsync.errors import CorruptError
from aeorsync.system import user

STATUS = StatusRecord(local="/f", url="http://a:1", path="/")


@pytest.fixture
def record(tmp_path: Path) -> FolderRecord:
    made = FolderRecord(tmp_path / "Zoë 100% #1")
    made.create_directory()
    made.write(STATUS)
    return made


def test_a_status_file_never_looks_missing_while_it_is_replaced(record: FolderRecord) -> None:
    with ThreadPoolExecutor(1) as reader:
        for number in range(1, 20):
            reads = reader.map(FolderRecord.read, [record] * 5)
            record.write(replace(STATUS, waiting=number))
            assert {status.waiting for status in reads} <= {number - 1, number}
            assert record.read().waiting == number


def test_forget_deletes_a_record_whose_heartbeat_a_waiting_client_holds_open(
    record: FolderRecord,
) -> None:
    Ledger(record.ledger).close()
    waiting = heartbeat.Heartbeat()
    assert waiting.claim(record.folder)
    assert waiting.claim(record.folder)
    record.forget(dismiss_watchers=True)
    assert waiting.is_dismissed()
    assert not list(record.folder.glob("*"))
    assert not waiting.claim(record.folder)


def test_a_ledger_opens_read_only_whatever_characters_its_path_has(record: FolderRecord) -> None:
    with Ledger(record.ledger) as ledger:
        ledger.journal.root = "1:2"
        with Ledger(record.ledger, read_only=True) as reader:
            assert reader.journal.root == "1:2"


def test_the_key_of_a_private_folder_is_sealed_where_the_system_can(record: FolderRecord) -> None:
    key = private_key.PrivateKey("/diary", b"secret", 7)
    private_key.write_key(record.folder, key)
    stored = (record.folder / private_key.FILE).read_bytes()
    assert (b"c2VjcmV0" not in stored) == user.seals_secrets()
    assert private_key.read_key(record.folder) == key
    (record.folder / private_key.FILE).write_bytes(stored[:-20])
    with pytest.raises(CorruptError, match="cannot be read"):
        private_key.read_key(record.folder)


def test_a_record_is_found_by_any_spelling_that_leads_to_its_folder(tmp_path: Path) -> None:
    folder, respelled = tmp_path / "Docs", tmp_path / "DOCS"
    folder.mkdir()
    registry = FolderRegistry(tmp_path / "state")
    record = registry.find_or_new(folder, STATUS.url, "/")
    record.create_directory()
    record.write(replace(STATUS, local=str(folder)))
    is_same = respelled.exists()
    respelled.mkdir(exist_ok=True)
    assert (registry.find_or_new(respelled, STATUS.url, "/").folder == record.folder) == is_same
    expected = (folder if is_same else respelled) / "new"
    assert str(registry.recorded_spelling(respelled / "new")) == str(expected)
