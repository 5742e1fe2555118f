"""``aeorsync mount status``: shows the status of mounts, without contacting a server."""

import json
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace
from rich.text import Text

from aeorsync.cli.sync.status import (
    attention_fields,
    held_to_dicts,
    print_attention,
    print_status,
    status_console,
    status_to_dict,
    worst_exit_code,
)
from aeorsync.config.xdg import app_directory
from aeorsync.core.plurals import format_size
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderState, StatusRecord
from aeorsync.device.service.attention import read_attention
from aeorsync.device.service.folder_status import ClientState, FolderStatus, read_status
from aeorsync.device.service.mount_point import mounts_containing, parse_real_path
from aeorsync.device.service.mounts import MountState, mount_states
from aeorsync.device.service.unsent import describe_unsent, find_unsent_changes
from aeorsync.errors import AeorError
from aeorsync.runtime.redact import redact

_MAX_PINS_SHOWN: Final = 20


def show_status(text: str | None, *, as_json: bool) -> int:
    """Print the status of mounts, and return the exit code of the worst.

    An unmounted one is shown if it needs attention, or was the last one at the given directory.
    """
    if text is None:
        states = mount_states(app_directory("XDG_STATE_HOME"))
    else:
        states = mounts_containing(parse_real_path(text, "DIR"))
    shown = []
    for state in states:
        status = read_mount_status(state)
        is_requested = text is not None and state is states[0]
        if is_requested or status.client is not ClientState.NONE or status.advice:
            shown.append((state, status))
    statuses = [status for _, status in shown]
    attention = read_attention(statuses)
    if as_json:
        objects = [_mount_to_dict(state, status) for state, status in shown]
        document = {"mounts": objects, **attention_fields(attention)}
        print(json.dumps(document))  # noqa: T201 - this line is the product
    else:
        console = status_console()
        for state, status in shown:
            print_status(console, state.hide_backing(status), state.record, state.names)
            for line in _storage_lines(state):
                console.print(Text(f"  {line}"))
        if not shown:
            console.print("Nothing is mounted. To start: aeorsync mount URL DIR", style="dim")
        print_attention(console, attention)
    return worst_exit_code(statuses)


def read_mount_status(state: MountState) -> FolderStatus:
    """Return the status of a mount's backing folder, corrected by the state of its process."""
    settings = state.settings
    status = read_status(state.record) or FolderStatus(
        StatusRecord(local=str(state.backing), url=settings.url, path=settings.path),
        ClientState.NONE,
    )
    stored = status.status_record
    waiting = replace(stored.without_failure(), state=FolderState.WAITING)
    if state.is_running:
        # The status file is current only while the backing folder is watched.
        is_between_syncs = status.client in {ClientState.NONE, ClientState.RUNNING}
        return FolderStatus(waiting, ClientState.STARTING) if is_between_syncs else status
    unsent = find_unsent_changes(state)
    count, advice = len(unsent), describe_unsent(state, unsent) if unsent else ""
    if stored.started_at:
        reason = "The mount's process ended without unmounting."
        stopped = replace(waiting, state=FolderState.STOPPED, reason=reason, waiting=count)
        advice = advice or f"To mount it again, run `{state.names.command}`."
        return FolderStatus(stopped, ClientState.NONE, advice)
    if count:
        return FolderStatus(replace(waiting, waiting=count, late=[]), ClientState.NONE, advice)
    if stored.last_pass and stored.state is not FolderState.PROBLEMS:
        # Whatever it waited for when it was unmounted no longer matters.
        result = FolderState.CONFLICTS if stored.conflict_count else FolderState.SYNCED
        stored = replace(waiting, state=result, waiting=0, bytes_left=0, late=[])
    return FolderStatus(stored, ClientState.NONE)


def _mount_to_dict(state: MountState, status: FolderStatus) -> dict[str, Any]:
    return {
        **status_to_dict(state.hide_backing(status), state.record),
        # Its commands are derived from the backing folder.
        "held": held_to_dicts(status, state.record),
        "pinned": _read_pins(state),
        "cache_bytes": state.settings.cache_bytes,
    }


def _storage_lines(state: MountState) -> list[str]:
    pins = _read_pins(state)
    lines = [f"pinned {redact(pin) or '(everything)'}" for pin in pins[:_MAX_PINS_SHOWN]]
    if len(pins) > _MAX_PINS_SHOWN:
        lines.append(f"... and {len(pins) - _MAX_PINS_SHOWN} more; --json lists them")
    return [*lines, f"{format_size(state.settings.cache_bytes)} cached"]


def _read_pins(state: MountState) -> list[str]:
    if state.record.has_ledger:
        with suppress(AeorError), Ledger(state.record.ledger, read_only=True) as ledger:
            return sorted(ledger.online.pins())
    return []
