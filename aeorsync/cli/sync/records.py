"""Commands that change a synced folder's local state without touching its files.

``aeorsync sync forget`` deletes the records. ``aeorsync sync release`` confirms held deletions.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from aeorsync.cli.commands import UsageError
from aeorsync.cli.path_syntax import is_url
from aeorsync.cli.sync.held_deletions import put_commands_on_own_lines
from aeorsync.config.folders import parse_local, parse_remote
from aeorsync.config.settings import Exit
from aeorsync.config.values import RawValue
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger import heartbeat
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.private_key import read_key
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.device.folder.local_checks.last_synced import write_last_synced
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.folder.model.events import ProblemReason, Side
from aeorsync.device.service.folder_list import list_unstarted_folders, user_pauses
from aeorsync.device.service.mounts import refuse_mount
from aeorsync.device.service.moved_paths import remember_origin
from aeorsync.device.service.overlaps import remove_sync_marker
from aeorsync.device.service.user_records import user_registry
from aeorsync.errors import AeorError, BusyError, StartupError
from aeorsync.runtime import command_lines, private_marker
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import redact


def forget_folder(text: str | None, *, as_json: bool) -> None:
    """Delete one folder's sync state.

    ``text`` is the folder; or the URL it was synced with, if one folder has several.
    """
    record, stored = _find_synced_folder(text, "forget")
    is_watched = heartbeat.read_liveness(record.folder) is not heartbeat.Liveness.ABSENT
    forget_record(record, stored)
    if as_json:
        fields = {"local": stored.local, "url": stored.url, "path": stored.path}
        print(json.dumps({"forgotten": fields}))  # noqa: T201 - this line is the product
        return
    print(  # noqa: T201 - these lines are the product
        f"forgot {_format_sync_pair(stored)}\n"
        "All local and remote files are unchanged, and the server may not have all local\n"
        "ones. If the two are synced again, they are compared from scratch. A file that\n"
        "differs becomes a conflict, unless the server recognizes it as an older version,\n"
        "which it cannot in a private folder. A file that only one side has deleted waits\n"
        "for your decision."
    )
    if is_watched:
        print(  # noqa: T201
            "The waiting client no longer syncs it, until you sync it again or restart that\n"
            "client. To stop syncing a listed folder, run: aeorsync remove FOLDER"
        )
    for status, _ in list_unstarted_folders():
        if status.status_record.local == stored.local:
            advice = f"It is still listed in aeorsync.toml. {status.advice}"
            print(put_commands_on_own_lines(redact(advice)))  # noqa: T201
    for problem in stored.problems:
        if problem.why == ProblemReason.WITHHELD.value:
            text = "is no longer withheld: ignore or move it, or the next sync may upload it"
            print(f"Warning: {redact(problem.path)} {text}")  # noqa: T201
    if stored.is_private and private_marker.is_marked(Path(stored.local)):
        unmark = command_line("private", "unmark", stored.local)
        print(f"It stays private. To allow unencrypted uploads: {redact(unmark)}")  # noqa: T201


def forget_record(record: FolderRecord, stored: StatusRecord) -> None:
    """Delete the sync state of a folder that no process is syncing."""
    # Afterwards only the marker says that the folder is private.
    PrivateFolders(app_directory("XDG_STATE_HOME")).write_missing_markers()
    if not record.is_running:
        _leave_last_synced(record, stored)
    try:
        remember_origin(record, stored)
        record.forget(dismiss_watchers=True)
        remove_sync_marker(record, stored)
        with suppress(BusyError, OSError):  # the pause then applies if it is synced again
            user_pauses().forget(Path(stored.local))
    except BusyError as error:
        reason = f"a process is syncing {redact(stored.local)}: stop it first"
        raise StartupError(f"{reason}. Nothing was forgotten", Exit.DATA_LOCKED) from error
    except OSError as error:
        reason = f"{error.filename or record.folder} cannot be changed: {error.strerror}"
        raise StartupError(reason, Exit.DATA_UNUSABLE) from error


def _leave_last_synced(record: FolderRecord, stored: StatusRecord) -> None:
    """Leave the unsent deletions in a folder, and the synced state in a private one."""
    # A damaged record or a missing folder must not keep the user from forgetting it.
    with suppress(AeorError, OSError):
        if record.has_ledger:
            key = read_key(record.folder)
            with Ledger(record.ledger, read_only=True) as ledger:
                write_last_synced(Path(stored.local), ledger, key, stored.scope)


def release_held_changes(text: str | None, sides: Sequence[Side] = (), *, as_json: bool) -> None:
    """Carry out a folder's held deletions, or replace its forged paths.

    ``text`` is the folder; or the URL it was synced with, if one folder has several. Without
    ``sides``, there must be no doubt which deletions the user means.
    """
    release_in_record(*_find_synced_folder(text, "release"), sides, as_json=as_json)


def choose_path(text: str | None, *, keep_path: bool, as_json: bool) -> None:
    """Decide where a folder continues whose old path was refilled."""
    record, stored = _find_synced_folder(text, "release")
    name = redact(stored.local)
    path = None
    if record.has_ledger:
        with Ledger(record.ledger) as ledger, ledger.transaction():
            if (choice := ledger.journal.path_choice) and ledger.journal.vacated_paths:
                path = choice.old if keep_path else choice.new
                ledger.journal.path_choice = replace(choice, chosen=path)
    if path is None:
        raise UsageError(f"{name} does not wait for a choice of its path; nothing was changed")
    if as_json:
        print(json.dumps({"released": {"local": stored.local, "path": path}}))  # noqa: T201
        return
    print(f"{name}: the next sync pass continues with {redact(path)}")  # noqa: T201
    if keep_path:
        print("To always stay, sync with --keep-path, or set keep_path = true in aeorsync.toml.")  # noqa: T201


def release_in_record(
    record: FolderRecord, stored: StatusRecord, sides: Sequence[Side], *, as_json: bool
) -> None:
    """Release what is held in a synced folder or a mount. See `release_held_changes`."""
    mount = command_lines.find_mount(stored.local)
    local, command = (stored.local, "sync") if mount is None else (str(mount.directory), "mount")
    name = redact(local)
    if not record.has_ledger:
        raise UsageError(f"{name} has never completed a sync; nothing is held")
    # A process that syncs the folder checks the ledger for this every second.
    with Ledger(record.ledger) as ledger, ledger.transaction():
        ledger.detect_external_writes()
        if (choice := ledger.journal.path_choice) and choice.chosen is None:
            advice = f"Add --follow-path for {choice.new}, or --keep-path for {choice.old}"
            reason = f"{name} waits for you to choose its path, so nothing was changed"
            raise UsageError(f"{reason}. {redact(advice)}")
        # Release one kind at a time: replacing forged files must not confirm a mass deletion.
        forged = 0 if sides else holds.release_forged(ledger)
        chosen = () if forged else sides or _only_held_side(ledger, Path(stored.local))
        counts = {
            side: count for side in chosen if (count := holds.release_deletions(ledger, side))
        }
    if not (forged or counts):
        where = f" {holds.SIDE_PHRASES[sides[0]]}" if len(sides) == 1 else ""
        reason = f"no deletions are held{where} in {name}; nothing was changed"
        if any(problem.why == ProblemReason.WITHHELD.value for problem in stored.problems):
            release = command_line(command, "release", "--withheld", "PATH")
            reason += f". To upload withheld files: {release}"
        raise UsageError(reason)
    if as_json:
        fields = {"local": local, "count": forged or sum(counts.values())}
        by_side = {"sides": {side.value: count for side, count in counts.items()}}
        print(json.dumps({"released": fields | by_side}))  # noqa: T201
        return
    when = describe_release_time(record, stored)
    if forged:
        print(f"{name}: the local files replace the forged ones {when}")  # noqa: T201
    for side in counts:
        print(  # noqa: T201
            f"{name}: the held files are deleted {holds.SIDE_PHRASES[side]} {when}, except any "
            "that you may not delete"
        )


def describe_release_time(record: FolderRecord, stored: StatusRecord) -> str:
    """Return when a release takes effect."""
    if record.is_running:
        return "now"
    is_mount = command_lines.find_mount(stored.local) is not None
    return "when it is mounted and online again" if is_mount else "with the next aeorsync sync"


def _only_held_side(ledger: Ledger, root: Path) -> list[Side]:
    """Return the side on which deletions are held, if any; raise if the user has to name it."""
    held = holds.held_sides(ledger)
    for hold in ledger.journal.holds or []:
        if hold.is_restored and hold.side in held:
            raise UsageError(
                "the server seems to have been restored, so this would delete restored files."
                " Nothing was changed. To get them back, run"
                f" `{holds.restore_command(root, hold)}`. To delete them anyway, run"
                f" `{holds.release_command(root, hold.side)}`"
            )
    if len(held) > 1:
        choices = (
            f"To delete the files {holds.SIDE_PHRASES[side]}, run "
            f"`{holds.release_command(root, side)}`"
            for side in held
        )
        reason = "deletions are held on both sides, so nothing was changed"
        raise UsageError(". ".join((reason, *choices)))
    return held


def _find_synced_folder(text: str | None, verb: str) -> tuple[FolderRecord, StatusRecord]:
    """Find a synced folder by its path, or by the URL it was synced with.

    ``verb`` says what the command does with it, for the error if there is none or several.
    """
    advice = "aeorsync sync status lists them"
    if text is None:
        raise UsageError(f"specify the folder to {verb}; {advice}")
    registry = user_registry()
    known = registry.all()
    if is_url(text):
        remote = parse_remote(RawValue(text, "FOLDER"))
        found = [
            one for one in known if one[1].has_address(remote.url) and one[1].has_path(remote.path)
        ]
    else:
        local = str(registry.recorded_spelling(parse_local(RawValue(text, "FOLDER"))))
        refuse_mount(Path(local), verb)
        found = [one for one in known if one[1].local == local]
    if not found:
        raise UsageError(f"{redact(text)} is not a synced folder; {advice}")
    if len(found) > 1:
        pairs = "; ".join(_format_sync_pair(stored) for _, stored in found)
        raise UsageError(
            f"several synced folders match. Specify one by its local path or its URL: {pairs}"
        )
    return found[0]


def _format_sync_pair(stored: StatusRecord) -> str:
    return redact(f"{stored.local} <-> {stored.url}{stored.current_path}")
