"""Decides the action for one path from its synced, local and remote states.

The *synced state* is the state that both sides last had in common. Each side is
compared with it, and clocks play no part. *Touched* means another version of the same content:
only the times or the executable bit changed, or the file was rewritten. *Edited* means that the
content, the symlink target or the kind changed. *Gone* means that the synced version was deleted.

    local        remote:  unchanged       touched         edited               gone
    -----                 ---------       -------         ------               ----
    unchanged             nothing         download        download             delete local
    touched               upload          upload *        download             upload, no base
    edited                upload          upload *        upload, older base   upload, no base
    gone                  delete remote   download        download             forget

    *              with the remote version as the base, because the client has seen it
    never synced   a file on one side is copied to the other; a file on both sides counts as
                   edited, with no base, except that content replaces an empty local file

A deletion applies to one version. Whoever deleted the synced version had not seen later writes,
even writes of the same bytes. Only the caller can determine that a path is gone and which versions
the server has. `core.deletions` decides whether a deletion is valid, and `reconcile_unseen`
decides what to do if it is not.

Sides with equal content never conflict, regardless of the table. If only their times or executable
bits differ, the side that changed wins, or the server if that is unknown. An *upload with an older
base* is a conflict, and the server keeps both versions. A directory and a non-directory cannot
share a name. Such a *clash* is reported and left unchanged.

The table applies if the server has seen the synced state. Otherwise, for example after the server
was restored from an older backup, `reconcile_after_rollback` decides.

The folder's direction forbids some actions. A path with a forbidden action is *kept* unchanged and
reported:

    action                        pull     push     and only if
    ------                        ----     ----     -----------
    download                      yes      -
    delete local                  yes      -        ``delete_local``
    upload                        -        yes
    delete remote                 -        yes      ``delete_remote``
    record, forget                yes      yes
"""

from enum import Enum
from typing import NamedTuple

import msgspec

from aeorsync.core.versions import EMPTY_CONTENT_HASH, Kind


class Direction(Enum):
    """The sync direction. The value is the word that users type and see."""

    BOTH = "both"
    PULL = "pull"
    PUSH = "push"


class State(NamedTuple):
    """The state of a path on one side; None stands for a path that does not exist."""

    kind: Kind
    content: bytes = b""  # hash of a file's bytes; a symlink's target in UTF-8; empty for a folder
    executable: bool = False  # the one mode bit that matters; of files only
    mtime_ns: int = 0  # when its content changed, nanoseconds since the Unix epoch; 0 for a folder


FOLDER = State(Kind.DIRECTORY)
_EMPTY_FILE = State(Kind.FILE, EMPTY_CONTENT_HASH)


class Action(Enum):
    """An action on a path."""

    NOTHING = "nothing"
    RECORD = "record"
    FORGET = "forget"
    DOWNLOAD = "download"
    UPLOAD = "upload"
    DELETE_LOCAL = "delete local"
    DELETE_REMOTE = "delete remote"
    KEEP = "keep"


class Base(Enum):
    """The state that the client names as the base of its upload or deletion."""

    SYNCED = "the synced state"
    REMOTE = "the current remote state"
    NOTHING = "nothing"


class KeepReason(Enum):
    """The reason why both sides are left unchanged."""

    NOT_SEEN = "missing locally, but not known to be deleted"
    LOCAL_CHANGE = "changed locally, but local changes are not synced"
    REMOTE_CHANGE = "changed remotely, but remote changes are not synced"
    CLASH = "a folder on one side and something else on the other"


class SyncPolicy(msgspec.Struct, frozen=True):
    """The actions that the folder's settings allow."""

    direction: Direction = Direction.BOTH
    delete_local: bool = True
    delete_remote: bool = True


class Decision(NamedTuple):
    """The action on a path, with its details."""

    verb: Action
    # For an upload or a remote deletion: the state on which it is based.
    base: Base = Base.SYNCED
    is_conflict: bool = False  # for an upload: whether the server will then have two versions
    reason: KeepReason | None = None  # for `Action.KEEP`: why both sides stay as they are


_NOTHING = Decision(Action.NOTHING)
_DOWNLOAD = Decision(Action.DOWNLOAD)
_UPLOAD = Decision(Action.UPLOAD)
_CLASH = Decision(Action.KEEP, reason=KeepReason.CLASH)
_LOCAL_CHANGE = Decision(Action.KEEP, reason=KeepReason.LOCAL_CHANGE)
_REMOTE_CHANGE = Decision(Action.KEEP, reason=KeepReason.REMOTE_CHANGE)


def reconcile(
    synced: State | None, local: State | None, remote: State | None, policy: SyncPolicy
) -> Decision:
    """Decide the action for one path. Every combination of states has a result.

    ``synced`` is the synced state.
    """
    return _apply_policy(_decide(synced, local, remote, policy.direction), policy)


def reconcile_after_rollback(
    local: State | None, remote: State | None, policy: SyncPolicy
) -> Decision:
    """Decide the action for a path whose synced state the server has never seen.

    The local state derives from the synced state, so the client uploads it again. It replaces the
    versions that the client has seen and is kept alongside the others.
    """
    if local == remote:
        return _decide_equal_states(local)
    if local is not None and remote is not None and Kind.DIRECTORY in {local.kind, remote.kind}:
        return _CLASH
    return _apply_policy(_push_local_state(local), policy)


def reconcile_unseen(remote: State | None, policy: SyncPolicy) -> Decision:
    """Decide the action for a path that is missing locally but was not deleted.

    ``remote`` is the state that the server reports, or None if it only has the synced state.
    """
    if remote is None:
        return Decision(Action.KEEP, reason=KeepReason.NOT_SEEN)
    return _apply_policy(_DOWNLOAD, policy)


def has_same_content(one: State | None, other: State | None) -> bool:
    """Whether two states have equal kind and content; times and the executable bit may differ."""
    if one is None or other is None:
        return one is other
    return one.kind is other.kind and one.content == other.content


def _decide(
    synced: State | None, local: State | None, remote: State | None, direction: Direction
) -> Decision:
    if local == remote:
        return _NOTHING if local == synced else _decide_equal_states(local)
    if local == synced:
        return Decision(Action.DELETE_LOCAL) if remote is None else _DOWNLOAD
    if remote == synced:
        return _push_local_state(local)
    if local is None or remote is None:
        return _decide_one_side_deleted(local)
    if has_same_content(local, remote):
        return _decide_same_content(synced, local, remote, direction)
    return _decide_different_content(synced, local, remote)


def _decide_equal_states(both: State | None) -> Decision:
    return Decision(Action.FORGET if both is None else Action.RECORD)


def _push_local_state(local: State | None) -> Decision:
    return Decision(Action.DELETE_REMOTE) if local is None else _UPLOAD


def _decide_one_side_deleted(local: State | None) -> Decision:
    """Handle a path that one side deleted while the other side has a newer version."""
    return _DOWNLOAD if local is None else Decision(Action.UPLOAD, Base.NOTHING)


def _decide_same_content(
    synced: State | None, local: State, remote: State, direction: Direction
) -> Decision:
    """Handle equal content with different times or executable bits."""
    if synced is None:
        ours = direction is Direction.PUSH
    elif local.executable != remote.executable:
        ours = local.executable != synced.executable
    else:
        ours = remote.mtime_ns == synced.mtime_ns
    return Decision(Action.UPLOAD, Base.REMOTE) if ours else _DOWNLOAD


def _decide_different_content(synced: State | None, local: State, remote: State) -> Decision:
    """Handle different content when neither side equals the synced state."""
    if Kind.DIRECTORY in {local.kind, remote.kind}:
        return _CLASH
    is_new_file = synced is None and local.kind is remote.kind is Kind.FILE
    if has_same_content(local, _EMPTY_FILE if is_new_file else synced):
        return _DOWNLOAD
    if is_new_file and has_same_content(remote, _EMPTY_FILE):
        # Only the server knows whether it was created empty or emptied (`core.merge`).
        return Decision(Action.UPLOAD, Base.NOTHING)
    if has_same_content(remote, synced):
        return Decision(Action.UPLOAD, Base.REMOTE)
    return Decision(Action.UPLOAD, _conflict_base(synced), is_conflict=True)


def _conflict_base(synced: State | None) -> Base:
    # A directory has no version that could serve as a base.
    if synced is None or synced.kind is Kind.DIRECTORY:
        return Base.NOTHING
    return Base.SYNCED


def _apply_policy(decision: Decision, policy: SyncPolicy) -> Decision:
    pulls = policy.direction is not Direction.PUSH
    pushes = policy.direction is not Direction.PULL
    match decision.verb:
        case Action.DOWNLOAD:
            return decision if pulls else _REMOTE_CHANGE
        case Action.DELETE_LOCAL:
            return decision if pulls and policy.delete_local else _REMOTE_CHANGE
        case Action.UPLOAD:
            return decision if pushes else _LOCAL_CHANGE
        case Action.DELETE_REMOTE:
            return decision if pushes and policy.delete_remote else _LOCAL_CHANGE
        case Action.NOTHING | Action.RECORD | Action.FORGET | Action.KEEP:
            return decision
