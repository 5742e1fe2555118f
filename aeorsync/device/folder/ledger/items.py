"""The ledger's tables of identities and remembered moves (`folder.moves`).

    table    one row per   columns
    -----    -----------   -------
    items    path          ``created``: the identity of the item that this folder has there
                           ``reported``: that of the item which the server last reported there
    moves    recent move   both paths, the identities there, and the day

A path whose two identities differ is *displaced*: its item was moved, deleted or replaced on the
server. The synced path itself is the empty path. If a row is outdated, the server refuses the
commit that relies on it. Blocking and thread-safe.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from aeorsync.core.dicts import group_pairs
from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.device.folder.model import local

IN_DOUBT: Final = -1
"""The reported identity of a path at which the server has refused the expected one."""
_DAY_NS: Final = 86_400 * 1_000_000_000
_MOVE_RETENTION_DAYS: Final = 60
_MAX_EARLIER_PATHS: Final = 32


class Identities(NamedTuple):
    """The item that this folder has at a path, and the one that the server has."""

    created: int | None = None
    reported: int | None = None


class _IdentitiesByPath(dict[str, Identities]):
    def __missing__(self, path: str) -> Identities:
        return Identities()


class RememberedMove(NamedTuple):
    """A move that the server has made or accepted, and the item's identities before and after."""

    target: str
    source: str
    created: int
    arrived_as: int


class ItemRecords:
    """Reads and writes the identities of paths."""

    def __init__(self, file: LedgerFile) -> None:
        self._file = file

    def at(self, paths: Iterable[str]) -> dict[str, Identities]:
        """Return the identities of those paths that have any. Other paths read as empty."""
        rows = self._file.select_among("SELECT * FROM items WHERE path", paths)
        return _IdentitiesByPath((path, Identities(*both)) for path, *both in rows)

    def displaced(self) -> dict[str, tuple[int, int | None]]:
        """Return both identities of each displaced path."""
        text = "SELECT * FROM items WHERE created IS NOT reported AND created IS NOT NULL"
        return {path: (created, reported) for path, created, reported in self._file.select(text)}

    def has_displaced(self) -> bool:
        """Whether any path is displaced."""
        text = "SELECT 1 FROM items WHERE created IS NOT reported AND created IS NOT NULL LIMIT 1"
        return bool(self._file.select(text))

    def folder_created_ms(self) -> int:
        """Return when the synced path or else its oldest item was created; 0 if unknown."""
        text = (
            "SELECT reported FROM items WHERE reported > 0 ORDER BY path != '', reported LIMIT 1"
        )
        return next((created for (created,) in self._file.select(text)), 0)

    def paths(self) -> list[str]:
        """Return all paths that have an identity."""
        return self._file.select_column("SELECT path FROM items")

    def report(self, identities: Mapping[str, int | None]) -> None:
        """Store what the server has at some paths. A path that was unknown takes that identity."""
        with self._file.transaction():
            self._file.write(
                "INSERT INTO items VALUES (?1,?2,?2) ON CONFLICT (path)"
                " DO UPDATE SET reported = ?2",
                [row for row in identities.items() if row[1] is not None],
            )
            gone = [(path,) for path, created in identities.items() if created is None]
            self._file.write("UPDATE items SET reported = NULL WHERE path = ?", gone)

    def store(self, identities: Mapping[str, Identities]) -> None:
        """Replace both identities of some paths."""
        rows = [(path, *both) for path, both in identities.items()]
        self._file.write("INSERT OR REPLACE INTO items VALUES (?,?,?)", rows)

    def adopt(self, paths: Collection[str]) -> None:
        """Record that this folder has the server's items at some paths."""
        with self._file.transaction():
            self._file.write_each(
                "DELETE FROM items WHERE path = ? AND ifnull(reported, -1) < 0", paths
            )
            self._file.write_each("UPDATE items SET created = reported WHERE path = ?", paths)

    def adopt_synced(self, files: Collection[str], directories: Collection[str]) -> None:
        """Call `adopt` for paths that were just synced.

        A directory keeps its identity, because only locating it tells whether it is the same.
        """
        if self._file.select("SELECT 1 FROM items WHERE created IS NOT reported LIMIT 1"):
            known = self.at(directories)
            self.adopt([*files, *(path for path, both in known.items() if both.created is None)])

    def disown(self, paths: Iterable[str]) -> None:
        """Forget which items this folder has at some paths, until they are synced again."""
        self._file.write_each("UPDATE items SET created = NULL WHERE path = ?", paths)

    def remove(self, paths: Iterable[str]) -> None:
        """Forget both identities of some paths."""
        self._file.write_each("DELETE FROM items WHERE path = ?", paths)

    def clear(self, unverified: Iterable[str] = ()) -> None:
        """Forget all identities.

        The server may have other items at the ``unverified`` paths than this folder. They take its
        identities only with `confirm`, or when they are synced again.
        """
        self._file.write("DELETE FROM items", [()])
        self.store(dict.fromkeys(unverified, Identities()))

    def confirm(self, files: Collection[str]) -> None:
        """Adopt files whose synced versions the server still has, and their directories."""
        text = "UPDATE items SET created = reported WHERE path = ? AND created IS NULL"
        self._file.write_each(
            f"{text} AND reported >= 0", (*files, *local.ancestor_folders(files))
        )

    def remember_moves(self, moves: Collection[RememberedMove], now_ns: int) -> None:
        """Store moves, so that they can be repeated on a node that has lost or not seen them."""
        if moves:
            day = now_ns // _DAY_NS
            with self._file.transaction(durable=False):
                self._file.write(
                    "DELETE FROM moves WHERE day < ?", [(day - _MOVE_RETENTION_DAYS,)]
                )
                rows = [(*move, day) for move in moves]
                self._file.write("INSERT OR REPLACE INTO moves VALUES (?,?,?,?,?)", rows)

    def remembered_moves(self) -> list[RememberedMove]:
        """Return the remembered moves. Version 0.5.0 also stored copies, with identity -1."""
        text = "SELECT target, source, created, arrived_as FROM moves WHERE arrived_as >= 0"
        return [RememberedMove(*row) for row in self._file.select(text)]

    def find_server_paths(self, paths: Iterable[str]) -> dict[str, str]:
        """Return where the server still has the items whose moves to ``paths`` it lacks."""
        by_target = group_pairs((move.target, move) for move in self.remembered_moves())
        displaced = self.displaced() if by_target else {}
        repeated: dict[str, str] = {}
        for path in filter(displaced.__contains__, paths):
            earlier = _earlier_references(path, displaced[path][0], by_target)
            on_server = self.at(source for source, _ in earlier)
            for source, created in earlier:
                if source != path and on_server[source].reported == created:
                    repeated[path] = source
                    break
        return repeated


def _earlier_references(
    path: str, created: int, by_target: Mapping[str, list[RememberedMove]]
) -> list[tuple[str, int]]:
    """Return the paths that an item may have had, each with its identity there, latest first."""
    references = [(path, created)]
    for later, identity in references:  # the list grows
        own = by_target.get(later, ())
        earlier = [(move.source, move.created) for move in own if move.arrived_as == identity]
        # An entry that moves with its directory keeps its identity, or has a move of its own.
        earlier = earlier or [
            (move.source + later[len(directory) :], identity)
            for directory in local.path_and_ancestors(local.parent(later))
            for move in by_target.get(directory, ())
        ]
        if len(references) < _MAX_EARLIER_PATHS:
            references += [reference for reference in earlier if reference not in references]
    return references[1:]
