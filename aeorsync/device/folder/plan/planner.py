"""Builds the plan of a pass by calling `core.reconcile` for every changed path.

This module does not access the disk, the server or the ledger. Steps are sorted by path, so a
directory comes before its contents.
"""

from collections.abc import Callable, Container, Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.deletions import is_deletion
from aeorsync.core.reconcile import (
    Action,
    Base,
    Decision,
    Direction,
    KeepReason,
    State,
    SyncPolicy,
    has_same_content,
    reconcile,
    reconcile_after_rollback,
    reconcile_unseen,
)
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.local import (
    UNKNOWN_FINGERPRINT,
    ConflictCopy,
    Content,
    Fingerprint,
    LocalChange,
    SyncedState,
    ancestor_folders,
    is_within,
)
from aeorsync.device.folder.model.remote import LosingVersion, RemoteState, is_folder
from aeorsync.device.folder.model.steps import (
    ConflictCopyEdit,
    DeleteLocal,
    DeleteRemote,
    Download,
    Plan,
    Upload,
    paths_of,
)
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.plan.deleted_repositories import delete_git_bookkeeping
from aeorsync.device.folder.plan.mode_changes import (
    decide_mode,
    differs_only_in_execute_bit,
    is_only_chmod,
    keep_mode,
)
from aeorsync.device.folder.scan import program_files


class _Unchanged:
    """The server reported no change, so it still has the synced version."""


UNCHANGED: Final = _Unchanged()
_EQUAL_SIDES: Final = (Action.NOTHING, Action.RECORD)  # hashing an enum is slow
_PROBLEM_MESSAGES: Final = {
    KeepReason.NOT_SEEN: (
        ProblemReason.DISK,
        "it is missing locally, but no deletion was detected; the server keeps it",
    ),
    KeepReason.LOCAL_CHANGE: (
        ProblemReason.LOCAL_CHANGE,
        (
            "it was changed locally, but local changes are not uploaded; both sides stay as they "
            "are"
        ),
    ),
    KeepReason.REMOTE_CHANGE: (
        ProblemReason.REMOTE_CHANGE,
        (
            "it was changed on the server, but remote changes are not downloaded; both sides "
            "stay as they are"
        ),
    ),
    KeepReason.CLASH: (
        ProblemReason.CLASH,
        "it is a folder on one side but not on the other; both were kept. Rename one of them",
    ),
}


class Planner:
    """Makes a plan: `add_changed_copy` for each copy, `add_path` for each path, then `finish`."""

    def __init__(
        self,
        policy: SyncPolicy,
        conflicted: Container[str] = (),
        *,
        has_execute_bits: bool = True,
    ) -> None:
        self._has_execute_bits = has_execute_bits
        self._policy = policy
        self._conflicted = conflicted
        self._deleted_copy_versions: set[tuple[str, str]] = set()
        self._git_bookkeeping: dict[str, _PathStates] = {}
        self._kept_remote_deletions: set[str] = set()
        self._plan = Plan()

    def add_path(
        self,
        path: str,
        synced: SyncedState | None,
        change: LocalChange | None,
        reported: RemoteState | _Unchanged | None = UNCHANGED,
        *,
        is_unseen: bool = False,
    ) -> None:
        """Plan the steps for one path.

        ``change`` is None if the local entry is unchanged. ``reported`` is the current remote
        state: None if the path does not exist, or `UNCHANGED` for the synced state. ``is_unseen``
        means that the server has never seen the synced version.
        """
        known = None if isinstance(reported, _Unchanged) else reported
        if known is not None and known.losers and program_files.is_git_bookkeeping(path):
            known = self._discard_losing_versions(path, known)
        is_reported = reported is not UNCHANGED
        states = _PathStates(synced, change, known)
        decision, is_copy_deleted = self._decide(
            path, states, is_reported=is_reported, is_unseen=is_unseen
        )
        if is_copy_deleted:
            states = _PathStates(synced, change, None)
        if decision.is_conflict and program_files.is_git_bookkeeping(path):
            self._git_bookkeeping[path] = states
            return
        self._add_step(path, decision, states)
        if is_copy_deleted or not is_reported:
            return

        if decision.verb is Action.DOWNLOAD and known is not None:
            known = self._discard_deleted_version(path, synced, change, known)
        is_conflicted = path in self._conflicted or (known is not None and bool(known.losers))
        # After an upload the server has more to report. A skipped change stays pending.
        if is_conflicted and decision.verb not in {Action.UPLOAD, Action.KEEP}:
            self._plan.conflict_updates[path] = known

    def _decide(
        self, path: str, states: _PathStates, *, is_reported: bool, is_unseen: bool
    ) -> tuple[Decision, bool]:
        """Return the decision for a path, and whether its remote version counts as deleted.

        A remote deletion that is not applied is remembered for `finish`.
        """
        synced = states.synced
        change = states.change
        reported = states.reported
        before = None if synced is None else synced.state
        local_state = before if change is None else _changed_state(change, before)
        remote_state = self._remote_state(before, reported, is_reported=is_reported)

        if is_unseen:
            if local_state == remote_state and self._needs_own_version(states):
                remote_state = None  # as if the server had no file, so that this one is uploaded
            decision = reconcile_after_rollback(local_state, remote_state, self._policy)
        elif _is_deletion_across_chmod(states, remote_state):
            # Decide as if the server were unchanged, but delete the version that it has now.
            decision = reconcile(before, None, before, self._policy)
            return decision._replace(base=Base.REMOTE), False
        elif remote_state is None and differs_only_in_execute_bit(local_state, before):
            decision = reconcile(before, before, None, self._policy)
        else:
            decision = reconcile(before, local_state, remote_state, self._policy)

        # `reconcile` does not compare read permissions, so equal files may still need a step.
        if decision.verb in _EQUAL_SIDES and local_state is not None:
            decision = decide_mode(synced, change, reported, self._policy.direction) or decision
        # A missing file is deleted on the server only if the user has deleted that version.
        if decision.verb is Action.DELETE_REMOTE and not _was_deleted(synced, change, reported):
            decision = reconcile_unseen(remote_state if reported else None, self._policy)
        is_copy_deleted = decision.verb is Action.DOWNLOAD and self._was_copy_deleted(
            path, reported
        )
        if is_copy_deleted:
            # The copy of this version was deleted locally, and the other version remotely.
            decision = reconcile(before, local_state, None, self._policy)
        if decision.reason is KeepReason.REMOTE_CHANGE and remote_state is None:
            self._kept_remote_deletions.add(path)
        return decision, is_copy_deleted

    def _remote_state(
        self, before: State | None, reported: RemoteState | None, *, is_reported: bool
    ) -> State | None:
        """Return the server's state of a path as this disk can store it; None if it has none."""
        if not is_reported:
            state = before
        elif reported is not None:
            state = reported.state
        else:
            state = None
        if state is not None and not self._has_execute_bits:
            return state._replace(executable=False)
        return state

    def _needs_own_version(self, states: _PathStates) -> bool:
        """Whether a file that equals the restored server's was moved back, and must be uploaded.

        Without a version of its own, another client's lost one would replace this file.
        """
        is_moved_back = _is_other_file(states.synced, states.change)
        return is_moved_back and self._policy.direction is not Direction.PULL

    def _was_copy_deleted(self, path: str, reported: RemoteState | None) -> bool:
        """Whether the server shows a version whose conflict copy was deleted here."""
        if reported is None or not reported.version:
            return False
        return (path, reported.version) in self._deleted_copy_versions

    def _discard_deleted_version(
        self,
        path: str,
        synced: SyncedState | None,
        change: LocalChange | None,
        reported: RemoteState,
    ) -> RemoteState:
        """Discard the locally deleted version, and return the remote state without it.

        Another client has edited the same earlier version, so the deleted version conflicts with
        that edit.
        """
        if synced is None or change is None or change.fingerprint is not None:
            return reported
        deleted = [loser for loser in reported.losers if loser.version == synced.version]
        for loser in deleted:
            self._discard_version(path, loser, synced.fingerprint)
        kept = tuple(loser for loser in reported.losers if loser not in deleted)
        return replace(reported, losers=kept)

    def _discard_losing_versions(self, path: str, reported: RemoteState) -> RemoteState:
        """Discard all losing versions, and return the remote state without them.

        This applies to git's bookkeeping files, which never get conflict copies.
        """
        if self._policy.direction is not Direction.PULL:
            for loser in reported.losers:
                self._discard_version(path, loser, UNKNOWN_FINGERPRINT)
        return replace(reported, losers=())

    def _discard_version(self, path: str, loser: LosingVersion, fingerprint: Fingerprint) -> None:
        self._plan.copy_edits.append(
            ConflictCopyEdit(
                path, LocalChange(path, None), loser.to_conflict_copy(path, fingerprint)
            )
        )

    def _choose_git_bookkeeping(self) -> None:
        """Choose each git bookkeeping file: local if HEAD moved locally, else remote."""
        uploaded = (
            paths_of(self._plan.uploads) | self._git_bookkeeping.keys()
            if self._git_bookkeeping
            else ()
        )
        for path, states in self._git_bookkeeping.items():
            ours = (
                program_files.head_reflog_path(path) in uploaded
                or self._policy.direction is Direction.PUSH
            )
            verb = Action.UPLOAD if ours else Action.DOWNLOAD
            self._add_step(path, Decision(verb, Base.REMOTE), states)

    def add_changed_copy(self, change: LocalChange, copy: ConflictCopy) -> None:
        """Plan what to do about a conflict copy that was edited or deleted."""
        self._plan.copy_edits.append(ConflictCopyEdit(copy.path, change, copy))
        may_delete = self._policy.direction is not Direction.PULL and self._policy.delete_remote
        if change.fingerprint is None and may_delete:
            self._deleted_copy_versions.add((copy.path, copy.version))

    def finish(self, find_waits: Callable[[Plan], Iterable[Wait]] = lambda _: ()) -> Plan:
        """Return the plan, keeping the directories whose contents still need them.

        The steps that ``find_waits`` postpones keep no directory.
        """
        plan = self._plan
        self._choose_git_bookkeeping()
        plan.postpone(find_waits(plan))
        if plan.local_deletes or plan.remote_deletes or self._kept_remote_deletions:
            delete_git_bookkeeping(plan, self._kept_remote_deletions)
        _report_replaced_folders(plan)
        if plan.local_deletes or plan.remote_deletes:
            _keep_needed_folders(plan)
        plan.downloads.sort(key=_path_sort_key)
        plan.uploads.sort(key=_path_sort_key)
        return plan

    def _add_step(self, path: str, decision: Decision, states: _PathStates) -> None:
        plan = self._plan
        match decision.verb:
            case Action.NOTHING | Action.RECORD:
                plan.state_updates[path] = keep_mode(
                    states.new_synced_state(), states.synced, states.change
                )
            case Action.FORGET:
                plan.state_updates[path] = None
            case Action.DOWNLOAD:
                plan.downloads.append(states.download_step(path))
            case Action.UPLOAD:
                plan.uploads.append(states.upload_step(path, decision))
            case Action.DELETE_LOCAL:
                step = DeleteLocal(path, states.required_fingerprint, states.local_content)
                plan.local_deletes.append(step)
            case Action.DELETE_REMOTE:
                plan.remote_deletes.append(states.remote_delete_step(path, decision))
            case Action.KEEP:
                assert decision.reason is not None, "a KEEP decision must have a reason"  # noqa: S101
                plan.problems.append(Problem(path, *_PROBLEM_MESSAGES[decision.reason]))


def _changed_state(change: LocalChange, before: State | None) -> State | None:
    state = change.state
    if change.is_duplicate_moved_in and state is not None and state == before:
        # It counts as touched, so that no deletion of the replaced file applies to it.
        return state._replace(mtime_ns=state.mtime_ns + 1)
    return state


def _is_other_file(synced: SyncedState | None, change: LocalChange | None) -> bool:
    """Whether a file with another inode and content has replaced the synced one."""
    if synced is None or change is None or change.fingerprint is None or change.content is None:
        return False
    is_other_inode = change.fingerprint.inode != synced.fingerprint.inode
    return is_other_inode and change.content.hash != synced.content


def _was_deleted(
    synced: SyncedState | None, change: LocalChange | None, reported: RemoteState | None
) -> bool:
    """Whether the user deleted exactly the version that the server has."""
    versions = {one.version for one in (synced, reported) if one and one.version}
    was_asked_for = change is not None and change.was_looked_up
    # Without its ETag, the version cannot be told from equal ones (`observe.former_etags`).
    is_voided = synced is not None and bool(synced.version) and not synced.base
    is_same_version = len(versions) <= 1 and not is_voided
    return is_deletion(was_asked_for=was_asked_for, is_same_version=is_same_version)


def _is_deletion_across_chmod(states: _PathStates, remote_state: State | None) -> bool:
    """Whether the user deleted a file of which someone else has changed only the mode."""
    synced, change, reported = states.synced, states.change, states.reported
    if synced is None or reported is None or remote_state is None:
        return False
    is_deleted = states.fingerprint is None and _was_deleted(synced, change, None)
    return is_deleted and is_only_chmod(synced, reported, remote_state)


class _PathStates(msgspec.Struct, frozen=True):
    """The known states of a path. See `Planner.add_path`. ``reported`` is None if unchanged."""

    synced: SyncedState | None
    change: LocalChange | None
    reported: RemoteState | None

    @property
    def fingerprint(self) -> Fingerprint | None:
        if self.change is not None:
            return self.change.fingerprint
        return None if self.synced is None else self.synced.fingerprint

    @property
    def required_fingerprint(self) -> Fingerprint:
        fingerprint = self.fingerprint
        assert fingerprint is not None, "the plan reads a local entry that does not exist"  # noqa: S101
        return fingerprint

    @property
    def local_content(self) -> Content | None:
        if self.change is not None:
            return self.change.content
        return None if self.synced is None else self.synced.file_content

    def new_synced_state(self) -> SyncedState | None:
        """Return the new synced state of a path that is equal on both sides.

        The synced state is unchanged if the server reported nothing.
        """
        fingerprint, reported, synced = self.fingerprint, self.reported, self.synced
        if fingerprint is None:
            return None
        if reported is None:
            return synced
        if self.change is None and synced is not None:
            return replace(synced, base=reported.base, version=reported.version)
        return reported.to_synced_state(
            fingerprint, None if self.change is None else self.change.content
        )

    def download_step(self, path: str) -> Download:
        reported = self.reported
        assert reported is not None, "the plan downloads a remote entry that does not exist"  # noqa: S101
        return Download(path, reported, self.fingerprint, self.synced, self.local_content)

    def upload_step(self, path: str, decision: Decision) -> Upload:
        change, base = self.change, self._base_etag(decision.base)
        content = None if change is None else change.content
        target = "" if change is None else change.target
        unread = change is not None and change.is_unread
        was, both, reported = self.synced, decision.is_conflict, self.reported
        # For a path that was never synced, the newer version is visible, not the last uploaded.
        is_older = reported is not None and self.required_fingerprint.mtime_ns < reported.mtime_ns
        visible_version = reported if both and was is None and is_older else None
        # A move or a new signing key has voided the ETag of the edited version.
        is_voided = was is not None and not (was.version and was.base)
        needs_content_base = was is not None and was.kind is Kind.FILE and is_voided and not base
        if change is not None and change.may_be_damage:  # so it replaces and hides nothing
            base, needs_content_base = "", False
            both, visible_version = reported is not None, reported
        return Upload(
            path,
            self.required_fingerprint,
            content,
            target,
            base,
            was,
            both,
            unread,
            visible_version=visible_version,
            has_new_mode=change is not None and change.has_new_mode,
            edited_from=was.content if was and needs_content_base else b"",
        )

    def remote_delete_step(self, path: str, decision: Decision) -> DeleteRemote:
        synced = self.synced
        assert synced is not None, "the plan deletes a path that was never synced"  # noqa: S101
        # Delete only the synced version. The user has not deleted any other, even an equal one.
        is_seen = decision.base is Base.SYNCED and bool(synced.base)
        return DeleteRemote(
            path, synced, synced.base if is_seen else self._base_etag(decision.base)
        )

    def _base_etag(self, base: Base) -> str:
        match base:
            case Base.SYNCED:
                return self._synced_base()
            case Base.REMOTE:
                return "" if self.reported is None else self.reported.base
            case Base.NOTHING:
                return ""

    def _synced_base(self) -> str:
        synced, reported = self.synced, self.reported
        if synced is None:
            return ""
        if reported is None:
            return synced.base
        # The synced version may have been committed again, and have a different ETag now.
        if has_same_content(reported.state, synced.state):
            return reported.base
        again = {
            loser.version: loser.etag
            for loser in reported.losers
            if not loser.deleted and (loser.kind, loser.content) == (synced.kind, synced.content)
        }
        return synced.base if synced.version in again else next(iter(again.values()), synced.base)


def _report_replaced_folders(plan: Plan) -> None:
    """Report a clash where the server replaced a directory that contains local changes."""
    replaced = {
        download.path
        for download in plan.downloads
        if is_folder(download.fingerprint) and not is_folder(download.remote)
    }
    clashes = replaced and replaced & ancestor_folders(paths_of(plan.uploads))
    if clashes:
        plan.downloads = [download for download in plan.downloads if download.path not in clashes]
        plan.uploads = [upload for upload in plan.uploads if not is_within(upload.path, clashes)]
        plan.problems += [
            Problem(path, *_PROBLEM_MESSAGES[KeepReason.CLASH]) for path in sorted(clashes)
        ]


def _keep_needed_folders(plan: Plan) -> None:
    """Keep a folder that one side deleted while the other side has changes inside of it."""
    needed_locally = ancestor_folders(paths_of(plan.downloads))
    needed_remotely = ancestor_folders(paths_of(plan.uploads))
    for delete in plan.remote_deletes:
        if delete.path in needed_locally and delete.kind is Kind.DIRECTORY:
            plan.downloads.append(Download(delete.path, RemoteState(Kind.DIRECTORY), None, None))
    for remove in plan.local_deletes:
        if remove.path in needed_remotely and remove.fingerprint.is_folder:
            plan.uploads.append(Upload(remove.path, remove.fingerprint, None, "", "", None))
    downloaded = paths_of(plan.downloads)
    uploaded = paths_of(plan.uploads)
    plan.remote_deletes = [
        delete for delete in plan.remote_deletes if delete.path not in downloaded
    ]
    plan.local_deletes = [remove for remove in plan.local_deletes if remove.path not in uploaded]


def _path_sort_key(step: Download | Upload) -> list[str]:
    return step.path.split("/")
