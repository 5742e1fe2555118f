"""Hands the synced states of a moved item to the sibling that has it now.

With them, that folder tells unsent edits and deletions from those of others, as after a rename. It
also withholds what the old folder left out, because the item's shares have come with it.

The old folder forgets the item. If the user moves it back, it is then new there, and not a synced
item that the server has deleted.

Only its own process may write a ledger, so all this waits in a file beside each ledger:

    step                                          after a crash here
    ----                                          ------------------
    1. either folder writes both files            the move is found again
    2. it sends the move                          each folder still has its file
    3. the new folder adopts the `Arrival`,       the ledger shows that this was done, so the
       and the old one forgets the `Departure`    record is dropped
    4. each removes the record from its file

A record whose move was not made stays only while the disk still shows that move.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids, names
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import ARRIVAL_SUFFIX, DEPARTURE_SUFFIX, FolderRecord
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.plan.withheld import withheld_predicate
from aeorsync.device.folder.scan.ignore import PathFilter
from aeorsync.device.folder.siblings.between_folders import SiblingMove
from aeorsync.device.folder.siblings.synced_folder import DiskId, SyncedFolder
from aeorsync.errors import AeorError, CorruptError
from aeorsync.runtime import blocking, durable, state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files
from aeorsync.wire.sync import ClientVersion

_NAME_BYTES: Final = 12
"""How much of the hash of its content is in the name of a file with records."""
_ITEM_ITSELF: Final = ""
"""The key in `Arrival.states` of the moved item, as opposed to its contents."""


class Arrival(msgspec.Struct, frozen=True):
    """An item that has come from a sibling.

    Attributes:
        origin: Its old path on the server.
        created: Its identity there.
        path: Its path in this folder.
        states: The synced states of the item and its contents. Each key is the suffix that follows
            the item's path, such as ``/notes/a.txt``.
        unsent: The outermost paths in it that only the old folder ignored or withheld.
    """

    origin: str
    created: int
    path: str
    states: dict[str, SyncedState]
    unsent: list[str]


class Departure(msgspec.Struct, frozen=True):
    """An item that has left for a sibling.

    Attributes:
        path: Its old path in this folder.
        created: Its identity at that path on the server.
        disk_id: Its ID on the disk.
    """

    path: str
    created: int
    disk_id: DiskId


def write_moves(source: Ledger, target: Ledger, moves: Sequence[SiblingMove]) -> None:
    """Store the moves from one folder to another durably. Blocking."""
    arrivals = []
    for move in moves:
        contents = move.source.ledger.synced_below(move.old_path)
        states = {path.removeprefix(move.old_path): synced for path, synced in contents}
        states[_ITEM_ITSELF] = move.synced
        origin = move.source.scope.absolute(move.old_path)
        unsent = list(_find_left_out(move, states)) if move.synced.is_folder else []
        arrivals.append(Arrival(origin, move.created, move.new_path, states, unsent))
    departures = [
        Departure(move.old_path, move.created, DiskId.of_synced(move.synced)) for move in moves
    ]
    _write_records(target.path.parent, ARRIVAL_SUFFIX, arrivals)
    _write_records(source.path.parent, DEPARTURE_SUFFIX, departures)


def _write_records[Record: (Arrival, Departure)](
    directory: Path, suffix: str, records: Sequence[Record]
) -> None:
    data = msgspec.msgpack.encode(records)
    name = content_hash(data)[:_NAME_BYTES].hex() + suffix
    durable.write_atomically(directory / name, data)


def _read_records[Record: (Arrival, Departure)](
    ledger: Ledger, suffix: str, kind: type[list[Record]]
) -> dict[Path, list[Record]]:
    """Return the records beside a ledger, by file.

    Raises `CorruptError` for a damaged file. Without its records, the pass could upload files that
    must be withheld, or delete an item that was moved back.
    """
    stored: dict[Path, list[Record]] = {}
    for path in FolderRecord(ledger.path.parent).handover_files(suffix):
        try:
            records = state_files.read(path, lambda data: msgspec.msgpack.decode(data, type=kind))
        except StateFileError as error:
            if error.os_error:  # the pass is retried, as after any error of the disk
                raise error.os_error from None
            raise CorruptError(
                f"{error.message}. It records a move between two synced folders. This folder "
                "waits, and its files are unchanged. Check that what you moved has no files that "
                "must stay on this computer, and then delete the damaged file"
            ) from error
        if records is not None:
            stored[path] = records
    return stored


def keep_only[Record: (Arrival, Departure)](
    file: Path, stored: Sequence[Record], kept: Sequence[Record]
) -> None:
    """Reduce the records that are ``stored`` in a file to the ``kept`` ones. Blocking."""
    if kept and len(kept) == len(stored):
        return
    if kept:  # a file is named after its content, so this writes another one
        _write_records(file.parent, file.suffix, kept)
    files.remove(file)


def _find_left_out(move: SiblingMove, states: Container[str]) -> Iterator[str]:
    """Yield the outermost entries of a moved directory that only its new folder would upload."""
    is_withheld = withheld_predicate(move.source.ledger)
    hidden = move.source.ledger.journal.hidden.all()  # rule *lost access stays local*
    waiting = [move.new_path]
    while waiting:
        directory = waiting.pop()
        try:
            entries = move.target.list_untracked(directory, limit=None)
        except AeorError, OSError:
            yield directory  # it may contain anything
            continue
        for path, entry in entries.items():
            if not names.is_utf8(path):
                continue  # it is not uploaded, and the ledger cannot store its path
            suffix = path.removeprefix(move.new_path)
            old_path = move.old_path + suffix
            is_left_out = suffix not in states and (
                old_path in hidden
                or is_withheld(old_path, entry.is_folder)
                or not move.source.selection.includes(old_path, is_folder=entry.is_folder)
            )
            if is_left_out:
                yield path
            elif entry.is_folder:
                waiting.append(path)


def forget_departures(folder: SyncedFolder, now_ns: int) -> set[str]:
    """Forget the departed items that the server no longer has here. Return their paths. Blocking.

    Call it after each reading of the remote changes. A departure is written before its move is
    sent, so any reading may be the first to show the move.
    """
    ledger = folder.ledger
    forgotten: set[str] = set()
    for file, departures in _read_records(ledger, DEPARTURE_SUFFIX, list[Departure]).items():
        identities = ledger.items.at(departure.path for departure in departures)
        waiting = []
        with ledger.transaction():
            for departure in departures:
                created, reported = identities[departure.path]
                if created != departure.created:  # the ledger has already forgotten the item
                    continue
                if reported != created:  # the server no longer has it at this path
                    _forget_item(ledger, departure.path, now_ns)
                    forgotten.add(departure.path)
                    if reported is not None:  # what is there now must not be missed
                        ledger.journal.request_listing()
                elif _is_still_missing(folder, departure):
                    waiting.append(departure)
        keep_only(file, departures, waiting)
    return forgotten


def _is_still_missing(folder: SyncedFolder, departure: Departure) -> bool:
    """Whether the entry has not come back, and no other file has been synced in its place."""
    synced = folder.ledger.synced_state(departure.path)
    if synced and not synced.is_folder and DiskId.of_synced(synced) != departure.disk_id:
        return False
    return not folder.has_entry(departure.path, departure.disk_id)


def _forget_item(ledger: Ledger, path: str, now_ns: int) -> None:
    states = dict(ledger.synced_below(path)) | ledger.synced_states([path])
    ledger.forget_below(path)
    ledger.items.adopt([path, *states])
    # Without these, a fresh start would take files that were moved back for leftovers.
    ledger.journal.tombstones.add(list(states.items()), now_ns)


def read_arrivals(ledger: Ledger) -> dict[Path, list[Arrival]]:
    """Return the stored arrivals of a folder, by file. Blocking."""
    return _read_records(ledger, ARRIVAL_SUFFIX, list[Arrival])


def receive_arrivals(folder: SyncedFolder, arrivals: Iterable[Arrival]) -> list[Arrival]:
    """Return the arrivals that are on the disk and not synced yet. Blocking.

    What their old folder left out is withheld at once, since it may send the move at any time.
    """
    present = [
        arrival
        for arrival in arrivals
        if folder.has_entry(arrival.path, DiskId.of_synced(arrival.states[_ITEM_ITSELF]))
    ]
    unsent = [path for arrival in present for path in arrival.unsent]
    withheld_paths.add_left_behind(folder.ledger, unsent)
    return [arrival for arrival in present if folder.ledger.synced_state(arrival.path) is None]


async def adopt_arrivals(
    context: PassContext, selection: PathFilter, arrivals: Sequence[Arrival]
) -> None:
    """Record the states of items that the server has moved, and has reported at their paths."""
    states: dict[str, SyncedState] = {}
    origins: dict[str, str] = {}
    for arrival in arrivals:
        for suffix, synced in arrival.states.items():
            states[arrival.path + suffix] = synced
            origins[arrival.path + suffix] = arrival.origin + suffix
    versions = {
        origins[path]: ClientVersion(synced.version, synced.base)
        for path, synced in states.items()
        if synced.version and synced.base
    }
    # The move makes each version at the old path a past one. Any other version was lost by the
    # server, so its file stays unsynced and is uploaded.
    superseded, hidden = set[str](), set[str]()
    if versions:
        status = await context.server.version_status(versions)
        superseded, hidden = set(status.past), set(status.hidden)
    # The user may have lost access to some files since the old folder's last pass.
    lost = [path for path in states if origins[path] in hidden]
    await blocking.run(withheld_paths.add_left_behind, context.ledger, lost)
    trusted = {
        path: synced
        for path, synced in states.items()
        if synced.is_folder or origins[path] in superseded
    }
    await blocking.run(_record_states, context, selection, trusted)


def _record_states(
    context: PassContext, selection: PathFilter, states: Mapping[str, SyncedState]
) -> None:
    """Record the states, each file with the version that its content has at the new path."""
    ledger = context.ledger
    prefix = directory_ids.read_prefix(context.root)
    identities = ledger.items.at(states)
    adopted: dict[str, SyncedState] = {}
    deleted: list[str] = []
    for path in sorted(states.keys() - ledger.synced_states(states).keys()):
        synced, on_server = states[path], ledger.pending_state(path)
        if not selection.includes(path, is_folder=synced.is_folder):
            continue
        if on_server is None:
            if identities[path].reported is not None:
                continue  # the server has an item here, but its state is not known
            deleted.append(path)
        if synced.is_folder:  # its ``mtime_ns`` holds its ID, which depends on the synced folder
            directory_id = directory_ids.with_prefix(synced.mtime_ns, prefix)
            adopted[path] = replace(synced, mtime_ns=directory_id)
        elif on_server and (on_server.kind, on_server.content) == (synced.kind, synced.content):
            adopted[path] = replace(synced, base=on_server.base, version=on_server.version)
        else:  # without a version, so that the plan applies the remote change
            adopted[path] = replace(synced, base="", version="")
    with context.recording():
        ledger.record_synced(adopted.items())
        ledger.add_pending(dict.fromkeys(deleted, b""))
