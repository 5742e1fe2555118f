"""Fetches the content that belongs on this node and is not here.

That is so after the placement has changed: a node has joined, or was away for so long that others
take over its copies, or somebody has said anew how many copies a folder has. It is also so when an
entry came from a node that did not have the file itself, or somebody copied such a file here.

The keeper compares everything that is here with what belongs here (`cluster.placement.survey`),
but only when there is a reason, and then fetches over the links to the nodes that may have it,
within their speed limits.
"""

import asyncio
from collections.abc import Callable
from contextlib import closing
from itertools import islice
from typing import Final

import msgspec

from aeorsync.cluster.placement.holdings import PAST_FOR, Holdings
from aeorsync.cluster.placement.survey import Found, is_here, lacking_past, survey
from aeorsync.cluster.pull.fetch import groups
from aeorsync.cluster.source import ContentFetcher
from aeorsync.core.paths import from_key
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.versions import Content
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.views import is_system_key
from aeorsync.wire.limits import MIB

LOOK_S: Final = 2.0
"""Seconds between two looks for a reason."""
AGAIN_S: Final = 30.0
"""Seconds until the next attempt, if not everything could be fetched."""
MAX_LACKING: Final = 100_000
"""Files that are fetched before everything is compared again."""
_GROUP_BYTES: Final = 16 * MIB
_PATHS: Final = 10
_NOBODY: Final = "no node that can be reached has them"

PAST_PAUSE_S: Final = 300.0
"""Seconds between two looks, if nothing has changed which nodes keep what."""
_MAX_PAST: Final = 100_000
"""Files that one look finds; the next one finds the others."""

_log = get_logger(__name__)


class Moves(msgspec.Struct, frozen=True):
    """How far this node is with what belongs on it.

    Attributes:
        is_complete: Whether all content is here that belongs here.
        lacking: Files that are still to be fetched, as far as known.
        lacking_bytes: Their size.
        paths: Where the first of them are; records of the system are left out.
        fetched: Files that were fetched since the node started.
        fetched_bytes: Their size.
        bytes_per_s: How fast the last ones came.
        spare: Files that are here and belong on other nodes, as of the last look.
        spare_bytes: Their size.
        problem: Why the rest could not be fetched; None without a problem.
    """

    is_complete: bool = True
    lacking: int = 0
    lacking_bytes: int = 0
    paths: list[str] = []
    fetched: int = 0
    fetched_bytes: int = 0
    bytes_per_s: int = 0
    spare: int = 0
    spare_bytes: int = 0
    problem: str | None = None

    @property
    def told(self) -> str:
        """What anybody may know of a node that was started without some of its packs."""
        lost = "it was started without some of its packs"
        if not self.lacking:
            return f"{lost}, and finds out what it lacks"
        because = "" if self.problem is None else f"; {self.problem}"
        return f"{lost}, and fetches what it lacks: {self.lacking} files are missing{because}"


NO_MOVES: Final = Moves()


class Keeper:
    """Brings content to this node. Belongs to one event loop."""

    def __init__(self, holdings: Holdings, source: ContentFetcher, replace_after_s: float) -> None:
        """After ``replace_after_s``, others take over the copies of a missing node."""
        self._repository, self._placement = holdings.repository, holdings.repository.placement
        self._links = holdings.links
        self._holdings = holdings
        self._source = source
        self._replace_after_s = replace_after_s
        self._past = PastKeeper(holdings.repository, source)
        self._told: str | None = None
        self._last: tuple[int, list[Content]] = (0, [])
        self.moves = NO_MOVES
        # Called when it has changed which nodes keep what, and when all of it is here.
        self.tell: Callable[[str, Moves], object] = lambda *_: None

    async def run(self) -> None:
        """Bring what belongs here, whenever there is a reason; runs until cancelled."""
        now, again_at = asyncio.get_running_loop().time, 0.0
        while True:
            await asyncio.sleep(LOOK_S)
            if self._note_failed() or now() >= again_at:
                again_at = 0.0 if await self.look() else now() + AGAIN_S

    async def look(self) -> bool:
        """Bring what belongs here, if there is a reason; return whether nothing is missing."""
        self._note_failed()
        if self._is_as_it_was() and await bridge.run(self._lacks_still):
            return False  # to compare everything again would find the same
        (digest, before), owes = await bridge.run(self._reason)
        is_whole = digest == before
        if self._told not in {None, digest}:
            self.moves = msgspec.structs.replace(self.moves, is_complete=is_whole)
            self.tell(digest, self.moves)
        self._told = digest
        if not is_whole or owes:
            if not await self._complete():
                return False
            await bridge.run(self._placement.note_whole, digest, before)
            if not is_whole:
                self.tell(digest, self.moves)
        await self._past.look(digest)
        return True

    def _is_as_it_was(self) -> bool:
        """Whether nobody could be asked at the last look, nobody can now, and nothing changed."""
        is_alone = self.moves.problem == _NOBODY and not self._has_peers
        return is_alone and self._last[0] == self._repository.head.seq

    def _lacks_still(self) -> bool:
        """Whether the first files that were missing still are; clients may send them. Blocking."""
        return not any(is_here(self._repository, content) for content in self._last[1])

    def _reason(self) -> tuple[tuple[str, str], bool]:
        """Return what tells whether anything may be missing. Blocking."""
        return self._placement.begin(), self._placement.owes

    def _note_failed(self) -> bool:
        """Find out which nodes have been away for too long; return whether that has changed."""
        failed = frozenset(
            link.record.peer_id
            for link in self._links().values()
            if link.presence.state is Presence.FAILED
            and (link.presence.silence_s or 0.0) > self._replace_after_s
        )
        if failed == self._placement.failed:
            return False
        _log.info("others take over the copies of nodes that are away", nodes=sorted(failed))
        self._placement.failed = failed
        return True

    async def _complete(self) -> bool:
        """Fetch everything that belongs here; return whether nothing is missing any more."""
        owed = await bridge.run(lambda: self._placement.owed)
        if owed is not None:
            # A debt is noted before the commit that causes it can be seen.
            await bridge.await_result(self._repository.commit(lambda _: None))
        seq = self._repository.head.seq
        found = await bridge.run(self._look)
        self._last = seq, list(islice(found.lacking, _PATHS))
        size = sum(content.size for content in found.lacking)
        self._holdings.has_spare |= bool(found.spare)
        keys = (key for key in found.lacking.values() if not is_system_key(key))
        self.moves = msgspec.structs.replace(
            self.moves,
            is_complete=not found.lacking,
            lacking=len(found.lacking),
            lacking_bytes=size,
            paths=[*map(from_key, islice(keys, _PATHS))],
            spare=len(found.spare),
            spare_bytes=sum(one.content.size for one in found.spare),
            problem=None,
        )
        if not found.lacking:
            await bridge.run(self._repository.flush)  # before it is noted that nothing is missing
            if owed is not None:
                paid = self._repository.commit(lambda _: self._placement.pay(owed))
                await bridge.await_result(paid)
            return True
        _log.info("fetching files that belong here now", files=len(found.lacking), bytes=size)
        if not self._has_peers:
            self.moves = msgspec.structs.replace(self.moves, problem=_NOBODY)
            return False
        is_whole = True
        for group in groups(found.lacking, _GROUP_BYTES):
            is_whole = await self._bring(group) and is_whole
        # Whatever was written meanwhile is compared, too.
        return is_whole and await self._complete()

    def _look(self) -> Found:
        """Compare everything. Blocking."""
        whole = Found({}, [])
        with closing(survey(self._repository, looks_here=True)) as steps:
            for found in steps:
                whole.lacking.update(found.lacking)
                whole.spare.extend(found.spare)
                if len(whole.lacking) > MAX_LACKING:
                    break
        return whole

    @property
    def _has_peers(self) -> bool:
        return any(link.is_active for link in self._links().values())

    async def _bring(self, contents: list[Content]) -> bool:
        """Fetch some files from whoever has them; return whether all are here."""
        now = asyncio.get_running_loop().time
        began = now()
        left, problem = await self._source.fetch_files(contents, is_own=True)
        brought = len(contents) - len(left)
        size = sum(one.size for one in contents) - sum(one.size for one in left)
        moves = self.moves
        self.moves = msgspec.structs.replace(
            moves,
            lacking=moves.lacking - brought,
            lacking_bytes=moves.lacking_bytes - size,
            fetched=moves.fetched + brought,
            fetched_bytes=moves.fetched_bytes + size,
            bytes_per_s=round(size / max(now() - began, 0.001)),
            problem=(problem or _NOBODY) if left else moves.problem,
        )
        return not left


class PastKeeper:
    """Brings old versions and deleted files to this node. Belongs to one event loop.

    Where a folder limits its copies, the nodes that keep a file keep its past, too. The present
    comes first: this begins when all of that is here, and ends when any is missing. Then it looks
    every few minutes, and at once when it has changed which nodes keep what.

    What this node let go to make room does not come back (`storage.maintenance.eviction`).
    """

    def __init__(self, repository: Repository, source: ContentFetcher) -> None:
        self._repository, self._placement = repository, repository.placement
        self._source = source
        self._digest = self._tried = ""
        self._graves: bytes | None = None
        self._again_at = 0.0

    async def look(self, digest: str) -> None:
        """Bring what is missing, if it is time to look; the present is here.

        That is so for the placement with this `Placement.digest`.
        """
        now = asyncio.get_running_loop().time
        if not digest or (digest == self._digest and now() < self._again_at):
            return
        graves = self._repository.head.graves
        if (digest, graves) == (self._digest, self._graves):
            return
        lacking = await bridge.run(self._lacking)
        left, is_broken = len(lacking), False
        for group in groups(lacking):
            if await bridge.run(self._is_overtaken, digest):
                return
            missing, problem = await self._source.fetch_files(group, is_own=True)
            left -= len(group) - len(missing)
            is_broken |= problem is not None
        await bridge.run(self._repository.flush)
        if lacking:
            _log.info(
                "old versions fetched that belong here", files=len(lacking) - left, left=left
            )
        if len(lacking) > _MAX_PAST and left < len(lacking):
            return  # the next look goes on at once, and until then nothing counts as lost
        if is_broken and digest != self._tried:
            self._tried = digest  # the same, once: a peer may have gone for a moment
            return
        if digest != self._digest:
            await bridge.run(PAST_FOR.write, self._repository, digest)
        self._digest, self._graves = digest, None if left else graves
        self._again_at = now() + PAST_PAUSE_S

    def _lacking(self) -> list[Content]:
        found: dict[Content, bytes] = {}
        if self._repository.store.room.is_short:
            return []
        with closing(lacking_past(self._repository)) as steps:
            for some in steps:
                found.update(some)
                if len(found) > _MAX_PAST:
                    break
        return [*found]

    def _is_overtaken(self, digest: str) -> bool:
        """Return whether something of the present may be missing. Blocking."""
        return self._placement.owes or self._placement.digest != digest
