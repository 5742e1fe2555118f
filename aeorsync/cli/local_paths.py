"""Translates a path in a synced folder of this machine to its path on the server.

With ``~/docs`` synced to ``/team/docs``, and ``~/docs`` as the working directory:

    argument                    meaning
    --------                    -------
    . or ./a.txt                /team/docs or /team/docs/a.txt, always
    a.txt                       /team/docs/a.txt, unless only the server's root has this name
    /home/ada/docs/a.txt        /team/docs/a.txt, unless the server has /home/ada/docs

A running mount counts as a synced folder.

The exceptions keep scripts working that mean a path on the server. For the same reason, only the
first form is local if ``--url`` is given, and in ``aeorsync shell``. A script is told whenever the
second form is taken as local. `cli.path_syntax` lists all spellings of the first form.
"""

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.path_syntax import ends_with_separator, is_local_spelling
from aeorsync.cli.printing import print_notice, print_text
from aeorsync.cli.server_options import ServerOptions, shell_server_options
from aeorsync.cli.synced_paths import SyncedPath, find_synced_paths
from aeorsync.config import target
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core import paths
from aeorsync.core.home import SHARED_NAME
from aeorsync.device.folder.ledger.registry import StatusRecord
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.runtime import command_lines
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.users import CurrentPerson


def resolve_local_argument(
    text: str, server: ServerOptions, *, spans_shares: bool
) -> ServerPath | None:
    """Return the server path of a local argument; None if the argument is not a local path.

    Raises:
        CommandError: No server accepts such a name, or a server that was asked did not respond.
        StartupError: The URL, the key or the login cannot be used.
    """
    is_explicit = is_local_spelling(text)
    if not is_explicit and (server.url is not None or shell_server_options.get(None) is not None):
        return None
    found = find_synced_paths(text)
    if server.url is not None or server.profile is not None:
        found = [one for one in found if one.status.has_address(server.node.url)]
    if not found:
        return None
    synced = found[0]
    try:
        path = paths.parse(synced.path)
    except (BadRequestError, NotFoundError) as error:
        raise UsageError(f"{text!r}: {error.message}") from error
    node = server_of_synced_folder(synced.status, server)
    if not is_explicit:
        advice = f"For the local path, write {_explicit_relative_path(synced.local)}"
        try:
            is_on_server = _means_server_path(text, synced, server, node)
        except CommandError as error:
            if server.node == node:
                raise
            raise CommandError(f"{error.message}. {advice}", error.exit_code) from error
        if is_on_server:
            print_notice(f"Reading {text} as a path on the server. {advice}")
            return None
        is_obvious = text.startswith(("/", "~")) or f"/{text}".rstrip("/") == path
        if not (is_obvious or sys.stdin.isatty()):
            notice = f"Reading {text} as {path}, since it is in a synced folder"
            print_notice(f"{notice}. For the server's root, write /{text}")
    if spans_shares:
        node = replace(node, is_home=synced.status.scope.is_home)
    else:
        require_own_or_shared(node, synced.status, synced.local, path)
    return ServerPath(node, path, ends_with_separator(text), synced.local)


def require_own_or_shared(node: TargetNode, status: StatusRecord, local: Path, path: str) -> None:
    """Refuse a directory of a home that only leads to shares. ``path`` is its server path.

    For an administrator, that path holds files of other people which the directory does not show.
    """
    if status.scope.is_home and local.is_relative_to(Path(status.local, SHARED_NAME)):
        person: JsonOf[CurrentPerson] = run_with_client(
            node, lambda client: client.call("GET", "/auth/person")
        )
        shares = map(paths.TreePath, person["shared"])
        if not any(paths.is_inside(paths.TreePath(path), share) for share in shares):
            text = (
                f"{local} is not itself shared with you. "
                "Nothing was changed. Name a shared file or folder, or a path on the server"
            )
            raise UsageError(text)


def _explicit_relative_path(local: Path) -> str:
    try:
        relative = os.path.relpath(local)
    except ValueError:  # the working directory is on another drive
        relative = str(local)
    return command_lines.quote(relative if is_local_spelling(relative) else f"./{relative}")


def server_of_synced_folder(status: StatusRecord, server: ServerOptions) -> TargetNode:
    """Return the server of a synced folder, with the key from the options or a login."""
    if (server.url is not None or server.profile is not None) and status.has_address(
        server.node.url
    ):
        return server.node
    return target.resolve_folder_target(
        (status.url, *status.addresses), server.key, status.profile
    )


def _means_server_path(
    text: str, synced: SyncedPath, server: ServerOptions, node: TargetNode
) -> bool:
    """Whether an argument that lies in a synced folder names something else on the server."""
    names = Path(text).parts[text.startswith("/") :]
    is_same_path = "/" + "/".join(names) == synced.path
    is_only_local = text.startswith("~") or ".." in names
    if is_only_local or target.is_unconfigured() or (is_same_path and server.node == node):
        return False
    if not text.startswith("/") and _has_other_servers_key(node, synced.status, server):
        return True
    is_private = synced.status.is_private
    if (above := len(names) - len(synced.relative.parts)) > 0:  # it names the folder itself
        return _server_has_path(server.node, names[:above], is_secret=False)
    if os.path.lexists(names[0]) or not _server_has_path(
        server.node, names[:1], is_secret=is_private
    ):
        return False
    if is_private:  # its node must not receive the name
        return True
    first = synced.path.rsplit("/", len(names) - 1)[0]
    return not run_with_client(node, lambda client: _exists_or_is_in_trash(client, first))


def _has_other_servers_key(node: TargetNode, status: StatusRecord, server: ServerOptions) -> bool:
    """Whether a folder's node would receive a key that may be meant for the default server."""
    is_same_key = node.key is not None and node.key == server.node.key
    return is_same_key and not (
        status.has_address(server.node.url) or target.uses_stored_key(node)
    )


def _server_has_path(node: TargetNode, names: tuple[str, ...], *, is_secret: bool) -> bool:
    """Whether a server has a path. A secret path is one name, and is looked up in a listing."""

    async def has(client: BaseClient) -> bool:
        try:
            if is_secret:
                return names[0] in {one.name async for one in client.list("/")}
            # Name by name, so that another server does not learn the names of this machine.
            for count in range(len(names)):
                await client.stat("/" + "/".join(names[: count + 1]))
        except NotFoundError, DeniedError, BadRequestError:
            return False
        return True

    return run_with_client(node, has)


async def _exists_or_is_in_trash(client: BaseClient, path: str) -> bool:
    """Whether a path exists on the server or is in its trash."""
    try:
        return await client.exists(path) or bool(await client.trash(path, 1))
    except NotFoundError:
        return False


def warn_unless_syncing(local: Path) -> None:
    """Warn that a server change has not reached a local path, unless a client is syncing it."""
    for synced in find_synced_paths(str(local))[:1]:
        folder = escape_unprintable(synced.status.local)
        if synced.status.direction == "push":
            pending = f"{folder} is upload-only, so the local files are unchanged."
        elif not synced.record.is_running:
            pending = (
                f"No client is syncing {folder} now. The next sync will update the local files."
            )
        else:
            return
        print_text(f"The server was changed. {pending}", err=True)
