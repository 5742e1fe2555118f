"""Decides which chunks a caller may read or commit, given their hashes.

    a caller with rules       chunks of versions it may read; to commit, also those it uploaded
    a caller without rules    all chunks, except those that only the system namespace holds

A denied chunk gets the same response as a missing chunk. A refusal has a minimum duration, which
hides the difference between their lookups. See `storage.chunk_access`.

`identity_of` computes the hash that identifies a file or symlink, with its path, in responses.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain, takewhile
from pathlib import Path
from typing import Final

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import file_identity, symlink_identity
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import SYSTEM, TreePath, from_key, parse, to_key
from aeorsync.core.versions import HASH_SIZE, REF_SIZE, Version, decode_entry
from aeorsync.node.storage.chunk_access import (
    LISTED_ACCESS_MS,
    TimestampedIdSet,
    UploadedChunks,
    file_chunk_ids,
)
from aeorsync.node.storage.chunk_index import ChunkIndex
from aeorsync.node.storage.content.assembly import FilePlan
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change
from aeorsync.node.storage.tree.snapshot_records import FORKS
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.sync import KeyedEntry

MAX_CACHED_RULE_SETS: Final = 32
"""Maximum number of rule sets whose listed chunks are remembered."""
_MAX_CONCURRENT_WALKS: Final = 2
_IDS_PER_LOOKUP: Final = 2000
_SEARCH_S: Final = 1e-6
"""About four times the duration of a search for one chunk in one folder."""
_OVERHEAD_SEARCHES: Final = 8
_MIN_REFUSAL_S: Final = 0.003
"""Covers the call of the index, and the rule checks for files hidden in a readable folder."""
_FORKS_KEY = to_key(FORKS)


@dataclass(slots=True)
class _RuleSetCache:
    """The chunks listed to callers with the same rules, and the lock for their tree walks."""

    listed: TimestampedIdSet = field(default_factory=TimestampedIdSet)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class ChunkAccess:
    """Decides which chunks callers may read or commit. Async methods belong to one event loop."""

    def __init__(self, repository: Repository, wall: WallClock, folder: Path | None) -> None:
        self.index = ChunkIndex(repository, wall, folder)
        # Callers take turns between the steps of the index, and occupy no thread while they wait.
        self._index_lock = asyncio.Lock()
        self._repository = repository
        self._wall = wall
        self._uploaded = UploadedChunks(repository.store, wall)
        self._rule_set_caches = BoundedDict[bytes, _RuleSetCache](MAX_CACHED_RULE_SETS)
        self._walks = asyncio.Semaphore(_MAX_CONCURRENT_WALKS)
        self._system_only_cache: frozenset[bytes] | None = None
        self._generation = 0
        repository.watch_records(self._invalidate, SYSTEM)

    async def filter_readable(self, access: Access, ids: Collection[bytes]) -> set[bytes]:
        """Return the given chunks that a caller with this access may read."""
        if access.is_unrestricted:
            return set(ids) - await self.system_only_chunks()
        now_ms = self._wall.now_ms()
        listed = self._cache_for(access).listed
        readable = await blocking.run(listed.find_present, ids, now_ms - LISTED_ACCESS_MS)
        rest = [name for name in ids if name not in readable]
        searches = len(rest) * (len(access.allowed_roots(Op.READ)) + _OVERHEAD_SEARCHES)
        refuse_at = loop_time() + _MIN_REFUSAL_S + searches * _SEARCH_S
        while rest and not access.is_nobody:
            batch = rest[-_IDS_PER_LOOKUP:]
            async with self._index_lock:
                indexed = await blocking.run(self.index.filter_readable, access, batch, now_ms)
            if indexed is not None:
                readable |= indexed
                del rest[-_IDS_PER_LOOKUP:]
        if not readable.issuperset(ids):
            await asyncio.sleep(refuse_at - loop_time())
        return readable

    async def update_index(self) -> None:
        """Index all changed files, so that no request has to."""
        while not self._repository.store.disk_space.is_low:
            async with self._index_lock:
                if await blocking.run(self.index.update):
                    return

    async def filter_committable(
        self, owner: bytes, access: Access, ids: Collection[bytes]
    ) -> set[bytes]:
        """Return the given chunks that a caller may commit: readable, or uploaded by it."""
        found = await self.filter_readable(access, ids)
        rest = [name for name in ids if name not in found]
        return (
            found | await blocking.run(self._uploaded.filter_uploaded, owner, rest)
            if rest
            else found
        )

    async def record_uploads(
        self, owner: bytes, access: Access, ids: Collection[bytes]
    ) -> set[bytes]:
        """Record which caller uploaded chunks that are now stored. Durable on return.

        Returns the chunks that the same caller is known to have uploaded before.
        """
        recorded = set(ids)
        if access.is_unrestricted:
            recorded &= await self.system_only_chunks()
        return (
            await blocking.run(self._uploaded.record_upload, owner, recorded)
            if recorded
            else recorded
        )

    async def record_commit(self, owner: bytes, access: Access, plans: Iterable[FilePlan]) -> None:
        """Note that a caller has committed these files."""
        if not access.is_unrestricted:
            readable = (plan.chunks for plan in plans if access.may_read(parse(plan.path)))
            await blocking.run(
                self._uploaded.remove_committed, owner, chain.from_iterable(readable)
            )

    async def allow_temporarily(self, access: Access, ids: Collection[bytes]) -> None:
        """Let callers with this access read chunks for a while, because a response lists them."""
        if ids and not access.is_unrestricted:
            now_ms = self._wall.now_ms()
            listed = self._cache_for(access).listed
            await blocking.run(listed.remove_older_than, now_ms - LISTED_ACCESS_MS)
            await blocking.run(listed.add, ids, now_ms)

    async def find_file(self, access: Access, identity: bytes) -> tuple[TreePath, Version] | None:
        """Return a file with this identity (`identity_of`) that the caller may read."""
        async with self._cache_for(access).lock, self._walks:
            return await blocking.run(_find_file, self._repository, access, identity)

    async def system_only_chunks(self) -> frozenset[bytes]:
        """Return the chunks that only the system namespace holds; only peers may read them."""
        while self._system_only_cache is None:
            generation = self._generation
            found = await blocking.run(_system_chunks, self._repository)
            if generation == self._generation:
                self._system_only_cache = found
                return found
        return self._system_only_cache

    def _cache_for(self, access: Access) -> _RuleSetCache:
        digest = access.digest
        known = self._rule_set_caches.get(digest)
        if known is None:
            known = _RuleSetCache()
        # A request that is using evicted rules keeps them until it ends.
        self._rule_set_caches[digest] = known
        return known

    def _invalidate(self, _: list[Change]) -> None:
        self._generation += 1
        self._system_only_cache = None


def _find_file(
    repository: Repository, access: Access, identity: bytes
) -> tuple[TreePath, Version] | None:
    wanted = identity.hex()
    with repository.view() as view:
        for bound in access.allowed_roots(Op.READ):
            for key, data in chain(_live_entry_at(view, bound), view.walk(TreePath(bound))):
                path = from_key(key)
                if not access.may_read(path):
                    continue
                visible = visible_versions(decode_entry(data))
                for version in visible.sides:
                    if version.is_live_file and identity_of(path, version) == wanted:
                        return path, version
    return None


def _live_entry_at(view: View, path: str) -> Iterator[KeyedEntry]:
    key = to_key(TreePath(path))
    data = view.live_data(key) if key and not is_system_key(key) else None
    return iter(()) if data is None else iter([(key, data)])


def _system_chunks(repository: Repository) -> frozenset[bytes]:
    """Return every chunk of the files in the system namespace, deleted ones included.

    Files in forks are left out: root may read them, and the tree may have the same chunks.
    """
    found: set[bytes] = set()
    with repository.view() as view:
        for walk in (view.walk, view.tombstones):
            before = takewhile(lambda item: item[0] <= _FORKS_KEY, walk(SYSTEM, system=True))
            for _, data in chain(before, walk(SYSTEM, system=True, after=_FORKS_KEY + b"\1")):
                for version in decode_entry(data).versions:
                    found.update(file_chunk_ids(repository, version.content))
    return frozenset(found)


def identity_of(path: TreePath, version: Version) -> str:
    """Return the identity hash of a file or symlink, or an empty string for a folder."""
    if version.is_symlink:
        return symlink_identity(path, version.target).hex()
    if version.is_folder:
        return ""
    refs = version.content.refs
    ids = b"".join([refs[at : at + HASH_SIZE] for at in range(0, len(refs), REF_SIZE)])
    return file_identity(path, version.media_type, ids).hex()
