"""Applies a ``chmod`` to the concurrent edit or deletion of a file, instead of keeping both.

A version is a *chmod* if it differs only in its mode from the last version that both writers had
seen. That ancestor comes from the history, or from the deletion, which holds what it deleted. The
node that accepted the other version rewrites it with the new mode, and so replaces both. No
content is lost, because the writer of the other version had seen the content of the chmod.

A client does the same for the changes that it has read in time (`folder.stages.crossed_modes`).
"""

from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.versions import Version, covers
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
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
    item = items.Reference(path, survivor.created)
    if survivor.deleted and items.forwarding_record(draft, item):
        return False  # the file has moved, so the chmod would be lost
    ancestor = _find_ancestor(draft, path, chmod, survivor)
    if ancestor is None or not _differs_only_in_mode(chmod, ancestor):
        return False
    closed = modes.merge_restrictions(
        ancestor.restricted_read_bits, chmod.restricted_read_bits, survivor.restricted_read_bits
    )
    stored_type = modes.restrict_read_bits(survivor.media_type, closed)
    has_new_execute_bit = chmod.executable != ancestor.executable
    state = state_of(
        survivor,
        content_type=modes.inherit_restrictions(stored_type, survivor.content_type, is_exact=True),
        executable=chmod.executable if has_new_execute_bit else survivor.executable,
    )
    draft.write(path, state, again=survivor)
    return True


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
