"""Describes what a change has left at a path, so that a response hides no conflict."""

from typing import Literal

from msgspec import UNSET

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, Kind
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.replies import DeletedReply
from aeorsync.node.storage.commit.path_state import is_file_or_symlink, live_versions
from aeorsync.wire.conflicts import RetainedVersion

KIND_NAMES: dict[Kind, Literal["file", "symlink", "directory"]] = {
    Kind.FILE: "file",
    Kind.SYMLINK: "symlink",
    Kind.DIRECTORY: "directory",
}


def has_conflict(node: Node, path: TreePath, entry: Entry | None) -> bool:
    """Whether an entry has a conflict that the policy of its folder does not resolve."""
    if entry is None or len(entry.versions) == 1:
        return False
    return bool(node.repository.apply_conflict_policy(path, visible_versions(entry)).losers)


def deletion_reply(
    node: Node, path: TreePath, kind: Kind, entry: Entry | None, kept: list[RetainedVersion]
) -> DeletedReply:
    """Return the response body for a deletion that has left ``entry`` at the path."""
    kind_name = KIND_NAMES[kind]
    remains = is_file_or_symlink(live_versions(entry))
    return DeletedReply(
        deleted=True,
        path=path.removeprefix("/"),
        entry_type=UNSET if kind_name == "file" else kind_name,
        kept=kept or UNSET,
        conflict=(remains and has_conflict(node, path, entry)) or UNSET,
        remains=remains or UNSET,
    )
