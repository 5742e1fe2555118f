"""One node's files, versions and history: the interface of the storage package.

To read, open a `view`; to write, pass an operation to `commit`: see `storage.plain_repository`.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future

import msgspec

from aeorsync.core import hlc
from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.thinning import KEEP_VERSIONS_S, MAX_KEEP_S
from aeorsync.core.tree.diff import diff
from aeorsync.core.versions import Content, Entry, references
from aeorsync.errors import CorruptError
from aeorsync.node.storage.changes.crossed_modes import apply_crossed_modes
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.resolved_conflicts import is_history_key
from aeorsync.node.storage.commit.tree_retention import TreeRetention
from aeorsync.node.storage.content.assembly import FilePlan, KnownHashes, Taken, assemble_files
from aeorsync.node.storage.content.files import LostChunks, store_chunks
from aeorsync.node.storage.content.missing_chunks import (
    MissingWindow,
    find_missing_chunks,
    find_missing_windows,
)
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.placement import Placement
from aeorsync.node.storage.records.policies import Policies
from aeorsync.node.storage.store.base import Store, StoredChunk, StoreSizes
from aeorsync.node.storage.store.compression import unpack
from aeorsync.node.storage.store.rate_limited_clock import RateLimitedClock
from aeorsync.node.storage.tree.nodes import TreeNodeStore
from aeorsync.node.storage.tree.snapshot_records import FORKS, SNAPSHOTS
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime.clock import WallClock


class MergeCounts(msgspec.Struct, frozen=True):
    """Counts of the changes made by merging a peer's entries."""

    changed: int
    conflicts: int  # changed entries that are in conflict now
    files: int = 0  # changed entries whose winner is a file, deleted ones included


class Conflict(msgspec.Struct, frozen=True):
    """A path with concurrent versions that a user must resolve."""

    path: TreePath
    entry: Entry
    visible: VisibleVersions
    # Two nodes created a file and a folder with the same name. Both are kept until one is renamed
    # or deleted.
    is_file_and_folder: bool


class Repository(PlainRepository):
    """One node's files, their history, and the feed of their changes."""

    def __init__(
        self, store: Store, wall: WallClock, keep_versions_s: int = KEEP_VERSIONS_S
    ) -> None:
        """Open the repository in a store. `close` also closes the store.

        ``keep_versions_s`` is the retention period for replaced versions in folders whose policy
        sets none.
        """
        self._keep_versions_s = keep_versions_s
        super().__init__(store, wall, lambda: self.placement, self.version_retention_s)
        self.add_closing_step(apply_crossed_modes)
        try:
            self.trees = TreeNodeStore(store, self._cache)
            # The clock that decides whether something is old enough to be removed.
            self.rate_limited_clock = RateLimitedClock(store, wall)
            # Lists the chunks that were damaged or lost on this node.
            self.lost_chunks = LostChunks(store, self.rate_limited_clock)
            self.policies = Policies(self, keep_versions_s)
            self.placement = Placement(self, self.policies)
            self._retention = TreeRetention(store, self._cache, self._reader, self.recheck_trees)
            self._writer.watch_records(self._retention.on_changes, SNAPSHOTS, FORKS)
            self.recheck_trees()
        except BaseException:
            self._writer.close()
            raise
        # Methods delegated to components, and documented there.
        self.retain_all_tree_nodes = self._retention.retain_all_nodes
        self.mark_tree_damaged = self._retention.mark_damaged
        self.has_trees = self._retention.has_all_nodes
        self.catch_up = self._writer.catch_up
        self.known_versions = self._writer.knowledge.known_versions
        self.add_knowledge = self._writer.knowledge.add_knowledge
        self.register_upload = self._writer.sweep_guard.register_upload
        self.references = self._reader.references
        self.plain_chunk = self._reader.chunk
        self.check_content = self._reader.check_content
        self.stored_chunks = self.chunk_source.chunks

    def version_retention_s(self, path: TreePath) -> int:
        """Return the retention period in seconds for a path's replaced versions, or 0.

        If the policy is lost, return the maximum that a policy can specify.
        """
        from_policy = self.policies.at(path).keep_versions
        if self.policies.is_policy_unknown(path):
            return MAX_KEEP_S
        return self._keep_versions_s if from_policy is None else from_policy

    # Maintenance

    @property
    def dropped_nodes(self) -> frozenset[bytes]:
        """Replaced tree nodes that a commit will remove once no open view needs them."""
        return frozenset(self.store.pins.dropped_nodes())

    def run_sweep[T](self, work: Callable[[], T]) -> Future[T]:
        """Run ``work``, which removes chunks or tree nodes, in the writer thread between commits.

        From then on, each commit checks that the chunks of its new files are still held; see
        `storage.commit.sweep_guard`.
        """
        return self._writer.submit(lambda _: self._writer.sweep_guard.run_sweep(work), alone=True)

    # Reading

    def trim_node_cache(self) -> None:
        """Drop cached tree nodes not read since the last call; to be called every few minutes."""
        self._cache.trim()

    def conflicts(self, after: bytes = b"") -> Iterator[Conflict]:
        """Yield all conflicts at keys greater than ``after``, in tree order."""
        while keys := self.store.conflicts(after, 500):
            yield from filter(None, map(self.conflict, map(from_key, keys)))
            after = keys[-1]

    def conflict(self, path: TreePath) -> Conflict | None:
        """Return the conflict at a path, or None."""
        with self.view() as view:
            entry = view.live_entry(path)
            if entry is None:
                return None
            visible = self.apply_conflict_policy(path, visible_versions(entry))
            is_both = not visible.winner.is_folder and view.is_folder(path)
        return Conflict(path, entry, visible, is_both) if visible.losers or is_both else None

    def apply_conflict_policy(self, path: TreePath, visible: VisibleVersions) -> VisibleVersions:
        """Return the visible versions of a path, omitting those that need no resolution."""
        return self.policies.at(path).apply_conflict_policy(visible) if visible.losers else visible

    # Writing

    @property
    def queued_operations(self) -> int:
        """Approximate number of operations that wait for the next commit."""
        return self._writer.queued_operations

    # Trees of snapshots and forks

    def recheck_trees(self) -> Future[None]:
        """Recompute which tree nodes snapshots and forks need. See `TreeRetention`."""
        return self._writer.submit(lambda draft: self._retention.update(draft.view), alone=True)

    def diff_trees(
        self, old: bytes, new: bytes, after: bytes = b""
    ) -> Iterator[tuple[bytes, bytes | None, bytes | None]]:
        """Yield the keys whose entries differ in two stored trees; see `core.tree.diff.diff`."""
        return diff(old, new, self._cache.read, self._cache.read, after)

    # Replication

    def seq_of_root(self, root: bytes) -> int | None:
        """Return the ``seq`` at which a live root was last current, or None."""
        return self.store.seq_of_root(root)

    def missing_chunks(self, ids: Collection[bytes]) -> set[bytes]:
        """Return the ids of those chunks that this node does not hold."""
        return self.store.missing(ids)

    def pin_chunks(self, ids: Collection[bytes]) -> set[bytes]:
        """Return the ids of missing chunks, and keep the others for a day, even after a crash."""
        return self.store.pin(ids)

    def flush(self) -> None:
        """Make every chunk durable that was stored by now."""
        self.store.flush()

    def receive_chunks(
        self, chunks: Sequence[StoredChunk], *, are_plain: bool = False, is_ours: bool = False
    ) -> list[bytes | memoryview]:
        """Store chunks as `verify_and_store_chunks` does, and return their plain bytes.

        With ``are_plain``, the chunks are compressed.
        """
        return self.verify_and_store_chunks(chunks, compresses=are_plain, is_ours=is_ours).plain

    def verify_and_store_chunks(
        self, chunks: Sequence[StoredChunk], *, compresses: bool = True, is_ours: bool = False
    ) -> Taken:
        """Verify and store chunks, and count the new ones; see `store_chunks`.

        Raises `CorruptError`, without storing anything, if a chunk does not match its id.
        """
        plain = [unpack(chunk) for chunk in chunks]
        take = self._space_checker(is_ours=is_ours)
        return Taken(plain, store_chunks(self.store, chunks, take, compresses=compresses))

    def assemble_files(self, plans: Sequence[FilePlan], known: KnownHashes) -> list[Content]:
        """Assemble files from stored chunks; see `storage.content.assembly`.

        Raises `BadRequestError` if a file cannot be assembled. The error's ``path`` names the
        file.
        """
        ended = self.register_upload()
        contents = assemble_files(self.store, plans, known)
        for content in contents:
            ended(content)
        return contents

    def chunks_to_fetch(self, contents: Sequence[Content]) -> tuple[dict[bytes, int], bool]:
        """Return the chunks that must be fetched before these files can be read on this node.

        Returns the size of each chunk by id, and whether the chunks are manifest pieces. If they
        are, or if they fill a window (`core.chunks.packed`), call this method again after storing
        them. Raises `CorruptError` if a reference list violates a rule of `core.chunks.manifest`.
        """
        return find_missing_chunks(self.store.missing, self._reader, contents)

    def stored_contents(self, contents: Collection[Content]) -> set[Content]:
        """Return those files whose chunks are all on this node."""
        names = {name for one in contents if not one.depth for name, _ in references(one.refs)}
        held = self.store.chunk_sizes(names) if names else {}

        def is_complete(content: Content) -> bool:
            if not content.depth:
                return all(name in held for name, _ in references(content.refs))
            try:
                return not self.chunks_to_fetch([content])[0]
            except CorruptError:
                return True  # its manifest is invalid, and no other node has a better one

        return set(filter(is_complete, contents))

    def touch_file_chunks(self, contents: Sequence[Content]) -> tuple[dict[bytes, int], bool]:
        """Like `find_missing_chunks`, but also protect the stored chunks for a day."""
        return find_missing_chunks(self.store.touch, self._reader, contents)

    def missing_windows(
        self, contents: Sequence[Content], start: int = 0, *, protects: bool = True
    ) -> Iterator[MissingWindow]:
        """Yield all missing chunks; see `find_missing_windows` and `touch_file_chunks`."""
        missing = self.store.touch if protects else self.store.missing
        return find_missing_windows(missing, self._reader, contents, start)

    def merge_peer_entries(
        self, items: Sequence[tuple[bytes, Entry]], via: int
    ) -> Future[MergeCounts]:
        """Merge a peer's entries into the local trees, in one commit.

        The caller has validated the entries and stored their chunks, except where a folder limits
        its copies. The commit makes both durable. ``via`` is the node id of the peer.
        """
        return self._writer.submit(lambda draft: self._merge_entries(draft, items, via))

    def _merge_entries(
        self, draft: Draft, items: Sequence[tuple[bytes, Entry]], via: int
    ) -> MergeCounts:
        # Merge discarded versions first, or this node would write its own tombstones for them.
        ordered = sorted(items, key=lambda item: not is_history_key(item[0]))
        changed = [key for key, entry in ordered if draft.merge(key, entry, via)]
        visible_by_key = [
            (key, visible_versions(entry)) for key in changed if (entry := draft.entry(key))
        ]
        conflicts = sum(
            1
            for key, visible in visible_by_key
            if visible.losers and self.apply_conflict_policy(from_key(key), visible).losers
        )
        files = sum(
            1
            for key, visible in visible_by_key
            if visible.winner.is_file and not is_system_key(key)
        )
        return MergeCounts(len(changed), conflicts, files)

    def remove_tombstones(self, tombstones: Sequence[tuple[bytes, Entry]]) -> Future[int]:
        """Remove tombstones from the trees. `core.replication.knowledge` defines when.

        Tombstones that have changed meanwhile are kept. The future returns the number removed.
        """
        return self._writer.submit(
            lambda draft: sum(draft.remove_tombstone(key, entry) for key, entry in tombstones)
        )

    def is_too_far_ahead(self, entry: Entry) -> bool:
        """Whether a version's stamp is further in the future than clocks may differ."""
        now = self._wall.now_ms()
        return any(hlc.is_too_far_ahead(version.stamp, now) for version in entry.versions)

    # Sizes, closing

    def sizes(self) -> StoreSizes:
        """Return how much the store holds."""
        return self.store.sizes()

    def close(self) -> None:
        """Finish queued writes and close the store."""
        self._writer.close()
        self.store.close()
