"""Searches for damaged chunks and tree nodes while the node continues to serve requests.

The scrub reads each chunk and tree node and checks it against its id. A damaged chunk is
quarantined, so that the repair loop fetches it from a peer. Damaged tree nodes are only counted; a
repair with peers replaces them. The scrub then finds the chunks that current files need but the
node lacks, regardless of how they were lost. No view stays open for long.
`storage.maintenance.verify` checks more, but requires a stopped node.
"""

from collections.abc import Callable, Iterator
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import islice

from aeorsync.core.dicts import group_pairs
from aeorsync.core.hashing import node_id
from aeorsync.core.paths import from_key
from aeorsync.core.versions import decode_entry
from aeorsync.errors import CorruptError
from aeorsync.node.storage.content.files import FileReader, LostChunkError, NonQuarantiningSource
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import BEFORE_ALL
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.redact import format_tree_key

MAX_FILES = 1000
_STEP = 500
_CHUNKS_PER_LOOKUP = 10_000
_LOCATIONS_PER_PAGE = 100_000


@dataclass(slots=True)
class ScrubResult:
    """The result of a scrub: the amounts checked and the damage found."""

    chunks: int = 0
    chunk_bytes: int = 0  # stored bytes of these chunks
    nodes: int = 0
    # Ids of damaged chunks, which are now quarantined, and of missing chunks that files need.
    damaged_chunks: list[bytes] = field(default_factory=list)
    damaged_nodes: int = 0  # number of tree nodes that do not match their id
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
    after = BEFORE_ALL
    # A chunk that moves meanwhile goes to the newest pack, which is read last.
    while locations := repository.store.chunk_positions(after, _LOCATIONS_PER_PAGE):
        after = locations[-1]
        for _, _, name, stored in locations:
            check()
            try:
                repository.plain_chunk(name)
            except LostChunkError:
                # A chunk that was garbage-collected meanwhile is not damaged.
                if repository.lost_chunks.is_lost(name):
                    found.damaged_chunks.append(name)
            found.chunks += 1
            found.chunk_bytes += stored
            if found.chunks % _STEP == 0:
                progress("chunks", found.chunks, max(total, found.chunks))
    progress("chunks", found.chunks, max(total, found.chunks))
    _scrub_nodes(repository, found, progress, check)
    _find_missing_chunks(repository, found, progress, check)
    return found


def find_unreadable_files(repository: Repository) -> dict[str, set[bytes]]:
    """Return `ScrubResult.files` for the damage that is known, without reading file content."""
    result = ScrubResult()
    _find_missing_chunks(repository, result, ignore_progress, lambda: None)
    return result.files


def find_files_with_chunks(repository: Repository, ids: AbstractSet[bytes]) -> list[str]:
    """Return up to `MAX_FILES` current files that contain one of the chunks. Reads no content."""
    found, start = list[str](), b""
    while len(found) < MAX_FILES:
        with repository.view() as view:
            items = list(islice(view.live_items(start), _STEP))
        if not items:
            break
        for key, data in items:
            if not (is_system_key(key) or ids.isdisjoint(_list_chunks(repository, data))):
                found.append(from_key(key))
        start = items[-1][0] + b"\0"
    return found[:MAX_FILES]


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
            found.damaged_nodes += not is_sound
        progress("nodes", found.nodes, 0)


def _find_missing_chunks(
    repository: Repository, found: ScrubResult, progress: Progress, check: Callable[[], None]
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
                for path in map(format_tree_key, needed[name]):
                    if path in found.files or len(found.files) < MAX_FILES:
                        found.files.setdefault(path, set()).add(name)
        start, done = items[-1][0] + b"\0", done + len(items)
        progress("files", done, 0)
    found.damaged_chunks = list(lost)


def _list_required_chunks(repository: Repository, key: bytes, data: bytes) -> Iterator[bytes]:
    """Yield the chunks that this node must store for the files at a key."""
    names = _list_chunks(repository, data)
    if repository.placement.is_limited_at(key):
        # Other nodes store the remaining chunks.
        return filter(repository.lost_chunks.is_lost, names)
    return names


def _list_chunks(repository: Repository, data: bytes) -> Iterator[bytes]:
    """Yield the chunks of an entry's files, and their lost manifest pieces."""
    reader = FileReader(NonQuarantiningSource(repository.store))
    for version in decode_entry(data).versions:
        if not version.is_live_file:
            continue
        try:
            yield from (name for _, name, _ in reader.references(version.content))
        except LostChunkError as error:
            yield from error.chunks
        except CorruptError:
            continue  # `verify` reports invalid chunk lists
