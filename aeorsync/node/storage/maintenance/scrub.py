"""Searches for damaged chunks and tree nodes while the node continues to serve requests.

The scrub reads each chunk and tree node and checks it against its id. A damaged chunk is
quarantined, so that a good copy can replace it. The scrub then finds the chunks that current files
need but the node lacks, regardless of how they were lost. No view stays open for long.

`storage.maintenance.scrub_round` spreads the chunks over a month. `storage.maintenance.verify`
checks more, but requires a stopped node.
"""

from collections.abc import Callable, Iterator
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import chain, islice

from aeorsync.core.dicts import group_pairs
from aeorsync.core.hashing import node_id
from aeorsync.core.paths import from_key
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import Content, decode_entry, references
from aeorsync.errors import CorruptError
from aeorsync.node.storage.content.files import FileReader, LostChunkError, NonQuarantiningSource
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_trees
from aeorsync.node.storage.store.checking import (
    check_in_order,
    find_damaged_chunks,
    quarantine_indexed,
)
from aeorsync.node.storage.tree.snapshot_records import history_owner_key
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime.progress import Progress, ignore_progress

MAX_FILES = 1000
_STEP = 500
_CHUNKS_PER_LOOKUP = 10_000


@dataclass(slots=True)
class ScrubResult:
    """The result of a scrub: the amounts checked and the damage found."""

    chunks: int = 0
    chunk_bytes: int = 0  # stored bytes of these chunks
    nodes: int = 0
    # Ids of damaged chunks, which are now quarantined, and of missing chunks that files need.
    damaged_chunks: list[bytes] = field(default_factory=list)
    damaged_nodes: list[bytes] = field(default_factory=list)  # they do not match their ids
    # The first `MAX_FILES` unreadable files, each with its damaged or missing chunks.
    files: dict[str, set[bytes]] = field(default_factory=dict)


def scrub(
    repository: Repository,
    progress: Progress = ignore_progress,
    check: Callable[[], None] = lambda: None,
) -> ScrubResult:
    """Read and verify all data. Blocking; takes as long as reading all data once.

    ``check`` is called regularly and may raise an exception to stop the scrub.
    """
    found = ScrubResult()
    total = repository.store.sizes().chunks
    for batch in check_in_order(repository.store):
        check()
        found.damaged_chunks += quarantine_indexed(repository.store, batch.damaged)
        found.chunks += batch.chunks
        found.chunk_bytes += batch.stored_bytes
        progress("chunks", found.chunks, max(total, found.chunks))
    return scrub_trees(repository, found, progress, check)


def scrub_trees(
    repository: Repository,
    found: ScrubResult | None = None,
    progress: Progress = ignore_progress,
    check: Callable[[], None] = lambda: None,
) -> ScrubResult:
    """Do the part of `scrub` that follows the chunks, and add its result to ``found``."""
    found = found or ScrubResult()
    _scrub_nodes(repository, found, progress, check)
    _find_missing_chunks(repository, found, progress, check, MAX_FILES)
    if found.damaged_chunks and not repository.placement.has_missing_content:  # else expected
        repository.store.quarantine(found.damaged_chunks)
    return found


def find_unreadable_files(repository: Repository, limit: int) -> dict[str, set[bytes]]:
    """Return `ScrubResult.files` for the damage that is known, without reading file content."""
    result = ScrubResult()
    _find_missing_chunks(repository, result, ignore_progress, lambda: None, limit)
    return result.files


def find_files_with_chunks(repository: Repository, ids: AbstractSet[bytes]) -> list[str]:
    """Return up to `MAX_FILES` current files that contain one of the chunks. Reads no content."""
    found = (
        from_key(key)
        for key, data in _list_live_entries(repository)
        if not (is_system_key(key) or ids.isdisjoint(_list_chunks(repository, data)))
    )
    return list(islice(found, MAX_FILES))


def find_history_with_chunks(repository: Repository, ids: AbstractSet[bytes]) -> list[str]:
    """Describe up to `MAX_FILES` past files that contain one of the chunks. Reads no content."""
    in_snapshots = (
        f"{from_key(key)} ({name})"
        for name, key, data in _list_snapshot_entries(repository)
        if not (is_system_key(key) or ids.isdisjoint(_list_chunks(repository, data)))
    )
    old_versions = (
        f"{from_key(owner)} (old version)"
        for key, data in _list_tombstones(repository)
        if not is_system_key(owner := history_owner_key(key))
        and not ids.isdisjoint(_list_chunks(repository, data, with_deleted=True))
    )
    return list(dict.fromkeys(islice(chain(in_snapshots, old_versions), MAX_FILES)))


def _list_live_entries(repository: Repository) -> Iterator[tuple[bytes, bytes]]:
    start = b""
    while True:
        with repository.view() as view:
            items = list(islice(view.live_items(start), _STEP))
        if not items:
            return
        yield from items
        start = items[-1][0] + b"\0"


def _list_snapshot_entries(repository: Repository) -> Iterator[tuple[str, bytes, bytes]]:
    """Yield the entries of snapshots and forks that are not current, each with its tree's name."""
    for tree in retained_trees(repository):
        if not tree.is_tombstone_tree and repository.has_trees((tree.root, EMPTY_ROOT)):
            with repository.view() as view:
                for key, _, data in repository.diff_trees(view.head.root, tree.root):
                    if data is not None:
                        yield tree.name, key, data


def _list_tombstones(repository: Repository) -> Iterator[tuple[bytes, bytes]]:
    after = b""
    while True:
        with repository.view() as view:
            items = list(islice(view.tombstones(system=True, after=after), _STEP))
        if not items:
            return
        yield from items
        after = items[-1][0]


def _scrub_nodes(
    repository: Repository, found: ScrubResult, progress: Progress, check: Callable[[], None]
) -> None:
    after = b""
    while names := repository.store.node_names(after, _STEP):
        after = names[-1]
        check()
        for name in names:
            found.nodes += 1
            try:
                is_sound = node_id(repository.store.node(name)) == name
            except CorruptError:
                # The row is unreadable, unless a concurrent commit has removed it.
                is_sound = bool(repository.store.missing_nodes([name]))
            if not is_sound:
                found.damaged_nodes.append(name)
        progress("nodes", found.nodes, 0)


def _find_missing_chunks(
    repository: Repository,
    found: ScrubResult,
    progress: Progress,
    check: Callable[[], None],
    max_files: int,
) -> None:
    """Find the missing chunks that current files need."""
    lost, start, done = set(found.damaged_chunks), b"", 0
    while True:
        try:
            with repository.view() as view:
                items = list(islice(view.live_items(start), _STEP))
        except CorruptError:
            if not found.damaged_nodes:
                raise
            break  # already counted; the damaged chunks must still be fetched
        if not items:
            break
        check()
        required = (
            (name, key)
            for key, data in items
            for name in _list_required_chunks(repository, key, data)
        )
        while pairs := list(islice(required, _CHUNKS_PER_LOOKUP)):
            check()
            needed = group_pairs(pairs)
            for name in needed.keys() - repository.store.chunk_sizes(needed).keys():
                lost.add(name)
                for path in map(from_key, needed[name]):
                    if path in found.files or len(found.files) < max_files:
                        found.files.setdefault(path, set()).add(name)
        start, done = items[-1][0] + b"\0", done + len(items)
        progress("files", done, 0)
    found.damaged_chunks = list(lost)


def _list_required_chunks(repository: Repository, key: bytes, data: bytes) -> Iterator[bytes]:
    """Yield the chunks that this node must store for the files at a key."""
    names = _list_chunks(repository, data)
    if repository.placement.may_lack_content(key):
        # Other nodes store the remaining chunks.
        return filter(repository.lost_chunks.is_lost, names)
    return names


def _list_chunks(
    repository: Repository, data: bytes, *, with_deleted: bool = False
) -> Iterator[bytes]:
    """Yield the chunks of an entry's files, and their lost manifest pieces."""
    for version in decode_entry(data).versions:
        if version.is_file if with_deleted else version.is_live_file:
            yield from list_file_chunks(repository, version.content)


def list_file_chunks(repository: Repository, content: Content) -> Iterator[bytes]:
    """Yield the chunks of a file, and its lost manifest pieces."""
    reader = FileReader(NonQuarantiningSource(repository.store))
    try:
        yield from (name for _, name, _ in reader.references(content))
    except LostChunkError:
        yield from _list_around_gaps(reader, content.refs, content.depth, set())
    except CorruptError:
        return  # `verify` reports invalid chunk lists


def read_whole_file(repository: Repository, content: Content) -> bool:
    """Read all local chunks of a file, and record all damage. Return whether it is complete."""
    store = repository.store
    lacking = find_damaged_chunks(store, set(list_file_chunks(repository, content)))
    quarantine_indexed(store, lacking)
    return not (lacking and store.missing(lacking))


def _list_around_gaps(
    reader: FileReader, refs: bytes, depth: int, seen: set[bytes]
) -> Iterator[bytes]:
    """Yield all lost pieces of a manifest, and the chunks that its other pieces list."""
    for name, _ in references(refs):
        if not depth:
            yield name
        elif name not in seen:
            seen.add(name)
            try:
                piece = reader.manifest_piece(name)
            except LostChunkError:
                yield name
            else:
                yield from _list_around_gaps(reader, piece, depth - 1, seen)
