"""Points ``aeorsync ls``, ``history`` and ``get`` at a backup instead of a server."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import typer

from aeorsync.cli.file_client import InProcessNode
from aeorsync.cli.printing import print_warning
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.node.server.backup_api import serve_backup
from aeorsync.node.storage.backup.inspection import OpenedBackup, inspect_backup
from aeorsync.node.storage.maintenance.verify import describe_range
from aeorsync.remote.backup_transport import NO_CONTENT
from aeorsync.runtime import log
from aeorsync.runtime.redact import escape_unprintable

_ADDRESS: Final = "http://localhost:0"  # no server has it


@dataclass(frozen=True, repr=False, eq=False, kw_only=True)
class _BackupOptions(RequestOptions):
    backup: OpenedBackup

    @property
    def node(self) -> InProcessNode:
        """The backup, served in this process."""
        serve = partial(serve_backup, self.backup)
        return InProcessNode(_ADDRESS, None, open_connection=serve)


def read_backup(
    folder: Path, command: Callable[..., None], *, as_json: bool, may_repeat: bool = True
) -> None:
    """Run a file command on a backup. The command receives its options as ``caller``.

    If damaged tree nodes stop the command and ``may_repeat`` is true, it runs again without the
    entries in those nodes. It then exits with a failure, because its result is incomplete.
    """
    log.set_up("pretty", level=logging.CRITICAL)  # the command itself reports each failure
    with inspect_backup(folder) as backup:
        for sentence in backup.damage:
            print_warning(f"In the backup, {sentence}.")
        try:
            _run_command(command, backup, as_json=as_json)
        except CommandError as error:
            may_be_damaged_tree = not error.is_reported and NO_CONTENT in error.message
            gaps = backup.skip_gaps() if may_repeat and may_be_damaged_tree else []
            if not gaps:
                raise
            for gap in gaps:
                paths = escape_unprintable(describe_range(gap))
                print_warning(f"The backup's list of files is damaged. Skipped: {paths}")
            _run_command(command, backup, as_json=as_json)
            raise typer.Exit(Exit.FAILED) from error


def _run_command(command: Callable[..., None], backup: OpenedBackup, *, as_json: bool) -> None:
    try:
        command(caller=_BackupOptions(as_json=as_json, backup=backup))
    except (CommandError, typer.Exit) as error:
        if backup.has_changed():
            print_warning("The backup was updated meanwhile. Run the command again.")
        if isinstance(error, CommandError) and error.message.startswith(_ADDRESS):
            # The client takes the backup for a server, and puts the cause after its own words.
            cause = error.message.split(": ", 1)[-1].partition("; ")[0]
            text = f"{backup.folder} cannot be read: {cause}. Fix that, and run the command again"
            raise CommandError(text, Exit.DATA_UNUSABLE, is_reported=error.is_reported) from error
        raise
