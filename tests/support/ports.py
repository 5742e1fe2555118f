"""Ports for servers that are ended and started again, and one at which there is none.

The system gives connections that go out a port of its own range, and would give one there to
somebody else while the server is away. So free ones lie below that range.
"""

import atexit
import itertools
import os
import socket
from typing import Final

_FIRST: Final = 10_000
_COUNT: Final = 22_000
_next = itertools.count(os.getpid() * 97)
"""Processes that look for a port at the same time begin in different places."""

_DEAF: Final = socket.socket()
_DEAF.bind(("127.0.0.1", 0))
atexit.register(_DEAF.close)
NOBODY: Final = f"http://127.0.0.1:{_DEAF.getsockname()[1]}"
"""An address that refuses every connection: its port is ours, and we do not listen."""


def free_port() -> int:
    """A port at which nobody listens."""
    while True:
        port = _FIRST + next(_next) % _COUNT
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return port
