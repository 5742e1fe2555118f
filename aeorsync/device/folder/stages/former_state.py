"""Finds out which side has changed a path that was synced before, but has no synced state now.

    the state was dropped because  the former state is in      it counts if
    -----------------------------  ----------------------      ------------
    the path was deselected        `ledger.deselected`         the server has or can restore it
    remote deletions were off      `ledger.deselected`         the server can restore it
    the folder's key was renewed   `local_checks.last_synced`  the renewal has seen that version

If only the local file differs from the former state, it is uploaded as a successor of the server's
version. If only the server differs, its change or deletion is applied. All other paths are merged
as in a first sync. In particular, a version that the renewal has not seen, for example because it
was on an offline node, is uploaded again. The paths that were missing at ``sync forget`` are left
to `guard.unsent_deletions`.

The results are recorded in the ledger before the former state is removed, so an interrupted pass
can be repeated.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from msgspec.structs import replace

from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.directory_ids import read_ids, stored_directory_id
from aeorsync.device.folder.ledger import deselected
from aeorsync.device.folder.local_checks import last_synced
from aeorsync.device.folder.local_checks.last_synced import LastSynced
from aeorsync.device.folder.local_checks.new_patterns import make_left_out_test
from aeorsync.device.folder.local_checks.state_reset import read_contents, unversioned_state
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.model.local import (
    LocalChanges,
    SyncedState,
    ancestor_folders,
    is_within,
)
from aeorsync.device.folder.model.remote import RemoteState, is_file, is_folder
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.plan import unsent
from aeorsync.device.folder.plan.withheld import withheld_predicate
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.runtime import blocking

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer


class FormerStates:
    """Applies the former states in the full pass of a fresh start.

    Attributes:
        local_changes: The local changes, corrected by `apply`.
        pending: The pending remote changes by path, with the deletions that `apply` has found.
    """

    def __init__(
        self,
        pair: SyncPair,
        context: PassContext,
        local_changes: LocalChanges,
        pending: Mapping[str, bytes],
    ) -> None:
        self._pair = pair
        self._context = context
        self._ledger = pair.ledger
        self.local_changes = dict(local_changes)
        self.pending = dict(pending)

    async def apply(self, *, writes: bool) -> None:
        """Give the paths that have a usable former state a synced state again.

        Without ``writes``, the folder keeps its file of former states.
        """
        if former := await blocking.run(self._apply_deselected):
            await self._apply_deletions(former)
        folder = self._pair.root.path
        states = await blocking.run(last_synced.read_last_synced, folder, self._pair.scope)
        if not states:
            return
        missing = {path: one.content.hex() for path, one in states.items() if one.is_missing}
        await blocking.run(self._ledger.journal.missing.update, missing)
        if self._pair.private is not None:
            await self._apply_renewal(self._pair.private, states)
        if writes:
            await blocking.run(last_synced.remove_last_synced, folder)

    def _apply_deselected(self) -> dict[str, str]:
        """Return the former contents of the reselected files that the server no longer has."""
        versions, options = deselected.read_versions(self._ledger), self._pair.options
        if not versions:
            return {}
        is_left_out = make_left_out_test(Ignore.parse(options.include, options.exclude))
        renamed = self._ledger.journal.deselected.all().keys()
        reselected = [
            path
            for path in versions
            if not (is_left_out(path, False) or is_within(path, renamed))  # noqa: FBT003
        ]
        # After a rollback, a file that differs from the former version may be older than it.
        comparable = () if self._pair.generation.is_rolled_back else reselected
        unchanged_remotely = {
            path: state
            for path in comparable
            if (state := self._remote_state(path))
            and versions[path] in {state.content.hex(), state.version}
        }
        with self._ledger.transaction():
            self._withhold_successors()
            self._withhold_predecessors()
            self._record_as_edited(unchanged_remotely)
            deselected.remove_versions(self._ledger, reselected)
        is_withheld = withheld_predicate(self._ledger)
        return {
            path: versions[path]
            for path in comparable
            if self._is_local_only(path) and not is_withheld(path, False)  # noqa: FBT003
        }

    async def _apply_deletions(self, former: Mapping[str, str]) -> None:
        """Record the unchanged files as synced whose contents the server has deleted."""
        scope = self._context.scope
        states = await blocking.run(self._read_local_states, former)
        unchanged = {
            path: state.content
            for path, state in states.items()
            if state.is_file and state.content.hex() == former[path]
        }
        queried = {scope.absolute(path): content for path, content in unchanged.items()}
        known = await self._context.server.find_replaced_contents(queried) if queried else set()
        deleted = {path: one for path, one in unchanged.items() if scope.absolute(path) in known}
        tops = set(filter(self._is_local_only, ancestor_folders(deleted)))
        directories = {
            path: b""
            for path, change in self.local_changes.items()
            if is_folder(change.fingerprint) and is_within(path, tops)
        }
        await blocking.run(self._compare_with_contents, deleted | directories)

    def _withhold_successors(self) -> None:
        """Withhold the directories that have taken the names of renamed, deselected ones.

        The server still has the former directory under that name, with its shares.
        """
        former = deselected.read_directory_ids(self._ledger)
        new_ids = read_ids(self._context.root, filter(self._is_new, self.local_changes))
        replaced = [path for path in former.keys() & new_ids if former[path] != new_ids[path]]
        if replaced:
            existing = {stored_directory_id(synced) for _, synced in self._ledger.synced_below()}
            existing.update(new_ids.values())
            renamed = [path for path in replaced if former[path] in existing]
            unsent.withhold_work(self._context, self.local_changes, renamed)

    def _withhold_predecessors(self) -> None:
        """Withhold what is left of deselected directories that the server has replaced."""
        former = deselected.read_directory_ids(self._ledger, deselected.IDENTITY_SUFFIX)
        replaced = {
            path
            for path, (_, reported) in self._ledger.items.at(former).items()
            if reported and reported != former[path]
        }
        unsent.withhold_work(self._context, self.local_changes, replaced)

    async def _apply_renewal(
        self, server: PrivateServer, states: Mapping[str, LastSynced]
    ) -> None:
        from aeorsync.core.private.seals import covers  # noqa: PLC0415  # loads the ciphers

        seen = await server.deletion_records.read_inherited()
        contents = {
            path: one.content
            for path, one in states.items()
            if one.history and covers(seen.get(one.path_id, {}), one.history)
        }
        if contents:  # else the key is the same, or this is another folder
            directories = {path: b"" for path, one in states.items() if not one.content}
            await blocking.run(self._compare_with_contents, contents | directories)
            # The file stands for an earlier pass, so the other new files are not in doubt by age.
            now_ms = self._context.began_ns // NS_PER_MS
            await blocking.run(setattr, self._ledger.journal, "fresh_start", now_ms)

    def _compare_with_contents(self, former: Mapping[str, bytes]) -> None:
        outdated: dict[str, SyncedState] = {}
        unchanged_remotely: dict[str, RemoteState] = {}
        for path, state in self._read_local_states(former).items():
            theirs = self._remote_state(path)
            if theirs is not None and (theirs.kind, theirs.content) == (state.kind, state.content):
                continue
            if state.content == former[path]:
                outdated[path] = state
            elif theirs is not None and theirs.content == former[path]:
                unchanged_remotely[path] = theirs
        deletions = {path: b"" for path in outdated if not self.pending.get(path)}
        with self._ledger.transaction():
            self._ledger.record_synced(sorted(outdated.items()))
            self._ledger.add_pending(deletions)
            self._record_as_edited(unchanged_remotely)
        for path in outdated:
            del self.local_changes[path]
        self.pending |= deletions

    def _read_local_states(self, paths: Mapping[str, object]) -> dict[str, SyncedState]:
        """Return the local state of those paths that are new to the ledger and can be read."""
        new = {path: self.local_changes[path] for path in paths if self._is_new(path)}
        files = {path: change for path, change in new.items() if is_file(change.fingerprint)}
        states = {
            path: SyncedState(change.fingerprint, change.mtime_ns, change.target.encode())
            for path, change in new.items()
            if change.fingerprint is not None and path not in files
        }
        for path, content in read_contents(self._context, files).items():
            self.local_changes[path] = replace(files[path], content=content, is_unread=False)
            states[path] = unversioned_state(files[path], content)
        return states

    def _record_as_edited(self, remote_states: Mapping[str, RemoteState]) -> None:
        """Record the server's versions as synced, so that the local files are edits of them."""
        is_withheld, states = withheld_predicate(self._ledger), dict[str, SyncedState]()
        for path, theirs in sorted(remote_states.items()):
            change = self.local_changes[path] if self._is_new(path) else None
            if change is None or change.fingerprint is None or theirs.kind != Kind.FILE:
                continue
            is_equal = change.content is not None and change.content.hash == theirs.content
            if (
                is_equal
                or not is_file(change.fingerprint)
                or is_withheld(path, is_folder(change.fingerprint))
            ):
                continue
            # No file has this fingerprint, so later scans find the edit too.
            fingerprint = change.fingerprint._replace(
                size=theirs.size,
                mtime_ns=theirs.mtime_ns,
                ctime_ns=0,
                executable=theirs.executable,
            )
            states[path] = replace(theirs.to_synced_state(fingerprint, None), is_racy=True)
            self.local_changes[path] = replace(change, synced=states[path])
        self._ledger.record_synced(states.items())

    def _is_new(self, path: str) -> bool:
        change = self.local_changes.get(path)
        return change is not None and change.is_untracked

    def _is_local_only(self, path: str) -> bool:
        return self._is_new(path) and not self.pending.get(path)

    def _remote_state(self, path: str) -> RemoteState | None:
        return remote.decode(self.pending.get(path))
