"""Decides when enough nodes have stored a write or responded to a read.

A client chooses a consistency *level* for its request:

    level       the write is durable on
    -----       -----------------------
    eventual    the node that accepted it
    quorum      more than half of the voters
    strong      all voters
    a number    that many other voters

The *voters* are all members of the cluster that should store the path, including members that are
offline. Two majorities therefore always have a node in common.
"""

from collections.abc import Set as AbstractSet
from typing import Final, Literal

from aeorsync.core.regexes import lazy_regex
from aeorsync.errors import BadRequestError

Level = Literal["eventual", "quorum", "strong"] | int
"""How many nodes must hold a write before the client gets a response."""
MAX_NODES: Final = 1000
_NUMBER: Final = lazy_regex("[0-9]{1,9}")


def parse_level(text: str) -> Level:
    """Parse a consistency level, ignoring case."""
    match text.strip().lower():
        case "eventual" | "":
            return "eventual"
        case "quorum":
            return "quorum"
        case "strong":
            return "strong"
        case word if _NUMBER.fullmatch(word) and int(word) <= MAX_NODES:
            return int(word) or "eventual"
    raise BadRequestError(
        f"consistency is eventual, quorum, strong, or a number of other nodes up to {MAX_NODES},"
        f" not {text[:40]!r}"
    )


def strictest_level(one: Level, other: Level) -> Level:
    """Return the level that makes a client wait for more nodes; a number ranks below quorum."""
    return max(one, other, key=_rank)


def required_voters(level: Level, voters: int) -> int:
    """Return how many voters must hold a write, including the node that accepted it."""
    if isinstance(level, int):
        return level + 1
    return {"eventual": 0, "quorum": voters // 2 + 1, "strong": voters}[level]


def is_level_satisfied(
    level: Level, holders: AbstractSet[int], voters: AbstractSet[int], own: int
) -> bool:
    """Whether the nodes that hold a write satisfy a consistency level.

    Only ``holders`` that are ``voters`` count. A numeric level counts *other* nodes, so it
    excludes ``own``, the id of this node.
    """
    present = holders & voters
    if isinstance(level, int):
        return len(present - {own}) >= level
    return len(present) >= required_voters(level, len(voters))


def _rank(level: Level) -> tuple[int, int]:
    if isinstance(level, int):
        return 1, level
    return {"eventual": 0, "quorum": 2, "strong": 3}[level], 0
