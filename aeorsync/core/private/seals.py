"""Authenticates the files (seals) and deletions (deletion records) of a private folder.

A file on the node consists of a *seal*, which is an authenticated header, and its pieces. The seal
names the path and the pieces, so files cannot be swapped or mixed. It also has a *history*: for
each writer, the number of the last edit that this version derives from. A device that holds a
version can thus verify that the node's current version was derived from it by a key holder. A
single counter would not suffice, because it cannot distinguish an old state from a concurrent
write and would report the latter as forged.

A client *marks* the ids and ETags that it passes on with data from the seal. Any component that
stores a version id, such as a ledger, thereby stores its history, and an edit names the version
that it derives from.
"""

import base64
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, islice, pairwise, starmap
from operator import lt
from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from aeorsync.core.encoders import from_base64url
from aeorsync.core.hashing import content_hash
from aeorsync.core.private.keys import MAX_PLAINTEXT, FolderKey
from aeorsync.errors import DECODE_ERRORS, ForgedError

type History = dict[int, int]
"""Maps a writer id to an edit number."""
type Deletions = dict[bytes, History]
"""Maps the `FolderKey.path_id` of each deleted path to the deleted history."""
STATELESS_WRITER: Final = 0
"""The writer id shared by commands and programs that keep no state between runs."""
MAX_INITIAL_WRITER: Final = 1024
"""The highest writer id for versions without a parent, which use a random id from 1 up.

Otherwise a writer's edit of one side of a conflict would cover the other side, if the same writer
had created that side. The range is small, so the deletion record of a path stays small however
often the path is created and deleted."""
MIN_OFFSET_STEP: Final = 8
"""Minimum number of pieces between two offsets in a seal."""
MAX_OFFSETS: Final = 16_384
"""Maximum number of offsets in a seal, which has to fit into one piece."""

_MARK: Final = "~"
_INVALID_PREFIX: Final = "!"
_encode: Final = msgspec.msgpack.Encoder(order="sorted").encode


class PieceOffsets(msgspec.Struct, frozen=True, array_like=True):
    """The plaintext offsets of every n-th piece of a file, which let a reader seek."""

    step: int
    offsets: tuple[int, ...]  # of the pieces `step`, 2 * `step` and so on, counted from 0

    @classmethod
    def from_sizes(cls, sizes: Sequence[int]) -> PieceOffsets | None:
        """Return the offsets for pieces of these plaintext sizes; None if there are only a few."""
        step = max(MIN_OFFSET_STEP, -(-len(sizes) // MAX_OFFSETS))
        offsets = tuple(islice(accumulate(sizes), step - 1, max(len(sizes) - 1, 0), step))
        return cls(step, offsets) if offsets else None

    def by_index(self, count: int, size: int) -> dict[int, int]:
        """Return the offsets by piece index; none unless they fit a file's pieces and size."""
        indexes = range(self.step, count, self.step) if self.step > 0 else ()
        is_ascending = all(starmap(lt, pairwise((0, *self.offsets, size))))
        if len(indexes) != len(self.offsets) or not is_ascending:
            return {}
        return dict(zip(indexes, self.offsets, strict=True))


class Seal(msgspec.Struct, frozen=True, array_like=True):
    """The authenticated header of one version, written by a key holder."""

    kind: Literal["file", "symlink"]
    path: str
    edits: list[tuple[int, int]]  # the history, sorted by writer
    size: Annotated[int, msgspec.Meta(ge=0)]
    content: bytes  # BLAKE3 of the plain file; empty for a symlink
    pieces: bytes  # see `pieces_hash`
    mtime_ns: int
    mode: int  # permission bits for a local copy; see `core.modes`
    target: str
    offsets: PieceOffsets | None = None  # absent for small files, and from older writers

    @property
    def history(self) -> History:
        """The edits that this version derives from, including its own."""
        return dict(self.edits)


def pieces_hash(ids: Iterable[bytes]) -> bytes:
    """Return the hash that a seal stores for the chunk ids that follow it."""
    return content_hash(b"".join(ids))


def encrypt_seal(key: FolderKey, seal: Seal) -> bytes:
    """Encrypt a seal into the first piece of a file."""
    elements = msgspec.structs.astuple(seal)
    return key.encrypt("seal", _encode(elements if seal.offsets else elements[:-1]))


def decrypt_seal(key: FolderKey, piece: bytes, path: str, ids: Sequence[bytes] | None) -> Seal:
    """Decrypt and verify the seal of the file at a path, or raise `ForgedError`.

    ``ids`` are the ids of the following pieces. A caller that passes None must compare
    `Seal.content` instead.
    """
    try:
        seal = msgspec.msgpack.decode(key.decrypt("seal", piece), type=Seal)
    except DECODE_ERRORS as error:
        raise ForgedError("a newer aeorsync wrote it; upgrade this one") from error
    if seal.path != path:
        raise ForgedError("another file of this folder was put in its place")
    if ids is not None and pieces_hash(ids) != seal.pieces:
        raise ForgedError("its pieces are not those that were written")
    return seal


# Histories


def merge_histories(histories: Iterable[Mapping[int, int]]) -> History:
    """Return the history of a version that derives from all the given histories."""
    found: History = {}
    for history in histories:
        for writer, edit in history.items():
            found[writer] = max(edit, found.get(writer, 0))
    return found


def with_edit(history: Mapping[int, int], writer: int, now_ms: int) -> History:
    """Return a history with one more edit. Using the clock spares writers a counter."""
    return {**history, writer: max(now_ms, history.get(writer, 0) + 1)}


def covers(history: Mapping[int, int], other: Mapping[int, int]) -> bool:
    """Whether a version equals another version or derives from it."""
    return all(history.get(writer, 0) >= edit for writer, edit in other.items())


# Deletion records


def encrypt_deletions(key: FolderKey, deletions: Deletions) -> Iterator[bytes]:
    """Encrypt deletions into records of one piece each."""
    rows = [(name, sorted(history.items())) for name, history in sorted(deletions.items())]
    waiting = [rows] if rows else []
    while waiting:
        some = waiting.pop()
        if len(plain := _encode(some)) <= MAX_PLAINTEXT:
            yield key.encrypt("gone", plain)
        else:
            waiting += some[: len(some) // 2], some[len(some) // 2 :]


def decrypt_deletions(key: FolderKey, piece: bytes) -> Deletions:
    """Decrypt the deletions in a record, or raise `ForgedError`."""
    shape = list[tuple[bytes, list[tuple[int, int]]]]
    try:
        rows = msgspec.msgpack.decode(key.decrypt("gone", piece), type=shape)
    except DECODE_ERRORS as error:
        raise ForgedError("a newer aeorsync wrote it; upgrade this one") from error
    return {name: dict(edits) for name, edits in rows}


def add_deletions(known: Deletions, more: Deletions) -> None:
    """Add deletions to those that are known."""
    for name, history in more.items():
        known[name] = merge_histories((known[name], history)) if name in known else history


# Marks


class MarkedId(NamedTuple):
    """An id or ETag from the node, combined with data from that version's seal."""

    text: str
    history: History
    mode: int = 0
    invalid_reason: str = ""  # why the seal is invalid, if so; the history is then empty

    def __str__(self) -> str:
        if self.invalid_reason:
            return f"{self.text}{_MARK}{_INVALID_PREFIX}{self.invalid_reason}"
        packed = _encode((self.mode, sorted(self.history.items())))
        return f"{self.text}{_MARK}{base64.urlsafe_b64encode(packed).decode()}"

    @classmethod
    def parse(cls, marked: str) -> MarkedId:
        """Parse the output of `str`. A text without a mark has no history."""
        text, mark, rest = marked.rpartition(_MARK)
        if not mark:
            return cls(marked, {})
        if rest.startswith(_INVALID_PREFIX):
            return cls(text, {}, invalid_reason=rest[1:])
        shape = tuple[int, list[tuple[int, int]]]
        try:
            mode, edits = msgspec.msgpack.decode(from_base64url(rest), type=shape)
        except DECODE_ERRORS:
            return cls(marked, {})
        return cls(text, dict(edits), mode)


def strip_mark(marked: str | None) -> str:
    """Return an id or ETag without its mark, as the node knows it."""
    return MarkedId.parse(marked or "").text
