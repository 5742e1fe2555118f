"""Asks which large shares to leave out of a new folder, before its first sync downloads them."""

import sys
from contextlib import aclosing
from functools import partial
from typing import TYPE_CHECKING, Final

from aeorsync.cli.file_client import is_folder, run_with_client
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.output.text import make_console
from aeorsync.cli.people.requests import fetch_person
from aeorsync.cli.printing import print_notice
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.plurals import format_size
from aeorsync.device.service.selection import exclusion_pattern
from aeorsync.device.setup.new_shares import (
    create_share_directories,
    find_new_shares,
    usable_space,
)
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable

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
    free = usable_space(folder.local)
    shares = fetch_person(node)["shared"]
    for share, relative in find_new_shares(node, folder, shares).items():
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
        create_share_directories(folder, accepted)
    return tuple(patterns)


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
