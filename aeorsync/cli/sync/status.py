"""``aeorsync sync status``: shows the status of synced folders (`folder_status`)."""

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final

import msgspec
from rich.console import Console
from rich.text import Text

from aeorsync.cli.commands import UsageError
from aeorsync.cli.output.tables import format_time_ago
from aeorsync.cli.output.wrapping import wrap_words
from aeorsync.cli.suggested_commands import attention_command
from aeorsync.cli.sync.held_deletions import put_commands_on_own_lines
from aeorsync.cli.sync.messages import prefix_with_path
from aeorsync.cli.sync.withheld_lists import describe_withheld
from aeorsync.config.folders import parse_local
from aeorsync.config.hints import ACCEPT_COMMAND, FIRST_INVITE_COMMAND
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.target import is_unconfigured, stored_ca_file
from aeorsync.config.values import RawValue
from aeorsync.config.xdg import app_directory
from aeorsync.core.plurals import format_size
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.private_key import compute_state_code, read_key
from aeorsync.device.folder.ledger.registry import (
    MAX_LISTED,
    DelayedPath,
    FolderRecord,
    FolderState,
    StatusRecord,
)
from aeorsync.device.folder.local_checks.linked_folders import (
    describe_linked_folder,
    find_linked_folder,
)
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.moves.selection import configured_paths
from aeorsync.device.service.attention import AttentionList, read_attention
from aeorsync.device.service.folder_list import (
    list_running_mounts,
    list_unstarted_folders,
    read_held_deletions,
)
from aeorsync.device.service.folder_status import (
    ClientState,
    FolderStatus,
    describe_pause,
    read_status,
)
from aeorsync.device.service.mounts import refuse_mount
from aeorsync.device.service.user_records import user_registry
from aeorsync.errors import AeorError
from aeorsync.remote.address_cache import Route, cluster_cache
from aeorsync.runtime import command_lines
from aeorsync.runtime.command_lines import MountNames, command_line
from aeorsync.runtime.redact import redact

_MAX_SHOWN: Final = 20
_MAX_LINKS_SHOWN: Final = 5
_CLIENT_STATE_LABELS: Final = {
    ClientState.NONE: "no client is running",
    ClientState.RUNNING: "a client is running",
    ClientState.STARTING: "the client is starting",
    ClientState.WATCHING: "watching",
    ClientState.WAITING: "the client keeps trying",
    ClientState.PAUSED: "paused by another command",
    ClientState.NOT_RESPONDING: "the client does not respond",
}
_MOUNT_STATE_LABELS: Final = {
    ClientState.NONE: "not mounted",
    ClientState.WATCHING: "mounted",
    ClientState.WAITING: "mounted, and keeps trying",
}
_STATE_STYLES: Final = {
    FolderState.NEW: "dim",
    FolderState.SYNCED: "green",
    FolderState.WAITING: "yellow",
    FolderState.CONFLICTS: "yellow",
    FolderState.OFFLINE: "yellow",
    FolderState.PROBLEMS: "red",
    FolderState.STOPPED: "red",
    FolderState.PAUSED: "yellow",
}
_STATES_WORST_FIRST: Final = (
    FolderState.STOPPED,
    FolderState.OFFLINE,
    FolderState.PROBLEMS,
    FolderState.PAUSED,
    FolderState.WAITING,
    FolderState.CONFLICTS,
    FolderState.SYNCED,
    FolderState.NEW,
)


def show_status(local: str | None, *, as_json: bool, with_attention: bool = True) -> int:
    """Print the status of folders, and return the exit code of the worst."""
    registry = user_registry()
    found, unstarted = registry.all(), list_unstarted_folders()
    if local is not None:
        path = registry.recorded_spelling(parse_local(RawValue(local, "LOCAL")))
        refuse_mount(path, "status")
        found = registry.containing(path)
        unstarted = [one for one in unstarted if path.is_relative_to(one[0].status_record.local)]
        if not (found or unstarted):
            raise UsageError(f"{path} is not in a synced folder; aeorsync sync status lists them")
    shown = [(status, record) for record, _ in found if (status := read_status(record))]
    shown += unstarted
    statuses = [status for status, _ in shown]
    mounts = list_running_mounts() if local is None else []
    attention = read_attention([*statuses, *(mount.status for mount in mounts)])
    if as_json:
        objects = [status_to_dict(status, record) for status, record in shown]
        document = {"folders": objects, **attention_fields(attention)}
        print(json.dumps(document))  # noqa: T201 - this line is the product
    else:
        console = status_console()
        for status, record in shown:
            print_status(console, status, record)
        if not shown:
            console.print(wrap_words(console, Text(_explain_no_folders(), "dim")))
        if with_attention:
            print_attention(console, attention)
    return worst_exit_code(statuses)


def _explain_no_folders() -> str:
    if not is_unconfigured():
        return "No synced folders. To sync one: aeorsync add FOLDER"
    return (
        f"No synced folders. To begin, run on your server: {FIRST_INVITE_COMMAND}. "
        f"Then run on this computer: {ACCEPT_COMMAND}"
    )


def status_console() -> Console:
    """Return a console that prints names literally, and leaves wrapping to the caller."""
    return Console(highlight=False, markup=False, emoji=False, soft_wrap=True)


def print_status(
    console: Console, status: FolderStatus, record: FolderRecord, mount: MountNames | None = None
) -> None:
    """Print the status of a synced folder, or of a ``mount``."""
    for line in _status_lines(status, _private_state_code(record), mount):
        console.print(wrap_words(console, line))
    if mount is None:
        for line in _linked_folder_lines(record, status.status_record):
            console.print(wrap_words(console, line))


def print_attention(console: Console, lists: Sequence[AttentionList]) -> None:
    """Print what needs attention. Each command has its own line, so it can be copied."""
    for attention in lists:
        age = "" if attention.is_current else f" (as of {format_time_ago(attention.received_at)})"
        lines = [Text(f"Needs attention on {attention.reported_by}{age}:", "bold yellow")]
        for item in attention.items:
            lines.append(Text(f"  {item.text}"))
            if item.command:
                command = attention_command(
                    TargetNode(attention.url, None), item.kind, item.command
                )
                lines.append(Text(f"    {command}", "cyan"))
        for line in lines:
            console.print(wrap_words(console, line))


def attention_fields(lists: Sequence[AttentionList]) -> dict[str, Any]:
    """Return the JSON field for what needs attention; no field if nothing does."""
    return {"attention": msgspec.to_builtins(lists)} if lists else {}


def worst_exit_code(statuses: Sequence[FolderStatus]) -> int:
    """Return the exit code of the folder with the worst status."""
    worst = min(statuses, key=_severity_rank, default=None)
    code = Exit.OK if worst is None else worst.exit_code
    has_settings_problem = any(status.status_record.settings_problem for status in statuses)
    return Exit.CONFIG if has_settings_problem and not code else code


def _severity_rank(status: FolderStatus) -> tuple[int, bool]:
    state = status.status_record.state
    return _STATES_WORST_FIRST.index(state), status.exit_code != Exit.MASS_DELETION


def _private_state_code(record: FolderRecord) -> str:
    """Return the state code that all in-sync devices of a private folder share."""
    with suppress(AeorError):
        if (key := read_key(record.folder)) is not None and record.has_ledger:
            return compute_state_code(key, record.ledger)
    return ""


def status_to_dict(status: FolderStatus, record: FolderRecord) -> dict[str, Any]:
    """Return the JSON object of a folder's status."""
    fields = {
        **msgspec.to_builtins(status.status_record),
        "is_running": record.is_running or status.client is not ClientState.NONE,
        "client": status.client.value,
        "advice": status.advice,
        "pause": msgspec.to_builtins(status.pause),
        "held": held_to_dicts(status, record),
    }
    return {**fields, "state_code": code} if (code := _private_state_code(record)) else fields


def held_to_dicts(status: FolderStatus, record: FolderRecord) -> list[dict[str, Any]]:
    """Return the JSON objects of a folder's held deletions."""
    return [
        {
            "side": one.side.value,
            "count": one.count,
            "restore": one.restore,
            "release": one.release,
        }
        for one in read_held_deletions(record, status.status_record)
    ]


def _status_lines(status: FolderStatus, code: str, mount: MountNames | None) -> Iterator[Text]:
    stored = status.status_record
    arrow = {"pull": "<-", "push": "->"}.get(stored.direction, "<->")
    remote = redact(f"{_address_in_use(stored)}{stored.current_path}")
    yield Text.assemble((redact(stored.local), "bold"), f" {arrow} {remote}")
    state, client = _describe_state(stored, status.client), _CLIENT_STATE_LABELS[status.client]
    if mount is not None:
        client = _MOUNT_STATE_LABELS.get(status.client, client)
    if status.pause is not None and stored.state is FolderState.PAUSED:
        state = describe_pause(status.pause)
        client = client if status.client is ClientState.NONE else "a client is waiting"
    yield Text.assemble(
        "  ",
        (state, _STATE_STYLES[stored.state]),
        f"; {client}; last pass {format_time_ago(stored.last_pass)}",
    )
    yield from _message_lines(stored.reason)
    yield from _message_lines(status.advice)
    if status.pause is not None:
        lead = "To resume" if stored.state is FolderState.PAUSED else "A pause is set. To end it"
        command = command_line("sync", "resume", stored.local)
        yield Text(f"  {lead}: {redact(command)}", "dim")
    for line in _message_lines(stored.settings_problem):
        line.stylize("red")
        yield line
    yield from _other_tool_lines(stored)
    yield from _excluded_lines(stored)
    if code:
        yield Text(f"  private; state {code}, the same on every device that is in sync")
    if stored.waiting and stored.state is not FolderState.WAITING:
        yield Text(f"  {stored.waiting} path{'s' * (stored.waiting != 1)} not synced yet")
    for late in stored.late[:_MAX_SHOWN]:
        yield Text.assemble(
            "  ", (late.why, "yellow"), f" {redact(late.path)}{_format_transferred(late)}"
        )
    # In a mount, a file that is not downloaded has no copies either.
    without_copies = "one side deleted it" if mount is None else "its versions are on the server"
    for copies in stored.conflicts[:_MAX_SHOWN]:
        beside = ", ".join(map(redact, copies.copies)) or without_copies
        yield Text.assemble("  ", ("conflict", "yellow"), f" {redact(copies.path)}: {beside}")
    yield from _and_more_line(stored.conflict_count, len(stored.conflicts[:_MAX_SHOWN]))
    yield from _problem_lines(stored, "sync" if mount is None else "mount")
    if mount is not None and stored.conflicts:
        first_path = stored.conflicts[0].path
        show = mount.server_command(["conflicts", "show"], first_path)
        resolve = mount.server_command(["conflicts", "resolve"], first_path, "--pick", "1")
        advice = f"To compare the versions, run `{show}`. To keep the first, run `{resolve}`."
        yield from _message_lines(advice)
    elif stored.conflict_count:
        command = command_line("conflicts", "list", stored.local)
        yield Text(f"  To resolve them, start with: {redact(command)}", "dim")


def _problem_lines(stored: StatusRecord, command: str) -> Iterator[Text]:
    label = ProblemReason.WITHHELD.value
    withheld = [(one.path, one.message) for one in stored.problems if one.why == label]
    others = [one for one in stored.problems if one.why != label][:_MAX_SHOWN]
    texts = [
        (one.why, put_commands_on_own_lines(prefix_with_path(one.path, one.message)))
        for one in others
    ]
    status_command = command_line(command, "status", "--json")
    texts += ((label, text) for text in describe_withheld(withheld, status_command))
    for why, text in texts:
        yield Text.assemble("  ", (why, "red"), f" {text}")
    count = max(stored.problem_count, len(stored.problems))
    yield from _and_more_line(count, len(others) + len(withheld))


def _address_in_use(stored: StatusRecord) -> str:
    """Return the address that a folder used last. Its own URL may be that of a lost node."""
    with suppress(AeorError):
        ca_file = stored_ca_file(stored.url, stored.profile)
        cache = cluster_cache(app_directory("XDG_STATE_HOME"), ca_file)
        if cache is not None:
            return cache.read().routes.get(stored.url, Route()).last_url or stored.url
    return stored.url


def _message_lines(message: str) -> Iterator[Text]:
    """Yield the lines of a message. Each command has its own line, so it can be copied."""
    for line in f"  {put_commands_on_own_lines(redact(message))}".splitlines() if message else ():
        yield Text(line)


def _describe_state(stored: StatusRecord, client: ClientState) -> str:
    text = ""
    # Without a client, nothing is known about the time since the last pass.
    is_current = client is not ClientState.NONE
    match stored.state:
        case FolderState.SYNCED:
            text = "in sync" if is_current else "in sync at the last pass"
            if stored.problems:  # skipped on purpose, as local changes are in a one-way folder
                text += ", except for the paths below"
        case FolderState.WAITING:
            count = max(stored.waiting, stored.problem_count)
            left = f", {format_size(stored.bytes_left)} to go" if stored.bytes_left else ""
            text = "not in sync yet" + f": {count} path{'s' * (count != 1)}{left}" * bool(count)
        case FolderState.CONFLICTS:
            text = "in sync, " * is_current + f"{stored.conflict_count} in conflict"
        case FolderState.PROBLEMS:
            text = (
                f"not in sync: {stored.problem_count} problem{'s' * (stored.problem_count != 1)}"
            )
        case FolderState.OFFLINE:
            since = format_time_ago(stored.offline_since)
            text = f"offline for {_strip_ago(since)}" if is_current else f"went offline {since}"
        case FolderState.STOPPED:
            is_waiting = stored.cause and is_current
            text = (
                f"waiting for {_strip_ago(format_time_ago(stored.since))}"
                if is_waiting
                else "stopped"
            )
        case FolderState.PAUSED:
            text = "paused"
        case FolderState.NEW:
            text = "never completed a sync"
    return text


def _strip_ago(since: str) -> str:
    return since.removesuffix(" ago")


def _format_transferred(late: DelayedPath) -> str:
    """Return how much of a large file was transferred."""
    return f": {format_size(late.done)} of {format_size(late.size)}" if late.size else ""


def _and_more_line(count: int, shown: int) -> Iterator[Text]:
    if count > shown:
        listed = "them" if count <= MAX_LISTED else f"the first {MAX_LISTED}"
        yield Text(f"  ... and {count - shown} more; --json lists {listed}", "dim")


def _excluded_lines(stored: StatusRecord) -> Iterator[Text]:
    """Name the deselected directories that exist here, because they look like synced ones."""
    if stored.options:
        for path in configured_paths(stored.options.exclude) | stored.deselected:
            if os.path.lexists(f"{stored.local}/{path}"):
                yield Text(f"  excluded {redact(path)}: its files here are not synced", "yellow")


def _linked_folder_lines(record: FolderRecord, stored: StatusRecord) -> Iterator[Text]:
    """Name the user's symlinks to unsynced directories, because they look like synced ones."""
    links = []
    with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
        links = [path for path in ledger.find_symlinks() if not stored.scope.is_shared(path)]
    targets = ((path, find_linked_folder(Path(stored.local), path)) for path in links)
    unsynced = (
        (path, target)
        for path, target in targets
        if target is not None and not user_registry().containing(target)
    )
    for path, target in islice(unsynced, _MAX_LINKS_SHOWN):
        yield from _message_lines(f"link {path}: {describe_linked_folder(target)}")


def _other_tool_lines(stored: StatusRecord) -> Iterator[Text]:
    if stored.other_tool_data:
        paths = list(map(stored.scope.absolute, stored.other_tool_data[:_MAX_SHOWN]))
        command = command_lines.join(
            ["aeorsync", "rm", "-r", *(stored.url + path for path in paths)]
        )
        yield from _message_lines(
            "The server still has trash or state of another sync tool, which everyone with access "
            f"to the folder can read. To remove it there, run `{command}`"
        )
