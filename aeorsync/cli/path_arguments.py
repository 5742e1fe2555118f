"""Resolves path arguments, which may be server paths or paths in a synced folder.

`cli.local_paths` is loaded only on a machine that has synced folders or mounts.
"""

import os
from collections.abc import Sequence

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath, parse_server_path
from aeorsync.cli.path_syntax import is_local_spelling, is_server_spelling
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config import values
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError


def resolve_path(text: str, server: ServerOptions, *, spans_shares: bool = False) -> ServerPath:
    """Return the server and path that an argument means, also for a path in a synced folder.

    With ``spans_shares``, it may be a directory above the shares of a home. Requests to the
    returned node then reach only what the home shows.

    Raises as `parse_server_path` does.
    """
    if text.strip("/") and not is_server_spelling(text) and _has_synced_folders():
        from aeorsync.cli.local_paths import resolve_local_argument  # noqa: PLC0415  # loads the registry

        is_name = not values.has_forbidden_character(text)
        if (
            is_name
            and (found := resolve_local_argument(text, server, spans_shares=spans_shares))
            is not None
        ):
            return found
    if is_local_spelling(text):
        named = "" if server.url is None and server.profile is None else " with that server"
        raise UsageError(
            f"{text} is not in a folder that this machine syncs{named}. Give a path on the server,"
            " like /docs/plan.txt. To list the synced folders: aeorsync sync status"
        )
    return parse_server_path(text, server)


def _has_synced_folders() -> bool:
    try:
        home = app_directory("XDG_STATE_HOME")
        return any(os.path.isdir(home / name) for name in ("folders", "mounts"))  # noqa: PTH112  # does not raise
    except StartupError:  # a service has no home directory
        return False


def warn_if_local_copy_is_stale(changed: Sequence[ServerPath]) -> None:
    """Report when a change on the server will not reach the local paths right away."""
    if local := [one.local for one in changed if one.local is not None]:
        from aeorsync.cli.local_paths import warn_unless_syncing  # noqa: PLC0415  # loaded by now

        warn_unless_syncing(local[0])


def resolve_paths(texts: Sequence[str], server: ServerOptions) -> list[ServerPath]:
    """Return the server and paths that several arguments mean.

    Raises:
        CommandError: The paths are on several servers, or an argument is not a valid path.
    """
    return require_one_server([resolve_path(text, server) for text in texts])


def require_one_server(found: list[ServerPath]) -> list[ServerPath]:
    """Return the paths, or raise `UsageError` if they are on several servers."""
    if len({one.node for one in found}) > 1:
        raise UsageError("these paths are on several servers; run one command per server")
    return found
