"""Ends a transfer in progress when its key, link or user loses the access that it needs.

The check repeats for each batch of a body. An upload gets an error response. A download has
already begun its response, so the server drops the connection.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Final

from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from aeorsync.core.auth.access import Access, Op, not_found_error
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import UnauthorizedError, UnavailableError
from aeorsync.node.api.request.authenticator import Authenticator
from aeorsync.node.api.state.node import Caller
from aeorsync.node.api.web.sse import EventStream
from aeorsync.runtime import blocking
from aeorsync.runtime.socket_writer import ASGI_EXTENSION, SocketWriter

_FILE_OPS: Final = (Op.CREATE, Op.READ, Op.UPDATE, Op.DELETE)
_UNNAMED_CHILD: Final = "/\x01"
"""Appended to a path, this stands for any of its children that no rule names."""


class Transfer:
    """Compares the access with which a request began with the current access of its key.

    It checks the key and not the request's token, which may expire during the transfer.
    """

    def __init__(self, authenticator: Authenticator, caller: Caller, receive: Receive) -> None:
        self.paths: list[TreePath] = []  # see `Call.transfer_paths`
        self._authenticator = authenticator
        self._key_id = caller.key_id
        self._initial_access = caller.access
        self._checked_access = caller.access  # the last one that still allowed the transfer
        self._is_limited_to_home = caller.access is caller.home_access
        self._receive = receive
        self._is_upload = False

    async def receive(self) -> Message:
        """Receive the next part of the request's body, if the caller may still send it."""
        message = await self._receive()
        if self.paths or message.get("body"):  # other requests only wait for a disconnect
            self._is_upload = True
        is_part_of_upload = self._is_upload and "body" in message
        if is_part_of_upload and await self._has_lost(*_FILE_OPS):
            if self.paths:
                raise not_found_error(self.paths[0])
            raise UnavailableError("your permissions changed during this request; send it again")
        return message

    def supervise(self, response: Response) -> Response:
        """Return a response that ends with the caller's access. Event streams check their own."""
        is_buffered = bool(getattr(response, "body", b""))
        if self._key_id is None or is_buffered or isinstance(response, EventStream):
            return response
        return RevocableResponse(response, self._require_readable)

    async def _require_readable(self) -> None:
        if await self._has_lost(Op.READ, Op.LIST):
            raise UnauthorizedError("your access ended during this download")

    async def _has_lost(self, *ops: Op) -> bool:
        """Whether the key has lost any of these operations on the transferred paths."""
        if self._key_id is None:
            return False
        _, caller = await self._authenticator.require_key(self._key_id)
        access = caller.access
        if self._is_limited_to_home and caller.home_access is not None:
            access = caller.home_access
        if access is self._checked_access:
            return False
        if await blocking.run(_allows_less, self._initial_access, access, self.paths, ops):
            return True
        self._checked_access = access
        return False


def _allows_less(old: Access, new: Access, paths: Sequence[TreePath], ops: Sequence[Op]) -> bool:
    """Whether an operation is no longer allowed at or below some paths. True if uncertain.

    Without any paths, the whole tree is compared.
    """
    paths = paths or [ROOT]
    before = old.for_folders(*paths).alternatives
    after = new.for_folders(*paths).alternatives
    if {grant.digest for grant in before} <= {grant.digest for grant in after}:
        return False
    layers = [layer for grant in (*before, *after) for layer in grant.layers]
    rules = [rule for layer in layers for rule in layer.rules]
    has_patterns = any(rule.weight for rule in rules)  # a rule for a plain path has no weight
    if has_patterns:
        return True
    # Without patterns, a decision changes only at a path that a rule names, and just below it.
    prefixes = tuple(f"{to_nfc(path).rstrip('/')}/" for path in paths)
    rule_targets = [rule.target for rule in rules if rule.prefix.startswith(prefixes)]
    named = {*paths, *rule_targets}
    probes = named | {path + _UNNAMED_CHILD for path in named}
    return any(old.may(path, op) and not new.may(path, op) for path in probes for op in ops)


class ResponseWrapper(Response):
    """A response that shares the status and headers of another."""

    def __init__(self, response: Response) -> None:
        self.status_code = response.status_code
        self.raw_headers = response.raw_headers
        self._response = response


class RevocableResponse(ResponseWrapper):
    """A response that repeats a check before each batch except the first."""

    def __init__(self, response: Response, check: Callable[[], Awaitable[None]]) -> None:
        """``check`` raises `UnauthorizedError` or `LinkExpiredError` to end the transfer."""
        super().__init__(response)
        self._check = check

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response; see `Response`."""
        extensions = scope.get("extensions", {})
        is_checked = True  # whether a check has already allowed the next batch

        async def checked_send(message: Message) -> None:
            nonlocal is_checked
            if message.get("body"):
                if not is_checked:
                    await self._check()
                is_checked = False
            await send(message)

        @asynccontextmanager
        async def checked_writer(*, is_light: bool = False) -> AsyncIterator[SocketWriter | None]:
            nonlocal is_checked
            await self._check()
            is_checked = True
            async with extensions[ASGI_EXTENSION](is_light=is_light) as writer:
                yield writer

        if ASGI_EXTENSION in extensions:
            scope = {**scope, "extensions": {**extensions, ASGI_EXTENSION: checked_writer}}
        await self._response(scope, receive, checked_send)
