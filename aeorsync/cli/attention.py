"""Fetches and renders a node's list of what needs the caller's attention."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rich.text import Text

from aeorsync.cli.suggested_commands import attention_command, node_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.attention import ABSENCE_CHOICES

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.attention import AttentionItem, AttentionReply


def fetch_attention(node: TargetNode) -> list[JsonOf[AttentionItem]] | None:
    """Return what needs the caller's attention, or None if the node will not tell this caller."""
    try:
        reply: JsonOf[AttentionReply] = send_request(node, "GET", "/attention")
    except CommandError as error:
        if isinstance(error.__cause__, NotFoundError | DeniedError):  # AeorDB has no such route
            return None
        raise
    return reply["items"]


def render_attention(
    items: list[JsonOf[AttentionItem]], node: TargetNode, *, has_answer: bool, indent: str = "  "
) -> Iterator[Text]:
    """Render the entries with their commands.

    ``has_answer`` says that the answer about the files' safety is shown too. The entries that
    repeat it are then omitted.
    """
    for item in items:
        if has_answer and item["kind"] == "copies":
            continue
        text, commands = item["text"], []
        if item["command"]:
            commands = [attention_command(node, item["kind"], item["command"])]
        elif item["id"] == "long-absence" and text.endswith(ABSENCE_CHOICES):
            # The commands in the text would go to the default node, which may be another one.
            text = text.removesuffix(ABSENCE_CHOICES).rstrip()
            delete, keep = (
                node_command(node, "peers", "decide", one) for one in ("delete", "keep")
            )
            commands = [
                f"{delete}    delete them on all nodes",
                f"{keep}      restore them on all nodes",
            ]
        yield Text(f"{indent}{escape_unprintable(text)}", "yellow")
        yield from (Text(f"{indent}  {command}", "cyan") for command in commands)


def describe_evictions(old_versions: str | None, items: list[JsonOf[AttentionItem]]) -> str:
    """Return the part of the status field ``old_versions`` that needs no attention, if any."""
    blocked = next((item["text"] for item in items if item["id"] == "versions-fill-disk"), "")
    return (old_versions or "").removeprefix(escape_unprintable(blocked)).lstrip()
