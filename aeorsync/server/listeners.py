"""Opens the sockets at which a node listens: one for each address of its host."""

import errno
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from aeorsync.config.settings import Exit, Settings
from aeorsync.errors import StartupError

BACKLOG = 1024
_ABSENT = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)


def listen(settings: Settings) -> list[socket.socket]:
    """Listen at all addresses of ``--host``, at ``--port``; see `listen_at`."""
    return listen_at(settings.host, settings.port, "--port")


@contextmanager
def listening_for_others(settings: Settings) -> Iterator[list[socket.socket]]:
    """Listen at ``--cluster-port`` until the end of the block; yields no socket without one."""
    with ExitStack() as stack:
        port = settings.cluster_port
        sockets = listen_at(settings.host, port, "--cluster-port") if port else []
        yield [stack.enter_context(one) for one in sockets]


def listen_at(host: str, port: int, flag: str) -> list[socket.socket]:
    """Listen at all addresses of a host, at one port; the caller closes the sockets.

    Port 0 takes any free one; ``flag`` is what chooses the port, for the error. It fails if the
    port is taken at one of the addresses, or if this machine has none of them.
    """
    try:
        return _listen(host, port)
    except OSError as error:
        where = f"{host}:{port}"
        if error.errno == errno.EADDRINUSE:
            text = f"{where} is in use; stop what runs there, or choose another {flag}"
        else:
            text = f"cannot listen on {where}: {error.strerror}"
        raise StartupError(text, Exit.PORT_IN_USE) from error


def _listen(host: str, port: int) -> list[socket.socket]:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    places = list(dict.fromkeys((family, place) for family, _, _, _, place in found))
    listeners: list[socket.socket] = []
    absent: OSError | None = None
    for family, (name, _, *scope) in places:
        try:
            listener = _open(family, (name, port, *scope), is_alone=len(places) == 1)
        except OSError as error:
            # A host name may have addresses that this machine lacks, such as ::1 without IPv6.
            if error.errno not in _ABSENT:
                _close(listeners)
                raise
            absent = error
        else:
            listeners.append(listener)
            port = listener.getsockname()[1]
    if not listeners and absent is not None:
        raise absent
    return listeners


def _open(
    family: socket.AddressFamily, place: tuple[object, ...], *, is_alone: bool
) -> socket.socket:
    # With the protocol named, asyncio turns off Nagle's algorithm, which would delay answers.
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6 and not is_alone:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind(place)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def _close(listeners: list[socket.socket]) -> None:
    for listener in listeners:
        listener.close()
