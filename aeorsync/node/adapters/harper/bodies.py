"""The JSON bodies of ``POST /operations``, in Harper's format.

A database is a top-level folder, and a table is a folder inside a database.
"""

from typing import Annotated

import msgspec
from msgspec import UNSET, Meta, UnsetType

from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.limits import MAX_FILTERS

_MAX_ITEMS = Meta(max_length=MAX_FILTERS)


class Subscription(RequestBody, kw_only=True):
    """A folder and the direction in which its files are synced.

    Attributes:
        database: The name of a top-level folder.
        table: The name of a folder inside the database.
        path: A glob such as ``/photos/2026/**``, instead of a database and table.
        subscribe: Whether files are received from the other node.
        publish: Whether files are sent to the other node.
    """

    database: str | UnsetType = UNSET
    table: str | UnsetType = UNSET
    path: str | UnsetType = UNSET
    subscribe: bool = False
    publish: bool = False


class Credentials(RequestBody):
    """Credentials for another node.

    Attributes:
        password: A root key of that node.
        username: Any text.
    """

    password: str
    username: str = ""


class ClusterNodeTerms(RequestBody, kw_only=True, omit_defaults=True):
    """Another node, and the data to sync with it.

    Attributes:
        hostname: The node's name, host, or host and port. The default port is 6830.
        url: The node's base URL, instead of a host name.
        verify_tls: False accepts any certificate from that node for this request.
        authorization: A root key of that node, as a password or an ``Authorization`` header value.
            A member of this cluster needs none.
        retain_authorization: Ignored: nodes of one cluster need no stored password.
        revoked_certificates: Serial numbers of certificates to revoke on all nodes.
        shard: The node's zone, which must match its own `--zone` setting.
        start_time: Applies to a joining node. See `PeerTerms`.
        subscriptions: The folders to sync. Null or omitted means everything.
    """

    hostname: str = ""
    url: str = ""
    verify_tls: bool = True
    authorization: Credentials | str | None = None
    retain_authorization: bool = False
    revoked_certificates: Annotated[list[str], _MAX_ITEMS] = []  # noqa: RUF012
    shard: int | str | None = None
    start_time: str | int | None = None
    subscriptions: Annotated[list[Subscription], _MAX_ITEMS] | None = None


class AddNode(ClusterNodeTerms, frozen=True, tag_field="operation", tag="add_node"):
    """Adds a node to the cluster. The node joins with all of its files."""


class SetNode(ClusterNodeTerms, frozen=True, tag_field="operation", tag="set_node"):
    """Does the same as `add_node`."""


class UpdateNode(ClusterNodeTerms, frozen=True, tag_field="operation", tag="update_node"):
    """Updates a node's subscriptions, or adds the node. Other subscriptions are kept."""


class _Order(RequestBody, tag_field="operation"):
    """The base class of the remaining operations."""


class RemoveNode(_Order, frozen=True, tag="remove_node"):
    """Permanently removes a node from the cluster.

    Attributes:
        hostname: See `ClusterNodeTerms`.
    """

    hostname: str


class ShowCluster(_Order, frozen=True, tag="cluster_status"):
    """Shows the peer connections of this node."""


class ConfigureCluster(_Order, frozen=True, tag="configure_cluster"):
    """Replaces this node's peer connections with connections to the given nodes.

    Attributes:
        connections: The nodes to connect to.
    """

    connections: Annotated[list[ClusterNodeTerms], _MAX_ITEMS]


class Route(RequestBody):
    """The address of a node. The scheme is that of the node that receives the request.

    Attributes:
        hostname: The node's host.
        port: The node's port.
    """

    hostname: str
    port: Annotated[int, Meta(ge=1, le=65535)]


class SetRoutes(_Order, frozen=True, tag="cluster_set_routes"):
    """Connects this node to other nodes of its cluster.

    Attributes:
        routes: The nodes' addresses: URLs such as ``wss://host:6830``, or hosts and ports.
    """

    routes: Annotated[list[str | Route], _MAX_ITEMS]


class GetRoutes(_Order, frozen=True, tag="cluster_get_routes"):
    """Lists the addresses of the connected peers."""


class DeleteRoutes(_Order, frozen=True, tag="cluster_delete_routes"):
    """Removes the peer connections to the given addresses.

    Attributes:
        routes: See `SetRoutes`.
    """

    routes: Annotated[list[str | Route], _MAX_ITEMS]


Operation = (
    AddNode
    | SetNode
    | UpdateNode
    | RemoveNode
    | ShowCluster
    | ConfigureCluster
    | SetRoutes
    | GetRoutes
    | DeleteRoutes
)


class Done(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of an operation.

    Attributes:
        message: A one-sentence description.
        failed_nodes: The names of nodes that were unreachable or rejected the request.
    """

    message: str
    failed_nodes: list[str] = []


class RoutesSet(msgspec.Struct, frozen=True):
    """The result of adding peer connections.

    Attributes:
        message: A one-sentence description.
        set: The routes that were added.
        skipped: The routes that already existed.
    """

    message: str
    set: list[str | Route]
    skipped: list[str | Route]


class RoutesDeleted(msgspec.Struct, frozen=True):
    """The result of removing peer connections.

    Attributes:
        message: A one-sentence description.
        deleted: The routes that were removed.
        skipped: The routes that did not exist.
    """

    message: str
    deleted: list[str | Route]
    skipped: list[str | Route]


class DatabaseSocket(msgspec.Struct, frozen=True, kw_only=True):
    """The sync status of one database. Times look like ``Wed, 12 Feb 2025 19:09:34 GMT``.

    Attributes:
        database: A top-level folder, or ``*`` for all.
        connected: Whether the peer connection is active.
        latency: The round-trip time in milliseconds, or null if unknown.
        thread_id: Always 1.
        nodes: The name of the peer.
        lastCommitConfirmed: The last time the peer accepted changes from this node.
        lastReceivedRemoteTime: The write time of the last change received from the peer.
        lastReceivedLocalTime: The last time changes were received from the peer.
        lastSendTime: The last time changes were sent to the peer.
    """

    database: str
    connected: bool
    latency: float | None
    thread_id: int = 1
    nodes: list[str]
    lastCommitConfirmed: str | None  # noqa: N815  # as Harper spells it
    lastReceivedRemoteTime: str | None  # noqa: N815
    lastReceivedLocalTime: str | None  # noqa: N815
    lastSendTime: str | None  # noqa: N815


class ClusterConnection(msgspec.Struct, frozen=True, kw_only=True):
    """A peer connection.

    Attributes:
        replicateByDefault: Whether paths that no subscription names are synced.
        replicates: False while the connection is paused.
        url: The peer's address.
        name: The peer's name.
        subscriptions: The synced folders, or null for everything.
        database_sockets: The sync status of each database.
    """

    replicateByDefault: bool  # noqa: N815  # as Harper spells it
    replicates: bool
    url: str
    name: str
    subscriptions: list[Subscription] | None
    database_sockets: list[DatabaseSocket]


class ClusterConnections(msgspec.Struct, frozen=True, kw_only=True):
    """The peer connections of this node.

    Attributes:
        type: Always ``cluster-status``.
        connections: The peer connections, oldest first.
        node_name: The name of this node.
        is_enabled: Whether any peer connection exists.
    """

    type: str = "cluster-status"
    connections: list[ClusterConnection]
    node_name: str
    is_enabled: bool
