"""Decides which nodes of a cluster connect to each other automatically.

A filtered or one-way peer connection limits what the other side may receive, and no other route
may bypass that limit. Manually configured connections therefore divide the cluster into parts: two
nodes are in the same part if a path of unrestricted connections joins them. Nodes connect
automatically only within their part. Without restrictions, the whole cluster is one part. In a
tree of filtered connections, each node is its own part.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping
from enum import StrEnum


class Topology(StrEnum):
    """The peer connections that a node maintains. The value appears in settings and records.

    Attributes:
        MESH: Manual connections, plus one to every other mesh node in the same part.
        JOINING: Manual connections until the node has the records of one peer, then like `MESH`.
        EXPLICIT: Manual connections only.
    """

    MESH = "mesh"
    JOINING = "joining"
    EXPLICIT = "explicit"


def nodes_in_same_part(
    node_id: int,
    linked: Mapping[int, Collection[int]],
    limited: Mapping[int, Collection[int]],
) -> set[int]:
    """Return the nodes in the same part as a node, including the node itself.

    ``linked`` maps each node to its manually configured peers. A connection may be known to only
    one end. ``limited`` maps each node to the peers with a restricted connection. A restriction at
    either end counts.
    """
    neighbors: defaultdict[int, set[int]] = defaultdict(set)
    for one, others in linked.items():
        for other in others:
            if other not in limited.get(one, ()) and one not in limited.get(other, ()):
                neighbors[one].add(other)
                neighbors[other].add(one)
    found, ahead = {node_id}, [node_id]
    while ahead:
        unvisited = neighbors[ahead.pop()] - found
        found |= unvisited
        ahead += unvisited
    return found
