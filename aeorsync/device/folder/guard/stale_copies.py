"""Finds local files that were deleted on the server while this client had no record of them.

A new file is normally uploaded. But after a *fresh start* (a new ledger, different patterns or
different deletion options) a file may be new only to the ledger. The first full pass therefore
asks the server about the paths that exist only locally:

    the server                                              the local entry
    ----------                                              ---------------
    has a deleted version with this content at this path,   is a *stale copy*, and is deleted
      and can restore it
    has a deleted directory there, and the local one        is a stale copy
      contains only stale copies
    has converted its folder to a private one               is withheld
    has purged the path                                     is uploaded, with a notice
    has anything else, or is too old to tell                is uploaded
    is still in its first sync with its cluster             waits, and so does the whole pass

A file is not a stale copy if the ledger shows that the user put it there: both sides had deleted
the path, or the file was written after the last full pass. Nor is a file that an ignore file
protects.

A stale copy is recorded as synced, without a version, together with a pending deletion. From then
on it is planned and limited like any deletion. While the deletion is pending, each full pass has
the server confirm the version again. A crash before the record repeats the search, since the same
transaction ends the fresh start. A pass whose key has no access to the folder begins it again.

If there are more stale copies than `Options.max_delete` allows, or the server has none of the
folder's files, the folder may be a backup that is meant to refill the server. In that case nothing
is recorded. The user decides, and ``--direction push`` uploads the files. Files that were only
moved do not count (rule *a move is not a deletion*), unless the folder itself may be what moved.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from aeorsync.core.equivalent_paths import unicode_spellings
from aeorsync.core.reconcile import Direction
from aeorsync.core.times import NS_PER_MS
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.journal import Release
from aeorsync.device.folder.local_checks.exclusions import remote_private_folders
from aeorsync.device.folder.local_checks.state_reset import read_contents, unversioned_state
from aeorsync.device.folder.model import local, remote, waits
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.local import (
    FOLDER_FINGERPRINT,
    LocalChange,
    LocalChanges,
    SyncedState,
)
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import PendingChanges, is_folder
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.plan import unsent, withheld
from aeorsync.device.folder.scan import program_files
from aeorsync.errors import UnavailableError
from aeorsync.runtime import blocking, command_lines
from aeorsync.wire.trash import DeletedPath, TrashReply, TrashRequest

TrashedVersion = tuple[str, str]
"""Where the server keeps the content of a stale copy: the path there, and the version's id."""

_NO_VERSION: Final[TrashedVersion] = "", ""
"""Used for directories, and for git's bookkeeping files in a deleted repository."""
_TOO_MANY_MESSAGE: Final = (
    "{count} of {known} files in this folder were deleted or moved on the server. Nothing was "
    "changed. To upload them again, as from a backup, sync once with --direction push. To "
    "delete them locally too, sync again after `{release}`"
)
_JOINING_MESSAGE: Final = (
    "this server is still in its first sync with its cluster, and cannot tell whether files in "
    "this folder were deleted or renamed; they were not uploaded. Wait, or sync with another "
    "node. If the other nodes are lost for good, remove them: aeorsync cluster remove NODE"
)
_REFILLING_MESSAGE: Final = (
    "uploading {count} of {known} files again that were deleted on the server"
)
_REMOVED_MESSAGE: Final = (
    "{what} deleted or renamed on the server earlier, and now locally too. The server keeps the "
    "content. To get {which} back: {command}"
)
_PURGED_MESSAGE: Final = (
    "{what} purged on the server, or old versions were, and this folder uploads its copy again. To"
    " remove {which} for good, also from this folder: {command}"
)
_PURGED_CONFLICT_MESSAGE: Final = (
    "{what} purged on the server, or only old versions were. This folder uploads its different"
    " copy as a conflict. If {which} has the purged content, resolve the conflict and then run:"
    " {command}"
)


class StaleCopyFinder:
    """The search for stale copies in one pass.

    Attributes:
        waits: The former stale copies, which the next full pass uploads.
        moved: The stale copies whose files still exist on the server, under another path.
    """

    def __init__(
        self,
        context: PassContext,
        options: Options,
        local_changes: LocalChanges,
        pending: PendingChanges,
    ) -> None:
        """Prepare the search among the local and the pending remote changes."""
        self.waits: list[Wait] = []
        self.moved: set[str] = set()
        self._context = context
        self._journal = context.ledger.journal
        self._options = options
        self._local_changes = dict(local_changes)
        self._rows = dict(pending)
        self._may_delete_local = options.direction is not Direction.PUSH and options.delete_local

    async def find(self, *, is_full: bool) -> tuple[dict[str, LocalChange], PendingChanges]:
        """Return the local changes without stale copies, and the pending changes.

        The pending changes include the deletions of the stale copies.

        Raises:
            MassDeletionError: The folder may be a backup of an emptied server.
            UnavailableError: The server cannot tell yet what was deleted.
        """
        if not (self._local_changes or self._rows or is_full):
            return {}, []
        is_fresh, earlier, new = await blocking.run(self._select_candidates, is_full=is_full)
        if earlier:
            await self._recheck_restorable(earlier)
        # An edit of a deleted file is uploaded, but the file may have been purged.
        edited = [
            path
            for path, change in self._local_changes.items()
            if self._rows.get(path) == b"" and change.synced and _is_file_or_symlink(change)
        ]
        deleted = await self._look_up_deleted(
            [*new, *edited, *(self._conflicting_new_files() if is_fresh else ())],
            needs_history=is_fresh,
        )
        stale = await self._confirm_stale({path: deleted[path] for path in new if path in deleted})
        if is_fresh:
            await blocking.run(self._withhold_converted, deleted)
            await blocking.run(self._record_stale_copies, stale)
        purged = sorted(path for path, one in deleted.items() if one.is_purged)
        if purged and self._options.direction is not Direction.PULL:
            self._report_purged(await blocking.run(self._outside_private_folders, purged))
        return self._local_changes, sorted(self._rows.items())

    def _select_candidates(
        self, *, is_full: bool
    ) -> tuple[bool, dict[str, TrashedVersion], list[str]]:
        """Return whether this is a fresh start, what to confirm again, and what to look up."""
        journal = self._journal
        if not is_full:
            self._postpone_git_bookkeeping()
            return False, {}, []
        earlier = journal.stale_copies.all() if self._may_delete_local else {}
        since_ms = journal.fresh_start
        # A restore uploads what is here first, and then decides about it.
        if since_ms is None or self._options.restore is not None:
            return False, earlier, []
        was_ignored = withheld.withheld_predicate(self._context.ledger)
        has_tombstones = bool(journal.tombstones)

        def is_candidate(path: str, change: LocalChange) -> bool:
            fingerprint = change.fingerprint
            if fingerprint is None or change.synced or change.copy or self._rows.get(path):
                return False
            if since_ms and fingerprint.ctime_ns // NS_PER_MS > since_ms:
                return False
            if has_tombstones and journal.tombstones.get(path + "/" * is_folder(fingerprint)):
                return False
            return not was_ignored(path, is_folder(fingerprint))

        return (
            True,
            earlier,
            [path for path, one in self._local_changes.items() if is_candidate(path, one)],
        )

    def _conflicting_new_files(self) -> list[str]:
        """Return the new files that will be in conflict with a file on the server."""
        return [
            path
            for path, change in self._local_changes.items()
            if change.is_untracked and change.content and change.content.size
            if (remote_state := remote.decode(self._rows.get(path)))
            and change.content.hash
            not in {remote_state.content, *(x.content for x in remote_state.losers)}
        ]

    def _postpone_git_bookkeeping(self) -> None:
        """Defer the bookkeeping files of a repository with a pending deletion to a later pass."""
        for path in list(filter(program_files.is_git_bookkeeping, self._local_changes)):
            head = program_files.head_reflog_path(path).removesuffix("logs/HEAD") + "HEAD"
            if head not in self._rows and self._context.ledger.pending_at(head) == b"":
                del self._local_changes[path]
                self._rows.pop(path, None)

    # Asking the server

    async def _look_up_deleted(
        self, paths: Collection[str], *, needs_history: bool
    ) -> dict[str, DeletedPath]:
        requested = {self._context.scope.absolute(path): path for path in paths}
        if not self._context.root.preserves_names:
            requested = self._other_spellings(paths) | requested
        reply = (
            await self._context.server.deleted_versions(TrashRequest(list(requested)))
            if requested
            else None
        )
        if reply and needs_history:
            require_history(reply)
        items = [one for one in reply.items if one.path in requested] if reply else []
        # Among the spellings of a path, the one with the most retained versions counts.
        items.sort(key=lambda one: len(one.versions))
        return {requested[one.path]: one for one in items}

    def _other_spellings(self, paths: Iterable[str]) -> dict[str, str]:
        """Return the new paths by the Unicode forms in which the server may have had them."""
        return {
            self._context.scope.absolute(spelling[1:]): path
            for path in paths
            if not (path.isascii() or self._local_changes[path].synced)
            for spelling in unicode_spellings(f"/{path}")
        }

    async def _filter_restorable(
        self, kept: Mapping[str, TrashedVersion]
    ) -> dict[str, TrashedVersion]:
        if not kept:
            return {}
        versions = dict(kept.values())
        reply = await self._context.server.deleted_versions(TrashRequest(versions=versions))
        require_history(reply)
        moved = set(reply.moved)
        self.moved.update(path for path, (at, _) in kept.items() if at in moved)
        confirmed = {(at, versions[at]) for at in reply.restorable if at in versions}
        return {path: one for path, one in kept.items() if one in confirmed}

    async def _confirm_stale(
        self, deleted: Mapping[str, DeletedPath]
    ) -> dict[str, TrashedVersion]:
        """Return the stale copies among the entries at deleted paths."""
        if not deleted:
            return {}
        stale = await self._filter_restorable(
            await blocking.run(self._match_trashed_versions, deleted)
        )
        spared = await blocking.run(self._keep_repositories_whole, stale)
        directories = {
            path
            for path, one in deleted.items()
            if one.is_directory and is_folder(self._local_changes[path].fingerprint)
        } - spared
        staying = (
            path
            for path, change in self._local_changes.items()
            if change.fingerprint and path not in stale and path not in directories
        )
        return stale | dict.fromkeys(directories - local.ancestor_folders(staying), _NO_VERSION)

    async def _recheck_restorable(self, earlier: Mapping[str, TrashedVersion]) -> None:
        """Upload the stale copies whose versions the server can no longer restore."""
        waiting = {
            path: kept
            for path, kept in earlier.items()
            if kept != _NO_VERSION and self._rows.get(path) == b""
        }
        lost = waiting.keys() - await self._filter_restorable(waiting)
        if not lost:
            return
        # A repository stays whole, and a file keeps the directories above it.
        repositories = await blocking.run(self._enclosing_git_dirs, lost)
        lost |= {
            path for path in earlier if not repositories.isdisjoint(local.ancestors_and_root(path))
        }
        lost |= local.ancestor_folders(lost) & earlier.keys()
        for path in lost:
            self._rows.pop(path, None)
            self._local_changes.pop(path, None)
        await blocking.run(self._forget_stale_copies, lost)
        self.waits.append(Wait(waits.OUTDATED_PLAN, covers=lost))

    def _forget_stale_copies(self, paths: Collection[str]) -> None:
        with self._context.ledger.transaction():
            self._context.ledger.forget(paths)
            self._context.ledger.clear_pending(paths)
            self._journal.stale_copies.remove(paths)

    # Comparing; all of it is blocking

    def _match_trashed_versions(
        self, deleted: Mapping[str, DeletedPath]
    ) -> dict[str, TrashedVersion]:
        """Return the files and symlinks that equal a kept version."""
        self._read_contents(path for path, one in deleted.items() if one.versions)
        equal = {}
        for path, item in deleted.items():
            change = self._local_changes[path]
            local_content = (
                (change.content.hash.hex(), "") if change.content else ("", change.target)
            )
            same = (
                one for one in item.versions if (one.content_hash, one.target) == local_content
            )
            if any(local_content) and (version := next(same, None)):
                equal[path] = item.kept_at, version.version
        return equal

    def _read_contents(self, paths: Iterable[str]) -> None:
        """Add their contents to the files among some paths, unless they are changing."""
        some = (self._local_changes[path] for path in paths)
        files = {one.path: one for one in some if one.fingerprint and one.fingerprint.is_file}
        for path, content in read_contents(self._context, files).items():
            self._local_changes[path] = replace(files[path], content=content, is_unread=False)

    def _enclosing_git_dirs(self, paths: Iterable[str]) -> set[str]:
        """Return the git directories that some paths are in."""
        exists = self._context.root.exists
        return {
            directory
            for directory in ("", *local.ancestor_folders(paths))
            if all(exists(local.join(directory, name)) for name in ("HEAD", "objects"))
        }

    def _keep_repositories_whole(self, stale: dict[str, TrashedVersion]) -> set[str]:
        """Adjust ``stale`` so that no repository is left broken. Return the paths to keep.

        A repository is either deleted as a whole, including its bookkeeping files, or keeps its
        objects. Commits that exist only locally may need them.
        """
        inside: dict[str, list[str]] = {one: [] for one in self._enclosing_git_dirs(stale)}
        for path, change in self._local_changes.items() if inside else ():
            for directory in (
                inside.keys() & local.ancestors_and_root(path) if change.fingerprint else ()
            ):
                inside[directory].append(path)
        spared: set[str] = set()
        for directory, paths in inside.items():
            others = {
                one
                for one in paths
                if one not in stale and _is_file_or_symlink(self._local_changes[one])
            }
            if local.join(directory, "HEAD") not in stale:
                objects = local.join(directory, "objects")
                spared.update(path for path in paths if local.is_inside(path, objects))
            elif all(map(program_files.is_git_bookkeeping, others)):
                self._read_contents(others)
                stale.update(
                    {one: _NO_VERSION for one in others if self._local_changes[one].content}
                )
            else:
                spared.update(paths)
        for path in spared:
            stale.pop(path, None)
        return spared

    # Deciding; all of it is blocking

    def _record_stale_copies(self, stale: Mapping[str, TrashedVersion]) -> None:
        """Record the stale copies and end the fresh start, unless the user has to decide."""
        context, options = self._context, self._options
        files = {path for path in stale if _is_file_or_symlink(self._local_changes[path])}
        if counts := files and self._counts_if_over_limit(files):
            if options.direction is Direction.PUSH:
                context.report(Noted("", _REFILLING_MESSAGE.format_map(counts)))
                stale = {}
            elif self._may_delete_local and not self._is_confirmed_by_user(files):
                release = command_lines.folder_command("release", context.root.path)
                message = _TOO_MANY_MESSAGE.format(**counts, release=release)
                if not options.dry_run:
                    self._journal.folder_hold = Release.WAITING
                    raise MassDeletionError(message, files)
                context.report_problem("", ProblemReason.HELD, message)
                self._journal.folder_hold = Release.RELEASED  # shows what a release would delete
        synced = [(path, _synced_state(self._local_changes.pop(path))) for path in sorted(stale)]
        deletions = dict.fromkeys(stale, b"")
        with context.ledger.transaction(durable=bool(stale)):
            context.ledger.record_synced(synced)
            context.ledger.add_pending(deletions)
            self._journal.stale_copies.update(stale)
            self._journal.fresh_start = None
        self._rows |= deletions

    def _counts_if_over_limit(self, files: Collection[str]) -> dict[str, int] | None:
        """Return the numbers for a message if the server looks emptied. Moves do not count."""
        remote_states = {
            path: state for path, row in self._rows.items() if (state := remote.decode(row))
        }
        arriving = {
            state.content
            for path, state in remote_states.items()
            if path not in self._local_changes
        }
        synced = self._context.ledger.count_files()
        new = {
            path
            for path, change in self._local_changes.items()
            if not change.synced and _is_file_or_symlink(change)
        }
        # If the two sides have no file in common, the folder itself may be what has moved.
        is_on_server = bool(synced or new & remote_states.keys())
        moved = self.moved if is_on_server and self._may_delete_local else set()
        count = sum(
            _synced_state(self._local_changes[path]).content not in arriving
            for path in files
            if path not in moved
        )
        has_shared = is_on_server or count < len(files)
        limit = self._options.max_delete
        # The limit of a folder that only uploads says nothing about deletions here.
        limit = Options().max_delete if limit.is_unlimited else limit
        if limit.allows(count, synced + len(new)) and (has_shared or not limit.is_percent):
            return None
        return {"count": count, "known": synced + len(new)}

    def _is_confirmed_by_user(self, files: set[str]) -> bool:
        """Whether the user has confirmed, by the limit, a prompt or ``sync release``."""
        options = self._options
        is_released = self._journal.folder_hold is Release.RELEASED
        return options.max_delete.is_unlimited or files <= options.confirmed_paths or is_released

    def _withhold_converted(self, deleted: dict[str, DeletedPath]) -> None:
        """Withhold what is left of folders that became private, and drop it from ``deleted``."""
        roots = {path: item.private_root for path, item in deleted.items() if item.private_root}
        directories = {self._context.scope.relative(root) or "" for root in roots.values()}
        unsent.withhold_work(self._context, self._local_changes, directories)
        for path in roots:
            del deleted[path]

    def _outside_private_folders(self, paths: list[str]) -> list[str]:
        """Return the paths whose upload no private folder on the server blocks."""
        private = remote_private_folders(self._context.ledger, local.ancestor_folders(paths))
        return [path for path in paths if private.isdisjoint(local.ancestors_and_root(path))]

    def _report_purged(self, paths: list[str]) -> None:
        files = [path for path in paths if _is_file_or_symlink(self._local_changes.get(path))]
        for text, flags, some in (
            (_PURGED_MESSAGE, (), [path for path in files if not self._rows.get(path)]),
            (_PURGED_CONFLICT_MESSAGE, ("--old-versions",), list(filter(self._rows.get, files))),
        ):
            if some:
                command = "aeorsync", "purge", self._context.scope.absolute(some[0]), *flags
                self._context.report(_make_notice(text, some, command))


def require_history(reply: TrashReply) -> None:
    """Raise `UnavailableError` if a reply may omit deletions that the server's cluster knows."""
    if reply.is_joining:
        raise UnavailableError(_JOINING_MESSAGE)


def repeat_if_refused(context: PassContext, fresh_start: int) -> None:
    """Resume the fresh start that a pass has ended, if the key had no access at all. Blocking.

    The server does not tell such a key which files were deleted.
    """
    is_refused = any(one.why is ProblemReason.REFUSED for one in context.stats.problems.values())
    if is_refused and context.ledger.is_empty():
        context.ledger.journal.fresh_start = fresh_start


def report_removed(context: PassContext) -> None:
    """Report the stale copies that this pass deleted, and remove their records. Blocking."""
    ledger = context.ledger
    stale = ledger.journal.stale_copies.all()
    ended = {path: kept for path, kept in stale.items() if ledger.pending_at(path) != b""}
    ledger.journal.stale_copies.remove(ended)
    removed = [
        path
        for path in sorted(ended.keys() & context.stats.synced_paths)
        if ended[path] != _NO_VERSION and ledger.synced_state(path) is None
    ]
    if removed:
        at, version = ended[removed[0]]
        context.report(
            _make_notice(
                _REMOVED_MESSAGE, removed, ("aeorsync", "restore", at, "--version", version)
            )
        )


def _make_notice(text: str, paths: list[str], command: Iterable[str]) -> Noted:
    """Return one notice about several files, with a command for the first."""
    more = len(paths) - 1
    what = f"this and {more} more file{'s' * (more > 1)} were" if more else "it was"
    words = {
        "what": what,
        "which": "this one" if more else "it",
        "command": command_lines.join(command),
    }
    return Noted(paths[0], text.format_map(words))


def _is_file_or_symlink(change: LocalChange | None) -> bool:
    """Whether a file or symlink is there."""
    return (
        change is not None and change.fingerprint is not None and not is_folder(change.fingerprint)
    )


def _synced_state(change: LocalChange) -> SyncedState:
    if change.content is not None:
        return unversioned_state(change, change.content)
    return SyncedState(
        change.fingerprint or FOLDER_FINGERPRINT, change.mtime_ns, change.target.encode()
    )
