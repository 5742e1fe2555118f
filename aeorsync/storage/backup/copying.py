"""Brings a backup up to date. Restoring and moving a node use the same steps.

    1. take a snapshot of the source's database, and refuse a source that must not be copied
    2. verify and append the missing chunks; start again if the node has removed one, or has
       replaced its signing key
    3. read the appended chunks back from the disk
    4. verify and add the missing tree nodes
    5. commit the snapshot, the keys and the `Origin` in one transaction
    6. remove what the source no longer has, unless the source is damaged

Before step 5 the backup only gains data, so an interruption leaves the previous backup whole.
"""

import socket
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import node_id
from aeorsync.errors import BusyError, CorruptError
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.sqlite_uri import sqlite_uri
from aeorsync.runtime.system import files
from aeorsync.storage.backup.destination import (
    ORIGIN,
    SECRET_FILES,
    Origin,
    explain_errors,
    open_backup,
    refusal,
)
from aeorsync.storage.backup.reader import FolderReader, connect_read_only
from aeorsync.storage.data_folder import DataFolder
from aeorsync.storage.random_ids import DATABASE_ID
from aeorsync.storage.store.base import LOST_CHUNKS, PACKS_MISSING_SINCE, last_seq_of_epoch
from aeorsync.storage.store.compression import is_intact
from aeorsync.storage.store.embedded import EmbeddedStore
from aeorsync.storage.store.movable import (
    BACKUP_GUARD,
    MOVED_TO,
    MOVING_FROM,
    MovableStoreState,
    reject_moved_store,
)
from aeorsync.storage.store.tables import END

_ATTEMPTS: Final = 10
_ANY_AGE: Final = 1 << 62
_MIN_REFUSED_LOSS: Final = 10_000_000
_PEER_STATES: Final = "foreign.sqlite3"


def copy_folder(
    source: Path, destination: Path, progress: Progress = ignore_progress, *, force: bool = False
) -> Origin:
    """Copy a data folder or a backup into a marked folder, or raise `StartupError`.

    ``force`` accepts a source that is older or much emptier than the destination.
    """
    with (
        explain_errors(destination),
        closing(FolderReader(source)) as reader,
        closing(open_backup(destination)) as target,
        closing(sqlite3.connect("")) as peer_states,
    ):
        reject_moved_store(reader)
        # Peer states may be older than the store but never newer: read first, written last.
        if has_peer_states := (source / _PEER_STATES).exists():
            with closing(connect_read_only(source / _PEER_STATES)) as original:
                original.backup(peer_states)
        origin = _update(reader, target, destination, progress, force=force)
        if has_peer_states:
            with closing(sqlite3.connect(destination / _PEER_STATES)) as copy:
                peer_states.backup(copy)
        if not origin.is_damaged:
            progress("removing old data", 0, 0)
            _remove_old_data(reader, target, origin)
        return origin


def _update(
    reader: FolderReader,
    target: EmbeddedStore,
    destination: Path,
    progress: Progress,
    *,
    force: bool,
) -> Origin:
    """Run steps 1 to 5."""
    previous = ORIGIN.read(target)
    if previous is None:
        MOVING_FROM.write(target, str(reader.folder))
    elif previous.database != DATABASE_ID.read(reader):
        raise refusal(f"{destination} is the backup of another node", "Choose another folder")
    reader.rows("ATTACH ? AS backup", [sqlite_uri(destination / "meta.sqlite3", "ro")])
    for _ in range(_ATTEMPTS):
        secrets = _read_secret_files(reader, target)
        snapshot, origin = _take_snapshot(reader)
        if previous and not force:
            command = command_line("backup", "run", destination, "-D", reader.folder, "--force")
            advice = f"Restore from it, or overwrite it with {command}"
            if previous.seq > last_seq_of_epoch(snapshot.epochs, snapshot.head, previous.epoch):
                raise refusal(f"{destination} has changes that this node lacks", advice)
            ((loss,),) = reader.rows("SELECT total(stored) FROM old_chunks")
            limit = max(target.sizes().chunk_bytes / 2, _MIN_REFUSED_LOSS)
            if loss > limit and not origin.is_damaged:
                raise refusal(f"this node lacks over half of the data in {destination}", advice)
        is_complete = _copy_chunks(reader, target, origin, progress)
        # A new key must not be stored with the records from before its rotation.
        if is_complete and secrets == _read_secret_files(reader, target):
            break
    else:
        raise BusyError("the node kept removing data that was being copied")
    _read_back(reader, target, destination, previous.checked if previous else (0, 0), progress)
    for nodes in reader.batches("name, body FROM new_nodes", 500):
        if any(node_id(body) != name for name, body in nodes.items()):
            raise CorruptError(f"the database in {reader.folder} is damaged")
        target.put_nodes(nodes)
    if previous and force:
        previous.spared.clear()
    for name, content in secrets.items():
        snapshot.notes[SECRET_FILES.space, name] = content
    _commit(reader, target, snapshot, origin, previous)
    return origin


def _commit(
    reader: FolderReader,
    target: EmbeddedStore,
    snapshot: MovableStoreState,
    origin: Origin,
    previous: Origin | None,
) -> None:
    notes = snapshot.notes
    purges = {name: value for (space, name), value in notes.items() if space == "purges"}
    origin.must_erase = (
        not previous or previous.must_erase or purges != target.list_records("purges")
    )
    lost = {bytes.fromhex(name) for space, name in notes if space == LOST_CHUNKS.space}
    if previous:
        lost |= previous.spared
    for names in reader.batches("id, NULL FROM old_chunks"):
        origin.spared |= lost.intersection(names)
    origin.checked = END.read(target) or (0, 0)
    notes[ORIGIN.key] = ORIGIN.encoding.encode(origin)
    notes[MOVED_TO.key] = BACKUP_GUARD.encode()
    target.replace_metadata(snapshot)


def _take_snapshot(reader: FolderReader) -> tuple[MovableStoreState, Origin]:
    now_ms = SystemClock().now_ms()
    snapshot = reader.compare()
    if DataFolder(reader.folder).is_backup:
        origin = ORIGIN.encoding.decode(snapshot.notes[ORIGIN.key])
    else:
        origin = Origin(
            DATABASE_ID.read(reader),
            snapshot.epochs[-1][0],
            snapshot.head.seq,
            now_ms,
            socket.gethostname(),
            str(reader.folder.resolve()),
        )
    origin.is_damaged |= any(
        key == PACKS_MISSING_SINCE.key or key[0] == LOST_CHUNKS.space for key in snapshot.notes
    )
    return snapshot, origin


def _copy_chunks(
    reader: FolderReader, target: EmbeddedStore, origin: Origin, progress: Progress
) -> bool:
    """Copy the missing chunks, and return whether the source still had all of them."""
    ((total,),) = reader.rows("SELECT coalesce(sum(stored), 0) FROM new_chunks")
    target.disk_space.require(total)
    done, is_complete = 0, True
    for sizes in reader.batches("id, stored FROM new_chunks"):
        chunks = []
        for name in sizes:
            try:
                if chunk := reader.read_chunk(name):
                    chunks.append(chunk)
                else:
                    origin.is_damaged = True
            except KeyError:
                is_complete = False
        target.put_chunks(chunks, are_missing=True)
        done += sum(sizes.values())
        progress("bytes copied", done, total)
    target.flush()
    return is_complete


def _read_back(
    reader: FolderReader,
    target: EmbeddedStore,
    destination: Path,
    start: tuple[int, int],
    progress: Progress,
) -> None:
    """Verify the chunks from ``start`` on. Bad ones leave the index, to be copied again."""
    for pack in destination.glob("packs/*.pack"):
        with files.open_reader(pack) as file:
            files.drop_cache(file.fileno())
    reader.rows(
        "CREATE TEMP TABLE unchecked AS SELECT id, stored FROM backup.chunks"
        " WHERE (pack, at) >= (?, ?) ORDER BY pack, at",
        start,
    )
    done, is_whole = 0, True
    for sizes in reader.batches("id, stored FROM unchecked"):
        intact = {chunk.id for chunk in target.peek(list(sizes)) if is_intact(chunk)}
        if damaged := sizes.keys() - intact:
            target.sweep((), damaged, _ANY_AGE)
            is_whole = False
        done += sum(sizes.values())
        progress("bytes checked", done, 0)
    reader.rows("DETACH backup")
    if not is_whole:
        raise CorruptError("its disk did not return the data that was written")


def _read_secret_files(reader: FolderReader, target: EmbeddedStore) -> dict[str, bytes]:
    """Return the key files. A missing or damaged key never replaces the one in the backup."""
    folder = DataFolder(reader.folder)
    secrets = SECRET_FILES.all(target) | SECRET_FILES.all(reader)
    if folder.has_key:
        secrets["signing.key"] = folder.read_signing_key().to_file().encode()
    with suppress(FileNotFoundError):
        secrets["node.pem"] = folder.certificate_path.read_bytes()
    return secrets


def _remove_old_data(reader: FolderReader, target: EmbeddedStore, origin: Origin) -> None:
    for names in reader.batches("name, NULL FROM old_nodes", 10_000):
        target.sweep(names, (), _ANY_AGE)
    for names in reader.batches("id, NULL FROM old_chunks", 10_000):
        target.sweep((), names.keys() - origin.spared, _ANY_AGE)
    if target.compact(0 if origin.must_erase else 0.2, lambda: True).damaged:
        raise CorruptError("its disk has damaged data, which the next run replaces")
    origin.must_erase = False
    ORIGIN.write(target, origin)
