"""Knows which current files need a lost chunk, and whether the database is damaged.

Only a walk of the tree can find those files. A node without lost chunks never walks.
Otherwise it walks again only for one of these reasons:

reason                                      because
another chunk was lost                      other files may need it
a damaged file has changed                  it may have moved
the tree has changed, and the walk is old   a damaged file may have been restored from the trash
"""

import sys
import threading
from dataclasses import dataclass, field
from typing import Final

from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Entry
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.maintenance.scrub import find_unreadable_files
from aeorsync.node.storage.repository import Repository

_MAX_WALK_AGE_S: Final = 600.0


@dataclass(frozen=True, slots=True)
class _Walk:
    """The result of a walk of the tree.

    Attributes:
        seq: The sequence number of the last commit before the walk.
        at_s: The monotonic time of the walk.
        lost_chunks: The chunks that were known to be lost when it ended.
        missing_by_path: The chunks that each damaged file lacked.
        entries: The entries of those files, in the same order.
    """

    seq: int = 0
    at_s: float = 0.0
    lost_chunks: set[bytes] = field(default_factory=set)
    missing_by_path: dict[str, set[bytes]] = field(default_factory=dict)
    entries: list[Entry | None] = field(default_factory=list)


class DamagedFiles:
    """Remembers the last walk. Blocking and thread-safe.

    Attributes:
        is_database_damaged: Whether a walk or the last check of the node met a damaged tree node.
    """

    def __init__(self) -> None:
        self.is_database_damaged = False
        self._lock = threading.Lock()
        self._walk = _Walk()
        self._paths: list[str] = []

    def list_paths(self, repository: Repository, now_s: float) -> list[str]:
        """Return the damaged files. During another caller's walk, return the previous result."""
        if self.is_database_damaged:  # a walk would fail again
            return self._paths
        if self._lock.acquire(blocking=False):
            try:
                self._paths = self._find_paths(repository, now_s)
            except CorruptError:
                self.is_database_damaged = True
            except UnavailableError, OSError:
                pass  # keep what is known
            finally:
                self._lock.release()
        return self._paths

    def _find_paths(self, repository: Repository, now_s: float) -> list[str]:
        recorded = set(repository.lost_chunks.list_to_fetch(sys.maxsize))
        lost = recorded | self._find_needed_chunks(repository)
        if not lost:
            self._walk = _Walk()
            return []
        if self._is_walk_due(repository, lost, now_s):
            seq = repository.head.seq
            files = find_unreadable_files(repository)
            lost.update(*files.values())
            self._walk = _Walk(
                seq=seq,
                at_s=now_s,
                lost_chunks=lost,
                missing_by_path=files,
                entries=_read_entries(repository, files),
            )
        # The store forgets a lost chunk after a week. Record it again while a file needs it, or
        # else the damage would be unknown after a restart.
        if forgotten := self._find_needed_chunks(repository) - recorded:
            repository.store.quarantine(forgotten)
        return sorted(path for path, chunks in self._walk.missing_by_path.items() if chunks & lost)

    def _find_needed_chunks(self, repository: Repository) -> set[bytes]:
        """Return the chunks that the damaged files of the last walk still lack."""
        chunks = set[bytes]().union(*self._walk.missing_by_path.values())
        return repository.missing_chunks(chunks) if chunks else set()

    def _is_walk_due(self, repository: Repository, lost: set[bytes], now_s: float) -> bool:
        walk = self._walk
        if lost - walk.lost_chunks:
            return True
        if repository.head.seq == walk.seq:
            return False
        if now_s - walk.at_s > _MAX_WALK_AGE_S:
            return True
        return _read_entries(repository, walk.missing_by_path) != walk.entries


def _read_entries(repository: Repository, files: dict[str, set[bytes]]) -> list[Entry | None]:
    with repository.view() as view:
        return [view.entry(to_key(TreePath(path))) for path in files]
