"""`GET /events/me`: an empty event stream, for AeorDB clients that keep one open.

In AeorDB, the stream notifies a user that another user has shared a file. aeorsync has no such
sharing, so the stream sends only heartbeats until the caller's key is no longer valid.
"""

from collections.abc import AsyncGenerator

from starlette.responses import Response

from aeorsync.node.api.web.endpoint import Audience, Call, Routes
from aeorsync.node.api.web.sse import (
    KEEPALIVE_HEADER,
    EventStream,
    StreamWatcher,
    keepalive_interval,
    reserve_stream,
)

_PING = b": ping\n\n"

routes = Routes()


@routes.add(
    "GET",
    "/events/me",
    access=Audience.USER,
    media=("text/event-stream",),
    is_event_source=True,
    response_headers=(KEEPALIVE_HEADER,),
    parameters=(KEEPALIVE_HEADER,),
)
async def listen(call: Call) -> Response:
    """Stream the caller's notifications as server-sent events."""
    reserve_stream(call)
    return EventStream(_iter_stream_events(call), keepalive_interval(call))


async def _iter_stream_events(call: Call) -> AsyncGenerator[bytes]:
    with call.node.bus.listen(limit=1) as listener:
        watch = StreamWatcher(call, listener)
        yield _PING
        while (wakeup := await watch.next_wakeup()) is not None:
            if wakeup.keepalive is not None:
                yield wakeup.keepalive
            if wakeup.heartbeat is not None:
                yield _PING
