"""Runs the work of a command: with the client, or with the private folder that its paths are in.

    this machine                       the key comes from
    ------------                       ------------------
    syncs that private folder          there, if the node's ``kdf.json`` names it
    does not, or has an older key      the passphrase

A folder that this machine syncs privately is never taken for a plain one, whatever a node shows.
"""

from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, TypeVar, cast

from aeorsync.cli.file_client import ServerPath, explaining_unsynced, run_with_client
from aeorsync.cli.node_call import CommandError
from aeorsync.cli.passphrases import ask_passphrase

if TYPE_CHECKING:
    from aeorsync.client import AsyncClient
    from aeorsync.client.private.folder import AsyncPrivateFolder

T = TypeVar("T")


class PrivateCheck(Enum):
    """How much to check about a path itself, in addition to its parent folders."""

    ABOVE = auto()
    """Check only the parents. The root of a private folder counts as a plain path."""
    SIGN = auto()
    """Also check whether the path is the marker file of a private folder."""
    KEYS = auto()
    """Also check for key files if the marker is missing, so no plaintext replaces it."""


class PassphraseNeededError(Exception):
    """Aborts the work so that a passphrase can be prompted for outside the event loop."""

    def __init__(self, root: str) -> None:
        self.root = root


def run_on_paths(
    wanted: Sequence[ServerPath],
    work: "Callable[[AsyncClient], Awaitable[T]]",
    look: PrivateCheck = PrivateCheck.SIGN,
    *,
    goal: ServerPath | None = None,
    consistency: str | None = None,
) -> T:
    """Run ``work`` on paths and their move or copy destination, ``goal``.

    See `run_with_client`.

    Raises:
        CommandError: Only some of the paths are in a given private folder.
    """
    first = wanted[0]

    async def routed(client: "AsyncClient") -> T:
        from aeorsync.cli.private.routing import route  # noqa: PLC0415  # loads HTTP

        return await work(await route(client, wanted, look, goal))

    with explaining_unsynced(first):
        try:
            return run_with_client(first.node, routed, consistency)
        except PassphraseNeededError as locked:
            root = locked.root
        first.secrets.passphrase = ask_passphrase(root)
        return run_with_client(first.node, routed, consistency)


def run_unless_private(
    where: ServerPath, work: "Callable[[AsyncClient], Awaitable[T]]", why: str
) -> T:
    """Run work that cannot be done in a private folder; there, say ``why`` not."""

    async def checked(client: "AsyncClient") -> T:
        from aeorsync.cli.private.routing import root_of  # noqa: PLC0415  # loads HTTP
        from aeorsync.client.private.roots import PrivateRootFinder  # noqa: PLC0415

        if root := await root_of(PrivateRootFinder(client), where, PrivateCheck.SIGN):
            raise CommandError(f"{root} is private: {why}")
        return await work(client)

    return run_with_client(where.node, checked)


def require_plain(where: ServerPath, why: str) -> None:
    """Raise `CommandError` if a path is a private folder, or in one."""

    async def nothing(_client: "AsyncClient") -> None:
        pass

    run_unless_private(where, nothing, why)


def as_private(client: "AsyncClient") -> "AsyncPrivateFolder | None":
    """Return what some work was given, if that is a private folder; loads no cipher to tell."""
    return cast("AsyncPrivateFolder", client) if hasattr(client, "store") else None
