"""The asynchronous client."""

from pathlib import Path
from typing import TYPE_CHECKING, Literal

from aeorsync.client.base import BaseClient
from aeorsync.client.call import RETRY_TIMEOUT_S, connect, consistency_headers
from aeorsync.core.paths import parse
from aeorsync.remote.address_cache import Roaming
from aeorsync.remote.connection import Connection

if TYPE_CHECKING:
    from aeorsync.client.private.folder import AsyncPrivateFolder


class AsyncClient(BaseClient):
    """An asynchronous client for one server, bound to one event loop.

    Methods raise the exceptions in `aeorsync.errors`, for example `NotFoundError` if a path does
    not exist or is hidden from the API key, and `UnavailableError` if the server cannot be
    reached. Methods may be called concurrently.

    Example:
        >>> async with AsyncClient("http://localhost:6830", key) as client:
        ...     await client.put("/notes/hello.txt", b"hello")
        ...     async for entry in client.list("/notes"):
        ...         print(entry.name, entry.size)
    """

    def __init__(  # connection options
        self,
        url: str,
        key: str | None = None,
        *,
        authorities: Path | None = None,
        patience_s: float = RETRY_TIMEOUT_S,
        consistency: str | int | None = None,
        read: Literal["local", "quorum"] | None = None,
        connection: Connection | None = None,
        roaming: Roaming | None = None,
    ) -> None:
        """Create the client without connecting.

        Args:
            url: Base URL such as ``http://host:6830``, without a path.
            key: API key or token, or None if the server requires no authentication.
            authorities: PEM file of CA certificates to trust instead of the system's.
            patience_s: Retry timeout in seconds for a server that has responded before and is now
                unreachable.
            consistency: How many nodes must store a write before the call returns: ``eventual``,
                ``quorum``, ``strong`` or a number of other nodes. None uses the server's default.
                With too few nodes, a call raises `QuorumError` (nothing was changed) or
                `UnconfirmedError` (the write is stored and will be replicated later).
            read: With ``quorum``, reads return the state of a majority of the nodes.
            connection: An existing connection to use. If given, ``url``, ``key`` and
                ``authorities`` are ignored.
            roaming: Use the cluster's other addresses and nodes when ``url`` does not respond.
                This requires the cluster's own CA in ``authorities``.

        Raises:
            BadRequestError: ``url`` or ``consistency`` is invalid.
            StartupError: ``authorities`` cannot be loaded.
        """
        if connection is None:
            connection = connect(url, key, authorities, roaming)
        connection.ask_for(consistency_headers(consistency, read))
        super().__init__(connection, patience_s)

    async def private(self, path: str, *, passphrase: str) -> "AsyncPrivateFolder":  # noqa: UP037  # `inspect.signature` must work before the import
        """Unlock a private folder.

        Unlocking takes about a second and uses 256 MiB of memory during that time.

        Args:
            path: The root of the private folder, not a path inside it.
            passphrase: Any of the folder's passphrases. It is not sent to the server.

        Raises:
            PassphraseError: The passphrase is wrong.
            FolderMismatchError: The path is not a private folder.

        Example:
            >>> diary = client.private("/diary", passphrase=passphrase)
            >>> diary.put("/diary/2026/may.txt", b"Dear diary")
        """
        from aeorsync.client.private import folder, vault  # noqa: PLC0415  # loads the ciphers

        key, _ = await vault.unlock(self, parse(path), passphrase)
        return folder.AsyncPrivateFolder(self, parse(path), key)

    async def make_private(self, path: str, *, passphrase: str) -> str:
        """Create an empty private folder. Use `private` to unlock it.

        Args:
            path: Path of the new folder.
            passphrase: The passphrase that unlocks the folder.

        Returns:
            A generated recovery passphrase that also unlocks the folder. It cannot be retrieved
            later. If both passphrases are lost, the folder cannot be decrypted.

        Raises:
            ConflictError: The path already exists.
        """
        from aeorsync.client.private import vault  # noqa: PLC0415  # loads the ciphers

        return (await vault.create_folder(self, parse(path), passphrase))[1]
