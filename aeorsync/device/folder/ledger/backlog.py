"""The backlog: the additions that a large pass has set aside, for later passes to sync in slices.

    table     has                                           until
    -----     ---                                           -----
    found     what the current pass has set aside so far    the pass has decided (`accept_found`)
    waiting   what earlier passes have set aside            a slice has synced it

The backlog holds paths, not decisions, and is not durable. After a restart, the first pass finds
the same additions on the disk and among the pending changes. `stages.set_aside` has the rules.

Slices take directories and small files first, in path order. Files of medium size follow in path
order, and then the others by size.

Blocking and thread-safe. The attributes may be read in the event loop.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from aeorsync.core.batches import split_into_batches
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.wire.limits import GIB, MIB

MAX_PLANNED_PATHS: Final = 25_000
"""The most changes of one side in a plan. A folder of 20,000 files and its directories fit."""
MAX_PLANNED_BYTES: Final = 24 * MIB
"""The most bytes of remote changes in a plan. They list the chunks of about 100 GB."""
BATCH_BYTES: Final = 2 * MIB
"""The rows of remote changes that are sorted at a time."""
SLICE_PATHS: Final = 10_000
SLICE_LARGE_FILES: Final = 500
SLICE_BYTES: Final = 16 * GIB
"""The content of one slice, whose chunk IDs take about 3 MiB."""
_SMALL_FILE_BYTES: Final = MIB
_MEDIUM_FILE_BYTES: Final = 8 * MIB
_SMALL_RANK: Final = 0
_MEDIUM_RANK: Final = 1
_COLUMNS: Final = "(path TEXT PRIMARY KEY, size INT, is_local INT, rank INT) WITHOUT ROWID"
_SCHEMA: Final = (
    f"CREATE TABLE backlog.found {_COLUMNS}",
    f"CREATE TABLE backlog.waiting {_COLUMNS}",
    "CREATE INDEX backlog.waiting_in_order ON waiting (rank, path, size, is_local)",
)
_IS_INSIDE: Final = "(path = ? OR (path > ? AND path < ?))"


class Addition(NamedTuple):
    """A file or directory on either side or both, which has no synced state."""

    path: str
    size: int
    is_local: bool


class Amount(NamedTuple):
    """A number of paths, and the bytes of their files."""

    paths: int = 0
    size: int = 0


class Backlog:
    """The additions of one folder that wait for a slice.

    Attributes:
        is_in_use: Whether anything was set aside since the last `clear`.
        left: The amount that waits, by whether it is local.
        done: The same for what slices have taken since the backlog began.
        dropped: What waited when a pass asked for a full pass, until that one has its plan. It
            is only reported.
        has_found: Whether the current pass has set anything aside.
        is_first_sync: Whether nothing was synced when the backlog began.
        fresh_start: `Journal.fresh_start` of the pass that set the additions aside.
    """

    def __init__(self, file: Ledger) -> None:
        self._file = file
        self.is_in_use = False
        self._next_rank = _SMALL_RANK
        self.left = {True: Amount(), False: Amount()}
        self.done = {True: Amount(), False: Amount()}
        self.dropped = {True: Amount(), False: Amount()}
        self.has_found = False
        self.is_first_sync = False
        self.fresh_start: int | None = None

    def __len__(self) -> int:
        """Return the number of waiting additions."""
        return self.left[True].paths + self.left[False].paths

    def unsynced(self, *, is_local: bool) -> Amount:
        """Return the amount of one side that waits for a slice, or for the next full pass."""
        return max(self.left[is_local], self.dropped[is_local])

    def forget_dropped(self) -> None:
        """Record that a full pass has found the dropped additions again."""
        self.dropped = {True: Amount(), False: Amount()}

    def clear(self) -> None:
        """Forget all additions, and delete their file."""
        self.left = {True: Amount(), False: Amount()}
        self.done = {True: Amount(), False: Amount()}
        self.has_found = self.is_first_sync = self.is_in_use = False
        self.fresh_start = None
        self._file.remove_scratch_tables("backlog")

    # What the current pass has found

    def add_found(self, additions: Iterable[Addition]) -> None:
        """Set additions aside. No slice takes them before `accept_found`."""
        if not self.is_in_use:
            self._file.create_scratch_tables("backlog", _SCHEMA)
            self.is_in_use = True
            self.is_first_sync = self._file.is_empty()
        self.has_found = True
        rows = [(path, size, int(is_local), _rank(size)) for path, size, is_local in additions]
        self._write("INSERT OR REPLACE INTO found VALUES (?,?,?,?)", rows)

    def each_found(self, *, on_server: bool) -> Iterator[Addition]:
        """Yield the local additions that the server has too, or those that it lacks, by path."""
        text = (
            "SELECT path, size FROM found WHERE path > ? AND is_local"
            " AND EXISTS (SELECT 1 FROM pending WHERE pending.path = found.path) = ?"
            " ORDER BY path LIMIT ?"
        )
        last = ""
        while rows := self._file.select(text, (last, on_server, SLICE_PATHS)):
            yield from (Addition(path, size, is_local=True) for path, size in rows)
            last = rows[-1][0]

    def count_found_on_server(self) -> Amount:
        """Return the amount of the local additions that the server has too."""
        text = "SELECT count(*), total(size) FROM found JOIN pending USING (path) WHERE is_local"
        count, size = self._file.select(text)[0]
        return Amount(count, int(size))

    def found_size_inside(self, directory: str) -> int:
        """Return the bytes of the remote additions that were found in a directory."""
        if not self.has_found:
            return 0
        text = f"SELECT total(size) FROM found WHERE {_IS_INSIDE} AND NOT is_local"  # noqa: S608
        return int(self._file.select(text, _inside(directory))[0][0])

    def pop_found(self, paths: Collection[str]) -> list[str]:
        """Remove some paths from what was found, and return those that were there."""
        if not self.has_found:
            return []
        rows = self._file.select_among("SELECT path FROM found WHERE path", paths)
        self._write("DELETE FROM found WHERE path = ?", rows)
        return [path for (path,) in rows]

    def pop_found_inside(self, directory: str) -> list[str]:
        """Remove a directory and its contents from what was found, and return their paths."""
        text = f"SELECT path FROM found WHERE {_IS_INSIDE}"  # noqa: S608
        paths = self._file.select_column(text, _inside(directory))
        self.discard_found_inside(directory)
        return paths

    def discard_found_inside(self, directory: str) -> None:
        """Remove a directory and its contents from what was found."""
        if self.has_found:
            self._write(f"DELETE FROM found WHERE {_IS_INSIDE}", [_inside(directory)])  # noqa: S608

    def discard_found(self, *, only_local: bool = False) -> None:
        """Forget what was found, because the pass collects or scans again."""
        if self.has_found:
            self._write("DELETE FROM found WHERE is_local OR NOT ?", [(only_local,)])
            self.has_found = bool(self._file.select("SELECT 1 FROM found LIMIT 1"))

    def accept_found(self, *, replaces_all: bool) -> None:
        """Let slices take what was found. With ``replaces_all``, nothing else waits any more."""
        if not (self.has_found or (replaces_all and self)):
            return
        with self._file.transaction(durable=False):
            if replaces_all:
                self._write("DELETE FROM waiting", [()])
            self._write("INSERT OR REPLACE INTO waiting SELECT * FROM found", [()])
            self._write("DELETE FROM found", [()])
        self.has_found = False
        text = "SELECT count(*), total(size) FROM waiting WHERE is_local = ?"
        for is_local in (True, False):
            count, size = self._file.select(text, (is_local,))[0]
            self.left[is_local] = Amount(count, int(size))
        self._read_next_rank()

    # What waits

    def waiting_among(self, paths: Collection[str]) -> set[str]:
        """Return those of some paths that wait."""
        if not self:
            return set()
        rows = self._file.select_among("SELECT path FROM waiting WHERE path", paths)
        return {path for (path,) in rows}

    def is_slice_due(self, queued: Amount) -> bool:
        """Whether a slice may start while so much is queued for transfers in the background."""
        if not self:
            return False
        if self._next_rank == _SMALL_RANK:  # small files do not wait for large ones
            return queued.paths < SLICE_PATHS
        return queued.paths < SLICE_LARGE_FILES and queued.size < SLICE_BYTES

    def next_slice(self) -> list[Addition]:
        """Return the additions to sync next. They wait until `remove` is called for them."""
        if self._next_rank == _SMALL_RANK:
            ranks, count = "rank = 0", SLICE_PATHS
        else:
            ranks, count = "rank > 0", min(SLICE_PATHS, SLICE_LARGE_FILES)
        text = f"SELECT path, size, is_local FROM waiting WHERE {ranks} ORDER BY rank, path"  # noqa: S608
        rows = self._file.select(f"{text} LIMIT ?", (count,))
        sized = ((Addition(path, size, bool(is_local)), size) for path, size, is_local in rows)
        return next(split_into_batches(sized, SLICE_BYTES), [])

    def remove(self, additions: Collection[Addition]) -> None:
        """Remove the additions that a slice has dealt with."""
        self._write("DELETE FROM waiting WHERE path = ?", [(one.path,) for one in additions])
        for is_local in (True, False):
            sizes = [one.size for one in additions if one.is_local is is_local]
            left, done = self.left[is_local], self.done[is_local]
            self.left[is_local] = Amount(left.paths - len(sizes), left.size - sum(sizes))
            self.done[is_local] = Amount(done.paths + len(sizes), done.size + sum(sizes))
        self._read_next_rank()

    def _read_next_rank(self) -> None:
        self._next_rank = self._file.select("SELECT min(rank) FROM waiting")[0][0] or _SMALL_RANK

    def _write(self, text: str, rows: Iterable[tuple[object, ...]]) -> None:
        with self._file.transaction(durable=False):
            self._file.write(text, rows)


def _inside(directory: str) -> tuple[str, str, str]:
    """Return the parameters of `_IS_INSIDE`."""
    return directory, *local.range_inside(directory)


def _rank(size: int) -> int:
    """Return a number by which files are ordered. Those of one rank are synced in path order."""
    if size <= _SMALL_FILE_BYTES:
        return _SMALL_RANK
    if size <= _MEDIUM_FILE_BYTES:
        return _MEDIUM_RANK
    return size
