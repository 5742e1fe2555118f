"""Follows a cluster to the certificate authority (CA) that it has after a key rotation.

At a rotation, the old CA signs the new one. A client that cannot verify a node asks it for these
signatures. The connection is unverified, so the request has no key, and only the signatures in the
response count.

    the response                           result
    ------------                           ------
    leads from the trusted CA to another   a stored file gets the newest CA, and loses the old one
    leads from the trusted CA to another,  an error. Following only in memory would leave each new
    but the user supplied the file         process open to a holder of the old key
    429 or 503                             an error that is worth a retry
    anything else                          nothing changes, and the node stays untrusted
"""

import asyncio
import logging
import os
import ssl
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Final

import httpx
import msgspec

from aeorsync.core.auth.certificates import is_endorsed
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.errors import DECODE_ERRORS, BadRequestError, StartupError
from aeorsync.remote.authority_file import AuthorityFile
from aeorsync.remote.http1 import Http1Connection
from aeorsync.remote.messages import DEFAULT_HEADERS
from aeorsync.remote.trust import (
    OutdatedAuthorityError,
    first_certificate,
    load_trust,
    pinned_authority,
    trust_cluster,
)
from aeorsync.runtime import blocking, durable
from aeorsync.system import locks
from aeorsync.wire.limits import MIB
from aeorsync.wire.rotation import MAX_ROTATIONS, ROTATIONS_PATH, RotationsReply, Succession

MAX_REPLY_SIZE: Final = MIB
_TIMEOUT_S: Final = 4.0
_BUSY_STATUSES: Final = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
_LOCK_NAME: Final = "lock"

# Commands do not set up logging, so Python prints a warning to standard error.
_log: Final = logging.getLogger(__name__)

OpenUnverified = Callable[[], Awaitable[Http1Connection]]
"""Connects to a server without checking its certificate."""


async def follow_rotation(authority: AuthorityFile, connect: OpenUnverified) -> None:
    """Ask an unverified server whether the CA was replaced. If so, trust only the new CA.

    Raises OSError in the cases that the table above lists as errors.
    """
    successions = await _fetch_successions(connect)
    authority.reload()
    trusted = authority.certificate
    newest = newest_authority(trusted, successions)
    if newest == trusted:
        return
    if not authority.is_stored:
        raise OutdatedAuthorityError(authority.path)
    try:
        await blocking.run(_update_stored_file, authority.path, successions)
    except (OSError, StartupError) as error:
        # Follow in memory, unless another task has changed the CA meanwhile.
        if authority.certificate == trusted:
            authority.context = trust_cluster(newest)
            _log.warning(
                "The cluster has replaced its certificate authority, but %s cannot be updated "
                "(%s). Other commands still trust the old one.",
                authority.path,
                error,
            )


def parse_successions(body: bytes) -> Sequence[Succession]:
    """Decode a response of `ROTATIONS_PATH`. Raises BadRequestError if it is malformed."""
    try:
        reply = msgspec.json.decode(body, type=RotationsReply)
    except DECODE_ERRORS as error:
        raise BadRequestError("the list of rotations is malformed") from error
    return reply.successions[-MAX_ROTATIONS:]


def newest_authority(trusted: str, successions: Sequence[Succession]) -> str:
    """Return the last CA (PEM) in the chain of signatures that starts at a trusted one."""
    for succession in successions:
        if is_endorsed(trusted, succession.authority, succession.endorsement):
            successor = _normalize(succession.authority)
            if successor is not None:
                trusted = successor
    return trusted


def _normalize(certificate: str) -> str | None:
    """Return a cluster's CA without any appended certificate, or None if it is something else."""
    try:
        return pinned_authority(trust_cluster(first_certificate(certificate)))
    except (ssl.SSLError, *DECODE_ERRORS):
        return None


async def _fetch_successions(connect: OpenUnverified) -> Sequence[Succession]:
    """Return the server's successions; none after a failure. Raises OSError if it is busy."""
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            status, body = await _request_rotations(await connect())
        if status == HTTPStatus.OK:
            return parse_successions(body)
    except OSError, httpx.TransportError, httpx.InvalidURL, BadRequestError:
        return ()
    if status in _BUSY_STATUSES:
        raise ConnectionError(
            None, "its certificate is unknown, and it is too busy to prove that it was renewed"
        ) from None
    return ()


async def _request_rotations(connection: Http1Connection) -> tuple[int, bytes]:
    """Return the status and body of the response, and close the connection."""
    body = bytearray()
    try:
        scheme, host, port = connection.origin
        url = httpx.URL(scheme=scheme, host=host, port=port, path=ROTATIONS_PATH)
        request = httpx.Request("POST", url, headers=DEFAULT_HEADERS, json={})
        await connection.send_request(request, None, None)
        async for piece in connection.iter_body(None):
            body += piece
            if len(body) > MAX_REPLY_SIZE:
                raise BadRequestError("the list of rotations is too large")
    finally:
        connection.abort()
    return connection.status, bytes(body)


def _update_stored_file(path: Path, successions: Sequence[Succession]) -> None:
    """Store the newest CA. Start from the file's CA, which another process may have replaced."""
    lock = locks.open_lock_file(path.with_name(_LOCK_NAME))
    try:
        locks.lock(lock)
        stored = pinned_authority(load_trust(path))
        if stored is None:
            raise OSError("it contains no cluster's certificate authority")
        newest = newest_authority(stored, successions)
        if newest == stored:
            return
        durable.write_atomically(path, newest.encode())
    finally:
        locks.unlock(lock)  # a forked child may share the descriptor
        os.close(lock)
    _log.warning(
        "The cluster has replaced its signing key. This computer now trusts only its new "
        "certificate authority, %s, which the old one has signed.",
        fingerprint(newest),
    )
