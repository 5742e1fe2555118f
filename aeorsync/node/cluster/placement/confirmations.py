"""Decides which files this node may drop, and promises other nodes to retain theirs.

A file is dropped only if it belongs on other nodes, and as many of them as its folder requires
have confirmed it on request. A node confirms a file if its own placement map assigns the file to
it and it has just read all of the file's bytes. Dropping is the only step that could lose data, so
these rules apply:

    a node confirms a file     if it was about to drop the file, it stops dropping files; it then
                               reads the file, and drops none in that partition for
                               `RETENTION_PROMISE_S`
    a node drops a file        the confirmations are at most `CONFIRMATION_LIFETIME_S` old
    the placement changes      the release ends immediately

No file is lost, even if nodes disagree on the placement, or restart and forget their promises. Of
all nodes that dropped a file, consider the one that requested confirmation last. The nodes that
confirmed had the file and were not about to drop it. To drop it later, they would have had to
request confirmation even later. So they all still have it.
"""

import asyncio
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from functools import partial
from itertools import chain
from typing import Final

import msgspec

from aeorsync.core.batches import split_into_batches
from aeorsync.core.dicts import group_pairs
from aeorsync.core.hashing import content_hash, parse_hash
from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.placement import partition_of
from aeorsync.core.tree.merkle import get_from_trees
from aeorsync.core.tree.nodes import EMPTY_NODE, Node
from aeorsync.core.versions import Content, Entry, decode_entry
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.placement.content_scan import SurplusFile, scan_placement
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.commit.tree_retention import COMPLETE_TREES
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.maintenance.droppable_files import (
    MAX_DROPPED_FILES,
    NO_DROPPABLE_FILES,
    DroppableFiles,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.node.storage.store.base import EVICTION_PERMIT
from aeorsync.node.storage.store.local_records import TEXT, LocalRecord
from aeorsync.node.storage.tree.views import View
from aeorsync.remote.peer import STREAM_TIMEOUT_S
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.wire.holdings import HeldFile, HoldingReply, HoldingRequest
from aeorsync.wire.limits import MIB

RETENTION_PROMISE_S: Final = 1800.0
"""Time during which a node that confirmed a file drops no file in the same partition."""
CONFIRMATION_LIFETIME_S: Final = 1200.0
"""Time after which confirmations from other nodes expire."""
MAX_PER_REQUEST: Final = 2000
"""Maximum number of files, and of trees, in one request."""
HISTORY_FETCHED_FOR: Final = LocalRecord("placement", "past", TEXT)
"""Local record of the placement for which all available old versions have been fetched."""


_REQUEST_BYTES: Final = 256 * MIB
_log = get_logger(__name__)


class StorageConfirmations:
    """Exchanges storage confirmations with other nodes. Belongs to one event loop."""

    def __init__(
        self,
        repository: Repository,
        connections: Callable[[], Mapping[int, PeerConnection]],
        wall: WallClock,
    ) -> None:
        self.repository = repository
        self.connections = connections
        self._placement = repository.placement
        self._wall = wall
        self._lock = threading.Lock()
        self._released = NO_DROPPABLE_FILES
        self._promised: dict[int, float] = {}
        self.has_surplus = False  # whether this node may have surplus files
        # Deleted files and old versions that a node should store but could not obtain, according
        # to the latest responses.
        self.unobtainable_versions: set[SurplusFile] = set()
        repository.add_commit_listener(self._on_commit)

    def _on_commit(self, committed: Committed) -> None:
        """In the writer thread: detect a local write of a file that belongs on other nodes."""
        if self.has_surplus or not self._placement.is_limited:
            return
        written = (row.key for row in committed.changes if not row.via)
        self.has_surplus = not all(map(self._placement.is_placed_here, written))

    # Releasing local files

    async def find_releasable_files(self) -> DroppableFiles:
        """Return the files that this node may drop."""
        self.has_surplus = False
        if not await blocking.run(self._may_release):
            return NO_DROPPABLE_FILES
        digest = await blocking.run(lambda: self._placement.digest)
        surplus = await blocking.run(self._find_surplus_files)
        released = await blocking.run(self._begin_release, surplus, digest)
        if not released:
            return released
        confirmed = await self.files_confirmed_by_holders(surplus)
        released.restrict_to(one.fingerprint for one in confirmed)
        self.has_surplus |= len(confirmed) < len(surplus)
        _log.info(
            "confirmations requested for surplus files",
            spare=len(surplus),
            confirmed=len(released),
        )
        return released

    def _may_release(self) -> bool:
        # A node that is leaving keeps all of its files.
        return self._placement.is_limited and not self._placement.is_leaving

    def _find_surplus_files(self) -> list[SurplusFile]:
        surplus: list[SurplusFile] = []
        with closing(scan_placement(self.repository)) as steps:
            for found in steps:
                surplus += found.surplus
                if len(surplus) >= MAX_DROPPED_FILES:
                    break
        return surplus[:MAX_DROPPED_FILES]

    def _begin_release(self, surplus: Sequence[SurplusFile], digest: str) -> DroppableFiles:
        """Begin a release of those files that this node has not promised to keep."""
        parts = {one: partition_of(from_key(one.key)) for one in surplus}
        with self._lock:
            since = self._wall.monotonic() - RETENTION_PROMISE_S
            self._promised = {part: at for part, at in self._promised.items() if at > since}
            marks = (one.fingerprint for one, part in parts.items() if part not in self._promised)
            permit = randomness.token_bytes(16)
            EVICTION_PERMIT.write(self.repository, permit)  # which ends any other release
            self._released = DroppableFiles(marks, digest, self._make_expiry_check(), permit)
            return self._released

    def _make_expiry_check(self) -> Callable[[], bool]:
        """Return a function that checks that `CONFIRMATION_LIFETIME_S` has not elapsed.

        The wall clock is checked too, because the monotonic clock may stop during suspend.
        """
        began_ms, began = self._wall.now_ms(), self._wall.monotonic()

        def is_fresh() -> bool:
            slept_s = (self._wall.now_ms() - began_ms) / 1000
            return (
                self._wall.monotonic() - began < CONFIRMATION_LIFETIME_S
                and 0 <= slept_s < CONFIRMATION_LIFETIME_S
            )

        return is_fresh

    async def files_confirmed_by_holders(
        self, surplus: Sequence[SurplusFile]
    ) -> list[SurplusFile]:
        """Return the files that enough other nodes keep."""
        holders = await blocking.run(self._required_holders, surplus)
        self.unobtainable_versions = {one for one in surplus if one.is_past and one not in holders}
        asked = group_pairs((node, one) for one, nodes in holders.items() for node in nodes)
        responses = await asyncio.gather(
            *(self.files_confirmed_by(node, some) for node, some in asked.items())
        )
        kept = dict(zip(asked, responses, strict=True))
        return [one for one, nodes in holders.items() if all(one in kept[node] for node in nodes)]

    def _required_holders(
        self, surplus: Sequence[SurplusFile]
    ) -> dict[SurplusFile, tuple[int, ...]]:
        """Return the nodes that must confirm each file, omitting files with too few nodes."""
        found: dict[SurplusFile, tuple[int, ...]] = {}
        for one in surplus:
            share = self._placement.group_of(one.key)
            nodes = self._placement.holders(from_key(one.key))
            if share is not None and nodes is not None and len(nodes) >= (share.copies or 1):
                found[one] = nodes
        return found

    async def files_confirmed_by(
        self, node_id: int, files: Sequence[SurplusFile]
    ) -> set[SurplusFile]:
        """Return those files that a node keeps; it reads them first."""
        kept: set[SurplusFile] = set()
        sized = ((one, one.content.size) for one in files)
        for batch in split_into_batches(sized, _REQUEST_BYTES, MAX_PER_REQUEST):
            named = [HeldFile(from_key(one.key), one.content.hash.hex()) for one in batch]
            reply = await self.request_confirmation(node_id, HoldingRequest(named))
            if reply is None:
                break
            for at, cuts in zip(reply.held, reply.cuts, strict=False):
                if 0 <= at < len(batch) and _chunking_fingerprint(batch[at].content) in cuts:
                    kept.add(batch[at])
            lost = [*reply.lost, *reply.held]
            past = (batch[at] for at in lost if 0 <= at < len(batch) and batch[at].is_past)
            self.unobtainable_versions.update(one for one in past if one not in kept)
        return kept

    def connection_to(self, node_id: int) -> PeerConnection | None:
        """Return the peer connection that leads to a node, active or not."""
        return next(
            (one for one in self.connections().values() if one.record.node_id == node_id), None
        )

    async def request_confirmation(
        self, node_id: int, request: HoldingRequest
    ) -> HoldingReply | None:
        """Request confirmations from a node; return None if it does not respond."""
        connection = self.connection_to(node_id)
        if connection is None or connection.remote is None or not connection.is_active:
            return None
        try:
            response = await connection.remote.connection.call(
                "POST", "/sync/holding", msgspec.json.encode(request), deadline_s=STREAM_TIMEOUT_S
            )
            return msgspec.json.decode(response, type=HoldingReply)
        except (AeorError, msgspec.MsgspecError) as error:
            _log.info("a node did not confirm its files", node_id=node_id, reason=str(error))
            return None

    # Confirming files for a node that releases them or leaves the cluster

    def complete_trees(self, trees: Sequence[str]) -> list[int]:
        """Return the indexes of the hex roots whose trees are complete on this node."""
        known = set(COMPLETE_TREES.all(self.repository))
        if not self._placement.has_missing_content:
            known.add(self.repository.head.root.hex())
        return [at for at, root in enumerate(trees) if root in known]

    async def confirm_stored_files(self, files: Sequence[HeldFile]) -> HoldingReply:
        """Return which of those files this node keeps, and promise to keep them."""
        return await blocking.run(self._verify_and_promise_files, files)

    def _verify_and_promise_files(self, files: Sequence[HeldFile]) -> HoldingReply:
        wanted = [(to_key(parse(one.path)), parse_hash(one.content_hash)) for one in files]
        with self._lock:
            ours = [
                at for at, (key, _) in enumerate(wanted) if self._placement.is_placed_here(key)
            ]
            now = self._wall.monotonic()
            self._promised.update((partition_of(from_key(wanted[at][0])), now) for at in ours)
            self._end_release([wanted[at] for at in ours])
        reader, proven = FileReader(self.repository.store), dict[Content, bool]()
        held: dict[int, list[str]] = {}
        has_past = HISTORY_FETCHED_FOR.read(self.repository) == self._placement.digest
        with self.repository.view() as view:
            roots = retained_roots(self.repository) if ours else ()
            then = get_from_trees(
                roots, partial(_tree_node_or_empty, view), (wanted[at][0] for at in ours)
            )
            for at in ours:
                key, whole = wanted[at]
                entry = view.entry(key)
                for content in find_contents(
                    view, key, whole, [entry, *map(decode_entry, then[key])]
                ):
                    if not _is_live(entry, content):
                        # The file may have been restored on the requesting node, and could be
                        # collected here before that change arrives.
                        self.repository.touch_file_chunks([content])
                    if content not in proven:
                        proven[content] = _is_intact(reader, content)
                    if proven[content]:
                        held.setdefault(at, []).append(_chunking_fingerprint(content))
        self.repository.flush()
        lost = [at for at in ours if has_past and at not in held]
        return HoldingReply([*held], lost=lost, cuts=[*held.values()])

    def _end_release(self, files: Sequence[tuple[bytes, bytes]]) -> None:
        """End the running release, unless it certainly includes none of these files."""
        repository, released = self.repository, self._released
        valid = EVICTION_PERMIT.read(repository)
        is_others = valid != released.permit  # another process of this node began it
        if valid is not None and (is_others or any(released.has(*one) for one in files)):
            EVICTION_PERMIT.remove(repository)


def _tree_node_or_empty(view: View, name: bytes) -> Node:
    """Return a tree node; an empty one if it is missing, as while a snapshot arrives."""
    try:
        return view.cache.read(name)
    except CorruptError:
        return EMPTY_NODE


def find_contents(
    view: View, key: bytes, whole: bytes, entries: Iterable[Entry | None]
) -> set[Content]:
    """Return the contents with a given hash in a path's entries or version history."""
    versions = (version for entry in entries if entry for version in entry.versions)
    kept = (one.version for one in past_versions(view, from_key(key)))
    return {one.content for one in chain(versions, kept) if one.content.hash == whole}


def _chunking_fingerprint(content: Content) -> str:
    """Return a fingerprint of a file's chunking, which can differ between clients."""
    return content_hash(bytes([content.depth]) + content.refs)[:16].hex()


def _is_live(entry: Entry | None, content: Content) -> bool:
    versions = () if entry is None else entry.versions
    return any(one.content == content and not one.deleted for one in versions)


def _is_intact(reader: FileReader, content: Content) -> bool:
    """Return whether all bytes of a file are stored locally and intact."""
    try:
        reader.check_content(content)
    except CorruptError:
        return False
    return True
