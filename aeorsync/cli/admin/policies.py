"""``aeorsync policies``: manages cluster-wide folder policies. Requires a root key."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import quote

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text

from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.admin.unmatched_paths import warn_of_unmatched_globs
from aeorsync.cli.commands import Commands, UsageError, argument, option
from aeorsync.cli.file_client import validate_path_argument
from aeorsync.cli.node_requests import escape_json
from aeorsync.cli.output.text import format_time, make_table
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import send_request
from aeorsync.core.plurals import format_count

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.policies import (
        DivergedPath,
        DivergedReply,
        PoliciesReply,
        PolicyRemoved,
        PolicyState,
    )

EPILOG: Final = """\
Examples:

aeorsync policies set /photos --writers nas

aeorsync policies set /photos/inbox --writers all

aeorsync policies set /notes --conflicts merge

aeorsync policies set /drafts --conflicts newest

aeorsync policies set /contracts --consistency quorum

aeorsync policies set /films --copies 2 --zones attic,cellar

aeorsync policies set /books --keep-versions 365d

aeorsync policies remove /drafts
"""
_POLICIES_ROUTE: Final = "/sync/policies"
_ALL: Final = "all"
_NONE: Final = "none"

FolderArgument = Annotated[str, argument("FOLDER", "Folder on the server; / for everything.")]


commands = Commands()


@commands.group("policies", EPILOG)
def policies() -> None:
    """Manage folder policies: writers, conflict handling, consistency and replication."""


@policies.command("list")
def list_policies(*, caller: RequestOptions) -> None:
    """List folder policies. For each setting, the nearest folder that sets it applies."""
    example = node_command(caller.node, "policies", "set", "FOLDER", "--conflicts", "newest")
    none = Text(f"No policies. To create one: {example}", "dim")
    reply: JsonOf[PoliciesReply] = caller.request("GET", _POLICIES_ROUTE)
    caller.show(
        reply,
        lambda it: [_policies_table(it["items"]) if it["items"] else none],
    )


@policies.command("set", epilog=EPILOG)
def change(
    folder: FolderArgument,
    *,
    writers: Annotated[
        str | None,
        option(
            "--writers NODE,...",
            "Nodes that may change files in the folder; 'all' for every node.",
        ),
    ] = None,
    conflicts: Annotated[
        str | None,
        option(
            "--conflicts keep|merge|newest",
            "Keep conflicts for someone to resolve, merge edits to different lines of text "
            "files, or let the newest version win.",
        ),
    ] = None,
    consistency: Annotated[
        str | None,
        option(
            "--consistency LEVEL",
            "Nodes that must store a write before it succeeds: eventual, quorum, strong "
            "or a number.",
        ),
    ] = None,
    copies: Annotated[
        str | None, option("--copies N|all", "Number of nodes that store the files' content.")
    ] = None,
    zones: Annotated[
        str | None,
        option(
            "--zones ZONE,...", "Store content only on nodes in these zones; 'all' for any zone."
        ),
    ] = None,
    keep_versions: Annotated[
        str | None,
        option("--keep-versions TIME", "How long to keep replaced versions, such as 90d."),
    ] = None,
    caller: RequestOptions,
) -> None:
    """Set a folder's policy. Omitted options are unchanged; pass none to clear one."""
    given = {
        "conflicts": conflicts,
        "consistency": consistency,
        "copies": copies,
        "keep_versions": keep_versions,
    }
    body: dict[str, object] = {
        name: None if text == _NONE else text for name, text in given.items() if text is not None
    }
    if writers is not None:
        body["writers"] = _split_name_list(
            writers, "list the nodes that may write, or specify all"
        )
    if zones is not None:
        body["zones"] = _split_name_list(zones, "list the zones, or specify all")
    if not body:
        text = (
            "specify --writers, --conflicts, --consistency, --copies, --zones or --keep-versions"
        )
        raise UsageError(text)
    body = {"path": validate_path_argument(folder), **body}
    policy: JsonOf[PolicyState] = send_request(
        caller.node, "PUT", _POLICIES_ROUTE, body, limits_access=writers is not None
    )
    caller.show(policy, _render_updated_policy)
    warn_of_unmatched_globs(caller.node, "the policy", [policy["path"]])
    if writers is not None:
        warn_of_unconfirmed_nodes(policy)


@policies.command("diverged")
def diverged(*, caller: RequestOptions) -> None:
    """List changes that are not replicated because this node is not an allowed writer."""
    paths: list[JsonOf[DivergedPath]] = []
    after: str | None = ""
    while after is not None:
        page: JsonOf[DivergedReply] = caller.request("GET", f"/sync/diverged?after={quote(after)}")
        paths += page["items"]
        after = page["next"]
    caller.show(
        {"items": paths, "count": len(paths)}, lambda _: _render_diverged_paths(escape_json(paths))
    )


@policies.command("remove")
def remove(folder: FolderArgument, *, caller: RequestOptions) -> None:
    """Remove a folder's policy. Its files are kept, and parent policies apply."""
    url_path = f"{_POLICIES_ROUTE}?path={quote(validate_path_argument(folder))}"
    reply: JsonOf[PolicyRemoved] = caller.limit_access("DELETE", url_path)
    caller.show(reply, lambda it: [Text(f"{it['path']} no longer has a policy")])
    warn_of_unconfirmed_nodes(reply)


def _split_name_list(text: str, advice: str) -> list[str] | None:
    """Parse a list of names. Returns an empty list for "all" and None for "none"."""
    if text == _NONE:
        return None
    names = [one.strip() for one in text.split(",") if one.strip()]
    if not names:
        raise UsageError(advice)
    return [] if names == [_ALL] else names


def _render_diverged_paths(paths: list[JsonOf[DivergedPath]]) -> Iterable[RenderableType]:
    if not paths:
        return [Text("No changes on this node are held back by a policy.")]
    rows = [(format_time(one["updated_at"]), one["deleted"], one["path"]) for one in paths]
    lines = [Text(f"{at}  {path}{' (deleted here)' * gone}") for at, gone, path in rows]
    return [*lines, Text(f"{format_count(len(paths), 'path')} only on this node", "dim")]


def _render_updated_policy(policy: JsonOf[PolicyState]) -> Iterable[RenderableType]:
    yield _policies_table([policy])
    if policy["writers"]:
        text = (
            "Changes made to this folder on other nodes are not replicated. List them there with"
        )
        yield Text(f"{text} aeorsync policies diverged", "dim")
    for warning in policy["warnings"]:
        yield Text(warning, "yellow")


def _policies_table(items: list[JsonOf[PolicyState]]) -> Table:
    found = make_table("FOLDER", "WRITERS", "CONFLICTS", "CONSISTENCY", "COPIES", "VERSIONS")
    for one in items:
        names = one["writer_names"]
        writers = "-" if names is None else ", ".join(names) or "all nodes"
        rest = (one["conflicts"], one["consistency"], _format_copies(one), one["keep_versions"])
        found.add_row(one["path"], writers, *(text or "-" for text in rest))
    return found


def _format_copies(policy: JsonOf[PolicyState]) -> str:
    """Format a policy's number of copies and its zones. Empty if neither is set."""
    number, zones = policy["copies"], policy["zones"]
    where = "" if zones is None else f"in {', '.join(zones) or 'all zones'}"
    return f"{number or ''} {where}".strip()
