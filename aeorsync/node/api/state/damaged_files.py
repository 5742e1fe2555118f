"""Knows which current files need a lost chunk, and whether the database is damaged.

Only a walk of the tree can find those files. A node without lost chunks never walks.
Otherwise it walks again only for one of these reasons:

reason                                      because
another chunk was lost                      other files may need it
the node was started without some packs     their chunks are not recorded as lost
all known damage is repaired                a lost list of chunks may have hidden further losses
a damaged file has changed                  it may have moved
the tree has changed, and the walk is old   a damaged file may have been restored from the trash
"""

import math
import sys
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Entry
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.maintenance.scrub import find_unreadable_files
from aeorsync.node.storage.repository import Repository

_MAX_WALK_AGE_S: Final = 600.0
_MAX_FILES: Final = 100_000
_MAX_COMPARED_ENTRIES: Final = 1000
_REUSE_S_PER_CHUNK: Final = 1e-4
_MIN_CHUNKS_FOR_REUSE: Final = 10_000
"""After a loss of so many chunks, a result is reused for a time that grows with their number."""
SHARED_REUSE_S: Final = 1.0
"""A shared store does not know what its other processes have found, and asking takes a query."""


@dataclass(frozen=True, slots=True)
class _Walk:
    """The result of a walk of the tree.

    Attributes:
        seq: The sequence number of the last commit before the walk.
        at_s: The monotonic time of the walk.
        lost_chunks: The chunks that were known to be lost when it ended.
        missing_by_path: The chunks that each damaged file lacked.
        entries: The entries of those files.
    """

    seq: int = 0
    at_s: float = 0.0
    lost_chunks: set[bytes] = field(default_factory=set)
    missing_by_path: dict[str, set[bytes]] = field(default_factory=dict)
    entries: dict[str, Entry | None] = field(default_factory=dict)


class DamagedFiles:
    """Remembers the last walk. Blocking and thread-safe.

    Attributes:
        is_database_damaged: Whether a walk or the last check of the node met a damaged tree node.
    """

    def __init__(self) -> None:
        self.is_database_damaged = False
        self._lock = threading.Lock()
        self._walk: _Walk | None = None
        self._files: dict[str, set[bytes]] = {}
        self._reuse_until_s = self._healthy_until_s = -math.inf

    @property
    def known(self) -> dict[str, set[bytes]]:
        """The last result of `find`. Never blocks."""
        return self._files

    def may_exist(self, repository: Repository, now_s: float) -> bool:
        """Whether any file or old version may be damaged. Never blocks."""
        may_be_lost = repository.lost_chunks.may_exist and now_s >= self._healthy_until_s
        return bool(self._files) or may_be_lost or repository.placement.has_lost_packs

    def find(self, repository: Repository, now_s: float) -> dict[str, set[bytes]]:
        """Return the chunks that each damaged file lacked, sorted by path.

        During another caller's walk, return the previous result. It is the same object for as long
        as the files are the same, and must not be changed.
        """
        if self.is_database_damaged or now_s < self._reuse_until_s:  # a walk would fail again
            return self._files
        if self._lock.acquire(blocking=False):
            try:
                if (files := self._find_files(repository, now_s)) != self._files:
                    self._files = files
            except CorruptError:
                self.is_database_damaged = True
            except UnavailableError, OSError:
                pass  # keep what is known
            finally:
                self._lock.release()
        return self._files

    def filter_still_damaged(self, repository: Repository, paths: Iterable[str]) -> list[str]:
        """Return those results of `find` that have been neither repaired nor changed since."""
        walk = self._walk or _Walk()
        return [
            path
            for path, entry in _read_entries(repository, paths).items()
            if path in walk.entries
            and entry == walk.entries[path]
            and repository.missing_chunks(walk.missing_by_path[path])
        ]

    def _find_files(self, repository: Repository, now_s: float) -> dict[str, set[bytes]]:
        recorded = set(repository.lost_chunks.list_to_fetch(sys.maxsize))
        needed = self._find_needed_chunks(repository)
        if self._is_walk_due(repository, recorded, needed, now_s):
            seq = repository.head.seq
            files = dict(sorted(find_unreadable_files(repository, _MAX_FILES).items()))
            lost = recorded.union(*files.values())
            self._walk = _Walk(seq, now_s, lost, files, _read_entries(repository, files))
            needed = self._find_needed_chunks(repository)
        has_lost_packs = repository.placement.has_lost_packs
        if not (recorded or needed or has_lost_packs):
            self._walk = None
        if not (recorded or needed) and repository.store.is_shared:
            self._healthy_until_s = now_s + SHARED_REUSE_S
        if len(needed) >= _MIN_CHUNKS_FOR_REUSE:
            self._reuse_until_s = now_s + len(needed) * _REUSE_S_PER_CHUNK
        # The store forgets a lost chunk after a month. Record it again while a file needs it, or
        # else the damage would be unknown after a restart.
        if not has_lost_packs and (forgotten := needed - recorded):
            repository.store.quarantine(forgotten)
        files = (self._walk or _Walk()).missing_by_path
        return {path: chunks for path, chunks in files.items() if not chunks.isdisjoint(needed)}

    def _find_needed_chunks(self, repository: Repository) -> set[bytes]:
        """Return the chunks that the damaged files of the last walk still lack."""
        chunks = set[bytes]().union(*(self._walk or _Walk()).missing_by_path.values())
        return repository.missing_chunks(chunks) if chunks else set()

    def _is_walk_due(
        self, repository: Repository, recorded: set[bytes], needed: set[bytes], now_s: float
    ) -> bool:
        walk = self._walk
        if walk is None:
            return bool(recorded) or repository.placement.has_lost_packs
        if recorded - walk.lost_chunks or (walk.missing_by_path and not needed):
            return True
        if repository.head.seq == walk.seq or not (recorded or needed):
            return False
        if now_s - walk.at_s > _MAX_WALK_AGE_S:
            return True
        entries = _read_entries(repository, islice(walk.entries, _MAX_COMPARED_ENTRIES))
        return any(entry != walk.entries[path] for path, entry in entries.items())


def _read_entries(repository: Repository, paths: Iterable[str]) -> dict[str, Entry | None]:
    with repository.view() as view:
        return {path: view.entry(to_key(TreePath(path))) for path in paths}
