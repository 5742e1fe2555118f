"""Remembers which reports a node has confirmed, so that none is repeated (`moves.vanished`).

A repeated report would suspend a reader whom the owner has resumed. Each node gets its own report,
because the first one may fail before it has told its peers. Blocking.
"""

from collections.abc import Callable, Mapping

from aeorsync.device.folder.ledger.journal import PathRecords, Receipt


def select_unreported(
    receipts: PathRecords[Receipt], subjects: Mapping[str, str], node: int, cursor: str | None
) -> dict[str, str]:
    """Return the ``subjects``, by path, that must be reported to a node.

    A path is reported unless it has a receipt from this node with the same `Receipt.subject`.

    It is also reported again if ``cursor``, the node's current state, equals the receipt's cursor.
    The node is then in its state before the report, so a restore may have undone the report.
    Nobody was resumed in that state, so a repeat is harmless. None skips this comparison.
    """

    def is_reported(path: str) -> bool:
        receipt = receipts.get(path)
        if receipt is None or receipt.subject != subjects[path] or node not in receipt.nodes:
            return False
        return receipt.cursor != cursor

    return {path: subject for path, subject in subjects.items() if not is_reported(path)}


def add(
    receipts: PathRecords[Receipt], subjects: Mapping[str, str], node: int, cursor: str
) -> None:
    """Record that a node has confirmed a report of some paths."""
    added = {}
    for path, subject in subjects.items():
        earlier = receipts.get(path)
        nodes = earlier.nodes if earlier and earlier.subject == subject else []
        added[path] = Receipt(subject, sorted({*nodes, node}), cursor)
    receipts.update(added)


def merge(receipts: PathRecords[Receipt], copies: Mapping[str, Receipt]) -> None:
    """Add the confirmations of the receipts that another folder has got."""
    merged = {}
    for path, copy in copies.items():
        own = receipts.get(path)
        if own is None or own.subject != copy.subject:
            merged[path] = copy
        elif not set(own.nodes).issuperset(copy.nodes):
            merged[path] = Receipt(own.subject, sorted({*own.nodes, *copy.nodes}), own.cursor)
    receipts.update(merged)


def discard(receipts: PathRecords[Receipt], is_obsolete: Callable[[str], bool]) -> None:
    """Remove the receipts of the paths that a test selects."""
    receipts.remove(list(filter(is_obsolete, receipts.all())))
