"""``aeorsync snapshots``: creates, lists, restores and deletes snapshots."""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import quote

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.commands import Commands, UsageError, argument, option
from aeorsync.cli.file_client import validate_path_argument
from aeorsync.cli.output.confirm import YesOption, confirm_at_terminal
from aeorsync.cli.output.text import (
    aligned_lines,
    format_time,
    join_printable,
    printable_text,
    skipped_private_lines,
)
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.snapshots import (
        DeletedSnapshotReply,
        RestoredPathReply,
        RestoredTreeReply,
        SnapshotReply,
        SnapshotsReply,
    )

EPILOG: Final = """\
Examples:

aeorsync snapshots create before-the-move

aeorsync snapshots restore before-the-move --path docs/plan.txt
"""
_RESTORE_TIMEOUT_S: Final = 3600.0
"""The timeout for restoring a whole tree."""
PRE_RESTORE_PREFIX: Final = "auto-pre-restore"
"""The name prefix of the snapshots taken before a restore. A timestamp follows it."""

SnapshotArgument = Annotated[str, argument("SNAPSHOT", "Name or id.")]
PathOption = Annotated[str | None, option("--path PATH", "Restore only this file or folder.")]


commands = Commands()


@commands.group("snapshots", EPILOG)
def snapshots() -> None:
    """Create, list and restore snapshots of a running node's files."""


@snapshots.command("list")
def list_snapshots(*, caller: RequestOptions) -> None:
    """List the snapshots, oldest first."""
    caller.show(_fetch_snapshots(caller), _render_snapshot_list)


@snapshots.command("create", epilog=EPILOG)
def create(
    name: Annotated[str, argument("NAME", "Name of the new snapshot.")],
    *,
    caller: RequestOptions,
) -> None:
    """Take a snapshot of all files. This is instant and uses almost no space."""
    reply: JsonOf[SnapshotReply] = caller.request("POST", "/versions/snapshots", {"name": name})
    caller.show(reply, _render_created_snapshot)


@snapshots.command("delete")
def delete(snapshot: SnapshotArgument, *, yes: YesOption = False, caller: RequestOptions) -> None:
    """Delete a snapshot on all nodes. Files that exist only in it are lost."""
    confirm_at_terminal(
        f"Delete the snapshot {escape_unprintable(snapshot)}? Files "
        "that exist only in it cannot be "
        "restored.",
        assume_yes=yes,
    )
    reply: JsonOf[DeletedSnapshotReply] = caller.request(
        "DELETE", f"/versions/snapshots/{quote(snapshot, safe='')}"
    )
    caller.show(reply, lambda it: [Text(f"deleted snapshot {it['name']}")])


@snapshots.command("restore", epilog=EPILOG)
def restore(
    snapshot: SnapshotArgument, *, path: PathOption = None, caller: RequestOptions
) -> None:
    """Restore all files, or one path, from a snapshot. The current state is saved first."""
    if path == "":
        # For example from an unset variable of a script.
        raise UsageError("--path is empty; omit it to restore everything")
    if snapshot == PRE_RESTORE_PREFIX:
        known = _fetch_snapshots(caller)["items"]
        snapshot = latest_pre_restore_snapshot([one["name"] for one in known])
    if path is None:
        # In this field the server looks for an id first, and then for a name.
        reply: JsonOf[RestoredTreeReply] | JsonOf[RestoredPathReply] = caller.request(
            "POST", "/versions/restore", {"name": snapshot}, deadline_s=_RESTORE_TIMEOUT_S
        )
    else:
        url_path = f"/versions/restore/{quote(validate_path_argument(path, caller).strip('/'))}"
        reply = caller.request(
            "POST", url_path, {"snapshot": snapshot}, deadline_s=_RESTORE_TIMEOUT_S
        )
    caller.show(reply, _render_restore_result)
    if private := reply.get("private"):
        command = node_command(caller.node, "restore", "PATH", "--snapshot", snapshot)
        text = f"not restored: {join_printable(private)}. Restore each with {command}"
        raise CommandError(text, is_reported=True)


def _fetch_snapshots(caller: RequestOptions) -> JsonOf[SnapshotsReply]:
    return caller.request("GET", "/versions/snapshots")


def latest_pre_restore_snapshot(names: Sequence[str]) -> str:
    """Return the snapshot that `PRE_RESTORE_PREFIX` means, of some names, oldest first."""
    if PRE_RESTORE_PREFIX in names:
        return PRE_RESTORE_PREFIX
    if matching := [name for name in names if name.startswith(f"{PRE_RESTORE_PREFIX} ")]:
        return matching[-1]
    raise CommandError(
        f"there is no snapshot {PRE_RESTORE_PREFIX}: only a restore from a snapshot creates "
        "one. To undo another restore, run the command that it printed, or find the time "
        "with aeorsync history",
        Exit.NOT_FOUND,
    )


def _render_snapshot_list(reply: JsonOf[SnapshotsReply]) -> Iterable[RenderableType]:
    if not reply["items"]:
        return [Text("no snapshots")]
    rows = [
        (
            printable_text(one["name"], "bold"),
            format_time(one["created_at"]),
            str(one["metadata"].get("type", "")),
            one["id"] + ("" if one["available"] else " (not all on this node yet)"),
        )
        for one in reply["items"]
    ]
    return aligned_lines(("NAME", "CREATED", "KIND", "ID"), rows)


def _render_created_snapshot(reply: JsonOf[SnapshotReply]) -> Iterable[RenderableType]:
    word = "already exists, and nothing has changed since" if reply.get("duplicate") else "created"
    return [Text(f"snapshot {reply['name']} {word} (id {reply['id']})")]


def _render_restore_result(
    reply: JsonOf[RestoredTreeReply] | JsonOf[RestoredPathReply],
) -> Iterable[RenderableType]:
    private = skipped_private_lines(reply.get("private", ()))
    if not reply["changed"]:
        return [
            Text(f"nothing to do: everything {'else ' * bool(private)}matches the snapshot"),
            *private,
        ]
    kept = f"the previous state is saved as snapshot {reply['auto_snapshot']}"
    paths = "1 path restored" if reply["changed"] == 1 else f"{reply['changed']} paths restored"
    return [Text(f"{paths}; {kept}"), *private]
