"""The ledger lists every content that has to be lent, whoever changes the synced state."""

import pytest

from aeorsync.core.versions import Kind
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.unlent import UnlentContents
from aeorsync.device.folder.model.local import Fingerprint, SyncedState


def file(content: bytes, size: int = 65_536) -> SyncedState:
    return SyncedState(Fingerprint(Kind.FILE, size, 1, 1, 1, executable=False), content=content)


def listed(unlent: UnlentContents) -> list[bytes]:
    return [row.content for row in unlent.next_rows(100)]


@pytest.fixture
def unlent(ledger: Ledger) -> UnlentContents:
    """The list of a folder with two identical files and another one, which were all lent."""
    ledger.record_synced([("a", file(b"twin")), ("b", file(b"twin")), ("c", file(b"other"))])
    ledger.record_synced([("small", file(b"small", 65_535))])
    made = UnlentContents(ledger)
    made.follow_request("first")
    made.follow_data_folder("here")
    while rows := made.next_rows(100):
        made.remove(rows)
    return made


def test_a_new_request_lists_each_content_once_in_the_order_of_the_files(
    unlent: UnlentContents, ledger: Ledger
) -> None:
    unlent.follow_request("first")
    assert listed(unlent) == []
    with Ledger(ledger.path) as reopened:
        UnlentContents(reopened).follow_request("second")
        assert listed(UnlentContents(reopened)) == [b"twin", b"other"]


def test_another_data_folder_lists_everything_again(unlent: UnlentContents) -> None:
    unlent.follow_data_folder("here")
    assert listed(unlent) == []
    unlent.follow_data_folder("moved")
    assert listed(unlent) == [b"twin", b"other"]


def test_a_new_file_goes_before_a_sweep(unlent: UnlentContents, ledger: Ledger) -> None:
    unlent.follow_request("second")
    ledger.record_synced([("z", file(b"new")), ("tiny", file(b"tiny", 5))])
    assert listed(unlent) == [b"new"]
    unlent.remove(unlent.next_rows(1))
    assert listed(unlent) == [b"twin", b"other", b"new"]
    ledger.record_synced([("y", file(b"newer"))])
    assert listed(unlent)[0] == b"newer"


def test_an_interrupted_sweep_resumes_and_reaches_every_file(ledger: Ledger) -> None:
    contents = [b"%04d" % number for number in range(2500)]
    ledger.record_synced((f"{one[:2].decode()}/{one.decode()}", file(one)) for one in contents)
    UnlentContents(ledger).follow_request("first")
    lent: list[bytes] = []
    while len(lent) < 2500:
        with Ledger(ledger.path) as reopened:
            unlent = UnlentContents(reopened)
            assert not unlent.is_empty()
            assert unlent.total() == (2500 - len(lent), (2500 - len(lent)) * 65_536)
            rows = unlent.next_rows(300)
            lent += [row.content for row in rows]
            unlent.remove(rows)
    assert lent == contents


def test_an_edit_lists_the_old_content_too(unlent: UnlentContents, ledger: Ledger) -> None:
    ledger.record_synced([("a", file(b"edited"))])
    assert listed(unlent) == [b"edited", b"twin"]
    assert unlent.find_file(b"twin") == ("b", b"")


def test_only_a_changed_fingerprint_lists_a_file(unlent: UnlentContents, ledger: Ledger) -> None:
    before = file(b"other").fingerprint
    ledger.update_fingerprint("c", before, is_racy=False)
    assert listed(unlent) == []
    ledger.update_fingerprint("c", before._replace(inode=2), is_racy=False)
    assert listed(unlent) == [b"other"]


def test_a_client_that_does_not_lend_still_fills_the_list(
    unlent: UnlentContents, ledger: Ledger
) -> None:
    with Ledger(ledger.path) as older:
        older.forget(["a"])
    assert listed(unlent) == [b"twin"]


def test_a_content_that_is_listed_again_while_it_is_lent_stays(
    unlent: UnlentContents, ledger: Ledger
) -> None:
    ledger.record_synced([("d", file(b"new"))])
    being_lent = unlent.next_rows(100)
    ledger.record_synced([("d", file(b"new"))])
    unlent.remove(being_lent)
    assert listed(unlent) == [b"new"]


def test_a_file_that_the_server_has_deleted_or_purged_is_not_lent(
    unlent: UnlentContents, ledger: Ledger
) -> None:
    ledger.add_pending({"c": b""})
    assert unlent.find_file(b"other") is None
