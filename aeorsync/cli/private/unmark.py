"""Implements ``aeorsync private unmark``: allows unencrypted uploads of a directory."""

import os
from collections.abc import Iterator
from pathlib import Path

from aeorsync.cli.commands import UsageError
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import print_json
from aeorsync.cli.printing import print_text
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.local_checks.last_synced import remove_last_synced
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.service.mounts import MountPoint, folders_and_mounts
from aeorsync.runtime import presence, private_marker
from aeorsync.runtime.command_lines import forget_command
from aeorsync.runtime.redact import escape_unprintable


def unmark(folder: Path, *, assume_yes: bool, as_json: bool) -> None:
    """Make a local directory an ordinary one; nothing changes on a node."""
    name = escape_unprintable(str(folder))
    if not presence.is_dir(folder):
        raise CommandError(f"{name} is not a folder on this machine", Exit.NOT_FOUND)
    private_folders = PrivateFolders(app_directory("XDG_STATE_HOME"))
    private = [*filter(private_folders.find_enclosing, (folder, *_kept_mount_folders(folder)))]
    was_private = bool(private)
    if was_private:
        _require_not_synced(folder)
        question = f"Allow {name} to be uploaded unencrypted, also by a sync of a folder above it?"
        confirm(question, assume_yes=assume_yes)
        try:
            for directory in private:
                private_marker.unmark(directory)
                remove_last_synced(directory)
                # It may be inside another private folder, or be a copy with the id of one.
                if private_folders.find_enclosing(directory) is not None:
                    private_marker.exempt(directory)
        except OSError as error:
            text = f"{name} cannot be changed ({error.strerror}), so it is still private"
            raise CommandError(text, Exit.DATA_UNUSABLE) from error
    if as_json:
        print_json({"folder": str(folder), "was_private": was_private})
    elif was_private:
        print_text(f"{name} may be uploaded unencrypted from now on")
    else:
        print_text(f"{name} is not a private folder; nothing was changed")


def _kept_mount_folders(directory: Path) -> Iterator[Path]:
    """Yield the folders in which ``mount forget --keep-files`` left files, outermost first."""
    point = MountPoint.at(app_directory("XDG_STATE_HOME"), Path(os.path.realpath(directory)))
    for state in point.states():
        if state.settings.is_detached and not state.record.has_ledger:
            yield from (state.folder, state.backing)


def _require_not_synced(folder: Path) -> None:
    """Refuse a folder that has an encrypted sync, which would mark it again."""
    for record, note in folders_and_mounts(app_directory("XDG_STATE_HOME"), folder):
        if not note.is_private:
            continue
        is_same_path = os.path.realpath(note.local) == os.path.realpath(folder)
        if is_same_path or (
            record.has_ledger and identity.is_ledger_folder_at(record.ledger, folder)
        ):
            forget = forget_command(note.local)
            text = (
                f"{folder} is synced with the private folder {note.url}{note.path}. Nothing was"
                f" changed. End that sync first: {forget}"
            )
            raise UsageError(escape_unprintable(text))
