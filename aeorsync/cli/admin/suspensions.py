"""Shows the suspended links, devices, keys and users, and resumes them."""

from typing import TYPE_CHECKING

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.node_requests import send_request
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.suspensions import explain

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.suspensions import SuspensionItem, SuspensionsReply


def list_suspensions(node: TargetNode) -> "list[JsonOf[SuspensionItem]]":
    """Return the suspensions that the caller can resume. An older node has none."""
    try:
        reply: JsonOf[SuspensionsReply] = send_request(node, "GET", "/auth/suspensions")
    except CommandError as error:
        if isinstance(error.__cause__, NotFoundError | DeniedError):
            return []
        raise
    return reply["suspensions"]


def render_suspensions(
    suspensions: "list[JsonOf[SuspensionItem]]", node: TargetNode, indent: str = ""
) -> list[RenderableType]:
    """Render each suspension with the command that resumes it."""
    lines: list[RenderableType] = []
    for item in suspensions:
        text = explain(item["holder"], item["label"], item["path"], item["reason"])
        command = node_command(node, "keys", "resume", item["id"], item["path"])
        lines.append(Text(indent + escape_unprintable(text), "yellow"))
        lines.append(Text(f"{indent}  {escape_unprintable(command)}", "cyan"))
    return lines


def find_suspension(node: TargetNode, name: str, path: str | None) -> "JsonOf[SuspensionItem]":
    """Return the one suspension with this id or label, and this path if one is given."""
    matches = [
        item
        for item in list_suspensions(node)
        if name in {item["id"], item["label"]} and path in {None, item["path"]}
    ]
    if len(matches) == 1:
        return matches[0]
    problem = "matches several suspensions" if matches else "is not suspended, or not yours"
    raise CommandError(
        f"{escape_unprintable(name)} {problem}; nothing was changed. To see the suspensions: "
        + node_command(node, "keys", "list"),
        Exit.USAGE if matches else Exit.NODE_REFUSED,
    )
