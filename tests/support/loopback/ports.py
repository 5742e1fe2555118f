"""Free ports for servers that are restarted, and a URL that refuses connections.

The kernel assigns ephemeral ports to outgoing connections, and could assign a server's port while
that server is down. Free ports are therefore chosen below the ephemeral range.
"""

import atexit
import getpass
import socket
import tempfile
from pathlib import Path
from typing import Final

_FIRST: Final = 10_000
_COUNT: Final = 22_000
_COUNTER: Final = Path(tempfile.gettempdir(), f"aeorsync-test-ports-{getpass.getuser()}")
"""A file that grows by one byte for each port, so concurrent processes choose different ports."""

_UNLISTENING_SOCKET: Final = socket.socket()
_UNLISTENING_SOCKET.bind(("127.0.0.1", 0))
atexit.register(_UNLISTENING_SOCKET.close)
REFUSING_URL: Final = f"http://127.0.0.1:{_UNLISTENING_SOCKET.getsockname()[1]}"
"""A URL that refuses every connection, because its port is bound but not listening."""


def free_port() -> int:
    """Return a port that is not in use."""
    while True:
        with _COUNTER.open("ab", buffering=0) as counter:
            counter.write(b".")
            port = _FIRST + counter.tell() % _COUNT
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return port
