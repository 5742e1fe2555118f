"""Writes the versions of a moved entry at its target, with their identities and bases."""

from collections.abc import Sequence

from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.ancestors import is_content_base
from aeorsync.core.merge import VisibleVersions, visible_versions, was_emptied
from aeorsync.core.versions import EMPTY_CONTENT_HASH, Kind, Vector, Version
from aeorsync.node.storage.changes.conflict_deletes import extend_base
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState, recreated_side_base, state_of
from aeorsync.node.storage.tree.move_records import Move


def write_moved_versions(
    draft: Draft,
    move: Move,
    visible: VisibleVersions,
    staying: Sequence[Version],
    seen: Vector | None,
) -> None:
    """Write the ``visible`` versions of a move's source at its target, except those ``staying``.

    ``seen`` covers the versions at the target that the client had seen. None covers all of them.
    """
    target_entry = draft.entry_at(move.target)
    # Using one context for all versions preserves any conflict between them.
    context = () if target_entry is None else target_entry.context
    if seen is not None and draft.live(move.target) is not None:
        context = extend_base(draft, move.target, seen) or ()

    saved_file = None
    if move.is_save and target_entry is not None:
        saved_file = visible_versions(target_entry).winner

    sides = [side for side in visible.sides if side not in staying]
    is_conflict = bool(visible.losers)
    for version in sorted(sides, key=lambda version: version.rank):
        if is_conflict:
            base = _base_of_side(version, sides, covers_target=bool(context))
        else:
            base = _base_of_only_version(version, covers_target=bool(context))
        # Another side may be another item, if two nodes have each created one at the source.
        is_moved_item = version.created == move.source_created
        created = move.target_created if is_moved_item else version.created
        state = state_of(version, base=base, created=created)
        if saved_file is not None:
            state = _inherit_permissions(saved_file, state)
        draft.write(move.target, state, context)


def _base_of_side(side: Version, sides: Sequence[Version], *, covers_target: bool) -> bytes:
    """Return the base that one of the moved ``sides`` of a conflict has at the target.

    ``covers_target`` says whether the sides are written over earlier versions of the target.
    """
    if covers_target:
        # Those versions are not the ancestors of the sides, so no merge may start from them.
        return recreated_side_base(side)
    has_common_base = all(other.base == side.base for other in sides)
    if has_common_base and is_content_base(side.base):
        return side.base  # so that the conflict can still be merged
    if side.content.hash == EMPTY_CONTENT_HASH:
        # Without a base, an empty side would count as a new file and drop out of the conflict.
        return EMPTY_CONTENT_HASH
    return b""


def _base_of_only_version(version: Version, *, covers_target: bool) -> bytes:
    """Return the base that a version without a conflict has at the target."""
    # With neither a base nor a context, an emptied file would count as a new one. It would then
    # drop out of a conflict with an edit that follows this move.
    is_empty = version.content.hash == EMPTY_CONTENT_HASH
    if is_empty and not covers_target and was_emptied(version):
        return EMPTY_CONTENT_HASH
    return b""


def _inherit_permissions(saved: Version, state: PathState) -> PathState:
    """Return the state of a temporary file with the permission bits of the file that it saves."""
    if state.kind != Kind.FILE:
        return state
    content_type = modes.inherit_restrictions(state.content_type, saved.content_type)
    executable = state.executable or saved.executable
    return replace(state, content_type=content_type, executable=executable)
