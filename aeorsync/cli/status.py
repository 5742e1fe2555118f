"""``aeorsync status``: shows whether the files are safe, and the problems of a running node."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer
from rich.console import Group, RenderableType
from rich.text import Text

from aeorsync.cli.admin.peers import explain_no_peers
from aeorsync.cli.admin.suspensions import list_suspensions
from aeorsync.cli.attention import describe_evictions, fetch_attention, render_attention
from aeorsync.cli.cluster.safety import fetch_safety, node_names, render_answer, render_nodes
from aeorsync.cli.commands import Commands, flag
from aeorsync.cli.expiries import Expiry, list_expiring, render_expiring
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.node_requests import escape_json
from aeorsync.cli.output.tables import connection_notes, peers_table
from aeorsync.cli.output.text import format_time, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.folders import SyncFolder, find_config_file, load_if_exists
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_count, format_size
from aeorsync.errors import DeniedError, StartupError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.attention import NO_BACKUP_ADVICE, UNKNOWN_BACKUP

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.attention import AttentionItem
    from aeorsync.wire.conflicts import ConflictsReply
    from aeorsync.wire.safety import SafetyReply
    from aeorsync.wire.status import BackupStatus, ExposedKey, StatusReply

commands = Commands()


@commands.command("status")
def status(
    *,
    check: Annotated[
        bool, flag("--check", "Exit with code 36 if anything needs your attention.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Show whether your files are safe, and the problems and conflicts of a running node.

    This requires a root key. On a computer that was invited, it shows the synced folders instead.
    """
    node = at_living_node(caller.node)
    try:
        reply: JsonOf[StatusReply] = send_request(node, "GET", "/sync/status")
    except CommandError as error:
        if not isinstance(error.__cause__, DeniedError):
            raise
        raise typer.Exit(_show_folders_instead(caller, node, check=check)) from None
    conflicts: JsonOf[ConflictsReply] = send_request(node, "GET", "/sync/conflicts")
    suspensions = list_suspensions(node)
    safety = fetch_safety(node)
    attention = fetch_attention(node)
    expiring = list_expiring(node)
    storage, storage_lines = _check_storage(caller, node)
    extra_fields = {
        **({"storage": storage} if storage else {}),
        **({"attention": attention} if attention else {}),
        **({"expiring": expiring} if expiring else {}),
        **({"suspensions": suspensions} if suspensions else {}),
        "safety": safety,
        "url": node.request_url,
        "conflict_count": len(conflicts["items"]),
        "more_conflicts": conflicts["more"],
    }
    printable = escape_json(reply)
    warnings: list[RenderableType] = [
        *render_attention(attention or [], node, has_answer=safety is not None),
        *_render_exposed_keys(printable["exposed_keys"], node),
    ]
    if reply["full_disk"] and not caller.as_json:
        warnings += _render_trash_size(node)
    notes = (
        describe_evictions(printable["old_versions"], attention or []),
        printable["untrusted_proxy"],
    )
    warnings += (Text(f"  {note}", "yellow") for note in notes if note)
    caller.show(
        {**reply, **extra_fields},
        lambda _: [
            *_render_cluster(printable, escape_json(safety), node),
            Text(),
            *_render_status(printable, conflicts, warnings, expiring, node),
            *storage_lines,
        ],
    )
    if check:
        _require_no_attention(attention, node)
        if safety is None:  # the list may then lack missing copies
            raise CommandError(f"{node.request_url} cannot tell whether the files are safe")
        if safety["state"] == "unknown":  # the list gives a silent node some time to return
            raise CommandError("it is not known yet whether the files are safe; check again soon")


def _check_storage(caller: RequestOptions, node: TargetNode) -> tuple[list[object], list[Text]]:
    """Return the JSON and the lines about the folders here that share blocks with a node."""
    listed: Sequence[SyncFolder] = ()
    with suppress(StartupError):  # `sync status` reports broken settings
        listed = load_if_exists(find_config_file())
    if not listed:
        return [], []
    # Imported here: they load the sync client.
    from aeorsync.cli.devices.shared_blocks import render_storage  # noqa: PLC0415
    from aeorsync.device.setup.logins import is_on_server  # noqa: PLC0415
    from aeorsync.device.setup.shared_blocks import measure_lending_folders  # noqa: PLC0415

    if caller.url or caller.profile:
        listed = [folder for folder in listed if is_on_server(folder, node)]
    measured = measure_lending_folders(listed)
    lines = [line for storage in measured for line in render_storage(storage)]
    return msgspec.to_builtins(measured), lines


def _require_no_attention(attention: list[JsonOf[AttentionItem]] | None, node: TargetNode) -> None:
    """End the command with a code other than 0, unless the attention list is known to be empty."""
    if attention is None:
        raise CommandError(
            f"{node.request_url} cannot tell whether anything needs attention. Use a root key or "
            "a login"
        )
    if attention:
        raise typer.Exit(Exit.ATTENTION)


def _render_cluster(
    reply: JsonOf[StatusReply], safety: JsonOf[SafetyReply] | None, node: TargetNode
) -> list[RenderableType]:
    """Render the answer and the nodes. Without an answer, render the peer connections."""
    lines = [*render_answer(safety, node), Text()]
    if safety:
        absence = reply["absence"]
        # While a decision is due, each connection only repeats what the attention list explains.
        awaits_decision = absence is not None and absence["files"] is not None
        notes = [] if awaits_decision else connection_notes(reply["peers"], node_names(safety))
        lines.append(Group(render_nodes(safety), *notes))
    elif reply["peers"]:
        lines.append(peers_table(reply["peers"]))
    if not reply["peers"]:
        lines.append(Text(explain_no_peers(node), "dim"))
    return lines


def _render_trash_size(node: TargetNode) -> list[RenderableType]:
    """Render how much of a full disk the trash takes. The node has to read all of the trash."""
    # Imported here: a healthy node needs neither.
    from aeorsync.cli.file_client import run_with_client  # noqa: PLC0415
    from aeorsync.cli.files.disk_usage import fetch_trash_size  # noqa: PLC0415

    size = None
    with suppress(CommandError):  # a failing disk must not hide the rest of the status
        size = run_with_client(node, lambda client: fetch_trash_size(client, "/"))
    if not size:
        return []
    return [
        Text(f"  Deleted files in the trash take up to {format_size(size)}.", "yellow"),
        Text('  To empty it, see "The disk is full" in docs/guide/troubleshooting.md', "yellow"),
    ]


def _show_folders_instead(caller: RequestOptions, node: TargetNode, *, check: bool) -> int:
    """Print the status of the synced folders, unless the caller asked about a particular node."""
    from aeorsync.cli.sync.status import show_status  # noqa: PLC0415  # loads the registry
    from aeorsync.device.service.folder_list import list_folders  # noqa: PLC0415

    attention = fetch_attention(node)
    warnings = render_attention(attention or [], node, has_answer=False)
    for line in (*warnings, *render_expiring(list_expiring(node))):
        print_lines(line, err=caller.as_json)
    if check:
        _require_no_attention(attention, node)
    if caller.as_json or caller.url or caller.key or caller.profile or not list_folders().folders:
        raise CommandError(
            f"only an administrator may see the status of {node.request_url}. For the folders of "
            "this computer, run: aeorsync sync status",
            Exit.NODE_REFUSED,
        )
    print_text(f"{node.request_url} responds. Only an administrator may see its status.", "dim")
    code = show_status(None, as_json=False, with_attention=False)  # it was printed above
    _, storage_lines = _check_storage(caller, node)
    print_lines(*storage_lines)
    return code


def _render_status(
    reply: JsonOf[StatusReply],
    conflicts: JsonOf[ConflictsReply],
    warnings: list[RenderableType],
    expiring: list[Expiry],
    node: TargetNode,
) -> list[RenderableType]:
    head = Text.assemble(
        (reply["name"] or "The node", "bold"),
        f" is running aeorsync {reply['version']} at ",
        (escape_unprintable(node.request_url), "bold"),
    )
    return [
        head,
        _render_conflict_count(conflicts, node),
        Text(f"  all data last read: {format_time(reply.get('last_read_at') or 0) or 'not yet'}"),
        *_render_backup(reply["backup"]),
        *warnings,
        *render_expiring(expiring),
    ]


def _render_backup(backup: JsonOf[BackupStatus] | None) -> Iterator[Text]:
    if backup:
        no_time = "unknown" if (backup["warning"] or "").startswith(UNKNOWN_BACKUP) else "none"
        yield Text(f"  last backup: {format_time(backup['last_success_at'] or 0) or no_time}")
        if checked_ms := backup["last_checked_at"]:
            yield Text(f"  backup fully checked: {format_time(checked_ms)}")
        if backup["warning"] == NO_BACKUP_ADVICE:
            yield Text(f"  {NO_BACKUP_ADVICE}", "yellow")


def _render_exposed_keys(keys: Sequence[JsonOf[ExposedKey]], node: TargetNode) -> Iterator[Text]:
    """Render the stored keys that need no attention, and the commands that purge all keys."""
    if invalid := [key for key in keys if not key["is_valid"]]:
        yield Text(
            "  The synced files contain keys that are not valid for this cluster:", "yellow"
        )
        for key in invalid:
            remark = " (deleted, but it can be restored)" if key["is_deleted"] else ""
            yield Text(f"    {escape_unprintable(key['path'])}{remark}", "yellow")
    if keys:
        yield Text("  To remove the files that contain keys, with all their versions:", "yellow")
    for path in dict.fromkeys(key["folder"] or key["path"] for key in keys):
        yield Text(f"    {node_command(node, 'purge', path)}", "cyan")


def _render_conflict_count(conflicts: JsonOf[ConflictsReply], node: TargetNode) -> Text:
    count = len(conflicts["items"])
    if not count:
        return Text("  no conflicts", "green")
    more = "more than " if conflicts["more"] else ""
    command = node_command(node, "conflicts", "list")
    return Text(f"  {more}{format_count(count, 'unresolved conflict')}: {command}", "yellow")
