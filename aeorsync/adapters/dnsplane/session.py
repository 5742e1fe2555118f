"""Talks to one client of the cluster port; `adapters.dnsplane.messages` lists the messages."""

import asyncio
import hmac
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from aeorsync.adapters.dnsplane import messages as wire
from aeorsync.api.state.caller_limits import Budget
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import MAX_LOGIN_JSON

AUTH_S: Final = 60.0
"""Time for the first message."""
MESSAGE_S: Final = 120.0
"""Time for each later message, and for taking an answer."""
REFUSAL_S: Final = 1.0
"""Pause before a wrong token is refused, so that guessing takes long."""
_OWNER: Final = b"cluster port"
_log = get_logger(__name__)

Handler = Callable[[wire.Asked], Awaitable[wire.Answer | None]]


def is_right(token: str, secret: str) -> bool:
    """Whether a client knows a secret; an empty one is known to nobody."""
    return bool(secret) and hmac.compare_digest(token.encode(), secret.encode())


@dataclass(frozen=True, slots=True)
class Session:
    """The connection of one client."""

    reader: StreamReader
    writer: StreamWriter
    caller: str  # its address, for the log
    budget: Budget

    async def run(self, secret: Callable[[], str], handle: Handler) -> None:
        """Answer the client until it leaves, is silent for too long, or sends what is no message.

        ``secret`` returns the token that opens the port.
        """
        try:
            if await self._is_let_in(secret):
                while True:
                    await self._serve_one(handle)
        except (asyncio.IncompleteReadError, TimeoutError, OSError):
            return  # it has left, or is silent
        except AeorError as error:
            _log.warning("client of the cluster port cut off", caller=self.caller, reason=error)
            with suppress(OSError, TimeoutError):
                await self._send(wire.encode(wire.Problem(error.message)))

    async def _is_let_in(self, secret: Callable[[], str]) -> bool:
        """Read the first message, and return whether it opens the port."""
        try:
            async with asyncio.timeout(AUTH_S):
                head = await self.reader.readexactly(wire.HEAD_SIZE)
                body = await self.reader.readexactly(wire.parse_length(head, MAX_LOGIN_JSON))
            first = wire.parse_message(body)
        except BadRequestError:
            first = None
        if not isinstance(first, wire.Auth):
            raise BadRequestError("auth required")
        if is_right(first.token, secret()):
            await self._send(wire.encode(wire.AuthOk()))
            return True
        _log.warning("wrong token at the cluster port", caller=self.caller)
        await asyncio.sleep(REFUSAL_S)
        await self._send(wire.encode(wire.AuthFail()))
        return False

    async def _serve_one(self, handle: Handler) -> None:
        with self.budget.share(_OWNER) as share:
            async with asyncio.timeout(MESSAGE_S):
                length = wire.parse_length(await self.reader.readexactly(wire.HEAD_SIZE))
                share.take(2 * length)  # the text, and the records in it
                body = await self.reader.readexactly(length)
            # In a thread, since large ones would keep everybody else waiting.
            message = await bridge.run(wire.parse_message, body)
            answer = None if message is None else await handle(message)
            if answer is not None:
                frame = await bridge.run(wire.encode, answer)
                share.take(len(frame))
                await self._send(frame)

    async def _send(self, frame: bytes) -> None:
        async with asyncio.timeout(MESSAGE_S):
            self.writer.write(frame)
            await self.writer.drain()
