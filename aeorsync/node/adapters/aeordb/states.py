"""Derives versions from the states that an AeorDB node reports, which have no history.

An AeorDB node identifies a state by its bytes alone. For each of its paths, this node therefore
stores the last observed state (``had``: a mark, and the vector of the versions that the peer has
seen) and the states sent to the peer since (``given``). A reported state is then one of three
things:

    reported state              meaning                           result
    --------------              -------                           ------
    the last observed state     nothing changed on the peer       nothing
    a local version, or a       the peer received it from this    recorded as the peer's state
    state sent since            node, or made the same change
    anything else, including    a client changed the path on      a new version, with the context
    a deletion                  the peer                          of the last observed state

A *mark* is a hash of a state in AeorDB's form: files are split into chunks of 262,144 bytes, and
symlinks have absolute targets. A mark does not depend on how aeorsync chunks a file. When the
AeorDB node reports a file that it received from this node, the file is therefore recognized
without being fetched.
"""

import struct
from collections.abc import Iterable, Iterator
from functools import reduce
from typing import Final, NamedTuple

import msgspec
from blake3 import blake3

from aeorsync.core.globs import Globs
from aeorsync.core.paths import TreePath, resolve_link
from aeorsync.core.replication.cursors import Cursor, format_hex, parse_hex
from aeorsync.core.replication.knowledge import is_tombstone, merge_vectors
from aeorsync.core.versions import Entry, Vector

AEORDB_CHUNK_SIZE: Final = 262_144
"""AeorDB's chunk size, in bytes."""
ABSENT_MARK: Final = b""
"""The mark of a path at which nothing exists."""

_INTERNAL_TOP_LEVEL_NAMES: Final = frozenset(
    {".aeordb-system", ".aeordb-config", ".aeordb-conflicts"}
)
_INTERNAL_NAMES: Final = frozenset({".aeordb-indexes", ".aeordb-logs", ".aeordb-permissions"})
INTERNAL_PATHS: Final = Globs.parse(
    [f"/{name}{below}" for name in _INTERNAL_TOP_LEVEL_NAMES for below in ("", "/**")]
    + [f"/**/{name}{below}" for name in _INTERNAL_NAMES for below in ("", "/**")]
)
"""The paths of `is_aeordb_internal`, for a filter."""
_TAG: Final = b"aeorsync peer 1\0"
_MARKED_TAG: Final = b"aeorsync peer 2\0"
_TOKEN_NUMBERS: Final = struct.Struct(">QQ")
_MARK_DIGITS: Final = 16


class KnownState(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A state that an AeorDB peer had at a path, or that was sent to it."""

    kind: int  # `core.versions.Kind`; 0 for nothing
    mark: bytes  # see the top of this module
    context: Vector  # the versions that a client has seen when it changes this state on the peer


class PullToken(NamedTuple):
    """The token that an AeorDB node receives as a root and returns in its next request."""

    connection_id: int  # ID of the peer connection
    turn: int  # number of the response that contained the token
    since: str  # its cursor in our feed, as `cursors.format_hex` prints it
    # 16 hex digits that identify the peer's filter, or empty if there is no filter.
    given: str = ""


def file_mark(ids: Iterable[bytes]) -> bytes:
    """Return the mark of a file, from the ids of its chunks in AeorDB's chunking."""
    whole = blake3(b"aeordb file\0")
    for name in ids:
        whole.update(name)
    return whole.digest()


def symlink_mark(path: TreePath, target: str) -> bytes:
    """Return the mark of a symlink."""
    return blake3(b"aeordb link\0" + absolute_target(path, target).encode()).digest()


def absolute_target(path: TreePath, target: str) -> str:
    """Return the absolute target of a symlink; AeorDB does not store relative ones."""
    resolved = resolve_link(path, target)
    if resolved is not None:
        return resolved
    names: list[str] = []
    for component in target.split("/"):
        if component == "..":
            del names[-1:]
        elif component not in {"", "."}:
            names.append(component)
    return "/" + "/".join(names)


def is_aeordb_internal(path: str) -> bool:
    """Whether a path holds an AeorDB node's own data, which is never replicated."""
    names = path.strip("/").split("/")
    return names[0] in _INTERNAL_TOP_LEVEL_NAMES or not _INTERNAL_NAMES.isdisjoint(names)


def find_state_context(
    mark: bytes, had: KnownState | None, known: Iterable[KnownState]
) -> Vector | None:
    """Return the context of a reported state, or None if the state originated on the peer.

    ``had`` is the peer's last observed state. ``known`` holds the local versions and the states
    sent to the peer since.
    """
    had = had or KnownState(0, ABSENT_MARK, ())
    if had.mark == mark:
        return had.context
    found = [state.context for state in known if state.mark == mark]
    if not found:
        return None
    return union_vectors(*found, had.context)


def context_of_change(had: KnownState | None, entry: Entry | None) -> Vector:
    """Return the versions that a client had seen when it made a change on the peer.

    A path that the peer never had was created there. The new version follows our version if that
    is a deletion, and is concurrent with it otherwise.
    """
    if had is not None:
        return had.context
    if entry is None or not is_tombstone(entry):
        return ()
    return entry.context


def union_vectors(*vectors: Vector) -> Vector:
    """Return the vector of everything that at least one of the vectors covers."""
    return reduce(merge_vectors, vectors, ())


def split_into_aeordb_chunks(data: Iterable[bytes | memoryview]) -> Iterator[bytes]:
    """Split a stream of file data at AeorDB's chunk boundaries."""
    waiting = bytearray()
    for piece in data:
        waiting += piece
        while len(waiting) >= AEORDB_CHUNK_SIZE:
            yield bytes(waiting[:AEORDB_CHUNK_SIZE])
            del waiting[:AEORDB_CHUNK_SIZE]
    if waiting:
        yield bytes(waiting)


# An AeorDB node gets this token in place of a root. It sends the token back, which identifies it.


def format_token(connection_id: int, turn: int, cursor: Cursor, given: str = "") -> str:
    """Encode a peer connection ID, response number and cursor as a hex token."""
    tag = _MARKED_TAG if given else _TAG
    return (tag + _TOKEN_NUMBERS.pack(connection_id, turn)).hex() + given + format_hex(cursor)


def parse_token(text: str) -> PullToken | None:
    """Decode a token from `format_token`, or return None for any other text."""
    head = 2 * len(_TAG)
    rest, given = text[head + 2 * _TOKEN_NUMBERS.size :], ""
    if text.startswith(_MARKED_TAG.hex()):
        given, rest = rest[:_MARK_DIGITS], rest[_MARK_DIGITS:]
    elif not text.startswith(_TAG.hex()):
        return None
    if parse_hex(rest) is None:
        return None
    try:
        connection_id, turn = _TOKEN_NUMBERS.unpack(
            bytes.fromhex(text[head : head + 2 * _TOKEN_NUMBERS.size])
        )
    except ValueError, struct.error:  # `fromhex` skips whitespace
        return None
    return PullToken(connection_id, min(turn, (1 << 63) - 1), rest, given)
