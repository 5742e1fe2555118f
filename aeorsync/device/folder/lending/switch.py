"""Turns lending on for a synced folder. Blocking.

The switch is the file ``lending`` in the folder's record, so it can be set before there is a
ledger, and survives the loss of one. It holds a random *request ID*. A client that finds an ID
other than the one in its ledger lends the whole folder (`ledger.unlent`).
"""

from typing import Final

from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.ledger.unlent import UnlentContents
from aeorsync.runtime import durable, randomness
from aeorsync.system import files

_FILE: Final = "lending"
_REQUEST_ID_BYTES: Final = 8


def request_lending(record: FolderRecord) -> None:
    """Turn lending on, and have all files lent again. A watching client begins within seconds."""
    record.create_directory()
    durable.write_atomically(
        record.folder / _FILE, randomness.token_hex(_REQUEST_ID_BYTES).encode()
    )
    if record.has_ledger:
        with Ledger(record.ledger) as ledger:
            ledger.journal.needs_rescan = True


def read_request_id(record: FolderRecord) -> str | None:
    """Return the ID of the last `request_lending`, or None if lending is off."""
    try:
        with files.open_reader(record.folder / _FILE) as file:
            return file.read().decode(errors="replace")
    except FileNotFoundError:
        return None


def is_lending(record: FolderRecord) -> bool:
    """Whether lending was turned on."""
    return read_request_id(record) is not None


def has_lent_all(record: FolderRecord) -> bool:
    """Whether the node was offered every synced file since the last `request_lending`."""
    request_id = read_request_id(record)
    if request_id is None or not record.has_ledger:
        return False
    with Ledger(record.ledger, read_only=True) as ledger:
        is_current = ledger.journal.lending_request == request_id
        return is_current and UnlentContents(ledger).is_empty()
