"""Decides which nodes of a cluster link to each other by themselves.

A filter or a one-way link says what the other side may have, and nothing may lead around it. So
the links that somebody made divide the cluster into parts: two nodes are in one part if links
without such limits lead from one to the other. Nodes link by themselves only within their part.
Without limits the whole cluster is one part; a tree of filtered links has a part for each node.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping
from enum import StrEnum


class Topology(StrEnum):
    """Which links a node has; the value is its word in settings and records.

    Attributes:
        MESH: One to each other node of its part that says the same, and those that somebody made.
        JOINING: Those that somebody made, until it has the files of one peer; then as `MESH`.
        EXPLICIT: Only those that somebody made.
    """

    MESH = "mesh"
    JOINING = "joining"
    EXPLICIT = "explicit"


def part_of(
    node_id: int,
    linked: Mapping[int, Collection[int]],
    limited: Mapping[int, Collection[int]],
) -> set[int]:
    """Return the nodes that are in one part with a node, itself included.

    ``linked`` has for each node those to which somebody linked it; one end may not know of it.
    ``limited`` has those to which it has a link with a limit; either end counts.
    """
    ways: defaultdict[int, set[int]] = defaultdict(set)
    for one, others in linked.items():
        for other in others:
            if other not in limited.get(one, ()) and one not in limited.get(other, ()):
                ways[one].add(other)
                ways[other].add(one)
    found, ahead = {node_id}, [node_id]
    while ahead:
        fresh = ways[ahead.pop()] - found
        found |= fresh
        ahead += fresh
    return found
