"""Asks the server where the displaced items of a folder (`ledger.items`) are now."""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from aeorsync.core import paths as tree_paths
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.items import RememberedMove
from aeorsync.folder.model.local import LocalChanges, LocalMoves, SyncedState
from aeorsync.folder.model.remote import RemoteScope, is_file, is_folder
from aeorsync.folder.moves import selection
from aeorsync.folder.moves.carried import locate_carried_files
from aeorsync.folder.moves.records import PathMap
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemLocation
from aeorsync.wire.sync import ClientVersion


class DisplacedItems:
    """The items that are displaced at one moment, by their synced paths.

    Attributes:
        identities: The identity of each, and the one that the server has at its path.
        rows: Their synced states.
        deselected: The patterns of all deselected directories.
        former_scope: The path from which the whole folder has moved, until its records have.
        locations: The server's responses.
        targets: The paths in this folder at which the located items are now.
        hidden: The old paths that this user may no longer see.
    """

    def __init__(
        self, context: PassContext, exclude: Sequence[str], changes: LocalChanges
    ) -> None:
        self._context = context
        self._ledger = context.ledger
        self._exclude = exclude
        self._changes = changes
        self.identities: dict[str, tuple[int, int | None]] = {}
        self.rows: dict[str, SyncedState] = {}
        self.deselected: dict[str, str] = {}
        self.former_scope: RemoteScope | None = None
        self.locations: dict[str, ItemLocation] = {}
        self.targets: dict[str, str] = {}
        self.hidden: set[str | None] = set()

    async def locate(self) -> bool:
        """Ask the server where the displaced items are. Return whether there are any."""
        await blocking.run(self._read_displaced)
        directories = {p for p in self.identities if not p or is_folder(self.rows.get(p))}
        await self._locate_paths(directories | (self.identities.keys() & self.deselected.keys()))
        await self._locate_paths(await blocking.run(self._find_separate_files, directories))
        scope = self._context.scope
        # A path that an earlier pass found hidden has no synced state, and was not located.
        paths = self.locations.keys() | (self.identities.keys() - self.rows.keys())
        paths -= self.carried
        if queries := {scope.absolute(path): ClientVersion("", "") for path in paths if path}:
            with suppress(NotFoundError):  # an older node has responded
                reply = await self._context.server.version_status(queries)
                self.hidden = set(map(scope.relative, reply.hidden))
        return bool(self.identities or self.former_scope)

    def _read_displaced(self) -> None:
        journal = self._ledger.journal
        self.identities = self._ledger.items.displaced()
        self.rows = self._ledger.synced_states(self.identities)
        self.deselected = selection.deselected_paths(journal, self._exclude)
        self.former_scope = (
            None
            if journal.moved_from is None
            else self._context.scope._replace(prefix=journal.moved_from)
        )

    def _find_separate_files(self, directories: set[str]) -> set[str]:
        """Return the displaced files that only the server can locate."""
        carried = PathMap(self.targets)
        implied = {path: carried.apply(path) for path in self.rows.keys() - directories}
        known = self._ledger.items.at(implied.values())
        separate = {
            path: target
            for path, target in implied.items()
            if known[target].reported != self.identities[path][0]
        }
        located = locate_carried_files(self._context, self._changes, separate, self.locations)
        self.locations.update(located)
        self.targets.update({path: separate[path] for path in located})
        return separate.keys() - located.keys()

    async def _locate_paths(self, paths: set[str]) -> None:
        scope = self._context.scope
        # An item of a moved folder may have left its path before or after that move.
        for origin in filter(None, (scope, self.former_scope)) if paths else ():
            wanted = {origin.absolute(path): path for path in paths - self.targets.keys()}
            identities = {remote: self.identities[path][0] for remote, path in wanted.items()}
            try:
                located = await self._context.server.locate(identities)
            except NotFoundError:  # an older node has responded
                located = {}
            for remote_path, path in wanted.items():
                location = self.locations[path] = located.get(remote_path, ItemLocation("gone"))
                if location.state == "live" and location.path is not None:
                    if tree_paths.parse(location.path) != location.path:
                        raise BadRequestError("the server reported an invalid path")
                    if path and (target := scope.relative(location.path)):
                        self.targets[path] = target

    @property
    def carried(self) -> set[str]:
        """The old paths of the items that have only moved with their directories."""
        moves = PathMap(self.targets)
        return {path for path, target in self.targets.items() if moves.carries(path, target)}

    @property
    def deselected_targets(self) -> dict[str, str]:
        """The new paths of the deselected directories that moved, or whose parents did."""
        moves = PathMap(self.targets)
        return {
            path: target
            for path in self.deselected
            if (target := self.targets.get(path))
            and (target != path or not moves.carries(path, target))
        }

    @property
    def purged(self) -> set[str]:
        """The old paths of the items that were purged, perhaps to make them private.

        A file that was purged by its own name does not count. Its edit is uploaded with a notice.
        """
        absolute = self._context.scope.absolute
        return {
            path
            for path, location in self.locations.items()
            if location.purged_path
            and not (is_file(self.rows.get(path)) and location.purged_path == absolute(path))
        }

    @property
    def paths_to_scan(self) -> set[str]:
        """The paths whose local changes decide what happens to the located items."""
        if self.former_scope is not None or self.deselected_targets or self.purged:
            return {""}
        shared = {path for path, at in self.locations.items() if at.is_successor_shared}
        return shared | {p for p, target in self.targets.items() if p != target and p in self.rows}

    def has_unscanned_renames(self, moved: LocalMoves) -> bool:
        """Whether a directory that the server has moved has left its path here too."""
        return any(moved[path] is None for path in self.targets.keys() & moved.keys())

    def remember_moves(self, adopted: Collection[str] = ()) -> None:
        """Store the moves, to repeat them on a node that loses them. Blocking."""
        moves = [
            RememberedMove(target, path, self.identities[path][0], arrived_as)
            for path, target in self.targets.items()
            if target != path and (arrived_as := self.locations[path].created) is not None
        ]
        # A directory that was renamed here is uploaded as if it had been its successor.
        moves += (
            RememberedMove(path, path, created, reported)
            for path, (created, reported) in self.identities.items()
            if path in adopted and reported is not None
        )
        self._ledger.items.remember_moves(moves, self._context.began_ns)

    def leave_out(self, is_waiting: Callable[[str], bool]) -> None:
        """Leave some items, and the move of the synced path, to a later pass."""
        self.former_scope = None
        for path in list(filter(is_waiting, self.identities)):
            del self.identities[path]
            self.targets.pop(path, None)
            self.locations.pop(path, None)
