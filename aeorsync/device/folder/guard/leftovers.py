"""Withholds local files that may have been deleted on the server while this client had no record.

A new file is normally uploaded. But after a *fresh start* (a new ledger, different patterns or
different deletion options) a file may be new only to the ledger. Such a *leftover* cannot be told
from a file that the user has put back, so it is neither deleted nor uploaded until the user
decides. The first full pass asks the server about the paths that exist only locally:

    the server                                              the local file
    ----------                                              --------------
    is still in its first sync with its cluster             waits, and so does the whole pass
    has converted its folder to a private one               is withheld (`plan.unsent`)
    has deleted the path before the file was written,       is uploaded
      and has never had that content there
    has deleted, renamed or purged the path otherwise       is a leftover
    has another file there, and has purged old versions     is a leftover
    lags behind another node                                is a leftover of an earlier copy
    forgets deletions after a time, and both the file       is a leftover of an earlier copy
      and the server's folder are older
    has anything else                                       is uploaded

A folder is an *earlier copy* if no pass has covered it, and one of its files has a current or
deleted path on the server. A directory is a leftover if it was deleted or has leftovers, unless
something in it is uploaded.

A file is not a leftover if the ledger shows that the user put it there: both sides had deleted the
path, or the file was written after the last full pass. Nor is a file that is withheld already.

A leftover may be an unsent edit, or the last copy of a file. It is recorded as *restorable* only
if the server has a readable version with the same content (`plan.leftover_answers`).

A crash repeats the search, since the transaction that withholds the leftovers also ends the fresh
start. A pass whose key has no access to the folder begins it again.
"""

from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import Final

from msgspec.structs import replace

from aeorsync.core.equivalent_paths import unicode_spellings
from aeorsync.core.reconcile import Direction
from aeorsync.core.times import NS_PER_MS
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks.exclusions import remote_private_folders
from aeorsync.device.folder.local_checks.state_reset import read_contents
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.local import Fingerprint, LocalChange, LocalChanges
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import PendingChanges, is_folder
from aeorsync.device.folder.plan import unsent, withheld
from aeorsync.device.folder.scan import program_files
from aeorsync.errors import UnavailableError
from aeorsync.runtime import blocking, command_lines
from aeorsync.wire.trash import DeletedPath, TrashReply, TrashRequest

_JOINING_MESSAGE: Final = (
    "this server is still in its first sync with its cluster, and cannot tell whether files in "
    "this folder were deleted or renamed; they were not uploaded. Wait, or sync with another "
    "node. If the other nodes are lost for good, remove them: aeorsync cluster remove NODE"
)
_PURGED_MESSAGE: Final = (
    "{what} purged on the server, or old versions were, and this folder uploads its copy again. To"
    " remove {which} for good, also from this folder: {command}"
)


class LeftoverFinder:
    """The search for leftovers in one pass."""

    def __init__(
        self,
        context: PassContext,
        options: Options,
        local_changes: LocalChanges,
        pending: PendingChanges,
    ) -> None:
        """Prepare the search among the local and the pending remote changes."""
        self._context = context
        self._journal = context.ledger.journal
        self._options = options
        self._local_changes = dict(local_changes)
        self._rows = dict(pending)

    async def find(self, *, is_full: bool) -> tuple[dict[str, LocalChange], PendingChanges]:
        """Withhold the leftovers. Return the local and the pending changes to plan.

        Raises:
            UnavailableError: The server cannot tell yet what was deleted.
        """
        if not (self._local_changes or self._rows or is_full):
            return {}, []
        is_fresh, new = await blocking.run(self._select_candidates, is_full=is_full)
        # An edit of a deleted file is uploaded, but the file may have been purged.
        edited = [
            path
            for path, change in self._local_changes.items()
            if self._rows.get(path) == b"" and change.synced and _is_file_or_symlink(change)
        ]
        conflicting = self._conflicting_new_files() if is_fresh else []
        reply, deleted = await self._look_up_deleted([*new, *edited, *conflicting])
        leftovers = set[str]()
        if is_fresh:
            require_history(reply)
            # The server lists a path that it has only if it has purged versions of it.
            new += (path for path in conflicting if path in deleted)
            leftovers = await blocking.run(self._select_leftovers, new, reply, deleted)
            restorable = await self._find_restorable(leftovers, deleted)
            await blocking.run(self._withhold_leftovers, leftovers, restorable)
        purged = sorted(path for path in deleted.keys() - leftovers if deleted[path].is_purged)
        if purged and self._options.direction is not Direction.PULL:
            self._report_purged(await blocking.run(self._outside_private_folders, purged))
        return self._local_changes, sorted(self._rows.items())

    def _select_candidates(self, *, is_full: bool) -> tuple[bool, list[str]]:
        """Return whether this is a fresh start, and the paths that may be leftovers."""
        journal = self._journal
        if not is_full:
            self._postpone_git_bookkeeping()
            return False, []
        since_ms = journal.fresh_start
        # A restore uploads what is here first, and then decides about it.
        if since_ms is None or self._options.restore is not None:
            return False, []
        is_withheld = withheld.withheld_predicate(self._context.ledger)
        has_tombstones = bool(journal.tombstones)
        suspects = withheld_paths.find_suspects(self._context.ledger)

        def is_candidate(path: str, change: LocalChange) -> bool:
            fingerprint = change.fingerprint
            if fingerprint is None or change.synced or change.copy or self._rows.get(path):
                return False
            if path in suspects:
                return not is_withheld(path, is_folder(fingerprint))
            if since_ms and fingerprint.ctime_ns // NS_PER_MS > since_ms:
                return False
            if has_tombstones and journal.tombstones.get(path + "/" * is_folder(fingerprint)):
                return False
            return not is_withheld(path, is_folder(fingerprint))

        return True, [path for path, one in self._local_changes.items() if is_candidate(path, one)]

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
        self, paths: Collection[str]
    ) -> tuple[TrashReply, dict[str, DeletedPath]]:
        """Return the server's response, and its items by local path."""
        if not paths:
            return TrashReply([]), {}
        requested = {self._context.scope.absolute(path): path for path in paths}
        if not self._context.root.preserves_names:
            requested = self._other_spellings(paths) | requested
        reply = await self._context.server.deleted_versions(TrashRequest(list(requested)))
        items = [one for one in reply.items if one.path in requested]
        # Among the spellings of a path, the one with the most retained versions counts.
        items.sort(key=lambda one: len(one.versions))
        return reply, {requested[one.path]: one for one in items}

    def _other_spellings(self, paths: Iterable[str]) -> dict[str, str]:
        """Return the new paths by the Unicode forms in which the server may have had them."""
        return {
            self._context.scope.absolute(spelling[1:]): path
            for path in paths
            if not (path.isascii() or self._local_changes[path].synced)
            for spelling in unicode_spellings(f"/{path}")
        }

    async def _find_restorable(
        self, leftovers: AbstractSet[str], deleted: Mapping[str, DeletedPath]
    ) -> set[str]:
        """Return the leftovers that can be deleted without a loss."""
        changes = {path: self._local_changes[path] for path in leftovers}
        files = {path: change for path, change in changes.items() if _is_file_or_symlink(change)}
        items = {path: deleted[path] for path in files if path in deleted}
        versions = await blocking.run(self._find_equal_versions, items)
        wanted = {items[path].kept_at: version for path, version in versions.items()}
        restorable = set(filter(program_files.is_git_bookkeeping, files))
        if wanted:
            reply = await self._context.server.deleted_versions(TrashRequest(versions=wanted))
            proven = {(kept_at, wanted.get(kept_at)) for kept_at in reply.restorable}
            restorable.update(x for x in versions if (items[x].kept_at, versions[x]) in proven)
        # Deleting only a part of a git repository would break it.
        repositories = {
            directory
            for path in files.keys() - restorable
            for directory in local.ancestors_and_root(path)
            if all(local.join(directory, name) in leftovers for name in ("HEAD", "objects"))
        }
        return {x for x in restorable if repositories.isdisjoint(local.ancestors_and_root(x))}

    # Deciding; all of it is blocking

    def _find_equal_versions(self, deleted: Mapping[str, DeletedPath]) -> dict[str, str]:
        """Return the IDs of the retained versions that equal the local files and symlinks."""
        self._read_files(deleted)
        return {
            path: version
            for path, item in deleted.items()
            if (version := _find_equal_version(self._local_changes[path], item))
        }

    def _read_files(self, deleted: Mapping[str, DeletedPath]) -> None:
        """Add the contents to the changes of those files that have versions to compare with."""
        files = {
            path: self._local_changes[path]
            for path, item in deleted.items()
            if item.versions and remote.is_file(self._local_changes[path].fingerprint)
        }
        for path, content in read_contents(self._context, files).items():
            self._local_changes[path] = replace(files[path], content=content, is_unread=False)

    def _select_leftovers(
        self, new: list[str], reply: TrashReply, deleted: dict[str, DeletedPath]
    ) -> set[str]:
        """Return the leftovers among the ``new`` paths."""
        ledger = self._context.ledger
        if self._withhold_converted(deleted):
            is_withheld = withheld.withheld_predicate(ledger)
            new = [path for path in new if not is_withheld(path, False)]  # noqa: FBT003
        suspects = withheld_paths.find_suspects(ledger).intersection(new)
        suspects |= self._find_deleted({path: deleted[path] for path in new if path in deleted})
        is_earlier_copy = bool(new) and self._is_earlier_copy(deleted)
        if is_earlier_copy and may_lack_deletions(ledger, reply):
            suspects.update(path for path in new if self._may_be_forgotten(path, reply))
        added, spared = self._keep_repositories_whole(suspects)
        candidates = set(new) - spared
        return self._add_directories((suspects | added) & candidates, candidates)

    def _withhold_leftovers(self, leftovers: AbstractSet[str], restorable: set[str]) -> None:
        """Withhold the leftovers, and end the fresh start."""
        ledger = self._context.ledger
        fingerprints = {
            path: fingerprint
            for path in leftovers
            if (fingerprint := self._local_changes[path].fingerprint)
        }
        with ledger.transaction(durable=bool(leftovers)):
            fingerprints |= self._drop_conflicts(leftovers)
            withheld_paths.add_leftovers(ledger, fingerprints, restorable)
            self._journal.fresh_start = None

    def _drop_conflicts(self, leftovers: AbstractSet[str]) -> dict[str, Fingerprint]:
        """Forget the conflicts of leftovers, which the server no longer has. Return the copies."""
        ledger, copies = self._context.ledger, {}
        for path, copy in ledger.conflict_copies().items():
            if copy.path in leftovers and not self._rows.get(copy.path):
                ledger.drop_copy(path)
                self._journal.conflicts.remove([copy.path])
                self._local_changes.pop(path, None)
                if fingerprint := self._context.root.fingerprint(path):
                    copies[path] = fingerprint
        return copies

    def _withhold_converted(self, deleted: dict[str, DeletedPath]) -> set[str]:
        """Withhold files in folders that became private, and remove them from ``deleted``.

        Return the outermost withheld paths.
        """
        roots = {path: item.private_root for path, item in deleted.items() if item.private_root}
        directories = {self._context.scope.relative(root) or "" for root in roots.values()}
        for path in roots:
            del deleted[path]
        return unsent.withhold_work(self._context, self._local_changes, directories)

    def _find_deleted(self, deleted: Mapping[str, DeletedPath]) -> set[str]:
        """Return the entries at deleted paths, except new files that only reuse a name."""
        later = {}
        for path, item in deleted.items():
            change = self._local_changes[path]
            if item.deleted_at is None or self._rows.get(path):
                continue
            if change.mtime_ns // NS_PER_MS > item.deleted_at:
                later[path] = item
        # Copying can give an old file a new date, so the content has to be new too.
        self._read_files(later)
        return deleted.keys() - {
            path
            for path, item in later.items()
            if _is_new_content(self._local_changes[path], item)
        }

    def _is_earlier_copy(self, deleted: Collection[str]) -> bool:
        """Whether one of the folder's files has a current or deleted path on the server."""
        return bool(self._context.ledger.count_files()) or any(
            path in deleted or self._rows.get(path)
            for path, change in self._local_changes.items()
            if _is_file_or_symlink(change)
        )

    def _may_be_forgotten(self, path: str, reply: TrashReply) -> bool:
        """Whether a file may have been deleted, if the server does not know all deletions."""
        change = self._local_changes[path]
        is_old = change.mtime_ns // NS_PER_MS < reply.forgotten_before
        return _is_file_or_symlink(change) and (is_old or reply.is_lagging)

    def _keep_repositories_whole(self, suspects: set[str]) -> tuple[set[str], set[str]]:
        """Return the paths to add and to spare, so that no answer leaves a git repository broken.

        A repository is either withheld as a whole, including its bookkeeping files, or its objects
        and directories are uploaded. Commits that exist only locally may need them.
        """
        exists = self._context.root.exists
        inside: dict[str, set[str]] = {
            directory: set()
            for directory in ("", *local.ancestor_folders(suspects))
            if suspects and all(exists(local.join(directory, x)) for x in ("HEAD", "objects"))
        }
        if not inside:
            return set(), set()
        for path, change in self._local_changes.items():
            if change.fingerprint is not None:
                for directory in inside.keys() & local.ancestors_and_root(path):
                    inside[directory].add(path)
        added, spared = set[str](), set[str]()
        for directory, paths in inside.items():
            files = {path for path in paths if _is_file_or_symlink(self._local_changes[path])}
            others = files - suspects
            if local.join(directory, "HEAD") not in suspects:
                objects = local.join(directory, "objects")
                spared |= paths - files
                spared.update(path for path in files if local.is_inside(path, objects))
            elif all(map(program_files.is_git_bookkeeping, others)):
                added |= others
            else:
                spared |= paths
        return added, spared

    def _add_directories(self, suspects: AbstractSet[str], new: Iterable[str]) -> set[str]:
        """Return the suspected files, and the new directories that hold nothing else."""
        if not suspects:
            return set()
        directories = {path for path in new if is_folder(self._local_changes[path].fingerprint)}
        needed = local.ancestor_folders(
            path
            for path, change in self._local_changes.items()
            if change.fingerprint and path not in suspects and path not in directories
        )
        unused = directories - needed
        tops = unused & (suspects | local.ancestor_folders(suspects))
        return {*(suspects - directories), *(x for x in unused if local.is_within(x, tops))}

    def _outside_private_folders(self, paths: list[str]) -> list[str]:
        """Return the paths whose upload no private folder on the server blocks."""
        private = remote_private_folders(self._context.ledger, local.ancestor_folders(paths))
        return [path for path in paths if private.isdisjoint(local.ancestors_and_root(path))]

    def _report_purged(self, paths: list[str]) -> None:
        files = [path for path in paths if _is_file_or_symlink(self._local_changes.get(path))]
        if not files:
            return
        more = len(files) - 1
        command = "aeorsync", "purge", self._context.scope.absolute(files[0])
        text = _PURGED_MESSAGE.format(
            what=f"this and {more} more file{'s' * (more > 1)} were" if more else "it was",
            which="this one" if more else "it",
            command=command_lines.join(command),
        )
        self._context.report(Noted(files[0], text))


def require_history(reply: TrashReply) -> None:
    """Raise `UnavailableError` if a reply may omit deletions that the server's cluster knows."""
    if reply.is_joining:
        raise UnavailableError(_JOINING_MESSAGE)


def may_lack_deletions(ledger: Ledger, reply: TrashReply) -> bool:
    """Whether neither the ledger nor the server knows all deletions in the folder. Blocking."""
    # None means that there is no fresh start. A time means that the ledger had synced the folder
    # until then. Only 0 means that it has no record to rely on.
    if ledger.journal.fresh_start != 0:
        return False
    return reply.is_lagging or ledger.items.folder_created_ms() < reply.forgotten_before


def repeat_if_refused(context: PassContext, fresh_start: int) -> None:
    """Resume the fresh start that a pass has ended, if the key had no access at all. Blocking.

    The server does not tell such a key which files were deleted.
    """
    is_refused = any(one.why is ProblemReason.REFUSED for one in context.stats.problems.values())
    if is_refused and context.ledger.is_empty():
        context.ledger.journal.fresh_start = fresh_start


def _is_new_content(change: LocalChange, item: DeletedPath) -> bool:
    """Whether a file or symlink certainly differs from the retained versions of its path."""
    if not change.target and change.content is None:
        return not item.versions
    return _find_equal_version(change, item) is None


def _find_equal_version(change: LocalChange, item: DeletedPath) -> str | None:
    """Return the ID of a retained version that equals a symlink, or a file that was read."""
    if change.target:
        return next((one.version for one in item.versions if one.target == change.target), None)
    if change.content is None:
        return None
    content_hash = change.content.hash.hex()
    return next((one.version for one in item.versions if one.content_hash == content_hash), None)


def _is_file_or_symlink(change: LocalChange | None) -> bool:
    """Whether a file or symlink is there."""
    return (
        change is not None and change.fingerprint is not None and not is_folder(change.fingerprint)
    )
