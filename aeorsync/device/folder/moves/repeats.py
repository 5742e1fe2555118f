"""Keeps links and denials with moved items when the server cannot simply move them.

If the server has lost a move, or has deleted an item that was renamed here, the pass uploads the
item again and states its old path. If the server has yet to receive a renamed item, the rename
waits, because the item would get a second identity.
"""

from collections import defaultdict
from collections.abc import Container, Iterable
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.moves import detection

_UNSEEN_MESSAGE: Final = (
    "it was renamed from {source}, which this server has not yet received from its cluster; it is "
    "kept here, and will be checked again"
)


def wait_for_unseen_sources(
    context: PassContext, changes: LocalChanges, known: Iterable[Wait], plan: Plan
) -> list[Wait]:
    """Return the waits for the renames of items that the server has yet to receive. Blocking."""
    late = {path for wait in known if wait.reason is waits.SERVER_LAGS for path in wait.paths}
    unseen = late & context.ledger.items.displaced().keys()
    if not unseen:
        return []
    moved = detection.find_moved_directories(context, changes)
    moved |= detection.find_likely_targets(context, changes)
    # Each end of a rename, with the rename's old and new path.
    ends = {
        end: (source, target)
        for source, target in moved.items()
        if target is not None and source in unseen
        for end in (source, target)
    }
    covered: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for path in (*(up.path for up in plan.uploads), *(gone.path for gone in plan.remote_deletes)):
        if above := [end for end in local.path_and_ancestors(path) if end in ends]:
            covered[ends[min(above, key=len)]].append(path)
    return [
        Wait(waits.UNSEEN_SOURCE, new, _UNSEEN_MESSAGE.format(source=local.printable(old)), paths)
        for (old, new), paths in covered.items()
    ]


def find_moves_of_deleted(
    context: PassContext, changes: LocalChanges, plan: Plan
) -> dict[str, str]:
    """Return the old path of each upload that the server has deleted, by new path. Blocking."""
    deleted = {path for path, state in plan.state_updates.items() if state is None}
    if not (deleted and plan.uploads):
        return {}
    moved = detection.find_moved_directories(context, changes)
    moved |= dict(detection.find_moved_files(context, changes, deleted))
    uploads = paths_of(plan.uploads)
    return {new: old for old, new in moved.items() if old in deleted and new and new in uploads}


def find_repeated_moves(ledger: Ledger, plan: Plan) -> dict[str, str]:
    """Return the old paths of uploads and their parents whose moves the server lacks. Blocking."""
    uploads = [upload.path for upload in plan.uploads]
    return ledger.items.find_server_paths([*uploads, *local.ancestor_folders(uploads)])


def find_lost_items(ledger: Ledger, plan: Plan, never_seen: Container[str]) -> frozenset[str]:
    """Return the uploads whose items the server has lost, and at whose paths it has others.

    These files have no identity to state, and the server cannot derive one from a version that it
    has never seen. It would take them for edits of its own items, which may be shared. Blocking.
    """
    uploads = (upload for upload in plan.uploads if not upload.fingerprint.is_folder)
    known = ledger.items.at(upload.path for upload in uploads if upload.path in never_seen)
    return frozenset(
        path for path, both in known.items() if both.created is None and both.reported is not None
    )
