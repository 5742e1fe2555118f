"""Walks the trees of a backup, to prove that it has everything that a head needs.

Tree nodes and manifest pieces are read and checked against their ids. Data chunks are only looked
up, because `storage.backup.checking` reads them. Three kinds of content may be absent:

- the content of deleted files and replaced versions, which garbage collection removes
- the content of files in folders that limit their copies, and of all files while the node still
  has to fetch some from its peers
- the trees of snapshots and forks that another node has made, and that were never complete here

If the backup has content of the second kind, it keeps that for as long as a tree refers to it,
although the node has dropped it. A purge removes those references. The walk counts the current
files that the backup lacks. Content that the node has lost is damage only while a file needs it.
"""

from contextlib import suppress
from typing import Final

from aeorsync.core.chunks.manifest import check_piece, check_references
from aeorsync.core.digest_set import DigestSet
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import from_key
from aeorsync.core.policies import Policy, PolicyTable
from aeorsync.core.tree.nodes import EMPTY_ROOT, child_id, decode_node
from aeorsync.core.versions import Content, decode_entry
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.storage.backup.reader import FolderReader
from aeorsync.node.storage.commit.tree_retention import COMPLETE_TREES, DAMAGED_TREES
from aeorsync.node.storage.content.files import FileReader, NonQuarantiningSource
from aeorsync.node.storage.records.placement import COMPLETE_DIGEST_KEY, MISSING_CONTENT_KEY
from aeorsync.node.storage.records.policies import POLICIES, build_table, parse_policy
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.movable import MovableStoreState
from aeorsync.node.storage.tree.snapshot_records import (
    FORKS,
    Fork,
    Snapshot,
    history_owner_key,
    is_record_key,
    read_record,
)
from aeorsync.node.storage.tree.views import NodeCache, View, is_system_key, verify_node_bytes

_CHUNKS_PER_LOOKUP: Final = 2000


def may_lack_content(snapshot: MovableStoreState) -> bool:
    """Whether a node may have left any content to other nodes, or has yet to fetch some."""
    return MISSING_CONTENT_KEY in snapshot.notes or COMPLETE_DIGEST_KEY in snapshot.notes


def list_lost_chunks(snapshot: MovableStoreState) -> set[bytes]:
    """Return the chunks that a node has recorded as lost, whether or not a file needs them."""
    return {bytes.fromhex(name) for space, name in snapshot.notes if space == LOST_CHUNKS.space}


class BackupWalk:
    """Compares what the source's new head needs with what the backup and the source have."""

    def __init__(
        self, source: FolderReader, backup: EmbeddedStore, snapshot: MovableStoreState
    ) -> None:
        self._source = source
        self._backup = backup
        self._snapshot = snapshot
        self._files = FileReader(NonQuarantiningSource(backup))
        self._lost_chunks = list_lost_chunks(snapshot)
        self._policies = PolicyTable()
        # Whether the node may still have to fetch the content of any file from its peers.
        self._is_catching_up = MISSING_CONTENT_KEY in snapshot.notes
        placement_digest = snapshot.notes.get(COMPLETE_DIGEST_KEY)
        if placement_digest:  # the node has left some content to other nodes, now or earlier
            self._policies, are_all_readable = self._read_policies()
            # If no policy limits the copies any more, the node has yet to fetch that content.
            is_limit_lifted = are_all_readable and not self._policies.has_partial_replication
            # The digest has this prefix from a change of placement until the node has caught up.
            has_placement_changed = placement_digest.startswith(b"not ")
            self._is_catching_up |= is_limit_lifted or has_placement_changed
        self._visited_nodes = {EMPTY_ROOT}
        self._visited_pieces = DigestSet()
        self._needed_chunks: set[bytes] = set()
        # The key and entry of each snapshot or fork record that the walk has met.
        self._records: list[tuple[bytes, bytes]] = []
        # The results of `run`:
        self.has_current_trees = True  # whether no node of the live or tombstone tree is missing
        self.damaged_pieces: set[bytes] = set()  # manifest pieces that are missing or damaged
        self.is_complete = True  # whether both the backup and the source have everything
        self.lacking_files = 0  # current files that were left to other nodes, and are missing

    def run(self) -> None:
        """Walk the live tree, the tombstones, and the trees of snapshots and forks."""
        head = self._snapshot.head
        has_live_tree = self._walk_tree(head.root, is_live=True)
        # Only the records in the live tree count. The later walks may meet older ones.
        live_records = self._records.copy()
        has_tombstone_tree = self._walk_tree(head.tombstone_root)
        self.has_current_trees = has_live_tree and has_tombstone_tree
        for key, entry in live_records:
            for root in self._required_roots(key, entry):
                self._walk_tree(root)
        self._look_up_chunks()
        # The source's index lacks these tree nodes. If the new trees need one, the index is wrong.
        old_nodes = self._source.column_batches("old_nodes", "name", 10_000)
        if any(self._visited_nodes.intersection(names) for names in old_nodes):
            self.is_complete = False

    def _read_policies(self) -> tuple[PolicyTable, bool]:
        """Return the readable policies at the new head, and whether those are all of them."""
        view = View(self._snapshot.head, NodeCache(self._backup), release=lambda _: None)
        with suppress(AeorError):  # the walk reports the damage
            records = [
                self._read_policy(child.visible.winner.content)
                for child in view.children(POLICIES, system=True)
                if child.visible
            ]
            policies = [policy for policy in records if policy is not None]
            return build_table(view, policies), len(policies) == len(records)
        return PolicyTable(), False

    def _read_policy(self, content: Content) -> Policy | None:
        try:
            return parse_policy(b"".join(self._files.read(content)))
        except AeorError:
            return None

    def _may_lack_content(self, key: bytes) -> bool:
        """Whether the node may have left the content at a key to other nodes."""
        if not (self._is_catching_up or self._policies.has_partial_replication):
            return False
        owner_key = history_owner_key(key)
        if is_system_key(owner_key):
            return False
        policy = self._policies.effective_policy(from_key(owner_key))
        return self._is_catching_up or policy.is_partially_replicated

    def _required_roots(self, key: bytes, entry: bytes) -> list[bytes]:
        """Return the roots of a snapshot or fork, except those that may not have arrived."""
        content = decode_winner(entry).content
        record: Fork | Snapshot | None
        if from_key(key).startswith(FORKS):
            record = read_record(content, self._files.read, Fork)
        else:
            record = read_record(content, self._files.read, Snapshot)
        if record is None:
            return []
        is_own = record.node == self._snapshot.head.node
        return [root for root in record.trees if self._has_arrived(root, is_own=is_own)]

    def _has_arrived(self, root: bytes, *, is_own: bool) -> bool:
        """Whether the node has had the whole tree of a snapshot or fork at some time."""
        spaces = COMPLETE_TREES.space, DAMAGED_TREES.space
        if any((space, root.hex()) in self._snapshot.notes for space in spaces):
            return True
        # This node's own snapshots are required, unless a purge on another node gave one a new
        # root that has not arrived.
        return is_own and not self._backup.missing_nodes([root])

    def _walk_tree(self, root: bytes, *, is_live: bool = False) -> bool:
        """Visit the nodes that are new to this walk, and return whether all were intact."""
        waiting = [root]
        is_intact = True
        while waiting:
            name = waiting.pop()
            if name in self._visited_nodes:
                continue
            self._visited_nodes.add(name)
            try:
                node = decode_node(verify_node_bytes(name, self._backup.node(name)))
            except CorruptError:
                self.is_complete = False
                is_intact = False
                continue
            if node.level:
                waiting += map(child_id, node.values)
            else:
                for key, entry in node.pairs():
                    self._visit_entry(key, entry, is_live=is_live)
        return is_intact

    def _visit_entry(self, key: bytes, entry: bytes, *, is_live: bool) -> None:
        if is_system_key(key) and is_record_key(key):
            self._records.append((key, entry))
        elif self._may_lack_content(key):
            has_content = self._keep_entry(entry)
            if is_live and not has_content and not is_system_key(key):
                self.lacking_files += 1
            return
        for version in decode_entry(entry).versions:
            if not version.deleted:
                self._visit_content(version.content.depth, version.content.refs)

    def _keep_entry(self, entry: bytes) -> bool:
        """Keep what the backup has of an entry, and return whether it has the live versions."""
        has_live_versions = True
        for version in decode_entry(entry).versions:
            content = version.content
            is_whole = self._keep_content(content.depth, content.refs, is_deleted=version.deleted)
            if not (is_whole or version.deleted):
                has_live_versions = False
        return has_live_versions

    def _keep_content(self, depth: int, refs: bytes, *, is_deleted: bool) -> bool:
        """Keep the chunks that ``refs`` leads to, and return whether the backup has them all."""
        sizes = dict(check_references(refs))
        if not (is_deleted or self._lost_chunks.isdisjoint(sizes)):
            self.is_complete = False
        self._source.keep_in_backup(sizes)
        missing = self._backup.missing(sizes)
        is_whole = not missing
        if not depth:
            return is_whole
        for name in sizes.keys() - missing:
            piece = self._read_piece(name, sizes[name])
            if piece is None or not self._keep_content(depth - 1, piece, is_deleted=is_deleted):
                is_whole = False
        return is_whole

    def _read_piece(self, name: bytes, size: int) -> bytes | None:
        """Return the references in a manifest piece, or record that it cannot be read."""
        try:
            return check_piece(self._files.manifest_piece(name), size)
        except CorruptError:
            self.damaged_pieces.add(name)
            self.is_complete = False
            return None

    def _visit_content(self, depth: int, refs: bytes) -> None:
        """Note the chunks that ``refs`` names. Above depth 0, they are manifest pieces to read."""
        for name, size in check_references(refs):
            self._needed_chunks.add(name)
            if depth and name not in self._visited_pieces:
                self._visited_pieces.add(name)
                piece = self._read_piece(name, size)
                if piece is not None:
                    self._visit_content(depth - 1, piece)
        if len(self._needed_chunks) >= _CHUNKS_PER_LOOKUP:
            self._look_up_chunks()

    def _look_up_chunks(self) -> None:
        """Check that the backup and the source both have the chunks noted since the last call."""
        names, self._needed_chunks = self._needed_chunks, set()
        if self._backup.missing(names) or self._source.has_removed_any(names):
            self.is_complete = False
