"""The ledger's records of downloads that are being renamed into place (`download.install_log`)."""

from typing import Final

import msgspec

from aeorsync.device.folder.ledger.journal import Journal, PathRecords, json_codec


class Installs(msgspec.Struct, frozen=True, array_like=True):
    """A batch of downloads.

    Attributes:
        entries: The path of each, the path that it is renamed from, and its version ID.
        boot_id: The only boot during which the record counts, or None if it always does.
    """

    entries: list[tuple[str, str, str]]
    boot_id: str | None


_CODEC: Final = json_codec(Installs)


def unrecorded_installs(journal: Journal) -> PathRecords[Installs]:
    """Return the batches that are not recorded as synced yet, by their first paths."""
    return PathRecords(journal.record_cache, "installing", _CODEC)
