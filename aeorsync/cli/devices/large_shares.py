"""Asks which large shares to leave out of a new folder, before its first sync downloads them."""

import os
import sys
from contextlib import aclosing, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.cli.file_client import is_folder, run_with_client
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.output.text import make_console
from aeorsync.cli.people.requests import fetch_person
from aeorsync.cli.printing import print_notice
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError, has_forbidden_character
from aeorsync.core.paths import ROOT, TreePath, is_inside, parse
from aeorsync.core.plurals import format_size
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.service.selection import exclusion_pattern
from aeorsync.device.service.user_records import user_registry
from aeorsync.device.setup.nesting import folders_on
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import volumes

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient

LARGE_SHARE_BYTES: Final = 500_000_000


def ask_about_large_shares(node: TargetNode, folder: SyncFolder) -> tuple[str, ...]:
    """Return ``exclude`` patterns for the large shares that the user at the terminal declines.

    In a home, a directory is created for each accepted share, so that the first pass does not
    hold that share back.
    """
    shows_shares = folder.home or folder.remote.path == ROOT
    if not (shows_shares and sys.stdin.isatty()):
        return ()
    patterns, accepted = [], []
    free = _free_space(folder.local)
    for share, relative in _find_new_shares(node, folder).items():
        size = _measure(node, share)
        if size < LARGE_SHARE_BYTES:
            continue
        question = (
            f"{escape_unprintable(share)} is shared with you, and needs {format_size(size)} of "
            f"{format_size(max(free, 0))} free. Download it to this computer?"
        )
        fits_easily = 2 * size <= free
        if ask_yes_no(question, default=fits_easily):
            free -= size
            accepted.append(relative)
        else:
            patterns.append(exclusion_pattern(relative))
            command = command_line("add", folder.local / relative)
            print_notice(f"It stays on the server. To download it later: {command}")
    if folder.home:
        _create_directories(folder, accepted)
    return tuple(patterns)


def _create_directories(folder: SyncFolder, shares: list[str]) -> None:
    """Create the directories of shares. If one is missing, the pass explains how to add it."""
    records = user_registry().records_for(folder.local, folder.remote.path)
    if any(record.has_ledger for record, _ in records):
        return  # if the folder was synced before, a new directory could look like an emptied one
    for relative in shares:
        with suppress(OSError):
            directory = (folder.local / relative).resolve()
            # The server chose the name, so it must not be trusted to stay inside the folder.
            if directory.is_relative_to(folder.local.resolve()):
                directory.mkdir(parents=True)


def _find_new_shares(node: TargetNode, folder: SyncFolder) -> dict[TreePath, str]:
    """Return the outermost shares that are not on this computer, with their paths in a folder."""
    shares = sorted(map(parse, fetch_person(node)["shared"]))
    scope = RemoteScope.from_path(folder.remote.path, is_home=folder.home)
    covered = [other.remote.path for other in folders_on(node)]
    new_shares = {}
    for share in shares:
        relative = scope.relative(share)
        if not relative or has_forbidden_character(relative):  # no pattern could name it
            continue
        is_covered = any(is_inside(share, path) for path in covered)
        if not (is_covered or os.path.lexists(folder.local / relative)):
            new_shares[share] = relative
        covered.append(share)  # the shares are sorted, so those inside this one come later
    return new_shares


def _measure(node: TargetNode, share: TreePath) -> int:
    """Return the size of a shared folder; 0 for a single file, or if it cannot be listed."""
    try:
        with make_console(err=True).status("Measuring what is shared with you"):
            return run_with_client(node, partial(_sum_sizes, share=share))
    except CommandError:  # the first pass reports that
        return 0


async def _sum_sizes(client: BaseClient, share: TreePath) -> int:
    size = 0
    if await is_folder(client, share):
        async with aclosing(client.list(share, depth=-1, after="")) as entries:
            async for entry in entries:
                size += entry.size
    return size


def _free_space(local: Path) -> int:
    """Return the free bytes on the disk of a folder that may not exist yet."""
    existing = next(path for path in (local, *local.parents) if path.exists())
    return volumes.space(existing).usable
