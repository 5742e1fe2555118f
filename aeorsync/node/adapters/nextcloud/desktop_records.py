"""Maintains, for each key, the state that keeps the desktop client from deleting files by mistake.

The client syncs each of its folders in a *run* of its own. It deletes the local files that a
listing omits, and it deletes on the server the files that are missing locally. There are three
protections.

A new *fingerprint* makes the client upload every file that a listing omits, including those that
were deleted on purpose. It also makes a conflict copy of each file that someone else has edited.
The fingerprint therefore changes only if files may be lost, and not at an ordinary start.

A *held* path is listed as a folder, and its own listing is refused. The client then leaves its
file or folder of that name alone, and counts the run as a success. No other path is affected.

A *resumed* path is a share that has ended and returned. A person who emptied it in the meantime
did not mean to delete its owner's files. The client therefore may not delete or move anything
there, and downloads what it lacks. A share is also resumed after the client has tried to move or
delete it.

The client never reports that it has finished. However, it lists a folder again until everything
in it has succeeded, and it transfers nothing before it has all listings. A run that transfers a
file without listing any subfolder thus proves that the earlier runs are *complete*. An idle run
proves nothing, because an interrupted one looks the same. Only that proof or the user
(`api.accounts.app_holds`) ends a protection.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import ROOT, TreePath, are_nested, is_inside
from aeorsync.errors import UnavailableError
from aeorsync.node.api.accounts.app_states import (
    APP_STATES,
    APP_STATES_LOCK,
    AppState,
    HeldUpload,
    Progress,
    SyncedFolder,
    UploadReason,
)
from aeorsync.node.api.dav.resources import resource_at
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.store.startup_checks import COPY_MARK, ROLLBACK_MARK
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.views import View


class DesktopRecord:
    """The record of a request's key. Blocking. Change it only inside `locked_record`."""

    def __init__(self, call: Call) -> None:
        self._store, self._access = call.node.repository, call.caller.access
        self._now_ms = call.node.wall.now_ms()
        self._record = APP_STATES.at(call.caller.owner.hex())
        self._loss_marks = b"".join(
            mark.read(self._store) or b"" for mark in (COPY_MARK, ROLLBACK_MARK)
        )
        self._origin = self._store.head.node.to_bytes(8) + self._loss_marks + call.caller.owner
        self._caller, self._accounts = call.caller, call.node.accounts
        self.state = self._record.read(self._store) or AppState()

    @property
    def fingerprint(self) -> bytes:
        """A value that changes whenever files may have vanished without being deleted."""
        return self._origin + self.state.id.encode()

    @property
    def previous_run_ms(self) -> int:
        """When the run before the current one of the same folder began, or 0."""
        return self.state.folders.get(self.state.run_folder, SyncedFolder()).previous_ms

    def is_adopting(self, path: TreePath) -> bool:
        """Whether the client may still be uploading what the listings omit, at a path."""
        known_path = self.state.run_folder if path == ROOT else path
        return not self.state.is_complete_since(known_path, self.state.since_ms)

    def is_recovering(self, path: TreePath) -> bool:
        """Whether the client may still be uploading files that this node has lost, at a path."""
        return bool(self._loss_marks) and self.is_adopting(path)

    def refresh(self, view: View) -> None:
        """Record a change of the origin, and hold the folders that the key has lost."""
        if self.state.origin != self._origin:
            # This is another node, or a copy of its data. It may lack the files of any held path.
            held = dict.fromkeys(self.state.held, True)
            self.update(origin=self._origin, since_ms=self._now_ms, held=held)
        roots = self._readable_roots(view)
        former_roots = self.state.roots.items() - roots.items()
        for root, identity in former_roots:
            location = items.locate(view, items.Reference(root, identity))
            # A deletion, and a move that the key can follow, must reach the client.
            if location.fate is not items.Fate.LIVE:
                continue
            if not self._access.may_list(location.reference.path):
                self.hold(root)
                if self.is_out_of_reach(view, root):
                    roots[root] = identity  # it may return under another name
            elif root in self.state.held:
                self.hold(location.reference.path)  # the client recognizes it by its id
        self.update(roots=roots)

    def _readable_roots(self, view: View) -> dict[TreePath, int]:
        """Return the identities of the existing folders that contain what the key may read."""
        roots = {}
        for root in map(TreePath, self._access.allowed_roots(Op.READ)):
            identity = items.identity_at(view, root)
            if identity is not None:
                roots[root] = identity
        return roots

    def start_run(self, view: View, folder: TreePath) -> None:
        """Begin a run of a synced folder: end the protections that it no longer needs."""
        self._release_reachable_paths(view, folder)
        self._update_held_uploads(view)
        self._resume_new_shares()
        with suppress(UnavailableError):  # downloads must work on a full disk
            self._record_start(folder)
            self._end_completed_protections()

    def _release_reachable_paths(self, view: View, folder: TreePath) -> None:
        """Resume the held paths that the key can sync again."""
        still_held = {}
        for path, may_be_only_copy in self.state.held.items():
            if not are_nested(path, folder) or self.is_out_of_reach(view, path):
                still_held[path] = may_be_only_copy
            elif may_be_only_copy:
                self.renew_fingerprint()
        self._resume(self.state.held.keys() - still_held)
        self.update(held=still_held)

    def _update_held_uploads(self, view: View) -> None:
        """Move the held uploads with their folders, and release those whose paths exist again."""
        still_held = {}
        for old_path, upload in self.state.held_uploads.items():
            path = self._current_path(view, old_path, upload)
            if not self.is_listed(view, path):
                still_held[path] = upload
            elif upload.reason == "refused":
                self.renew_fingerprint()  # the client then keeps both files
        self.update(held_uploads=still_held)

    def _current_path(self, view: View, path: TreePath, upload: HeldUpload) -> TreePath:
        if upload.parent_identity is None:
            return path
        parent = items.locate(view, items.Reference(paths.parent(path), upload.parent_identity))
        if parent.fate is items.Fate.LIVE and self._access.may_list(parent.reference.path):
            return paths.join(parent.reference.path, paths.name(path))
        return path

    def _resume_new_shares(self) -> None:
        """Resume the shares that may have returned without having been held.

        A share can end and return between two runs, and a restored node forgets that it ended. In
        both cases a name in `AppState.shares` is gone, and any new share may have returned. If the
        client had the share through another node or key, only other records can tell.
        """
        shares = self._current_shares()
        new = {shares[name] for name in shares.keys() - self.state.shares}
        if new and not self.state.shares.difference(shares):
            ended = self._find_ended_shares()
            new = {path for path in new if any(are_nested(path, old) for old in ended)}
        self._resume(new)
        self.update(shares=frozenset(shares))

    def _find_ended_shares(self) -> set[TreePath]:
        """Return the user's revoked and expired shares, and what their apps hold or resume."""
        ended = set[TreePath]()
        for key in self._accounts.all():
            if key.user_id != self._caller.user:
                continue
            if key.is_share and not key.is_usable(self._now_ms):
                ended.add(devices.folder_of(self._accounts.bindings.current(key)))
            elif state := APP_STATES.at(key.key_id.hex).read(self._store):
                ended.update(state.held, state.resumed)
        return ended

    def _current_shares(self) -> dict[bytes, TreePath]:
        """Return the paths of the key's shares, by their names in `AppState.shares`."""
        caller = self._caller
        own_folder_grant = caller.top_grant if caller.login else None
        return {
            self._origin + grant.bytes: path
            for grant, path in caller.granted_folders.items()
            if grant != own_folder_grant
        }

    def _resume(self, shares: set[TreePath]) -> None:
        if shares:
            resumed, revision = self.state.resumed | shares, self.state.revision + 1
            self.update(resumed=resumed, changed_ms=self._now_ms, revision=revision)

    def _record_start(self, folder: TreePath) -> None:
        """Record what the last run has proven, and that a new one has begun."""
        folders = dict(self.state.folders)
        if self.state.progress == "transferring":
            last = folders[self.state.run_folder]
            folders[self.state.run_folder] = replace(last, complete_ms=last.previous_ms)
        runs = folders.get(folder, SyncedFolder())
        folders[folder] = replace(runs, started_ms=self._now_ms, previous_ms=runs.started_ms)
        self.update(
            folders=folders, run_folder=folder, started_ms=self._now_ms, progress="started"
        )

    def _end_completed_protections(self) -> None:
        state = self.state
        since_ms = max(state.since_ms, state.changed_ms)
        decisions = {
            path: decision
            for path, decision in state.decisions.items()
            if not state.is_complete_since(path, since_ms)
        }
        resumed = frozenset(
            share
            for share in state.resumed
            if state.is_synced_on_its_own(share) or not state.is_complete_since(share, since_ms)
        )
        self.update(decisions=decisions, resumed=resumed)

    def record_listing(self, view: View, folder: TreePath) -> None:
        """Record that the current run has listed a subfolder.

        A folder that only leads to shared folders has no files to sync. Its ETag changes with
        everything on the server, so most runs list it.
        """
        for root in self.state.roots:
            is_file_in_folder = paths.parent(root) == folder and not view.is_folder(root)
            if is_inside(folder, root) or is_file_in_folder:
                self.record_progress("unfinished")

    def record_progress(self, progress: Progress) -> None:
        """Record what a request shows about the current run. ``unfinished`` is final."""
        if self.state.progress != "unfinished":
            with suppress(UnavailableError):  # downloads must work on a full disk
                self.update(progress=progress)

    def resumed_around(self, path: TreePath) -> set[TreePath]:
        """Return the resumed paths at or above a path."""
        return {share for share in self.state.resumed if is_inside(path, share)}

    def is_listed(self, view: View, path: TreePath) -> bool:
        """Whether the key sees something other than a symlink at a path."""
        resource = resource_at(view, path, self._access)
        return resource is not None and resource.content_path == resource.path

    def is_out_of_reach(self, view: View, path: TreePath) -> bool:
        """Whether the key can neither see nor create a path."""
        return not (resource_at(view, path, self._access) or self._access.may(path, Op.CREATE))

    def hold(self, path: TreePath) -> None:
        """Hold a path while it is out of reach. A path that is already held keeps its value."""
        self.update(held={path: self.is_recovering(path)} | self.state.held)

    def hold_upload(self, view: View, path: TreePath, reason: UploadReason) -> None:
        """Hold a path until the user decides."""
        upload = HeldUpload(reason, items.identity_at(view, paths.parent(path)))
        held_uploads = self.state.held_uploads | {path: upload}
        self.update(held_uploads=held_uploads, revision=self.state.revision + 1)

    def renew_fingerprint(self) -> None:
        """Make the client upload the files that the listings omit."""
        self._store_state(self.state.with_new_fingerprint(self._now_ms))

    def update(self, **changes: object) -> None:
        """Store new values of some fields."""
        self._store_state(replace(self.state, **changes))

    def _store_state(self, state: AppState) -> None:
        if state != self.state:
            self._record.write(self._store, state)
            self.state = state


@contextmanager
def locked_record(call: Call) -> Iterator[DesktopRecord]:
    """Yield the current record for a change."""
    with APP_STATES_LOCK:
        yield DesktopRecord(call)


def hold_ended_shares(call: Call) -> None:
    """Record the ended shares after a refusal, because the client may get no listing at all."""
    with call.node.tree.view() as view, locked_record(call) as record:
        record.refresh(view)


def protect_returning_share(call: Call, path: TreePath) -> None:
    """Hold a share whose move or deletion was refused, so that the next run resumes it.

    After a refused move, the client moves its folder back with whatever that contains by then.
    """
    with locked_record(call) as record:
        held = {path: False} | record.state.held  # a path that is already held keeps its value
        record.update(held=held, revision=record.state.revision + 1)
