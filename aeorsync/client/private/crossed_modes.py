"""Recognizes a ``chmod`` in a conflict of a private file, which a node cannot do.

The rule is that of `storage.changes.crossed_modes`: a version is a *chmod* if it differs only in
its mode from the last version that both writers had seen. The histories in the headers identify
that ancestor, and only a deletion record proves a deletion. A node can therefore keep the
conflict open, but not choose its outcome.
"""

from contextlib import suppress
from typing import Final

from aeorsync.client.calls.reads import ReadCalls
from aeorsync.client.calls.snapshots import VersionCalls
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private.pieces import PieceSplitter
from aeorsync.core import modes
from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.core.private import seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import History, MarkedId, Seal
from aeorsync.errors import ForgedError, NotFoundError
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


def is_chmod(version: Loser, ancestor: Seal) -> bool:
    """Whether a version differs from its ancestor in its mode, and nothing else."""
    is_same_write = (version.content_hash, version.mtime_ns) == (
        ancestor.content.hex(),
        ancestor.mtime_ns,
    )
    return is_same_write and MarkedId.parse(version.version).mode != ancestor.mode


def merge_modes(ancestor: int, one: int, other: int) -> int:
    """Return the mode with the changes of two concurrent versions."""
    is_executable = (other if (one ^ ancestor) & 0o100 == 0 else one) & 0o100
    closed = modes.merge_restrictions(*map(modes.missing_read_bits, (ancestor, one, other)))
    mode = modes.EXECUTABLE_MODE if is_executable else modes.DEFAULT_MODE
    return modes.restrict_mode(mode, closed) | (one | other) & modes.REOPENED
