"""Compares the content stored on this node with the content that belongs on it.

All trees are scanned: current files, deleted files, snapshots and forks. Each tree node is read
once, however many trees share it.
"""

from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from aeorsync.core.dicts import without_keys
from aeorsync.core.paths import from_key
from aeorsync.core.tree.nodes import EMPTY_ROOT, child_id, decode_node
from aeorsync.core.versions import Content, Version, decode_entry, references
from aeorsync.errors import CorruptError
from aeorsync.node.storage.maintenance.droppable_files import file_digest
from aeorsync.node.storage.maintenance.eviction import read_cutoffs
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.node.storage.tree.snapshot_records import REPLACED, history_owner_key
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.wire.sync import KeyedEntry

LEAVES_PER_STEP: Final = 32
"""Tree nodes with entries that one step reads; each has about 60 entries."""
_CHUNKS_PER_LOOKUP: Final = 1000


class SurplusFile(NamedTuple):
    """Content that is stored locally, at least in part, but belongs on other nodes."""

    key: bytes
    content: Content
    is_past: bool = False  # whether it belongs to a deleted file or an old version

    @property
    def fingerprint(self) -> bytes:
        """The fingerprint of this content and path in a release."""
        return file_digest(self.key, self.content.hash)


class SurveyResult(NamedTuple):
    """The result of one step of a scan."""

    # Files that belong on this node and are missing or incomplete, each with a tree key.
    # The key is one that this node holds, if there is any, or else one that it stands in for.
    lacking: dict[Content, bytes]
    surplus: list[SurplusFile]  # files that are here and belong on other nodes


class ScanPosition(NamedTuple):
    """How far a scan of the old versions has come. It goes from higher to lower positions."""

    tree: int
    key: bytes


def scan_placement(
    repository: Repository, *, find_missing: bool = False
) -> Generator[SurveyResult]:
    """Yield the result of each step. Blocking; close the iterator, which holds a view.

    Unreadable tree nodes are skipped, because peers repair each other's trees. Missing files are
    reported only with ``find_missing``.
    """
    with repository.view() as view:
        roots = [view.head.root, view.head.tombstone_root, *retained_roots(repository)]
        for entries in _iter_entry_batches(repository, roots):
            yield _find_missing_and_surplus(repository, entries, find_missing=find_missing)


def iter_replicated_files(
    repository: Repository, roots: Iterable[bytes]
) -> Generator[list[SurplusFile]]:
    """Yield the local, fully replicated files of the current tree and of ``roots``.

    The caller must close the iterator.
    """
    placement = repository.placement
    with repository.view() as view:
        for entries in _iter_entry_batches(repository, [*roots, view.head.root]):
            files = [
                SurplusFile(key, version.content)
                for key, data in entries
                if not (is_system_key(key) or placement.is_limited_at(key))
                for version in _versions_with_chunks(data)
                if not version.deleted
            ]
            held = _locally_held_chunks(repository, [one.content for one in files])
            yield [
                one
                for one in dict.fromkeys(files)
                if _has_any_chunk(repository, one.content, held)
            ]


def iter_stored_old_versions(repository: Repository) -> Generator[list[SurplusFile]]:
    """Yield the complete deleted files and old versions of fully replicated paths.

    The caller must close the iterator.
    """
    placement = repository.placement
    with repository.view() as view:
        for entries in _iter_entry_batches(repository, [view.head.root, view.head.tombstone_root]):
            files = [
                SurplusFile(history_owner_key(key), version.content, is_past=True)
                for key, data in entries
                if not (is_system_key(history_owner_key(key)) or placement.is_limited_at(key))
                for version in _versions_with_chunks(data)
                if version.deleted
            ]
            stored = repository.stored_contents([one.content for one in files])
            yield [one for one in dict.fromkeys(files) if one.content in stored]


def iter_missing_old_versions(
    repository: Repository, *, everywhere: bool, below: ScanPosition | None = None
) -> Generator[tuple[dict[Content, bytes], ScanPosition]]:
    """Yield the deleted files and old versions that are missing locally, each with a key.

    Without ``everywhere``, only folders that limit their copies are included. Evicted versions are
    left out. Each step also yields its position, which a later call takes as ``below`` to continue
    from there. The caller must close the iterator.
    """
    placement, since = repository.placement, read_cutoffs(repository)

    def belongs_here(key: bytes) -> bool:
        if placement.is_limited_at(key):
            return placement.is_placed_here(key)
        owner = history_owner_key(key)
        if not everywhere or is_system_key(owner):
            return False
        return not key.startswith(REPLACED) or bool(
            repository.version_retention_s(from_key(owner))
        )

    with repository.view() as view:
        # A live path also holds a deleted file, if another version was written concurrently. That
        # justifies a scan of all files only if other nodes wait for this copy.
        roots = [view.head.root] if placement.is_limited else []
        for entries, position in _iter_entries_below(
            repository, [*roots, view.head.tombstone_root], below
        ):
            wanted = {
                version.content: key
                for key, data in entries
                if belongs_here(key)
                for version in _versions_with_chunks(data)
                if version.deleted
                if version.updated
                >= (since.replaced if key.startswith(REPLACED) else since.deleted)
            }
            yield without_keys(wanted, repository.stored_contents(wanted)), position


def is_stored_locally(repository: Repository, content: Content) -> bool:
    """Whether all chunks of a file are on this node. Blocking."""
    return bool(repository.stored_contents([content]))


def _iter_entries_below(
    repository: Repository, roots: Sequence[bytes], below: ScanPosition | None
) -> Iterator[tuple[list[KeyedEntry], ScanPosition]]:
    """Yield the batches of entries below a position, each with its lowest position."""
    for tree, root in reversed(list(enumerate(roots))):
        if below is not None and tree > below.tree:
            continue
        stop = below.key if below is not None and tree == below.tree else None
        for batch in _iter_entry_batches(repository, [root], stop):
            entries = [one for one in batch if stop is None or one[0] < stop]
            if entries:
                yield entries, ScanPosition(tree, min(key for key, _ in entries))


def _iter_entry_batches(
    repository: Repository, waiting: list[bytes], stop: bytes | None = None
) -> Iterator[list[KeyedEntry]]:
    """Yield the entries of some trees, `LEAVES_PER_STEP` leaf nodes at a time, last first.

    Subtrees that begin after the key ``stop`` are not read.
    """
    seen, leaves, entries = {EMPTY_ROOT}, 0, list[KeyedEntry]()
    while waiting:
        name = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        try:
            node = decode_node(repository.store.node(name))
        except CorruptError:
            continue
        if node.level:
            count = len(node.keys) if stop is None else bisect_left(node.keys, stop) + 1
            waiting += map(child_id, node.values[:count])
            continue
        entries += node.pairs()
        leaves += 1
        if leaves % LEAVES_PER_STEP == 0:
            yield entries
            entries = []
    if entries:
        yield entries


def _versions_with_chunks(data: bytes) -> list[Version]:
    """Return the versions of an entry that have chunks, deleted ones included."""
    return [v for v in decode_entry(data).versions if v.is_file and v.content.size]


def _find_missing_and_surplus(
    repository: Repository, entries: Iterable[KeyedEntry], *, find_missing: bool
) -> SurveyResult:
    placement = repository.placement
    ours: dict[Content, bytes] = {}
    theirs: dict[SurplusFile, None] = {}
    for key, data in entries:
        belongs = placement.is_placed_here(key)
        if belongs and not find_missing:
            continue
        for version in _versions_with_chunks(data):
            if not belongs:
                theirs[SurplusFile(history_owner_key(key), version.content, version.deleted)] = (
                    None
                )
            elif version.deleted:
                continue
            elif version.content not in ours or not placement.is_standing_in(key):
                ours[version.content] = key
    held = _locally_held_chunks(repository, [spare.content for spare in theirs])
    return SurveyResult(
        without_keys(ours, repository.stored_contents(ours)),
        [spare for spare in theirs if _has_any_chunk(repository, spare.content, held)],
    )


def _locally_held_chunks(repository: Repository, contents: Sequence[Content]) -> set[bytes]:
    """Return the chunks of files without a manifest that are here."""
    names = {name for one in contents if not one.depth for name, _ in references(one.refs)}
    return set(repository.store.chunk_sizes(names)) if names else set()


def _has_any_chunk(repository: Repository, content: Content, held: set[bytes]) -> bool:
    """Return whether any chunk of a file is here, its manifest aside."""
    if not content.depth:
        return any(name in held for name, _ in references(content.refs))
    try:
        names = (name for _, name, _ in repository.references(content))
        while some := list(islice(names, _CHUNKS_PER_LOOKUP)):
            if repository.store.chunk_sizes(some):
                return True
    except CorruptError:
        pass
    return False
