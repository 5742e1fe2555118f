"""``aeorsync sync``: syncs local folders with paths on servers.

    aeorsync sync LOCAL REMOTE_URL[/path] [--watch] ...     syncs one folder
    aeorsync sync --all [--watch]                           syncs the folders of aeorsync.toml
    aeorsync sync status [LOCAL]                            shows the status of folders
    aeorsync sync pause [LOCAL] [--for 2h]                  stops syncing for a while
    aeorsync sync resume [LOCAL]                            ends a pause
    aeorsync sync release LOCAL [--delete-local|-remote]    allows deletions that are held
    aeorsync sync release --withheld PATH                   allows uploads that are withheld
    aeorsync sync release --delete-withheld PATH            deletes files that others deleted
    aeorsync sync release LOCAL --keep-path|--follow-path   chooses a path after a move
    aeorsync sync forget LOCAL                              ends the sync of a folder

This module defines the arguments and the help. `cli.sync.running` implements the command.
"""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Final

import msgspec
import typer

from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.node_requests import KeyOption, ProfileOption
from aeorsync.cli.sync_options import JsonEventsOption, MaxDeleteOption, PrivateOption, QuietOption
from aeorsync.config import folders as table
from aeorsync.config.folders import SyncFolder, SyncSettings
from aeorsync.config.values import RawValue, config_error, parse_consistency
from aeorsync.core.suggestions import closest_name
from aeorsync.device.folder.model.events import Side
from aeorsync.runtime import presence
from aeorsync.runtime.loading import loading_modules

_STATUS: Final = "status"
_FORGET: Final = "forget"
_RELEASE: Final = "release"
_PAUSE: Final = "pause"
_RESUME: Final = "resume"

EPILOG: Final = """\
Examples:

aeorsync sync ~/docs https://files.example:6830/docs

aeorsync sync ~/docs https://files.example:6830/docs --watch

aeorsync sync ~/docs https://files.example:6830/docs --dry-run

aeorsync sync ~/diary https://files.example:6830/diary --private

aeorsync sync --all --watch

aeorsync sync status

aeorsync sync pause --for 2h

aeorsync sync forget ~/docs

To sync a folder that is named like a subcommand, prefix it with ./ as in ./status. The key
comes from AEORSYNC_KEY or from aeorsync login. The exit codes are listed in
docs/reference/exit-codes.md.
"""

commands = Commands()


@commands.command("sync", epilog=EPILOG)
def sync(  # noqa: PLR0913  # one parameter a flag
    local: Annotated[
        str | None,
        argument(
            "LOCAL",
            "The local folder, created if missing. Or a subcommand: status, pause, resume, "
            "release, forget.",
            show_default=False,
        ),
    ] = None,
    remote: Annotated[
        str | None,
        argument(
            "REMOTE_URL",
            "The server and the path on it. After a subcommand: a folder.",
            show_default=False,
        ),
    ] = None,
    *,
    all_: Annotated[bool, flag("--all", "Sync all folders listed in aeorsync.toml.")] = False,
    watch: Annotated[
        bool, flag("--watch -w", "Keep running and sync changes as they happen.")
    ] = False,
    private: PrivateOption = False,
    direction: Annotated[
        str | None, option("--direction both|pull|push", "Direction of the sync. (default both)")
    ] = None,
    include: Annotated[
        list[str] | None, option("--include GLOB", "Sync only matching paths; may be repeated.")
    ] = None,
    exclude: Annotated[
        list[str] | None, option("--exclude GLOB", "Do not sync matching paths; may be repeated.")
    ] = None,
    dry_run: Annotated[
        bool, flag("--dry-run -n", "Show what would be done, without changing anything.")
    ] = False,
    max_delete: MaxDeleteOption = None,
    delete_local: Annotated[
        bool | None,
        flag(
            "--delete-local/--no-delete-local",
            "Delete local files that were deleted on the server.",
        ),
    ] = None,
    delete_remote: Annotated[
        bool | None,
        flag(
            "--delete-remote/--no-delete-remote", "Delete remote files that were deleted locally."
        ),
    ] = None,
    keep_path: Annotated[
        bool | None,
        flag("--keep-path/--follow-path", "Stay on the remote path if its folder is moved away."),
    ] = None,
    consistency: Annotated[
        str | None,
        option(
            "--consistency LEVEL", "Nodes that must store each upload: quorum, strong or a number."
        ),
    ] = None,
    bandwidth_limit: Annotated[
        str | None,
        option(
            "--bandwidth-limit KBPS",
            "Limit uploads and downloads together to this many kilobytes (1000 bytes) per "
            "second. 0 means no limit.",
        ),
    ] = None,
    duration: Annotated[
        str | None, option("--for TIME", "With pause: resume after 30m, 2h, 1d, ...")
    ] = None,
    withheld: Annotated[
        bool, flag("--withheld", "With release: upload files that are withheld.")
    ] = False,
    delete_withheld: Annotated[
        bool,
        flag("--delete-withheld", "With release: delete withheld files that others have deleted."),
    ] = False,
    config: Annotated[
        str | None, option("-c --config FILE", "With --all: the file that lists the folders.")
    ] = None,
    profile: ProfileOption = None,
    key: KeyOption = None,
    as_json: JsonEventsOption = False,
    quiet: QuietOption = False,
) -> None:
    """Sync a local folder with a path on a server, in both directions.

    If a file is changed on both sides, one version keeps its name. The other is saved as a
    conflict copy, "name (conflict from DEVICE DATE ID).ext", until you resolve the conflict.

    aeorsync sync status [LOCAL] shows each folder's last sync pass, pending changes, conflicts and
    problems. It does not scan the disk or contact a server.

    aeorsync sync pause [LOCAL] stops syncing one folder or all, even across restarts, until
    aeorsync sync resume [LOCAL] or the end of --for.

    aeorsync sync release LOCAL carries out the deletions that are held because they exceed
    --max-delete. Add --delete-local or --delete-remote to choose the side. In a private folder, it
    first replaces files that a node has forged.

    aeorsync sync release --withheld PATH allows the upload of files at or below PATH that someone
    else would have exposed, by removing their ignore rule or by moving a folder. A folder without
    sync state also withholds files that may have been deleted on the server. To delete those
    instead, use --delete-withheld. It keeps a file that the server cannot restore, unless PATH is
    that file.

    aeorsync sync release LOCAL with --keep-path or --follow-path decides where syncing continues
    if the remote folder was moved and a new one has taken its name.

    aeorsync sync forget LOCAL removes a folder's sync state. Its files are kept.
    """
    flags = FolderFlags(
        direction=direction,
        include=include,
        exclude=exclude,
        max_delete=max_delete,
        delete_local=delete_local,
        delete_remote=delete_remote,
        consistency=consistency,
        profile=profile,
        private=private,
        keep_path=keep_path,
    )
    subcommand = None
    is_about_withheld = withheld or delete_withheld
    if not all_:
        subcommand = _find_subcommand(local, remote, flags, withheld=is_about_withheld)
    if subcommand is not None:
        others = {"--watch": watch, "--dry-run": dry_run, "--quiet": quiet}
        reject_incompatible_flags(
            f"aeorsync sync {subcommand}",
            {**others, "--config": config, "--key": key, "--bandwidth-limit": bandwidth_limit},
        )
    if duration is not None and subcommand != _PAUSE:
        raise UsageError("--for is only for aeorsync sync pause; nothing was done")
    if withheld:
        reject_incompatible_flags("--withheld", {"--delete-withheld": delete_withheld})
    if is_about_withheld:
        _decide_withheld(subcommand, remote, deletes=delete_withheld, as_json=as_json)
        return
    if subcommand == _RELEASE:
        _release(remote, flags, as_json=as_json)
        return
    if subcommand is not None:
        _run_subcommand(subcommand, remote, duration, as_json=as_json)
        return
    with loading_modules():
        from aeorsync.cli.sync.running import run  # noqa: PLC0415  # loads HTTP
        from aeorsync.device.service.runner import SyncOptions  # noqa: PLC0415  # loads HTTP

    settings = _select_folders(local, remote, flags, config=config, is_all=all_)
    limit = None if bandwidth_limit is None else RawValue(bandwidth_limit, "--bandwidth-limit")
    sync_options = SyncOptions(
        key=key,
        watch=watch,
        dry_run=dry_run,
        as_json=as_json,
        quiet=quiet,
        config=table.find_config_file(config) if all_ else None,
        bandwidth_limit=None if limit is None else table.parse_limit(limit),
    )
    raise typer.Exit(run(settings.folders, sync_options, settings.bandwidth_limit))


def _find_subcommand(
    local: str | None, remote: str | None, flags: FolderFlags, *, withheld: bool
) -> str | None:
    """Return the subcommand that LOCAL names; None if it names a folder."""
    if _names_subcommand(local, remote):
        takes_decision = local == _RELEASE and not withheld
        if flags == FolderFlags() or (takes_decision and _is_decision(flags)):
            return local
        if not Path(str(local)).is_dir():
            text = f"aeorsync sync {local} takes no folder options; nothing was done"
            raise UsageError(f"{text}. To sync a folder of that name: ./{local}")
    _reject_misspelt_subcommand(local, remote)
    return None


def _decide_withheld(
    subcommand: str | None, path: str | None, *, deletes: bool, as_json: bool
) -> None:
    if subcommand != _RELEASE:
        name = "--delete-withheld" if deletes else "--withheld"
        raise UsageError(f"{name} is only for aeorsync sync release; nothing was done")
    from aeorsync.cli.sync import release_withheld  # noqa: PLC0415  # loads the ledger

    if deletes:
        raise typer.Exit(release_withheld.delete_withheld(path, as_json=as_json))
    release_withheld.release_withheld(path, as_json=as_json)


def _run_subcommand(name: str, folder: str | None, duration: str | None, *, as_json: bool) -> None:
    """Run a subcommand other than ``release``."""
    if name == _STATUS:
        from aeorsync.cli.sync.status import show_status  # noqa: PLC0415  # draws tables

        raise typer.Exit(show_status(folder, as_json=as_json))
    if name == _FORGET:
        from aeorsync.cli.sync.records import forget_folder  # noqa: PLC0415  # loads the registry

        forget_folder(folder, as_json=as_json)
        return
    from aeorsync.cli.sync import pausing  # noqa: PLC0415  # loads the registry

    if name == _PAUSE:
        raise typer.Exit(pausing.pause_folders(folder, duration, as_json=as_json))
    pausing.resume_folders(folder, as_json=as_json)


def _is_decision(flags: FolderFlags) -> bool:
    """Whether the flags only choose the sides of held deletions, or only a path."""
    sides = FolderFlags(
        delete_local=flags.delete_local or None, delete_remote=flags.delete_remote or None
    )
    return flags in (sides, FolderFlags(keep_path=flags.keep_path))


def _release(folder: str | None, flags: FolderFlags, *, as_json: bool) -> None:
    from aeorsync.cli.sync import records  # noqa: PLC0415  # opens a ledger

    if flags.keep_path is not None:
        records.choose_path(folder, keep_path=flags.keep_path, as_json=as_json)
        return
    chosen = {Side.LOCAL: flags.delete_local, Side.REMOTE: flags.delete_remote}
    sides = [side for side in Side if chosen[side]]
    records.release_held_changes(folder, sides, as_json=as_json)


def _names_subcommand(local: str | None, remote: str | None) -> bool:
    """Whether LOCAL is a subcommand. Before a URL, ``pause`` and ``resume`` are folder names."""
    if local in {_PAUSE, _RESUME}:
        return "://" not in (remote or "")
    return local in {_STATUS, _FORGET, _RELEASE}


def _reject_misspelt_subcommand(local: str | None, remote: str | None) -> None:
    """Suggest a subcommand for a word that is neither a folder nor followed by a URL."""
    if local is None or "://" in (remote or "") or os.path.isdir(local):  # noqa: PTH112  # does not raise
        return
    if meant := closest_name(local, (_STATUS, _PAUSE, _RESUME, _RELEASE, _FORGET)):
        raise UsageError(f"no such subcommand {local!r}. Did you mean `aeorsync sync {meant}`?")


class FolderFlags(msgspec.Struct, frozen=True, kw_only=True):
    """Flags of the command line about one folder; None for each that was not given."""

    direction: str | None = None
    include: Sequence[str] | None = None
    exclude: Sequence[str] | None = None
    max_delete: str | None = None
    delete_local: bool | None = None
    delete_remote: bool | None = None
    consistency: str | None = None
    profile: str | None = None
    private: bool = False
    keep_path: bool | None = None


def _select_folders(
    local: str | None, remote: str | None, flags: FolderFlags, *, config: str | None, is_all: bool
) -> SyncSettings:
    """Return the folders to sync; at least one."""
    if not is_all:
        if local is None or remote is None or config is not None:
            raise UsageError("specify LOCAL and REMOTE_URL, or --all; see aeorsync sync --help")
        return SyncSettings((folder_from_arguments(local, remote, flags),))
    if local is not None or flags != FolderFlags():
        text = "--all reads folders and their options from aeorsync.toml: do not also pass them"
        raise UsageError(text)
    return _load_configured_folders(config)


def folder_from_arguments(local: str, remote: str, flags: FolderFlags) -> SyncFolder:
    """Return the folder that the command line names."""
    level = flags.consistency
    return SyncFolder(
        local=table.parse_local(RawValue(local, "LOCAL")),
        remote=table.parse_remote(RawValue(remote, "REMOTE_URL")),
        profile=flags.profile,
        private=flags.private,
        keep_path=bool(flags.keep_path),
        direction=table.parse_direction(RawValue(flags.direction or "both", "--direction")),
        include=table.parse_globs(flags.include or (), "--include"),
        exclude=table.parse_globs(flags.exclude or (), "--exclude"),
        max_delete=table.parse_max_delete(RawValue(flags.max_delete or "50%", "--max-delete")),
        delete_local=flags.delete_local is not False,
        delete_remote=flags.delete_remote is not False,
        consistency=None if level is None else parse_consistency(RawValue(level, "--consistency")),
    )


def _load_configured_folders(config: str | None) -> SyncSettings:
    """Return the folders of ``aeorsync.toml``; at least one."""
    file = table.find_config_file(config)
    found = table.load_settings(file) if presence.exists(file) else SyncSettings(())
    if not found.folders:
        text = (
            "lists no folder"
            if presence.exists(file)
            else "does not exist; it lists the folders to sync"
        )
        raise config_error(f"{file} {text}: write a [[sync]] table for each")
    return found
