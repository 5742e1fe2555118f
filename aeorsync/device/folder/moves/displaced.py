"""Asks the server where the displaced items of a folder (`ledger.items`) are now."""

from collections.abc import Callable, Iterable, Sequence

from msgspec.structs import replace

from aeorsync.core import paths as tree_paths
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.items import RememberedMove
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges, LocalMoves, SyncedState
from aeorsync.device.folder.model.remote import RemoteScope, is_file, is_folder
from aeorsync.device.folder.moves import selection
from aeorsync.device.folder.moves.carried import locate_carried_files
from aeorsync.device.folder.moves.records import PathMap
from aeorsync.errors import BadRequestError
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemLocation
from aeorsync.wire.sync import ClientVersion


class DisplacedItems:
    """The items that are displaced at one moment, by their synced paths.

    Attributes:
        identities: The identity of each item, and that of the item which the server has at its
            path now, if there is one.
        synced_states: The synced states of those items that have one.
        deselected: The patterns of all deselected directories, by path.
        former_scope: The path from which the whole folder has moved, until its records have moved.
        locations: The server's responses.
        targets: The paths in this folder at which the located items are now.
        hidden: The old paths that this user may no longer see.
        found_by_memory: The paths of the items that only a remembered move has led to.
    """

    def __init__(
        self, context: PassContext, exclude: Sequence[str], changes: LocalChanges
    ) -> None:
        self._context = context
        self._ledger = context.ledger
        self._exclude = exclude
        self._changes = changes
        self.identities: dict[str, tuple[int, int | None]] = {}
        self.synced_states: dict[str, SyncedState] = {}
        self.deselected: dict[str, str] = {}
        self.former_scope: RemoteScope | None = None
        self.locations: dict[str, ItemLocation] = {}
        self.targets: dict[str, str] = {}
        self.hidden: set[str | None] = set()
        self.found_by_memory: set[str] = set()

    async def locate(self) -> bool:
        """Ask the server where the displaced items are. Return whether there are any."""
        await blocking.run(self._read_displaced)
        # Directories come first, because most files have only moved with them.
        directories = {
            path
            for path in self.identities
            if path == WHOLE_FOLDER or is_folder(self.synced_states.get(path))
        }
        deselected = self.identities.keys() & self.deselected.keys()
        await self._locate_paths(directories | deselected)
        other_files = await blocking.run(self._locate_files_by_directory, directories)
        await self._locate_paths(other_files)
        await self._query_hidden()
        return bool(self.identities or self.former_scope)

    def identity_of(self, path: str) -> int:
        """Return the identity of the displaced item that this folder has at a path."""
        created, _ = self.identities[path]
        return created

    def _read_displaced(self) -> None:
        journal = self._ledger.journal
        self.identities = self._ledger.items.displaced()
        self.synced_states = self._ledger.synced_states(self.identities)
        self.deselected = selection.deselected_paths(journal, self._exclude)
        if journal.moved_from is None:
            self.former_scope = None
        else:
            self.former_scope = self._context.scope._replace(prefix=journal.moved_from)

    def _locate_files_by_directory(self, directories: set[str]) -> set[str]:
        """Locate the files that moved with their directories, and return the others. Blocking.

        A file that has kept its identity in its moved directory needs no location of its own.
        """
        directory_moves = PathMap(self.targets)
        files = self.synced_states.keys() - directories
        expected_paths = {path: directory_moves.apply(path) for path in files}
        identities = self._ledger.items.at(expected_paths.values())
        unconfirmed = {
            path: target
            for path, target in expected_paths.items()
            if identities[target].reported != self.identity_of(path)
        }
        located = locate_carried_files(self._context, self._changes, unconfirmed, self.locations)
        self.locations.update(located)
        self.targets.update({path: unconfirmed[path] for path in located})
        return unconfirmed.keys() - located.keys()

    async def _locate_paths(self, paths: set[str]) -> None:
        """Ask the server for some items, and store their locations and targets."""
        if not paths:
            return
        await self._locate_in(self._context.scope, paths)
        # An item of a moved folder may have left its path before or after that move.
        if self.former_scope is not None:
            await self._locate_in(self.former_scope, paths)
        await self._locate_by_memory(paths)

    async def _locate_in(self, origin: RemoteScope, paths: set[str]) -> None:
        """Ask for the items that have no target yet, by the paths that they had in ``origin``."""
        wanted = {origin.absolute(path): path for path in paths - self.targets.keys()}
        identities = {server_path: self.identity_of(path) for server_path, path in wanted.items()}
        located = await self._context.server.locate(identities)
        for server_path, path in wanted.items():
            location = located.get(server_path, ItemLocation("gone"))
            self.locations[path] = location
            target = self._target_of(location)
            if target and path != WHOLE_FOLDER:  # `moves.synced_path` follows the folder
                self.targets[path] = target

    async def _locate_by_memory(self, paths: set[str]) -> None:
        """Ask for the items that have no target yet, by the paths at which they were last found.

        An item that cannot follow its own move at once still moves with its directory. Its record
        then has a path that the item never had on the server (see `remember_carried`).
        """
        missing = {path for path in paths if self.locations[path].state != "live"} - self.purged
        moves = await blocking.run(self._find_remembered_moves, missing) if missing else []
        if not moves:
            return
        scope = self._context.scope
        references = {scope.absolute(move.target): move.arrived_as for move in moves}
        located = await self._context.server.locate(references)
        taken = set(self.targets.values())
        for move in moves:
            server_path = scope.absolute(move.target)
            if references[server_path] != move.arrived_as:
                continue  # the response is about another item that has had this path
            location = located.get(server_path, ItemLocation("gone"))
            if location.purged_path:
                self.locations[move.source] = replace(
                    self.locations[move.source], purged_path=location.purged_path
                )
            target = self._target_of(location)
            if not target or target in taken or move.source in self.targets:
                continue
            if await blocking.run(self._has_item_at, target, location.created):
                continue  # as in `_find_remembered_moves`, but the item has moved on since
            # What the server has said about a successor applies to the path of the record.
            self.locations[move.source] = replace(
                self.locations[move.source],
                state="live",
                path=location.path,
                created=location.created,
            )
            self.targets[move.source] = target
            self.found_by_memory.add(move.source)
            taken.add(target)

    def _find_remembered_moves(self, paths: set[str]) -> list[RememberedMove]:
        """Return the remembered moves of the displaced items at some paths. Blocking.

        A move does not count if this folder has the item at its target. The displaced entry is
        then a second copy, which must not take the place of the first.
        """
        references = {(path, self.identity_of(path)) for path in paths}
        return [
            move
            for move in self._ledger.items.remembered_moves()
            if (move.source, move.created) in references
            and move.target != move.source
            and not self._has_item_at(move.target, move.arrived_as)
        ]

    def _has_item_at(self, path: str, created: int | None) -> bool:
        """Whether this folder has synced the item of an identity at a path. Blocking."""
        is_synced = self._ledger.synced_state(path) is not None
        return is_synced and self._ledger.items.at([path])[path].created == created

    def _target_of(self, location: ItemLocation) -> str | None:
        """Return the path that a live item has in this folder, if it has one."""
        if location.state != "live" or location.path is None:
            return None
        if tree_paths.parse(location.path) != location.path:
            raise BadRequestError("the server reported an invalid path")
        return self._context.scope.relative(location.path)

    async def _query_hidden(self) -> None:
        """Ask the server which of the old paths this user may no longer see."""
        scope = self._context.scope
        # A path that an earlier pass found hidden has no synced state, and was not located.
        without_state = self.identities.keys() - self.synced_states.keys()
        paths = (self.locations.keys() | without_state) - self.carried - {WHOLE_FOLDER}
        if not paths:
            return
        no_version = ClientVersion("", "")
        queries = {scope.absolute(path): no_version for path in paths}
        reply = await self._context.server.version_status(queries)
        self.hidden = set(map(scope.relative, reply.hidden))

    @property
    def carried(self) -> set[str]:
        """The old paths of the items that have only moved with their directories."""
        moves = PathMap(self.targets)
        return {path for path, target in self.targets.items() if moves.carries(path, target)}

    @property
    def deselected_targets(self) -> dict[str, str]:
        """The new paths of the deselected directories that moved, or whose parents did."""
        moves = PathMap(self.targets)
        moved = {}
        for path in self.deselected:
            target = self.targets.get(path)
            if not target:
                continue
            # It may have kept its path by leaving a parent that has moved.
            if target != path or not moves.carries(path, target):
                moved[path] = target
        return moved

    @property
    def purged(self) -> set[str]:
        """The old paths of the items that were purged, perhaps to make them private.

        A file that was purged by its own name does not count. Its edit is uploaded with a notice.
        """
        absolute = self._context.scope.absolute
        purged = set()
        for path, location in self.locations.items():
            if not location.purged_path:
                continue
            if is_file(self.synced_states.get(path)) and location.purged_path == absolute(path):
                continue
            purged.add(path)
        return purged

    @property
    def with_shared_successor(self) -> set[str]:
        """The old paths at which the server now has another item that is shared."""
        return {path for path, location in self.locations.items() if location.is_successor_shared}

    @property
    def paths_to_scan(self) -> set[str]:
        """The paths whose local changes decide what happens to the located items."""
        if self.former_scope is not None or self.deselected_targets or self.purged:
            return {WHOLE_FOLDER}
        moved = {
            path
            for path, target in self.targets.items()
            if path != target and path in self.synced_states
        }
        return self.with_shared_successor | moved

    def has_unscanned_renames(self, moved: LocalMoves) -> bool:
        """Whether a directory that the server has moved is missing here, with no known new path.

        The user may have renamed it to a path that the scan did not cover.
        """
        return any(moved[path] is None for path in self.targets.keys() & moved.keys())

    def remember_moves(self, adopted: Iterable[str] = ()) -> None:
        """Store the moves, to repeat them on a node that loses them. Blocking.

        ``adopted`` are the directories that the user has renamed, and at whose old paths
        this folder now takes the identity of the server's item.
        """
        moves = []
        for path, target in self.targets.items():
            if target == path:
                continue
            arrived_as = self.locations[path].created
            if arrived_as is not None:
                moves.append(RememberedMove(target, path, self.identity_of(path), arrived_as))
        for path in adopted:
            created, reported = self.identities[path]
            # A directory that was renamed here is uploaded as if it had been its successor.
            if reported is not None:
                moves.append(RememberedMove(path, path, created, reported))
        self._ledger.items.remember_moves(moves, self._context.began_ns)

    def remember_carried(self, new_paths: PathMap) -> None:
        """Remember where the server has the items that moved only with their parents. Blocking.

        ``new_paths`` has the paths that the records are about to get. The server cannot locate an
        item by such a path if the item had left its directory before that directory moved.
        """
        moves = []
        for path, target in self.targets.items():
            new_path = new_paths.apply(path)
            arrived_as = self.locations[path].created
            if new_path not in {path, target} and arrived_as is not None:
                moves.append(RememberedMove(target, new_path, self.identity_of(path), arrived_as))
        self._ledger.items.remember_moves(moves, self._context.began_ns)

    def leave_out(self, is_waiting: Callable[[str], bool]) -> None:
        """Leave some items, and the move of the synced path, to a later pass."""
        self.former_scope = None
        for path in list(filter(is_waiting, self.identities)):
            del self.identities[path]
            self.targets.pop(path, None)
            self.locations.pop(path, None)
