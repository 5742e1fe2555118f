"""Fetches chunks that are missing or damaged here from peers, and reads again."""

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, ParamSpec, TypeVar

from aeorsync.api.state.node import Node
from aeorsync.runtime import bridge
from aeorsync.storage.content.files import LostChunkError

P = ParamSpec("P")
T = TypeVar("T")

_BORROWS: Final = 5
"""How often the same chunks are borrowed from other nodes, should memory be short."""


def is_vain(node: Node, tried: Counter[bytes], lost: LostChunkError) -> bool:
    """Return whether it is no use to fetch chunks again.

    If a chunk is lost again that was stored here, the disk damages it.
    """
    most = _BORROWS if node.repository.placement.is_limited else 1
    return min(tried[name] for name in lost.chunks) >= most


async def with_recovery(node: Node, read: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call blocking code that reads chunks; if a chunk is lost, fetch it and call again.

    Raises:
        LostChunkError: No peer sent the chunk in time.
    """
    return await recovered(node, partial(bridge.run, read, *args, **kwargs))


async def recovered(node: Node, read: Callable[[], Awaitable[T]]) -> T:
    """Do as `with_recovery`, for work that finds its thread by itself."""
    tried = Counter[bytes]()
    while True:
        try:
            return await read()
        except LostChunkError as error:
            if is_vain(node, tried, error) or not await node.member.source.bring(
                error.chunks, error.ahead
            ):
                text = f"{error.message}, and no peer that can be reached could give it"
                raise LostChunkError(text, error.chunks) from error
            tried.update(error.chunks)
