"""Lets an interrupted ``accept`` or ``login`` be repeated, although its code works only once.

The server's response is stored while the command runs, and remains after an interruption or a
network error. A command that is given the same address and code uses that response, and does not
ask the server again. The response expires after a day, or when a login with another key is stored.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.config.profiles import Profiles
from aeorsync.config.settings import TargetNode
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import user
from aeorsync.wire.invitations import InvitationGrant

_FILE_NAME: Final = "redeemed-code"
_LIFETIME_MS: Final = 24 * 3600 * 1000


class RedeemedCode(msgspec.Struct, frozen=True):
    """The login received in exchange for an invitation code."""

    node: TargetNode  # the node, with the new key and the CA to trust
    # The fingerprint of the trusted CA. None for the system's CAs, and without HTTPS.
    fingerprint: str | None
    grant: InvitationGrant


class _StoredResponse(msgspec.Struct, frozen=True):
    """What the user has typed, and the parts of the `RedeemedCode` that resulted."""

    address: str
    code: InvitationCode
    url: str
    cluster_ca: str | None
    fingerprint: str | None
    grant: InvitationGrant
    expires_at: int


def forget_redeemed_code() -> None:
    """Delete the stored response, which contains a key."""
    if file := _file():
        with suppress(OSError):
            file.unlink()


def forget_code_of_other_key(key: str | None) -> None:
    """Delete the stored response unless it contains this key, which is becoming a login."""
    stored = _read_unexpired()
    if stored is not None and stored.grant.key != key:
        forget_redeemed_code()


def _file() -> Path | None:
    logins = Profiles.for_current_user().file
    return None if logins is None else logins.with_name(_FILE_NAME)


def store_redeemed_code(address: str, code: InvitationCode, redeemed: RedeemedCode) -> None:
    """Store the result of a code, if the disk allows it."""
    node = redeemed.node
    ca_file = None if node.cluster_ca is None else str(node.cluster_ca)
    expires_at = SystemClock().now_ms() + _LIFETIME_MS
    stored = _StoredResponse(
        address, code, node.url, ca_file, redeemed.fingerprint, redeemed.grant, expires_at
    )
    if file := _file():
        # The code is used up, so the command must continue. If the disk is failing, that is
        # reported when the login is stored.
        with suppress(OSError, UnicodeError):
            durable.make_private_parent(file)
            durable.write_atomically(file, user.seal(msgspec.json.encode(stored)), mode=0o600)


def _read_unexpired() -> _StoredResponse | None:
    """Return the stored response. An expired one is deleted."""
    if (file := _file()) is None:
        return None
    try:
        stored = state_files.read(
            file, lambda data: msgspec.json.decode(user.unseal(data), type=_StoredResponse)
        )
    except StateFileError:  # the code is sent again, and the server says if it is used up
        return None
    if stored is None:
        return None
    if SystemClock().now_ms() >= stored.expires_at:
        forget_redeemed_code()
        return None
    return stored


def load_redeemed_code(address: str, code: InvitationCode) -> RedeemedCode | None:
    """Return the stored result of this code, if an unfinished command has redeemed it."""
    stored = _read_unexpired()
    if stored is None or (stored.address, stored.code) != (address, code):
        return None
    ca_file = None if stored.cluster_ca is None else Path(stored.cluster_ca)
    node = TargetNode(stored.url, stored.grant.key, ca_file)
    return RedeemedCode(node, stored.fingerprint, stored.grant)
