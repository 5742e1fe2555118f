"""Finds the item that had a path at an earlier time."""

from aeorsync.core.paths import TreePath
from aeorsync.node.storage.commit.replaced_versions import list_replaced_versions
from aeorsync.node.storage.tree import move_records
from aeorsync.node.storage.tree.items import Reference
from aeorsync.node.storage.tree.views import View


def item_at_time(view: View, path: TreePath, when_ms: int) -> Reference | None:
    """Return the last item that came to a path by a time, or else the first known one."""
    entry = view.entry_at(path)
    if entry is None:
        return None
    # An identity is a creation time, so the identities show which item came when.
    identities = {version.created for version in entry.versions}
    # An item that has moved away since then may no longer be in the entry.
    departure = move_records.winning_version(view, move_records.record_key(path, move_records.TO))
    if departure is not None and departure.updated >= when_ms:
        identities.add(departure.created)
    if min(identities) > when_ms:  # all of these came later, so search the path's history too
        identities.update(version.created for version, _ in list_replaced_versions(view, path))
    earlier = (created for created in identities if created <= when_ms)
    return Reference(path, max(earlier, default=min(identities)))
