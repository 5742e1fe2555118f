"""Warns when access was taken away on one node, and other nodes have not confirmed that.

A command sends such a request with ``limits_access``. The node then waits briefly for its peers
(`api.request.access_changes`), and the reply gains the field ``unconfirmed``. After printing its
result, the command passes the reply to `warn_of_unconfirmed_nodes`.
"""

from typing import TYPE_CHECKING, Final, cast

from aeorsync.cli.printing import print_warning
from aeorsync.config.requests import JsonResponse
from aeorsync.core.plurals import format_count
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.unconfirmed import Unconfirmed

_REASONS: Final = {
    "offline": "this node is not connected to {}",
    "paused": "this node is not connected to {}, because syncing is paused",
    "indirect": "{} has no direct connection to this node",
    "timeout": "{} is connected, but did not confirm it in time",
}


def warn_of_unconfirmed_nodes(*replies: JsonResponse) -> None:
    """Name the nodes that have not confirmed the requests with these replies."""
    report = merge_reports(*replies)
    if report is not None and report["count"]:
        print_warning("\n".join(describe_unconfirmed(report)))


def merge_reports(*replies: JsonResponse) -> JsonOf[Unconfirmed] | None:
    """Return the nodes that have not confirmed all requests; None if none were checked."""
    reports = [
        cast("JsonOf[Unconfirmed]", one["unconfirmed"]) for one in replies if "unconfirmed" in one
    ]
    if not reports:
        return None
    nodes = {one["node_id"]: one for report in reports for one in report["nodes"]}
    count = max(len(nodes), *(report["count"] for report in reports))
    return cast("JsonOf[Unconfirmed]", {"count": count, "nodes": list(nodes.values())})


def describe_unconfirmed(report: JsonOf[Unconfirmed]) -> list[str]:
    """Return the printable lines of the warning."""
    count = report["count"]
    verb, them = ("has", "that node") if count == 1 else ("have", "those nodes")
    lines = [f"warning: {format_count(count, 'node')} {verb} not confirmed this change:"]
    lines += [
        "  " + _REASONS.get(one["reason"], "{}").format(escape_unprintable(one["name"]))
        for one in report["nodes"]
    ]
    if unnamed := count - len(report["nodes"]):
        lines.append(f"  and {unnamed} more")
    return [*lines, f"The previous access may still work on {them} until the nodes have synced."]
