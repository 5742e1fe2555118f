"""Finds the holders that cannot fetch content from another node, as when that one is behind NAT.

A node stores only the content that is placed on it, so it passes no other content on. A push does
not always help: a holder that has already received the entry from a third node asks for nothing.
"""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet

from aeorsync.node.storage.records.placement import EVERYWHERE, Placement, PlacementRule


def find_unreachable_sources(
    placement: Placement, rule: PlacementRule, reached: Mapping[int, AbstractSet[int]]
) -> list[tuple[int, int]]:
    """Return each holder with each node whose files it cannot fetch, sorted. Blocking.

    ``reached`` has the nodes that each node has a connection to. A node that is no key of it is
    offline or does not report, and is left out.
    """
    partitions = placement.placement_map(rule).partitions
    holders = {node for nodes in partitions for node in nodes} & reached.keys()
    limited = reached.keys() & placement.nodes
    if rule == EVERYWHERE or all(limited.issubset(nodes) for nodes in partitions):
        return []  # every node stores the content, and so passes it on
    complete = reached.keys() - limited

    def can_fetch(holder: int, source: int) -> bool:
        if source == holder or source in reached[holder]:
            return True
        between = complete & reached[holder]
        return any(source in reached[one] or one in reached[source] for one in between)

    return sorted(
        (holder, source)
        for holder in holders
        for source in reached
        if not can_fetch(holder, source)
    )
