"""Redeems an invitation code at the node that issued it.

On first contact any TLS certificate is accepted, because the key exchange authenticates the node
and its response names the CA to trust from then on. If the response is lost, the node repeats it
for one minute.

The code proves only that the node issued it, and anyone can issue codes. So keys that this machine
already has are sent only over connections that their cluster's CA has verified.
"""

import asyncio
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth.code_exchange import KeyExchange, SharedSecret
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    NotFoundError,
    StaleError,
    UnauthorizedError,
    UntrustedError,
)
from aeorsync.remote.authority_file import load_client_trust
from aeorsync.remote.connection import Connection
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.invitations import (
    HelloReply,
    HelloRequest,
    InvitationGrant,
    Invitee,
    RedeemReply,
    RedeemRequest,
)

CODE_INVALID_TEXT: Final = "This code has expired, was already used, or was mistyped too often."
_MAX_ATTEMPTS: Final = 5
_PAUSE_S: Final = 2.0
_DEADLINE_S: Final = 15.0


async def redeem_invitation(
    address: str, code: InvitationCode, guest: Invitee, ca_file: Path | None = None
) -> InvitationGrant:
    """Redeem a code at the node that issued it. ``guest`` describes this machine.

    With ``ca_file``, only a node that this CA verifies is contacted. Without it, or without TLS,
    the guest's keys are left out.

    If the code is wrong or has expired, raises UnauthorizedError with a message for the user.
    """
    if ca_file is None or not address.startswith("https:"):
        guest = replace(guest, device_keys=())
    trust = trust_any_certificate() if ca_file is None else load_client_trust(ca_file)
    connection = Connection(address, trust=trust)
    connection.require_supported_node()
    try:
        try:
            return await _redeem(connection, code, guest)
        except StaleError:  # many other exchanges started meanwhile
            return await _redeem(connection, code, guest)
    except (UnauthorizedError, NotFoundError) as error:
        tries = error.details.get("tries_left")
        raise UnauthorizedError(
            _rejection_message(address, guest, tries if isinstance(tries, int) else 0)
        ) from error
    finally:
        await connection.close()


def _rejection_message(address: str, guest: Invitee, tries: int) -> str:
    if not tries:
        advice = "Ask for a new code."
        if guest.is_node:
            advice = "For a new one, run this on a server: aeorsync invite --node"
        return f"{CODE_INVALID_TEXT} {advice}"
    host = urlsplit(address).hostname
    left = "One more try" if tries == 1 else "Two more tries"
    return f"The code is wrong, or someone is intercepting the connection to {host}. {left}."


async def _redeem(connection: Connection, code: InvitationCode, guest: Invitee) -> InvitationGrant:
    def start_exchange() -> KeyExchange:
        return KeyExchange(code, is_host=False, random=randomness.token_bytes)

    prefix = f"/invitations/{code.number}"
    ours = await blocking.run(start_exchange)
    hello = await _post(connection, f"{prefix}/hello", HelloRequest(ours.message), HelloReply)
    secret: SharedSecret = await blocking.run(ours.derive_secret, hello.message)
    request = RedeemRequest(hello.exchange, secret.encrypt(msgspec.json.encode(guest)))
    plaintext = secret.decrypt(
        (await _post_with_retries(connection, f"{prefix}/take", request)).sealed
    )
    if plaintext is None:
        raise UntrustedError(f"{connection.address} does not know this code; nothing was stored")
    return _read_json(connection, plaintext, InvitationGrant)


async def _post_with_retries(
    connection: Connection, path: str, request: RedeemRequest
) -> RedeemReply:
    """Retry until there is a response, because the first request may have used up the code."""
    for _ in range(_MAX_ATTEMPTS - 1):
        try:
            return await _post(connection, path, request, RedeemReply)
        except AeorError as error:
            if not error.is_transient:
                raise
        await asyncio.sleep(_PAUSE_S)
    return await _post(connection, path, request, RedeemReply)


async def _post[T](connection: Connection, path: str, body: object, shape: type[T]) -> T:
    data = msgspec.json.encode(body)
    return _read_json(
        connection, await connection.call("POST", path, data, deadline_s=_DEADLINE_S), shape
    )


def _read_json[T](connection: Connection, data: bytes, shape: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=shape)
    except DECODE_ERRORS as error:
        text = f"the response from {connection.address} did not come from a node"
        raise BadRequestError(text) from error
