"""Marks the local directory of a private folder, and warns of remaining plaintext risks."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.service.mounts import mounts_around
from aeorsync.errors import AeorError
from aeorsync.runtime import private_marker
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable


def mark_private(local: Path, registry: FolderRegistry) -> list[str]:
    """Write the private marker, and return warnings for the user. Blocking."""
    # First, because another sync drops its records of the folder when it sees the marker.
    warnings = list(_plaintext_upload_warnings(local, registry))
    if not private_marker.mark(local):
        warnings.append(
            f"{local} is not writable, so it has no private marker. Other users' syncs and copies"
            " of it are not protected from unencrypted uploads"
        )
    return [escape_unprintable(warning) for warning in warnings]


def _plaintext_upload_warnings(local: Path, registry: FolderRegistry) -> Iterator[str]:
    """Yield a warning for each unencrypted sync that has uploaded files of a directory."""
    if private_marker.is_marked(local):
        return
    real = Path(os.path.realpath(local))
    for record, stored in (*registry.all(), *mounts_around(app_directory("XDG_STATE_HOME"), real)):
        outer = os.path.realpath(stored.local)
        if stored.is_private or not real.is_relative_to(outer) or not record.has_ledger:
            continue
        inner = "/".join(real.relative_to(outer).parts)
        with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
            if next(ledger.synced_below(inner), None) is not None:
                url = stored.url + stored.scope.absolute(inner).rstrip("/")
                yield (
                    f"files of {local} were uploaded unencrypted before, and are still on the"
                    f" node. To remove them: {command_line('purge', url)}"
                )
