"""Decides when all nodes may drop a tombstone, based on what each node has received.

*Knowledge* is a vector. For each incarnation, it holds the highest n up to which the node has
received every version. A node that knows a dot holds that version or a successor, or has dropped
the version together with all other nodes.

A tombstone may be dropped once no node could resurrect the deleted version. All of these
conditions must hold:

1. The tombstone is older than the retention time, and we know everything its writer had seen.
2. Every current member has *acknowledged* it, by publishing knowledge that covers its dots.
3. We know everything that those members knew when they published.

Rule 3 makes rule 2 safe against members that we do not know yet. A node records another node as a
member before it exchanges entries with it. If an acknowledging member ever forwarded the deleted
version, it therefore has a record of the receiver, and by rule 3 we have that record too.

A member that replicates only some paths acquires no knowledge. It is polled instead
(`cluster.members.polls`).
"""

from collections.abc import Collection, Mapping

import msgspec

from aeorsync.core.versions import Entry, Vector, is_valid_vector

type Knowledge = Mapping[int, int]
"""Highest n known of each incarnation."""

MAX_KNOWLEDGE = 100_000
"""Maximum incarnations in published knowledge. A node with more publishes nothing, so tombstones
are retained."""


class Ack(msgspec.Struct, frozen=True, array_like=True):
    """The knowledge that a member has published to all others."""

    node_id: int
    at: int  # when it published this, in milliseconds since the Unix epoch
    vector: Vector
    # Only where a folder limits its copies; see `cluster.members.content_acks`.
    offered: Vector = ()  # the versions that it has received, unless a filter hides them
    wanted: Vector = ()  # the versions that all members should acknowledge


def merge_knowledge(ours: Knowledge, theirs: Knowledge) -> dict[int, int]:
    """Merge the knowledge of two nodes."""
    return {**ours, **{i: n for i, n in theirs.items() if n > ours.get(i, 0)}}


def common_knowledge(ours: Knowledge, theirs: Knowledge) -> dict[int, int]:
    """Return the knowledge that two nodes both have."""
    return {i: min(n, theirs[i]) for i, n in ours.items() if i in theirs}


def merge_vectors(one: Vector, other: Vector) -> Vector:
    """Return the vector that covers all that either covers."""
    return tuple(sorted(merge_knowledge(dict(one), dict(other)).items()))


def is_subset(some: Knowledge, all_: Knowledge) -> bool:
    """Whether ``all_`` has everything that ``some`` has."""
    return all(all_.get(incarnation, 0) >= n for incarnation, n in some.items())


def knows_all_versions(knowledge: Knowledge, entry: Entry) -> bool:
    """Whether every version of an entry is known."""
    return all(knowledge.get(v.incarnation, 0) >= v.n for v in entry.versions)


def knows_all_ancestors(knowledge: Knowledge, entry: Entry) -> bool:
    """Whether every version of an entry is known, and everything that its writers had seen."""
    return is_subset(dict(entry.context), knowledge)


def is_tombstone(entry: Entry) -> bool:
    """Whether an entry consists only of deletions."""
    return all(version.deleted for version in entry.versions)


def deleted_at_ms(entry: Entry) -> int:
    """Return the time of a tombstone's last deletion, in milliseconds since the Unix epoch."""
    return entry.updated


def acknowledged_knowledge(
    acks: Mapping[int, Ack], members: Collection[int], ours: Knowledge
) -> list[Knowledge]:
    """Return the knowledge of each member that counts under rules 2 and 3.

    A member counts as knowing nothing if it has published nothing, or if its published knowledge
    exceeds ours.
    """
    known = [dict(acks[node].vector) if node in acks else {} for node in members]
    return [vector if is_subset(vector, ours) else {} for vector in known]


def to_vector(knowledge: Knowledge) -> Vector | None:
    """Return knowledge in the form in which it is published; None when it is too long."""
    return tuple(sorted(knowledge.items())) if len(knowledge) <= MAX_KNOWLEDGE else None


def is_valid_knowledge(vector: Vector) -> bool:
    """Whether a vector from a peer has the form of knowledge: sorted, in range, not too long."""
    return is_valid_vector(vector, MAX_KNOWLEDGE)
