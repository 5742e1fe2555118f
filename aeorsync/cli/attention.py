"""Fetches and renders a node's list of what needs the caller's attention."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rich.text import Text

from aeorsync.cli.suggested_commands import attention_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.attention import AttentionItem, AttentionReply


def fetch_attention(node: TargetNode) -> list[JsonOf[AttentionItem]] | None:
    """Return what needs the caller's attention, or None if the node is too old to tell."""
    try:
        reply: JsonOf[AttentionReply] = send_request(node, "GET", "/attention")
    except CommandError as error:
        if isinstance(error.__cause__, NotFoundError | DeniedError):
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
        yield Text(f"{indent}{escape_unprintable(item['text'])}", "yellow")
        if item["command"]:
            command = attention_command(node, item["kind"], item["command"])
            yield Text(f"{indent}  {command}", "cyan")
