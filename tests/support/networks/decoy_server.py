"""The process behind `decoy.Decoy`. Arguments: port, certificate file, key file."""

import os
import socket
import ssl
import sys
from contextlib import suppress
from threading import Thread

_TLS_HANDSHAKE = b"\x16"
_RESPONSE = (
    b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 13\r\nConnection: close\r\n"
    b"\r\nPlease log in"
)


def record(event: str) -> None:
    os.write(1, f"{event}\n".encode())


def serve(connection: socket.socket, context: ssl.SSLContext) -> None:
    record("connected")
    with suppress(OSError), connection:
        is_tls = connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE
        with context.wrap_socket(connection, server_side=True) if is_tls else connection as stream:
            if data := stream.recv(65536):
                record(f"received {data!r}")
                stream.sendall(_RESPONSE)


def main(port: str, certificate: str, key: str) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with socket.create_server(("", int(port))) as listener:
        record("listening")
        while True:
            Thread(target=serve, args=(listener.accept()[0], context), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
