"""Connects to the server of each folder, with the folder's key and trusted CA."""

from dataclasses import replace
from typing import Any, Final

import msgspec

from aeorsync.client.call import connect
from aeorsync.config.roaming import roaming_for
from aeorsync.config.target import TargetNode, resolve_folder_target
from aeorsync.device.service.folder_list import ListedFolder
from aeorsync.errors import DECODE_ERRORS, NotFoundError, UnavailableError
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import Request
from aeorsync.runtime import blocking
from aeorsync.wire.headers import HOME
from aeorsync.wire.limits import MAX_JSON

SESSION_PATH: Final = "/console/session"


class Connections:
    """One connection pool for each login. For one event loop; call `close` when done."""

    def __init__(self) -> None:
        self._pools: dict[TargetNode, Connection] = {}
        self._sessions: dict[TargetNode, dict[str, Any]] = {}

    async def for_folder(self, folder: ListedFolder) -> Connection:
        """Return the pool for a folder's current login."""
        node = await blocking.run(_find_node, folder)
        return self._pool(replace(node, is_home=folder.status.status_record.scope.is_home))

    async def session(self, folder: ListedFolder) -> dict[str, Any]:
        """Return the console's description of the user and the node, if the key works now."""
        node = await blocking.run(_find_node, folder)
        connection = self._pool(node)
        await connection.call("GET", "/blobs/config")
        if node not in self._sessions:
            self._sessions[node] = await _fetch_session(connection, node.key)
        return self._sessions[node]

    async def close(self) -> None:
        """Close all connections."""
        while self._pools:
            await self._pools.popitem()[1].close()

    def _pool(self, node: TargetNode) -> Connection:
        if node not in self._pools:
            roaming = roaming_for(node, "any")
            self._pools[node] = connect(node.url, node.key, node.cluster_ca, roaming)
            if node.is_home:
                self._pools[node].ask_for({HOME: "1"})
        return self._pools[node]


def _find_node(folder: ListedFolder) -> TargetNode:
    if folder.settings is not None:
        return resolve_folder_target([folder.settings.remote.url], None, folder.settings.profile)
    stored = folder.status.status_record
    return resolve_folder_target([stored.url, *stored.addresses], None, stored.profile)


async def _fetch_session(connection: Connection, key: str | None) -> dict[str, Any]:
    """Sign in and out again, because a node describes a session only to its cookie's holder."""
    request = Request("POST", SESSION_PATH, msgspec.json.encode({"key": key or ""}))
    try:
        async with connection.exchange(request) as response:
            cookie, body = response.headers.get("Set-Cookie", "").partition(";")[0], b""
            async for piece in response.pieces:
                body = (body + piece)[:MAX_JSON]
        await connection.call("DELETE", SESSION_PATH, fields={"Cookie": cookie})
        return msgspec.json.decode(body, type=dict[str, Any])
    except NotFoundError as error:
        raise NotFoundError(f"the console is turned off on {connection.address}") from error
    except DECODE_ERRORS as error:
        raise UnavailableError(f"{connection.address} is not an aeorsync server") from error
