"""Points ``aeorsync ls`` and ``get`` at a backup instead of a server."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import typer

from aeorsync.cli.file_client import InProcessNode
from aeorsync.cli.printing import print_warning
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.values import CommandError
from aeorsync.runtime import log
from aeorsync.server.backup_api import serve_backup
from aeorsync.storage.backup.inspection import OpenedBackup, inspect_backup


@dataclass(frozen=True, repr=False, eq=False, kw_only=True)
class _BackupOptions(RequestOptions):
    backup: OpenedBackup

    @property
    def node(self) -> InProcessNode:
        """The backup, at an address that no server has."""
        serve = partial(serve_backup, self.backup)
        return InProcessNode("http://localhost:0", None, open_connection=serve)


@contextmanager
def reading(folder: Path, *, as_json: bool) -> Iterator[RequestOptions]:
    """Return the options with which a file command reads a backup."""
    log.set_up("pretty", level=logging.CRITICAL)  # the command itself reports each failure
    with inspect_backup(folder) as backup:
        try:
            yield _BackupOptions(as_json=as_json, backup=backup)
        except (CommandError, typer.Exit):
            if backup.has_changed():
                print_warning("The backup was updated meanwhile. Run the command again.")
            raise
