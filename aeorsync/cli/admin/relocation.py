"""Gives a node a new data folder, for ``backup restore`` and ``move --to PATH``.

Both commands take the same steps (`storage.backup.activation`):

    step       effect
    ----       ------
    copy       The new folder receives the data. It is marked as a backup, so it cannot start.
    retire     The old folder is marked as moved, so it can no longer start.
    activate   The new folder loses its mark, and a node can start from it.

In this order, a crash never leaves two folders that can start. Nothing is deleted, and running a
command again resumes it.

The *default location* is the data folder that the user's service runs from. If the data is
elsewhere, the default location is a link to it (`cli.devices.data_location`).
"""

import os
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

import typer

from aeorsync.cli.devices.local_node import start_service
from aeorsync.cli.devices.service_command import ServiceName, start_installed, stop_installed
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import format_time, print_json
from aeorsync.cli.printing import print_escaped_warning, print_notice, print_warning
from aeorsync.config.settings import Exit, load
from aeorsync.config.target import stored_key
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.errors import CorruptError, DiskFullError, StartupError
from aeorsync.node.operations.data_link import reject_whole_disk, switch_data_link
from aeorsync.node.operations.maintenance import show_progress
from aeorsync.node.operations.server_login import store_login
from aeorsync.node.storage import rotation_files
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.backup.activation import (
    SERVICE_URL,
    activate,
    forget_losses,
    is_retired_for,
    prepare_target,
    retire,
    startable_database,
)
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.database_copies import remove_database
from aeorsync.node.storage.backup.destination import Origin, explain_errors, is_backup, refusal
from aeorsync.node.storage.backup.disks import DiskRisk, find_disk_risk
from aeorsync.node.storage.backup.inspection import OpenedBackup, inspect_backup, reword_for_backup
from aeorsync.node.storage.backup.peer_states import PEER_STATES
from aeorsync.node.storage.backup.state import STATE_FILE, describe_lacking, read_state
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.maintenance.verify import CURRENT, VerificationResult, verify
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.node.storage.store.lock import FolderLock, LockedError
from aeorsync.runtime import log, presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.durable import make_folders, sync_folder, write_atomically
from aeorsync.system import user

_MAX_LISTED: Final = 100


class _RestorePlan(NamedTuple):
    """The folders that a restore uses and replaces."""

    backup: Path
    new: Path
    originals: set[Path]  # the folders from which the backed-up node can still start
    is_occupied: bool  # whether `new` has a node's data, which is set aside
    is_default: bool  # whether `new` becomes the default location, which the service uses

    @property
    def staged(self) -> Path:
        """The folder that receives the copy."""
        return Path(f"{self.new}.restoring") if self.is_occupied else self.new

    @property
    def folders_to_lock(self) -> set[Path]:
        """The folders that the restore retires or sets aside. No node may be running in them."""
        return self.originals | {self.new} if self.is_occupied else self.originals


class _Restored(NamedTuple):
    """How much of a node a restore has recovered."""

    is_intact: bool  # whether nothing is lost through damage
    lacking_files: int  # files that the backup lacks, since only other nodes stored them


def restore(
    backup: Path, data: str | None, *, yes: bool, has_service: bool, as_json: bool
) -> None:
    """Restore a node, sign its administrator in, and start its service."""
    new, default = _find_folders(data)
    with explain_errors(new):
        with inspect_backup(backup) as opened, ExitStack() as locks:
            plan = _plan_restore(backup, new, default, opened.origin, has_service=has_service)
            _check_plan(plan, opened)
            for path in plan.folders_to_lock:
                lock = _lock(path)
                locks.callback(lock.release)
            _confirm_restore(plan, opened.origin, assume_yes=yes)
            restored = _stage(plan, opened)
            if plan.originals and not restored.is_intact:  # they may still have that content
                confirm("The backup is damaged. Replace the original node anyway?", assume_yes=yes)
            if plan.new == plan.backup and not restored.is_intact:
                _verify(plan.backup, repair=True)  # only now may the backup be changed
            for path in plan.originals:
                retire(path, new)
        _install(plan)
        url = _recover_access(DataFolder(new), may_log_in=plan.is_default)
        _report_owner(new)
    _advise_next_backup(plan, opened)
    if opened.is_key_lost:
        text = (
            f"the data was restored to {new}, but the node cannot start without its signing key, "
            "which the backup has lost. Put a copy of signing.key there, or import the key"
        )
        raise StartupError(text, Exit.DAMAGED)
    is_started = False
    if url and plan.is_default and has_service:
        is_started = start_service(url)
    # A damaged restore prints no JSON result, because it ends with the error below.
    _report(backup, new, is_started=is_started, as_json=as_json and restored.is_intact)
    lacking = describe_lacking(restored.lacking_files)
    if not restored.is_intact:
        also = f", and lacks {lacking}" if restored.lacking_files else ""
        text = f"the node was restored, but the backup is damaged{also}. See the warnings above"
        raise StartupError(text, Exit.DAMAGED)
    if restored.lacking_files:
        print_warning(
            f"The backup lacks {lacking}. Connect those nodes to read them. If those nodes are "
            "lost, restore their backups too."
        )
        raise typer.Exit(Exit.DAMAGED)


def _plan_restore(
    backup: Path, new: Path, default: Path, origin: Origin, *, has_service: bool
) -> _RestorePlan:
    candidates = Path(origin.path).resolve(), default, new
    originals = {path for path in candidates if startable_database(path) == origin.database}
    is_occupied = presence.exists(new / "packs") and not is_backup(new)
    # The service and the default location are never taken from another node. They are used if
    # they belong to this node, if an interrupted restore has retired the node that was there, or
    # if a service is wanted and no node can start there.
    is_default = (
        default in {new, *originals}
        or is_retired_for(default, new)
        or (has_service and not startable_database(default))
    )
    return _RestorePlan(backup, new, originals, is_occupied, is_default)


def _check_plan(plan: _RestorePlan, backup: OpenedBackup) -> None:
    if plan.is_default:
        reject_whole_disk(plan.new)
    # In place, the node would run on the damaged database: the saved rows only go into a copy.
    if plan.new == plan.backup and backup.salvage.is_needed:
        text = (
            f"the database in {plan.backup} is damaged; nothing was changed. To save everything "
            "that is readable, restore it into another folder"
        )
        raise StartupError(text, Exit.DATA_UNUSABLE)
    if backup.is_key_lost and any(DataFolder(path).has_key for path in plan.originals):
        reason = f"the database in {plan.backup} is damaged, and has lost the node's signing key"
        raise refusal(reason, "Keep the original node, or use another backup")


def _confirm_restore(plan: _RestorePlan, origin: Origin, *, assume_yes: bool) -> None:
    print_warning(
        f"This backup is from {format_time(origin.at_ms)}. Former passwords, and any "
        "access that was withdrawn since then, will work again. The original node must "
        "never run again: if it is on another machine or disk, remove its service. Repeat "
        "later purges and conversions to private folders before other computers sync."
    )
    for path in plan.originals:
        print_warning(
            f"This replaces the node in {path}, which can then no longer start. Its newer "
            "changes are not copied. To only test the backup, run aeorsync verify with "
            "the backup as -D."
        )
    consequence = ", and disable the original node" if plan.originals else ""
    confirm(f"Restore it into {plan.new}{consequence}?", assume_yes=assume_yes)


def _stage(plan: _RestorePlan, backup: OpenedBackup) -> _Restored:
    """Prepare the folder that becomes the node, and say what is damaged."""
    if plan.is_default:
        make_folders(app_directory("XDG_DATA_HOME").parent)
    if plan.new == plan.backup:
        restored = _report_findings(_verify(plan.backup, repair=False), is_of_backup=True)
        if backup.has_lost_peer_states:
            remove_database(plan.backup / PEER_STATES)
    else:
        restored = _copy_backup(plan, backup)
    if restored.is_intact and not restored.lacking_files:
        forget_losses(plan.staged)
    _report_damage(backup)
    return restored._replace(is_intact=restored.is_intact and not backup.salvage.lost_records)


def _copy_backup(plan: _RestorePlan, backup: OpenedBackup) -> _Restored:
    # The service's user may have another ID here than the owner of the backup.
    owned_like = plan.new if plan.is_occupied else plan.new.parent
    prepare_target(plan.backup, plan.staged, owned_like=owned_like)
    try:
        restored = _copy(backup, plan.staged)
    except StartupError as error:
        if error.exit_code == Exit.DAMAGED:  # for a restore, that code means that it finished
            raise StartupError(error.message, Exit.DATA_UNUSABLE) from error
        is_disk_full = isinstance(error.__cause__, DiskFullError)
        if not (plan.is_occupied and is_disk_full):
            raise
        text = (
            f"{error.message}. A restore keeps the old folder {plan.new}, so the disk needs room "
            "for both. Move that folder to another disk, or restore to another disk with -D"
        )
        raise StartupError(text, error.exit_code) from error
    if not restored.is_intact:
        backup.require_unchanged()
    return restored


def _report_damage(backup: OpenedBackup) -> None:
    """Say what the restore did without."""
    salvage = backup.salvage
    for sentence in backup.damage:
        print_warning(f"In the backup, {sentence}.")
    if backup.has_lost_peer_states:
        print_warning(
            f"The node is restored without {PEER_STATES}. If it has AeorDB peers, it compares all "
            "files with them again, and those that differ become conflicts."
        )
    for description in salvage.lost_records[:_MAX_LISTED]:
        print_escaped_warning(f"Damaged: {description}")
    if salvage.lost_records:
        print_warning(
            "The lost records may have withdrawn access, which would now work again. Check the "
            "node's peers, devices and keys, and repeat removals, key replacements and purges."
        )


def _advise_next_backup(plan: _RestorePlan, backup: OpenedBackup) -> None:
    """Print the command that resumes backups, with the old backup only if that can be updated."""
    obstacle = None
    if plan.new == plan.backup:
        obstacle = "The backup has become the node"
    elif backup.salvage.is_needed:
        obstacle = f"The database in {plan.backup} is damaged"
    elif not os.access(plan.backup, os.W_OK):
        obstacle = f"{plan.backup} is read-only"
    if obstacle:
        print_warning(f"{obstacle}, so the next backup needs another folder as DEST.")
    data_option = () if plan.is_default else ("-D", plan.new)
    command = command_line("backup", "init", "DEST" if obstacle else plan.backup, *data_option)
    print_warning(f"To resume automatic backups, run: {command}")


def _install(plan: _RestorePlan) -> None:
    """Put the finished copy in its place, and let a node start from it."""
    if plan.is_occupied:
        _set_aside(plan.new)
        plan.staged.rename(plan.new)
        sync_folder(plan.new.parent)
    activate(plan.new, is_restored=True)
    if plan.is_default:
        _make_default(plan.new)


def _report_owner(folder: Path) -> None:
    """Tell root whom the data belongs to, since a service may run as another user."""
    if user.current_id() != 0:
        return
    user_id = folder.stat().st_uid
    owner = user.name_of(user_id) or "a user without a name"
    print_notice(
        f"The data belongs to {owner} (ID {user_id}). If the node runs as another user, make "
        f"that user the owner of {folder} and everything in it."
    )


def move(data: str | None, target: Path, *, as_json: bool) -> None:
    """Move a node. Its service is stopped only while the last changes are copied."""
    old, default = _find_folders(data)
    is_default = old == default
    new = _resolve_default_target(target) if is_default else target.resolve()
    with explain_errors(new), ExitStack() as on_failure:
        is_retired = is_retired_for(old, new)  # by an earlier move, which is now resumed
        if not is_retired:
            _check_move(old, new)
            _begin_copy(old, new)
        is_service = False
        if is_default:
            is_service = stop_installed(ServiceName.NODE)
        if is_service:
            on_failure.callback(_restart_after_failure)
        if not is_retired:
            _hand_over(old, new)
        if DataFolder(new).is_backup:  # a resumed move may have activated it already
            activate(new, is_restored=False)
        DataFolder(new).check_initialized()  # its disk may be gone when a move is resumed
        if is_default:
            _make_default(new)
        on_failure.pop_all()
    if is_service:
        print_notice(f"Starting the node in {new}")
        start_installed(ServiceName.NODE)
    print_notice("The old folder can no longer start. You can remove it.")
    _report(old, new, is_started=is_service, as_json=as_json)


def _check_move(old: Path, new: Path) -> None:
    """Refuse a node that cannot be moved now, and a folder that cannot receive it."""
    DataFolder(old).check_initialized()
    if old == new:
        advice = "If its service is stopped, run aeorsync service start node"
        raise refusal(f"the node's data is already in {new}", advice)
    if DataFolder(old).read_granted_join():
        raise refusal(f"{old} has an unfinished cluster join", "Start the node once")
    reject_whole_disk(new)
    _check_disk(old, new)


def _begin_copy(old: Path, new: Path) -> None:
    """Prepare the target of a move. If the node is running, copy its data before it is stopped."""
    if _is_abandoned(new, old):  # the node moves back
        _set_aside(new)
    is_private = prepare_target(old, new)
    if not is_private:
        print_warning(f"other users can read your files and signing key in {new}")
    if _is_in_use(old):
        _copy(old, new)


def _is_in_use(folder: Path) -> bool:
    try:
        FolderLock(folder).release()
    except LockedError:
        return True
    return False


def _find_folders(data: str | None) -> tuple[Path, Path]:
    """Return the real paths of the folder that ``-D`` means, and of the service's folder."""
    log.set_up("pretty")  # else warnings of the store would go to standard output
    default = app_directory("XDG_DATA_HOME")
    return load({"data": data}, default_data=default).data.resolve(), default.resolve()


def _resolve_default_target(target: Path) -> Path:
    """Return the real path to which the default node moves.

    The default location stays a link, because replacing a link with a folder is not atomic. If it
    is the target, the data goes beside it.
    """
    link = app_directory("XDG_DATA_HOME")
    location = _resolve_parents(link)
    if _resolve_parents(target) == location and link.resolve() != location:
        return Path(f"{location}.data")
    return target.resolve()


def _resolve_parents(path: Path) -> Path:
    """Return the real path of a directory entry, without following the entry if it is a link."""
    return path.parent.resolve() / path.name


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


def _check_disk(old: Path, new: Path) -> None:
    """Refuse to move a node into memory, and warn about a disk that may be the wrong one."""
    risk = find_disk_risk(old, new)
    if risk is DiskRisk.IN_MEMORY:
        raise refusal(f"{new} {risk}", "Choose a folder on a disk")
    if risk:
        print_warning(f"{new} {risk}. If you meant another disk, it is not mounted.")
    # The backup's disk may be failing, and the attention list reports a damaged state.
    with suppress(OSError, CorruptError):
        if state := read_state(old):
            backup = Path(state.destination)
            if backup.exists() and find_disk_risk(backup, new) is DiskRisk.SAME_DISK:
                print_warning(f"{new} is on the same disk as the backup. Back up to another disk.")


def _lock(folder: Path) -> FolderLock:
    try:
        return FolderLock(folder)
    except LockedError as error:
        text = (
            f"a node or another command is using {folder}. Stop it, for example with aeorsync "
            "service stop node, and run this command again"
        )
        raise StartupError(text, Exit.DATA_LOCKED) from error


def _copy(source: Path | OpenedBackup, target: Path) -> _Restored:
    """Copy what the target lacks, and list what is damaged."""
    with show_progress(as_json=False) as progress:
        origin = copy_folder(source, target, progress, force=True)
    if not origin.is_damaged:
        return _Restored(is_intact=True, lacking_files=origin.lacking_files or 0)
    # A backup inherits a node's damage flags, although it may still have all the content. So the
    # copy is verified before it counts as damaged. That also tells lost files from those that
    # other nodes store.
    is_restore = isinstance(source, OpenedBackup)
    restored = _report_findings(_verify(target, repair=is_restore), is_of_backup=is_restore)
    if restored.is_intact and origin.unreadable_chunks and is_restore:
        # Verification accepts that deleted files lack content.
        print_warning(
            "Some content is damaged. It can belong to deleted files, old versions, or no file "
            "at all."
        )
        return restored._replace(is_intact=False)
    return restored


def _verify(folder: Path, *, repair: bool) -> VerificationResult:
    """Verify a copy. ``repair`` records its losses, so that the node reports and fetches them."""
    with (
        closing(open_repository(DataFolder(folder), new_node_id())) as repository,
        show_progress(as_json=False) as progress,
    ):
        return verify(repository, progress, repair=repair)


def _report_findings(result: VerificationResult, *, is_of_backup: bool) -> _Restored:
    """List what is damaged in a copy."""
    for finding in result.findings[:_MAX_LISTED]:
        text = reword_for_backup(finding.text) if is_of_backup else finding.text
        print_escaped_warning(f"Damaged: {finding.path or finding.kind}: {text}")
    if result.count > _MAX_LISTED:
        print_warning(f"... and {result.count - _MAX_LISTED} more")
    if any(one.kind == "node" and one.path and one.tree == CURRENT for one in result.findings):
        print_warning(
            "A folder with such a range of damaged entries cannot be listed. Its other files can "
            "be downloaded by name."
        )
    return _Restored(is_intact=not result.count, lacking_files=result.elsewhere)


def _hand_over(old: Path, new: Path) -> None:
    """Copy the last changes of a stopped node, and retire its folder."""
    _lock(old).release()  # if the node is still running, this error says how to stop it
    # Opening it records whether the folder itself was restored by hand since the node last ran.
    open_repository(DataFolder(old), new_node_id()).close()
    with ExitStack() as locks:
        lock = FolderLock(old)
        locks.callback(lock.release)
        (old / "reserve").unlink(missing_ok=True)  # even reading the database needs free space
        for name in (STATE_FILE, "root.key", *rotation_files.FILE_NAMES):
            with suppress(FileNotFoundError):
                write_atomically(new / name, (old / name).read_bytes())
        copied = _copy(old, new)
        if not copied.is_intact:
            text = "the node is damaged, so it was not moved. Stop it and run aeorsync verify"
            raise StartupError(text, Exit.DAMAGED)
        retire(old, new)


def _restart_after_failure() -> None:
    """Start the node where it was, without hiding why it was not moved."""
    try:
        start_installed(ServiceName.NODE)
    except CommandError as error:
        print_warning(str(error))


def _set_aside(folder: Path) -> None:
    kept = folder.rename(f"{folder}.old-{SystemClock().now_ms()}")
    print_notice(f"The old folder is now {kept}")


def _make_default(new: Path) -> None:
    """Make the default location lead to a folder."""
    link = app_directory("XDG_DATA_HOME")
    if link.resolve() == new:
        return
    is_real_folder = presence.exists(link) and link.resolve() == _resolve_parents(link)
    if is_real_folder:
        _set_aside(link)
    switch_data_link(new)


def _recover_access(folder: DataFolder, *, may_log_in: bool) -> str | None:
    """List who has access, and create a root key unless the user's stored login still works.

    With ``may_log_in``, the new key becomes the user's login. Returns the node's `SERVICE_URL`.
    """
    with closing(open_repository(folder, new_node_id())) as repository:
        accounts = Accounts(repository)
        url = SERVICE_URL.read(repository)
        login_url = url if may_log_in else None
        login_key = stored_key(login_url) if login_url else None
        is_signed_in = False
        try:
            _remove_damaged_accounts(repository, accounts)
            usable_keys = _print_access(repository, accounts)
            if login_key:
                is_signed_in = accounts.find(login_key) in usable_keys
        except CorruptError:
            print_warning(
                "Some account records are damaged, so access cannot be listed or managed. Unless "
                "a peer repairs them, restore another backup, or set up a new node. Intact files "
                "can still be downloaded by name with aeorsync get."
            )
        if not is_signed_in:
            is_key_stored = _add_root_key(folder, repository)
            if is_key_stored and login_url:
                store_login(login_url, folder)
    return url


def _remove_damaged_accounts(repository: Repository, accounts: Accounts) -> None:
    """Remove the damaged account records of a node that has no peers."""
    has_peers = len(Members(repository).current_ids()) > 1
    if has_peers:  # a deletion would replicate to them, and they can repair the record instead
        return
    lost_chunks = repository.commit(accounts.remove_damaged).result()
    if not lost_chunks:
        return
    for chunk in lost_chunks:  # no record needs them any more
        LOST_CHUNKS.at(chunk.hex()).remove(repository.store)
    print_warning(
        "Damaged account records were removed. Add any missing person, device, share "
        "or link again. If a password no longer works, its person needs a new code."
    )


def _print_access(repository: Repository, accounts: Accounts) -> list[KeyRecord]:
    """Print the people and the usable keys of a node, and return those keys."""
    names = {person.user_id: person.username for person in accounts.users.all()}
    print_notice(f"Check this access. People: {', '.join(names.values()) or 'none'}")
    usable_keys = [key for key in accounts.all() if key.is_usable(repository.now_ms())]
    for key in usable_keys:
        subject = key.public_link.path if key.public_link else (key.folder or key.label)
        print_notice(f"  {key.kind} of {names.get(key.user_id, 'root')}: {subject}")
    return usable_keys


def _add_root_key(folder: DataFolder, repository: Repository) -> bool:
    """Make a new root key, and return whether it could be stored."""
    text, record = new_root_key(repository.now_ms(), "restore")
    try:
        Accounts(repository).save(record).result()
    except CorruptError:
        print_warning(
            "No new root key can be stored, because the part of the tree that lists the keys is "
            "lost. Unless a peer repairs it, restore another backup."
        )
        return False
    write_atomically(folder.root_key_path, text.encode())
    print_notice(f"A new root key is in {folder.root_key_path}")
    return True


def _report(source: Path, new: Path, *, is_started: bool, as_json: bool) -> None:
    if as_json:
        print_json({"from": str(source), "to": str(new), "started": is_started})
    print_notice(f"The node's data is now in {new}")
    if is_started:
        print_notice("Its service was started. To check on it: aeorsync status")
    else:
        print_notice(
            "Start the node with its former settings, and that folder as -D. If invite set it "
            "up, those settings are --tls auto."
        )
