"""A corporate-style forward proxy that records its requests."""

import socket
import threading
from contextlib import suppress
from typing import Self

_PIECE = 65_536


class ForwardProxy:
    """Forwards requests and opens CONNECT tunnels, on a loopback port.

    Attributes:
        requests: The request line of each connection.
        heads: The request head of each connection.
    """

    def __init__(self, hosts: dict[str, str] | None = None) -> None:
        """Create the proxy. ``hosts`` maps names that only the proxy resolves to addresses."""
        self._hosts = hosts or {}
        self.requests: list[str] = []
        self.heads: list[bytes] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, suppress(OSError):
            head = b""
            while b"\r\n\r\n" not in head:
                head += (piece := client.recv(_PIECE))
                if not piece:
                    return
            method, target, _ = head.split(b" ", 2)
            self.requests.append(f"{method.decode()} {target.decode()}")
            self.heads.append(head)
            authority = target.removeprefix(b"http://").partition(b"/")[0]
            host, _, port = authority.decode().rpartition(":")
            host = self._hosts.get(host, host)
            try:
                server = socket.create_connection((host.strip("[]"), int(port)))
            except OSError:
                client.sendall(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 4\r\n\r\ngone")
                return
            with server:
                if method == b"CONNECT":
                    client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                else:
                    server.sendall(_to_origin_form(head, authority))
                back = threading.Thread(target=_forward, args=(server, client, b""), daemon=True)
                back.start()
                _forward(client, server, authority)
                back.join()


def _to_origin_form(data: bytes, authority: bytes) -> bytes:
    """Rewrite a proxy request into the form that a server receives."""
    return data.replace(b" http://" + authority, b" ", 1) if authority else data


def _forward(source: socket.socket, sink: socket.socket, authority: bytes) -> None:
    with suppress(OSError):
        while piece := source.recv(_PIECE):
            sink.sendall(_to_origin_form(piece, authority))
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
