"""Brings a backup up to date. Restoring and moving a node use the same steps.

    1. check both databases, and repair the backup's
    2. take a snapshot of the source's database, and refuse a source that must not be copied
    3. read a portion of the backup's old chunks, and drop those with wrong bytes
    4. verify and append the missing chunks; start again if the node has removed one, or has
       replaced its signing key
    5. read the appended chunks back from the disk, and add the missing tree nodes
    6. walk the new trees in the backup; keep the previous head if a current tree has a gap
    7. commit the snapshot, the keys and the `Origin` in one transaction
    8. remove what the source no longer has, unless any step found the source damaged; content
       that it has left to other nodes stays

Before step 7 the backup loses only damaged data, so an interruption leaves the previous backup.
"""

import socket
import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import node_id
from aeorsync.errors import BusyError, CorruptError, DiskFullError, StartupError
from aeorsync.node.storage.backup import checking
from aeorsync.node.storage.backup.checking import ANY_AGE
from aeorsync.node.storage.backup.destination import (
    ORIGIN,
    SECRET_FILES,
    START_OF_PACKS,
    UNFINISHED_SENDERS,
    CheckRound,
    Origin,
    explain_errors,
    is_backup,
    name_damaged_database,
    open_backup,
    refusal,
    require_backup,
)
from aeorsync.node.storage.backup.inspection import OpenedBackup, inspect_backup
from aeorsync.node.storage.backup.peer_states import read_peer_states, write_peer_states
from aeorsync.node.storage.backup.reader import FolderReader, is_corruption, is_node
from aeorsync.node.storage.backup.walking import BackupWalk, list_lost_chunks, may_lack_content
from aeorsync.node.storage.data_folder import DATA_DAMAGED, DATA_UNUSABLE, DataFolder
from aeorsync.node.storage.random_ids import DATABASE_ID
from aeorsync.node.storage.store.base import (
    LOST_CHUNKS,
    PACKS_MISSING_SINCE,
    StoredChunk,
    last_seq_of_epoch,
)
from aeorsync.node.storage.store.disk_space import DiskUsage
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.movable import (
    BACKUP_GUARD,
    MOVED_TO,
    MOVING_FROM,
    MovableStoreState,
    reject_moved_store,
)
from aeorsync.node.storage.store.outgoing import (
    ESTIMATE_CHUNKS,
    compress_cloned,
    estimate_compressed_size,
)
from aeorsync.node.storage.store.tables import END
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.sqlite_uri import sqlite_uri

_MAX_UNREADABLE_IDS: Final = 1000
_ATTEMPTS: Final = 10
# A source that lacks at most this many bytes of the backup's data is never refused as emptier.
_MIN_REFUSED_LOSS: Final = 10_000_000
_MIN_FREE_BYTES: Final = 128 << 10
_MIN_GARBAGE_FRACTION: Final = 0.2  # a pack with less garbage is not worth rewriting


def copy_folder(
    source: Path | OpenedBackup,
    destination: Path,
    progress: Progress = ignore_progress,
    *,
    force: bool = False,
) -> Origin:
    """Copy a data folder or a backup into a marked folder, or raise `StartupError`.

    ``force`` accepts a source that is older or much emptier than the destination.
    """
    if isinstance(source, Path) and is_backup(source):
        with inspect_backup(source) as backup:
            return copy_folder(backup, destination, progress, force=force)
    databases = source if isinstance(source, Path) else source.scratch
    with (
        explain_errors(destination),
        name_damaged_database(databases, "Stop the node and run aeorsync verify"),
        closing(_open_source(source)) as reader,
        closing(_open_destination(destination, progress)) as target,
        closing(sqlite3.connect("")) as peer_states,
    ):
        reject_moved_store(reader)
        # The backup's peer states may be older than its store, but never newer. They are
        # therefore read before the snapshot, and written after the commit.
        has_peer_states = read_peer_states(databases, peer_states)
        previous = _prepare_backup(target, destination)
        origin = _update(reader, target, destination, previous, progress, force=force)
        with name_damaged_database(destination, "Make a backup in a new folder"):
            if has_peer_states:
                write_peer_states(peer_states, destination)
            if origin.has_peer_states != has_peer_states:  # recorded once the file is there
                origin.has_peer_states = has_peer_states
                ORIGIN.write(target, origin)
            if not origin.is_damaged:
                progress("removing old data", 0, 0)
                _remove_old_data(reader, target, origin)
        return origin


def _open_source(source: Path | OpenedBackup) -> FolderReader:
    return FolderReader(source) if isinstance(source, Path) else source.open_reader()


def _open_destination(destination: Path, progress: Progress) -> EmbeddedStore:
    require_backup(destination)
    # SQLite maps a sparse file into memory. If blocks are smaller than memory pages, a full disk
    # then kills the process with SIGBUS.
    if DiskUsage.for_folder(destination).free < _MIN_FREE_BYTES:
        raise DiskFullError("its disk is full")
    return open_backup(destination, progress)


def _prepare_backup(target: EmbeddedStore, destination: Path) -> Origin | None:
    """Repair the backup's database, and return its origin. None means an unfinished first run."""
    text = f"the database in {destination} is damaged. Make a backup in a new folder"
    try:
        checking.repair_database(target, destination)
        previous = ORIGIN.read(target)
    except CorruptError as error:
        raise StartupError(text, DATA_UNUSABLE) from error
    except sqlite3.DatabaseError as error:
        if not is_corruption(error):
            raise
        raise StartupError(text, DATA_UNUSABLE) from error
    # The origin and the head are committed together, so a head without an origin means damage.
    has_committed = target.head().seq != 0
    if previous is None and has_committed:
        raise StartupError(text, DATA_UNUSABLE)
    return previous


def _update(
    reader: FolderReader,
    target: EmbeddedStore,
    destination: Path,
    previous: Origin | None,
    progress: Progress,
    *,
    force: bool,
) -> Origin:
    """Check the source's database, and run steps 2 to 7."""
    is_source_intact = reader.check_database()
    _attach_backup(reader, target, destination, previous)
    now_ms = SystemClock().now_ms()
    is_backup_readable = True
    for _ in range(_ATTEMPTS):
        secrets = _read_secret_files(reader, target)
        snapshot, origin = _take_snapshot(reader)
        origin.is_damaged |= not is_source_intact
        if previous is None:
            origin.check_round = CheckRound(now_ms)  # a first run reads everything back
        else:
            if not force:
                _refuse_older_or_emptier(reader, target, destination, snapshot, origin, previous)
            next_round = checking.check_old_chunks(reader, target, previous, now_ms, progress)
            is_backup_readable = next_round is not None
            origin.check_round = next_round or previous.check_round
        has_all_chunks = _copy_chunks(reader, target, snapshot, origin, progress)
        if not has_all_chunks:
            continue
        # A new key must not be stored with the records from before its rotation.
        are_keys_unchanged = secrets == _read_secret_files(reader, target)
        if are_keys_unchanged:
            break
    else:
        raise BusyError("the node kept removing data that was being copied")

    first_unchecked = START_OF_PACKS if previous is None else previous.checked
    checking.check_new_chunks(reader, target, first_unchecked, progress)
    _copy_nodes(reader, target)
    if previous and _is_already_walked(reader, target, snapshot, previous):
        origin.lacking_files = previous.lacking_files
    else:
        walk = _walk(reader, target, snapshot, origin, progress)
        origin.is_damaged |= not walk.is_complete
        origin.lacking_files = walk.lacking_files
        if previous:
            _refuse_gap(reader, destination, walk)
        if previous and not force:
            _refuse_emptier(reader, target, destination, origin)
    reader.rows("DETACH backup")

    if previous and force:
        previous.spared.clear()  # stop retaining the chunks whose loss the node has forgotten
    for name, secret in secrets.items():
        snapshot.notes[SECRET_FILES.at(name).key] = secret
    _commit(reader, target, snapshot, origin, previous)
    if not is_backup_readable:
        raise _unreadable_backup_error(destination)
    return origin


def _attach_backup(
    reader: FolderReader, target: EmbeddedStore, destination: Path, previous: Origin | None
) -> None:
    """Let the reader compare with the backup, which must be new or belong to the same node."""
    if previous is None:
        MOVING_FROM.write(target, str(reader.folder))
    elif previous.database != DATABASE_ID.read(reader):
        raise refusal(f"{destination} is the backup of another node", "Choose another folder")
    reader.rows("ATTACH ? AS backup", [sqlite_uri(destination / "meta.sqlite3", "ro")])


def _copy_nodes(reader: FolderReader, target: EmbeddedStore) -> None:
    for bodies in reader.column_batches("new_nodes", "body", 500):
        # The source's names may be damaged, so each body is stored under its own hash. If the
        # body is damaged instead, the walk finds the node missing.
        target.put_nodes({node_id(body): body for body in filter(is_node, bodies)})


def _refuse_older_or_emptier(
    reader: FolderReader,
    target: EmbeddedStore,
    destination: Path,
    snapshot: MovableStoreState,
    origin: Origin,
    previous: Origin,
) -> None:
    """Refuse a source that is behind the backup, or that lacks over half of the backup's data."""
    if previous.seq > last_seq_of_epoch(snapshot.epochs, snapshot.head, previous.epoch):
        reason = f"{destination} has changes that this node lacks"
        raise _refusal_to_overwrite(reason, reader, destination)
    # Otherwise the check follows the walk, which finds out what the backup keeps, and whether
    # a file needs the lost chunks.
    if not (may_lack_content(snapshot) or list_lost_chunks(snapshot)):
        _refuse_emptier(reader, target, destination, origin)


def _refuse_emptier(
    reader: FolderReader, target: EmbeddedStore, destination: Path, origin: Origin
) -> None:
    """Refuse a run that would remove over half of the backup's data."""
    limit = max(target.sizes().chunk_bytes / 2, _MIN_REFUSED_LOSS)
    # Nothing is removed from the backup while the source is damaged, so that needs no refusal.
    if reader.obsolete_bytes() > limit and not origin.is_damaged:
        reason = f"this node lacks over half of the data in {destination}"
        raise _refusal_to_overwrite(reason, reader, destination)


def _refusal_to_overwrite(reason: str, reader: FolderReader, destination: Path) -> StartupError:
    command = command_line("backup", "run", destination, "-D", reader.folder, "--force")
    return refusal(reason, f"Restore from it, or overwrite it with {command}")


def _refuse_gap(reader: FolderReader, destination: Path, walk: BackupWalk) -> None:
    """Raise `StartupError` if a current tree has a gap, so that the previous head stays."""
    if walk.has_current_trees:
        return
    if reader.is_backup:
        return  # this is a restore, which recovers whatever is left
    text = (
        f"the database in {reader.folder} is damaged, so {destination} keeps its earlier "
        "state. Stop the node and run aeorsync verify"
    )
    raise StartupError(text, DATA_DAMAGED)


def _unreadable_backup_error(destination: Path) -> StartupError:
    command = command_line("verify", "--repair", "-D", destination)
    text = (
        f"new data was copied, but the disk cannot read some older data in {destination}. "
        f"Check the disk. If the error stays, update the backup again after {command}"
    )
    return StartupError(text, DATA_DAMAGED)


def _is_already_walked(
    reader: FolderReader, target: EmbeddedStore, snapshot: MovableStoreState, previous: Origin
) -> bool:
    """Whether the last run proved the same trees complete, and no data is added or removed."""
    if previous.is_damaged or list_lost_chunks(snapshot):
        return False
    if previous.lacking_files is None:
        return False  # the last run was made by an older version, which did not count them
    old, new = target.head(), snapshot.head
    if (old.root, old.tombstone_root) != (new.root, new.tombstone_root):
        return False
    return not reader.has_differences()


def _walk(
    reader: FolderReader,
    target: EmbeddedStore,
    snapshot: MovableStoreState,
    origin: Origin,
    progress: Progress,
) -> BackupWalk:
    """Walk the new trees. Manifest pieces that are damaged in the backup are copied again."""
    replaced: set[bytes] = set()
    while True:
        walk = BackupWalk(reader, target, snapshot)
        walk.run()
        # Retry each damaged piece once. Skip missing pieces, because copying them has failed.
        damaged = walk.damaged_pieces - target.missing(walk.damaged_pieces) - replaced
        if not damaged:
            return walk
        replaced |= damaged
        start = END.read(target) or START_OF_PACKS
        reader.rows("DELETE FROM new_chunks")
        checking.replace_chunks(reader, target, damaged)
        _copy_chunks(reader, target, snapshot, origin, progress)
        checking.check_new_chunks(reader, target, start, progress)


def _commit(
    reader: FolderReader,
    target: EmbeddedStore,
    snapshot: MovableStoreState,
    origin: Origin,
    previous: Origin | None,
) -> None:
    """Complete ``origin``, and commit it together with the snapshot."""
    notes = snapshot.notes
    # If the purge records have changed, the packs may hold purged content. The flag stays set
    # until `_remove_old_data` has erased that content.
    purges = {name: value for (space, name), value in notes.items() if space == "purges"}
    origin.must_erase = (
        previous is None or previous.must_erase or purges != target.list_records("purges")
    )
    # Retain the chunks that only the backup has because the node has lost them.
    lost = list_lost_chunks(snapshot)
    if previous:
        lost |= previous.spared
    for sizes in reader.chunk_batches("old_chunks"):
        origin.spared |= lost.intersection(sizes)
    origin.has_peer_states = previous is not None and previous.has_peer_states
    origin.checked = END.read(target) or START_OF_PACKS
    notes[ORIGIN.key] = ORIGIN.encoding.encode(origin)
    notes[MOVED_TO.key] = BACKUP_GUARD.encode()
    target.replace_metadata(snapshot)


def _take_snapshot(reader: FolderReader) -> tuple[MovableStoreState, Origin]:
    """Return the source's current state, and the origin that a copy of that state has."""
    now_ms = SystemClock().now_ms()
    snapshot = reader.compare()
    if reader.is_backup:  # a copy of a backup has the same origin
        origin = ORIGIN.encoding.decode(snapshot.notes[ORIGIN.key])
        origin.unreadable_chunks, origin.unreadable_ids = 0, set()
    else:
        current_epoch, _ = snapshot.epochs[-1]
        origin = Origin(
            database=DATABASE_ID.read(reader),
            epoch=current_epoch,
            seq=snapshot.head.seq,
            at_ms=now_ms,
            host=socket.gethostname(),
            path=str(reader.folder.resolve()),
            was_receiving=UNFINISHED_SENDERS.key in snapshot.notes,
        )
    origin.is_damaged |= PACKS_MISSING_SINCE.key in snapshot.notes
    return snapshot, origin


def _copy_chunks(
    reader: FolderReader,
    target: EmbeddedStore,
    snapshot: MovableStoreState,
    origin: Origin,
    progress: Progress,
) -> bool:
    """Copy the missing chunks, and return False if the node has removed any of them meanwhile.

    Chunks that are damaged in the source are skipped, and counted in ``origin``. A restore also
    records them as lost in ``snapshot``, so that the node asks its peers for them.
    """
    ((total,),) = reader.rows("SELECT coalesce(sum(stored), 0) FROM new_chunks")
    if reader.has_clones and total > target.disk_space.available_bytes():
        target.disk_space.require(estimate_compressed_size(total, _sample_new_chunks(reader)))
    else:
        target.disk_space.require(total)
    copied_bytes = 0
    is_complete = True
    for sizes in reader.chunk_batches("new_chunks"):
        chunks = []
        for name in sizes:
            try:
                chunk = reader.read_chunk(name)
            except KeyError:
                is_complete = False
                continue
            if chunk is None:
                origin.is_damaged = True
                origin.unreadable_chunks += 1
                if len(origin.unreadable_ids) < _MAX_UNREADABLE_IDS:
                    origin.unreadable_ids.add(name)
                if reader.is_backup:
                    snapshot.notes[LOST_CHUNKS.at(name.hex()).key] = b""
            else:
                chunks.append(chunk)
        target.put_chunks(compress_cloned(reader, chunks), are_missing=True)
        copied_bytes += sum(sizes.values())
        progress("bytes copied", copied_bytes, total)
    target.flush()
    return is_complete


def _sample_new_chunks(reader: FolderReader) -> Iterator[StoredChunk]:
    for (name,) in reader.rows("SELECT id FROM new_chunks ORDER BY id LIMIT ?", [ESTIMATE_CHUNKS]):
        with suppress(KeyError):  # the node has removed it
            if chunk := reader.read_chunk(name):
                yield chunk


def _read_secret_files(reader: FolderReader, target: EmbeddedStore) -> dict[str, bytes]:
    """Return the key files. A missing or damaged key never replaces the one in the backup."""
    folder = DataFolder(reader.folder)
    secrets = SECRET_FILES.all(target) | SECRET_FILES.all(reader) | reader.secret_files
    if folder.has_key:
        secrets["signing.key"] = folder.read_signing_key().to_file().encode()
    with suppress(FileNotFoundError):
        secrets["node.pem"] = folder.certificate_path.read_bytes()
    return secrets


def _remove_old_data(reader: FolderReader, target: EmbeddedStore, origin: Origin) -> None:
    """Remove what the source no longer has, and compact the packs."""
    for names in reader.column_batches("old_nodes", "name", 10_000):
        target.sweep(names, (), ANY_AGE)
    # Each chunk may add a page to the log, and the disk may be nearly full.
    for ids in reader.obsolete_chunks(1000):
        target.sweep((), ids - origin.spared, ANY_AGE)
    # To erase purged content, every pack with any garbage is rewritten.
    min_garbage = 0 if origin.must_erase else _MIN_GARBAGE_FRACTION
    compaction = target.compact(min_garbage, should_continue=lambda: True)
    if compaction.damaged:
        raise CorruptError("its disk has damaged data, which the next run replaces")
    origin.must_erase = False
    ORIGIN.write(target, origin)
