"""Passes open files to another process through an abstract Unix socket.

The lender listens under the hash of a secret, and sends its files only to a process that presents
the secret itself. Everyone on the machine can see the socket's name, but cannot derive the secret
from it. Nor can a secret be chosen so that it names the socket of another program.
"""

import asyncio
import errno
import fcntl
import hmac
import os
import socket
import stat
from collections import deque
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.runtime import randomness
from aeorsync.system.interface.clones import SECRET_SIZE
from aeorsync.system.interface.files import posix_error

_BORROW_TIMEOUT_S: Final = 10
_MAX_WAITING_BORROWERS: Final = 16


@asynccontextmanager
async def lend(descriptors: Sequence[int]) -> AsyncIterator[bytes]:
    """See `interface.clones.Clones.lend`."""
    secret, loop = randomness.token_bytes(SECRET_SIZE), asyncio.get_running_loop()

    async def answer(peer: socket.socket) -> None:
        with suppress(OSError):
            if hmac.compare_digest(await loop.sock_recv(peer, SECRET_SIZE), secret):
                socket.send_fds(peer, [b"\1"], descriptors)

    async def serve() -> None:
        # Anyone can connect, so a silent process must not keep the borrower waiting.
        waiting = deque[asyncio.Task[None]]()
        async with asyncio.TaskGroup() as answers:
            while True:
                peer, _ = await loop.sock_accept(listener)
                waiting.append(answers.create_task(answer(peer)))
                waiting[-1].add_done_callback(partial(_close, peer))
                if len(waiting) > _MAX_WAITING_BORROWERS:
                    waiting.popleft().cancel()
                await asyncio.sleep(0)

    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.settimeout(0)
        listener.bind(_socket_name(secret))
        listener.listen(socket.SOMAXCONN)
        server = asyncio.create_task(serve())
        try:
            yield secret
        finally:
            server.cancel()
            await asyncio.gather(server, return_exceptions=True)


def _close(peer: socket.socket, _: object) -> None:
    peer.close()


@contextmanager
def borrow(secret: bytes, count: int) -> Iterator[list[int]]:
    """See `interface.clones.Clones.borrow`."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as lender:
        lender.settimeout(_BORROW_TIMEOUT_S)
        lender.connect(_socket_name(secret))
        lender.sendall(secret)
        message, descriptors, flags, _ = socket.recv_fds(lender, 1, count)
    with ExitStack() as stack:
        for descriptor in descriptors:
            stack.callback(os.close, descriptor)
            os.set_inheritable(descriptor, False)  # noqa: FBT003  # it takes no keywords
        was_truncated = flags & socket.MSG_CTRUNC
        if was_truncated and len(descriptors) < count:
            raise posix_error(errno.EMFILE)
        if not message or was_truncated or len(descriptors) != count:
            raise OSError(errno.EPROTO, "the client did not lend one file for each piece")
        if not all(map(_is_readable_file, descriptors)):
            raise OSError(errno.EBADF, "only regular files that are open for reading can be lent")
        yield descriptors


def _is_readable_file(descriptor: int) -> bool:
    flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
    can_read = flags & os.O_ACCMODE in {os.O_RDONLY, os.O_RDWR} and not flags & os.O_PATH
    return can_read and stat.S_ISREG(os.fstat(descriptor).st_mode)


def _socket_name(secret: bytes) -> bytes:
    return b"\0aeorsync-lend-" + content_hash(secret).hex().encode()
