"""Lets clients wait until enough nodes have their writes.

    begin      before anything is written: reject the request if too few nodes are reachable
    check      in the writer thread, after the edit: the same check for the edited paths
    note       in the writer thread, once the edit is durable: record its position in the feed
    wait       wait until enough voters are past that position, or until the timeout

No message is sent for an individual write. Peers report their positions
(`cluster.acknowledgements.voters`), and one report releases all writers whose positions it has
passed.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import reduce
from typing import Final

from aeorsync.core.paths import ROOT, TreePath, from_key, is_system, to_key
from aeorsync.core.plurals import format_count
from aeorsync.core.replication.consistency import (
    Level,
    is_level_satisfied,
    required_voters,
    strictest_level,
)
from aeorsync.core.versions import Entry
from aeorsync.errors import OverloadedError, QuorumError, UnconfirmedError
from aeorsync.node.cluster.acknowledgements.voters import (
    Nodes,
    PeerPositions,
    QuorumExclusions,
    Voters,
)
from aeorsync.node.storage.commit.draft import Draft

LevelAt = Callable[[bytes], Level]
"""Returns the configured consistency level for the path with a tree key."""
MAX_WAITING: Final = 4096
"""Maximum number of requests that may wait for other nodes at a time."""
_MAX_KEYS: Final = 1000
"""A request that edits more keys is acknowledged only by a complete cycle."""
_MAX_EXCLUSION_GROUPS: Final = 1000
"""Maximum number of path groups per request; beyond it, the paths count as unknown."""


class WaitingWriter:
    """One request whose client waits for other nodes. It sees all operations of the request."""

    def __init__(
        self,
        writers: WaitingWriters,
        age: int,
        level: Level,
        path: TreePath | None,
        level_at: LevelAt | None = None,
    ) -> None:
        self.path = path  # None if only the request body identifies the paths
        self.has_edited = False
        # All keys that it has edited. Empty if they are too many, or one of `files` has changed.
        self.keys: list[bytes] = []
        self.files: dict[bytes, Entry] = {}  # what it has written there, apart from records
        self.filter_generation = (
            age  # `PeerPositions.filter_generation` when the voters were determined
        )
        # The required consistency level; the policies of the changed paths may raise it.
        self.level = level
        self._level_at = level_at
        self.seq = 0  # the last change of its commits; 0 while it has made none
        self.exclusions: set[QuorumExclusions] = (
            set()
        )  # which nodes cannot hold the paths it changed
        self.awaited_nodes: Nodes | None = None  # if set, it waits for these instead of a level
        self.released: asyncio.Future[None] | None = None
        self._writers = writers

    def check_edits(self, draft: Draft) -> None:
        """See `ChangeObserver.check_edits`; after a QuorumError the operation changes nothing."""
        voters = self._writers.voters
        keys = list(draft.edited)
        if self._level_at is not None:
            self.level = reduce(strictest_level, map(self._level_at, keys), self.level)
        exclusions = voters.exclusions_for_keys(keys)
        self._writers.require_quorum(self.level, exclusions)
        self.exclusions |= exclusions
        has_all_keys = bool(self.keys) or not self.has_edited
        fits = has_all_keys and len(self.keys) + len(keys) <= _MAX_KEYS
        self.keys = self.keys + keys if fits else []
        if fits:
            # A new dictionary, because another thread may be reading the old one.
            self.files = self.files | {
                key: entry for key, entry in draft.edited_entries if not is_system(from_key(key))
            }
        self.has_edited |= bool(keys)
        if len(self.exclusions) > _MAX_EXCLUSION_GROUPS:
            self.exclusions = {voters.unknown_path_exclusions}

    def on_committed(self, seq: int) -> None:
        """See `ChangeObserver.on_committed`."""
        self.seq = max(self.seq, seq)


class WaitingWriters:
    """All requests that wait for other nodes.

    Belongs to the event loop, except for `require_quorum`.
    """

    def __init__(
        self,
        positions: PeerPositions,
        voters: Voters,
        count: Callable[[], Awaitable[Voters]],
        wake: Callable[[], None],
        describe_transfers: Callable[[Collection[int]], Awaitable[str]],
    ) -> None:
        """``count`` returns the voters; ``wake`` wakes the event streams of all peers.

        For ``describe_transfers``, see `ConsistencyGuarantees.describe_transfers`.
        """
        self.voters = voters  # as of the last count
        self._positions = positions
        self._count_voters = count
        self._wake = wake
        self._describe_transfers = describe_transfers
        self.position_requests = 0  # number of explicit requests for the peers' positions
        self._waiting: dict[WaitingWriter, None] = {}

    @property
    def has_waiting_clients(self) -> bool:
        """Whether any client waits for other nodes."""
        return bool(self._waiting)

    @property
    def waiting(self) -> list[WaitingWriter]:
        """The waiting requests, oldest first."""
        return list(self._waiting)

    async def begin(
        self,
        level: Level,
        path: TreePath | None = None,
        *,
        level_at: LevelAt | None = None,
        is_done: bool = False,
    ) -> WaitingWriter:
        """Begin a request; the caller must call `end` afterwards.

        ``level_at`` is None if the client specified a level. Raises QuorumError if too few nodes
        are reachable, unless the request may already have been executed (``is_done``). Raises
        OverloadedError if too many requests are already waiting.
        """
        if len(self._waiting) >= MAX_WAITING:
            raise OverloadedError(
                f"{MAX_WAITING} clients are already waiting for other nodes; nothing was changed"
            )
        age, self.voters = self._positions.filter_generation, await self._count_voters()
        if not is_done:
            is_known = path is not None or not self.voters.filtered
            self.require_quorum(
                level,
                self.voters.exclusions_for_keys([to_key(path or ROOT)]) if is_known else set(),
            )
        writer = WaitingWriter(self, age, level, path, level_at)
        self._waiting[writer] = None
        return writer

    def observe(self) -> WaitingWriter:
        """Begin a request that has no level and is never rejected; `end` must follow."""
        writer = WaitingWriter(self, self._positions.filter_generation, "eventual", None)
        self._waiting[writer] = None
        return writer

    def end(self, writer: WaitingWriter) -> None:
        """End a request."""
        self._waiting.pop(writer, None)

    def require_quorum(self, level: Level, exclusions: set[QuorumExclusions]) -> None:
        """Raise QuorumError if too few nodes can be reached. Any thread may call this."""
        voters = self.voters
        reachable = self._positions.reachable_voters() | voters.own_vote
        for exclusion in exclusions:
            asked, present = voters.members - exclusion.absent, reachable - exclusion.unsure
            if not is_level_satisfied(level, present, asked, voters.own):
                others = len(present & asked - {voters.own})
                there = f"only {format_count(others, 'other node')}" if others else "no other node"
                problem, when = f"{there} can be reached", "when more nodes are online"
                missing = asked - present - exclusion.unsure - {voters.own}
                if late := sum(map(self._positions.is_catching_up, missing)):
                    nodes = format_count(late, "connected node has", "connected nodes have")
                    problem, when = f"{there} can confirm it ({nodes} not caught up)", "later"
                raise QuorumError(
                    f"{_format_needed_nodes(level, len(asked))} must hold this write, but "
                    f"{problem}; nothing was changed: try again {when}, or request a lower "
                    "consistency level"
                )

    async def wait(self, writer: WaitingWriter, timeout_s: float) -> Nodes:
        """Wait until enough nodes have a request's writes, and return those nodes.

        Raises UnconfirmedError on timeout. The writes are kept and continue to replicate.
        """
        is_old = not writer.has_edited  # the request made no change that would notify the peers
        writer.exclusions = writer.exclusions or {self.voters.unknown_path_exclusions}
        if not writer.has_edited:
            writer.exclusions |= self.voters.exclusions_for_retry(writer.path, writer.level)
        return await self._wait(writer, timeout_s, is_old=is_old)

    async def wait_for_nodes(self, writer: WaitingWriter, nodes: Nodes, timeout_s: float) -> Nodes:
        """Wait until some nodes have a request's cluster records, or until the timeout.

        Returns all peers that have them.
        """
        writer.awaited_nodes = nodes
        with suppress(UnconfirmedError):
            await self._wait(writer, timeout_s, is_old=not writer.has_edited)
        return self._positions.nodes_storing(writer.seq, writer.keys)

    async def wait_for_majority(self, seq: int, path: TreePath | None, timeout_s: float) -> None:
        """Wait until a majority holds all at and below a path up to ``seq``, or QuorumError."""
        age, self.voters = self._positions.filter_generation, await self._count_voters()
        writer = WaitingWriter(self, age, "quorum", path)
        writer.seq, writer.exclusions = seq, {self.voters.exclusions_for_read(path)}
        self._waiting[writer] = None
        try:
            await self._wait(writer, timeout_s, is_old=True)
        except UnconfirmedError as error:
            transfers = await self._describe_transfers(self._voters_without_write(writer))
            raise QuorumError(
                "this data has not reached a majority of the nodes yet, so a later read "
                f"could return an older version{transfers}; try again, or read the local "
                "copy without X-Read"
            ) from error
        finally:
            self.end(writer)

    async def _wait(self, writer: WaitingWriter, timeout_s: float, *, is_old: bool) -> Nodes:
        writer.released = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.timeout(timeout_s):
                if not self._has_enough_acknowledgements(writer):
                    if is_old:
                        self.position_requests += 1
                        self._wake()
                    await writer.released
        except TimeoutError:
            self.voters = await self._count_voters()
            if not self._has_enough_acknowledgements(writer):
                raise await self._make_unconfirmed_error(writer, timeout_s) from None
        return self._voters_with_write(writer)

    async def release_acknowledged(self) -> None:
        """Release the requests that have enough acknowledgements, after a peer's report."""
        self.voters = await self._count_voters()
        for writer in self.waiting:
            future = writer.released
            if (
                future is not None
                and not future.done()
                and self._has_enough_acknowledgements(writer)
            ):
                future.set_result(None)

    def _has_enough_acknowledgements(self, writer: WaitingWriter) -> bool:
        if writer.awaited_nodes is not None:
            return writer.awaited_nodes <= self._positions.nodes_storing(writer.seq, writer.keys)
        voters = self.voters
        return all(
            is_level_satisfied(
                writer.level,
                self._nodes_with_write(writer, exclusion) | voters.own_vote,
                voters.members - exclusion.absent,
                voters.own,
            )
            for exclusion in writer.exclusions
        )

    def _nodes_with_write(self, writer: WaitingWriter, exclusion: QuorumExclusions) -> Nodes:
        return self._positions.nodes_with_write(
            writer.seq, writer.filter_generation, exclusion, writer.keys
        )

    def _voters_with_write(self, writer: WaitingWriter) -> Nodes:
        """Return the voters that hold all that a request wrote."""
        held = [self._nodes_with_write(writer, exclusion) for exclusion in writer.exclusions]
        peers = frozenset.intersection(*held) if held else frozenset[int]()
        return (peers | self.voters.own_vote) & self.voters.members

    def _voters_without_write(self, writer: WaitingWriter) -> Nodes:
        return self.voters.members - self._voters_with_write(writer)

    async def _make_unconfirmed_error(
        self, writer: WaitingWriter, timeout_s: float
    ) -> UnconfirmedError:
        holders, voters = self._voters_with_write(writer), self.voters.members
        transfers = await self._describe_transfers(voters - holders)
        error = UnconfirmedError(
            f"written, but after {timeout_s:g} s only {len(holders)} of "
            f"{format_count(len(voters), 'node')} hold it, not {_format_level(writer.level)}"
            f"{transfers}; the write is kept and replicates automatically: repeat the request to "
            "wait for the other nodes"
        )
        error.details |= {
            "acknowledged_by": sorted(holders),
            "missing_nodes": sorted(voters - holders),
            "consistency": str(writer.level),
        }
        return error


def _format_level(level: Level) -> str:
    if isinstance(level, int):
        return format_count(level, "other node")
    return "all" if level == "strong" else "a majority"


def _format_needed_nodes(level: Level, voters: int) -> str:
    if isinstance(level, int):
        return format_count(level, "other node")
    return f"{required_voters(level, voters)} of {format_count(voters, 'node')}"
