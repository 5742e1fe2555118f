"""Describes the nodes that a cleanup (`core.auth.rotation.Cleanup`) shuts out."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.core.plurals import format_count, join_first
from aeorsync.node.cluster.members.leave import MAX_EXAMPLES, describe_orphans, find_orphans
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import KnownMember


class NodeChoice(NamedTuple):
    """The ids of the other members, by whether the owner still has them."""

    kept: tuple[int, ...]
    lost: tuple[int, ...]  # includes the members that were removed earlier


def names_to_remove(members: Mapping[int, KnownMember], lost: Sequence[int]) -> dict[int, str]:
    """Return the names of the lost members that were not removed earlier, by id."""
    return {
        node_id: members[node_id].name
        for node_id in lost
        if node_id in members and not members[node_id].is_removed
    }


def describe_lost_data(repository: Repository, lost: Mapping[int, str]) -> list[str]:
    """Return the warnings about what only the lost members had. ``lost`` has their names by id."""
    if not lost:
        return []
    names, found = " and ".join(lost.values()), find_orphans(repository, *lost)
    # The usual advice for files, to let the node hand them over, cannot help here.
    lines = describe_orphans(replace(found, files=0), names)
    if found.files:
        count = format_count(found.files, "file is", "files are")
        examples = join_first(found.examples, MAX_EXAMPLES, found.files)
        lines.append(
            f"{count} only on {names} ({examples}). The remaining nodes cannot serve them. Upload "
            "them again from a computer that has them, or from a backup: see aeorsync backup get."
        )
    if repository.placement.has_missing_content:
        lines.append(f"This node still has to fetch files, which may exist only on {names}.")
    return lines
