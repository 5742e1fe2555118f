"""Queries the peers for the stored response to a write that a client retries here.

Only the node that executed a write stores its response. A client whose connection broke may retry
the write at another node. That node queries its peers and returns the same response. The write is
therefore not executed twice, which could overwrite what other clients have changed, moved or
deleted in the meantime.

A peer does not forward the query to its own peers.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import quote

from aeorsync.core.stored_responses import RecordedResponse
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.remote.messages import Request
from aeorsync.remote.peer import PeerClient
from aeorsync.wire.headers import REQUEST_DIGEST_HEADER
from aeorsync.wire.limits import MAX_BLOBS_JSON

_DEADLINE_S: Final = 3.0
_COPIED_HEADERS: Final = ("content-type", "etag", "cache-control")


async def query_peers_for_response(
    remotes: Sequence[PeerClient], owner: bytes, name: str
) -> tuple[RecordedResponse | None, str | None]:
    """Return the original response to a write, and the address of the peer that has it.

    Both are None if no peer has a response. ``owner`` is the 16 bytes that identify the client,
    and ``name`` is the client's id for the write. The ``remotes`` are closed afterwards.
    """
    path = f"/sync/commits/{owner.hex()}/{quote(name, safe='')}"
    responses = await asyncio.gather(*(_fetch_peer_response(remote, path) for remote in remotes))
    found = zip(responses, (remote.address for remote in remotes), strict=True)
    return next((one for one in found if one[0] is not None), (None, None))


async def _fetch_peer_response(remote: PeerClient, path: str) -> RecordedResponse | None:
    try:
        return await _read_response(remote, Request("GET", path))
    except AeorError:  # the peer has no response, lacks this route, or is unreachable
        return None
    finally:
        await remote.close()


async def _read_response(remote: PeerClient, request: Request) -> RecordedResponse:
    body = bytearray()
    connection = remote.connection
    async with connection.deadline(_DEADLINE_S), connection.exchange(request) as response:
        fields = {
            name: response.headers[name] for name in _COPIED_HEADERS if name in response.headers
        }
        digest = response.headers.get(REQUEST_DIGEST_HEADER, "")
        async for piece in response.pieces:
            body += piece
            if len(body) > MAX_BLOBS_JSON:
                raise BadRequestError(f"{remote.address} sent a stored response that is too large")
    with suppress(ValueError):
        return RecordedResponse(0, bytes.fromhex(digest), response.status, fields, bytes(body))
    raise BadRequestError(
        f"{remote.address} sent a stored response with an invalid request digest"
    )
