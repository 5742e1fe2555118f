"""What a machine with a code and the node that made the code tell each other.

POST /invitations/7/hello   HelloRequest -> HelloReply     messages of `core.auth.code_exchange`
POST /invitations/7/take    TakeRequest -> TakeReply         sealed: `Guest`, then `Welcome`
"""

from uuid import UUID

import msgspec

from aeorsync.core.paths import ROOT, TreePath, to_names


class HelloRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The beginning of an exchange.

    Attributes:
        message: 33 bytes of SPAKE2, as base64.
    """

    message: bytes


class HelloReply(msgspec.Struct, frozen=True):
    """The answer of who made the code.

    Attributes:
        exchange: Names the exchange.
        message: 33 bytes of SPAKE2, as base64.
    """

    exchange: str
    message: bytes


class TakeRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Takes what a code stands for.

    Attributes:
        exchange: Names the exchange.
        sealed: A `Guest` as JSON, sealed with the common secret, as base64.
    """

    exchange: str
    sealed: bytes


class TakeReply(msgspec.Struct, frozen=True):
    """What the code stood for.

    Attributes:
        sealed: A `Welcome` as JSON, sealed with the common secret, as base64.
    """

    sealed: bytes


class Guest(msgspec.Struct, frozen=True):
    """Who has the code."""

    name: str  # what the machine is called
    is_node: bool = False  # whether it is a node that wants to join


class Welcome(msgspec.Struct, frozen=True, kw_only=True):
    """What a code stood for."""

    key: str  # the API key; for a node a root token, with which it can join at once
    key_id: UUID | None  # names the key; None for a node
    label: str  # what the key is called
    path: str  # the folder that it opens
    may_write: bool  # whether it may change anything there
    cluster: str  # fingerprint of the cluster's signing key
    authority: str  # certificate (PEM) of the cluster's authority
    addresses: tuple[str, ...] = ()  # base URLs at which the node can be reached, best first


def local_name(path: TreePath) -> str:
    """Return what a folder of the server is called on other machines."""
    return to_names(path)[-1] if path != ROOT else "Files"
