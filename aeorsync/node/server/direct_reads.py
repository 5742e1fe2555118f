"""The protocol of a node's connections: `server.http1`, plus `api.direct_reads`."""

import asyncio
from functools import partial
from typing import Any, cast

from starlette.types import Scope
from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

from aeorsync.node.api.app import App
from aeorsync.node.api.direct_reads import DirectRead
from aeorsync.node.server.http1 import BoundedProtocol
from aeorsync.node.server.response import date_field, format_plain_head
from aeorsync.wire.headers import RawHeaders

_Result = asyncio.Future[tuple[RawHeaders, bytes] | None]


class NodeProtocol(BoundedProtocol):
    """Tries a direct read before it passes a request to the application."""

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: Any) -> None:  # noqa: ANN401 - uvicorn's type is private
        node_app, read = self.config.app, None  # `app` may be wrapped in middleware
        if isinstance(node_app, App) and cycle.keep_alive:
            read = node_app.prepare_direct_read(cast("Scope", cycle.scope))
        if read is None:
            super()._start_asgi_task(cycle, app)
            return
        self._running, self._sender = cycle, None
        result = read.node.read_batcher.attempt(read)
        self.tasks.add(cast("asyncio.Task[None]", result))  # a stopping server waits for these
        result.add_done_callback(partial(self._finish_direct_read, cycle, app, read))

    def _finish_direct_read(
        self, cycle: RequestResponseCycle, app: object, read: DirectRead, result: _Result
    ) -> None:
        self.tasks.discard(cast("asyncio.Task[None]", result))
        if result.cancelled() or cycle.disconnected or self.transport.is_closing():
            return
        response, head = result.result(), None
        if response is not None and cycle.keep_alive and not self.flow.write_paused:
            head = format_plain_head(200, [date_field(), *response[0]])
        if response is None or head is None:
            super()._start_asgi_task(cycle, app)
            return
        cycle.response_started = cycle.response_complete = True
        self.transport.write(head[0] + response[1])
        read.record_metrics()
        self.on_response_complete()
