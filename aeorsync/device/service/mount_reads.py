"""Provides the client with which a mount reads the content of online-only files."""

import asyncio
import math
from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Final

from aeorsync.client import AsyncClient
from aeorsync.client.base import BaseClient
from aeorsync.config.roaming import roaming_for
from aeorsync.config.target import TargetNode
from aeorsync.device.folder.ledger.private_key import read_key
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking, machine
from aeorsync.runtime.concurrency.task_group import loop_time

_RETRY_TIMEOUT_S: Final = 1.0
_LOGIN_CHECK_INTERVAL_S: Final = 1.0


class ReadConnection:
    """Keeps one client, and replaces it after a new login. Belongs to one event loop."""

    def __init__(self, find_node: Callable[[], TargetNode], record: FolderRecord) -> None:
        """``find_node`` reads the current login, and may block. ``record`` may have a key."""
        self._find_node = find_node
        self._record = record
        self._node: TargetNode | None = None
        self._client: BaseClient | None = None
        self._plain_client: AsyncClient | None = None  # the same, without decryption
        self._checked_at = -math.inf
        self._lock = asyncio.Lock()
        self._opened = AsyncExitStack()  # replaced clients too, which reads may still be using

    async def connect(self) -> BaseClient:
        """Return the client for the current login, without sending a request."""
        async with self._lock:
            now = loop_time()
            if self._client is not None and now < self._checked_at + _LOGIN_CHECK_INTERVAL_S:
                return self._client
            self._checked_at = now
            try:
                node = await blocking.run(self._find_node)
            except AeorError:
                self._client = None  # after a logout, the old key must not be used
                raise
            if self._client is None or node != self._node:
                self._client, self._node = await self._create_client(node), node
            return self._client

    async def is_node_on_this_machine(self) -> bool:
        """Ask the node where it runs. Raises an `AeorError` if it cannot be reached."""
        await self.connect()
        client = self._plain_client
        return client is not None and machine.is_this_machine((await client.blob_config()).machine)

    async def close(self) -> None:
        """Close all connections."""
        await self._opened.aclose()

    async def _create_client(self, node: TargetNode) -> BaseClient:
        # Reads name a version, so any node of the cluster may serve them.
        client = self._plain_client = await self._opened.enter_async_context(
            AsyncClient(
                node.url,
                node.key,
                authorities=node.cluster_ca,
                patience_s=_RETRY_TIMEOUT_S,
                roaming=roaming_for(node, "any"),
            )
        )
        key = await blocking.run(read_key, self._record.folder)
        if key is None:
            return client
        from aeorsync.client.private.folder import AsyncPrivateFolder  # noqa: PLC0415  # the ciphers
        from aeorsync.core.private.keys import FolderKey  # noqa: PLC0415

        return AsyncPrivateFolder(client, key.root, FolderKey(key.secret))
