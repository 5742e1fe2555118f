"""Shows the deletions that the mass-deletion guard holds, for ``aeorsync sync status``."""

import re
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from aeorsync.errors import AeorError
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.folder.plan import holds

_QUOTED_COMMAND_PATTERN: Final = re.compile(r" `(aeorsync .+?)`(?:\.? |\.?\Z)")


def held_deletions_json(record: FolderRecord, stored: StatusRecord) -> list[dict[str, Any]]:
    """Return one JSON object for each side of a folder on which deletions are held."""
    root = Path(stored.local)
    with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
        return [
            {
                "side": hold.side.value,
                "count": hold.count,
                "restore": holds.restore_command(root, hold),
                "release": None if hold.is_restored else holds.release_command(root, hold.side),
            }
            for hold in holds.unreleased_holds(ledger)
        ]
    return []


def put_commands_on_own_lines(message: str) -> str:
    """Return a message of the guard with each command on a line of its own, ready to copy."""
    return _QUOTED_COMMAND_PATTERN.sub(r":\n      \1\n  ", message).rstrip()
