"""Finds the server path and the version that a file in a synced folder shows.

    ~/docs/a.txt                                  /team/docs/a.txt on https://files.example:6830
    ~/docs/a (conflict 3f2a 2026-...).txt         the same path, and one version of it

So a user can resolve a conflict by naming the file that is to stay. The version that a file shows
is found by its content alone; a file that was changed since shows none.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from aeorsync.cli import file_client
from aeorsync.cli.commands import Server
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files.hashes import hash_of
from aeorsync.cli.local_paths import find_synced, node_of
from aeorsync.client.model import ConflictVersion
from aeorsync.core.copy_names import looks_like_copy, may_show
from aeorsync.core.paths import parse
from aeorsync.folder.ledger.registry import StatusRecord


@dataclass(frozen=True, slots=True)
class LocalPath:
    """A path of this machine in a synced folder.

    Attributes:
        path: The path on the server; for a conflict copy, that of the file it belongs to.
    """

    local: Path
    note: StatusRecord
    path: str
    is_copy: bool


def resolve_conflict_path(text: str, server: Server) -> ServerPath:
    """Return the server path that an argument means, also for a file in a synced folder.

    A conflict copy means the file that it belongs to. Unlike with other commands, the local
    meaning of an argument always comes first, unless ``--url`` is given.

    Raises:
        CommandError: It cannot be a path.
        StartupError: The URL, the key or the login cannot be used.
    """
    is_url = text.startswith(("http://", "https://"))
    found = (
        None
        if is_url or server.url is not None or not text.isprintable()
        else find_local_path(text)
    )
    if found is None:
        return file_client.resolve_path(text, server)
    node = node_of(found.note, server)
    return ServerPath(node, parse(found.path), text.endswith("/"), found.local, found.is_copy)


def version_shown(file: Path, versions: Iterable[ConflictVersion]) -> ConflictVersion | None:
    """Return the version that a file of this machine shows; None if it shows none of them."""
    content = _content(file)
    for version in versions:
        shown = version.target if version.kind == "symlink" else version.content_hash
        if not version.deleted and shown == content:
            return version
    return None


def find_local_path(text: str) -> LocalPath | None:
    """Return the server path of a path of this machine; None if it is in no synced folder.

    Raises:
        StartupError: It cannot be a path.
    """
    found = find_synced(text)
    if not found:
        return None
    local, note = found[0].local, found[0].note
    original = _original(found[0].inside.as_posix(), note) if looks_like_copy(local.name) else None
    path = found[0].path if original is None else f"{note.path.rstrip('/')}/{original}"
    return LocalPath(local, note, path, is_copy=original is not None)


def _original(inside: str, note: StatusRecord) -> str | None:
    """Return the path that a conflict copy belongs to, by the status note or by its name."""
    for conflict in note.conflicts:
        if inside in conflict.copies:
            return conflict.path
    folder, slash, name = inside.rpartition("/")
    for other in sorted(Path(note.local, folder).glob("*")):
        if not looks_like_copy(other.name) and may_show(name, other.name):
            return f"{folder}{slash}{other.name}"
    return None


def _content(file: Path) -> str | None:
    if file.is_symlink():
        return str(file.readlink())
    if not file.is_file():
        return None
    with file.open("rb") as opened:
        return hash_of(opened).hex()
