"""The speed of each node's line, and the number of bytes that pass between nodes.

The count covers the HTTP/1.1 messages as the client and the application produce them: start lines,
headers, bodies and the framing of streamed bodies. It omits TCP, IP and TLS, and the headers that
the web server adds.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from typing import Final

_MIN_SEGMENT_BYTES: Final = 16_384
_SEGMENT_S: Final = 0.02
_NEGLIGIBLE_S: Final = 0.001
_STATUS_LINE: Final = b"HTTP/1.1 200 OK\r\n"
Headers = Iterable[tuple[bytes, bytes]]


@dataclass(slots=True)
class _Direction:
    """The uplink or the downlink of one node."""

    bytes_per_s: float
    free_at: float = 0.0  # in seconds of the event loop

    def reserve(self, size: int, now: float) -> float:
        """Queue some bytes, and return the time at which they have passed."""
        self.free_at = max(self.free_at, now) + size / self.bytes_per_s
        return self.free_at


class Lines:
    """The lines of all nodes. A line is unlimited until `limit` is called.

    Attributes:
        traffic: The bytes that were sent, by sender, receiver and the path of the request.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.traffic: Counter[tuple[int, int, str]] = Counter()
        self._loop = loop
        self._uplinks: dict[int, _Direction] = {}
        self._downlinks: dict[int, _Direction] = {}

    def limit(self, node: int, bytes_per_s: float) -> None:
        """Limit a node's line, in each direction."""
        self._uplinks[node] = _Direction(bytes_per_s)
        self._downlinks[node] = _Direction(bytes_per_s)

    def remove_limits(self) -> None:
        """Make all lines unlimited."""
        self._uplinks.clear()
        self._downlinks.clear()

    def count(self, sender: int, receiver: int, path: str, size: int) -> None:
        """Count bytes that are too few to occupy a line."""
        self.traffic[sender, receiver, path] += size

    async def transmit(
        self, sender: int, receiver: int, path: str, data: bytes
    ) -> AsyncIterator[bytes]:
        """Yield the segments of ``data``, each when it has passed both nodes' lines.

        A transfer queues one segment at a time, so concurrent transfers share a line evenly.
        """
        start = 0
        while start < len(data):
            ends = (self._uplinks.get(sender), self._downlinks.get(receiver))
            limits = [direction for direction in ends if direction is not None]
            segment = data[start : start + _segment_size(limits, len(data))]
            start += len(segment)
            now = self._loop.time()
            passed_at = max((limit.reserve(len(segment), now) for limit in limits), default=now)
            if passed_at - now > _NEGLIGIBLE_S:
                await asyncio.sleep(passed_at - now)
            self.count(sender, receiver, path, len(segment))
            yield segment


def _segment_size(limits: list[_Direction], size: int) -> int:
    if not limits:
        return size
    slowest = min(limit.bytes_per_s for limit in limits)
    return max(_MIN_SEGMENT_BYTES, int(slowest * _SEGMENT_S))


def request_head_size(method: str, target: bytes, headers: Headers) -> int:
    """Return the size of a request without its body."""
    return len(f"{method}  HTTP/1.1\r\n") + len(target) + _headers_size(headers)


def response_head_size(headers: Headers) -> int:
    """Return the size of a response without its body."""
    return len(_STATUS_LINE) + _headers_size(headers)


def framing_size(piece: bytes) -> int:
    """Return the bytes that the chunked transfer encoding adds to a piece of a streamed body."""
    return len(f"{len(piece):x}\r\n\r\n")


def _headers_size(headers: Headers) -> int:
    return sum(len(name) + len(b": \r\n") + len(value) for name, value in headers) + len(b"\r\n")
