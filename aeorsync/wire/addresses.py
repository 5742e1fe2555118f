"""The bodies of ``/addresses``, which lists the URLs at which a cluster can be reached.

An address list is untrusted input. A client treats each URL as a candidate, and sends nothing to
it before the cluster's certificate authority (CA) has verified the server.

``source`` and ``role`` are plain strings, so that a client can read a list with newer values.
"""

from typing import Final

import msgspec

from aeorsync.wire.bodies import RequestBody

MAX_ADDRESSES: Final = 16
"""Maximum number of addresses per node."""
ADDRESSES_EVENT: Final = "addresses"
"""The type of the event that reports a change of the list. Its payload is empty."""

SOURCE_ADVERTISED: Final = "advertised"
SOURCE_ADDED: Final = "added"
SOURCE_MAPPING: Final = "mapping"
SOURCE_INTERFACE: Final = "interface"

ROLE_FULL: Final = "full"
"""The only role of nodes that a client may switch to by itself."""
ROLE_REMOVED: Final = "removed"
ROLE_LEAVING: Final = "leaving"
ROLE_REPLICA: Final = "replica"
ROLE_READ_ONLY: Final = "read-only"
ROLE_FILTERED: Final = "filtered"
ROLE_OUTDATED: Final = "outdated"


class ClusterAddress(msgspec.Struct, frozen=True):
    """An address of a node.

    Attributes:
        url: The base URL.
        node_id: Id of the node.
        node: Name of the node.
        source: ``advertised`` (its ``--advertise-url``), ``added`` (by root), ``mapping`` (a port
            mapping on its router) or ``interface`` (a network interface).
        role: The role of the node; see `ListedNode`.
    """

    url: str
    node_id: int
    node: str
    source: str
    role: str


class ListedNode(msgspec.Struct, frozen=True):
    """A current or removed node of the cluster.

    Attributes:
        node_id: Id of the node, which is also part of its certificate's serial number.
        name: Name of the node.
        role: ``full`` if a client may switch to the node. Otherwise the reason why not:
            ``removed`` (or its certificate was revoked), ``leaving``, ``replica``, ``read-only``
            (it rejects writes), ``filtered`` (a filter or one-way sync separates it from the
            responding node) or ``outdated`` (it has not published its addresses).
    """

    node_id: int
    name: str
    role: str


class AddressList(msgspec.Struct, frozen=True):
    """The addresses of a cluster.

    Attributes:
        items: The addresses, those of the responding node first. Removed nodes have none.
        nodes: All nodes, including those without an address.
        node_id: Id of the responding node.
    """

    items: list[ClusterAddress]
    nodes: list[ListedNode]
    node_id: int


class AddAddressRequest(RequestBody):
    """A request to publish an address.

    Attributes:
        url: An ``https://`` URL, a host and port, or a host (port 6830).
    """

    url: str


class AddedAddress(ClusterAddress, frozen=True):
    """An address that was published.

    Attributes:
        warning: Why the node could not verify the address, or null if it could.
    """

    warning: str | None = None
