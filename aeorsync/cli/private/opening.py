"""Runs a command's operation with the plain client or with a private folder's client.

    this machine                       the key comes from
    ------------                       ------------------
    syncs that private folder          there, if the node's ``kdf.json`` names it
    does not, or has an older key      the passphrase

A folder that this machine syncs privately is never treated as unencrypted, whatever a node
reports.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from aeorsync.cli.file_client import ServerPath, hint_if_not_synced_yet, run_with_client
from aeorsync.cli.passphrases import ask_passphrase
from aeorsync.cli.private.checks import PassphraseNeededError, PrivateCheck
from aeorsync.config.values import CommandError

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.client.private.folder import AsyncPrivateFolder


def run_on_paths[T](
    paths: Sequence[ServerPath],
    work: Callable[[BaseClient], Awaitable[T]],
    check: PrivateCheck,
    *,
    destination: ServerPath | None = None,
    consistency: str | None = None,
) -> T:
    """Run ``work`` on paths and their move or copy destination, ``destination``.

    See `run_with_client`.

    Raises:
        CommandError: Only some of the paths are in a given private folder.
    """
    first = paths[0]

    async def routed(client: BaseClient) -> T:
        from aeorsync.cli.private.routing import select_client  # noqa: PLC0415  # loads HTTP

        return await work(await select_client(client, paths, check, destination))

    with hint_if_not_synced_yet(first):
        try:
            return run_with_client(first.node, routed, consistency)
        except PassphraseNeededError as locked:
            root = locked.root
        first.secrets.passphrase = ask_passphrase(root)
        return run_with_client(first.node, routed, consistency)


def read_path[T](where: ServerPath, work: Callable[[BaseClient], Awaitable[T]]) -> T:
    """Like `run_on_paths`, for ``work`` that only reads one path."""
    return run_on_paths([where], work, PrivateCheck.MARKER)


async def private_root_of(where: ServerPath, client: BaseClient) -> str | None:
    """Return the private folder at or above a path, if there is one."""
    from aeorsync.cli.private.routing import find_private_root  # noqa: PLC0415  # loads HTTP
    from aeorsync.client.private.roots import PrivateRootFinder  # noqa: PLC0415

    return await find_private_root(PrivateRootFinder(client), where, PrivateCheck.MARKER)


def run_unless_private[T](
    where: ServerPath, work: Callable[[BaseClient], Awaitable[T]], reason: str
) -> T:
    """Run an operation that private folders do not support. In one, fail with ``reason``."""

    async def checked(client: BaseClient) -> T:
        if root := await private_root_of(where, client):
            raise CommandError(f"{root} is private: {reason}")
        return await work(client)

    return run_with_client(where.node, checked)


def require_unencrypted_path(where: ServerPath, reason: str) -> None:
    """Raise `CommandError` if a path is a private folder, or in one."""

    async def nothing(_client: BaseClient) -> None:
        pass

    run_unless_private(where, nothing, reason)


def as_private_client(client: BaseClient) -> AsyncPrivateFolder | None:
    """Return the client if it is that of a private folder, or else None."""
    if not client.is_private:
        return None
    from aeorsync.client.private.folder import AsyncPrivateFolder  # noqa: PLC0415  # the ciphers

    return client if isinstance(client, AsyncPrivateFolder) else None
