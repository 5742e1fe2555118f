"""Refuses to sync two folders that would copy each other without end.

One folder lies in the other, and so do their paths on one cluster: each pass of one copies what
the other has just copied. It does not matter who started them, or when. These go on:

    paths on the server that lie apart        nothing comes back
    both only send, or both only receive      nothing comes back either
    the outer folder ignores the inner one    so also a disk with a folder of its own
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import Exit
from aeorsync.errors import AeorError, StartupError
from aeorsync.folder.disk import identity
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.ledger.registry import FolderRecord, FolderRegistry, Note
from aeorsync.folder.scan.ignore import Ignore
from aeorsync.folder.scan.selection import Selection
from aeorsync.runtime.disk import mounts
from aeorsync.runtime.redact import redact


def refuse_overlaps(
    registry: FolderRegistry, folder: SyncFolder, place: FolderRecord, note: Note
) -> None:
    """Refuse a folder that overlaps with one that is or was synced. Blocking."""
    here = mounts.place_on_disk(note.local)
    for record, other in registry.all() if here else ():
        if record.folder == place.folder or not _meet_on_server(note, other):
            continue
        there = mounts.place_on_disk(other.local)
        if here is None or there is None or here[0] != there[0]:
            continue
        if not (record.is_running or identity.is_there(record.ledger, Path(other.local))):
            continue
        if (here[1], note.path) == (there[1], other.path):
            continue  # the same pair under another name: only one process at a time keeps it
        inner, outer = PurePosixPath(there[1]), PurePosixPath(here[1])
        if inner.is_relative_to(outer):
            is_apart = _ignores(folder, place, str(inner.relative_to(outer)))
        elif outer.is_relative_to(inner):
            is_apart = _knows_nothing_of(record, other, str(outer.relative_to(inner)))
        else:
            continue
        if not is_apart:
            raise StartupError(_text(note, other), Exit.CONFIG)


def _meet_on_server(one: Note, other: Note) -> bool:
    """Whether what one of two folders sends may come to the other."""
    if one.cluster and other.cluster:
        is_same = one.cluster == other.cluster
    else:
        is_same = other.is_at(one.url)
    paths = PurePosixPath(one.path), PurePosixPath(other.path)
    is_inside = paths[0].is_relative_to(paths[1]) or paths[1].is_relative_to(paths[0])
    is_one_way = one.direction == other.direction != "both"
    return is_same and is_inside and not is_one_way


def _ignores(folder: SyncFolder, place: FolderRecord, inner: str) -> bool:
    """Whether a folder in the one to sync takes no part in it."""
    if inner == ".":
        return False
    apart = dict[str, str]()
    if place.ledger.exists():
        with suppress(AeorError), Ledger(place.ledger) as ledger:
            apart = ledger.journal.places.all()
    rules = Ignore.parse(folder.include, folder.exclude).without(apart)
    with SafeRoot(folder.local, "0" * 8) as root:
        return not Selection(root, rules).enters(inner)


def _knows_nothing_of(record: FolderRecord, note: Note, inner: str) -> bool:
    """Whether a folder in one that was synced before takes no part in that."""
    if inner == "." or not note.last_pass:
        return False
    with suppress(AeorError), Ledger(record.ledger) as ledger:
        return ledger.agreed(inner) is None and next(_below(ledger, inner), None) is None
    return False


def _below(ledger: Ledger, folder: str) -> Iterator[str]:
    return (path for path, _ in ledger.below(folder))


def _text(one: Note, other: Note) -> str:
    return redact(
        f"{one.local} and {other.local} lie in each other, and so do {one.path} and {other.path}"
        " on the server, so each would copy the other without end. Nothing was changed. Give them"
        " paths there that lie apart, or ignore the inner folder in the outer one. If"
        f" {other.local} is not synced any more: aeorsync sync forget {other.local}"
    )
