"""Waits for a running client to upload a path that was created a moment ago."""

import os
from pathlib import Path
from typing import Final

from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.private.local import enclosing_private_folder
from aeorsync.config.values import CommandError
from aeorsync.device.service.user_records import user_registry
from aeorsync.runtime import clock

_POLL_S: Final = 0.5
_MAX_POLLS: Final = 30


def wait_for_upload(target: ServerPath) -> None:
    """Wait a limited time for the server to have a path, if a client here is uploading it."""
    if not _is_watched(target):
        return
    for _ in range(_MAX_POLLS):
        try:
            if run_with_client(target.node, lambda client: client.exists(target.path)):
                return
        except CommandError:  # the command's own request reports that
            return
        clock.sleep(_POLL_S)


def _is_watched(target: ServerPath) -> bool:
    """Whether a server's path exists in a plain folder that a client is uploading from."""
    for record, status in user_registry().all():
        relative = status.scope.relative(target.path)
        if not relative or status.direction == "pull" or not status.has_address(target.node.url):
            continue
        local = Path(status.local, relative)
        if record.is_running and os.path.lexists(local) and not enclosing_private_folder(local):
            return True
    return False
