"""Lets the clients of all endpoints wait for other nodes, by the same headers.

    X-Consistency    how many nodes must hold a change before it is answered; `consistency=` in the
                     URL means the same, and where neither is given, the node's setting counts
    X-Ack-Timeout    seconds that this may take
    X-Read           `quorum`: first take over what a majority of the nodes has

A change is refused before its body is read if too few nodes can be reached. A repeated request
gets its first answer, and waits again for the nodes that were missing.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from starlette.responses import Response

from aeorsync.api.request.parameters import Query
from aeorsync.api.web.endpoint import Call, Endpoint, Revisions
from aeorsync.api.web.idempotency import AnsweredError, IdempotentRequest
from aeorsync.cluster.acknowledgements.guarantees import Guarantees
from aeorsync.cluster.acknowledgements.writers import WaitingWriter
from aeorsync.core.replication.consistency import Level, parse_level
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.wire.headers import ACK_TIMEOUT, ACKNOWLEDGED_BY, CONSISTENCY, READ
from aeorsync.wire.limits import MAX_ACK_TIMEOUT_S


class Confirmation:
    """What the client of one change waits for; nothing at the level `eventual`."""

    def __init__(
        self, call: Call, writer: WaitingWriter | None = None, timeout_s: float = 0
    ) -> None:
        self._call = call
        self.writer = writer  # sees what the request commits; None if nobody waits for other nodes
        self._timeout_s = timeout_s

    async def repeated(self, before: AnsweredError) -> Response:
        """Return the first answer of a change that was carried out before.

        If another node did that, this one first gets the change from it.
        """
        if self.writer is not None:
            if before.address is not None:
                await self._call.node.member.guarantees.pull_from(before.address)
            # It was made somewhere before this point of the feed.
            self.writer.note(self._call.node.repository.head.seq)
        return before.response

    async def confirmed(self, response: Response) -> Response:
        """Return the answer once enough nodes hold the change.

        Raises:
            UnconfirmedError: The time is over.
        """
        if self.writer is not None and self.writer.seq and self.writer.level != "eventual":
            writers = self._call.node.member.guarantees.writers
            holders = await writers.wait(self.writer, self._timeout_s)
            response.headers[ACKNOWLEDGED_BY] = ", ".join(map(str, sorted(holders)))
        return response


@asynccontextmanager
async def confirming(
    call: Call, endpoint: Endpoint, asked: IdempotentRequest
) -> AsyncIterator[Confirmation]:
    """Yield what the client of a change waits for.

    Raises:
        QuorumError: Too few nodes can be reached; nothing was changed.
    """
    if endpoint.is_local:
        yield Confirmation(call)
        return
    guarantees = call.node.member.guarantees
    level, timeout_s = _level(call), _timeout(call, guarantees)
    path = None
    if endpoint.path.endswith("{path:path}"):
        with suppress(AeorError):  # the handler refuses it, and says why
            path = call.path
    is_about_files = endpoint.sees is not Revisions.ANYTHING
    writer = await guarantees.begin(level, path, asked.may_be_done, is_about_files=is_about_files)
    if writer is None:
        yield Confirmation(call)
        return
    try:
        yield Confirmation(call, writer, timeout_s)
    finally:
        guarantees.writers.end(writer)


@asynccontextmanager
async def reading(call: Call) -> AsyncIterator[None]:
    """Let the code in this block read what a majority of the nodes has, if the client wants that.

    The client gets it once a majority has it, too. That must come last: what was written here in
    the meantime may have been read, and other nodes may not have it.
    """
    wish = call.request.headers.get(READ, "local").strip().lower()
    if wish == "local":
        yield
        return
    if wish != "quorum":
        raise BadRequestError(f"{READ} is local or quorum, not {wish[:40]!r}")
    guarantees = call.node.member.guarantees
    path = None
    with suppress(AeorError):
        path = call.path if call.request.scope["path_prefix"] == b"/files/" else None
    timeout_s = _timeout(call, guarantees)
    await guarantees.catch_up(path, timeout_s)
    refusal: AeorError | None = None
    try:
        yield
    except AeorError as error:  # that there is no such file is an answer as well
        refusal = error
    await guarantees.spread(path, timeout_s)
    if refusal is not None:
        raise refusal


def _level(call: Call) -> Level | None:
    text = call.request.headers.get(CONSISTENCY)
    if text is None and b"consistency=" in call.request.scope["query_string"]:
        text = Query.of(call).text("consistency")
    return None if text is None else parse_level(text)


def _timeout(call: Call, guarantees: Guarantees) -> float:
    text = call.request.headers.get(ACK_TIMEOUT)
    if text is None:
        return guarantees.terms.timeout_s
    with suppress(ValueError):
        if 0 < (seconds := float(text)) <= MAX_ACK_TIMEOUT_S:
            return seconds
    raise BadRequestError(f"{ACK_TIMEOUT} is in seconds, over 0 and up to {MAX_ACK_TIMEOUT_S}")
