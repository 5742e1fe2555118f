"""Moves a node to another folder, in the steps that `operations.copies` describes.

The node may run during `begin_move`, and must be stopped for `finish_move`.
"""

from contextlib import ExitStack, suppress
from pathlib import Path

from aeorsync.config.settings import Exit
from aeorsync.errors import CorruptError, StartupError
from aeorsync.node.operations.copies import (
    copy_node,
    lock_stopped,
)
from aeorsync.node.operations.data_link import (
    make_default,
    reject_whole_disk,
    set_aside,
)
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage import rotation_files
from aeorsync.node.storage.backup.activation import (
    activate,
    is_retired_for,
    prepare_target,
    retire,
)
from aeorsync.node.storage.backup.destination import refusal
from aeorsync.node.storage.backup.disks import DiskRisk, find_disk_risk
from aeorsync.node.storage.backup.state import STATE_FILE, read_state
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.store.lock import FolderLock, LockedError
from aeorsync.runtime import presence
from aeorsync.runtime.durable import write_atomically


def begin_move(old: Path, new: Path, reporter: Reporter) -> None:
    """Prepare the target of a move. If the node is running, copy its data before it is stopped."""
    if is_retired_for(old, new):  # by an earlier move, which is now resumed
        return
    _check_move(old, new, reporter)
    if _is_abandoned(new, old):  # the node moves back
        set_aside(new, reporter)
    is_private = prepare_target(old, new)
    if not is_private:
        reporter.warn(f"other users can read your files and signing key in {new}")
    if _is_in_use(old):
        copy_node(old, new, reporter)


def finish_move(old: Path, new: Path, reporter: Reporter, *, is_default: bool) -> None:
    """Let the node start only from its new folder. ``is_default`` also redirects its service."""
    if not is_retired_for(old, new):
        _hand_over(old, new, reporter)
    if DataFolder(new).is_backup:  # a resumed move may have activated it already
        activate(new, is_restored=False)
    DataFolder(new).check_initialized()  # its disk may be gone when a move is resumed
    if is_default:
        make_default(new, reporter)


def _check_move(old: Path, new: Path, reporter: Reporter) -> None:
    """Refuse a node that cannot be moved now, and a folder that cannot receive it."""
    DataFolder(old).check_initialized()
    if old == new:
        advice = "If its service is stopped, run aeorsync service start node"
        raise refusal(f"the node's data is already in {new}", advice)
    if DataFolder(old).read_granted_join():
        raise refusal(f"{old} has an unfinished cluster join", "Start the node once")
    reject_whole_disk(new)
    _check_disk(old, new, reporter)


def _check_disk(old: Path, new: Path, reporter: Reporter) -> None:
    """Refuse to move a node into memory, and warn about a disk that may be the wrong one."""
    risk = find_disk_risk(old, new)
    if risk is DiskRisk.IN_MEMORY:
        raise refusal(f"{new} {risk}", "Choose a folder on a disk")
    if risk:
        reporter.warn(f"{new} {risk}. If you meant another disk, it is not mounted.")
    # The backup's disk may be failing, and the attention list reports a damaged state.
    with suppress(OSError, CorruptError):
        if state := read_state(old):
            backup = Path(state.destination)
            if backup.exists() and find_disk_risk(backup, new) is DiskRisk.SAME_DISK:
                reporter.warn(f"{new} is on the same disk as the backup. Back up to another disk.")


def _is_abandoned(folder: Path, node: Path) -> bool:
    """Whether a folder was retired, and contains neither the node nor its backup."""
    is_retired = DataFolder(folder).is_new and presence.is_file(folder / "meta.sqlite3.moved")
    if not is_retired or node.is_relative_to(folder):
        return False
    try:
        state = read_state(node)
    except CorruptError:
        return False  # the backup may be anywhere
    return state is None or not Path(state.destination).resolve().is_relative_to(folder)


def _is_in_use(folder: Path) -> bool:
    try:
        FolderLock(folder).release()
    except LockedError:
        return True
    return False


def _hand_over(old: Path, new: Path, reporter: Reporter) -> None:
    """Copy the last changes of a stopped node, and retire its folder."""
    lock_stopped(old).release()  # if the node is still running, this error says how to stop it
    # Opening it records whether the folder itself was restored by hand since the node last ran.
    open_repository(DataFolder(old), new_node_id()).close()
    with ExitStack() as locks:
        lock = FolderLock(old)
        locks.callback(lock.release)
        (old / "reserve").unlink(missing_ok=True)  # even reading the database needs free space
        for name in (STATE_FILE, "root.key", *rotation_files.FILE_NAMES):
            with suppress(FileNotFoundError):
                write_atomically(new / name, (old / name).read_bytes())
        copied = copy_node(old, new, reporter)
        if not copied.is_intact:
            text = "the node is damaged, so it was not moved. Stop it and run aeorsync verify"
            raise StartupError(text, Exit.DAMAGED)
        retire(old, new)
