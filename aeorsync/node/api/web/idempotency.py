"""Makes writes safe to retry: a completed request returns its original response.

A client may send an ``Idempotency-Key`` with a write. If no response arrives, the client retries
the request with the same key:

    the original request is still running    the node waits for it
    it has completed                         the node returns the original response
    the key belongs to another request       422
    it was rejected, or never arrived        the node executes the request

The response is stored in the same commit as the change (`IdempotentRequest.response_to_commit`),
so neither is ever durable alone. A request with several commits stores each step's result in that
step's commit (`api.web.steps`). Its response is stored afterwards
(`IdempotentRequest.store_response`), as is the response to a request that does not change the
tree.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from blake3 import blake3
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.core.stored_responses import NONCE_SIZE, RecordedResponse, ResponseKey
from aeorsync.errors import AeorError, BadRequestError, ReusedIdError
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.write_responses import query_peers_for_response
from aeorsync.node.storage.commit.intent import Intent, StoredResponse
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.headers import (
    ACK_REPORT,
    ACK_TIMEOUT,
    CONSISTENCY_HEADER,
    REQUEST_ID_HEADER,
    RETRY_HEADER,
)

MAX_KEY_LEN: Final = 255  # characters
_KEY_HEADER: Final = REQUEST_ID_HEADER.lower().encode()
_RETRY_HEADER: Final = RETRY_HEADER.lower().encode()
WAIT_HEADERS: Final = {
    name.lower().encode() for name in (CONSISTENCY_HEADER, ACK_TIMEOUT, ACK_REPORT)
}
"""Headers that only control waiting. A retry may change them, for example to wait less."""
_NO_KEY: Final = ResponseKey(b"", b"")
_IGNORED_PARAMETERS: Final = (b"token=", b"consistency=")


class AlreadyExecutedError(Exception):
    """Stops the handler because the request has already been executed."""

    def __init__(self, response: Response, address: str | None = None) -> None:
        super().__init__("the request has already been executed")
        self.response = response
        self.address = address  # address of the node that executed it; None for this node


class IdempotentRequest:
    """A request that the client may retry. Used on the event loop unless noted."""

    def __init__(
        self, node: Node, owner: bytes, scope: Scope, header_names: frozenset[bytes]
    ) -> None:
        """Read the idempotency key from the headers.

        ``owner`` is `Caller.owner`. ``header_names`` is `Endpoint.declared_headers`.
        """
        fields = dict(scope["headers"])
        self._node = node
        self._owner = owner
        self._id = ""
        self._key = _NO_KEY
        self._digest = b""
        self._is_stored = False
        self.is_marked_as_retry = _RETRY_HEADER in fields
        self._hasher = blake3(scope["method"].encode())
        header_value = fields.get(_KEY_HEADER)
        if header_value is not None:
            self.set_key(_read_idempotency_key(header_value))
            names = (fields.keys() & {b"content-type", *header_names}) - WAIT_HEADERS
            headers = [(name, fields[name]) for name in sorted(names)]
            parts = [
                part
                for part in scope["query_string"].split(b"&")
                if not part.startswith(_IGNORED_PARAMETERS)
            ]
            self.add_to_digest(repr((scope["raw_path"], parts, headers)).encode())

    def set_key(self, text: str) -> None:
        """Set an idempotency key that was not sent in the header. Empty means no key."""
        if text and not self._id:
            self._id, self._key = text, ResponseKey.derive(self._owner, text)

    def add_to_digest(self, data: bytes | bytearray) -> None:
        """Add part of the request to the digest that distinguishes retries from other requests."""
        if self._id and not self._digest:
            self._hasher.update(data)

    async def stop_if_retry(self) -> None:
        """Wait for any running request with the same key, and stop if this one is a retry.

        Call this once the whole request has arrived. Raises the errors of `stop_if_executed`.
        """
        if await self.start():
            await self.stop_if_executed()

    async def start(self) -> bool:
        """Complete the digest, and wait for any running request with the same key.

        Returns False if the request has no key or has already started.
        """
        if not self._id or self._digest:
            return False
        digest = self._hasher.digest(16)
        await self._node.pending_requests.begin_request(self._key.name)
        self._digest = digest
        return True

    async def stop_if_executed(self) -> None:
        """Stop if a response is stored under the key. Call this after `start`.

        Raises:
            AlreadyExecutedError: The request has already been executed.
            ReusedIdError: A different request with this key has already been executed.
        """
        first, address = await self._find_response(), None
        if first is None and self.is_marked_as_retry:
            first, address = await query_peers_for_response(
                self._node.member.dial_active_peers(), self._owner, self._id
            )
        if first is None:
            return
        if first.request_digest not in (self._digest, b""):
            raise ReusedIdError(
                f"the {REQUEST_ID_HEADER} of this request was already used "
                "for a different request; "
                "nothing was changed: use a new key for each request"
            )
        raise AlreadyExecutedError(to_http_response(first), address)

    async def may_have_run(self) -> bool:
        """Return whether the request may already have been executed."""
        if not self._id:
            return False
        return self.is_marked_as_retry or await self._find_response() is not None

    def _find_response(self) -> Awaitable[RecordedResponse | None]:
        return self._node.run_short_read(partial(find_stored_response, self._node, self._key))

    def finish(self) -> None:
        """Mark the request as finished, so that a waiting retry can continue."""
        if self._digest:
            self._node.pending_requests.end_request(self._key.name)

    def response_to_commit[T](self, reply: Callable[[T], Response]) -> StoredResponse | None:
        """Return the response to store in the commit, or None if there is no idempotency key.

        ``reply`` builds the response from the result of the operation, in the writer thread.
        """
        if not self._digest:
            return None

        def record(done: T) -> bytes:
            sealed = self._encrypt_response(reply(done))
            self._is_stored = True
            return sealed

        return StoredResponse(self._key.name, record, self._is_record_valid)

    async def store_response(self, response: Response) -> None:
        """Store the response after the operation, unless the commit already stored it.

        If storing fails, the client still receives the response, because the operation is done.
        """
        if self._digest and not self._is_stored:
            record = await blocking.run(self._encrypt_response, response)
            to_store = StoredResponse(self._key.name, lambda _: record, self._is_record_valid)
            storing = self._node.repository.commit(
                lambda _: None, Intent(stored_response=to_store)
            )
            with suppress(AeorError):
                await blocking.await_result(storing)

    def step_key(self, label: str) -> ResponseKey | None:
        """Return the storage key for a step's result, or None if there is no idempotency key."""
        if not self._digest:
            return None
        return ResponseKey.derive(self._owner, f"{self._id}\0{self._digest.hex()}\0{label}")

    def _is_record_valid(self, record: bytes) -> bool:
        return self._key.decrypt(record, self._node.wall.now_ms()) is not None

    def _encrypt_response(self, response: Response) -> bytes:
        fields = {
            name.decode("latin-1"): value.decode("latin-1")
            for name, value in response.raw_headers
            if name != b"content-length"
        }
        now_ms = self._node.wall.now_ms()
        body = bytes(response.body)
        stored = RecordedResponse(now_ms, self._digest, response.status_code, fields, body)
        return self._key.encrypt(stored, randomness.token_bytes(NONCE_SIZE))


def find_stored_response(node: Node, key: ResponseKey) -> RecordedResponse | None:
    """Return the response that this node stored under a key, or None. Blocking."""
    record = node.repository.store.stored_responses([key.name]).get(key.name)
    return None if record is None else key.decrypt(record, node.wall.now_ms())


def to_http_response(stored: RecordedResponse) -> Response:
    """Convert a stored response to an HTTP response."""
    return Response(stored.body, stored.status, stored.fields)


def _read_idempotency_key(header_value: bytes) -> str:
    """Return the idempotency key in a header. The IETF draft allows it to be quoted."""
    text = header_value.decode("latin-1").strip()
    if len(text) > 1 and text[0] == text[-1] == '"':
        text = text[1:-1]
    if not (0 < len(text) <= MAX_KEY_LEN and text.isascii() and text.isprintable()):
        raise BadRequestError(
            f"{REQUEST_ID_HEADER} must be 1 to {MAX_KEY_LEN} printable ASCII "
            "characters, ideally a random UUID"
        )
    return text
