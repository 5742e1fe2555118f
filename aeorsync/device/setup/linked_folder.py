"""Lets a folder that is added take the place of a synced symlink to it."""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError, Exit
from aeorsync.core.paths import TreePath
from aeorsync.device.folder.local_checks.linked_folders import find_linked_folder
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.setup.nesting import folders_on
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.runtime import presence
from aeorsync.runtime.command_lines import command_line

if TYPE_CHECKING:
    from aeorsync.client import AsyncClient
    from aeorsync.client.model import Entry


def find_replaced_link(local: Path, node: TargetNode, path: TreePath) -> Path | None:
    """Return the synced symlink to ``local`` that occupies ``path``, where ``local`` is to sync.

    Raises `CommandError` if ``local`` may lead through that link.
    """
    link = _find_local_link(local, node, path)
    if link is not None and presence.is_symlink(local):
        raise CommandError(
            f"{local} is a symlink, and the folder would replace the link {link}; nothing was "
            f"sent. Add the folder itself: {command_line('add', local.resolve(), path)}",
            Exit.USAGE,
        )
    return link


async def remove_server_link(
    client: AsyncClient, path: TreePath, local: Path, link: Path | None
) -> None:
    """Delete the server's copy of ``link``. Raise `CommandError` if another link has its path."""
    entry = await _find_server_link(client, path)
    if entry is None:
        return
    if link is None or Path(entry.target or "") != link.readlink():  # noqa: ASYNC240  # no other task runs
        raise CommandError(
            f"{path} is a symlink on the server; nothing was sent. Delete that link, or "
            f"choose another path: {command_line('add', local, 'PATH')}",
            Exit.USAGE,
        )
    await client.delete(path, if_match=entry.etag)


def remove_local_link(link: Path) -> None:
    """Delete a replaced link on this computer, once the server has the folder."""
    with suppress(OSError):  # a running client also deletes it
        if presence.is_symlink(link):
            link.unlink()


async def _find_server_link(client: AsyncClient, path: TreePath) -> Entry | None:
    try:
        entry = await client.stat(path)
    except NotFoundError, DeniedError:
        return None
    return entry if entry.target else None


def _find_local_link(local: Path, node: TargetNode, path: TreePath) -> Path | None:
    """Return the symlink to ``local`` that a listed folder syncs to the server's ``path``."""
    for outer in folders_on(node):
        relative = RemoteScope.from_path(outer.remote.path, is_home=outer.home).relative(path)
        if relative and find_linked_folder(outer.local, relative) == local.resolve():
            return outer.local / relative
    return None
