"""Finds the folders to sync: one from the command line, or those of ``aeorsync.toml``."""

from collections.abc import Sequence

import msgspec

from aeorsync.config import folders as table
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import Exit
from aeorsync.config.values import Given, parse_consistency
from aeorsync.errors import StartupError


class Flags(msgspec.Struct, frozen=True, kw_only=True):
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


def chosen(
    local: str | None, remote: str | None, flags: Flags, *, config: str | None, is_all: bool
) -> tuple[SyncFolder, ...]:
    """Return the folders to sync; at least one."""
    if not is_all:
        if local is None or remote is None or config is not None:
            text = "say LOCAL and REMOTE_URL, or --all; see aeorsync sync --help"
            raise StartupError(text, Exit.USAGE)
        return (named(local, remote, flags),)
    if local is not None or flags != Flags():
        text = "--all takes folders and their options from aeorsync.toml: say one or the other"
        raise StartupError(text, Exit.USAGE)
    return configured(config)


def named(local: str, remote: str, flags: Flags) -> SyncFolder:
    """Return the folder that the command line names."""
    level = flags.consistency
    return SyncFolder(
        local=table.parse_local(Given(local, "LOCAL")),
        remote=table.parse_remote(Given(remote, "REMOTE_URL")),
        profile=flags.profile,
        private=flags.private,
        direction=table.parse_direction(Given(flags.direction or "both", "--direction")),
        include=table.parse_globs(flags.include or (), "--include"),
        exclude=table.parse_globs(flags.exclude or (), "--exclude"),
        max_delete=table.parse_max_delete(Given(flags.max_delete or "50%", "--max-delete")),
        delete_local=flags.delete_local is not False,
        delete_remote=flags.delete_remote is not False,
        consistency=None if level is None else parse_consistency(Given(level, "--consistency")),
    )


def configured(config: str | None) -> tuple[SyncFolder, ...]:
    """Return the folders of ``aeorsync.toml``; at least one."""
    file = table.find(config)
    found = table.load(file) if file.exists() else ()
    if not found:
        text = "lists no folder" if file.exists() else "is not there; it lists the folders to sync"
        raise StartupError(f"{file} {text}: write a [[sync]] table for each", Exit.CONFIG)
    return found
