"""The steps of a sync plan.

`folder.plan` chooses the steps. `download`, `upload` and `conflicts` execute them.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Mapping
from typing import NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import group_pairs
from aeorsync.core.modes import missing_read_bits
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.events import Problem
from aeorsync.device.folder.model.local import (
    ConflictCopy,
    Content,
    Fingerprint,
    LocalChange,
    SyncedState,
    path_and_ancestors,
)
from aeorsync.device.folder.model.permissions import Permissions, after_upload, gained_read_bits
from aeorsync.device.folder.model.remote import LosingVersion, RemoteState
from aeorsync.device.folder.model.waits import STILL_WRITTEN, Step, Until, Wait


class PathStep(Protocol):
    """A change at one path."""

    @property
    def path(self) -> str:
        """The path."""


def paths_of(steps: Iterable[PathStep]) -> set[str]:
    """Return the paths that steps or records refer to."""
    return {step.path for step in steps}


class Download(NamedTuple):
    """Download the remote version of a path.

    Attributes:
        fingerprint: The local entry that will be replaced.
        synced: The synced state.
        local_content: The content of the local file that will be replaced.
    """

    path: str
    remote: RemoteState
    fingerprint: Fingerprint | None
    synced: SyncedState | None
    local_content: Content | None = None

    @property
    def has_same_content(self) -> bool:
        """Whether the local file already has the content of the remote version."""
        return self.local_content is not None and self.local_content.hash == self.remote.content

    @property
    def replaces_content(self) -> bool:
        """Whether a local entry with other content is replaced."""
        return self.fingerprint is not None and not self.has_same_content

    @property
    def granted_bits(self) -> int:
        """The read permission bits that were granted since the path was last synced."""
        return gained_read_bits(
            self.synced.permissions if self.synced else None,
            self.remote.synced_permissions(self.synced),
        )


class Upload(msgspec.Struct, frozen=True, gc=False):
    """Upload the local version of a path.

    Attributes:
        base: ETag of the version that the change is based on, as in `wire.blobs`.
        synced: The synced state.
        is_conflict: Whether the server will have two versions.
        is_unread: Whether ``content`` is unknown and still has to be read.
        fails_on_conflict: Whether the server rejects the commit, instead of keeping both versions,
            if it has a version that the change is not based on.
        media_type: Media type of a file, or None to let the server guess.
        visible_version: The remote version that stays visible. Neither a file that was never
            synced nor one that may be damaged must replace or hide it.
        has_new_mode: Whether the read permissions of a file were changed.
        permissions: The synced permissions after the upload. See `with_mode`.
        edited_from: The content hash of the edited version, if its ETag was voided.
    """

    path: str
    fingerprint: Fingerprint
    content: Content | None
    target: str
    base: str | None
    synced: SyncedState | None
    is_conflict: bool = False
    is_unread: bool = False
    fails_on_conflict: bool = False
    media_type: str | None = None
    visible_version: RemoteState | None = None
    has_new_mode: bool = False
    permissions: Permissions | None = None
    edited_from: bytes = b""

    def with_mode(
        self, mode: int | None, source: SyncedState | None = None, *, is_replaced: bool = False
    ) -> Upload:
        """Return this step with permissions derived from the local mode, or else the synced ones.

        ``source`` is the synced state of the entry under its previous name. A file that
        ``is_replaced`` got its mode from a program, so that mode never widens access.
        """
        if self.fingerprint.kind is Kind.SYMLINK:
            return self
        synced = source or self.synced
        before = (
            synced.permissions
            if synced is not None and synced.kind is self.fingerprint.kind
            else None
        )
        if mode is None:
            return replace(self, permissions=before)
        after = after_upload(before, mode)
        if is_replaced and self.synced is not None and self.synced.permissions is not None:
            after = Permissions(after.shared | self.synced.permissions.shared, after.local)
        return replace(self, permissions=after)

    @property
    def replaces_duplicate(self) -> bool:
        """Whether another file with the same content and times has replaced the synced one."""
        if self.synced is None or self.content is None or self.content.hash != self.synced.content:
            return False
        before = self.synced.fingerprint
        return before[:3] == self.fingerprint[:3] and before.inode != self.fingerprint.inode

    @property
    def was_restricted(self) -> bool:
        """Whether the upload replaces a file that some users were not allowed to read."""
        synced = self.synced
        return bool(synced and synced.is_file and synced.permissions and synced.permissions.shared)

    def restricted_bits(self, mode: int) -> int:
        """Return the restricted mode bits to send to the server, given the local mode."""
        return missing_read_bits(mode) if self.permissions is None else self.permissions.shared

    @property
    def widens_access(self) -> bool:
        """Whether the upload lets additional users read the file."""
        return (
            gained_read_bits(self.synced.permissions if self.synced else None, self.permissions)
            != 0
        )

    def with_content(self, content: Content | None) -> Upload:
        """Return this step with the content that has been read, if any."""
        return self if content is None else replace(self, content=content, is_unread=False)


class DeleteLocal(msgspec.Struct, frozen=True):
    """Delete an entry in the folder.

    Attributes:
        content: The content that a file must have. None for system files, which nobody needs.
    """

    path: str
    fingerprint: Fingerprint
    content: Content | None = None


class DeleteRemote(NamedTuple):
    """Delete the version on the server whose ETag is ``base``, as in `wire.blobs`.

    If the user has confirmed the deletion, other machines do not ask again.
    """

    path: str
    synced: SyncedState
    base: str
    is_confirmed: bool = False

    @property
    def kind(self) -> Kind:
        """Kind of the entry on the server."""
        return self.synced.kind


class ConflictCopyEdit(msgspec.Struct, frozen=True):
    """Handle a conflict copy that was edited, or deleted (``change.fingerprint`` is None)."""

    path: str
    change: LocalChange
    copy: ConflictCopy

    @property
    def kind(self) -> Step:
        """Whether the copy was edited or deleted."""
        return Step.COPY_DELETE if self.change.fingerprint is None else Step.COPY_EDIT


class SentChange(msgspec.Struct, frozen=True, array_like=True):
    """The state to record for a path if its commit succeeds. See `local.SyncedState`."""

    path: str
    fingerprint: tuple[int, int, int, int, int, bool] | None
    mtime_ns: int = 0
    content: bytes = b""
    chunks: bytes = b""
    is_new: bool = False
    permissions: Permissions | None = None

    def to_synced_state(
        self, base: str, version: str, *, is_racy: bool = True
    ) -> SyncedState | None:
        """Return the synced state with the server's ETag and version, or None for a deletion.

        With ``is_racy`` the file may have changed since, so the next scan reads it again.
        """
        if self.fingerprint is None:
            return None
        fingerprint = self.fingerprint
        if not isinstance(fingerprint, Fingerprint):  # it was read from the journal
            fingerprint = Fingerprint(Kind(fingerprint[0]), *fingerprint[1:])
        return SyncedState(
            fingerprint,
            self.mtime_ns,
            self.content,
            self.chunks,
            base,
            version,
            is_racy,
            self.permissions,
        )

    def matches_remote(self, remote_state: RemoteState | LosingVersion) -> bool:
        """Whether a remote version is the version that was uploaded."""
        if (
            self.fingerprint is None
            or self.fingerprint[0] != remote_state.kind
            or remote_state.kind == Kind.DIRECTORY
        ):
            return False
        is_remembered = self.permissions is not None and self.permissions.remembers_executable
        ours = self.content, self.mtime_ns, self.fingerprint[5] or is_remembered
        return ours == (remote_state.content, remote_state.mtime_ns, remote_state.executable)


class Plan(msgspec.Struct):
    """All steps of a sync pass.

    Attributes:
        state_updates: New synced states of paths that are already equal on both sides. None
            removes the synced state.
        conflict_updates: Paths whose conflict copies must be brought up to date.
        copy_edits: Conflict copies that were edited, which creates a new version, or deleted,
            which discards their version.
        problems: Paths whose two sides stay different, because of the options or a clash.
        waits: The paths whose steps were postponed.
        repeated_moves: The old paths of uploads that the server cannot move, by new path.
        lost_paths: The paths whose synced versions or moves the server lacks, as after a restore.
        lost_items: The uploaded files that the server has lost, and has another item for.
        moved_partials: The temporary files of downloads that began under other names, by new path.
    """

    downloads: list[Download] = []
    uploads: list[Upload] = []
    local_deletes: list[DeleteLocal] = []
    remote_deletes: list[DeleteRemote] = []
    state_updates: dict[str, SyncedState | None] = {}
    conflict_updates: dict[str, RemoteState | None] = {}
    copy_edits: list[ConflictCopyEdit] = []
    problems: list[Problem] = []
    waits: list[Wait] = []
    repeated_moves: dict[str, str] = {}
    lost_paths: frozenset[str] = frozenset()
    lost_items: frozenset[str] = frozenset()
    moved_partials: dict[str, str] = {}

    def postpone(self, waits: Iterable[Wait]) -> None:
        """Remove the steps that wait. The message of a wait replaces its path's problem."""
        paths: defaultdict[Step, set[str]] = defaultdict(set)
        reported = set[str]()
        for wait in waits:
            self.waits.append(wait)
            paths[wait.reason.steps].update(wait.paths)
            if wait.message:
                reported.add(wait.path)
        for kinds, waiting in paths.items():
            self.remove_steps(kinds, waiting.__contains__)
        if reported:
            self.problems = [problem for problem in self.problems if problem.path not in reported]

    def remove_steps(self, kinds: Step, at: Callable[[str], bool] = lambda _: True) -> None:
        """Remove the steps of some kinds at the paths that a test selects, or at all paths."""
        if Step.UPLOAD in kinds:
            self.uploads = [step for step in self.uploads if not at(step.path)]
        if Step.DOWNLOAD in kinds:
            self.downloads = [step for step in self.downloads if not at(step.path)]
        if Step.LOCAL_DELETE in kinds:
            self.local_deletes = [step for step in self.local_deletes if not at(step.path)]
        if Step.REMOTE_DELETE in kinds:
            self.remote_deletes = [step for step in self.remote_deletes if not at(step.path)]
        self.copy_edits = [
            edit for edit in self.copy_edits if not (edit.kind in kinds and at(edit.path))
        ]
        if Step.CONFLICT_UPDATE in kinds:
            for path in list(filter(at, self.conflict_updates)):
                del self.conflict_updates[path]
                # Recording the path as equal would drop its remote change before the copies exist.
                self.state_updates.pop(path, None)
        if Step.STATE_UPDATE in kinds:
            for path in list(filter(at, self.state_updates)):
                del self.state_updates[path]

    @property
    def needs_full_pass(self) -> bool:
        """Whether some steps wait for a full pass, so that this plan is only a part."""
        return any(wait.reason.until is Until.FULL_PASS for wait in self.waits)

    @property
    def has_steps(self) -> bool:
        """Whether the plan may change the folder or the server, not only the ledger."""
        return bool(
            self.downloads
            or self.uploads
            or self.local_deletes
            or self.remote_deletes
            or self.conflict_updates
            or self.copy_edits
        )

    def paths(self) -> set[str]:
        """Return the paths that are uploaded, downloaded or deleted."""
        lists = self.downloads, self.uploads, self.local_deletes, self.remote_deletes
        return {step.path for steps in lists for step in steps}

    def paths_still_written(self) -> list[str]:
        """Return the paths that are uploaded as soon as programs have finished writing them."""
        return [path for wait in self.waits if wait.reason is STILL_WRITTEN for path in wait.paths]

    def find_moves(self) -> dict[str, DeleteRemote]:
        """Return the deletions whose content is uploaded at another path, by that path."""
        # All empty files have the same content, so they do not identify a move.
        gone = group_pairs(
            (delete.synced.content, delete)
            for delete in reversed(self.remote_deletes)
            if delete.kind is Kind.FILE and delete.synced.fingerprint.size
        )
        found: dict[str, DeleteRemote] = {}
        for upload in self.uploads if gone else ():
            if upload.content is None or (upload.synced and not upload.replaces_duplicate):
                continue
            if sources := gone.get(upload.content.hash):
                found[upload.path] = sources.pop()
        return found

    def move_sources(self, moves: Mapping[str, DeleteRemote]) -> dict[str, SyncedState]:
        """Return the synced states of moved files and their directories, by new path."""
        dropped = {delete.path: delete.synced for delete in self.remote_deletes} if moves else {}
        sources: dict[str, SyncedState] = {}
        for path, delete in moves.items():
            for new, old in zip(
                path_and_ancestors(path), path_and_ancestors(delete.path), strict=False
            ):
                if new in sources or old not in dropped:
                    break
                sources[new] = dropped[old]
        return sources

    def upload_bytes(self, moves: Container[str]) -> int:
        """Return the bytes of the files to send; moved files need not be sent."""
        files = (upload for upload in self.uploads if upload.fingerprint.is_file)
        return sum(upload.fingerprint.size for upload in files if upload.path not in moves)
