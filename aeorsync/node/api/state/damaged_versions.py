"""Knows which versions need a lost chunk, whether they are current, old or in a snapshot.

A client asks about them before it gives up its own copy. So unlike `damaged_files`, a result is
never older than the last loss: callers wait for the walk. Replacing or deleting a version needs no
new walk, because the version stays the same.
"""

import asyncio
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final, NamedTuple

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Version
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.maintenance.scrub import list_file_chunks, list_kept_files
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.history import history
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.runtime import blocking

_MAX_VERSIONS: Final = 100_000
_MAX_WALK_AGE_S: Final = 600.0
"""After this time, a walk finds the new paths of damaged files, and drops expired versions."""


class DamagedVersion(NamedTuple):
    """A version of a file, and those of its chunks that were lost when it was found."""

    path: TreePath
    version: Version
    lost_chunks: frozenset[bytes]


@dataclass(frozen=True, slots=True)
class _Walk:
    """The commit and the monotonic time at which a walk began, and the chunks that it sought."""

    seq: int
    at_s: float
    lost_chunks: frozenset[bytes]


class DamagedVersions:
    """Remembers the last walk. Used on the event loop."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._updates = 0
        self._walk: _Walk | None = None
        self._versions: list[DamagedVersion] = []

    async def find(self, node: Node) -> list[DamagedVersion]:
        """Return the damaged versions: the same list for as long as they are the same."""
        begun_earlier = self._updates
        async with self._lock:
            if self._updates == begun_earlier:  # else an update has begun since this call
                self._updates += 1
                with suppress(CorruptError, UnavailableError, OSError):  # keep what is known
                    await blocking.run_shielded(
                        self._update, node.repository, node.wall.monotonic()
                    )
            return self._versions

    def _update(self, repository: Repository, now_s: float) -> None:
        lost = frozenset(repository.lost_chunks.list_to_fetch(sys.maxsize))
        walk, seq = self._walk, repository.head.seq
        if not (lost or repository.placement.has_lost_packs):
            self._walk, found = None, []
        elif (
            walk is None
            or not lost <= walk.lost_chunks
            or (seq != walk.seq and now_s - walk.at_s > _MAX_WALK_AGE_S)
        ):
            found = list(islice(_find_damaged(repository, lost), _MAX_VERSIONS))
            self._walk = _Walk(seq, now_s, lost)
        elif repository.placement.has_lost_packs:
            return
        else:
            found = [one for one in self._versions if not lost.isdisjoint(one.lost_chunks)]
            self._walk = replace(walk, lost_chunks=lost)
        if found != self._versions:
            self._versions = found


def _find_damaged(repository: Repository, lost: frozenset[bytes]) -> Iterator[DamagedVersion]:
    has_lost_packs = repository.placement.has_lost_packs  # whose chunks are not recorded as lost
    try:
        for path, version in list_kept_files(repository):
            chunks = frozenset(list_file_chunks(repository, version.content))
            lacking = repository.missing_chunks(chunks) if has_lost_packs else chunks & lost
            if lacking:
                yield DamagedVersion(path, version, frozenset(lacking))
    except CorruptError:
        return  # the attention list reports a damaged database


def filter_visible(
    repository: Repository, versions: Iterable[DamagedVersion], access: Access
) -> Iterator[DamagedVersion]:
    """Yield the versions that a caller may read, and that were not purged. Blocking."""
    for one in versions:
        with suppress(CorruptError):
            if _is_visible(repository, one.path, one.version, access):
                yield one


def _is_visible(repository: Repository, path: TreePath, version: Version, access: Access) -> bool:
    if access.may_read(path):
        known = history(repository, path, access)
        kept = [*(past.version for past in known.past), *(step.version for step in known.steps)]
        return any(one.content == version.content for one in kept)
    with repository.view() as view:  # the caller's share may have been renamed since
        whereabouts = Whereabouts(view, access)
        return any(
            past.version.content == version.content
            and whereabouts.could_read(path, past.until, past.version.created)
            for past in past_versions(view, path)
        )
