"""Builds the commands that messages recommend, such as an undo, ready to be copied."""

from contextlib import suppress

from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.settings import TargetNode
from aeorsync.errors import StartupError
from aeorsync.runtime.command_lines import command_line, split_posix
from aeorsync.runtime.redact import escape_unprintable


def path_command(name: str, where: ServerPath, *options: str) -> str:
    """Return a command about a path, named as the user did: on this disk, or on its server."""
    if where.local is None:
        return node_command(where.node, name, where.path, *options)
    return escape_unprintable(command_line(name, where.local, *options))


def node_command(node: TargetNode, *words: str) -> str:
    """Return a command that goes to this node, also if another one is the default."""
    where = () if _is_default_server(node) else ("--url", node.request_url)
    return escape_unprintable(command_line(*words, *where))


def attention_command(node: TargetNode, kind: str, command: str) -> str:
    """Return an attention entry's command for this shell and node, unless it is for the server."""
    if kind in {"suspension", "missing", "node", "policy", "more"}:
        with suppress(ValueError):  # a quote is not closed
            return node_command(node, *split_posix(command)[1:])
    return escape_unprintable(command)


def _is_default_server(node: TargetNode) -> bool:
    """Whether a command that names no server goes to this node."""
    try:
        return ServerOptions().node.url == node.request_url
    except StartupError:
        return False
