"""Frees the space of deselected subfolders (`setup.nesting`), and prints what is kept."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from aeorsync.cli.printing import print_notice
from aeorsync.config.folders import SyncFolder
from aeorsync.config.requests import to_command_error
from aeorsync.core.plurals import format_count, format_size
from aeorsync.device.folder.download.free_space import KeptFile
from aeorsync.device.setup.logins import server_of
from aeorsync.device.setup.nesting import Subfolder, find_nested
from aeorsync.errors import AeorError
from aeorsync.runtime import presence

_MAX_SHOWN: Final = 10


@contextmanager
def separating(folder: SyncFolder) -> Iterator[set[Path]]:
    """Deselect what a folder has in common with others, and free that space after the block.

    Yields the local paths of the outer folders. The block must sync them as well as ``folder``,
    because a deselection follows a rename only once a pass has seen the directory.
    """
    nested = list(find_nested(folder))
    for _, subfolder in nested:
        subfolder.select(is_synced=False)
    copies = [
        (inner, subfolder) for inner, subfolder in nested if presence.exists(subfolder.local)
    ]
    for inner, subfolder in copies:
        if any(presence.glob(subfolder.local, "*")):
            print_notice(f"{inner.local} takes the place of {subfolder.local}.")
    yield {subfolder.outer.local for _, subfolder in nested} - {folder.local}
    for _, subfolder in copies:
        free_subfolder(subfolder)


def free_subfolder(subfolder: Subfolder) -> list[str]:
    """Free the space of a deselected subfolder, print the result, and return the paths kept."""
    try:
        freed = subfolder.free_space()
    except AeorError as error:
        print_notice(f"To free the space of {subfolder.local}, run aeorsync remove for it later.")
        raise to_command_error(server_of(subfolder.outer), error) from error
    if freed.files:
        print_notice(
            f"Removed {format_count(freed.files, 'file')} ({format_size(freed.size)}) from "
            f"{subfolder.local}. Nothing was deleted on the server."
        )
    if freed.kept:
        print_notice(f"Kept there, and no longer synced: {format_count(len(freed.kept), 'path')}")
    print_kept_files(freed.kept)
    return [one.path for one in freed.kept]


def print_kept_files(kept: Sequence[KeptFile]) -> None:
    """Print the first few paths, each with the reason why the server's copy cannot replace it."""
    for one in kept[:_MAX_SHOWN]:
        print_notice(f"  {one.path}: {one.why}")
    if len(kept) > _MAX_SHOWN:
        print_notice(f"  and {len(kept) - _MAX_SHOWN:,} more")
