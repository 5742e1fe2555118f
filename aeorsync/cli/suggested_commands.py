"""Builds the commands that messages recommend, such as an undo, ready to be copied."""

from collections.abc import Iterable

from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.settings import TargetNode
from aeorsync.errors import StartupError
from aeorsync.runtime import command_lines
from aeorsync.runtime.redact import escape_unprintable


def undo_command(node: TargetNode, path: str, version: str) -> str:
    """Return the command that restores a discarded version on a server."""
    return node_command(node, "restore", path, "--version", version)


def path_command(name: str, where: ServerPath, *options: str) -> str:
    """Return a command about a path, named as the user did: on this disk, or on its server."""
    if where.local is None:
        return node_command(where.node, name, where.path, *options)
    return escape_unprintable(command_lines.join(("aeorsync", name, str(where.local), *options)))


def undo_resolving_command(
    node: TargetNode, paths: Iterable[str], version: str | None = None
) -> str:
    """Return the command that reopens resolved conflicts."""
    which = () if version is None else ("--version", version)
    return node_command(node, "conflicts", "undo", *paths, *which)


def node_command(node: TargetNode, *words: str) -> str:
    """Return a command that goes to this node, also if another one is the default."""
    where = () if _is_default_server(node) else ("--url", node.url)
    return escape_unprintable(command_lines.join(("aeorsync", *words, *where)))


def _is_default_server(node: TargetNode) -> bool:
    """Whether a command that names no server goes to this node."""
    try:
        return ServerOptions().node.url == node.url
    except StartupError:
        return False
