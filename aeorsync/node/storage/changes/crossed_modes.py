"""Applies a ``chmod`` to the concurrent edit or deletion of a file, instead of keeping both.

A version is a *chmod* if it differs only in its mode from the last version that both writers had
seen. That ancestor comes from the history, or from the deletion, which holds what it deleted. The
node that accepted the other version rewrites it with the new mode, and so replaces both. No
content is lost, because the writer of the other version had seen the content of the chmod. If the
other version is the deletion that a move has left, the moved file gets the mode.

A client does the same for the changes that it has read in time (`folder.stages.crossed_modes`).
"""

from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.versions import Version, covers
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState, state_of
from aeorsync.node.storage.commit.replaced_versions import list_replaced_versions
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.views import is_system_key


def apply_crossed_modes(draft: Draft) -> None:
    """Resolve each path at which the current operation leaves a chmod beside one other version."""
    pairs = [(key, entry) for key, entry in draft.edited_entries if len(entry.versions) == 2]  # noqa: PLR2004
    for key, entry in pairs:
        one, other = entry.versions
        if is_system_key(key) or not (one.is_file and other.is_file):
            continue
        path = from_key(key)
        if not _apply_chmod(draft, path, one, other):
            _apply_chmod(draft, path, other, one)


def _apply_chmod(draft: Draft, path: TreePath, chmod: Version, survivor: Version) -> bool:
    """Replace both versions if the first is a chmod, and return whether that was done."""
    # A version whose base is its own content changed only metadata.
    if chmod.deleted or chmod.base != chmod.content.hash or survivor.node != draft.node:
        return False
    if not survivor.deleted and survivor.content.hash == chmod.content.hash:
        return False
    ancestor = _find_ancestor(draft, path, chmod, survivor)
    if ancestor is None or not _differs_only_in_mode(chmod, ancestor):
        return False
    item = items.Reference(path, survivor.created)
    if survivor.deleted and items.forwarding_record(draft, item):
        target = items.moved_path(draft, item)
        entry = draft.entry(to_key(target))
        if target == path or entry is None or len(entry.versions) > 1:
            return False
        [moved] = entry.versions
        if moved.is_live_file and moved.created in _identities_after_moves(draft, item):
            draft.write(target, _state_with_mode(moved, chmod, ancestor), again=moved)
        elif not moved.deleted:
            return False  # another file has that path now
    draft.write(path, _state_with_mode(survivor, chmod, ancestor), again=survivor)
    return True


def _identities_after_moves(draft: Draft, item: items.Reference) -> set[int]:
    return {one.created for one in items.destinations(draft, item)}


def _state_with_mode(version: Version, chmod: Version, ancestor: Version) -> PathState:
    """Return the state of a version after the change from ``ancestor`` to ``chmod``."""
    closed = modes.merge_restrictions(
        ancestor.restricted_read_bits, chmod.restricted_read_bits, version.restricted_read_bits
    )
    stored_type = modes.restrict_read_bits(version.media_type, closed)
    has_new_execute_bit = chmod.executable != ancestor.executable
    return state_of(
        version,
        content_type=modes.inherit_restrictions(stored_type, version.content_type, is_exact=True),
        executable=chmod.executable if has_new_execute_bit else version.executable,
    )


def _find_ancestor(
    draft: Draft, path: TreePath, chmod: Version, survivor: Version
) -> Version | None:
    """Return the last version that both writers had seen, or None if its state is unknown."""
    are_siblings = chmod.vector == survivor.vector
    if are_siblings and survivor.deleted and survivor.base:
        return survivor
    common = [
        version
        for version, _ in list_replaced_versions(draft.view, path)
        if covers(chmod.vector, version.dot) and covers(survivor.vector, version.dot)
    ]
    last = max(common, key=lambda version: version.stamp, default=None)
    if last is not None and not last.deleted and last.content.hash == chmod.content.hash:
        return last
    # The history omits a version that only lost read permissions. Keeping the restriction is safe.
    is_edit_of_same_content = are_siblings and survivor.base in {chmod.content.hash, b""}
    if is_edit_of_same_content and chmod.executable == survivor.executable:
        return replace(chmod, content_type=chmod.media_type)
    return None


def _differs_only_in_mode(version: Version, ancestor: Version) -> bool:
    has_same_content = version.content.hash == ancestor.content.hash
    return has_same_content and version.mtime == ancestor.mtime and version.mode != ancestor.mode
