"""Implements the consistency headers, with which a client waits for other nodes.

    X-Consistency    how many nodes must store a change before the response is sent. The query
                     parameter `consistency` is equivalent. The default is the node's setting.
    X-Ack-Timeout    maximum wait in seconds
    X-Ack-Report     name the nodes that lack a change of access (`api.request.access_changes`)
    X-Read           `quorum`: catch up with a majority of the nodes before reading. For the other
                     values, see `api.files.read_preference`.

If too few nodes are reachable, a write is rejected before its body is read. A retry receives the
original response, after waiting again for the nodes that had not acknowledged it.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from starlette.responses import Response

from aeorsync.core.replication.consistency import Level, parse_level
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.node.api.request import access_changes
from aeorsync.node.api.web.endpoint import Call, Endpoint, Revisions
from aeorsync.node.api.web.idempotency import WAIT_HEADERS, AlreadyExecutedError, IdempotentRequest
from aeorsync.node.cluster.acknowledgements.guarantees import ConsistencyGuarantees
from aeorsync.node.cluster.acknowledgements.writers import WaitingWriter
from aeorsync.wire.headers import (
    ACK_TIMEOUT,
    ACKNOWLEDGED_BY,
    CONSISTENCY_HEADER,
    READ_CONSISTENCY_HEADER,
    READ_LEVELS,
)
from aeorsync.wire.limits import MAX_ACK_TIMEOUT_S

_READ_HEADER: Final = READ_CONSISTENCY_HEADER.lower().encode()


class WriteAcknowledgment:
    """Waits for other nodes to acknowledge a write. Does not wait at level `eventual`."""

    def __init__(
        self,
        call: Call,
        writer: WaitingWriter | None = None,
        timeout_s: float = 0,
        *,
        is_reported: bool = False,
    ) -> None:
        self._call = call
        self.writer = writer  # tracks the request's commits; None if no wait is needed
        self._timeout_s = timeout_s
        self._is_reported = is_reported  # whether the response names the nodes that lack it

    def end(self) -> None:
        """Stop tracking the write."""
        if self.writer is not None:
            self._call.node.member.guarantees.writers.end(self.writer)

    async def replay_response(self, before: AlreadyExecutedError) -> Response:
        """Return the original response to a write that has already been executed.

        If another node executed the write, this node first pulls the change from it.
        """
        if self.writer is not None:
            if before.address is not None:
                await self._call.node.member.guarantees.pull_from(before.address)
            # The change is at or before this position in the feed.
            self.writer.on_committed(self._call.node.repository.head.seq)
        return before.response

    async def wait_for_acks(self, response: Response) -> Response:
        """Return the response once enough nodes have stored the change.

        Raises:
            UnconfirmedError: The timeout expired.
        """
        if self.writer is not None and self.writer.seq and self.writer.level != "eventual":
            writers = self._call.node.member.guarantees.writers
            holders = await writers.wait(self.writer, self._timeout_s)
            response.headers[ACKNOWLEDGED_BY] = ", ".join(map(str, sorted(holders)))
        if self.writer is not None and self._is_reported:
            await access_changes.add_report(self._call, self.writer, response)
        return response


async def begin_write(
    call: Call, endpoint: Endpoint, idempotency: IdempotentRequest
) -> WriteAcknowledgment:
    """Return the `WriteAcknowledgment` for the consistency level of a write; `end` must follow.

    Raises:
        QuorumError: Too few nodes are reachable. Nothing was changed.
    """
    guarantees = call.node.member.guarantees
    if endpoint.is_local or (guarantees.is_eventual_everywhere and not _has_wait_options(call)):
        return WriteAcknowledgment(call)
    level, timeout_s = _requested_level(call), ack_timeout(call, guarantees)
    path = None
    if endpoint.path.endswith("{path:path}"):
        with suppress(AeorError):  # the handler rejects an invalid path with a specific error
            path = call.path
    is_about_files = endpoint.revisions is not Revisions.UNUSED
    writer = await guarantees.begin_write(
        level, path, idempotency.may_have_run, is_about_files=is_about_files
    )
    is_reported = access_changes.is_report_requested(call, endpoint)
    if writer is None and is_reported:
        writer = guarantees.writers.observe()
    return WriteAcknowledgment(call, writer, timeout_s, is_reported=is_reported)


def begin_reported_write(call: Call) -> WriteAcknowledgment:
    """Like `begin_write`, for a change of access at an endpoint without consistency levels."""
    writer = call.node.member.guarantees.writers.observe()
    return WriteAcknowledgment(call, writer, is_reported=True)


def is_level_requested(call: Call) -> bool:
    """Whether a read has the header for `read_consistency`, and its endpoint declares it."""
    return _READ_HEADER in call.headers()


def requested_read_level(call: Call) -> str:
    """Return the value of `X-Read` in lower case, which is one of `READ_LEVELS`."""
    read_level = call.request.headers.get(READ_CONSISTENCY_HEADER, "local").strip().lower()
    if read_level not in READ_LEVELS:
        raise BadRequestError(
            f"{READ_CONSISTENCY_HEADER} must be one of {', '.join(READ_LEVELS)}, "
            f"not {read_level[:40]!r}"
        )
    return read_level


@asynccontextmanager
async def read_consistency(call: Call) -> AsyncIterator[None]:
    """Make the enclosed code a quorum read, if the client requested one.

    The node first catches up with a majority. After the read, it waits until a majority has its
    data. That step must come last, because the read may have seen recent local writes that other
    nodes do not have yet.
    """
    if requested_read_level(call) != "quorum":
        yield
        return
    guarantees = call.node.member.guarantees
    path = None
    with suppress(AeorError):
        path = call.path if call.request.scope["path_prefix"] == b"/files/" else None
    timeout_s = ack_timeout(call, guarantees)
    await guarantees.pull_from_majority(path, timeout_s)
    read_error: AeorError | None = None
    try:
        yield
    except AeorError as error:  # "not found" is also a read result
        read_error = error
    await guarantees.wait_for_majority(path, timeout_s)
    if read_error is not None:
        raise read_error


def _has_wait_options(call: Call) -> bool:
    """Whether a write may specify a consistency level or a timeout."""
    return bool(call.request.scope["query_string"]) or not WAIT_HEADERS.isdisjoint(call.headers())


def _requested_level(call: Call) -> Level | None:
    text = call.request.headers.get(CONSISTENCY_HEADER)
    if text is None and b"consistency=" in call.request.scope["query_string"]:
        text = call.query.text("consistency")
    return None if text is None else parse_level(text)


def ack_timeout(call: Call, guarantees: ConsistencyGuarantees) -> float:
    """Return the seconds that a request may wait for other nodes."""
    text = call.request.headers.get(ACK_TIMEOUT)
    if text is None:
        return guarantees.settings.timeout_s
    with suppress(ValueError):
        if 0 < (seconds := float(text)) <= MAX_ACK_TIMEOUT_S:
            return seconds
    raise BadRequestError(
        f"{ACK_TIMEOUT} must be a number of seconds greater than 0 and at most {MAX_ACK_TIMEOUT_S}"
    )
