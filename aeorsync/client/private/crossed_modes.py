"""Recognizes a ``chmod`` in a conflict of a private file, which a node cannot do.

The rule is that of `storage.changes.crossed_modes`: a version is a *chmod* if it differs only in
its mode from the last version that both writers had seen. The histories in the headers identify
that ancestor, and only a deletion record proves a deletion. Records last forever, so a file that
the user keeps despite a deletion gets a mark, and is never a chmod of what was deleted. A node can
therefore keep the conflict open, but not choose its outcome.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aeorsync.client.calls.reads import ReadCalls
from aeorsync.client.calls.snapshots import VersionCalls
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.model import ConflictVersion
from aeorsync.client.private.pieces import PieceSplitter
from aeorsync.core import modes
from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.core.private import seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import History, MarkedId, Seal
from aeorsync.errors import ForgedError, NotFoundError
from aeorsync.runtime import randomness
from aeorsync.wire.sync import Loser

_MAX_PAST_VERSIONS: Final = 16


def find_common_history(one: History, other: History) -> History:
    """Return the edits that two versions share, or none if the first has no edit of its own."""
    common = {writer: min(edit, other[writer]) for writer, edit in one.items() if writer in other}
    return {} if common == one else common


async def find_past_seal(
    calls: SyncCalls, key: FolderKey, encrypted_path: str, inner_path: str, history: History
) -> Seal | None:
    """Return the header of the recent version that has exactly this history."""
    past = await calls.with_same_connection(VersionCalls).history(encrypted_path)
    reads = calls.with_same_connection(ReadCalls)
    for kept in past.kept[:_MAX_PAST_VERSIONS]:
        with suppress(ForgedError, NotFoundError):
            async with reads.open(encrypted_path, stop=MAX_CHUNK, version=kept.version) as file:
                first = PieceSplitter().feed(await file.read())[:1]
            seal = seals.decrypt_seal(key, b"".join(first), inner_path, None)
            if seal.history == history:
                return seal
    return None


def draw_initial_writer() -> int:
    """Return a writer id for the first edit of a new file."""
    return 1 + randomness.below(seals.MAX_INITIAL_WRITER)


def mark_if_kept(base: MarkedId, replaced: Iterable[Loser | ConflictVersion]) -> MarkedId:
    """Add an initial edit, as for a new file, to the base of a write that overrules a deletion."""
    if not any(one.deleted for one in replaced):
        return base
    return base._replace(history=seals.with_edit(base.history, draw_initial_writer(), 0))


def _initial_edits(history: History) -> History:
    return {one: edit for one, edit in history.items() if 0 < one <= seals.MAX_INITIAL_WRITER}


def is_chmod(version: Loser, ancestor: Seal) -> bool:
    """Whether a version differs from its ancestor in its mode, and nothing else."""
    is_same_write = (version.content_hash, version.mtime_ns) == (
        ancestor.content.hex(),
        ancestor.mtime_ns,
    )
    mark = MarkedId.parse(version.version)
    is_same_file = _initial_edits(mark.history) == _initial_edits(ancestor.history)
    return is_same_write and is_same_file and mark.mode != ancestor.mode


def merge_modes(ancestor: int, one: int, other: int) -> int:
    """Return the mode with the changes of two concurrent versions."""
    is_executable = (other if (one ^ ancestor) & 0o100 == 0 else one) & 0o100
    closed = modes.merge_restrictions(*map(modes.missing_read_bits, (ancestor, one, other)))
    mode = modes.EXECUTABLE_MODE if is_executable else modes.DEFAULT_MODE
    return modes.restrict_mode(mode, closed) | (one | other) & modes.REOPENED
