"""Keeps a client's requests on one node, at an address that may lead to several.

A load balancer hides which node responds, and its certificate does not tell either. Each request
therefore names the node that it is for (`wire.headers.PIN_HEADER`).

    the response                       result
    ------------                       ------
    is the first to name a node        all further requests are for that node
    is 421, from another node          nothing was done, so the request is sent again
    is 421 `_MAX_ATTEMPTS` times       NodeChangedError, also for all further requests
    is another node's, to a request    a read is sent again; a write raises NodeChangedError
    sent before a node was chosen
    names no node                      accepted: it is from a proxy, or the node is starting
"""

from collections.abc import Awaitable, Callable
from typing import Final

import httpx

from aeorsync.errors import NodeChangedError, OtherNodeError
from aeorsync.remote.messages import Request
from aeorsync.wire.headers import ANY_NODE, PIN_HEADER

_MAX_ATTEMPTS: Final = 40
"""A balancer that picks one of five nodes at random misses that often once in 7,500 requests."""
_ATTEMPTS_BEFORE_PROBE: Final = 3
_PROBE: Final = Request("GET", "/system/ready")
"""Finds out whether the address still leads to the node, without sending a large body again."""

Sender = Callable[[Request, dict[str, str]], Awaitable[httpx.Response]]


class NodePin:
    """The node of one connection, bound to one event loop."""

    def __init__(self, address: str, send: Sender) -> None:
        """``send`` sends a request once to ``address``, with the given headers."""
        self._address = address
        self._send = send
        self._node = ANY_NODE
        self._has_lost_node = False

    async def send(self, request: Request, headers: dict[str, str]) -> httpx.Response:
        """Send a request until it reaches the node, and return the response.

        Raises:
            NodeChangedError: The address now leads only to other nodes.
        """
        for attempt in range(_MAX_ATTEMPTS):
            if self._has_lost_node:
                break
            if attempt == _ATTEMPTS_BEFORE_PROBE and request.body:
                await (await self.send(_PROBE, {})).aclose()
            response = await self._send(request, {**headers, PIN_HEADER: self._node})
            responder = response.headers.get(PIN_HEADER, "")
            if not (responder.isascii() and responder.isdecimal()):
                return response
            if self._node == ANY_NODE:
                self._node = responder
            if responder == self._node:
                return response
            # Closing it unread also drops the connection, which may be tied to the other node.
            await response.aclose()
            was_refused = response.status_code == OtherNodeError.status
            if request.is_write and not was_refused:
                break
        self._has_lost_node = True
        raise NodeChangedError(
            f"{self._address} now leads to another node; try again. If it is a load balancer, "
            "configure it to keep each client on one node (sticky sessions)"
        )
