"""The state of a path without its history: as it is to be written, and as readers see it."""

import msgspec
from msgspec.structs import replace

from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.versions import NO_CONTENT, UNMERGED_BASE, Content, Entry, Kind, Version


class PathState(msgspec.Struct, frozen=True):
    """The new state of a path; a `Version` without its history."""

    kind: Kind
    deleted: bool = False
    content: Content = NO_CONTENT
    target: str = ""
    content_type: str = ""
    executable: bool = False
    mtime: int = 0
    created: int = 0
    base: bytes = b""
    # The author, see `core.dots`. None means the author of the current operation.
    author: int | None = None


def state_of(version: Version, **changes: object) -> PathState:
    """Return the state of a version, with some fields changed.

    The author is preserved, unless the change deletes or restores the path. In that case the
    author of the current operation is used.
    """
    state = PathState(
        Kind(version.kind),
        version.deleted,
        version.content,
        version.target,
        version.content_type,
        version.executable,
        version.mtime,
        version.created,
        version.base,
        version.author if changes.get("deleted", version.deleted) == version.deleted else None,
    )
    return replace(state, **changes) if changes else state


def recreated_side_base(side: Version) -> bytes:
    """Return the base of a side of a conflict that is written over other versions."""
    return UNMERGED_BASE if side.is_live_file else b""


def live_versions(entry: Entry | None) -> VisibleVersions | None:
    """Return the versions of an entry that readers see; None unless it is live."""
    visible = None if entry is None else visible_versions(entry)
    return visible if visible is not None and visible.is_live else None


def kind_of(visible: VisibleVersions | None) -> int:
    """Return the `Kind` that readers see; 0 for nothing."""
    return visible.winner.kind if visible is not None and visible.is_live else 0


def is_file_or_symlink(visible: VisibleVersions | None) -> bool:
    """Whether the live version at a path is a file or a symlink."""
    return visible is not None and not visible.winner.is_folder
