"""Plans the sync of a file that differs only in its read permissions.

Permissions never cause a conflict or bring back a deleted file. `core.reconcile` therefore does
not compare them, and they are considered only where it finds both sides equal.
"""

from msgspec.structs import replace

from aeorsync.core.modes import READ
from aeorsync.core.reconcile import Base, Decision, Direction, Verb
from aeorsync.core.versions import Kind
from aeorsync.folder.model.local import LocalChange, SyncedState
from aeorsync.folder.model.permissions import Permissions
from aeorsync.folder.model.remote import RemoteState


def decide_mode(
    agreed: SyncedState | None,
    found: LocalChange | None,
    reported: RemoteState | None,
    direction: Direction,
) -> Decision | None:
    """Return how to sync the permissions of an otherwise equal file, or None if they match.

    If both sides changed them, the download comes first and keeps the local restrictions.
    """
    if agreed is None or agreed.permissions is None or agreed.kind is not Kind.FILE:
        return None
    there = reported and reported.permissions(agreed)
    if there and there.shared != agreed.permissions.shared and direction is not Direction.PUSH:
        return Decision(Verb.DOWNLOAD)
    if found is not None and found.has_new_mode and direction is not Direction.PULL:
        return Decision(Verb.UPLOAD, Base.AGREED if reported is None else Base.REMOTE)
    return None


def keep_mode(
    settled: SyncedState | None, was: SyncedState | None, found: LocalChange | None
) -> SyncedState | None:
    """Return the state to record for equal sides, keeping the synced permissions.

    A local change that may not be uploaded is accepted as the normal mode of this copy.
    """
    if settled is None or was is None or was.permissions is None or was.kind is not settled.kind:
        return settled
    if found is None or found.fingerprint is None or not found.has_new_mode:
        return replace(settled, permissions=was.permissions)
    accepted = Permissions(was.permissions.shared, READ)  # recording reduces it to the disk's bits
    return replace(settled, fingerprint=found.fingerprint, permissions=accepted, is_racy=False)
