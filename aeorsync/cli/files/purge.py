"""``aeorsync purge``: permanently removes a path, and reports each node's progress."""

import asyncio
import textwrap
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Final

from rich.text import Text

from aeorsync.cli.commands import Commands, UsageError, flag
from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.node_requests import escape_json
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.output.text import (
    aligned_lines,
    format_time,
    make_console,
    print_lines,
)
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.printing import print_text
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import as_private_client, run_on_paths
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import path_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.paths import TreePath
from aeorsync.core.plurals import format_count, join_first
from aeorsync.core.private.layout import SUFFIX
from aeorsync.errors import NotFoundError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.purges import BYTES_DEFERRED

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.purges import PurgedReply, PurgesReply, PurgeState, PurgingNode

EPILOG: Final = """\
Examples:

aeorsync purge /notes/passwords.txt

aeorsync purge /notes/plan.txt --old-versions

aeorsync purge --status
"""
PURGES_ROUTE: Final = "/system/purges"
_PURGE_TIMEOUT_S: Final = 3600.0
"""The timeout for searching all snapshots and writing the deletions."""
_MAX_POLLS: Final = 60
"""The maximum number of times to poll the reachable nodes for completion."""
_POLL_INTERVAL_S: Final = 1.0
_SILENT_POLLS: Final = 5
"""The number of polls after which a wait is explained, if no terminal shows the progress."""
_MAX_NAMES_SHOWN: Final = 5
_WIDTH: Final = 80
_SYNCED_FOLDERS_NOTICE: Final = (
    "Synced folders delete their copies at their next sync, unless they lost access."
)
_COPIES_REMAIN_NOTICE: Final = (
    "Exports, older backups, downloads, edited copies and copies under other names are not "
    "removed. If a password leaked, change it first."
)
_CURRENT_KEPT_NOTICE: Final = "The current files are kept, including in synced folders."
_OLD_COPIES_NOTICE: Final = (
    "Exports, older backups, downloads and folders that have not synced yet keep what they have."
    " If a password leaked, change it first."
)
_SNAPSHOT_LOSS_NOTICE: Final = "A snapshot that holds an old version of a file loses that file."
_MOVED_LOSS_NOTICE: Final = (
    "These were moved from here, and lose their history and trash from before the move: {}"
)
_ACKNOWLEDGEMENT_ADVICE: Final = (
    "That takes a few hours. If it takes longer, bring these nodes online, upgrade them or remove "
    "them. A node must sync with --direction both; to keep it from sending files, start it "
    "with --replica-only. A filter that hides files with limited copies can also hold this up."
)
_PRIVATE_KEPT_NOTICE: Final = "The private folder itself is kept. To purge it: {}"
_DELETED_PRIVATE_NOTICE: Final = "A private folder that was at this path is kept. To purge it: {}"
_PRIVATE_COPIES_NOTICE: Final = (
    "Nodes cannot identify copies of private files, or their earlier paths."
)

commands = Commands()


@commands.command("purge", epilog=EPILOG)
def purge(
    path: Annotated[
        str | None,
        path_argument("[PATH]", "A file or folder."),
    ] = None,
    *,
    old_versions: Annotated[
        bool,
        flag("--old-versions", "Keep the current files; remove old versions and deleted files."),
    ] = False,
    status: Annotated[
        bool, flag("--status", "Only show which nodes have not finished purging.")
    ] = False,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """Permanently remove a path and its version history from all nodes and snapshots.

    For the folder's owner or an administrator. It cannot be undone, and only names remain in the
    database. Synced folders delete their copies, unless you pass --old-versions. The exit code is
    31 if a node has not finished yet.
    """
    if status:
        _show_status(path, caller)
        return
    if path is None:
        raise UsageError("specify a path to purge, or --status")
    where = resolve_path(path, caller)
    where = replace(where, node=at_living_node(where.node))
    stored_path, is_root = _resolve_stored_path(where)
    is_inside = stored_path != where.path
    if old_versions and is_root:
        stored_path += SUFFIX
        is_root = False
        is_inside = True
    preview = preview_purge(where, stored_path, old_versions=old_versions)
    if not caller.as_json:
        print_lines(_format_purge_counts(preview, old_versions=old_versions), err=True)
        if is_root:
            print_text(
                _PRIVATE_KEPT_NOTICE.format(_purge_command(where, where.path + SUFFIX)), err=True
            )
        else:
            print_lines(
                *_describe_consequences(where, preview, old_versions=old_versions), err=True
            )
            print_lines(*_describe_other_paths(where, preview, is_private=is_inside), err=True)
    what = _describe_target(where, old_versions=old_versions, is_root=is_root)
    confirm(f"Permanently remove {what} from all nodes of {where.node.url}?", assume_yes=yes)
    if is_inside and not old_versions:
        preview = _delete_before_purge(where, stored_path, preview, yes=yes)
    # A confirmation applies only to the content that was previewed.
    done = start_purge(
        where.node, stored_path, None if yes else preview["seen"], old_versions=old_versions
    )
    if is_root:
        from aeorsync.cli.private import whole_folders  # noqa: PLC0415  # loaded by now

        run_with_client(where.node, lambda client: whole_folders.put_marker(client, where.path))
    state = wait_for_purge(where.node, str(done["id"]))
    # The marker file of a private folder was put back on purpose.
    if old_versions or is_root:
        state["entries"] = 0
    entries = state["entries"]
    reply = {**done, "path": where.path, "nodes": state["nodes"], "entries": entries}
    verb = "are" if old_versions else "is"
    caller.show(
        reply,
        lambda _: _render_purge_result(
            where, escape_json(done), escape_json(state), f"{what} {verb}"
        ),
    )
    if not (caller.as_json or is_root):
        _print_closing_notes(where, done, old_versions=old_versions, is_private=is_inside)
    if entries or done.get("conflicts") or _unfinished_nodes(state):
        raise CommandError("the purge is not complete", Exit.PROBLEMS, is_reported=True)


def _describe_target(where: ServerPath, *, old_versions: bool, is_root: bool) -> str:
    """Name what a purge removes. ``is_root`` means the marker file of a private folder."""
    path = escape_unprintable(where.path)
    if old_versions:
        return f"the old versions of {path}"
    if is_root:
        return f"the history of the marker file {path}"
    return path


def _delete_before_purge(
    where: ServerPath, stored_path: str, confirmed: JsonOf[PurgedReply], *, yes: bool
) -> JsonOf[PurgedReply]:
    """Delete a path in a private folder, and return a new preview of its purge."""
    run_on_paths(
        [where], lambda client: _delete_in_private_folder(client, where.path), PrivateCheck.PARENTS
    )
    preview = preview_purge(where, stored_path)
    if yes:
        return preview
    if preview["files"] > confirmed["files"] or preview["contents"] > confirmed["contents"]:
        raise CommandError(f"{where.path} has changed; it was deleted but not purged")
    return preview


def _print_closing_notes(
    where: ServerPath, done: JsonOf[PurgedReply], *, old_versions: bool, is_private: bool
) -> None:
    """Say what happens in synced folders, and which earlier paths still have versions."""
    print_text(_CURRENT_KEPT_NOTICE if old_versions else _SYNCED_FOLDERS_NOTICE, err=True)
    if not is_private:
        print_lines(*_earlier_path_lines(where, done, old_versions=old_versions), err=True)


def _show_status(path: str | None, caller: RequestOptions) -> None:
    """Show all purges, or those that concern a path; fail if a node has not finished one."""
    where = None if path is None else resolve_path(path, caller)
    reply = fetch_purges(at_living_node(caller.node if where is None else where.node))
    if where is not None:
        stored_path, is_root = _resolve_stored_path(where)
        own = {stored_path, stored_path + SUFFIX} if is_root else {stored_path}
        reply["items"] = [
            {**one, "path": where.path} if one["path"] in own else one
            for one in reply["items"]
            if one["path"] in own or _paths_overlap(one["path"], stored_path)
        ]
    caller.show(reply, _render_purge_list)
    if any(map(_unfinished_nodes, reply["items"])):
        raise CommandError("a purge is not complete", Exit.PROBLEMS, is_reported=True)


def _paths_overlap(one: str, other: str) -> bool:
    """Whether one of two paths is inside the other."""
    return one.startswith(f"{other.rstrip('/')}/") or other.startswith(f"{one}/")


def _purge_command(where: ServerPath, path: str, *options: str) -> str:
    """Return the command that purges a path on the same server."""
    return path_command("purge", ServerPath(where.node, TreePath(path), is_folder=False), *options)


def _earlier_path_lines(
    where: ServerPath, reply: JsonOf[PurgedReply], *, old_versions: bool
) -> Iterable[Text]:
    """Yield the commands that remove the versions from before a move."""
    earlier = reply.get("earlier_paths", ())
    if earlier:
        yield Text("Versions from before a move remain under earlier paths. To remove them:")
    for one in earlier:
        flags = ["--old-versions"] * (old_versions or one["is_in_use"])
        warning = "  # also removes the history of what is there now" * one["is_in_use"]
        command = _purge_command(where, one["path"], *flags)
        yield Text.assemble((f"  {command}", "cyan"), (warning, "yellow"))


def _resolve_stored_path(where: ServerPath) -> tuple[str, bool]:
    """Return a path as nodes store it, and whether a private folder is there."""
    from aeorsync.cli.private import whole_folders  # noqa: PLC0415  # loads HTTP

    async def locate(client: BaseClient) -> tuple[str, bool]:
        if private := as_private_client(client):
            return private.store.server.encrypt_path(where.path), False
        return where.path, await whole_folders.is_private_root(client, where.path)

    return run_on_paths([where], locate, PrivateCheck.PARENTS)


def _was_private_root(where: ServerPath) -> bool:
    from aeorsync.client.private.roots import PrivateRootFinder  # noqa: PLC0415  # loads HTTP

    return run_with_client(
        where.node, lambda client: PrivateRootFinder(client).was_root(where.path)
    )


def preview_purge(
    where: ServerPath, stored_path: str, *, old_versions: bool = False
) -> JsonOf[PurgedReply]:
    """Return a preview of what a purge would remove."""
    request = {"path": stored_path, "dry_run": True, "old_versions": old_versions}
    try:
        found: JsonOf[PurgedReply] = send_request(
            where.node, "POST", PURGES_ROUTE, request, deadline_s=_PURGE_TIMEOUT_S
        )
    except CommandError as error:
        raise CommandError(
            error.message.replace(stored_path, where.path), error.exit_code
        ) from error
    return {**found, "path": where.path}


def start_purge(
    node: TargetNode, path: str, seen: str | None, *, old_versions: bool = False
) -> JsonOf[PurgedReply]:
    """Purge a path; with ``seen`` of a preview, only if nothing was written there since."""
    request = {"path": path, "seen": seen, "old_versions": old_versions}
    return send_request(node, "POST", PURGES_ROUTE, request, deadline_s=_PURGE_TIMEOUT_S)


def fetch_purges(node: TargetNode) -> JsonOf[PurgesReply]:
    """Return all purges, with the progress of each node."""
    return send_request(node, "GET", PURGES_ROUTE)


async def _delete_in_private_folder(client: BaseClient, path: str) -> None:
    """Delete through the private folder, since its clients ignore unauthenticated deletions."""
    with suppress(NotFoundError):
        await client.delete(path, recursive=True)


def _format_purge_counts(found: JsonOf[PurgedReply], *, old_versions: bool) -> Text:
    """Describe how much a purge removes."""
    files, contents = format_count(found["files"], "file"), found["contents"]
    what = f"{files} with {format_count(contents, 'content')}"
    if old_versions:
        what = f"{format_count(contents, 'old or deleted version')} of {files}"
    names = found["snapshots"]
    also = (
        f", also in {format_count(len(names), 'snapshot')}: {_format_first_names(names)}"
        if names
        else ""
    )
    return Text(f"{escape_unprintable(found['path'])}: {what}{also}")


def _describe_consequences(
    where: ServerPath, found: JsonOf[PurgedReply], *, old_versions: bool
) -> Iterable[Text]:
    """Describe what happens to copies outside the nodes."""
    if old_versions:
        if found["snapshots"]:
            yield Text(_SNAPSHOT_LOSS_NOTICE, "yellow")
        yield Text(_CURRENT_KEPT_NOTICE)
        yield Text(_OLD_COPIES_NOTICE)
        return
    yield Text(_SYNCED_FOLDERS_NOTICE, "yellow")
    yield Text("To keep the current files, and remove only their history:")
    yield Text(f"  {_purge_command(where, where.path, '--old-versions')}", "cyan")
    yield Text(_COPIES_REMAIN_NOTICE)


def _describe_other_paths(
    where: ServerPath, found: JsonOf[PurgedReply], *, is_private: bool
) -> Iterable[Text]:
    """Describe what other paths on the nodes keep or lose."""
    if is_private:
        yield Text(_PRIVATE_COPIES_NOTICE)
        return
    if later := found.get("later_paths"):
        yield Text(_MOVED_LOSS_NOTICE.format(_format_first_names(later)), "yellow")
    if found["copies"]:
        yield Text(
            "The same content is kept at these other paths: "
            f"{_format_first_names(found['copies'])}",
            "yellow",
        )
    if _was_private_root(where):
        yield Text(_DELETED_PRIVATE_NOTICE.format(_purge_command(where, where.path + SUFFIX)))
    elif earlier := [one["path"] for one in found.get("earlier_paths", ())]:
        yield Text(
            f"Versions under earlier paths are kept: {_format_first_names(earlier)}", "yellow"
        )


def _format_first_names(names: Sequence[str]) -> str:
    return escape_unprintable(join_first(names, _MAX_NAMES_SHOWN))


def wait_for_purge(node: TargetNode, name: str) -> JsonOf[PurgeState]:
    """Wait for the reachable nodes to finish, and return the progress of all nodes."""
    console = make_console(err=True)
    with console.status("the nodes are removing it") as shown:
        for poll in range(_MAX_POLLS):
            state = _fetch_purge_status(node, name)
            busy = [one for one in _unfinished_nodes(state) if one["is_linked"]]
            if not busy:
                break
            reason = describe_pending_node(busy[0])
            shown.update(reason)
            if poll == _SILENT_POLLS and not console.is_interactive:
                console.print(Text(f"Waiting up to a minute for a purge. {reason}"))
            asyncio.run(asyncio.sleep(_POLL_INTERVAL_S))
    return _fetch_purge_status(node, name)


def _fetch_purge_status(node: TargetNode, name: str) -> JsonOf[PurgeState]:
    return next(one for one in fetch_purges(node)["items"] if one["id"] == name)


def _unfinished_nodes(purge: JsonOf[PurgeState]) -> list[JsonOf[PurgingNode]]:
    """Return the nodes that have work left, apart from deferred garbage collection."""
    return [one for one in purge["nodes"] if not one["done"] and one["left"] != BYTES_DEFERRED]


def describe_pending_node(one: JsonOf[PurgingNode]) -> str:
    """Return why a node has not removed everything yet."""
    name = escape_unprintable(str(one["name"] or one["node_id"]))
    if not one["is_linked"]:
        return f"{name} is offline and will purge when it reconnects"
    if not one["left"]:
        return f"{name} has not reported yet; the purge may be waiting behind a large transfer"
    return f"{name}: {escape_unprintable(one['left'])}"


def _render_purge_result(
    where: ServerPath, done: JsonOf[PurgedReply], state: JsonOf[PurgeState], subject: str
) -> Iterable[Text]:
    """Render the result of a purge. ``subject`` names what was purged and ends with a verb."""
    waiting, conflicts = _format_pending_nodes(state), done.get("conflicts", ())
    if conflicts or state["entries"] or _unfinished_nodes(state):
        yield Text(f"The purge of {escape_unprintable(where.path)} is not complete.")
    elif done.get("earlier_paths"):
        yield Text(f"{subject} purged, except for versions from before a move")
    elif waiting:
        yield Text(f"{subject} purged, and no node can serve or restore it.")
    else:
        yield Text(f"{subject} gone from all nodes")
    if waiting:
        yield Text("These nodes still have some of it:")
        yield from waiting
        yield Text("To check their progress:", "dim")
        yield Text(f"  {_purge_command(where, where.path, '--status')}", "cyan")
    if conflicts:
        yield Text("These files have several current versions, which are all kept:", "yellow")
        yield from _wrap_indented(_format_first_names(conflicts), "yellow")
        yield Text("Resolve their conflicts, or save those that have none. Then run:")
        yield Text(f"  {_purge_command(where, where.path, '--old-versions')}", "cyan")
    if state["entries"]:
        yield Text("Files written there during the purge were kept. To remove them too:", "yellow")
        yield Text(f"  {_purge_command(where, where.path)}", "cyan")


def _render_purge_list(reply: JsonOf[PurgesReply]) -> Iterable[Text]:
    if not reply["items"]:
        return [Text("nothing was purged")]
    rows = [
        (format_time(one["purged_at"]), escape_unprintable(one["path"])) for one in reply["items"]
    ]
    head, *lines = aligned_lines(("PURGED", "PATH"), rows)
    drawn = [head]
    for one, line in zip(reply["items"], lines, strict=True):
        drawn.append(line)
        if one.get("old_versions"):
            drawn += _wrap_indented("only its old versions", "dim")
        elif one["entries"]:
            entries = format_count(one["entries"], "entry", "entries")
            drawn += _wrap_indented(
                f"{entries} at this path again, possibly with the same content", "yellow"
            )
            drawn += _format_pending_nodes(one) or _wrap_indented(
                "all nodes have removed the earlier entries", "dim"
            )
            drawn += _format_awaited_members(one)
            continue
        drawn += _format_pending_nodes(one) or _wrap_indented("gone from all nodes", "green")
        drawn += _format_awaited_members(one)
    return drawn


def _format_awaited_members(one: JsonOf[PurgeState]) -> list[Text]:
    """Return the lines about the members that have not acknowledged a purge yet."""
    if not (names := one.get("unacknowledged")):
        return []
    lines = _wrap_indented(f"not yet acknowledged by {_format_first_names(names)}", "yellow")
    return lines + _wrap_indented(_ACKNOWLEDGEMENT_ADVICE, "dim")


def _format_pending_nodes(one: JsonOf[PurgeState]) -> list[Text]:
    """Return the lines about the nodes that have not finished a purge yet."""
    left = (describe_pending_node(node) for node in one["nodes"] if not node["done"])
    return [line for words in left for line in _wrap_indented(words, "yellow")]


def _wrap_indented(words: str, style: str) -> list[Text]:
    lines = textwrap.wrap(
        words, _WIDTH, initial_indent="  ", subsequent_indent="    ", break_on_hyphens=False
    )
    return [Text(line, style) for line in lines]
