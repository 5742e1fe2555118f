"""Lets clients repeat a write safely: a request that was carried out gets its first answer again.

A client may give a write an id (``Idempotency-Key``). If no answer arrives, the client sends the
request again with the same id:

    the first request is still running    the node waits for it
    it was carried out                    the node sends the answer of the first request
    the id belongs to another request     422
    it was refused, or never arrived      the node carries the request out

The answer is stored in the same commit as the change (`IdempotentRequest.keeping`), so neither is
ever durable alone. A request of several commits stores the result of each with it
(`api.web.steps`). Its answer is stored afterwards (`IdempotentRequest.keep`), like that of a
request that changes nothing in the tree.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, TypeVar

from blake3 import blake3
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.api.state.node import Node
from aeorsync.cluster.write_answers import ask_about
from aeorsync.core.kept_answers import NONCE_SIZE, Answer, AnswerKey
from aeorsync.errors import AeorError, BadRequestError, ReusedIdError
from aeorsync.runtime import bridge, randomness
from aeorsync.storage.commit.intent import Intent, KeptAnswer
from aeorsync.wire.headers import ACK_TIMEOUT, CONSISTENCY, ID_HEADER, REPEAT_HEADER

T = TypeVar("T")
MAX_ID: Final = 255  # characters
_PATIENCE: Final = {CONSISTENCY, ACK_TIMEOUT}
"""Headers that say how long to wait, not what to do: a repeat may ask for less."""
_ASIDE: Final = (b"token=", b"consistency=")


class AnsweredError(Exception):
    """The request was carried out before, so its handler stops."""

    def __init__(self, response: Response, address: str | None = None) -> None:
        super().__init__("it was carried out before")
        self.response = response
        self.address = address  # where the node answers that carried it out; None for this node


class IdempotentRequest:
    """One request that the client may repeat. Belongs to the event loop, unless said otherwise."""

    def __init__(self, node: Node, owner: bytes, scope: Scope, heard: Iterable[str]) -> None:
        """Read the id from the headers.

        ``owner`` is `Caller.owner`; ``heard`` names the headers that the endpoint reads.
        """
        fields = dict(scope["headers"])
        self._node = node
        self._owner = owner
        self._id = ""
        self._key = AnswerKey(b"", b"")
        self._digest = b""
        self._is_kept = False
        self._is_repeat = REPEAT_HEADER.lower().encode() in fields
        self._hasher = blake3(scope["method"].encode())
        given = fields.get(ID_HEADER.lower().encode())
        if given is not None:
            self.name(_read_id(given))
            told = {"Content-Type", *heard} - _PATIENCE
            names = sorted(name.lower().encode() for name in told)
            headers = [(name, fields[name]) for name in names if name in fields]
            parts = [
                part for part in scope["query_string"].split(b"&") if not part.startswith(_ASIDE)
            ]
            self.add_to_digest(repr((scope["raw_path"], parts, headers)).encode())

    def name(self, text: str) -> None:
        """Set the id of a request that has it elsewhere than in the header; empty for none."""
        if text and not self._id:
            self._id, self._key = text, AnswerKey.of(self._owner, text)

    def add_to_digest(self, data: bytes | bytearray) -> None:
        """Add a part of the request to its digest, which tells other requests from repeats."""
        if self._id and not self._digest:
            self._hasher.update(data)

    async def stop_if_repeated(self) -> None:
        """Begin the work, once the whole request has arrived and no other with its id is running.

        Raises:
            AnsweredError: The request was carried out before.
            ReusedIdError: Another request with this id was carried out before.
        """
        if not self._id or self._digest:
            return
        digest = self._hasher.digest(16)
        await self._node.underway.enter(self._key.name)
        self._digest = digest
        first, address = await bridge.run(find, self._node, self._key), None
        if first is None and self._is_repeat:
            first, address = await ask_about(self._node.member.ways(), self._owner, self._id)
        if first is None:
            return
        if first.said not in (digest, b""):
            raise ReusedIdError(
                f"the {ID_HEADER} of this request was that of another one; nothing was changed:"
                " give each request its own"
            )
        raise AnsweredError(response_of(first), address)

    async def may_be_done(self) -> bool:
        """Return whether the request may have been carried out before."""
        if not self._id:
            return False
        return self._is_repeat or await bridge.run(find, self._node, self._key) is not None

    def leave(self) -> None:
        """End the work, so that a waiting repeat goes on."""
        if self._digest:
            self._node.underway.leave(self._key.name)

    def keeping(self, reply: Callable[[T], Response]) -> KeptAnswer | None:
        """Return the answer to commit with an operation; None if nobody may ask for it again.

        ``reply`` makes it from the result of the operation, in the writer thread.
        """
        if not self._digest:
            return None

        def record(done: T) -> bytes:
            sealed = self._record(reply(done))
            self._is_kept = True
            return sealed

        return KeptAnswer(self._key.name, record, self._holds)

    async def keep(self, response: Response) -> None:
        """Store the answer after the operation, unless `keeping` did so already.

        If that fails, the client gets the answer all the same, because the operation is done.
        """
        if self._digest and not self._is_kept:
            record = await bridge.run(self._record, response)
            kept = KeptAnswer(self._key.name, lambda _: record, self._holds)
            keeping = self._node.repository.commit(lambda _: None, Intent(answer=kept))
            with suppress(AeorError):
                await bridge.await_result(keeping)

    def step_key(self, label: str) -> AnswerKey | None:
        """Return where the result of one step is kept; None if nobody may ask for it again."""
        if not self._digest:
            return None
        return AnswerKey.of(self._owner, f"{self._id}\0{self._digest.hex()}\0{label}")

    def _holds(self, record: bytes) -> bool:
        return self._key.open(record, self._node.wall.now_ms()) is not None

    def _record(self, response: Response) -> bytes:
        fields = {
            name.decode("latin-1"): value.decode("latin-1")
            for name, value in response.raw_headers
            if name != b"content-length"
        }
        now_ms = self._node.wall.now_ms()
        body = bytes(response.body)
        answer = Answer(now_ms, self._digest, response.status_code, fields, body)
        return self._key.seal(answer, randomness.token_bytes(NONCE_SIZE))


def find(node: Node, place: AnswerKey) -> Answer | None:
    """Return the answer that this node stored under a key; None if it has none. Blocking."""
    record = node.repository.store.answers([place.name]).get(place.name)
    return None if record is None else place.open(record, node.wall.now_ms())


def response_of(stored: Answer) -> Response:
    """Return a stored answer as a response."""
    return Response(stored.body, stored.status, stored.fields)


def _read_id(given: bytes) -> str:
    """Return the id in a header, which may be quoted, as in the draft of the IETF."""
    text = given.decode("latin-1").strip()
    if len(text) > 1 and text[0] == text[-1] == '"':
        text = text[1:-1]
    if not (0 < len(text) <= MAX_ID and text.isascii() and text.isprintable()):
        raise BadRequestError(
            f"{ID_HEADER} has 1 to {MAX_ID} printable ASCII characters, best a random UUID"
        )
    return text
