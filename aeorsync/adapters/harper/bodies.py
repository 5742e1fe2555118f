"""The JSON bodies of ``POST /operations``, as Harper prints them.

A database is a folder at the root, and a table is a folder in it.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

from aeorsync.wire.limits import MAX_FILTERS

_MOST = Meta(max_length=MAX_FILTERS)


class Subscription(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A folder, and which way its files go.

    Attributes:
        database: Name of a folder at the root.
        table: Name of a folder in it.
        path: Instead of both, a glob such as ``/photos/2026/**``.
        subscribe: Whether files come from the other node.
        publish: Whether files go there.
    """

    database: str | msgspec.UnsetType = msgspec.UNSET
    table: str | msgspec.UnsetType = msgspec.UNSET
    path: str | msgspec.UnsetType = msgspec.UNSET
    subscribe: bool = False
    publish: bool = False


class Credentials(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What lets a caller in at another node.

    Attributes:
        password: A root key of that node.
        username: Any text.
    """

    password: str
    username: str = ""


class ClusterNodeTerms(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """Another node, and what is exchanged with it.

    Attributes:
        hostname: Its name, its host, or its host and port; the port is 6830 if it is missing.
        url: Its base URL, instead.
        verify_tls: False trusts any certificate of that node while it is asked.
        authorization: A root key of that node as password, or the same as an ``Authorization``
            field; not needed for a node of this cluster.
        retain_authorization: Changes nothing: nodes of one cluster need no stored password.
        revoked_certificates: Serial numbers of certificates that no node accepts any more.
        shard: The zone of that node, which has to say the same itself (`--zone`).
        start_time: See `PeerTerms`; for a node that joins.
        subscriptions: What is exchanged; null or left out for everything.
    """

    hostname: str = ""
    url: str = ""
    verify_tls: bool = True
    authorization: Credentials | str | None = None
    retain_authorization: bool = False
    revoked_certificates: Annotated[list[str], _MOST] = []
    shard: int | str | None = None
    start_time: str | int | None = None
    subscriptions: Annotated[list[Subscription], _MOST] | None = None


class AddNode(ClusterNodeTerms, frozen=True, tag_field="operation", tag="add_node"):
    """Adds a node to the cluster; it joins with all it has."""


class SetNode(ClusterNodeTerms, frozen=True, tag_field="operation", tag="set_node"):
    """Does the same as `add_node`."""


class UpdateNode(ClusterNodeTerms, frozen=True, tag_field="operation", tag="update_node"):
    """Changes what is exchanged with a node, or adds it; other subscriptions stay."""


class _Order(msgspec.Struct, frozen=True, tag_field="operation", forbid_unknown_fields=True):
    """What the other operations have in common."""


class RemoveNode(_Order, frozen=True, tag="remove_node"):
    """Removes a node from the cluster, for ever.

    Attributes:
        hostname: See `ClusterNodeTerms`.
    """

    hostname: str


class ShowCluster(_Order, frozen=True, tag="cluster_status"):
    """Shows the links of this node."""


class ConfigureCluster(_Order, frozen=True, tag="configure_cluster"):
    """Links this node to these nodes, and to no others.

    Attributes:
        connections: The nodes.
    """

    connections: Annotated[list[ClusterNodeTerms], _MOST]


class Route(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Where a node answers, by the scheme of the node that is asked.

    Attributes:
        hostname: Its host.
        port: Its port.
    """

    hostname: str
    port: Annotated[int, Meta(ge=1, le=65535)]


class SetRoutes(_Order, frozen=True, tag="cluster_set_routes"):
    """Links this node to other nodes of its cluster.

    Attributes:
        routes: Where they answer: URLs such as ``wss://host:6830``, or hosts and ports.
    """

    routes: Annotated[list[str | Route], _MOST]


class GetRoutes(_Order, frozen=True, tag="cluster_get_routes"):
    """Lists where the linked nodes answer."""


class DeleteRoutes(_Order, frozen=True, tag="cluster_delete_routes"):
    """Removes the links to nodes that answer there.

    Attributes:
        routes: See `SetRoutes`.
    """

    routes: Annotated[list[str | Route], _MOST]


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
    """What was done.

    Attributes:
        message: One sentence.
        failed_nodes: Names of the nodes that could not be reached, or refused.
    """

    message: str
    failed_nodes: list[str] = []


class RoutesSet(msgspec.Struct, frozen=True):
    """Links that were made.

    Attributes:
        message: One sentence.
        set: Where their nodes answer.
        skipped: Those that were there already.
    """

    message: str
    set: list[str | Route]
    skipped: list[str | Route]


class RoutesDeleted(msgspec.Struct, frozen=True):
    """Links that were removed.

    Attributes:
        message: One sentence.
        deleted: Where their nodes answer.
        skipped: Those to which there was none.
    """

    message: str
    deleted: list[str | Route]
    skipped: list[str | Route]


class DatabaseSocket(msgspec.Struct, frozen=True, kw_only=True):
    """How the exchange with a node goes. Times are like ``Wed, 12 Feb 2025 19:09:34 GMT``.

    Attributes:
        database: A folder at the root; ``*`` for all.
        connected: Whether the link is active.
        latency: Milliseconds there and back; null when unknown.
        thread_id: Always 1.
        nodes: The node.
        lastCommitConfirmed: When it last took changes of this node.
        lastReceivedRemoteTime: When the last change that came from it was written.
        lastReceivedLocalTime: When changes last came from it.
        lastSendTime: When changes last went there.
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
    """A link.

    Attributes:
        replicateByDefault: Whether everything is exchanged that no subscription names.
        replicates: False while the link is paused.
        url: Where the node answers.
        name: What it is called.
        subscriptions: What is exchanged; null for everything.
        database_sockets: How that goes.
    """

    replicateByDefault: bool  # noqa: N815  # as Harper spells it
    replicates: bool
    url: str
    name: str
    subscriptions: list[Subscription] | None
    database_sockets: list[DatabaseSocket]


class ClusterConnections(msgspec.Struct, frozen=True, kw_only=True):
    """The links of this node.

    Attributes:
        type: Always ``cluster-status``.
        connections: The links, oldest first.
        node_name: What this node is called.
        is_enabled: Whether there is any link.
    """

    type: str = "cluster-status"
    connections: list[ClusterConnection]
    node_name: str
    is_enabled: bool
