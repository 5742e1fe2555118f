"""Moves the displaced items of a folder (`displaced`) after the server.

    the server says that the item        result
    -----------------------------        ------
    is the synced path, and has moved    the folder syncs with the new path from now on
    is deselected, and has moved         the deselection moves, with what is left on the disk
    is a directory that has moved        it is renamed on the disk, with all unsent work in it
    is a file that has moved             the same if it is edited or in use; else the plan moves it
    is newer than all that it has        it keeps its identity, which the next commit restates
    is gone, or cannot be renamed here   the plan compares the paths, as if it had been deleted

If both sides have renamed an item, the server's name wins. If a new local entry has the name of a
moved directory, it gets a number, so that the two are not mixed. So does a directory that the user
has renamed to the name of a new one on the server. Some renames wait (`waiting`).

These races lose no content, and are left to the user:

- The two directories are merged instead of numbered in a mount, and in a folder that is private,
  only uploads or does not sync deletions. They are also merged if a program has one of the files
  open, if an ignore rule matches the numbered name, or if a watching client learns of both changes
  at once.
- Unsent work stays at the old path if another synced directory still has the new name on this
  disk, as can happen after a restore.
- If the user swaps two directories, while someone else moves one into the other and then renames a
  directory above both, the moved one can end up twice.
- A node that does not know that it is lagging may show a renamed empty directory under its old
  name.
"""

from collections.abc import Collection
from typing import Final

from aeorsync.core.dicts import without_none
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import ParentDirectoryCache
from aeorsync.device.folder.disk.names import fold_name
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Moved, Noted, Side
from aeorsync.device.folder.model.local import LocalChanges, LocalMoves
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.waits import Wait, subtree_test
from aeorsync.device.folder.moves import detection, exposure, on_disk, selection, stranded, waiting
from aeorsync.device.folder.moves.displaced import DisplacedItems
from aeorsync.device.folder.moves.on_disk import Rename
from aeorsync.device.folder.moves.records import PathMap, move_records
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.plan import unsent
from aeorsync.device.folder.plan.open_files import has_file_in_use, is_in_use
from aeorsync.device.folder.plan.withheld import withheld_predicate
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.runtime import blocking

_SET_ASIDE_MESSAGE: Final = "the server has another directory of this name; yours is now {}"


class Follower:
    """Renames items on the disk, and moves their records.

    Attributes:
        waits: The moves that `follow` has postponed.
    """

    def __init__(
        self,
        pair: SyncPair,
        context: PassContext,
        items: DisplacedItems,
        rules: Ignore,
        changes: LocalChanges,
    ) -> None:
        """Prepare for the ignore rules and the local changes that a pass has collected."""
        self._pair, self._context, self._ledger = pair, context, pair.ledger
        self._rules, self._changes = rules, changes
        self._items = items
        self._set_aside = set[str]()
        self._withheld = set[str]()
        self._left_behind = set[str]()
        self.waits: list[Wait] = []
        options = pair.options
        self._may_move = not options.dry_run and options.restore is None
        applies_renames = options.direction is not Direction.PUSH and options.delete_local
        # In a mount, programs may hold the names of the backing folder.
        self._may_rename = applies_renames and pair.mount is None

    async def follow(self, moved: LocalMoves, sent: set[str], taken: set[str]) -> set[str]:
        """Give the moved items the server's names, and return their old and new paths.

        ``moved`` are the directories that the user has moved, and ``sent`` are those of them that
        this pass has moved on the server. ``taken`` are those of their new paths at which the
        server has other directories.
        """
        renames = await blocking.run(self._plan_renames, moved) if self._may_move else []
        renames = await self._postpone(renames, moved)
        if self._may_rename and self._may_move:
            vacated = _find_vacated(renames, moved)
            aside = await blocking.run(self._plan_making_room, renames, moved, vacated, taken)
            old = [rename for rename in aside if rename.synced_path not in vacated]
            await stranded.report_set_aside(self._pair, self._context, self._items, old)
            renames += await blocking.run(self._rename_on_disk, renames, aside, vacated)
        renames = _completed(renames)
        moves = {rename.synced_path: rename.target for rename in renames}
        deselected = await blocking.run(self._prepare_deselections, PathMap(moves))
        moves |= deselected
        if self._items.former_scope is not None:
            moves[""] = ""
        if not moves:
            await blocking.run(self._finish_withholding)
            return self._set_aside
        overwritten = _find_overwritten(moves, moved)
        await stranded.report_set_aside(self._pair, self._context, self._items, overwritten)
        paths = PathMap(moves)
        # No scan tells whether a deselected directory has unsent work.
        unscanned = {new: path for path in self._items.deselected if (new := paths.get(path))}
        self._left_behind |= await exposure.find_exposed(
            self._context, unscanned, self._items.former_scope
        )
        identities = {
            path: location.created
            for path, location in self._items.locations.items()
            if location.created is not None and self._items.targets.get(path) == paths.get(path)
        }
        await blocking.run(self._items.remember_moves)
        await blocking.run(self._items.remember_carried, paths)
        files = await move_records(
            self._context, paths, identities, self._items.former_scope, self._finish_withholding
        )
        self._count(files, PathMap({path: path for path in sent}))
        for source, target in moves.items():
            if source != target and source not in deselected:
                self._context.report(
                    Moved(source, target, Side.REMOTE if source in sent else Side.LOCAL)
                )
        return {""} if deselected else {*moves, *moves.values(), *self._set_aside}

    async def _postpone(self, renames: list[Rename], moved: LocalMoves) -> list[Rename]:
        """Find the moves that wait, forget the items that they concern, and return the others."""
        applicable = renames if self._may_rename else []
        waits = await waiting.find_waits(
            self._pair, self._context, applicable, self._changes, self._items.former_scope
        )
        if not waits:
            return renames
        files = detection.find_moved_files(self._context, self._changes, self._changes)
        by_user = [*moved.items(), *await blocking.run(lambda: list(files))]
        moves = [(path, target or path) for path, target in by_user]
        moves += (
            (path, self._items.targets.get(path, path)) for path in self._items.identities if path
        )
        self.waits = waiting.add_dependent_moves(self._context.scope, waits, renames, moves)
        is_waiting = subtree_test(self.waits)
        self._items.leave_out(is_waiting)
        return [rename for rename in renames if not is_waiting(rename.synced_path)]

    def _prepare_deselections(self, renamed: PathMap) -> dict[str, str]:
        """Return the deselections that move. None may come to cover unsent work."""
        staying = [path for path in self._changes if renamed.get(path) is None]
        changed = local.ancestor_folders(staying) if self._items.deselected else set()
        targets = {}
        for path, target in self._items.deselected_targets.items():
            has_moved_here = renamed.get(path) is not None
            if has_moved_here or target not in changed or not self._context.root.exists(target):
                targets[path] = target
                self._ledger.journal.deselected.update({path: self._items.deselected[path]})
                if not has_moved_here and path not in renamed.moves.values():
                    self._left_behind.add(path)
        return targets

    def _finish_withholding(self) -> None:
        """Withhold what the moves have exposed, now that the records have the new paths."""
        context = self._context
        unsent.withhold_deselected(context, self._left_behind)
        withheld_paths.add_missing(context.ledger, self._withheld)
        unsent.release_unexposed(context, PathFilter(context.root, self._rules), self._withheld)

    def _count(self, files: Collection[str], sent: PathMap) -> None:
        """Count moved files as the plan does: each is written and deleted, without a transfer."""
        stats, remote = self._context.stats, sum(sent.get(path) is not None for path in files)
        stats.moved += len(files)
        stats.uploaded += remote
        stats.deleted_remote += remote
        stats.downloaded += len(files) - remote
        stats.deleted_local += len(files) - remote

    def _rename_on_disk(
        self, renames: list[Rename], aside: list[Rename], vacated: set[str]
    ) -> list[Rename]:
        """Rename what can be renamed. Return the entries set ``aside`` that have records."""
        self._withhold_ignored([*renames, *aside])
        on_disk.rename_all(self._context, [*renames, *aside])
        with_records = self._items.synced_states.keys() - vacated
        synced = []
        for rename in aside:
            if rename.synced_path in with_records:
                synced.append(rename)
            elif rename.disk_path == rename.target:
                self._set_aside.add(rename.target)
                text = local.printable(_SET_ASIDE_MESSAGE.format(rename.target))
                self._context.report(Noted(rename.synced_path, text))
        return synced

    def _plan_making_room(
        self, renames: list[Rename], moved: LocalMoves, vacated: set[str], taken: set[str]
    ) -> list[Rename]:
        """Return other names for the entries that have the new names of directories."""
        rows = self._items.synced_states
        to_do = [rename for rename in renames if rename.disk_path != rename.target]
        arrived = PathMap({r.synced_path: r.target for r in renames if r.disk_path == r.target})
        selected = PathFilter(self._context.root, self._rules)
        needed = {
            target
            for path, target in self._items.deselected_targets.items()
            if arrived.get(path) != target and selected.includes(target, is_folder=True)
        }
        obsolete = self._find_obsolete(to_do, moved) | (needed & rows.keys())
        needed.update(r.target for r in to_do if is_folder(rows.get(r.synced_path)))
        aside = on_disk.plan_making_room(
            self._context, to_do, sorted(needed | taken), obsolete | vacated
        )
        return [r for r in aside if r.disk_path in needed or self._may_number(r)]

    def _may_number(self, rename: Rename) -> bool:
        """Whether a directory that the user has renamed may get a number. If not, it is merged."""
        path = rename.disk_path
        if subtree_test(self.waits)(path):
            return False
        if withheld_predicate(self._ledger)(path, True):  # noqa: FBT003
            return False  # its files would be uploaded under the other name
        if not PathFilter(self._context.root, self._rules).includes(rename.target, is_folder=True):
            return False  # a move to an ignored name counts as a deletion
        # The next save of a file in use would go to the namesake, which may have other readers.
        return not has_file_in_use(self._context, path)

    def _withhold_ignored(self, renames: list[Rename]) -> None:
        """Withhold the new paths of ignored entries, whose rules may name only the old ones."""
        deselected = self._items.deselected_targets
        new_paths = PathMap({r.disk_path: r.target for r in renames})
        to_do = [r for r in renames if r.disk_path != r.target and r.synced_path not in deselected]
        exposed = set(map(new_paths.apply, self._find_ignored(to_do)))
        exposed.difference_update(deselected.values())
        self._withheld = withheld_paths.add_missing(self._ledger, exposed)

    def _find_obsolete(self, renames: list[Rename], moved: LocalMoves) -> set[str]:
        """Return the deleted, unchanged directories whose names are needed to avoid a copy."""
        changed = {*moved, *self._changes, *local.ancestor_folders(self._changes)}
        wanted = {rename.target for rename in renames if rename.synced_path in moved}
        return {
            path
            for path in (wanted & self._items.locations.keys()) - changed
            if self._items.locations[path].state == "gone"
            and is_folder(self._items.synced_states.get(path))
        }

    def _plan_renames(self, moved: LocalMoves) -> list[Rename]:
        journal = self._ledger.journal
        deselected = self._items.deselected_targets
        excluded = [*journal.exclusions.all(), *(journal.deselected.all().keys() - deselected)]
        selected = PathFilter(self._context.root, self._rules.with_exclusions(excluded))
        # These depend on the location, or wait for a decision that names the path.
        fixed = {*journal.exclusions.all(), *journal.placeholders.all(), *journal.held.all()}
        fixed |= local.ancestor_folders(fixed)
        conflicted = self._ledger.conflicted_paths()
        renamed_files = dict(
            detection.find_moved_files(self._context, self._changes, self._items.targets)
        )
        renames: list[Rename] = []
        carried = self._items.carried
        unsent_renames = self._find_unsent_renames(moved, carried)
        for rename in self._undo_cycles(moved, unsent_renames - self._items.identities.keys()):
            renames.append(rename)
            unsent_renames.remove(rename.synced_path)
        taken = set(self._items.targets.values())
        for path, target in self._items.targets.items():
            row = self._items.synced_states.get(path)
            if row is None or path in carried or path in conflicted:
                continue
            if is_folder(row):
                disk_path = moved.get(path, path)
            elif path in renamed_files:
                disk_path = renamed_files[path]
            else:
                is_in_chain = target in self._items.targets or path in taken
                disk_path = self._find_file(path, moved, is_in_chain=is_in_chain)
            is_blocked = disk_path != target and (
                path in fixed
                or not unsent_renames.isdisjoint(local.ancestor_folders([target]))
                or self._is_respelled(path, target)
            )
            if (
                disk_path
                and not is_blocked
                and selected.includes(target, is_folder=is_folder(row))
            ):
                renames.append(Rename(path, disk_path, target))
        for path, disk_path in selection.find_leftovers(self._context, deselected).items():
            if path not in carried:
                renames.append(Rename(path, disk_path, deselected[path]))
        return renames + self._find_staying(renames)

    def _find_unsent_renames(self, moved: LocalMoves, carried: set[str]) -> set[str]:
        """Return the server's paths of the directories whose local renames are not yet sent."""
        by_user = PathMap(without_none(moved))
        unsent_renames = moved.keys() - self._items.identities.keys()
        unsent_renames |= {
            self._items.targets[path]
            for path in carried & moved.keys()
            if not by_user.carries(path, moved[path])
        }
        return unsent_renames

    def _undo_cycles(self, moved: LocalMoves, unsent_renames: set[str]) -> list[Rename]:
        """Take back the user's moves into directories that the server has moved into them."""
        undone = {}
        for path, target in self._items.targets.items():
            container = moved.get(path, path)
            for source in unsent_renames.intersection(local.ancestor_folders([target])):
                disk_path = moved.get(source)
                if container and disk_path and local.is_inside(local.parent(disk_path), container):
                    undone[source] = Rename(source, disk_path, source)
        return list(undone.values())

    def _find_file(self, path: str, moved: LocalMoves, *, is_in_chain: bool) -> str | None:
        """Return where a synced file is on the disk, unless the plan can simply move it.

        A file ``is_in_chain`` if it takes the name of another moved file, or gives it its own.
        """
        parent = next((up for up in local.path_and_ancestors(path) if up in moved), None)
        if parent is not None:
            if (new_parent := moved[parent]) is None:
                return None
            path = new_parent + path[len(parent) :]
        change = self._changes.get(path)
        if change is not None:
            return path if change.fingerprint and not is_folder(change.fingerprint) else None
        # A share has moved with its file. The plan would keep the old path, which is hidden now.
        if path in self._items.hidden:
            return path
        journal = self._ledger.journal
        if is_in_chain or path in journal.open_versions or path in journal.moves_in_use:
            return path
        with ParentDirectoryCache(self._context.root) as parents:
            return path if is_in_use(parents, path, self._context.began_ns) else None

    def _is_respelled(self, path: str, target: str) -> bool:
        """Whether the disk takes both names for one; see `download.respelling`."""
        return self._context.root.may_conflate_names and fold_name(path) == fold_name(target)

    def _find_staying(self, renames: list[Rename]) -> list[Rename]:
        """Return the entries that the server has left at their paths in moved directories.

        Whoever moved the directory could not see them, or had not seen their latest versions.
        """
        on_disk_paths, staying = (
            PathMap({r.synced_path: r.disk_path for r in renames}),
            list[Rename](),
        )
        directories = [
            p
            for p, row in self._items.synced_states.items()
            if is_folder(row) and on_disk_paths.get(p)
        ]
        for directory in directories if self._items.former_scope is None else ():
            names = (local.join(directory, name) for name in self._ledger.entry_names(directory))
            known = self._ledger.items.at(
                path for path in names if path not in self._items.identities
            )
            staying += (
                Rename(path, on_disk_paths.apply(path), path)
                for path, both in known.items()
                if both.created is not None
            )
        return staying

    def _find_ignored(self, renames: list[Rename]) -> list[str]:
        options = self._pair.options
        if not (
            options.include
            or options.exclude
            or self._ledger.journal.accepted_rules
            or self._rules.files
        ):
            return []
        selected = PathFilter(self._context.root, self._rules)
        sources = {rename.disk_path for rename in renames}
        outermost = (p for p in sources if sources.isdisjoint(local.ancestor_folders([p])))
        return [
            path for top in outermost for path in unsent.find_ignored(self._context, selected, top)
        ]


def _find_vacated(renames: list[Rename], moved: LocalMoves) -> set[str]:
    """Return the paths that directories have left on both sides. An entry at one of them is new.

    A path does not count if the user has moved another synced directory to it, since that rename
    can still be sent (`stranded.send_crossed_rename`).
    """
    left_on_server = {r.synced_path for r in renames if r.synced_path != r.target}
    return {path for path in left_on_server if moved.get(path)} - set(moved.values())


def _find_overwritten(moves: dict[str, str], moved: LocalMoves) -> list[Rename]:
    """Return the user's renames of directories whose records other items are about to replace.

    Such a directory could not follow the server. Without its records, it is uploaded as a new one.
    """
    paths = PathMap(moves)
    return [
        Rename(path, new_path, new_path)
        for path in moves.values()
        if (new_path := moved.get(path)) and paths.get(path) is None
    ]


def _completed(renames: list[Rename]) -> list[Rename]:
    """Return the entries that have their new names, or have stayed in a directory that has."""
    done = [rename for rename in renames if rename.disk_path == rename.target]
    paths = PathMap({r.synced_path: r.target for r in done if r.synced_path != r.target})
    return [rename for rename in done if paths.get(rename.synced_path) is not None]
