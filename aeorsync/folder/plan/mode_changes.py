"""Decides about a file that differs in nothing but its read permissions.

Permissions cause no conflict, and do not bring back a deleted file. So `core.reconcile` does not
compare them, and they count only where it finds both sides equal.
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
    """Return how the permissions of an equal file are synced; None if there is nothing to do.

    If both sides have changed them, the download comes first and leaves what was closed here.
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
    """Return the state to record for equal sides, with the permissions that were agreed before.

    A local change that may not be uploaded is accepted as the way this copy is.
    """
    if settled is None or was is None or was.permissions is None or was.kind is not settled.kind:
        return settled
    if found is None or found.fingerprint is None or not found.has_new_mode:
        return replace(settled, permissions=was.permissions)
    accepted = Permissions(was.permissions.shared, READ)  # recording reduces it to the disk's bits
    return replace(settled, fingerprint=found.fingerprint, permissions=accepted, is_racy=False)
