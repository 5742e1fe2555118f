"""Client library for files, versions, conflicts, API keys and events.

Client             the blocking client (`client.blocking`)
AsyncClient        the asynchronous client (`client.asynchronous`)
Entry, Event, ...  the types that the clients return (`client.model`)
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from aeorsync.client.asynchronous import AsyncClient
    from aeorsync.client.blocking import Client

__all__ = ["AsyncClient", "Client"]


def __getattr__(name: str) -> object:
    # Loaded only when needed: `aeorsync sync` uses neither.
    if name == "AsyncClient":
        from aeorsync.client.asynchronous import AsyncClient  # noqa: PLC0415

        return AsyncClient
    if name == "Client":
        from aeorsync.client.blocking import Client  # noqa: PLC0415

        return Client
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
