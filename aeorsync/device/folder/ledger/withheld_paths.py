"""The only writer of `Journal.withheld`, and of the records of its causes. Blocking.

A record covers everything at and below its path that has no synced state. It has these causes:

    cause                                              found by                is `left_behind`
    -----                                              --------                ----------------
    the path was ignored, and its rule has gone        `plan.withheld`         no
    its place on the server may have other readers     `plan.unsent`           yes
    a new home came with it in "Shared with me"        `plan.found_in_shares`  yes
    the folder that it came from did not upload it     `siblings.handover`        yes

The first cause stays, even if another one applies later.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from aeorsync.device.folder.ledger.ledger import Ledger

_UNKNOWN_PARENT_ID: Final = 0


def add_once_ignored(ledger: Ledger, parent_ids: Mapping[str, int]) -> None:
    """Withhold paths that used to be ignored.

    ``parent_ids`` has the ID of each path's directory, by which its record follows a local rename.
    """
    ledger.journal.withheld.update(parent_ids)


def add_missing(ledger: Ledger, paths: Iterable[str]) -> set[str]:
    """Withhold paths durably, and return those that were not withheld before."""
    records = ledger.journal.withheld
    added = {path for path in paths if path not in records}
    records.update(dict.fromkeys(added, _UNKNOWN_PARENT_ID))
    return added


def add_found(ledger: Ledger, paths: Collection[str]) -> None:
    """Withhold paths that a new home already had in "Shared with me" (`plan.found_in_shares`)."""
    with ledger.transaction():
        add_left_behind(ledger, paths)
        ledger.journal.found_in_shares.update(dict.fromkeys(paths, True))


def add_left_behind(ledger: Ledger, paths: Iterable[str]) -> None:
    """Withhold paths whose place on the server may have other readers now."""
    with ledger.transaction():
        added = add_missing(ledger, paths)
        ledger.journal.left_behind.update(dict.fromkeys(added, True))


def remove(ledger: Ledger, paths: Iterable[str]) -> None:
    """Stop withholding paths."""
    ended = list(paths)
    ledger.journal.withheld.remove(ended)
    ledger.journal.left_behind.remove(ended)
    ledger.journal.found_in_shares.remove(ended)


def find_once_ignored(ledger: Ledger) -> set[str]:
    """Return the paths that are withheld because they used to be ignored."""
    return ledger.journal.withheld.all().keys() - ledger.journal.left_behind.all()
