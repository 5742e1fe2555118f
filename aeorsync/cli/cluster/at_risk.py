"""``aeorsync cluster at-risk``: lists the files that have too few confirmed copies."""

from typing import TYPE_CHECKING, TypedDict
from urllib.parse import quote

from rich.text import Text

from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.output.text import aligned_lines
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.core.plurals import format_size

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.safety import FileAtRisk, FilesAtRiskReply, SafetyReply


class FilesAtRisk(TypedDict):
    """The output of ``aeorsync cluster at-risk --json``."""

    state: str
    answer: str
    items: list[JsonOf[FileAtRisk]]
    more_on: str | None


def at_risk(*, caller: RequestOptions) -> None:
    """List the files that have too few copies, and the servers that have them.

    A file needs two copies, or as many as its folder's policy says. A copy counts only while its
    server reports it.
    """
    caller.show(_fetch_files_at_risk(at_living_node(caller.node)), _render_files_at_risk)


def _fetch_files_at_risk(node: TargetNode) -> FilesAtRisk:
    safety: JsonOf[SafetyReply] = send_request(node, "GET", "/sync/safety")
    files: list[JsonOf[FileAtRisk]] = []
    more_on = None
    query: str | None = ""
    while query is not None:
        page: JsonOf[FilesAtRiskReply] = send_request(node, "GET", f"/sync/safety/files{query}")
        files += page["items"]
        more_on = page["more_on"] or more_on
        query = None if page["next"] is None else f"?after={quote(page['next'])}"
    return {
        "state": safety["state"],
        "answer": safety["answer"],
        "items": files,
        "more_on": more_on,
    }


def _render_files_at_risk(found: FilesAtRisk) -> list[Text]:
    # An empty list alone would pass for good news while a node does not report.
    lines = [Text(found["answer"], "bold")]
    rows = [
        (
            f"{len(file['holders'])} of {file['wanted']}",
            ", ".join(file["holders"]) or "none",
            format_size(file["size"]),
            file["path"],
        )
        for file in found["items"]
    ]
    if rows:
        lines += [Text(), *aligned_lines(("COPIES", "ON", "SIZE", "PATH"), rows)]
    if other := found["more_on"]:
        text = f"{other} has files at risk that this node does not know. Run this command there."
        lines.append(Text(text, "yellow"))
    return lines
