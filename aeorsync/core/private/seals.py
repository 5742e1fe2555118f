"""Seals, which vouch for the files of a private folder, and notes, which vouch for deletions.

A file on the node is a seal and its pieces. The seal names the path and the pieces, so that files
cannot be swapped or mixed, and has a *history*: for each writer, the number of its last edit that
this version was made from. So a home that holds a version can tell whether what the node shows
instead was made from it by somebody with the key. One number would not do: it cannot tell an old
state from one that was written elsewhere at the same time, and would call that forged.

A client *marks* the ids and ETags that it hands on with what it knows from the seal. So whoever
keeps a version's id, as a ledger does, keeps its history, and an edit names what it was made from.
"""

import base64
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Final, Literal, NamedTuple, TypeAlias

import msgspec

from aeorsync.core.hashing import content_hash
from aeorsync.core.private.keys import MAX_PLAIN, FolderKey
from aeorsync.errors import UNREADABLE, ForgedError

History: TypeAlias = dict[int, int]
"""The number of an edit by the id of its writer."""
Deletions: TypeAlias = dict[bytes, History]
"""What was deleted, by `FolderKey.path_id`."""
HOMELESS: Final = 0
"""The writer id that commands and programs share, since they keep nothing between runs."""
BEGINNERS: Final = 1024
"""A version that is made from none is written under a random id from 1 to this. Else a writer's
edit of one side of a conflict would cover the other side, if he had begun that. They are few, so
that the note of a path stays small however often it is made and deleted.
"""

_MARK: Final = "~"
_FLAW: Final = "!"
_encode: Final = msgspec.msgpack.Encoder(order="sorted").encode


class Seal(msgspec.Struct, frozen=True, array_like=True):
    """What somebody with the key says of one version."""

    kind: Literal["file", "symlink"]
    path: str
    edits: list[tuple[int, int]]  # the history, sorted by writer
    size: Annotated[int, msgspec.Meta(ge=0)]
    content: bytes  # BLAKE3 of the plain file; empty for a symlink
    pieces: bytes  # see `pieces_hash`
    mtime_ns: int
    mode: int  # permission bits for a copy, as `core.modes` tells them
    target: str

    @property
    def history(self) -> History:
        """What this version was made from, and the version itself."""
        return dict(self.edits)


def pieces_hash(ids: Iterable[bytes]) -> bytes:
    """Return what a seal says of the chunk ids that follow it."""
    return content_hash(b"".join(ids))


def close_seal(key: FolderKey, seal: Seal) -> bytes:
    """Return the first piece of a file."""
    return key.encrypt("seal", _encode(seal))


def open_seal(key: FolderKey, piece: bytes, path: str, ids: Sequence[bytes] | None) -> Seal:
    """Return the seal of the file at a path, or raise `ForgedError`.

    ``ids`` are those of the pieces after it; who passes None compares `Seal.content` instead.
    """
    try:
        seal = msgspec.msgpack.decode(key.decrypt("seal", piece), type=Seal)
    except UNREADABLE as error:
        raise ForgedError("a newer aeorsync wrote it; upgrade this one") from error
    if seal.path != path:
        raise ForgedError("another file of this folder was put in its place")
    if ids is not None and pieces_hash(ids) != seal.pieces:
        raise ForgedError("its pieces are not those that were written")
    return seal


# Histories


def joined(histories: Iterable[Mapping[int, int]]) -> History:
    """Return the history of what is made from all of these."""
    found: History = {}
    for history in histories:
        for writer, edit in history.items():
            found[writer] = max(edit, found.get(writer, 0))
    return found


def edited(history: Mapping[int, int], writer: int, now_ms: int) -> History:
    """Return a history after one more edit; by the clock, a writer need not count its edits."""
    return {**history, writer: max(now_ms, history.get(writer, 0) + 1)}


def covers(history: Mapping[int, int], other: Mapping[int, int]) -> bool:
    """Whether a version is another one, or was made from it."""
    return all(history.get(writer, 0) >= edit for writer, edit in other.items())


# Notes


def close_notes(key: FolderKey, deletions: Deletions) -> Iterator[bytes]:
    """Yield notes, each of one piece, that hold some deletions."""
    rows = [(name, sorted(history.items())) for name, history in sorted(deletions.items())]
    waiting = [rows] if rows else []
    while waiting:
        some = waiting.pop()
        if len(plain := _encode(some)) <= MAX_PLAIN:
            yield key.encrypt("gone", plain)
        else:
            waiting += some[: len(some) // 2], some[len(some) // 2 :]


def open_note(key: FolderKey, piece: bytes) -> Deletions:
    """Return the deletions in a note, or raise `ForgedError`."""
    shape = list[tuple[bytes, list[tuple[int, int]]]]
    try:
        rows = msgspec.msgpack.decode(key.decrypt("gone", piece), type=shape)
    except UNREADABLE as error:
        raise ForgedError("a newer aeorsync wrote it; upgrade this one") from error
    return {name: dict(edits) for name, edits in rows}


def add_deletions(known: Deletions, more: Deletions) -> None:
    """Add deletions to those that are known."""
    for name, history in more.items():
        known[name] = joined((known[name], history)) if name in known else history


# Marks


class Marked(NamedTuple):
    """An id or ETag of the node, and what the seal of that version says."""

    text: str
    history: History
    mode: int = 0
    flaw: str = ""  # why the version has no seal that holds; then it has no history

    def __str__(self) -> str:
        if self.flaw:
            return f"{self.text}{_MARK}{_FLAW}{self.flaw}"
        packed = _encode((self.mode, sorted(self.history.items())))
        return f"{self.text}{_MARK}{base64.urlsafe_b64encode(packed).decode()}"

    @classmethod
    def parse(cls, marked: str) -> "Marked":
        """Read what `str` made; a text without a mark has no history."""
        text, mark, rest = marked.rpartition(_MARK)
        if not mark:
            return cls(marked, {})
        if rest.startswith(_FLAW):
            return cls(text, {}, flaw=rest[1:])
        shape = tuple[int, list[tuple[int, int]]]
        try:
            mode, edits = msgspec.msgpack.decode(base64.urlsafe_b64decode(rest), type=shape)
        except UNREADABLE:
            return cls(marked, {})
        return cls(text, dict(edits), mode)


def bare(marked: str | None) -> str:
    """Return an id or ETag as the node has it."""
    return Marked.parse(marked or "").text
