"""Two connected hosts in separate network namespaces. Requires root."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

SERVER = "10.99.0.1"
SERVER_LINK_LOCAL = "fe80::99:1"
"""The server's link-local address, valid only with the zone ``%wire``."""
CLIENT = ("10.99.0.2", "10.99.0.3")
THREAD_NAMESPACE = Path("/proc/thread-self/ns/net")
"""The network namespace of the thread that opens this path."""
_NEW_NET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


class NamespacePair:
    """A server at `SERVER`, and a client that has one of the addresses of `CLIENT` at a time."""

    def __init__(self) -> None:
        self._server, self._client = (f"aeorsync-{os.getpid()}-{end}" for end in "sc")
        self._address = 0

    def make(self) -> None:
        """Create the namespaces. Raise OSError if that is not permitted."""
        for host in (self._server, self._client):
            ip("netns", "add", host)
            ip("-n", host, "link", "set", "lo", "up")
        ends = "netns", self._server, "type", "veth", "peer", "name", "wire", "netns", self._client
        ip("link", "add", "wire", *ends)
        for host, addresses in ((self._server, (SERVER,)), (self._client, CLIENT)):
            for address in addresses:
                ip("-n", host, "address", "add", f"{address}/24", "dev", "wire")
            ip("-n", host, "link", "set", "wire", "up")
        # Automatic link-local addresses are unusable for a second or two.
        for host, local in ((self._server, SERVER_LINK_LOCAL), (self._client, "fe80::99:2")):
            ip("-n", host, "address", "add", f"{local}/64", "dev", "wire", "nodad")
        self._use_address(0)

    def switch_client_address(self) -> None:
        """Switch the client to its other address, and drop packets to the old address."""
        self._use_address(1 - self._address)

    def disconnect_client(self) -> None:
        """Drop all packets to the client."""
        ip("-n", self._server, "route", "replace", "blackhole", CLIENT[self._address])

    def remove(self) -> None:
        """Remove the namespaces."""
        for host in (self._server, self._client):
            with suppress(OSError):
                ip("netns", "delete", host)

    def _use_address(self, address: int) -> None:
        here, gone = CLIENT[address], CLIENT[1 - address]
        with suppress(OSError):
            ip("-n", self._server, "route", "delete", "blackhole", here)
        ip("-n", self._server, "route", "replace", "blackhole", gone)
        ip("-n", self._client, "route", "replace", "10.99.0.0/24", "dev", "wire", "src", here)
        self._address = address

    @contextmanager
    def at_server(self) -> Iterator[None]:
        """Create the block's processes and sockets in the server's namespace."""
        with in_namespace(self._server):
            yield

    @contextmanager
    def at_client(self) -> Iterator[None]:
        """Create the block's processes and sockets in the client's namespace."""
        with in_namespace(self._client):
            yield


@contextmanager
def in_namespace(host: str) -> Iterator[None]:
    with THREAD_NAMESPACE.open() as home, Path("/run/netns", host).open() as there:
        enter_namespace(there.fileno())
        try:
            yield
        finally:
            enter_namespace(home.fileno())


def enter_namespace(namespace: int) -> None:
    if _libc.setns(namespace, _NEW_NET):
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


def isolate_thread() -> None:
    """Move this thread, and the processes that it starts, to a namespace with only loopback."""
    if _libc.unshare(_NEW_NET):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    ip("link", "set", "lo", "up")


def ip(*words: str) -> None:
    done = subprocess.run(["ip", *words], capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"ip {' '.join(words)}: {done.stderr}")
