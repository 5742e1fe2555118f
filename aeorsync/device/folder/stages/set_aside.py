"""Keeps the plain additions of a large pass out of its plan, so that memory stays bounded.

A *plain addition* is a file or directory that one side has, and that neither the other side nor
the ledger knows. It goes to the `ledger.backlog`, and later passes sync that in *slices*. A slice
is an ordinary partial pass. So an addition may be set aside unless a check needs it in this pass:

    the pass plans all changes if                 because
    -----------------------------                 -------
    an item has left its path, on either side     an addition may be its other half, and the guard
                                                  would count the move as a deletion
    the user has to decide, or the synced state   those checks count or compare all files
      is in doubt
    it is a fresh start, and the server has or    `guard.leftovers` needs all local additions;
      may have deleted a local addition           remote ones are still set aside
    the folder is private or backs a mount,       their checks and reports are not made for slices
      or the pass is a dry run or a restore
    the disk changes the Unicode form of names    only a full pass matches the two forms
    the folder has hidden files, or a deselection the checks of such files need all local
      has left files behind                       additions; remote ones are still set aside

    an addition stays in the pass if              because
    --------------------------------              -------
    the pass was asked for it, is transferring    the pass would otherwise cancel it, or report
      it, or has reported a problem with it       the problem as fixed
    it is an ignore file, or marks own data       it decides whether its neighbors are synced
    it is a symlink, in conflict, or may be a     they are rare, and checked with other paths
      conflict copy
    it is withheld, or about to be                only this pass still knows the former rules
    it is the latest file in its directory        it shows whether the directory is still growing
    a local file is in its directory's place      the clash is reported once for all contents
    it is a share                                 its size decides whether it is downloaded
    both sides have deleted it before             the server may have lost the whole deletion
    it is in a repository that both sides have    `plan.git_merge` compares all branches

The directories above such a path stay too. Files that both sides have are compared first
(`stages.equal_files`).
"""

from collections.abc import Callable, Iterable
from itertools import chain
from typing import Final

from aeorsync.core import internal_files
from aeorsync.core.batches import batch_by_size
from aeorsync.core.copy_names import looks_like_copy
from aeorsync.core.home import SHARED_NAME
from aeorsync.core.times import NS_PER_S
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard import leftovers
from aeorsync.device.folder.ledger import backlog, deselected
from aeorsync.device.folder.ledger.backlog import Addition
from aeorsync.device.folder.ledger.registry import ARRIVAL_SUFFIX, FolderRecord
from aeorsync.device.folder.local_checks import last_synced
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import LocalChange, LocalChanges
from aeorsync.device.folder.model.remote import PendingChanges
from aeorsync.device.folder.moves import detection
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.plan import growing_directories, withheld
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, Ignore, PathFilter
from aeorsync.device.folder.stages.equal_files import EqualFiles
from aeorsync.device.folder.stages.new_remote_paths import NewRemotePaths
from aeorsync.runtime import blocking
from aeorsync.wire.trash import TrashReply, TrashRequest

_DECIDING_NAMES: Final = internal_files.EXAMINED_NAMES | {IGNORE_FILE_NAME}
_LASTING_REASONS: Final = frozenset(
    reason.value
    for reason in (
        ProblemReason.NOT_EMPTY,
        ProblemReason.LOCAL_CHANGE,
        ProblemReason.REMOTE_CHANGE,
    )
)
"""An earlier pass has planned a deletion with such a problem, and it may never be applied."""


class AdditionSorter:
    """Divides the changes of one collection between the pass and the backlog."""

    def __init__(
        self,
        pair: SyncPair,
        scan_scope: ScanScope,
        context: PassContext,
        transferring: Iterable[str],
    ) -> None:
        """``transferring`` are the files that are being transferred in the background."""
        self._pair = pair
        self._scan_scope = scan_scope
        self._context = context
        self._ledger = pair.ledger
        self._backlog = pair.backlog
        self._wanted = {*scan_scope.named_paths(), *pair.problem_paths, *transferring}
        self._has_replaced_directory = False

    # Local additions

    def sort_local(self, changes: Iterable[LocalChange]) -> dict[str, LocalChange]:
        """Set the additions of a scan aside, and return its other changes. Blocking.

        `confirm_local` must follow if anything was set aside.
        """
        if not self._may_set_local_aside():
            return {change.path: change for change in changes}
        is_plain = self._make_local_test()
        kept: dict[str, LocalChange] = {}
        latest: dict[str, tuple[int, LocalChange]] = {}
        recent_ns = self._context.began_ns - growing_directories.QUIET_PERIOD_S * NS_PER_S
        for batch in batch_by_size(changes, lambda _: 1, backlog.SLICE_PATHS):
            additions = []
            for change in batch:
                fingerprint = change.fingerprint
                if fingerprint is None or not is_plain(change):
                    kept[change.path] = change
                    continue
                additions.append(Addition(change.path, fingerprint.size, is_local=True))
                # One file always stays: only the change times of files let `growing_directories`
                # distinguish a directory that was moved in from a running copy.
                if fingerprint.ctime_ns >= recent_ns or (fingerprint.is_file and not latest):
                    directory = local.parent(change.path)
                    if directory not in latest or fingerprint.ctime_ns > latest[directory][0]:
                        latest[directory] = fingerprint.ctime_ns, change
            self._add_local(additions)
        growing = {change.path: change for _, change in latest.values()}
        self._backlog.pop_found(growing)
        return kept | growing

    async def confirm_local(
        self, changes: LocalChanges, scan: Callable[[Iterable[str]], LocalChanges]
    ) -> LocalChanges | None:
        """Return the changes to plan, or None if the pass must scan again and plan all of them.

        ``changes`` are those that `sort_local` has kept. The remote changes must have been read.
        ``scan`` examines some paths without their contents, and is blocking.
        """
        if not await blocking.run(self._has_only_additions_and_edits, changes):
            return None
        new_remote = await blocking.run(NewRemotePaths, self._pair, changes, self._wanted)
        equal_files = EqualFiles(self._pair, self._context, new_remote, scan)
        await equal_files.record(changes)
        directories = new_remote.repositories | equal_files.kept_directories
        changes = await blocking.run(self._take_back, changes, directories, scan)
        set_aside = (addition.path for addition in self._backlog.each_found(on_server=False))
        if await self._needs_local_additions(changes, set_aside):
            return None
        return changes

    def _may_set_local_aside(self) -> bool:
        journal = self._ledger.journal
        # A directory is not uploaded if all its files are hidden, which a slice cannot tell.
        if journal.hidden:
            return False
        # `stages.former_state` compares the files that a deselection has left behind.
        if journal.fresh_start is not None and deselected.read_versions(self._ledger):
            return False
        return self._is_state_reliable()

    def _make_local_test(self) -> Callable[[LocalChange], bool]:
        """Return a test of whether a local change is an addition that this pass does not need."""
        is_withheld = withheld.withheld_predicate(self._ledger)
        was_withheld = withheld.renamed_predicate(self._context)
        # A withheld entry is recognized by its name after its directory was renamed.
        names = _DECIDING_NAMES.union(map(local.name, self._ledger.journal.withheld.all()))

        def is_plain(change: LocalChange) -> bool:
            if change.fingerprint is None or not change.is_untracked:
                return False
            is_folder, name = change.fingerprint.is_folder, local.name(change.path)
            if not (is_folder or change.is_unread):  # a symlink
                return False
            if change.path in self._wanted or name in names or looks_like_copy(name):
                return False
            if is_folder and was_withheld(change.path):
                return False
            return not is_withheld(change.path, is_folder)

        return is_plain

    def _add_local(self, additions: list[Addition]) -> None:
        if not additions:
            return
        self._backlog.add_found(additions)
        # Detect an empty directory that was renamed and replaced. No path is missing in that case.
        directories = local.ancestor_folders(addition.path for addition in additions)
        if detection.find_moved_directories(self._context, {}, suspects=directories):
            self._has_replaced_directory = True

    def _take_back(
        self,
        changes: LocalChanges,
        directories: set[str],
        scan: Callable[[Iterable[str]], LocalChanges],
    ) -> LocalChanges:
        """Return the changes with the additions that the pass needs after all. Blocking."""
        on_both_sides = [addition.path for addition in self._backlog.each_found(on_server=True)]
        paths = self._backlog.pop_found(on_both_sides)
        if self._ledger.journal.has_unchecked_shares:  # see `plan.found_in_shares`
            paths += self._backlog.pop_found_inside(SHARED_NAME)
        for directory in directories:
            paths += self._backlog.pop_found_inside(directory)
        paths += self._backlog.pop_found(local.ancestor_folders(chain(changes, paths)))
        return dict(sorted({**changes, **scan(paths)}.items()))

    # Remote additions

    async def sort_remote(
        self, rows: Iterable[tuple[str, bytes]], changes: LocalChanges, rules: Ignore
    ) -> PendingChanges:
        """Set the additions among some pending changes aside, and return the others.

        Iterating over ``rows`` is blocking.
        """
        if not await blocking.run(self._has_only_additions_and_edits, changes):
            return await blocking.run(list, rows)
        return await blocking.run(self._set_remote_aside, rows, changes, rules)

    def _set_remote_aside(
        self, rows: Iterable[tuple[str, bytes]], changes: LocalChanges, rules: Ignore
    ) -> PendingChanges:
        new_remote = NewRemotePaths(self._pair, changes, self._wanted)
        selection = PathFilter(self._pair.root, rules)
        kept: dict[str, bytes] = {}
        for batch in batch_by_size(rows, lambda item: len(item[1]), backlog.BATCH_BYTES):
            plain = new_remote.select_plain(batch)
            additions = []
            for path, row in batch:
                state = plain.get(path)
                if state is None or local.name(path) in _DECIDING_NAMES:
                    kept[path] = row
                elif selection.includes(path, is_folder=state.is_folder):
                    additions.append(Addition(path, state.size, is_local=False))
            if additions:
                self._backlog.add_found(additions)
        directories = self._backlog.pop_found(local.ancestor_folders(chain(kept, changes)))
        return [*kept.items(), *self._ledger.pending_rows(directories)]

    # Whether anything may be set aside

    async def _needs_local_additions(
        self, changes: LocalChanges, set_aside: Iterable[str]
    ) -> bool:
        """Whether a check of this pass needs the local additions that were ``set_aside``."""
        if not await blocking.run(self._has_only_additions_and_edits, changes):
            return True
        if await blocking.run(lambda: self._ledger.journal.fresh_start) is None:
            return False
        kept = await blocking.run(self._find_local_only, changes)
        batches = batch_by_size(chain(kept, set_aside), lambda _: 1, backlog.SLICE_PATHS)
        while paths := await blocking.run(next, batches, None):
            request = TrashRequest([self._pair.scope.absolute(path) for path in paths])
            reply = await self._pair.server.deleted_versions(request)
            leftovers.require_history(reply)
            if reply.items:
                return True
            if await blocking.run(self._may_be_earlier_copy, changes, reply):
                return True
        return False

    def _may_be_earlier_copy(self, changes: LocalChanges, reply: TrashReply) -> bool:
        """Whether the folder may have files whose deletion the server does not know. Blocking."""
        ledger = self._ledger
        has_common_path = ledger.count_files() or ledger.pending_among(changes.keys())
        return bool(has_common_path) and leftovers.may_lack_deletions(ledger, reply)

    def _find_local_only(self, changes: LocalChanges) -> set[str]:
        untracked = {path for path, change in changes.items() if change.is_untracked}
        return untracked - self._ledger.pending_among(untracked)

    def _is_state_reliable(self) -> bool:
        """Whether the ledger describes both sides, and nothing waits for the user. Blocking."""
        pair, journal = self._pair, self._ledger.journal
        if pair.generation.is_rolled_back or journal.server_in_doubt or journal.remote_root_gone:
            return False
        if journal.fresh_start is not None and self._scan_scope.paths is not None:
            return False
        if journal.fresh_start is not None and pair.root.exists(last_synced.FILE):
            return False
        return not (journal.held or journal.folder_hold or journal.missing)

    def _has_only_additions_and_edits(self, changes: LocalChanges) -> bool:
        """Whether no item has left its path, except where that is a lasting problem. Blocking."""
        ledger = self._ledger
        if self._has_replaced_directory or not self._is_state_reliable():
            return False
        if ledger.items.has_displaced() or ledger.journal.moved_from is not None:
            return False
        if FolderRecord(ledger.path.parent).handover_files(ARRIVAL_SUFFIX):
            return False
        vanished = ledger.pending_deletions()
        vanished.update(path for path, change in changes.items() if _has_left_its_path(change))
        problems = ledger.journal.problems or []
        return vanished <= {path for path, reason, _ in problems if reason in _LASTING_REASONS}


def _has_left_its_path(change: LocalChange) -> bool:
    """Whether the synced entry or conflict copy at a path is gone, or another has replaced it."""
    now, synced = change.fingerprint, change.synced
    if now is None or change.copy is not None:
        return True
    return synced is not None and (synced.kind, synced.fingerprint.inode) != (now.kind, now.inode)
