"""Compares this node's Merkle trees with a peer's, and merges the missing entries.

    roots      exchange the roots; if they are equal, the repair is done
    descend    request the tree nodes that differ, level by level (`core.tree.diff`)
    apply      merge the entries that differ, like a page of a pull (`cluster.pull.cycle`)

A repair finds the differences that the feed misses: after a truncated feed, a database restored
from an older copy, or a bug. It costs O(differences * height) tree nodes, in about as many round
trips as the trees have levels, and needs no more memory than one response.

The peer may write in the meantime, and drop a tree node before this node has requested it. The
differences below that tree node are then missed, so the descent restarts from the peer's current
roots. Differences that were already repaired no longer appear. A tree node that is missing from
this node's *own* tree is also requested, because the peer has it wherever the trees are equal.

If the peer lacks entries of this node, it is asked to run its own repair. On a peer connection
with filters, entries that do not match are skipped.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from msgspec.structs import replace

from aeorsync.core.batches import batched
from aeorsync.core.tree.diff import Difference, LocalTree, RemoteTreeWalk
from aeorsync.core.tree.nodes import Node, Reader
from aeorsync.errors import AeorError, BadRequestError, CorruptError, NotFoundError
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.cluster.pull.cycle import (
    NOTHING_PULLED,
    CycleReport,
    PeerContext,
    apply_entries,
    fetch_plan_contents,
    run_cycle,
)
from aeorsync.node.cluster.pull.plan import Problem, make_plan
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import View
from aeorsync.remote.peer import TreeNodesResponse
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.sync import KeyedEntry, pack

NODES_PER_REQUEST: Final = 128
"""Tree nodes per request."""
MAX_DESCENTS: Final = 5
"""Maximum number of descents per repair, if the peer keeps dropping tree nodes."""
_ENTRIES_PER_PAGE: Final = 4_000
_MAX_REFETCHED_NODES: Final = 1_000
_MAX_PAUSE_S: Final = 1.0
_RETRY_PAUSE_S: Final = 0.05
_TREE_UNAVAILABLE_MESSAGE: Final = (
    "the peer does not hold the tree that it reported: it writes faster than this node can "
    "read, or its tree is damaged; the differences found were repaired, and the rest will be "
    "retried"
)
Roots = tuple[bytes, bytes]
"""Hashes of a tree of live entries and of its tree of tombstones."""

_SMALL_LISTING: Final = 1_000
"""Number of entries below which a full listing is always cheap."""


@dataclass(slots=True)
class RepairReport:
    """The result of a repair."""

    round_trips: int = 0  # requests for tree nodes
    nodes: int = 0
    bytes: int = 0  # size of those requests and their responses
    compared: int = 0  # entries of either node that were compared
    refetched_nodes: int = 0  # missing nodes of this node's own tree that were fetched
    pulled: CycleReport = NOTHING_PULLED
    is_equal: bool = False
    is_ahead: bool = False  # whether the peer seems to lack entries of this node
    asked_peer: bool = False  # whether the peer was asked to run a repair itself
    # Roots of the peer's trees (live entries, tombstones) if this node now has all of their
    # entries that match its filter; None if an entry was rejected.
    merged_roots: Roots | None = None


async def run_repair(
    context: PeerContext,
    *,
    is_gentle: bool = True,
    asks_peer: bool = True,
    max_differences: int | None = None,
) -> RepairReport:
    """Compare the trees of both nodes, and merge every entry of the peer that differs.

    A gentle repair pauses after each step for as long as the step took. With ``asks_peer``, a peer
    that lacks entries of this node is asked to run its own repair. The repair stops after
    ``max_differences`` differences. Raises NotFoundError if the peer does not serve tree nodes to
    this node. Raises BadRequestError, and stores nothing invalid, if the peer sends data that is
    not part of its tree.
    """
    work = _Repair(context, is_gentle=is_gentle, max_differences=max_differences)
    report = await work.run()
    if report.is_ahead and asks_peer:
        # This node's repair is done, even if the peer cannot be asked now.
        with suppress(AeorError):
            await context.remote.wake(context.repository.head.node, repair=True)
            report.asked_peer = True
    return report


class _LostNodeError(CorruptError):
    """A node of this node's own tree is missing or damaged; ``name`` is its id."""

    def __init__(self, name: bytes, cause: CorruptError) -> None:
        super().__init__(cause.message)
        self.name = name


@dataclass(slots=True)
class _Repair:
    """One running repair. Belongs to one task."""

    context: PeerContext
    is_gentle: bool
    max_differences: int | None = None
    report: RepairReport = field(default_factory=RepairReport)
    live_descent: RemoteTreeWalk = field(init=False)
    tombstone_descent: RemoteTreeWalk = field(init=False)

    async def run(self) -> RepairReport:
        """Descend until all differences were seen, or `MAX_DESCENTS` times."""
        passes = 0
        while True:
            try:
                is_whole = await self._descend_once()
            except _LostNodeError as error:
                await self._refetch_node(error)
                continue
            passes += 1
            if is_whole or self._exceeds_limit():
                return self.report
            if passes == MAX_DESCENTS:
                self.report.pulled = self.report.pulled.with_problem(
                    Problem("/", _TREE_UNAVAILABLE_MESSAGE)
                )
                return self.report
            await asyncio.sleep(_RETRY_PAUSE_S * passes)

    async def _descend_once(self) -> bool:
        """Descend once from the peer's present roots; return whether all tree nodes were there."""
        header = (await self._request_nodes([])).header
        theirs = header.roots()
        self.live_descent, self.tombstone_descent = (
            RemoteTreeWalk(theirs[0]),
            RemoteTreeWalk(theirs[1]),
        )
        self.report.is_ahead = False
        await blocking.run(self._compare_roots)
        is_whole = True
        while not self._exceeds_limit() and (names := self._next_node_ids()):
            began = loop_time()
            response = await self._request_nodes(names)
            items = await blocking.run(self._compare, response)
            is_whole = is_whole and not response.missing
            for batch in batched(items, _ENTRIES_PER_PAGE):
                await self._apply_entries(list(batch))
            if self.is_gentle:
                spent = loop_time() - began
                await asyncio.sleep(min(spent, _MAX_PAUSE_S))
        is_whole = is_whole and not self._exceeds_limit()
        head = self.context.repository.head
        report = self.report
        report.is_equal = (head.root, head.tombstone_root) == theirs
        may_be_ahead = report.is_ahead or not self.context.connection.is_filtered
        report.is_ahead = may_be_ahead and not report.is_equal
        report.merged_roots = theirs if is_whole and not self.report.pulled.is_partial else None
        return is_whole

    def _exceeds_limit(self) -> bool:
        return self.max_differences is not None and self.report.compared > self.max_differences

    def _next_node_ids(self) -> list[bytes]:
        names = self.live_descent.needed_node_ids(NODES_PER_REQUEST)
        # A correct peer never has the same tree node in both trees. If it does, request it once.
        return list(
            dict.fromkeys(
                [*names, *self.tombstone_descent.needed_node_ids(NODES_PER_REQUEST - len(names))]
            )
        )

    async def _request_nodes(self, names: list[bytes]) -> TreeNodesResponse:
        response = await self.context.remote.fetch_tree_nodes(names)
        self.context.check_peer(response.header.node_id, response.header.database)
        self.report.round_trips += 1
        self.report.nodes += len(response.bodies)
        self.report.bytes += response.size
        return response

    # Comparing, in a thread

    def _descents_with_trees(self, view: View) -> Iterator[tuple[RemoteTreeWalk, LocalTree]]:
        """Yield each descent with our tree, in which a missing node raises `_LostNodeError`."""
        ours = self.context.repository.trees.local_trees(view.head)
        for descent, tree in zip((self.live_descent, self.tombstone_descent), ours, strict=True):
            yield descent, LocalTree(tree.root, partial(_read_node_or_report_loss, tree.read))

    def _compare_roots(self) -> None:
        with self.context.repository.view() as view:
            for descent, tree in self._descents_with_trees(view):
                self._filter_differences(descent.compare_roots(tree))

    def _compare(self, response: TreeNodesResponse) -> list[KeyedEntry]:
        """Process the tree nodes of a response; return the peer's entries that differ."""
        found: list[KeyedEntry] = []
        with self.context.repository.view() as view:
            for descent, tree in self._descents_with_trees(view):
                for name in filter(descent.needs_node, response.missing):
                    descent.abandon_subtree(name)
                for name, body in response.bodies.items():
                    if descent.needs_node(name):
                        try:
                            found += self._filter_differences(
                                descent.compare_node(name, body, tree)
                            )
                        except BadRequestError as error:
                            text = f"{self.context.connection.address} sent invalid tree data: "
                            raise BadRequestError(text + error.message) from error
        return found

    def _filter_differences(self, differences: Iterator[Difference]) -> list[KeyedEntry]:
        """Return the peer's entries among the differences that match the filters."""
        wanted = self.context.connection.filter
        found: list[KeyedEntry] = []
        for key, ours, theirs in differences:
            self.report.compared += 1
            if key_matches_filter(wanted, key):
                self.report.is_ahead |= ours is not None
                if theirs is not None:
                    found.append((key, theirs))
        return found

    # Applying the differences

    async def _apply_entries(self, items: list[KeyedEntry]) -> None:
        plan = await blocking.run(
            make_plan, self.context.repository, [pack(items)], self.context.connection.filter
        )
        complete = await fetch_plan_contents(self.context, plan)
        applied = await apply_entries(self.context, complete.new_entries)
        self.report.pulled = self.report.pulled.with_page(complete, applied, plan.entries_sent)

    async def _refetch_node(self, lost: _LostNodeError) -> None:
        """Fetch a missing node of this node's own tree from the peer, or raise CorruptError."""
        response = await self._request_nodes([lost.name])
        body = response.bodies.get(lost.name)
        if body is None or self.report.refetched_nodes >= _MAX_REFETCHED_NODES:
            text = f"{lost.message}, and {self.context.connection.address} does not hold it"
            raise CorruptError(text) from lost
        await blocking.run(self.context.repository.trees.repair_node, lost.name, body)
        self.report.refetched_nodes += 1


def _read_node_or_report_loss(read: Reader, name: bytes) -> Node:
    try:
        return read(name)
    except CorruptError as error:
        raise _LostNodeError(name, error) from error


async def run_first_cycle(context: PeerContext) -> CycleReport:
    """Run the first pull cycle with a peer, for which there is no cursor yet.

    The result is that of `run_cycle`. If this node has nearly the same files, comparing the trees
    costs far less than a listing of all entries, which the peer then skips. This happens in a
    mesh, between copies of a data folder, and after a cursor has become invalid. With few files or
    many differences, the listing is cheaper.
    """
    count = await blocking.run(_count_entries, context.repository)
    if count < _SMALL_LISTING and not context.connection.meshed:
        return await run_cycle(context)
    try:
        repair = await run_repair(
            context,
            is_gentle=False,
            asks_peer=False,
            max_differences=max(count // 10, _SMALL_LISTING),
        )
    except NotFoundError:  # the peer has a filter for this node, and so shows no tree
        return await run_cycle(context)
    # Rejected entries also appear in the listing, and may be available by then.
    before = replace(repair.pulled, problems=(), problem_count=0, failed_keys=(), space_needed=0)
    return await run_cycle(replace(context, merged_roots=repair.merged_roots), before=before)


def _count_entries(repository: Repository) -> int:
    with repository.view() as view:
        return view.count()
