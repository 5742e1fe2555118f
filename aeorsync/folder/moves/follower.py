"""Locates the displaced items of a folder (`ledger.items`), and moves them after the server.

    the server says that the item        result
    -----------------------------        ------
    is the synced path, and has moved    the folder syncs with the new path from now on
    is deselected, and has moved         the deselection moves, with what is left on the disk
    is a directory that has moved        it is renamed on the disk, with all unsent work in it
    is a file that has moved             the same if it has unsent changes; else the plan moves it
    is newer than all that it has        it keeps its identity, which the next commit restates
    is gone, or cannot be renamed here   the plan compares the paths, as if it had been deleted

If both sides have renamed an item, the server's name wins. If a new local entry has the name of a
moved directory, it gets a number, so that the two are not mixed. Some renames wait (`waiting`).
"""

from collections.abc import Collection, Mapping
from contextlib import suppress

from msgspec.structs import replace

from aeorsync.core import paths as tree_paths
from aeorsync.core.reconcile import Direction
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.file_content import ParentDirectoryCache
from aeorsync.folder.disk.names import fold_name
from aeorsync.folder.ledger.items import Identities, RememberedMove
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Moved, Noted, Side
from aeorsync.folder.model.local import LocalChange, SyncedState
from aeorsync.folder.model.remote import RemoteScope, is_folder
from aeorsync.folder.model.waits import Wait, subtree_test
from aeorsync.folder.moves import detection, on_disk, selection, unsent, waiting
from aeorsync.folder.moves.carried import locate_carried_files
from aeorsync.folder.moves.on_disk import Rename
from aeorsync.folder.moves.records import PathMap, move_records
from aeorsync.folder.pair import SyncPair
from aeorsync.folder.plan.open_files import is_in_use
from aeorsync.folder.scan.ignore import Ignore, PathFilter
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemCopy, ItemLocation


class Follower:
    """Handles the items that are displaced at one moment.

    Attributes:
        waits: The moves that `follow` has postponed.
    """

    def __init__(
        self,
        pair: SyncPair,
        context: PassContext,
        rules: Ignore,
        changes: Mapping[str, LocalChange],
    ) -> None:
        """Prepare for the ignore rules and the local changes that a pass has collected."""
        self._pair, self._context, self._ledger = pair, context, pair.ledger
        self._rules, self._changes = rules, changes
        self._displaced: dict[str, tuple[int, int | None]] = {}
        self._rows: dict[str, SyncedState] = {}
        self._deselected: dict[str, str] = {}
        self._former_scope: RemoteScope | None = None
        self._locations: dict[str, ItemLocation] = {}
        # The paths in this folder at which the located items are now.
        self._targets: dict[str, str] = {}
        self._set_aside = set[str]()
        self._withheld = set[str]()
        self._left_behind = set[str]()
        self.waits: list[Wait] = []
        options = pair.options
        self._may_move = not options.dry_run and options.restore is None
        applies_renames = options.direction is not Direction.PUSH and options.delete_local
        # In a mount, programs may hold the names of the backing folder.
        self._may_rename = applies_renames and pair.mount is None

    async def locate(self) -> bool:
        """Ask the server where the displaced items are. Return whether there are any."""
        await blocking.run(self._read_displaced)
        directories = {p for p in self._displaced if not p or is_folder(self._rows.get(p))}
        await self._locate_paths(directories | (self._displaced.keys() & self._deselected.keys()))
        await self._locate_paths(await blocking.run(self._find_separate_files, directories))
        return bool(self._displaced or self._former_scope)

    def _read_displaced(self) -> None:
        journal = self._ledger.journal
        self._displaced = self._ledger.items.displaced()
        self._rows = self._ledger.synced_states(self._displaced)
        self._deselected = selection.deselected_paths(journal, self._pair.options.exclude)
        self._former_scope = (
            None if journal.moved_from is None else RemoteScope(journal.moved_from)
        )

    def _find_separate_files(self, directories: set[str]) -> set[str]:
        """Return the displaced files that only the server can locate."""
        carried = PathMap(self._targets)
        implied = {path: carried.apply(path) for path in self._rows.keys() - directories}
        known = self._ledger.items.at(implied.values())
        separate = {
            path: target
            for path, target in implied.items()
            if known.get(target, Identities()).reported != self._displaced[path][0]
        }
        located = locate_carried_files(self._context, self._changes, separate, self._locations)
        self._locations.update(located)
        self._targets.update({path: separate[path] for path in located})
        return separate.keys() - located.keys()

    async def _locate_paths(self, paths: set[str]) -> None:
        scope = self._context.scope
        # An item of a moved folder may have left its path before or after that move.
        for origin in filter(None, (scope, self._former_scope)) if paths else ():
            wanted = {origin.absolute(path): path for path in paths - self._targets.keys()}
            identities = {remote: self._displaced[path][0] for remote, path in wanted.items()}
            try:
                located = await self._context.server.locate(identities)
            except NotFoundError:  # an older node has responded
                located = {}
            for remote_path, path in wanted.items():
                location = self._locations[path] = located.get(remote_path, ItemLocation("gone"))
                if location.state == "live" and location.path is not None:
                    if tree_paths.parse(location.path) != location.path:
                        raise BadRequestError("the server reported an invalid path")
                    if path and (target := scope.relative(location.path)):
                        self._targets[path] = target

    @property
    def root_location(self) -> ItemLocation | None:
        """Where the synced path itself is now, if it is displaced."""
        return self._locations.get("")

    @property
    def _deselected_targets(self) -> dict[str, str]:
        """The new paths of the deselected directories that have moved."""
        targets = {path: self._targets.get(path, path) for path in self._deselected}
        return {path: target for path, target in targets.items() if target != path}

    # Renames

    @property
    def paths_to_scan(self) -> set[str]:
        """The paths whose local changes decide what happens to the located items."""
        if self._former_scope is not None or self._deselected_targets:
            return {""}
        shared = {path for path, at in self._locations.items() if at.is_successor_shared}
        return shared | {
            p for p, target in self._targets.items() if p != target and p in self._rows
        }

    def has_unscanned_renames(self, moved: Mapping[str, str | None]) -> bool:
        """Whether a directory that the server has moved has left its path here too."""
        return any(moved[path] is None for path in self._targets.keys() & moved.keys())

    async def follow(self, moved: Mapping[str, str | None], sent: set[str]) -> set[str]:
        """Give the moved items the server's names, and return their old and new paths.

        ``moved`` are the directories that the user has moved, and ``sent`` are those of them that
        this pass has moved on the server.
        """
        renames = await blocking.run(self._plan_renames, moved) if self._may_move else []
        renames = await self._postpone(renames, moved)
        renames = await blocking.run(self._rename_on_disk, renames, moved)
        moves = {rename.synced_path: rename.target for rename in renames}
        deselected = await blocking.run(self._prepare_deselections, PathMap(moves))
        moves |= deselected
        if self._former_scope is not None:
            moves[""] = ""
        if not moves:
            await blocking.run(self._finish_withholding)
            return self._set_aside
        paths = PathMap(moves)
        identities = {
            path: location.created
            for path, location in self._locations.items()
            if location.created is not None and self._targets.get(path) == paths.get(path)
        }
        await blocking.run(self._remember_moves)
        files = await move_records(
            self._context, paths, identities, self._former_scope, self._finish_withholding
        )
        self._count(files, PathMap({path: path for path in sent}))
        for source, target in moves.items():
            if source != target and source not in deselected:
                self._context.report(
                    Moved(source, target, Side.REMOTE if source in sent else Side.LOCAL)
                )
        return {""} if deselected else {*moves, *moves.values(), *self._set_aside}

    async def _postpone(
        self, renames: list[Rename], moved: Mapping[str, str | None]
    ) -> list[Rename]:
        """Find the moves that wait, forget the items that they concern, and return the others."""
        applicable = renames if self._may_rename else []
        waits = await waiting.find_waits(
            self._pair, self._context, applicable, self._changes, self._former_scope
        )
        if not waits:
            return renames
        files = detection.find_moved_files(self._context, self._changes, self._changes)
        by_user = [*moved.items(), *await blocking.run(lambda: list(files))]
        moves = [(path, target or path) for path, target in by_user]
        moves += ((path, self._targets.get(path, path)) for path in self._displaced if path)
        moves += ((rename.disk_path, rename.target) for rename in renames)
        paths = waiting.with_dependent_paths((p for wait in waits for p in wait.paths), moves)
        self.waits = [replace(waits[0], covers=paths), *waits[1:]]
        self._former_scope = None
        is_waiting = subtree_test(self.waits)
        for path in list(filter(is_waiting, self._displaced)):
            del self._displaced[path]
            self._targets.pop(path, None)
            self._locations.pop(path, None)
        return [rename for rename in renames if not is_waiting(rename.synced_path)]

    def _prepare_deselections(self, renamed: PathMap) -> dict[str, str]:
        """Return the deselections that move. None may come to cover unsent work."""
        staying = [path for path in self._changes if renamed.get(path) is None]
        changed = local.ancestor_folders(staying) if self._deselected else set()
        targets = {}
        for path, target in self._deselected_targets.items():
            has_moved_here = renamed.get(path) is not None
            if has_moved_here or target not in changed or not self._context.root.exists(target):
                targets[path] = target
                self._ledger.journal.deselected.update({path: self._deselected[path]})
                if not has_moved_here and path not in renamed.moves.values():
                    self._left_behind.add(path)
        return targets

    def _finish_withholding(self) -> None:
        """Withhold what the moves have exposed, now that the records have the new paths."""
        context = self._context
        unsent.withhold_directories(context, self._left_behind)
        unsent.withhold(context, self._withheld)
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
        self, renames: list[Rename], moved: Mapping[str, str | None]
    ) -> list[Rename]:
        """Rename what can be renamed, and return the entries that have the server's names."""
        context = self._context
        to_do = [rename for rename in renames if rename.disk_path != rename.target]
        deselected = self._deselected_targets
        if (to_do or deselected) and self._may_rename and self._may_move:
            arrived = PathMap(
                {r.synced_path: r.target for r in renames if r.disk_path == r.target}
            )
            selected = PathFilter(context.root, self._rules)
            needed = {
                target
                for path, target in deselected.items()
                if arrived.get(path) != target and selected.includes(target, is_folder=True)
            }
            obsolete = self._find_obsolete(to_do, moved) | (needed & self._rows.keys())
            needed.update(r.target for r in to_do if is_folder(self._rows.get(r.synced_path)))
            aside = on_disk.plan_making_room(context, to_do, sorted(needed), obsolete)
            new_paths = PathMap({r.disk_path: r.target for r in (*renames, *aside)})
            ignored = self._find_ignored(
                [r for r in to_do if r.synced_path not in deselected] + aside
            )
            exposed = set(map(new_paths.apply, ignored)).difference(deselected.values())
            self._withheld = unsent.withhold(context, exposed)
            on_disk.rename_all(context, [*renames, *aside])
            renames += (rename for rename in aside if rename.synced_path in obsolete)
            for rename in (r for r in aside if r.disk_path == r.target and r not in renames):
                self._set_aside.add(rename.target)
                text = (
                    f"the server has another directory of this name; yours is now {rename.target}"
                )
                context.report(Noted(rename.synced_path, local.printable(text)))
        done = [rename for rename in renames if rename.disk_path == rename.target]
        paths = PathMap({r.synced_path: r.target for r in done if r.synced_path != r.target})
        return [rename for rename in done if paths.get(rename.synced_path) is not None]

    def _find_obsolete(self, renames: list[Rename], moved: Mapping[str, str | None]) -> set[str]:
        """Return the deleted, unchanged directories whose names are needed to avoid a copy."""
        changed = {*moved, *self._changes, *local.ancestor_folders(self._changes)}
        wanted = {rename.target for rename in renames if rename.synced_path in moved}
        return {
            path
            for path in (wanted & self._locations.keys()) - changed
            if self._locations[path].state == "gone" and is_folder(self._rows.get(path))
        }

    def _plan_renames(self, moved: Mapping[str, str | None]) -> list[Rename]:
        journal = self._ledger.journal
        deselected = self._deselected_targets
        excluded = [*journal.exclusions.all(), *(journal.deselected.all().keys() - deselected)]
        selected = PathFilter(self._context.root, self._rules.with_exclusions(excluded))
        # These depend on the location, or wait for a decision that names the path.
        fixed = {*journal.exclusions.all(), *journal.placeholders.all(), *journal.held.all()}
        fixed |= local.ancestor_folders(fixed)
        conflicted = self._ledger.conflicted_paths()
        renamed_files = dict(
            detection.find_moved_files(self._context, self._changes, self._targets)
        )
        renames, targets = list[Rename](), PathMap(self._targets)
        carried = {path for path, to in self._targets.items() if targets.carries(path, to)}
        by_user = PathMap({path: to for path, to in moved.items() if to is not None})
        # The server's paths of the directories whose renames by the user are still to be sent.
        unsent_renames = moved.keys() - self._displaced.keys()
        unsent_renames |= {
            self._targets[path]
            for path in carried & moved.keys()
            if not by_user.carries(path, moved[path])
        }
        taken = set(self._targets.values())
        for path, target in self._targets.items():
            row = self._rows.get(path)
            if row is None or path in carried or path in conflicted:
                continue
            if is_folder(row):
                disk_path = moved.get(path, path)
            elif path in renamed_files:
                disk_path = renamed_files[path]
            else:
                is_in_chain = target in self._targets or path in taken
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

    def _find_file(
        self, path: str, moved: Mapping[str, str | None], *, is_in_chain: bool
    ) -> str | None:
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
            p for p, row in self._rows.items() if is_folder(row) and on_disk_paths.get(p)
        ]
        for directory in directories if self._former_scope is None else ():
            names = (local.join(directory, name) for name in self._ledger.entry_names(directory))
            known = self._ledger.items.at(path for path in names if path not in self._displaced)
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

    def _remember_moves(self, adopted: Collection[str] = ()) -> None:
        moves = [
            RememberedMove(target, path, self._displaced[path][0], arrived_as)
            for path, target in self._targets.items()
            if target != path and (arrived_as := self._locations[path].created) is not None
        ]
        # A directory that was renamed here is uploaded as if it had been its successor.
        moves += (
            RememberedMove(path, path, created, reported)
            for path, (created, reported) in self._displaced.items()
            if path in adopted and reported is not None
        )
        self._ledger.items.remember_moves(moves, self._context.began_ns)

    # What cannot follow

    async def give_up(self, moved: Mapping[str, str | None]) -> set[str]:
        """Leave the remaining items to the plan, and return the paths to scan again."""
        if self._may_move and self._pair.may_upload:
            copies = await blocking.run(self._find_copies, moved)
            with suppress(NotFoundError):  # an older node has responded
                await self._context.server.announce_copies(copies)
        return await blocking.run(self._forget_identities, moved)

    def _find_copies(self, moved: Mapping[str, str | None]) -> list[ItemCopy]:
        """Return the displaced items that the plan will upload as new items."""
        absolute, present = self._context.scope.absolute, set(moved.values())
        present.update(path for path, change in self._changes.items() if change.fingerprint)
        files = detection.find_likely_targets(self._context, self._changes)
        by_user = PathMap({old: new for old, new in {**moved, **files}.items() if new})
        originals = {path: path for path in self._displaced}
        originals |= {path: copy.path for path, copy in self._ledger.conflict_copies().items()}
        with_unsent_work = local.ancestor_folders(filter(None, present))
        copies = []
        for path, original in originals.items():
            new = by_user.get(path)
            if new is None and path in self._targets and path in with_unsent_work:
                new = path  # it could not follow, and its denials may have left this name
            elif new not in present:
                continue
            if new and original in self._displaced:
                created = self._displaced[original][0]
                copies.append(ItemCopy(absolute(original), created, absolute(new)))
        return copies

    def _forget_identities(self, moved: Mapping[str, str | None]) -> set[str]:
        ledger, scope = self._ledger, self._context.scope
        shared = {
            p for p, at in self._locations.items() if at.is_successor_shared and p not in moved
        }
        here, adopted, disowned = dict[str, Identities](), list[str](), list[str]()
        for path, (_, reported) in self._displaced.items():
            location = self._locations.get(path, ItemLocation("gone"))
            if location.path == scope.absolute(path):
                here[path] = Identities(location.created, location.created)
            elif location.state == "unseen":
                continue
            elif path in self._rows and not is_folder(self._rows[path]):
                disowned.append(path)  # until it is replaced, it is still the old file
            # A folder whose path is gone may yet return, or become visible at its new path.
            elif path or reported is not None:
                adopted.append(path)
        with ledger.transaction(durable=bool(shared)):
            withheld = unsent.withhold_left_behind(self._context, self._changes, shared)
            self._remember_moves(adopted=moved.keys() & adopted)
            if ledger.is_mount:
                by_others = {path: to for path, to in self._targets.items() if path not in moved}
                ledger.online.move_pins(PathMap(by_others).apply)
            ledger.items.store(here)
            ledger.items.adopt(adopted)
            ledger.items.disown(disowned)
            selection.forget_unused_paths(self._context)
        return withheld
