"""The client for programs that are asynchronous themselves."""

from pathlib import Path
from typing import TYPE_CHECKING, Literal

from aeorsync.client.call import PATIENCE_S, connect, wish_for
from aeorsync.client.calls.conflicts import ConflictCalls
from aeorsync.client.calls.downloading import GetCalls
from aeorsync.client.calls.keys import KeyCalls
from aeorsync.client.calls.queries import QueryCalls
from aeorsync.client.calls.searching import SearchCalls
from aeorsync.client.calls.server import NodeCalls
from aeorsync.client.calls.snapshots import VersionCalls
from aeorsync.client.calls.timelines import TimelineCalls
from aeorsync.client.calls.trees import TreeCalls
from aeorsync.client.calls.writing import WriteCalls
from aeorsync.core.paths import parse
from aeorsync.remote.connection import Connection

if TYPE_CHECKING:
    from aeorsync.client.private.folder import AsyncPrivateFolder


class AsyncClient(  # one server, so one thing to call
    GetCalls,
    WriteCalls,
    TreeCalls,
    SearchCalls,
    VersionCalls,
    TimelineCalls,
    ConflictCalls,
    QueryCalls,
    KeyCalls,
    NodeCalls,
):
    """A server, as somebody to call; belongs to one event loop.

    Every call raises what `aeorsync.errors` has: `NotFoundError` for what is not there or not for
    this key, `UnavailableError` when the server cannot be reached, and so on. Calls may be made at
    the same time.

    Example:
        >>> async with AsyncClient("http://localhost:6830", key) as client:
        ...     await client.put("/notes/hello.txt", b"hello")
        ...     async for entry in client.list("/notes"):
        ...         print(entry.name, entry.size)
    """

    def __init__(  # what may be said of a server
        self,
        url: str,
        key: str | None = None,
        *,
        authorities: Path | None = None,
        patience_s: float = PATIENCE_S,
        consistency: str | int | None = None,
        read: Literal["local", "quorum"] | None = None,
        connection: Connection | None = None,
    ) -> None:
        """Prepare; nothing is connected yet.

        Args:
            url: ``http://host:6830``, without a path.
            key: API key or token; None where the server wants none.
            authorities: PEM file of those whose certificates to believe, instead of the system's.
            patience_s: How long a server that has answered before is waited for when it cannot
                be reached, in seconds.
            consistency: How many nodes must hold what this client writes before a call returns:
                ``eventual``, ``quorum``, ``strong`` or a number of other nodes; None: as the
                server has it. If they are too few, calls raise `QuorumError` and change nothing,
                or `UnconfirmedError`: then it is written, and reaches the others later.
            read: ``quorum``: reading shows what a majority of the nodes has.
            connection: Another way to the server; then ``url``, ``key`` and ``authorities`` are
                not looked at.

        Raises:
            BadRequestError: ``url`` is not an address, or ``consistency`` no level.
            StartupError: ``authorities`` cannot be used.
        """
        if connection is None:
            connection = connect(url, key, authorities)
        connection.ask_for(wish_for(consistency, read))
        super().__init__(connection, patience_s)

    async def private(self, path: str, *, passphrase: str) -> "AsyncPrivateFolder":
        """Open a private folder; that takes about a second, and 256 MiB for that long.

        Args:
            path: The folder itself, not a path in it.
            passphrase: Any that opens it; it is not sent.

        Raises:
            PassphraseError: It does not open the folder.
            OtherFolderError: No private folder is there.

        Example:
            >>> diary = client.private("/diary", passphrase=passphrase)
            >>> diary.put("/diary/2026/may.txt", b"Dear diary")
        """
        from aeorsync.client.private import folder, vault  # noqa: PLC0415  # loads the ciphers

        key, _ = await vault.unlock(self, parse(path), passphrase)
        return folder.AsyncPrivateFolder(self, parse(path), key)

    async def make_private(self, path: str, *, passphrase: str) -> str:
        """Make an empty private folder, to be opened by `private`.

        Args:
            path: Where.
            passphrase: What opens it.

        Returns:
            A generated passphrase that opens it, too. Nobody can tell it again, and without one of
            the two the folder is lost.

        Raises:
            ConflictError: Something is there.
        """
        from aeorsync.client.private import vault  # noqa: PLC0415  # loads the ciphers

        return (await vault.create(self, parse(path), passphrase))[1]
