"""Tracks the cluster's members, the nodes to reject, and rejections of this node.

A node is recorded as a member before any entries are sent to it or accepted from it. A tombstone
is therefore dropped only after every node that could resurrect the file has seen it
(`core.replication.knowledge`). A removed node is rejected permanently, because the others may drop
tombstones without waiting for it. To return, it must join as a new node: with an empty data
folder, or with its files after `cluster.members.leave`.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from aeorsync.core.replication.topology import nodes_in_same_part
from aeorsync.errors import (
    AeorError,
    ConflictError,
    CorruptError,
    DuplicateNodeError,
    NotFoundError,
    RemovedError,
    RevokedError,
)
from aeorsync.node.cluster.peers.records import DisconnectedNodes
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.records.members import MEMBERS, REMOVED, Members, Membership
from aeorsync.node.storage.records.node_metadata import NODES, NodeMetadata, NodeMetadataStore
from aeorsync.node.storage.records.record_cache import RecordCache
from aeorsync.node.storage.records.revocations import REVOCATIONS, REVOKED_UNTIL, Revocations
from aeorsync.node.storage.records.roles import ROLES
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger

_REMOVED_HINT: Final = (
    "was removed from the cluster. It keeps its files: stop it, and make it a standalone "
    "node with aeorsync leave -D DATA; to bring its files back into the cluster, then start "
    "it with --join URL --merge"
)

LATE_REQUEST_GRACE_S: Final = 60.0
"""Seconds for which requests of a run that ended may still arrive."""
RUN_EXPIRY_S: Final = 300.0
"""Seconds without a request after which a run has ended; a live run sends one per minute."""
_MAX_REMEMBERED_RUNS: Final = 100

REMOVAL_CHECK_INTERVAL_S: Final = 5.0
"""Seconds between checks for a removal that another process recorded."""
STANDALONE_HINT: Final = (
    "to make this node standalone, with all its files, stop it and run: aeorsync leave -D DATA"
)
_REJECTION_REASONS: Final[dict[type[AeorError], str]] = {
    RemovedError: "this node was removed from its cluster",
    DuplicateNodeError: (
        "two machines run as this node, since a data folder was copied: stop one of them"
    ),
    RevokedError: "the certificate of this node was revoked",
}

_log = get_logger(__name__)


class Roster:
    """The members of the cluster. Belongs to one event loop."""

    def __init__(self, repository: Repository, own: NodeMetadata | None = None) -> None:
        self.revocations = Revocations(repository)
        self._repository = repository
        self.facts = NodeMetadataStore(repository, own)
        self.disconnected_nodes = DisconnectedNodes(repository)
        self.node_id = repository.head.node
        self._records = Members(repository)
        self._gone = RecordCache(
            repository, MEMBERS, self._records.removed_or_former_ids, frozenset[int]()
        )
        self._known: dict[int, Membership] = {}
        # The writer thread increments this before the caller that changed a record resumes.
        self._generation = 1
        self._cached_generation = 0
        self._loop = asyncio.get_running_loop()
        self._changed = asyncio.Event()
        self.duplicates = DuplicateNodes(self._loop.time)
        repository.watch_records(self._invalidate_cache, MEMBERS)
        repository.watch_records(self._on_members_changed, MEMBERS, NODES, REVOCATIONS, ROLES)

    def add_identity_headers(self, remote: PeerClient, at: str | None) -> PeerClient:
        """Make all requests of ``remote`` identify this node, and return ``remote``.

        For ``at``, see `wire.headers.CALLER_URL_HEADER`.
        """
        shown = self.revocations.last_presented_serial(self.node_id)
        return remote.identify_as(self.node_id, self._repository.epoch, at, shown)

    async def members(self) -> dict[int, Membership]:
        """Return all members by node id, including removed ones."""
        if self._cached_generation != self._generation:
            age = self._generation
            self._known = await blocking.run(self._records.all)
            self._cached_generation = age
        return self._known

    async def removed_ids(self) -> set[int]:
        """Return the node ids of removed members."""
        return {member.node_id for member in (await self.members()).values() if member.is_removed}

    def departed_ids(self) -> frozenset[int]:
        """Return the members that were removed or left behind. Blocking; thread-safe."""
        return self._gone.current()

    async def current_ids(self) -> frozenset[int]:
        """Return the node ids of all members that were not removed."""
        known = await self.members()
        return frozenset(node for node, member in known.items() if not member.is_removed)

    async def unfiltered_group(self) -> set[int]:
        """Return this node and all nodes not separated from it by a filter or one-way sync."""
        facts = await blocking.run(self.facts.all)
        return nodes_in_same_part(
            self.node_id,
            {node_id: fact.linked for node_id, fact in facts.items()},
            {node_id: fact.limited for node_id, fact in facts.items()},
        )

    async def auto_connectable_ids(self, node_ids: Iterable[int]) -> set[int]:
        """Return those of the given nodes that may be connected automatically.

        Such a node was not removed, its peer connection was not removed, and a connection to it
        would bypass no known filter. No filters are known for a node before its first peer
        connection, or for a node of the first release.
        """
        candidates = set(node_ids) - {self.node_id}
        if not candidates:
            return set()  # an idle node must not read from its disk
        facts = await blocking.run(self.facts.all)
        known = set(facts).union(*(one.limited for one in facts.values()))
        parted = await blocking.run(self.disconnected_nodes.all)
        beyond = known - await self.unfiltered_group()
        return candidates.difference(beyond, parted, await self.removed_ids())

    async def wait_for_change(self) -> None:
        """Wait for a change of members, their metadata or revocations since the last call."""
        await self._changed.wait()
        self._changed.clear()

    def notify_changed(self) -> None:
        """Wake the caller of `wait_for_change`."""
        self._changed.set()

    async def admit(self, node_id: int) -> None:
        """Record a node, and this node, as members if they are not yet; durable on return.

        RemovedError if one of the two was removed from the cluster.
        """
        pair = (self.node_id, node_id)
        for node in pair:
            await self.reject_if_removed(node)
        known = await self.members()
        if not known.keys() >= {*pair}:
            await blocking.run(self._records.add_missing, pair)
            self._cached_generation = (
                0  # members of a cluster that this node had left may count again
            )
        if not self.facts.is_published:
            await blocking.run(self.facts.publish)

    async def restore_former_members(self, connected_ids: Collection[int]) -> None:
        """Restore the members of a former cluster if this node is connected to one of them."""
        with suppress(AeorError):  # on a full disk, the next call tries again
            await blocking.run(self._records.restore_if_reconnected, connected_ids)

    async def is_removed(self, node_id: int) -> bool:
        """Return whether a node was removed from the cluster."""
        member = (await self.members()).get(node_id)
        return member is not None and member.is_removed

    async def reject_if_removed(self, node_id: int) -> None:
        """Raise RemovedError if a node was removed from the cluster.

        RevokedError if its certificate was revoked, and it has shown no newer one.
        """
        self.revocations.reject_if_revoked(node_id, None)
        if await self.is_removed(node_id):
            who = "this node" if node_id == self.node_id else f"node {node_id}"
            raise RemovedError(f"{who} {_REMOVED_HINT}")

    async def remove(self, node_id: int, by: Intent = NODE_INTENT) -> Membership:
        """Remove a node from the cluster permanently; removing it again changes nothing."""
        if node_id == self.node_id:
            raise ConflictError(
                "a node cannot remove itself; send the request to another node of the cluster"
            )
        known = await self.members()
        if node_id not in known:
            raise NotFoundError(f"node {node_id} is not a member of this cluster")
        if not known[node_id].is_removed:
            await blocking.run(self._records.remove, node_id, by)
        return (await self.members())[node_id]

    def _invalidate_cache(self, _: list[Change]) -> None:
        self._generation += 1

    def _on_members_changed(self, _: list[Change]) -> None:
        # If the event loop is closed, no task waits for this.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._changed.set)


@dataclass(slots=True)
class _NodeRuns:
    """The runs of one node."""

    run: int  # the accepted one
    since: float  # when its first request came
    last_request_at: float  # when its last request came
    past: list[int] = field(default_factory=list)
    copies: set[int] = field(default_factory=set)  # runs that are refused as copies


class DuplicateNodes:
    """The runs of other nodes. Belongs to one event loop.

    Two processes have the same node id if a data folder was copied, and the copy started. Each
    start of a node is a *run* with an id of its own, which the node sends with every request. A
    node that receives requests sees which runs are alive:

        a request of                                     means
        ------------                                     -----
        a new run                                        it was restarted, maybe from a backup
        an older run, at most `LATE_REQUEST_GRACE_S` after a newer     the request was on its way
        one began
        an older run, later than that                    both are alive; the newer one is the copy

    The copy is refused, with the reason, for as long as the other run sends requests. Afterwards
    it is accepted: a request that a broken network held up for very long must not lock out the
    only process. An open connection is no evidence, since it can outlive its process.

    The versions of both processes are distinct, since each run writes under an incarnation of its
    own. But peers do not send a node the changes that came from it, so neither process would get
    what the other wrote, and the members of the cluster would be counted wrong.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        """``now`` returns the seconds of a monotonic clock."""
        self._now = now
        self._nodes: dict[int, _NodeRuns] = {}

    def record_request(self, node_id: int, run: int) -> None:
        """Record that a run of a node sent a request; DuplicateNodeError if the run is a copy."""
        now = self._now()
        node = self._nodes.setdefault(node_id, _NodeRuns(run, now, now))
        if run in node.copies and now - node.last_request_at > RUN_EXPIRY_S:
            node.copies.remove(run)
        self.reject_if_copy(node_id, run)
        if run == node.run:
            node.last_request_at = now
        elif run not in node.past:
            node.past = [*node.past, node.run][-_MAX_REMEMBERED_RUNS:]
            node.run, node.since, node.last_request_at = run, now, now
        elif now - node.since > LATE_REQUEST_GRACE_S:
            node.past.remove(run)
            node.copies.add(node.run)
            node.run, node.last_request_at = run, now

    def reject_if_copy(self, node_id: int, run: int) -> None:
        """Raise DuplicateNodeError if a run is known to be a copy. Nothing is recorded."""
        node = self._nodes.get(node_id)
        if node is not None and run in node.copies:
            raise DuplicateNodeError(
                f"node {node_id} runs twice, and this is the one that was started later, from "
                "a copy of its data folder. Stop one of the two. Files that this one has accepted "
                "may exist only here. To bring them to the cluster and keep both nodes, stop this "
                "one, make it a standalone node with aeorsync leave -D DATA, which keeps its "
                "files, and start it with --join URL --merge"
            )


class RejectionState:
    """Tracks whether the cluster rejects this node. Belongs to one event loop.

    Writes on a rejected node cannot reach the cluster.

        a peer reports that this node       this node then
        -----------------------------       --------------
        was removed from the cluster        rejects client writes permanently
        runs twice, or has a revoked        rejects them until that peer accepts it again
        certificate

    A node that is only disconnected gets no such report. It accepts writes and syncs them later.
    """

    def __init__(self, repository: Repository) -> None:
        """Start as accepted; `load` loads a permanent removal."""
        self._repository = repository
        self._node_id = repository.head.node
        self._reasons_by_peer: dict[int, str] = {}
        self._is_removed = False
        self._renew_at = 0.0

    @property
    def reason(self) -> str | None:
        """Why this node rejects writes; None if it accepts them. Safe from any thread."""
        if not (self._is_removed or self._reasons_by_peer):
            return None
        why = (
            _REJECTION_REASONS[RemovedError]
            if self._is_removed
            else next(iter([*self._reasons_by_peer.values()]), None)
        )
        if why is None:
            return None
        return (
            f"{why}. Writes to this node would never reach the other nodes, so nothing was "
            "changed. Files that it accepted earlier may exist only here. Write to another node; "
            f"{STANDALONE_HINT}"
        )

    async def load(self) -> None:
        """Read whether this node was removed."""
        self._is_removed = await blocking.run(self._was_removed)

    async def refresh_from_shared_store(self) -> None:
        """Load a removal that another process recorded in this node's shared store."""
        if self._is_removed or not self._repository.store.is_shared:
            return
        if (now := loop_time()) >= self._renew_at:
            self._renew_at = now + REMOVAL_CHECK_INTERVAL_S
            self._is_removed = bool(await blocking.run(REMOVED.read, self._repository))

    async def record_error(self, peer: int, error: AeorError) -> None:
        """Record the error that ended a connection; a removal is durable on return."""
        kind = next((kind for kind in _REJECTION_REASONS if isinstance(error, kind)), None)
        # The peer may also report its own removal. All releases name the node in the message.
        if kind is None or f"node {self._node_id} " not in error.remote_message:
            return
        if self.reason is None:
            _log.error(
                "this node no longer accepts writes", reason=_REJECTION_REASONS[kind], said_by=peer
            )
        until = error.details.get("revoked_until")
        if isinstance(until, int):
            await blocking.run(self._record_revocation, until)
        if kind is not RemovedError:
            self._reasons_by_peer[peer] = _REJECTION_REASONS[kind]
        elif not self._is_removed:
            self._is_removed = True
            await blocking.run(REMOVED.write, self._repository, value=True)

    def record_acceptance(self, peer: int) -> None:
        """Record that a peer accepts this node."""
        self._reasons_by_peer.pop(peer, None)

    def _record_revocation(self, until: int) -> None:
        if until > (REVOKED_UNTIL.read(self._repository) or 0):
            REVOKED_UNTIL.write(self._repository, until)

    def _was_removed(self) -> bool:
        """Return whether a peer or a cluster record says this node was removed. Blocking."""
        if REMOVED.read(self._repository):
            return True
        try:
            own = Members(self._repository).all().get(self._node_id)
        except CorruptError:
            return False  # peers repair the record, and reject a removed node
        return own is not None and own.is_removed
