"""Handles requests while the node starts: the server listens before it opens its data.

    starting    `GET /system/health` returns 200 and other requests 503, both with the startup
                progress. An event stream for web pages opens, sends no events, and ends when
                the node is ready.
    open        the node handles requests

A node that is shutting down responds like a node that is starting.
"""

import asyncio
from collections.abc import AsyncGenerator

from msgspec import UNSET
from starlette.responses import Response

from aeorsync import __version__
from aeorsync.core.times import utc_datetime
from aeorsync.errors import UnavailableError
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Endpoint, json_response
from aeorsync.node.api.web.replies import StartingReply
from aeorsync.node.api.web.sse import KEEPALIVE_COMMENT, EventStream
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import time_limit

KEEPALIVE_INTERVAL_S = 2
"""Keepalive interval of event streams while the node starts, in seconds."""


class StartupGate:
    """Holds requests back from the node until it is ready. Used only on the event loop."""

    def __init__(self, wall: WallClock) -> None:
        self._wall = wall
        self._started_ms = wall.now_ms()
        self._started_monotonic = wall.monotonic()
        self.report_progress("opening", "The node is starting.", 0.0)
        self.node: Node | None = None  # None while the node starts or stops
        self._startup_ended = asyncio.Event()

    @property
    def not_ready_reason(self) -> str | None:
        """A message that explains why the node is not ready, or None once it is ready."""
        return self._message if self.node is None else None

    def report_progress(self, phase: str, message: str, progress: float) -> None:
        """Set the reported phase name, human-readable message and progress (0 to 1)."""
        self._phase, self._message, self._progress = phase, message, progress
        self._updated_ms = self._wall.now_ms()

    def open(self, node: Node) -> None:
        """Start passing requests to the node."""
        self.node = node
        self._startup_ended.set()

    def close(self) -> None:
        """Stop passing requests to the node. Requests in progress continue."""
        self.node = None
        self._startup_ended.set()
        self.report_progress("stopping", "The node is shutting down.", 0.0)

    def respond(self, endpoint: Endpoint | None) -> Response:
        """Respond while the node is not ready. ``endpoint`` is None for an unknown path."""
        if endpoint is not None and endpoint.is_event_source:
            # An `EventSource` reconnects when a stream ends, but never after an error response.
            return EventStream(self._send_keepalives(), KEEPALIVE_INTERVAL_S)
        is_health = endpoint is not None and not endpoint.needs_ready
        reply = StartingReply(
            status="starting",
            phase=self._phase,
            message=self._message,
            version=__version__,
            started_at=_rfc3339(self._started_ms),
            updated_at=_rfc3339(self._updated_ms),
            progress=self._progress,
            eta=None,
            elapsed_ms=int((self._wall.monotonic() - self._started_monotonic) * 1000),
            error=UNSET if is_health else self._message,
            code=UNSET if is_health else UnavailableError.code,
        )
        return json_response(reply, 200 if is_health else 503)

    async def _send_keepalives(self) -> AsyncGenerator[bytes]:
        while True:
            yield KEEPALIVE_COMMENT
            async with time_limit(KEEPALIVE_INTERVAL_S):
                await self._startup_ended.wait()
                return


def _rfc3339(ms: int) -> str:
    return utc_datetime(ms).isoformat(timespec="milliseconds")
