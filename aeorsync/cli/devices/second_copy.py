"""Refuses a new folder on the server whose second copy cannot fit, and asks about one that can."""

import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.output.text import make_console
from aeorsync.cli.printing import print_notice
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.plurals import format_size
from aeorsync.device.setup import needed_space
from aeorsync.device.setup.needed_space import SizedFile, total_size, without_cloned
from aeorsync.device.setup.nesting import folders_on
from aeorsync.device.setup.node_disk import NodeDisk, find_node_disk
from aeorsync.errors import AeorError
from aeorsync.runtime.command_lines import command_line

_GUIDE_PAGE: Final = "docs/guide/existing-files.md"


def check_space(target: ServerPath, local: Path, *, can_clone: bool, may_ask: bool) -> None:
    """Raise `CommandError` if a new folder cannot fit, or the user declines. Changes nothing."""
    disk = find_node_disk(target.node, local, can_clone=can_clone)
    if disk is None:
        return
    try:
        with make_console(err=True).status("Measuring the folder"):
            uploads, downloads = _list_transfers(target, local, disk, can_clone=can_clone)
            most = least = total_size(uploads) + downloads
            if not disk.holds(most):
                least = needed_space.least_stored_size(local, uploads) + downloads
    except AeorError:  # the sync reports a folder that it cannot read
        return
    free = format_size(disk.free)
    if least > disk.free:
        need = f"{local} needs about {format_size(least)} on the server's disk, which has {free}"
        raise CommandError(f"{need} free; nothing was changed. {_advise(target)}")
    if not disk.holds(most):
        print_notice(
            f"{local} may not fit: it needs up to {format_size(most)} of {free} free. A full disk "
            f"stops everyone's uploads. {_advise(target)}"
        )
        _ask("Try it anyway?", may_ask=may_ask, default=False)
    elif most and not can_clone:
        print_notice(f"The second copy takes up to {format_size(most)} of {free} free.")
        _ask("Continue?", may_ask=may_ask, default=True)


def _ask(question: str, *, may_ask: bool, default: bool) -> None:
    if may_ask and sys.stdin.isatty() and not ask_yes_no(question, default=default):
        raise CommandError("nothing was changed")


def _advise(target: ServerPath) -> str:
    url = target.node.url + target.path
    mount = command_line("mount", url, "DIR", "--allow-other", "--service")
    return (
        "To keep the files only in the node, upload them in parts with `aeorsync put`, and delete "
        "each part here only if that succeeds and names no skipped files. Then give programs a "
        f"mount: `{mount}`. See {_GUIDE_PAGE}"
    )


def _list_transfers(
    target: ServerPath, local: Path, disk: NodeDisk, *, can_clone: bool
) -> tuple[list[SizedFile], int]:
    """Return the uploads that need space on the node's disk, and the size of such downloads."""
    remote = _list_server_files(target.node, target.path)
    downloads: Sequence[SizedFile] = ()
    if disk.has_folder and target.path != ROOT:  # there, the user may still decline large shares
        elsewhere = [folder.remote.path for folder in folders_on(target.node)]
        downloads = needed_space.find_downloads(local, target.path, remote, elsewhere)
    download_size = total_size(without_cloned(downloads, can_clone=can_clone))
    files = without_cloned(needed_space.list_local_files(local), can_clone=can_clone)
    uploads = needed_space.without_stored(files, remote)
    if not disk.holds(total_size(uploads) + download_size):  # only now is a full listing worth it
        uploads = needed_space.without_stored(files, _list_server_files(target.node, ROOT))
    return uploads, download_size


def _list_server_files(node: TargetNode, path: TreePath) -> list[SizedFile]:
    return run_with_client(node, partial(needed_space.list_server_files, path=path))
