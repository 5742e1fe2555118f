"""Finds the server path and the version that a file in a synced folder shows.

    ~/docs/a.txt                                  /team/docs/a.txt on https://files.example:6830
    ~/docs/a (conflict 3f2a 2026-...).txt         the same path, and one version of it

So a user can resolve a conflict by naming the file that is to stay. The version that a file shows
is found by its content alone; a file that was changed since shows none.
"""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files.hashes import hash_open_file
from aeorsync.cli.local_paths import server_of_synced_folder
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.path_syntax import ends_with_separator, is_server_spelling
from aeorsync.cli.server_options import ServerOptions
from aeorsync.cli.synced_paths import find_local_path
from aeorsync.client.model import ConflictVersion
from aeorsync.core.paths import ROOT, parse
from aeorsync.runtime import presence
from aeorsync.system import files


def resolve_conflict_path(text: str, server: ServerOptions) -> ServerPath:
    """Return the server path that an argument means, also for a file in a synced folder.

    A conflict copy means the file that it belongs to. Unlike with other commands, the local
    meaning of an argument always comes first, unless ``--url`` is given. The top of a home
    includes its shares.

    Raises:
        CommandError: It cannot be a path.
        StartupError: The URL, the key or the login cannot be used.
    """
    found = (
        None
        if is_server_spelling(text) or server.url is not None or not text.isprintable()
        else find_local_path(text)
    )
    if found is None:
        return resolve_path(text, server)
    node = server_of_synced_folder(found.status, server)
    path = parse(found.path)
    if found.status.scope.is_home and not presence.is_file(found.local):
        node = replace(node, is_home=True)
        if path == found.status.current_path:
            path = ROOT
    return ServerPath(node, path, ends_with_separator(text), found.local, found.is_copy)


def version_in_local_file(
    file: Path, versions: Iterable[ConflictVersion]
) -> ConflictVersion | None:
    """Return the version that matches a local file's content, or None."""
    content = _content_hash_or_target(file)
    for version in versions:
        shown = version.target if version.kind == "symlink" else version.content_hash
        if not version.deleted and shown == content:
            return version
    return None


def _content_hash_or_target(file: Path) -> str | None:
    if presence.is_symlink(file):
        return str(file.readlink())
    if not presence.is_file(file):
        return None
    with files.open_reader(file) as opened:
        return hash_open_file(opened).hex()
