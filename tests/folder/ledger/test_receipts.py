"""Each node is told once about each item that has vanished."""

from aeorsync.device.folder.ledger import receipts
from aeorsync.device.folder.ledger.ledger import Ledger

NAS, ATTIC = 1, 2


def test_a_receipt_for_one_item_does_not_cover_the_next_item_at_its_path(ledger: Ledger) -> None:
    records, first, second = ledger.journal.reported_items, {"pay.ods": "1"}, {"pay.ods": "2"}
    with ledger.transaction():
        receipts.add(records, first, NAS, "cursor")
        receipts.add(records, second, ATTIC, "cursor")
    assert receipts.select_unreported(records, second, ATTIC, None) == {}
    assert receipts.select_unreported(records, second, NAS, None) == second
