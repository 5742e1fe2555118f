"""The messages between a machine with an invitation code and the node that issued it.

POST /invitations/7/hello   HelloRequest -> HelloReply   messages of `core.auth.code_exchange`
POST /invitations/7/take    TakeRequest -> TakeReply     encrypted `Invitee` and `InvitationGrant`
"""

from typing import Final
from uuid import UUID

import msgspec

from aeorsync.core.paths import ROOT, TreePath, to_names
from aeorsync.wire.bodies import RequestBody

MAX_DEVICE_KEYS: Final = 8
NODE_CODE_PREFIX: Final = "this code is for a node"
"""In all releases, a node's code is refused to a device with an error that begins like this."""


class HelloRequest(RequestBody):
    """The first message of the key exchange for an invitation.

    Attributes:
        message: The 33-byte SPAKE2 message, as base64.
    """

    message: bytes


class HelloReply(msgspec.Struct, frozen=True):
    """The key exchange response of the node that issued the invitation.

    Attributes:
        exchange: The id of the exchange.
        message: The 33-byte SPAKE2 message, as base64.
    """

    exchange: str
    message: bytes


class RedeemRequest(RequestBody):
    """A request to redeem an invitation.

    Attributes:
        exchange: The id of the exchange.
        sealed: A `Invitee` as JSON, encrypted with the shared secret, as base64.
    """

    exchange: str
    sealed: bytes


class RedeemReply(msgspec.Struct, frozen=True):
    """The credentials of a redeemed invitation.

    Attributes:
        sealed: A `InvitationGrant` as JSON, encrypted with the shared secret, as base64.
    """

    sealed: bytes


class Invitee(msgspec.Struct, frozen=True):
    """The machine that redeems an invitation."""

    name: str  # the machine's name
    is_node: bool = False  # whether it is a node that wants to join
    is_device: bool = False  # whether it wants a device key
    # The keys that the machine already holds for this cluster, at most `MAX_DEVICE_KEYS`. The
    # first valid device key of the invitation's user receives the folder. Send them only over a
    # connection that the pinned CA of their login has verified: a code does not prove the cluster.
    device_keys: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return f"Invitee({self.name!r})"


class InvitationGrant(msgspec.Struct, frozen=True, kw_only=True):
    """The credentials that an invitation grants."""

    key: str  # the API key; for a node, a root token with which it can join
    key_id: UUID | None  # id of the key; None for a node
    label: str  # the key's label
    path: str  # the folder that the key grants access to
    may_write: bool  # whether it may change anything there
    cluster: str  # fingerprint of the cluster's signing key
    authority: str  # the cluster's CA certificate (PEM)
    addresses: tuple[str, ...] = ()  # base URLs at which the node can be reached, best first
    is_device: bool = False  # whether `key` is a device key. It may be one of `device_keys`.
    is_login: bool = False  # whether that device has all shares of a person


def local_folder_name(path: TreePath) -> str:
    """Return the local name for a server folder on other machines."""
    return to_names(path)[-1] if path != ROOT else "Files"


class InvitationMade(msgspec.Struct, frozen=True):
    """A newly created invitation.

    Attributes:
        code: The invitation code: a number and two words.
        command: The command to run on the other machine.
        path: The folder that it grants access to. Null for a node invitation.
        url: The URL at which the other machine reaches this node.
        expires_at: When the invitation expires if it is not used.
        outside_command: The command to run in another network. Null if the node has no outside
            address, if ``command`` already uses it, or if the request named an address.
        link: The URL that uses the code in a browser. Null for a node invitation.
        person: The person whom the code signs in, or null.
        is_new: Whether this request has added that person. Null without ``person``.
    """

    code: str
    command: str
    path: str | None
    url: str
    expires_at: int
    outside_command: str | None = None
    link: str | None = None
    person: str | None = None
    is_new: bool | None = None


class InvitationState(msgspec.Struct, frozen=True):
    """The status of an invitation.

    Attributes:
        state: ``open``, ``used`` or ``ended``.
        label: The name of the machine that used the code, and of its key. Null if it is unused.
        key_id: Id of the key that was created. Null for a node.
        tries_left: Number of further wrong attempts after which the code is invalidated.
    """

    state: str
    label: str | None
    key_id: UUID | None
    tries_left: int
