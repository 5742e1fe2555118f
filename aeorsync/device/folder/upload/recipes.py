"""Uploads chunks of edited files as recipes: deltas against chunks that the server has.

The old data no longer exists locally. The client therefore requests the signatures of the old
chunks (`core.chunks.signature`) and sends recipes that build the new chunks from them, if the
recipes are much smaller than the chunks.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Final

from aeorsync.client.calls.uploads import uncompressed_bytes
from aeorsync.core.chunks.delta_bases import DeltaBaseFinder, ReplacedChunks
from aeorsync.core.chunks.packed import ChunkList
from aeorsync.core.chunks.signature import encode_delta
from aeorsync.device.folder.chunks import MIN_LOCAL_COPY_SIZE
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model.local import chunk_ids, chunk_list
from aeorsync.device.folder.model.steps import Upload
from aeorsync.runtime import blocking
from aeorsync.wire.deltas import MAX_PARTS_REQUEST_IDS, Delta, DeltaBases
from aeorsync.wire.framing import Chunk

MIN_DELTA_CHUNK_SIZE: Final = 16 * 1024
"""A chunk that takes fewer bytes is sent whole."""
_MAX_SMALL_EDIT_CHUNKS: Final = 8


class RecipeSender:
    """Sends recipes as long as they save bytes. For one file, or one batch."""

    def __init__(self, context: PassContext, finders: Sequence[DeltaBaseFinder]) -> None:
        """``finders`` compare each edited file with its synced version."""
        self._context = context
        self._finders = finders
        self._is_disabled = False
        self._prefetched: dict[bytes, bytes] = {}

    async def prefetch_signatures(self, new_ids: Iterable[bytes]) -> None:
        """Fetch the signatures that a small edit will probably need, so `send` need not wait."""
        some = list(islice(new_ids, _MAX_SMALL_EDIT_CHUNKS + 1))
        if len(some) > _MAX_SMALL_EDIT_CHUNKS:
            return
        bases = _distinct_bases(self._find_delta_bases(some))
        if bases:
            self._prefetched = await self._context.server.chunk_parts(bases)

    async def send(self, chunks: Sequence[Chunk]) -> list[Chunk]:
        """Send recipes for some chunks, and return the chunks that must be sent whole."""
        large = [chunk.id for chunk in chunks if len(chunk.stored) >= MIN_DELTA_CHUNK_SIZE]
        bases = {} if self._is_disabled else await blocking.run(self._find_delta_bases, large)
        if not bases:
            return list(chunks)
        signatures = dict(self._prefetched)
        if requested := [base for base in _distinct_bases(bases) if base not in signatures]:
            signatures |= await self._context.server.chunk_parts(requested[:MAX_PARTS_REQUEST_IDS])
        recipes = await blocking.run(_encode_recipes, chunks, bases, signatures)
        if not recipes:
            self._is_disabled = True
            return list(chunks)
        refused = await self._context.server.send_recipes(recipes)
        self._context.stats.bytes_sent += sum(len(recipe.stored) for recipe in recipes)
        made = {recipe.id for recipe in recipes} - refused
        return [chunk for chunk in chunks if chunk.id not in made]

    def _find_delta_bases(self, wanted: Sequence[bytes]) -> DeltaBases:
        found: ReplacedChunks = {}
        for finder in self._finders:
            found |= finder.find(wanted)
        return found


def compare_with_synced(uploads: Iterable[Upload]) -> list[DeltaBaseFinder]:
    """Return a finder of delta bases for each edited file. Blocking."""
    return [
        DeltaBaseFinder(chunk_list(upload.synced.chunks), chunk_list(upload.content.chunks))
        for upload in uploads
        if upload.content is not None and upload.synced is not None
    ]


async def find_missing_chunks(context: PassContext, uploads: Iterable[Upload]) -> set[bytes]:
    """Return the IDs of the chunks that must be uploaded.

    The client does not query chunks of the synced version or of a renamed file. The server most
    likely has them, and a key that may not query chunks may still refer to these. If they are
    missing, the commit reports it.
    """
    names = await blocking.run(_find_unsynced_chunks, context, list(uploads))
    return await context.server.check(sorted(names)) if names else names


def _find_unsynced_chunks(context: PassContext, uploads: Iterable[Upload]) -> set[bytes]:
    """Return the IDs of the chunks that are not part of a synced version."""
    names: set[bytes] = set()
    for upload in uploads:
        if upload.content is not None:
            own = chunk_ids(upload.content.chunks)
            synced = find_synced_chunks(context, upload)
            names.update(
                own if synced is None else (one for one in own if one not in synced.index)
            )
    return names


def find_synced_chunks(context: PassContext, upload: Upload) -> ChunkList | None:
    """Return the chunks of a file's synced version, or else of an identical file. Blocking."""
    if upload.synced is not None:
        # An unchanged file is uploaded only because the server has lost its version.
        is_lost = upload.synced.fingerprint == upload.fingerprint
        return None if is_lost else chunk_list(upload.synced.chunks)
    if upload.content is not None and upload.content.size >= MIN_LOCAL_COPY_SIZE:
        for _, duplicate in context.ledger.find_by_content(upload.content.hash, limit=1):
            return chunk_list(duplicate.chunks)
    return None


def _distinct_bases(bases: DeltaBases) -> list[bytes]:
    return list(dict.fromkeys(base for some in bases.values() for base in some))


def _encode_recipes(
    chunks: Iterable[Chunk], bases: DeltaBases, signatures: Mapping[bytes, bytes]
) -> list[Delta]:
    """Return recipes for those chunks that then take at most half the bytes. Blocking."""
    recipes: list[Delta] = []
    for chunk in chunks:
        known = tuple(base for base in bases.get(chunk.id, ()) if base in signatures)
        if known:
            steps = encode_delta(uncompressed_bytes(chunk), [signatures[base] for base in known])
            if len(steps) <= len(chunk.stored) // 2:
                recipes.append(Delta(chunk.id, chunk.size, known, steps))
    return recipes
