"""Plans the sync of a file that differs only in its read permissions.

Permissions never cause a conflict or bring back a deleted file. `core.reconcile` therefore does
not compare them, and they are considered only where it finds both sides equal. A deletion
also applies to a version that a ``chmod`` has made of the deleted one, on the server
(`is_only_chmod`) or on this disk (`differs_only_in_execute_bit`).

A ``chmod`` that crosses an edit is applied before the plan (`stages.crossed_modes`).
"""

from msgspec.structs import replace

from aeorsync.core.modes import READ_BITS
from aeorsync.core.reconcile import Action, Base, Decision, Direction, State
from aeorsync.device.folder.model.local import LocalChange, SyncedState
from aeorsync.device.folder.model.permissions import Permissions
from aeorsync.device.folder.model.remote import RemoteState


def decide_mode(
    synced: SyncedState | None,
    change: LocalChange | None,
    reported: RemoteState | None,
    direction: Direction,
) -> Decision | None:
    """Return how to sync the permissions of an otherwise equal file, or None if they match.

    If both sides changed them, the download comes first and keeps the local restrictions.
    """
    if synced is None or synced.permissions is None or not synced.is_file:
        return None
    remote_permissions = reported and reported.synced_permissions(synced)
    if (
        remote_permissions
        and remote_permissions.shared != synced.permissions.shared
        and direction is not Direction.PUSH
    ):
        return Decision(Action.DOWNLOAD)
    if change is not None and change.has_new_mode and direction is not Direction.PULL:
        return Decision(Action.UPLOAD, Base.SYNCED if reported is None else Base.REMOTE)
    return None


def differs_only_in_execute_bit(one: State | None, other: State | None) -> bool:
    """Whether two states are those of one file, before and after ``chmod +x`` or ``chmod -x``."""
    return one is not None and one._replace(executable=not one.executable) == other


def is_only_chmod(synced: SyncedState, reported: RemoteState, remote_state: State) -> bool:
    """Whether the server's version differs from the synced file in its mode, and nothing else.

    ``remote_state`` is that version as this disk can store it, perhaps without an executable bit.
    """
    if not synced.is_file or reported.losers:
        return False
    if remote_state != synced.state:
        return differs_only_in_execute_bit(remote_state, synced.state)
    old, new = synced.permissions, reported.synced_permissions(synced)
    return old is not None and new is not None and old.shared != new.shared


def keep_mode(
    new_state: SyncedState | None, previous: SyncedState | None, change: LocalChange | None
) -> SyncedState | None:
    """Return the state to record for equal sides, keeping the synced permissions.

    A local change that may not be uploaded is accepted as the normal mode of this copy.
    """
    if (
        new_state is None
        or previous is None
        or previous.permissions is None
        or previous.kind is not new_state.kind
    ):
        return new_state
    if change is None or change.fingerprint is None or not change.has_new_mode:
        return replace(new_state, permissions=previous.permissions)
    accepted = Permissions(
        previous.permissions.shared, READ_BITS
    )  # recording reduces it to the disk's bits
    return replace(new_state, fingerprint=change.fingerprint, permissions=accepted, is_racy=False)
