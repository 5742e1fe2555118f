"""Assembles files from uploaded chunks, and verifies everything that the client claims.

A client uploads chunks, then lists the chunks of each file in order. This module returns the
file's `Content`: its hash, its size and its references to chunks.

    the client claims      this node
    -----------------      ---------
    the id of a chunk      checked it when the chunk arrived
    the chunks of a file   checks that all are stored locally, and skips empty chunks
    the hash of a file     computes it from the bytes, and compares
    the size of a file     adds up the sizes of the chunks, and compares

The bytes are read once to compute the hash. They are not read at all if the file's only chunk
arrived in the same request, if it was hashed on arrival (`arrival_hashes`), or if the tree has a
file with the same references, as after a rename.

The chunks of a packed list are looked up one window at a time (`core.chunks.packed`). An error
then covers only the first window that lacks a chunk.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from aeorsync.core.chunks.manifest import MAX_EXTRA_CHUNKS, MIN_AVERAGE_CHUNK, ReferenceListBuilder
from aeorsync.core.chunks.packed import PackedIds, in_windows
from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Content
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.content.files import FileReader, LostChunkError
from aeorsync.node.storage.store.base import Store
from aeorsync.node.storage.store.compression import compress_chunk

_MAX_LISTED_CHUNKS = 500
"""Maximum number of chunks listed in an error."""


@dataclass(frozen=True, slots=True)
class Taken:
    """Chunks that were checked and stored."""

    plain: list[bytes | memoryview]  # the plain bytes of each, in the order given
    created: int  # number of chunks that the store did not hold before


class FilePlan(msgspec.Struct, frozen=True, gc=False):
    """A file to assemble from chunks."""

    path: str  # path of the file, for errors
    chunks: Sequence[bytes]  # a list, or `PackedIds` if the commit has many chunks
    content_hash: bytes | None = None  # the hash that the client claims; None when it claims none
    size: int | None = None  # the size in bytes that the client claims; None when it claims none


@dataclass(frozen=True, slots=True)
class KnownHashes:
    """Hashes that are known already, so that no bytes are read for them."""

    # Content hash of a file that has just this one chunk, by the id of the chunk.
    by_single_chunk: Mapping[bytes, bytes] = field(default_factory=dict)
    # Contents of files in the tree, by their depth and references.
    by_references: Mapping[tuple[int, bytes], Content] = field(default_factory=dict)
    # Chunks that this client may not use; they count as missing.
    denied: Collection[bytes] = frozenset()
    # Whether the chunks of a file had the claimed hash when they arrived.
    is_confirmed: Callable[[FilePlan], bool] = lambda _: False
    # Receives a file and its size before the file is read, and raises if it is too large.
    check_size: Callable[[FilePlan, int], None] = lambda _plan, _size: None


def assemble_files(store: Store, plans: Sequence[FilePlan], known: KnownHashes) -> list[Content]:
    """Assemble files from stored chunks and return their contents. Blocking.

    Raises `BadRequestError` if chunks are missing or damaged, or if a claim of the client is
    wrong. The error's ``path`` names the file, and its ``details`` list the missing chunks.
    """
    names = {name for plan in plans if type(plan.chunks) is not PackedIds for name in plan.chunks}
    sizes = store.chunk_sizes(names.difference(known.denied))
    contents = [_single_chunk_content(plan, sizes, known.by_single_chunk) for plan in plans]
    rest = [plan for plan, content in zip(plans, contents, strict=True) if content is None]
    others = iter(_assemble_by_hashing(store, rest, sizes, known))
    return [content or next(others) for content in contents]


def _single_chunk_content(
    plan: FilePlan, sizes: Mapping[bytes, int], singles: Mapping[bytes, bytes]
) -> Content | None:
    """Return the content of a single-chunk file whose hash is known, or None otherwise."""
    name = plan.chunks[0] if len(plan.chunks) == 1 else b""
    size, whole = sizes.get(name), singles.get(name)
    if not size or whole is None or plan.size not in (None, size):
        return None
    if plan.content_hash not in (None, whole):
        return None
    return Content(whole, size, 0, name + size.to_bytes(8))


def _assemble_by_hashing(
    store: Store, plans: Sequence[FilePlan], sizes: Mapping[bytes, int], known: KnownHashes
) -> list[Content]:
    made: dict[bytes, bytes] = {}

    def store_pieces() -> None:
        if made:
            store.put_chunks([compress_chunk(name, body) for name, body in made.items()])
            made.clear()

    def references_of(plan: FilePlan) -> Iterator[tuple[bytes, int]]:
        if type(plan.chunks) is not PackedIds:
            yield from _with_sizes(plan.path, plan.chunks, sizes)
            return
        for window in in_windows(plan.chunks):
            window_sizes = store.chunk_sizes(set(window).difference(known.denied))
            yield from _with_sizes(plan.path, window, window_sizes)
            store_pieces()

    drafts = [_build_manifest(plan, references_of(plan), made) for plan in plans]
    store_pieces()
    reader = FileReader(store)
    unread = {
        plan.chunks[0]
        for plan, (depth, refs, _) in zip(plans, drafts, strict=True)
        if len(plan.chunks) == 1 and (depth, refs) not in known.by_references
    }
    singles = reader.single_chunk_hashes(unread.difference(known.by_single_chunk))
    known = replace(known, by_single_chunk={**known.by_single_chunk, **singles})
    return [_verified_content(reader, *pair, known) for pair in zip(plans, drafts, strict=True)]


def path_rejection_error(path: str, text: str, **details: object) -> BadRequestError:
    """Return the error that rejects a request because of one path."""
    error = BadRequestError(f"{path}: {text}; nothing was changed")
    error.details.update(path=path, **details)
    return error


def _with_sizes(
    path: str, names: Sequence[bytes], sizes: Mapping[bytes, int]
) -> list[tuple[bytes, int]]:
    """Return chunks with their sizes. Raises `BadRequestError` if any are missing."""
    missing = [name for name in dict.fromkeys(names) if name not in sizes]
    if missing:
        raise missing_chunks_error(path, missing)
    return [(name, sizes[name]) for name in names]


def _build_manifest(
    plan: FilePlan, chunks: Iterator[tuple[bytes, int]], made: dict[bytes, bytes]
) -> tuple[int, bytes, int]:
    """Return depth, references and size of a file; add the pieces of its manifest to ``made``."""
    references = ReferenceListBuilder(made.__setitem__)
    total = excess = 0
    for name, size in chunks:
        if not size:
            continue
        total += size
        # `core.chunks.manifest` limits the number of chunks in any consecutive run. This is the
        # largest excess of a run that ends here. A run with a negative excess is dropped.
        excess = max(excess, 0) + MIN_AVERAGE_CHUNK - size
        if excess > MAX_EXTRA_CHUNKS * MIN_AVERAGE_CHUNK:
            raise path_rejection_error(
                plan.path, "the file is split into too many chunks for its size"
            )
        references.add(name, size)
    if plan.size not in (None, total):
        raise path_rejection_error(plan.path, f"the chunks have {total} bytes, not {plan.size}")
    depth, refs = references.finish()
    return depth, refs, total


def missing_chunks_error(path: str, names: Sequence[bytes]) -> BadRequestError:
    """Return the error that lists the chunks which the client has to upload first."""
    listed = [name.hex() for name in names[:_MAX_LISTED_CHUNKS]]
    text = f"{len(names)} of its chunks are missing on this node; upload them first"
    return path_rejection_error(path, text, missing=listed)


def _verified_content(
    reader: FileReader, plan: FilePlan, draft: tuple[int, bytes, int], known: KnownHashes
) -> Content:
    """Return the content of a file; read its bytes if the hash is not known yet."""
    depth, refs, size = draft
    claimed_hash = plan.content_hash
    found = _find_known_content(plan, draft, known)
    if found is None:
        known.check_size(plan, size)
        found = Content(claimed_hash or b"", size, depth, refs)
        try:
            if claimed_hash and (known.is_confirmed(plan) or reader.matches_content_hash(found)):
                return found
            found = Content(reader.compute_hash(found), size, depth, refs)
        except LostChunkError as error:
            raise missing_chunks_error(plan.path, sorted(error.chunks)) from error
    if claimed_hash not in (None, found.hash):
        raise path_rejection_error(plan.path, "the chunks do not match the content_hash")
    return found


def _find_known_content(
    plan: FilePlan, draft: tuple[int, bytes, int], known: KnownHashes
) -> Content | None:
    """Return the content of a file whose hash is known without reading it, or None."""
    depth, refs, size = draft
    if not refs:
        return Content(content_hash(b""), 0)
    if len(plan.chunks) == 1 and plan.chunks[0] in known.by_single_chunk:
        return Content(known.by_single_chunk[plan.chunks[0]], size, depth, refs)
    return known.by_references.get((depth, refs))
