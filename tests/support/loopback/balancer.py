"""A round-robin load balancer in front of several nodes, like nginx by default.

The balancer can drop responses: the node then processes the request, but the client never learns
the result.
"""

import http.client
import itertools
import threading
from collections.abc import Callable, Sequence
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Self

_HOP_HEADERS = {
    "connection",
    "transfer-encoding",
    "keep-alive",
    "content-length",
    "date",
    "server",
}


class Balancer:
    """Listens on a free local port.

    Attributes:
        url: The balancer's URL.
        requests: The method, path and node port of each request.
        drops_response: Called with the method and path after the node responds. If it returns
            true, the connection is closed without a response.
    """

    def __init__(self, ports: Sequence[int]) -> None:
        self.requests: list[tuple[str, str, int]] = []
        self.drops_response: Callable[[str, str], bool] = lambda _method, _path: False
        self._ports = itertools.cycle(ports)
        self._lock = threading.Lock()
        outer = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_: object) -> None:
                pass

            def handle_one_request(self) -> None:
                self.raw_requestline = self.rfile.readline(65537)
                if not self.raw_requestline or not self.parse_request():
                    self.close_connection = True
                    return
                outer._forward(self)

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _forward(self, request: BaseHTTPRequestHandler) -> None:
        body = _read_body(request)
        with self._lock:
            port = next(self._ports)
            self.requests.append((request.command, request.path, port))
        fields = {k: v for k, v in request.headers.items() if k.lower() not in _HOP_HEADERS}
        try:
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
            connection.request(request.command, request.path, body, fields)
            response = connection.getresponse()
            response_body = response.read()
            connection.close()
        except OSError, http.client.HTTPException:
            request.send_response(502)
            request.send_header("Content-Length", "0")
            request.end_headers()
            return
        if self.drops_response(request.command, request.path):
            request.close_connection = True
            return
        request.send_response(response.status)
        for name, value in response.getheaders():
            if name.lower() not in _HOP_HEADERS:
                request.send_header(name, value)
        size = (
            response.getheader("Content-Length")
            if request.command == "HEAD"
            else len(response_body)
        )
        request.send_header("Content-Length", str(size))
        request.end_headers()
        if request.command != "HEAD":
            request.wfile.write(response_body)


def _read_body(request: BaseHTTPRequestHandler) -> bytes:
    if request.headers.get("Transfer-Encoding", "").lower() != "chunked":
        return request.rfile.read(int(request.headers.get("Content-Length", 0)))
    pieces = []
    while size := int(request.rfile.readline(), 16):
        pieces.append(request.rfile.read(size))
        request.rfile.readline()
    request.rfile.readline()
    return b"".join(pieces)
