"""Lets this node leave the cluster without removing the only copy of any data.

    begin      the node marks its role as leaving. It then rejects client writes, and the
               placement excludes it, so the other nodes fetch the files that it stored for them
    placed     each local file with limited copies is confirmed by all of its new holders
    rest       one other node has all fully replicated data: it has acknowledged all changes or
               has the same tree, and it has all trees of snapshots and forks. It verifies all
               files first
    history    that node fetches deleted files and old versions (`history_handover`). Versions
               that it cannot accept are counted, and do not block leaving
    done       the node may be switched off

Nothing is dropped locally, and only the role record is stored. After a restart all checks
therefore run again, and cancelling only requires a change of that record.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from itertools import islice
from math import inf
from typing import Final

from msgspec.structs import replace

from aeorsync.core.batches import batched
from aeorsync.core.paths import from_key
from aeorsync.core.policies import to_glob
from aeorsync.core.write_permissions import EVERYTHING
from aeorsync.errors import AeorError, ConflictError, QuorumError
from aeorsync.node.cluster.acknowledgements.guarantees import ConsistencyGuarantees
from aeorsync.node.cluster.acknowledgements.voters import Nodes
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import active_aeorsync_connections
from aeorsync.node.cluster.placement.confirmations import MAX_PER_REQUEST, StorageConfirmations
from aeorsync.node.cluster.placement.content_scan import (
    SurplusFile,
    iter_replicated_files,
    scan_placement,
)
from aeorsync.node.cluster.placement.history_handover import HistoryHandover
from aeorsync.node.cluster.snapshot_trees import SnapshotTreeFetcher
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.commit.tree_retention import COMPLETE_TREES
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time, wait_for_event
from aeorsync.runtime.log import get_logger
from aeorsync.wire.holdings import HoldingRequest
from aeorsync.wire.members import LeavingState

POLL_S: Final = 2.0
"""Seconds between checks of the other nodes' progress."""
_POSITION_REQUEST_TIMEOUT_S: Final = 5.0

RETRY_S: Final = 5.0
"""Seconds before confirmations are requested again, if none was received."""
CONFIRMATION_ROUND_S: Final = 60.0
"""Time during which confirmations are retried before the next full comparison."""
MAX_UNCONFIRMED_FILES: Final = 100_000
"""Maximum number of unconfirmed files to track at a time; the rest are counted later."""
_BATCH_FILES: Final = 500
_MAX_CONFIRMED: Final = 1_000_000

_MAX_VERIFIED_FILES: Final = 5_000_000

_log = get_logger(__name__)


NOT_LEAVING: Final = LeavingState()


class Departure:
    """Runs this node's departure from the cluster. Belongs to one event loop."""

    def __init__(
        self,
        context: PeerConnectionContext,
        holdings: StorageConfirmations,
        guarantees: ConsistencyGuarantees,
        trees: SnapshotTreeFetcher,
    ) -> None:
        self._repository, self._placement = context.repository, context.repository.placement
        self._node_id, self._rights, self._dial = context.node_id, context.rights, context.dial
        self._holdings = holdings
        self._guarantees = guarantees
        self._trees = trees
        self._checked_roots: Collection[bytes] = ()
        self._files = FileHandover(context.repository, holdings)
        self._verification = RemoteVerification(context.repository, holdings)
        self._history = HistoryHandover(context.repository, holdings)
        self._must_retry = False
        self._state = LeavingState(leaving=self._placement.roles.own_role.leaving)
        self._state_changed = asyncio.Event()
        self._state_changed.set()

    @property
    def state(self) -> LeavingState:
        """The progress of the departure."""
        files = self._files
        if not self._state.leaving or self._state.done:
            return self._state
        return replace(
            self._state,
            files=files.files,
            bytes=files.size,
            deleted=files.deleted,
            problem=self._state.problem or files.problem,
        )

    async def begin(self, by: Intent = NODE_INTENT) -> None:
        """Mark this node as leaving; durable on return.

        Calling this again retries the deleted files and old versions that no other node accepted.
        Raises ConflictError, and changes nothing, if too few other nodes remain.
        """
        if await blocking.run(self._is_leaving):
            if self._state.deleted and not self._state.removed:
                self._state, self._must_retry = LeavingState(leaving=True), True
                self._state_changed.set()
            return
        if not await self._reachable_remaining_nodes():
            raise ConflictError(
                "no other node that replicates all files can be reached, so this node cannot "
                "leave; nothing was changed. Start another node. If all others are behind NAT, "
                "wait until they are in sync, and run this on one of them: "
                "aeorsync cluster remove NAME"
            )
        await blocking.run(self._require_enough_remaining_nodes)
        await self._set_leaving(by, leaving=True)

    async def cancel(self, by: Intent = NODE_INTENT) -> None:
        """Cancel the departure; durable on return."""
        if await blocking.run(self._is_leaving):
            await self._set_leaving(by, leaving=None)

    async def request_removal(self) -> bytes:
        """Have another node remove this node permanently; return its response.

        Raises ConflictError if this node may not be switched off yet.
        """
        replicas = await self._full_replicas() if self._state.done else []
        connection = self._holdings.connection_to(replicas[0]) if replicas else None
        if connection is None:
            raise ConflictError(
                "a node cannot remove itself: send the request to another node, or let this "
                "node leave first (aeorsync cluster leave)"
            )
        # The connection closes during this request.
        async with self._dial(connection.record.address) as remote:
            response = await remote.connection.call("DELETE", f"/sync/members/{self._node_id}")
        self._state = replace(self._state, removed=True)
        return response

    async def _set_leaving(self, by: Intent, *, leaving: bool | None) -> None:
        await blocking.await_result(
            self._placement.roles.update(self._node_id, {"leaving": leaving}, by)
        )
        self._state, self._must_retry = LeavingState(leaving=bool(leaving)), True
        self._state_changed.set()

    def _is_leaving(self) -> bool:
        return self._placement.is_leaving

    def _require_enough_remaining_nodes(self) -> None:
        """Check that the others can keep as many copies as the folders ask for. Blocking."""
        for folder, rule in self._placement.rules().items():
            holders = self._placement.placement_map(rule, frozenset((self._node_id,))).partitions
            left, wanted = min(map(len, holders)), rule[0] or 1
            if left < wanted:
                raise ConflictError(
                    f"{to_glob(folder)} needs {wanted} nodes, and without this one there are"
                    f" {left}; nothing was changed: add a node, or ask for fewer copies"
                    " (aeorsync policies set)"
                )

    async def run(self) -> None:
        """Track the handover while this node is leaving; runs until cancelled."""
        confirmed: str | None = None
        while True:
            await wait_for_event(self._state_changed, POLL_S if self._state.leaving else None)
            self._state_changed.clear()
            if not await blocking.run(self._is_leaving):
                self._state, confirmed = NOT_LEAVING, None
                self._files.reset("")
            elif not self._state.removed:
                confirmed = await self._check_progress(confirmed)

    async def _check_progress(self, confirmed: str | None) -> str | None:
        """Check the progress of the handover.

        Takes and returns the placement digest for which all files are confirmed, or None.
        """
        if self._must_retry:
            self._must_retry, confirmed = False, None
        digest = await blocking.run(lambda: self._placement.digest)
        try:
            if digest != confirmed:
                self._state = LeavingState(leaving=True)
                self._history.reset()
                if not await self._files.wait_until_confirmed(digest):
                    return None
            await self._check_new_trees()
            replicas = await self._full_replicas()
            is_verified = True
            if replicas:
                snapshot_roots = await blocking.run(self._snapshot_roots)
                is_verified = await self._verification.verify(replicas[0], snapshot_roots)
            if replicas and is_verified:
                await self._hand_over_history(replicas)
        except AeorError as error:
            self._update_state(None, error.message)
            return confirmed
        replica = replicas[0] if replicas and is_verified else None
        if replica is not None and not self._state.done:
            _log.info("this node may be switched off", kept_by=replica)
        problem = "no other reachable node has everything yet"
        if not is_verified:
            problem = self._verification.problem or problem
        if not self._is_writer:
            problem += (
                "; the changes that exist only on this node are listed by aeorsync policies "
                "diverged"
            )
        self._update_state(replica, problem)
        return digest

    async def _check_new_trees(self) -> None:
        """Check whether new snapshots are complete, so that `_snapshot_roots` includes them."""
        roots = {*await blocking.run(retained_roots, self._repository)}
        if not roots.issubset(self._checked_roots):
            await self._trees.fetch_incomplete_trees()
            self._checked_roots = roots

    async def _hand_over_history(self, replicas: list[int]) -> None:
        """Hand over deleted files and old versions, unless nodes that stay have got them."""
        receivers = self._history.receivers
        if not receivers or not receivers <= await self._reachable_remaining_nodes():
            self._update_state(None, "handing over deleted files and old versions")
            await self._history.run(replicas)

    def _update_state(self, replica: int | None, problem: str) -> None:
        if self._state.removed or self._must_retry:
            return
        if replica is None:
            self._state = LeavingState(leaving=True, problem=problem)
            return
        self._state = LeavingState(
            leaving=True,
            done=True,
            deleted=self._files.deleted + self._history.remaining_count,
            kept_by=replica,
            problem=self._history.problem,
        )

    @property
    def _is_writer(self) -> bool:
        """Whether the other nodes accept all changes from this node."""
        return self._rights.writable_paths(self._node_id) == EVERYTHING

    async def _reachable_remaining_nodes(self) -> Nodes:
        """Return the reachable nodes that replicate everything and are not leaving."""
        voters = await self._guarantees.voters()
        leaving = {node for node, role in self._placement.roles.all().items() if role.leaving}
        connections = active_aeorsync_connections(self._holdings.connections().values())
        reached = frozenset(
            connection.record.node_id for connection in connections if connection.record.node_id
        )
        return reached & voters.members - {self._node_id} - voters.filtered.keys() - leaving

    async def _full_replicas(self) -> list[int]:
        """Return up to two other nodes that have all fully replicated data."""
        head, others = self._repository.head, await self._reachable_remaining_nodes()
        snapshot_roots = await blocking.run(self._snapshot_roots)
        taken = Nodes()
        if self._is_writer:
            taken = await self._acknowledged_by(head.seq)
            if not taken & others:
                with suppress(QuorumError):  # makes all peers report their positions now
                    await self._guarantees.wait_for_majority(None, _POSITION_REQUEST_TIMEOUT_S)
                taken = await self._acknowledged_by(head.seq)
        found: list[int] = []
        for node in sorted(others):
            has_tree = await self._node_has_trees(node, [head.root.hex()])
            has_all = (node in taken or has_tree) and await self._node_has_trees(
                node, snapshot_roots
            )
            # Two leaving nodes could rely on each other. But the changes that the peer pulled
            # include this node's leaving flag, so whichever node checks last sees the other's
            # flag.
            if has_all and node in await self._reachable_remaining_nodes():
                found.append(node)
                if len(found) > 1:
                    break
        return found

    async def _acknowledged_by(self, seq: int) -> Nodes:
        """Return the peers that have acknowledged all changes up to ``seq``."""
        positions, voters = self._guarantees.positions, await self._guarantees.voters()
        return positions.nodes_with_write(
            seq, positions.filter_generation, voters.unknown_path_exclusions
        )

    def _snapshot_roots(self) -> list[str]:
        """Return the roots of all trees of snapshots and forks that this node has. Blocking."""
        whole = COMPLETE_TREES.all(self._repository)
        return [root.hex() for root in retained_roots(self._repository) if root.hex() in whole]

    async def _node_has_trees(self, node: int, trees: list[str]) -> bool:
        """Return whether a node has some trees with all files."""
        for some in batched(trees, MAX_PER_REQUEST):
            reply = await self._holdings.request_confirmation(node, HoldingRequest([], list(some)))
            if reply is None or len({*reply.whole}) < len(some):
                return False
        return True


class FileHandover:
    """Tracks the files that their new holders have not confirmed. Belongs to one event loop.

    A confirmed file needs no second check while the placement is unchanged. Its holder drops it
    only after other nodes confirm it, and a leaving node confirms nothing. But a file that is
    moved or copied on another node in the meantime may get new holders, which must fetch it from
    this node. The comparison is therefore repeated until a pass has nothing to wait for.
    """

    def __init__(self, repository: Repository, holdings: StorageConfirmations) -> None:
        self._repository, self._placement = repository, repository.placement
        self._holdings = holdings
        self._confirmed: set[bytes] = set()
        self._digest = ""
        self._left: dict[SurplusFile, None] = {}
        self.files = self.size = 0  # not confirmed yet, as far as counted
        self.deleted = 0  # deleted files and old versions that some of their holders lack
        # Why the next file is unconfirmed; None if it only needs more time.
        self.problem: str | None = None

    def reset(self, digest: str) -> None:
        """Begin again, for another placement."""
        self._confirmed.clear()
        self._digest = digest
        self.deleted = 0
        self.problem = None

    async def wait_until_confirmed(self, digest: str) -> bool:
        """Compare all files, and wait until their new holders have confirmed them.

        Returns whether no waiting was needed. If it was, the caller must call this again.
        """
        if digest != self._digest:
            self.reset(digest)
        self._left.clear()
        self.files = self.size = self.deleted = 0
        if not digest:
            return True
        steps, is_whole = scan_placement(self._repository), True
        try:
            while (found := await blocking.run(next, steps, None)) is not None:
                self._queue_files(found.surplus)
                is_whole = await self._request_confirmations(MAX_UNCONFIRMED_FILES) and is_whole
                if len(self._left) > MAX_UNCONFIRMED_FILES:
                    return False
        finally:
            await blocking.run(steps.close)
        return await self._request_confirmations(0, CONFIRMATION_ROUND_S) and is_whole

    async def _request_confirmations(self, max_left: int, seconds: float = inf) -> bool:
        """Request confirmations until at most ``max_left`` files remain.

        Stops early on timeout or on a placement change. Returns whether no waiting was needed.
        """
        is_whole = True
        until = loop_time() + seconds
        while (
            len(self._left) > max_left
            and loop_time() < until
            and await blocking.run(self._is_placement_unchanged)
        ):
            is_whole = await self._confirm_batch() and is_whole
        return is_whole and len(self._left) <= max_left

    def _is_placement_unchanged(self) -> bool:
        return self._placement.is_leaving and self._placement.digest == self._digest

    def _queue_files(self, spare: Collection[SurplusFile]) -> None:
        fresh = [
            one
            for one in spare
            if one not in self._left and one.fingerprint not in self._confirmed
        ]
        self._left.update(dict.fromkeys(fresh))
        self._adjust_totals(fresh, 1)

    async def _confirm_batch(self) -> bool:
        """Request confirmations for one batch; return whether all files are confirmed.

        Unconfirmed files move to the end of the queue.
        """
        some = list(islice(self._left, _BATCH_FILES))
        confirmed = set(await self._holdings.files_confirmed_by_holders(some))
        for one in some:
            del self._left[one]
        # Do not wait for old versions that their holders cannot obtain.
        lost = self._holdings.unobtainable_versions
        later = [one for one in some if one not in confirmed and one not in lost]
        done = set(some).difference(later)
        self._left.update(dict.fromkeys(later))
        if len(self._confirmed) > _MAX_CONFIRMED:
            self._confirmed.clear()  # they may be requested again
        self._confirmed.update(one.fingerprint for one in confirmed)
        self._adjust_totals(done, -1)
        self.deleted += len(done - confirmed)
        self.problem = None if done else await blocking.run(self._unconfirmed_reason, later[0])
        if not done:
            await asyncio.sleep(RETRY_S)
        return not later

    def _adjust_totals(self, files: Collection[SurplusFile], sign: int) -> None:
        self.files += sign * len(files)
        self.size += sign * sum(one.content.size for one in files)

    def _unconfirmed_reason(self, one: SurplusFile) -> str | None:
        """Return why a file is not confirmed; None if that is only a matter of time. Blocking."""
        path, share = from_key(one.key), self._placement.group_of(one.key)
        holders = self._placement.holders(path) or ()
        if share is not None and len(holders) < (share.copies or 1):
            return f"too few nodes are left that could store {path}"
        reached = {
            one.record.node_id for one in self._holdings.connections().values() if one.is_active
        }
        away = next((node for node in holders if node not in reached), None)
        return None if away is None else f"node {away} must receive {path}, but cannot be reached"


class RemoteVerification:
    """Has another node verify its files before this node leaves. Belongs to one event loop.

    A node's index may list a file that has not been read for years and is no longer readable.
    However many nodes list a file, this node may have its last good copy. One of them therefore
    reads every byte first (`StorageConfirmations.confirm_stored_files`), which takes as long as
    reading its disk, and fetches again what it finds damaged.

    That also covers a folder whose limit of copies was removed. The other nodes then acknowledge
    changes and have equal trees long before they have its files.
    """

    def __init__(self, repository: Repository, holdings: StorageConfirmations) -> None:
        self._repository = repository
        self._holdings = holdings
        self._verified: set[bytes] = set()
        self._done: tuple[int, bytes, list[str]] | None = None
        self._node: int | None = None
        # The unreadable file or the progress so far; None before the first request.
        self.problem: str | None = None

    async def verify(self, node: int, snapshot_roots: list[str]) -> bool:
        """Have a node read all files that it has not read yet; return whether it has them all.

        ``snapshot_roots`` are the hex roots of the trees of snapshots and forks.
        """
        asked = node, self._repository.head.root, snapshot_roots
        if self._done == asked:
            return True
        if self._node != node:
            self._node, self._verified = node, set()
        steps = iter_replicated_files(self._repository, map(bytes.fromhex, snapshot_roots))
        try:
            while (found := await blocking.run(next, steps, None)) is not None:
                files = [one for one in found if one.fingerprint not in self._verified]
                kept = await self._holdings.files_confirmed_by(node, files)
                self._verified.update(one.fingerprint for one in kept)
                lacking = next((one for one in files if one not in kept), None)
                if lacking is not None:
                    self.problem = f"node {node} cannot read {from_key(lacking.key)} yet"
                    return False
                self.problem = (
                    f"node {node} is verifying its files first: {len(self._verified)} are intact"
                )
        finally:
            await blocking.run(steps.close)
        if len(self._verified) > _MAX_VERIFIED_FILES:
            self._verified.clear()  # they are read again if anything changes
        self._done, self.problem = asked, None
        return True
