"""Per-node helpers for files: authors, read tracking, pinned views and sorted folders."""

import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import UNSET

from aeorsync.core import dots
from aeorsync.core.auth.tokens import ROOT, SigningKey
from aeorsync.core.labels import ROOT_NAME
from aeorsync.core.versions import Version
from aeorsync.node.api.state.chunk_access import ChunkAccess
from aeorsync.node.api.state.dav_reads import DavReads
from aeorsync.node.storage.access.accounts import KEYS, Accounts
from aeorsync.node.storage.access.exposed_keys import ExposedKeyScanner
from aeorsync.node.storage.access.users import USERS
from aeorsync.node.storage.content.arrival_hashes import ArrivalHashes
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change
from aeorsync.node.storage.tree.views import (
    LIVE_QUERY_HOLD_S,
    LIVE_QUERY_MAX_LAG,
    LIVE_QUERY_MAX_VIEWS,
    PinnedViews,
)
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.wire.conflicts import Author
from aeorsync.wire.limits import MIB

_monotonic: Final = SystemClock().monotonic


MAX_SORTED_KEYS_BYTES: Final = 32 * MIB
"""Maximum size in bytes of the cached keys of all folders: about 400 000 names."""


class FileServices:
    """The file helpers of a node, shared by all revisions of its tree."""

    def __init__(
        self,
        repository: Repository,
        accounts: Accounts,
        key: SigningKey,
        wall: WallClock,
        index_folder: Path | None = None,
    ) -> None:
        self.authors = Authors(repository, accounts)
        self.collector = GarbageCollector(repository, wall, self._release_views)
        # Views of the trees that peers compare with theirs.
        self.comparison_views = PinnedViews(_monotonic)
        # Finds keys of the cluster among the files.
        self.exposed_keys = ExposedKeyScanner(repository, accounts, key)
        self.chunk_access = ChunkAccess(repository, wall, index_folder)
        self.arrival_hashes = ArrivalHashes(repository.store)
        self.dav_reads = DavReads(repository)
        self.sorted_folders = SortedFolderCache()
        # Views of trees that clients are reading page by page.
        self.paging_views = PinnedViews(_monotonic)
        # Views of the trees that clients of live queries have.
        self.live_query_views = PinnedViews(
            _monotonic, LIVE_QUERY_MAX_VIEWS, LIVE_QUERY_HOLD_S, LIVE_QUERY_MAX_LAG
        )

    def _release_views(self, seq: int) -> None:
        """Close older views that are not essential. Their readers start over."""
        self.live_query_views.close_expired(seq)
        self.comparison_views.close_expired(seq)


class Authors:
    """Finds who wrote a version, from the mark in its dot. Blocking; safe from any thread."""

    def __init__(self, repository: Repository, accounts: Accounts) -> None:
        """Read the keys and users when they are first needed, and again when they change."""
        self._accounts = accounts
        self._generation = 1
        self._cache: tuple[int, Mapping[int, Author]] = (0, {})
        repository.watch_records(self._invalidate_cache, KEYS, USERS)

    def author_of_version(self, version: Version) -> Author | None:
        """Return who wrote a version, or None if no key did or an older node accepted it.

        For a key that is no longer known, only the first digits of its id are available.
        """
        return self.author_of_mark(version.author)

    def author_of_mark(self, mark: int) -> Author | None:
        """Return the author whose key has this mark (`core.dots`). See `author_of_version`."""
        if mark == dots.NO_AUTHOR:
            return None
        return self._authors_by_mark().get(mark) or Author(key_id=f"{mark:08x}")

    def _authors_by_mark(self) -> Mapping[int, Author]:
        generation, known = self._cache
        if generation != self._generation:
            generation = self._generation
            users = {user.user_id: user.username for user in self._accounts.users.all()}
            users[ROOT] = ROOT_NAME
            known = {
                dots.author_mark_of_key(key.key_id): Author(
                    username=users.get(key.user_id),
                    label=key.label,
                    key_id=str(key.key_id),
                    is_link=key.public_link is not None or UNSET,
                )
                for key in self._accounts.all()
            }
            self._cache = (generation, known)
        return known

    def _invalidate_cache(self, _: list[Change]) -> None:
        self._generation += 1


class SortedFolderCache:
    """A thread-safe cache of the sorted keys of folders.

    A page by ``offset`` requires a walk of the whole folder, so the keys are cached for later
    pages. They stay valid until the folder changes, regardless of writes elsewhere. The cache key
    is a hash of the folder's state, the caller's access, the filter and the order.
    """

    def __init__(self) -> None:
        self._cache: dict[bytes, tuple[list[bytes], int]] = {}
        self._used: set[bytes] = set()
        self._lock = threading.Lock()

    def get(self, cache_key: bytes) -> list[bytes] | None:
        """Return the cached sorted keys, or None if the folder must be walked."""
        with self._lock:
            found = self._cache.pop(cache_key, None)
            if found is None:
                return None
            self._used.add(cache_key)
            self._cache[cache_key] = found
            return found[0]

    def put(self, cache_key: bytes, keys: list[bytes], size: int) -> None:
        """Cache sorted keys of ``size`` bytes, evicting the least recently used."""
        with self._lock:
            self._cache[cache_key] = keys, size
            self._used.add(cache_key)
            while sum(size for _, size in self._cache.values()) > MAX_SORTED_KEYS_BYTES:
                del self._cache[next(iter(self._cache))]

    def evict_unused(self) -> None:
        """Drop the keys that no request has used since the last call."""
        with self._lock:
            self._cache = {at: one for at, one in self._cache.items() if at in self._used}
            self._used = set()
