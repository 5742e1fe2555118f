"""``aeorsync mount``: shows a path on a server as a folder, and downloads files on demand.

    aeorsync mount URL/path DIR                 mounts it (`running`)
    aeorsync mount URL/path DIR --service       lets a service mount it (`installing`)
    aeorsync mount URL/path DIR --at WHEN       mounts its past, read-only (`past`)
    aeorsync mount status [DIR]                 shows the status of mounts (`status`)
    aeorsync mount pin|unpin PATH...            keeps paths on this disk, or stops that (`pins`)
    aeorsync mount release|restore|forget DIR   changes a mount's records (`records`)

This module defines the arguments and the help. It loads each implementation only when needed.
"""

import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

import typer

from aeorsync.cli.amounts import parse_size
from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.file_client import AtOption, SnapshotOption, parse_at_option
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.node_requests import KeyOption, ProfileOption
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.cli.sync_options import JsonEventsOption, MaxDeleteOption, PrivateOption, QuietOption
from aeorsync.config.values import RawValue
from aeorsync.core.dicts import without_keys
from aeorsync.runtime.loading import loading_modules

_OPEN_UMASK: Final = 0o022
_SUBCOMMANDS: Final = ("status", "pin", "unpin", "release", "restore", "forget")

EPILOG: Final = """\
Examples:

aeorsync mount https://files.example:6830/photos ~/photos

aeorsync mount https://files.example:6830/photos ~/photos --cache-size 50G

aeorsync mount https://files.example:6830/docs ~/then --at yesterday

aeorsync mount https://localhost:6830/films /srv/films --allow-other --service

aeorsync mount pin ~/photos/2026

aeorsync mount status

A mount is not a backup, because most files exist only on the server. The key comes from
AEORSYNC_KEY or from aeorsync login. See docs/guide/files-on-demand.md.
"""

commands = Commands()


def _complete_subcommand(incomplete: str) -> list[str]:
    return [name for name in _SUBCOMMANDS if name.startswith(incomplete)]


@commands.command("mount", epilog=EPILOG)
def mount(  # noqa: PLR0913  # one parameter a flag
    source: Annotated[
        str,
        argument(
            "REMOTE_URL",
            f"The server and the path on it. Or a subcommand: {', '.join(_SUBCOMMANDS)}.",
            autocompletion=_complete_subcommand,
        ),
    ],
    paths: Annotated[
        list[str] | None,
        argument(
            "DIR",
            "An empty directory, created if missing. After pin or unpin: paths in a mount.",
            show_default=False,
        ),
    ] = None,
    *,
    cache_size: Annotated[
        str | None,
        option(
            "--cache-size SIZE",
            "Disk space for files that are not pinned. (default 10G, or 0 on the server itself)",
        ),
    ] = None,
    allow_other: Annotated[
        bool, flag("--allow-other", "Let all users of this computer read the files.")
    ] = False,
    write_group: Annotated[
        str | None,
        option("--write-group GROUP", "Let a group's members read, change and delete all files."),
    ] = None,
    service: Annotated[
        bool, flag("--service", "Mount in the background, and again after each reboot.")
    ] = False,
    private: PrivateOption = False,
    max_delete: MaxDeleteOption = None,
    at: AtOption = None,
    snapshot: SnapshotOption = None,
    delete_local: Annotated[
        bool, flag("--delete-local", "With release: apply the server's deletions.")
    ] = False,
    delete_remote: Annotated[
        bool, flag("--delete-remote", "With release: apply the mount's deletions.")
    ] = False,
    withheld: Annotated[
        bool, flag("--withheld", "With release: upload files that used to be ignored.")
    ] = False,
    discard_unsent: Annotated[
        bool, flag("--discard-unsent", "With forget: delete changes not yet uploaded.")
    ] = False,
    keep_files: Annotated[
        bool, flag("--keep-files", "With forget: keep local files for the next mount.")
    ] = False,
    profile: ProfileOption = None,
    key: KeyOption = None,
    as_json: JsonEventsOption = False,
    quiet: QuietOption = False,
) -> None:
    """Show a path on a server as a folder, and download files on demand (Linux).

    All names are available offline. Content is downloaded when it is read, and changes are
    uploaded as in a synced folder. With --at or --snapshot, the mount is read-only.

    The command runs until Ctrl-C, SIGTERM or fusermount3 -u DIR. It then uploads for up to 10
    seconds, and exits with 31 if changes remain for the next mount.

    aeorsync mount pin PATH downloads a file or folder and keeps it on this disk, until aeorsync
    mount unpin PATH.

    aeorsync mount status [DIR] shows each mount's pending changes, conflicts, problems, pins and
    cache size. It does not contact a server.

    aeorsync mount release DIR carries out the deletions that are held because they exceed
    --max-delete. To bring back the files that were deleted in the mount instead, run aeorsync
    mount restore DIR.

    aeorsync mount forget DIR removes the cache, pins and records of an unmounted directory. With
    --keep-files, the next mount merges the files on this disk with those on the server.
    """
    flags: dict[str, object] = {
        "--cache-size": cache_size,
        "--allow-other": allow_other,
        "--write-group": write_group,
        "--service": service,
        "--private": private,
        "--max-delete": max_delete,
        "--at": at,
        "--snapshot": snapshot,
        "--profile": profile,
        "--key": key,
        "--quiet": quiet,
    }
    subcommand_flags = {
        "--delete-local": delete_local,
        "--delete-remote": delete_remote,
        "--withheld": withheld,
        "--discard-unsent": discard_unsent,
        "--keep-files": keep_files,
    }
    if source in _SUBCOMMANDS:
        reject_incompatible_flags(f"aeorsync mount {source}", flags)
        _run_subcommand(source, paths or [], subcommand_flags, as_json=as_json)
        return
    reject_incompatible_flags("mounting", subcommand_flags)
    if "://" not in source or len(paths or ()) != 1 or not paths:
        text = "specify REMOTE_URL and then DIR, or a subcommand; see aeorsync mount --help"
        raise UsageError(text)
    is_past = at is not None or snapshot is not None
    if is_past:
        reject_incompatible_flags(
            "a read-only mount",
            {"--max-delete": max_delete, "--service": service, "--write-group": write_group},
        )
    if private:
        reject_incompatible_flags(
            "--private", {"--allow-other": allow_other, "--write-group": write_group}
        )
    moment = parse_at_option(at, snapshot=snapshot)
    with loading_modules():
        from aeorsync.config import folders  # noqa: PLC0415
        from aeorsync.device.service import mount_point  # noqa: PLC0415  # loads the registry

    options = ["--private"] * private + ["--allow-other"] * allow_other
    for name in ("--cache-size", "--max-delete", "--write-group"):
        if flags[name] is not None:
            options += [name, str(flags[name])]
    request = mount_point.MountRequest(
        remote=folders.parse_remote(RawValue(source, "REMOTE_URL")),
        directory=mount_point.parse_real_path(paths[0], "DIR"),
        cache_size=None if cache_size is None else parse_size(cache_size, "--cache-size"),
        allows_others=allow_other,
        write_group=None if write_group is None else mount_point.parse_group(write_group),
        max_delete=folders.parse_max_delete(RawValue(max_delete or "50%", "--max-delete")),
        private=private,
        profile=profile,
        key=key,
        as_json=as_json,
        quiet=quiet,
        options=tuple(options),
    )
    if allow_other:
        _prepare_for_others(request.directory)
    if service:
        with loading_modules():
            from aeorsync.cli.mount import installing  # noqa: PLC0415  # loads HTTP

        raise typer.Exit(installing.install_mount(request))
    with mount_point.prepared(request.directory) as point:
        with loading_modules():
            from aeorsync.cli.mount import past, running  # noqa: PLC0415  # loads HTTP

        code = (
            past.mount_past(request, point, at=moment, snapshot=snapshot)
            if is_past
            else running.run_mount(request, point)
        )
    raise typer.Exit(code)


def _prepare_for_others(directory: Path) -> None:
    # Otherwise a strict umask would close every directory that the mount creates or downloads.
    os.umask(_OPEN_UMASK)
    for parent in reversed(directory.parents):
        with suppress(OSError):  # it is created later, or reported then
            if not parent.stat().st_mode & stat.S_IXOTH:
                print_escaped_warning(
                    f"Not all users may enter {parent}, so they cannot reach the mount."
                    " A directory in /srv or /mnt avoids that."
                )
                return


def _run_subcommand(
    name: str, paths: list[str], flags: Mapping[str, bool], *, as_json: bool
) -> None:
    allowed = {
        "release": ["--withheld"]
        if flags["--withheld"]
        else ["--delete-local", "--delete-remote"],
        "forget": ["--keep-files" if flags["--keep-files"] else "--discard-unsent"],
    }.get(name, [])
    others = without_keys(flags, allowed)
    reject_incompatible_flags(f"aeorsync mount {name}", others)
    takes_several = name in {"pin", "unpin"}
    if (not paths and name != "status") or (len(paths) > 1 and not takes_several):
        what = "the paths" if takes_several else "one mounted directory"
        raise UsageError(f"specify {what} after {name}; see aeorsync mount --help")
    with loading_modules():
        from aeorsync.cli.mount import pins, records, status  # noqa: PLC0415  # loads the ledger

    match name:
        case "status":
            raise typer.Exit(status.show_status(paths[0] if paths else None, as_json=as_json))
        case "pin" | "unpin":
            (pins.pin if name == "pin" else pins.unpin)(paths, as_json=as_json)
        case "forget":
            may_discard, keeps_files = flags["--discard-unsent"], flags["--keep-files"]
            records.forget(
                paths[0], may_discard=may_discard, keeps_files=keeps_files, as_json=as_json
            )
        case "restore":
            records.restore(paths[0], as_json=as_json)
        case _ if flags["--withheld"]:
            records.release_withheld(paths[0], as_json=as_json)
        case _:
            sides = [side for side in ("local", "remote") if flags[f"--delete-{side}"]]
            records.release(paths[0], sides, as_json=as_json)
