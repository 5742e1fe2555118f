"""Sends raw bytes to a node's socket, for requests that no HTTP client would send."""

import contextlib
import socket
from pathlib import Path

from tests.support.nodes.processes import NodeProcess


def request_head(node: NodeProcess, request: str, *fields: str) -> bytes:
    """Return a request head that is authorized with the root key."""
    lines = [f"{request} HTTP/1.1", "Host: node", f"Authorization: Bearer {node.key}", *fields]
    return "\r\n".join([*lines, "", ""]).encode()


def send_raw(node: NodeProcess, data: bytes, *, ends: bool = False) -> bytes:
    """Send bytes, and return the response once the node closes the connection or goes quiet.

    Args:
        ends: Whether to shut down the sending side after the data.
    """
    received = b""
    talk = socket.create_connection(("127.0.0.1", node.port), 10)
    with talk, contextlib.suppress(OSError):
        talk.sendall(data)
        if ends:
            talk.shutdown(socket.SHUT_WR)
        while piece := talk.recv(65536):
            received += piece
            talk.settimeout(0.3)
    return received


def resident_bytes(node: NodeProcess) -> int:
    """Return the node's resident memory in bytes."""
    text = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(text.partition("VmRSS:")[2].split()[0]) * 1024
