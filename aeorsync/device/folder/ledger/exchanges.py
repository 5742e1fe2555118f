"""The ledger's records of items that are exchanging their names (`folder.moves.exchanges`)."""

from typing import Final, NamedTuple

from aeorsync.device.folder.ledger.journal import Journal, PathRecords, json_codec


class PlannedRename(NamedTuple):
    """A rename to send. ``after`` is the old path of the rename that vacates its target."""

    source: str
    created: int
    target: str
    after: str | None


_CODEC: Final = json_codec(list[PlannedRename])


def unfinished_exchanges(journal: Journal) -> PathRecords[list[PlannedRename]]:
    """Return the renames of each exchange, by the temporary name that it uses on the server."""
    return PathRecords(journal.record_cache, "exchange", _CODEC)
