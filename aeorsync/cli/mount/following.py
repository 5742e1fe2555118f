"""Orders a restore on the server between the syncs of the mount in which its path lies."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.mount.status import read_mount_status
from aeorsync.cli.printing import print_notice
from aeorsync.cli.synced_paths import find_synced_paths
from aeorsync.config.values import Exit
from aeorsync.device.folder.ledger.pause import request_pause
from aeorsync.device.folder.ledger.scratch import scratch_copy
from aeorsync.device.folder.model import local
from aeorsync.device.folder.on_demand.status import find_unsent
from aeorsync.device.service.folder_status import ClientState
from aeorsync.device.service.mount_point import find_mount
from aeorsync.device.service.mounts import MountState, refuse_mount
from aeorsync.device.service.unsent import list_some
from aeorsync.errors import BusyError, StartupError
from aeorsync.runtime import clock
from aeorsync.runtime.command_lines import command_line

_POLL_S: Final = 0.2
_STALLED_S: Final = 20.0
_SYNCING: Final = frozenset({ClientState.STARTING, ClientState.WATCHING})


@contextmanager
def in_step_with_mount(where: ServerPath, *, is_dry: bool, is_held: bool) -> Iterator[ServerPath]:
    """Yield the path to restore. For a path in a mount, that is only the path on the server.

    Before the block, the mount uploads its changes at the path. Afterwards, it shows the result.

    Raises:
        StartupError: Changes at the path are not uploaded, and would later undo a restore.
    """
    synced = [] if where.local is None else find_synced_paths(str(where.local))
    if not (synced and synced[0].record.is_mount):
        yield where
        return
    state, inner = (
        find_mount(synced[0].status.local, "PATH")[0],
        "/".join(synced[0].relative.parts),
    )
    if is_held:
        refuse_mount(state.directory, "restore")
    if not is_dry:
        _wait_for_uploads(state, inner)
    yield replace(where, local=None)
    if not (is_dry or _sync_again(state)):
        text = f"{state.directory} shows the server's state when it next syncs; see"
        text += f" {command_line('mount', 'status', state.directory)}"
        print_notice(text)


def _wait_for_uploads(state: MountState, inner: str) -> None:
    now = clock.SystemClock().monotonic
    last, progressed_at = None, now()
    while unsent := _find_unsent_below(state, inner):
        status = read_mount_status(state)
        if last != (progress := (len(unsent), status.status_record.bytes_left)):
            last, progressed_at = progress, now()
        if status.client not in _SYNCING or now() - progressed_at >= _STALLED_S:
            raise StartupError(
                f"nothing was restored, because the mount has not uploaded {list_some(unsent)}."
                f" To see why, run `{command_line('mount', 'status', state.directory)}`",
                Exit.PROBLEMS,
            )
        clock.sleep(_POLL_S)


def _find_unsent_below(state: MountState, inner: str) -> list[str]:
    # A scan writes to its ledger, so it gets a copy.
    with scratch_copy(state.record.ledger) as ledger:
        return [
            path for path in find_unsent(state.backing, ledger) if local.is_inside(path, inner)
        ]


def _sync_again(state: MountState) -> bool:
    """Make the mount reopen its folder, and return whether it has then completed a pass."""
    now = clock.SystemClock().monotonic
    deadline = now() + _STALLED_S
    with suppress(BusyError), request_pause(state.record.folder):
        while state.record.is_running and now() < deadline:
            clock.sleep(_POLL_S)
    while now() < deadline and (client := read_mount_status(state).client) in _SYNCING:
        if client is ClientState.WATCHING:
            return True
        clock.sleep(_POLL_S)
    return False
