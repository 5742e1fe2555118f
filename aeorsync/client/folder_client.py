"""Defines the client for `aeorsync sync`, which loads only the calls that it needs."""

from collections.abc import AsyncGenerator, Iterable
from pathlib import Path
from typing import Any

from aeorsync.client.call import RETRY_TIMEOUT_S, Call, connect, consistency_headers, url_path
from aeorsync.client.calls.events import EventCalls
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.moved import add_released_names


class FolderClient(SyncCalls):
    """The client that `folder.session` uses, bound to one event loop."""

    def __init__(
        self,
        url: str,
        key: str | None = None,
        *,
        authorities: Path | None = None,
        patience_s: float = RETRY_TIMEOUT_S,
        consistency: str | int | None = None,
    ) -> None:
        """Create the client without connecting. See `AsyncClient` for the arguments.

        Raises:
            BadRequestError: ``url`` is invalid.
            StartupError: ``authorities`` cannot be loaded.
        """
        connection = connect(url, key, authorities)
        connection.ask_for(consistency_headers(consistency))
        super().__init__(connection, patience_s)

    async def resolve(self, path: str, pick: str, if_match: str | None = None) -> object:
        """Resolve a conflict. See `ConflictCalls`."""
        where = url_path("/sync/conflicts", path)
        headers = None if if_match is None else {"If-Match": if_match}
        call = Call(method="POST", path=where, body={"pick": pick}, headers=headers)
        return await self._request_json(call, Any)

    async def discard_version(self, path: str, version: str) -> Any:  # noqa: ANN401  # unused result
        """Discard one losing version of a conflict. See `ConflictCalls`."""
        where = url_path("/sync/conflicts", path)
        return await self._request_json(
            Call(method="POST", path=where, body={"give_up": version}), Any
        )

    def events(
        self, kinds: Iterable[str] = (), prefix: str | None = None, last_id: str | None = None
    ) -> AsyncGenerator[Any, None]:
        """Yield server events until closed. See `EventCalls`."""
        return self.with_same_connection(EventCalls).events(kinds, prefix, last_id)


add_released_names(__name__)
