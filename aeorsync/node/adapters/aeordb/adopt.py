"""Creates versions from the changes on an AeorDB peer, which reports unversioned states.

`adopt_reported_state` runs in the writer thread and compares the reported state with the current
entry, so it accounts for concurrent local changes. Adopting a state is idempotent, because its
version already exists the second time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from aeorsync.core import modes
from aeorsync.core.chunks.manifest import MAX_EXTRA_CHUNKS, MIN_AVERAGE_CHUNK, ReferenceListBuilder
from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.hashing import chunk_id, hasher
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, ancestors
from aeorsync.core.versions import (
    NO_CONTENT,
    Content,
    Entry,
    Kind,
    Vector,
    Version,
    covers,
    symlink_content,
)
from aeorsync.errors import CorruptError
from aeorsync.node.adapters.aeordb.states import (
    AEORDB_CHUNK_SIZE,
    KnownState,
    absolute_target,
    context_of_change,
    file_mark,
    split_into_aeordb_chunks,
    symlink_mark,
    union_vectors,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState, state_of
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.compression import compress_chunk


@dataclass(frozen=True, slots=True)
class ReportedState:
    """A new state that a peer reports for a path."""

    path: TreePath
    mark: bytes  # mark of the new state; see `adapters.aeordb.states`
    kind: Kind | None = None  # kind of the new state; None if nothing exists at the path
    content: Content = NO_CONTENT  # file content, with all chunks stored and verified
    content_type: str = ""
    target: str = ""
    previous: KnownState | None = None  # the peer's previous state, if any


@dataclass(frozen=True, slots=True)
class AdoptionResult:
    """The result of `adopt_reported_state`."""

    # The peer's current state, with the versions it has seen, or None if the path is absent.
    peer_state: KnownState | None
    changed: bool = False  # whether a new version was made
    conflict: bool = False  # whether the new version is in conflict with another


def adopt_reported_state(draft: Draft, reported: ReportedState) -> AdoptionResult:
    """Create a version for a state that a peer reports, unless the version exists.

    Raises:
        AeorError: The path cannot be written. Nothing was changed.
    """
    entry = draft.entry_at(reported.path)
    if reported.kind is None:
        return _adopt_deletion(draft, reported, entry)
    context = None if entry is None else _known_context(reported, entry)
    if context is not None:
        seen = union_vectors(
            context, () if reported.previous is None else reported.previous.context
        )
        return AdoptionResult(KnownState(reported.kind, reported.mark, seen))
    context = context_of_change(reported.previous, entry)
    _make_parents(draft, reported.path)
    state = _state_to_write(draft, reported, entry, context)
    version = draft.write(reported.path, state, context)
    draft.mark_possible_collision(reported.path)
    return AdoptionResult(
        KnownState(reported.kind, reported.mark, version.context),
        changed=True,
        conflict=_is_conflict(draft, reported.path),
    )


def _adopt_deletion(draft: Draft, reported: ReportedState, entry: Entry | None) -> AdoptionResult:
    live = [] if entry is None else [v for v in entry.versions if v.is_live_file_or_symlink]
    if not live or reported.previous is None:
        return AdoptionResult(None)
    context = reported.previous.context
    known = [version for version in live if covers(context, version.dot)]
    # If the peer deleted an older version, omit the base hash, so that newer versions survive as a
    # conflict.
    best = max(known or live, key=lambda version: version.rank)
    base = best.content.hash if len(known) == len(live) == 1 else b""
    draft.write(reported.path, state_of(best, deleted=True, base=base, author=NO_AUTHOR), context)
    return AdoptionResult(None, changed=True, conflict=_is_conflict(draft, reported.path))


def _known_context(reported: ReportedState, entry: Entry) -> Vector | None:
    """Return the reported state's context, if a local version equals or replaced it."""
    equal = [version for version in entry.versions if _matches_version(reported, version)]
    if equal:
        return union_vectors(*(version.context for version in equal))
    had: Vector = () if reported.previous is None else reported.previous.context
    # The peer reports the base of a local edit, and has not seen that edit yet.
    is_older = any(
        not version.deleted
        and version.kind == reported.kind
        and version.base == reported.content.hash != b""
        and not covers(had, version.dot)
        for version in entry.versions
    )
    return had if is_older else None


def _matches_version(reported: ReportedState, version: Version) -> bool:
    if version.deleted or version.kind != reported.kind:
        return False
    if reported.kind == Kind.SYMLINK:
        return absolute_target(reported.path, version.target) == absolute_target(
            reported.path, reported.target
        )
    return version.content.hash == reported.content.hash


def _state_to_write(
    draft: Draft, reported: ReportedState, entry: Entry | None, context: Vector
) -> PathState:
    """Return the state to write; fields that AeorDB does not have keep their values."""
    seen = [] if entry is None else [v for v in entry.versions if covers(context, v.dot)]
    before = max(seen, key=lambda version: version.rank, default=None)
    edited = before if before and not before.deleted else None
    content = reported.content
    if reported.kind == Kind.SYMLINK:
        content = symlink_content(reported.target.encode())
    return PathState(
        kind=reported.kind or Kind.FILE,
        content=content,
        target=reported.target,
        content_type=modes.restrict_read_bits(
            reported.content_type, before.restricted_read_bits if before else 0
        ),
        executable=edited.executable if edited else False,
        mtime=draft.now_ms * 1_000_000,
        created=edited.created if edited else draft.now_ms,
        base=edited.content.hash if edited and len(seen) == 1 else b"",
        author=NO_AUTHOR,
    )


def _make_parents(draft: Draft, path: TreePath) -> None:
    """Create the missing parent folders of a path. A file in a parent's position is kept."""
    for folder in reversed(ancestors(path)):
        if draft.live(folder) is None:
            now = draft.now_ms
            state = PathState(kind=Kind.DIRECTORY, mtime=now * 1_000_000, created=now)
            draft.write(folder, state)


def _is_conflict(draft: Draft, path: TreePath) -> bool:
    entry = draft.entry_at(path)
    return entry is not None and bool(visible_versions(entry).losers)


# Files in AeorDB's chunking


def assemble_content(repository: Repository, ids: Sequence[bytes], size: int) -> Content:
    """Read all chunks of a file and return its `Content`. Blocking.

    ``ids`` are in file order, and ``size`` is the size that the peer reports.

    Raises:
        CorruptError: A chunk is missing or damaged, or the chunks do not add up to the size.
    """
    if len(ids) > size // MIN_AVERAGE_CHUNK + MAX_EXTRA_CHUNKS:
        raise CorruptError("the file has more chunks than any file needs")

    def store(name: bytes, body: bytes) -> None:
        repository.receive_chunks([compress_chunk(name, body)])

    whole, total = hasher(), 0
    references = ReferenceListBuilder(store)
    for name in ids:
        data = repository.plain_chunk(name)
        whole.update(data)
        total += len(data)
        if data:
            references.add(name, len(data))
        if total > size:
            break
    if total != size:
        raise CorruptError(f"the chunks of the file do not add up to its {size} bytes")
    depth, refs = references.finish()
    return Content(whole.digest(), size, depth, refs)


def aeordb_mark_of_version(repository: Repository, path: TreePath, version: Version) -> bytes:
    """Return the mark of a live file or symlink. Blocking; may read the whole file.

    Raises:
        CorruptError: It cannot be read.
    """
    if version.is_symlink:
        return symlink_mark(path, version.target)
    return file_mark(_aeordb_chunk_ids(repository, version.content))


def _aeordb_chunk_ids(repository: Repository, content: Content) -> Iterator[bytes]:
    """Yield the chunk IDs that a file has in AeorDB's fixed-size chunking."""
    if content.size <= AEORDB_CHUNK_SIZE:
        pairs = [(name, size) for _, name, size in repository.references(content)]
        if len(pairs) <= 1:
            return iter([name for name, _ in pairs])
    elif all(
        size == AEORDB_CHUNK_SIZE or offset + size == content.size
        for offset, _, size in repository.references(content)
    ):
        return (name for _, name, _ in repository.references(content))
    return (chunk_id(piece) for piece in split_into_aeordb_chunks(repository.read(content)))
