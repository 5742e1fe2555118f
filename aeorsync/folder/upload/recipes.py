"""Sends chunks of edited files as recipes, for a server that has the old chunks.

The old bytes are gone here. So the client asks the server to describe the old chunks by their
parts (`core.chunks.signature`), and sends recipes that make the new chunks from the old ones,
where that takes far fewer bytes than the chunks themselves.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from aeorsync.client.calls.uploading import unpack
from aeorsync.core.chunks.delta_bases import find_replaced
from aeorsync.core.chunks.signature import write_steps
from aeorsync.folder.context import PassContext
from aeorsync.folder.download.chunks import MIN_TWIN
from aeorsync.folder.model.local import REFERENCE, chunk_ids
from aeorsync.folder.model.steps import Upload
from aeorsync.runtime import bridge
from aeorsync.wire.deltas import MAX_DESCRIBED, Bases, Delta
from aeorsync.wire.framing import Chunk

MIN_SIZE: Final = 16 * 1024
"""A chunk that takes fewer bytes is sent whole."""


class Recipes:
    """Sends recipes as long as they save bytes. For one file, or one batch."""

    def __init__(self, work: PassContext) -> None:
        self._work = work
        self._is_vain = False

    async def send(self, gives: Iterable[Upload], chunks: Sequence[Chunk]) -> list[Chunk]:
        """Have the server make some chunks, and return those that have to be sent whole."""
        large = {chunk.id for chunk in chunks if len(chunk.stored) >= MIN_SIZE}
        bases = {} if self._is_vain else await bridge.run(_bases, gives, large)
        if not bases or not await self._work.server.knows_deltas():
            return list(chunks)
        asked = list(dict.fromkeys(base for some in bases.values() for base in some))
        described = await self._work.server.parts(asked[:MAX_DESCRIBED])
        recipes = await bridge.run(_write, chunks, bases, described)
        if not recipes:
            self._is_vain = True
            return list(chunks)
        refused = await self._work.server.send_recipes(recipes)
        self._work.stats.bytes_sent += sum(len(recipe.stored) for recipe in recipes)
        made = {recipe.id for recipe in recipes} - refused
        return [chunk for chunk in chunks if chunk.id not in made]


async def lacking(work: PassContext, gives: Iterable[Upload]) -> set[bytes]:
    """Return the ids of the chunks that have to be sent.

    The client does not ask about chunks of the agreed state, nor about those of a file that only
    has another name now: the server has them most likely, and a key that may not learn which
    chunks exist may still refer to these. Should they be gone, the commit says so.
    """
    names = await bridge.run(_unknown, work, list(gives))
    return await work.server.check(sorted(names)) if names else names


def _unknown(work: PassContext, gives: Iterable[Upload]) -> set[bytes]:
    """Return the ids of the chunks that were never agreed on."""
    names: set[bytes] = set()
    for give in gives:
        content, was = give.content, give.synced
        if content is None:
            continue
        if was is None and content.size >= MIN_TWIN:
            was = next((twin for _, twin in work.ledger.by_content(content.hash, limit=1)), None)
        own = chunk_ids(content.chunks)
        names.update(own if was is None else set(own).difference(chunk_ids(was.chunks)))
    return names


def _bases(gives: Iterable[Upload], wanted: set[bytes]) -> Bases:
    found: dict[bytes, tuple[bytes, ...]] = {}
    for give in gives if wanted else ():
        if give.content is not None and give.synced is not None:
            old = list(REFERENCE.iter_unpack(give.synced.chunks))
            new = list(REFERENCE.iter_unpack(give.content.chunks))
            found.update(find_replaced(old, new, wanted))
    return found


def _write(chunks: Iterable[Chunk], bases: Bases, described: Mapping[bytes, bytes]) -> list[Delta]:
    """Return recipes for those chunks that then take at most half the bytes. Blocking."""
    recipes: list[Delta] = []
    for chunk in chunks:
        known = tuple(base for base in bases.get(chunk.id, ()) if base in described)
        if known:
            steps = write_steps(unpack(chunk), [described[base] for base in known])
            if len(steps) <= len(chunk.stored) // 2:
                recipes.append(Delta(chunk.id, chunk.size, known, steps))
    return recipes
