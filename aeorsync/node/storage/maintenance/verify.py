"""Verifies all data, references and invariants of a store.

1. *Chunks*: each chunk is read and checked against its id.
2. *Trees*: the live tree, the tombstone tree, snapshots and forks. Each node is checked against
   its id and the rules of `core.tree`. Each entry is decoded and validated as if a peer had sent
   it.
3. *Files*: each file is read through its references, and its content hash and size are checked.
4. *Records*: the database must be undamaged (`storage.store.tables`), the feed must have no gap
   and end at the head, and all conflicts must be listed.

A finding names the affected path, if there is one. With ``record``, damaged chunks no longer
count as copies, and the node replaces them once it runs. ``repair`` also rebuilds indexes, and
reindexes chunks that are still in the packs. Without both, nothing is changed. No version is ever
removed.

Every byte of a file is read twice: as part of a chunk and as part of the file. Files that
snapshots share with the current tree are not read again. Memory use grows with the number of tree
nodes (about 4 bytes per entry) and with the amount of damage, but not with the size of the files.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field

import msgspec

from aeorsync.core.chunks.manifest import manifest_piece_ids
from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse_key
from aeorsync.core.tree import merkle
from aeorsync.core.tree.check import TreePosition, child_positions, node_problem
from aeorsync.core.tree.nodes import EMPTY_ROOT, Node
from aeorsync.core.versions import (
    Content,
    Entry,
    Version,
    decode_entry,
    parse_entry,
    references,
)
from aeorsync.errors import AeorError, CorruptError, UnavailableError
from aeorsync.node.storage.commit.tree_retention import COMPLETE_TREES, DAMAGED_TREES
from aeorsync.node.storage.content.files import FileReader, NonQuarantiningSource
from aeorsync.node.storage.maintenance.marking import read_stored_node
from aeorsync.node.storage.maintenance.scrub_round import record_complete_read
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import RetainedTree, retained_trees
from aeorsync.node.storage.store.base import Store
from aeorsync.node.storage.store.checking import check_in_order
from aeorsync.node.storage.tree.snapshot_records import SNAPSHOTS, history_owner_key
from aeorsync.node.storage.tree.views import NodeCache, View
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.redact import format_tree_key

_PAGE = 1000
CURRENT = "current"
DELETED = "deleted"
OLD_VERSION = "old version"
MAX_FINDINGS = 10_000
"""Maximum number of findings that are listed. Further findings are only counted."""


class Finding(msgspec.Struct, frozen=True):
    """A problem that verification found."""

    kind: str  # `file`, `entry`, `node`, `chunk`, `snapshot`, `feed`, `conflict` or `database`
    path: str | None  # the path that has the problem; None when it belongs to no path
    text: str  # the problem in one sentence
    # `CURRENT`, `DELETED`, `OLD_VERSION`, or the name of a snapshot or fork (`snapshot monday`).
    tree: str = CURRENT


@dataclass(slots=True)
class VerificationResult:
    """The result of a verification: the amounts checked and the problems found."""

    chunks: int = 0
    chunk_bytes: int = 0  # stored bytes of these chunks
    nodes: int = 0
    entries: int = 0  # number of entries in all trees; entries that snapshots share count once
    files: int = 0
    # The first `MAX_FINDINGS` problems, those of the current tree first.
    findings: list[Finding] = field(default_factory=list)
    count: int = 0  # total problems; after a repair, the remaining problems
    quarantined: int = 0  # number of damaged chunks that were quarantined
    recovered: int = 0  # number of chunks that were found again in the packs
    # Names of trees (`snapshot monday`) that another node created and that are still incomplete on
    # this node. Peers have the missing parts.
    awaited: list[str] = field(default_factory=list)
    elsewhere: int = 0  # number of unchecked files that other nodes store

    def add(self, kind: str, path: str | None, text: str, tree: str = CURRENT) -> None:
        """Add a problem."""
        self.count += 1
        if len(self.findings) < MAX_FINDINGS:
            self.findings.append(Finding(kind, path, text, tree))


def verify(
    repository: Repository,
    progress: Progress = ignore_progress,
    *,
    repair: bool = False,
    record: bool = False,
) -> VerificationResult:
    """Verify the whole store. Blocking; takes as long as reading all data twice.

    Nothing else may write to the repository meanwhile. Raises `CorruptError` if the database
    itself becomes unreadable.
    """
    began_ms = SystemClock().now_ms()
    with repository.view() as view:
        run = _VerificationRun(repository, view, progress)
        progress("database", 0, 0)
        # First, because a repair may replace the index by which the chunks are listed.
        metadata_problems = repository.store.check_metadata(repair=repair)
        run.check_chunks()
        run.check_trees()
        run.check_records(metadata_problems)
        result = run.finish(repair=repair)
        if record:
            # The disk may take no writes, its packs may be away, or the database is damaged.
            with suppress(UnavailableError, CorruptError):
                run.quarantine_damage()
                record_complete_read(repository, began_ms)
        return result


@dataclass(frozen=True, slots=True)
class _UnreadableFile:
    """A file that could not be read completely."""

    path: str
    content: Content
    tree: str


class _VerificationRun:
    """The state of one verification run."""

    def __init__(self, repository: Repository, view: View, progress: Progress) -> None:
        self._repository = repository
        self._store: Store = repository.store
        self._view = view
        self._progress = progress
        self._reader = FileReader(NonQuarantiningSource(self._store))
        self._cache = NodeCache(self._store)
        self._damaged: set[bytes] = set()
        self._failed: list[_UnreadableFile] = []
        self._seen: set[bytes] = {EMPTY_ROOT}
        self._conflicts: set[bytes] = set()
        self._skipped_snapshots = False
        self._were_whole = {*COMPLETE_TREES.all(repository), *DAMAGED_TREES.all(repository)}
        self._absent: set[bytes] | None = None
        """Missing parts of the tree being checked, or None if that tree must be complete."""
        self.found = VerificationResult()

    # Chunks

    def check_chunks(self) -> None:
        """Check every chunk against its id."""
        total = self._store.sizes().chunks
        for batch in check_in_order(self._store):
            self._damaged |= batch.damaged
            self.found.chunks += batch.chunks
            self.found.chunk_bytes += batch.stored_bytes
            self._progress("chunks", self.found.chunks, total)

    # Trees

    def check_trees(self) -> None:
        """Check every tree, and every file in it."""
        head = self._view.head
        after = b""
        while keys := self._store.conflicts(after, _PAGE):
            after = keys[-1]
            self._conflicts.update(keys)
        for key, data in self._walk(head.root, CURRENT):
            self._check_entry(key, data, CURRENT)
        for key in sorted(self._conflicts):
            if self._current_entry(key) is None:
                text = "is listed as a conflict but does not exist"
                self.found.add("conflict", format_tree_key(key), text)
        for key, data in self._walk(head.tombstone_root, DELETED):
            self._check_entry(key, data, DELETED, is_tombstone=True)
        self._skipped_snapshots = self._has_unreadable_snapshot
        if not self._skipped_snapshots:
            self._check_snapshots()

    @property
    def _has_unreadable_snapshot(self) -> bool:
        """Whether the record of a snapshot cannot be read, so that the list is incomplete."""
        return any(failed.path.startswith(SNAPSHOTS) for failed in self._failed)

    def _check_snapshots(self) -> None:
        try:
            trees = retained_trees(self._repository)
        except CorruptError as error:
            self.found.add("snapshot", None, f"the snapshot list cannot be read: {error.message}")
            trees = []
        # Trees that must be complete come first, so that missing nodes they share are reported.
        for kept in sorted(trees, key=self._may_be_absent):
            self._absent = set() if self._may_be_absent(kept) else None
            if self._absent is None and self._store.missing_nodes([kept.root]):
                self.found.add("snapshot", None, "its tree is missing on this node", kept.name)
                continue
            for key, data in self._walk(kept.root, kept.name):
                self._check_entry(key, data, kept.name, is_tombstone=kept.is_tombstone_tree)
            if self._absent and kept.name not in self.found.awaited:
                self.found.awaited.append(kept.name)
        self._absent = None
        self._check_unreferenced_nodes()

    def _may_be_absent(self, kept: RetainedTree) -> bool:
        """Whether another node created a tree that has never been complete on this node."""
        return kept.node != self._view.head.node and kept.root.hex() not in self._were_whole

    def _walk(self, root: bytes, where: str) -> Iterator[tuple[bytes, bytes]]:
        """Yield the readable entries of a tree, skipping nodes that were already read."""
        waiting = [TreePosition(root)]
        while waiting:
            position = waiting.pop()
            if position.name in self._seen or self._record_if_not_fetched(position.name):
                continue
            self._seen.add(position.name)
            node, problem = self._read_node(position.name)
            if node is not None:
                problem = node_problem(position, node)
            if problem is not None or node is None:
                path = None if position.last is None else format_tree_key(position.last)
                self.found.add("node", path, f"{describe_range(position)}: {problem}", where)
            if node is None:
                continue
            if node.level:
                # The children of a node that breaks a rule are checked, too.
                waiting += reversed(child_positions(position, node))
            else:
                yield from node.pairs()

    def _record_if_not_fetched(self, name: bytes) -> bool:
        """Whether a node is missing in a tree that may be incomplete; record it if so."""
        if self._absent is None or not self._store.missing_nodes([name]):
            return False
        self._absent.add(name)
        return True

    def _read_node(self, name: bytes) -> tuple[Node | None, str | None]:
        self.found.nodes += 1
        self._progress("trees", self.found.nodes, 0)
        try:
            return read_stored_node(self._store, name), None
        except CorruptError as error:
            return None, error.message

    def _check_unreferenced_nodes(self) -> None:
        """Verify the ids of the nodes that belong to no tree. These nodes may be garbage."""
        after = b""
        while names := self._store.node_names(after, _PAGE):
            after = names[-1]
            for name in names:
                if name not in self._seen:
                    _, problem = self._read_node(name)
                    if problem is not None:
                        self.found.add("node", None, f"{problem}; nothing needs it")

    # Entries and files

    def _check_entry(
        self, key: bytes, data: bytes, where: str, *, is_tombstone: bool = False
    ) -> None:
        path = format_tree_key(key)
        self.found.entries += 1
        try:
            parse_key(key, allow_system=True)
            entry = parse_entry(data)
        except AeorError as error:
            self.found.add("entry", path, error.message, where)
            return
        visible = visible_versions(entry)
        if visible.is_live == is_tombstone:
            word = (
                "a live entry in the tombstone tree"
                if is_tombstone
                else "a tombstone in the live tree"
            )
            self.found.add("entry", path, f"it is {word}", where)
        if where == CURRENT and visible.losers and key not in self._conflicts:
            self.found.add("conflict", path, "is in conflict but missing from the conflict list")
        known = frozenset() if where == CURRENT else self._current_contents(key)
        may_lack = self._repository.placement.may_lack_content(key)
        if where == DELETED and (owner := history_owner_key(key)) != key:
            path, where = format_tree_key(owner), OLD_VERSION
        for version in entry.versions:
            if version.content not in known:
                self._check_content(path, version, where, may_lack=may_lack)

    def _current_contents(self, key: bytes) -> frozenset[Content]:
        """Return the contents of the current entry at a key, which were checked already."""
        entry = self._current_entry(key) or Entry(())
        return frozenset(v.content for v in entry.versions if not v.deleted)

    def _current_entry(self, key: bytes) -> Entry | None:
        try:
            data = merkle.get(self._view.head.root, self._cache.read, key)
        except CorruptError:
            return None
        return None if data is None else decode_entry(data)

    def _check_content(self, path: str, version: Version, where: str, *, may_lack: bool) -> None:
        content = version.content
        if version.is_symlink:
            if content_hash(version.target.encode()) != content.hash:
                self.found.add(
                    "entry", path, "the symlink's target does not match its hash", where
                )
        elif version.deleted:
            # The chunks of a deleted file may be missing, but must not be damaged.
            if self._damaged and not self._damaged.isdisjoint(self._find_required_chunks(content)):
                self._failed.append(_UnreadableFile(path, content, where))
        elif version.is_file:
            self._check_file(path, content, where, may_lack=may_lack)

    def _check_file(self, path: str, content: Content, where: str, *, may_lack: bool) -> None:
        self.found.files += 1
        self._progress("files", self.found.files, 0)
        if self._find_content_problem(content) is None:
            return
        if may_lack and self._is_stored_elsewhere(content):
            self.found.elsewhere += 1
        elif self._absent is None or not self._damaged.isdisjoint(
            self._find_required_chunks(content)
        ):
            self._failed.append(_UnreadableFile(path, content, where))
        else:
            self._absent.add(content.hash)

    def _is_stored_elsewhere(self, content: Content) -> bool:
        """Whether chunks of a file are missing, but none was damaged or lost here."""
        needed = self._find_required_chunks(content)
        lost = self._repository.lost_chunks.is_lost
        return self._damaged.isdisjoint(needed) and not any(map(lost, needed))

    def _find_content_problem(self, content: Content) -> str | None:
        try:
            self._reader.check_content(content)
        except CorruptError as error:
            return error.message
        return None

    def _find_required_chunks(self, content: Content) -> set[bytes]:
        """Return the ids of a file's chunks, as far as its manifest can be read."""
        needed = {name for name, _ in references(content.refs)}
        with suppress(CorruptError):
            needed.update(manifest_piece_ids(content, self._reader.manifest_piece))
        with suppress(CorruptError):
            needed.update(name for _, name, _ in self._reader.references(content))
        return needed

    # Records

    def check_records(self, metadata_problems: list[tuple[str, str]]) -> None:
        """Report the problems of the database's rows, and check the feed against the head."""
        for kind, text in metadata_problems:
            self.found.add(kind, None, text)
        last: int | None = None
        while rows := self._store.changes(0 if last is None else last, _PAGE):
            for row in rows:
                if last is not None and row.seq != last + 1:
                    self.found.add("feed", None, f"rows {last + 1} to {row.seq - 1} are missing")
                last = row.seq
        head = self._view.head
        if last is not None and last < head.seq:
            self.found.add("feed", None, f"the feed ends at {last}, but the head is at {head.seq}")

    # Repair and final report

    def finish(self, *, repair: bool) -> VerificationResult:
        """Repair if requested, then report all remaining problems."""
        if repair:
            self._repair()
        blamed = self._chunks_of_failed_files()
        if self._skipped_snapshots and not self._has_unreadable_snapshot:
            self._check_snapshots()
            if repair:
                self._repair()
        elif self._skipped_snapshots:
            self.found.add(
                "snapshot", None, "the snapshot records are damaged, so no snapshot was checked"
            )
        for failed in self._failed:
            problem = self._find_content_problem(failed.content)
            if problem is not None:
                self.found.add("file", failed.path, problem, failed.tree)
        left = self._damaged - blamed
        for name in sorted(left):
            self.found.add("chunk", None, f"chunk {name.hex()} is damaged; no file needs it")
        return self.found

    def _chunks_of_failed_files(self) -> set[bytes]:
        """Return the ids of all chunks of the unreadable files, as far as they are known."""
        return {
            name for failed in self._failed for name in self._find_required_chunks(failed.content)
        }

    def _repair(self) -> None:
        self._store.quarantine(self._damaged)
        wanted = self._damaged | self._chunks_of_failed_files()
        recovered: set[bytes] = set()
        while found := self._store.recover_from_packs(
            {n for n in wanted if not self._store.peek([n])}
        ):
            recovered |= found
            # A recovered manifest piece may list further chunks to recover.
            wanted = self._chunks_of_failed_files()
        self._failed = [
            f for f in self._failed if self._find_content_problem(f.content) is not None
        ]
        self.found.recovered += len(recovered)
        self.found.quarantined += len(self._damaged - recovered)
        self._quarantine_missing()
        self._damaged = set()

    def quarantine_damage(self) -> None:
        """Record the damaged and missing chunks as lost."""
        self._store.quarantine(self._damaged)
        self.found.quarantined += len(self._damaged)
        self._quarantine_missing()

    def _quarantine_missing(self) -> None:
        """Have the chunks that the index lost earlier fetched too, like newly found damage."""
        self._store.quarantine(
            {n for n in self._chunks_of_failed_files() if not self._store.peek([n])}
        )


def describe_range(position: TreePosition) -> str:
    """Return the paths that a tree node covers, in words."""
    if position.last is None:
        return "the whole tree"
    first = (
        "the first entry"
        if position.after is None
        else f"the entry after {format_tree_key(position.after)}"
    )
    return f"from {first} to {format_tree_key(position.last)}"
