"""The only writer of `Journal.withheld`, and of the records of its causes. Blocking.

A record covers everything at and below its path that has no synced state. It has these causes:

    cause                                              found by                is `left_behind`
    -----                                              --------                ----------------
    the path was ignored, and its rule has gone        `plan.withheld`         no
    its place on the server may have other readers     `plan.unsent`           yes
    a new home came with it in "Shared with me"        `plan.found_in_shares`  yes
    the folder that it came from did not upload it     `siblings.handover`     yes
    it may have been deleted on the server             `guard.leftovers`       no

The first cause stays, even if another one applies later. Only a leftover can still become
`left_behind`, because one answer uploads all other leftovers.

`Journal.leftovers` lists each entry of the last kind, so that the user can delete exactly these.
A listed entry that is not withheld yet is a *suspect*: the ledger knew that the server had deleted
it, but has dropped its synced state. The fresh start that follows decides about it.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from typing import Any, Final

from aeorsync.device.folder.ledger.journal import Leftover, PathRecords
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint

_UNKNOWN_PARENT_ID: Final = 0


def set_parent_ids(ledger: Ledger, parent_ids: Mapping[str, int]) -> None:
    """Store the IDs of the directories of withheld paths, by which these follow a local rename."""
    ledger.journal.withheld.update({path: id_ for path, id_ in parent_ids.items() if id_})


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
    journal, paths = ledger.journal, set(paths)
    with ledger.transaction():
        added = add_missing(ledger, paths)
        added.update(path for path in paths - added if path in journal.leftovers)
        journal.left_behind.update(dict.fromkeys(added, True))


def follow_directory(ledger: Ledger, old: str, new: str) -> None:
    """Withhold the new path of a directory for the causes for which its old path is withheld.

    If the cause is its place, moving it to another directory is the user's answer. The old records
    stay, since another directory may have taken the name.
    """
    journal = ledger.journal
    causes = [path for path in local.path_and_ancestors(old) if path in journal.withheld]
    if local.parent(old) != local.parent(new):
        causes = [path for path in causes if path not in journal.left_behind]
    if not causes:
        return
    with ledger.transaction():
        for records in _record_kinds(ledger):
            records.update(
                _moved_records(records, {old: new}) | {new: records.get(max(causes, key=len))}
            )
        journal.withheld.update({new: _UNKNOWN_PARENT_ID})


def follow_parents(ledger: Ledger, new_paths: Mapping[str, str]) -> None:
    """Withhold the new paths of withheld entries whose directories have moved, for their causes.

    The old records stay, since another directory may have taken the name.
    """
    with ledger.transaction():
        for records in _record_kinds(ledger):
            records.update(_moved_records(records, new_paths))
        ledger.journal.withheld.update(dict.fromkeys(new_paths, _UNKNOWN_PARENT_ID))


def _record_kinds(ledger: Ledger) -> tuple[PathRecords[Any], ...]:
    journal = ledger.journal
    return journal.withheld, journal.left_behind, journal.found_in_shares, journal.leftovers


def _moved_records[T](records: PathRecords[T], new_paths: Mapping[str, str]) -> dict[str, T]:
    """Return the records at and below some paths, keyed by their new paths."""
    return {
        new_paths[old] + path.removeprefix(old): value
        for path, value in records.all().items()
        for old in local.path_and_ancestors(path)
        if old in new_paths
    }


def add_suspects(
    ledger: Ledger, fingerprints: Mapping[str, Fingerprint], restorable: Container[str] = ()
) -> None:
    """Drop the synced state of entries that the server has deleted, and list them."""
    with ledger.transaction():
        ledger.forget(fingerprints)
        ledger.journal.leftovers.update(
            {
                path: Leftover(
                    one.size, one.mtime_ns, one.ctime_ns, one.is_folder or path in restorable
                )
                for path, one in fingerprints.items()
            }
        )


def find_suspects(ledger: Ledger) -> set[str]:
    """Return the listed entries that are not withheld."""
    withheld = ledger.journal.withheld.all().keys()
    return {path for path in ledger.journal.leftovers.all() if not local.is_within(path, withheld)}


def add_leftovers(
    ledger: Ledger, fingerprints: Mapping[str, Fingerprint], restorable: Container[str] = ()
) -> None:
    """Withhold entries that may have been deleted on the server, and drop the other suspects."""
    with ledger.transaction():
        add_suspects(ledger, fingerprints, restorable)
        outermost = (path for path in fingerprints if local.parent(path) not in fingerprints)
        add_missing(ledger, outermost)
        ledger.journal.leftovers.remove(find_suspects(ledger))


def find_leftovers(ledger: Ledger) -> list[str]:
    """Return the outermost paths that are withheld and may have been deleted."""
    listed = ledger.journal.leftovers.all().keys() - find_suspects(ledger)
    return sorted(path for path in listed if local.parent(path) not in listed)


def find_plain_leftovers(ledger: Ledger) -> list[str]:
    """Return the paths that are withheld only because they may have been deleted."""
    journal = ledger.journal
    exposed = journal.left_behind.all().keys() | journal.found_in_shares.all().keys()
    return [path for path in journal.withheld.all().keys() - exposed if path in journal.leftovers]


def remove(ledger: Ledger, paths: Iterable[str]) -> None:
    """Stop withholding paths."""
    journal, ended = ledger.journal, set(paths)
    if not ended:
        return
    with ledger.transaction():
        journal.withheld.remove(ended)
        journal.left_behind.remove(ended)
        journal.found_in_shares.remove(ended)
        inside = (path for path in find_suspects(ledger) if local.is_within(path, ended))
        journal.leftovers.remove(ended.union(inside))


def find_once_ignored(ledger: Ledger) -> set[str]:
    """Return the paths that are withheld because they used to be ignored."""
    journal = ledger.journal
    return (
        journal.withheld.all().keys() - journal.left_behind.all() - journal.leftovers.all().keys()
    )
