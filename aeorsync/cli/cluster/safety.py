"""Fetches and renders a node's answer to "are my files safe?", with one row for each node.

The node works out the answer from the reports of all nodes. The render functions expect a reply
whose texts are already escaped.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from rich.console import Group, RenderableType
from rich.text import Text

from aeorsync.cli.output.tables import format_duration, name_cell
from aeorsync.cli.output.text import make_table
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_count, format_size, join_first

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.safety import NodeSafety, SafetyReply, Transfer

_ANSWER_STYLES: Final = {"safe": "bold green", "at-risk": "bold red", "single": "bold"}
_STATE_STYLES: Final = {"ok": "green", "full": "red", "rejecting": "red", "damaged": "red"}
_MAX_NAMES_SHOWN: Final = 3


def fetch_safety(node: TargetNode) -> JsonOf[SafetyReply] | None:
    """Return the node's answer, or None if it fails to give one."""
    try:
        reply: JsonOf[SafetyReply] = send_request(node, "GET", "/sync/safety")
    except CommandError as error:
        # A failure must not hide the rest of the status, which may explain it.
        print_escaped_warning(f"The copies of your files were not counted: {error.message}")
        return None
    return reply


def render_answer(safety: JsonOf[SafetyReply] | None, node: TargetNode) -> list[RenderableType]:
    """Render the answer, and the command that lists the files at risk."""
    if safety is None:
        return [Text("This node cannot tell whether your files are safe.", "bold yellow")]
    answer = Text(safety["answer"], _ANSWER_STYLES.get(safety["state"], "bold yellow"))
    if safety["state"] == "single" or not safety["files_at_risk"]:
        return [answer]
    command = node_command(node, "cluster", "at-risk")
    return [answer, Text.assemble("To list the files: ", (command, "cyan"))]


def render_nodes(safety: JsonOf[SafetyReply]) -> Group:
    """Render a table of the nodes for 80 columns. Empty columns are omitted."""
    nodes = safety["nodes"]
    columns: dict[str, list[str | Text]] = {
        "NODE": [name_cell(one["name"]) for one in nodes],
        "STATE": [_state_cell(one) for one in nodes],
        "VERSION": [one["version"] or "" for one in nodes],
        "FREE": [_format_free_space(one["free_bytes"]) for one in nodes],
        "RECEIVING": [_format_transfer(one["transfer"]) for one in nodes],
    }
    shown = {name: cells for name, cells in columns.items() if any(cells)}
    rows = make_table(*shown, no_wrap={"FREE"})
    for cells in zip(*shown.values(), strict=True):
        rows.add_row(*cells)
    return Group(rows, *(Text(text, "yellow") for text in _describe_missing_connections(nodes)))


def node_names(safety: JsonOf[SafetyReply] | None) -> dict[int, str]:
    """Return the names in the table by node id, so that notes below it can use the same ones."""
    return {one["node_id"]: one["name"] for one in safety["nodes"]} if safety else {}


def _state_cell(node: JsonOf[NodeSafety]) -> Text:
    return Text(node["note"] or node["state"], _STATE_STYLES.get(node["state"], "yellow"))


def _format_free_space(free_bytes: int | None) -> str:
    return "" if free_bytes is None else format_size(free_bytes)


def _format_transfer(transfer: JsonOf[Transfer] | None) -> str:
    if transfer is None:
        return ""
    files = format_count(transfer["files_left"], "file")
    amount = f"{files} ({format_size(transfer['bytes_left'])})"
    seconds = transfer["seconds_left"]
    return amount if seconds is None else f"{amount}, {format_duration(seconds)} left"


def _describe_missing_connections(nodes: list[JsonOf[NodeSafety]]) -> Iterator[str]:
    """Name whom a node cannot reach if it waits for files. The others get theirs another way."""
    names = {one["node_id"]: one["name"] for one in nodes}
    for node in nodes:
        unreached = [names[other] for other in node["cut_off_from"] if other in names]
        if unreached and node["state"] == "behind":
            others = join_first(unreached, _MAX_NAMES_SHOWN)
            yield f"{node['name']} has no connection with {others}"
