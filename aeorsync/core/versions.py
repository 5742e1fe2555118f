"""Versions of a path, their causal history, and the entry that holds them.

A *version* is one state of one path. Its *dot* ``(incarnation, n)`` identifies it permanently. Its
*vector* records which other versions its writer had seen. Version *a* is an ancestor of *b* if and
only if b's vector covers a's dot. A version's own vector never covers its dot, so two writes from
the same old base through one node stay concurrent.

An *entry* is the set of maximal versions of a path: none is an ancestor of another.

Every local version satisfies these invariants, and `check_version` requires them of versions from
peers:

1. The dot is not covered by the version's own vector.
2. Vectors are *closed*: a vector that covers a version also covers everything that version's own
   vector covers. A writer's context is therefore always that of a whole entry (`Entry.context`),
   never of a single dot.
3. ``refs`` lists whole 40-byte references, and their sizes add up to ``size``.

An entry has exactly one encoding in bytes (`encode_entry`), because trees are compared by hash.
"""

from collections.abc import Iterable, Iterator
from enum import IntEnum

import msgspec

from aeorsync.core import dots, modes
from aeorsync.core.hashing import content_hash
from aeorsync.core.hlc import MAX_STAMP, TICK_BITS
from aeorsync.errors import DECODE_ERRORS, BadRequestError

type Dot = tuple[int, int]
"""(incarnation u64, n >= 1): the permanent identifier of a version."""

type Vector = tuple[tuple[int, int], ...]
"""(incarnation, highest n seen), strictly sorted by incarnation."""

HASH_SIZE = 32
REF_SIZE = 40
MAX_REFS = 64
"""References kept inline; longer lists live in a manifest (`core.chunks.manifest`)."""
MAX_DEPTH = 4
MAX_SIZE = 1 << 62
MAX_TIME = MAX_SIZE - 1
"""Maximum nanoseconds between the Unix epoch and a modification time: years 1823 to 2116."""
MAX_TARGET = 4096
MAX_CONTENT_TYPE = 255
MAX_VECTOR = 4096
MAX_VERSIONS = 4096
"""Maximum concurrent versions in an entry. A client may accumulate 64 on each node."""
_U64 = 1 << 64
EMPTY_CONTENT_HASH = content_hash(b"")
"""Content hash of an empty file."""
MERGED_BASE = b"merged from concurrent versions."
"""The ``base`` of a version that a text merge made. No known content has this hash."""
UNMERGED_BASE = b"unmerged".ljust(HASH_SIZE, b"\0")
"""The ``base`` of the sides of a conflict that was brought back or copied over a file.

The version that such sides replace is not their ancestor. No policy merges them.
"""


class Kind(IntEnum):
    """The kind of a path. The numbers are the wire's ``entry_type``."""

    FILE = 2
    DIRECTORY = 3
    SYMLINK = 8


def kind_name(kind: int) -> str:
    """Return the name of a `Kind` in the API: ``file``, ``directory`` or ``symlink``."""
    return Kind(kind).name.lower()


class Content(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The bytes of a file."""

    hash: bytes  # BLAKE3-256 of the whole file, no prefix
    size: int  # bytes in the whole file
    depth: int = 0  # manifest levels between `refs` and the data; 0 when refs name data chunks
    # Concatenated references, each a chunk id (32 bytes) and the number of file bytes below it
    # (u64 big-endian), in file order.
    refs: bytes = b""

    @property
    def only_chunk(self) -> bytes | None:
        """The id of its chunk, if it consists of a single one."""
        return self.refs[:HASH_SIZE] if len(self.refs) == REF_SIZE and not self.depth else None


class Version(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One state of one path. A deletion keeps the content it deleted, for undelete."""

    kind: int  # a `Kind`, as an int
    deleted: bool
    content: Content  # bytes of a file; hash of the target for a symlink; empty for a directory
    target: str  # where a symlink points, verbatim; empty otherwise
    # Media type of a file (empty if unknown), followed by any removed read permissions (`modes`).
    content_type: str
    executable: bool  # the one mode bit that matters
    mtime: int  # nanoseconds since the Unix epoch as the writer stated, may be negative
    created: int  # creation time of the path, in milliseconds since the Unix epoch
    stamp: int  # Hybrid logical clock: `wall_ms << 16 | tick`. Ranks concurrent versions only.
    node: int  # id of the accepting node; breaks ties and is shown to people
    incarnation: int  # first half of the dot
    n: int  # second half of the dot; also encodes the author (`core.dots`)
    vector: Vector = ()  # what the writer had seen, without this version's own dot
    base: bytes = b""  # content hash this was edited from; empty for a new path

    @property
    def media_type(self) -> str:
        """Media type of a file; empty when unknown."""
        return modes.media_type(self.content_type)

    @property
    def restricted_read_bits(self) -> int:
        """The read permission bits that were taken away, see `modes`."""
        return modes.restricted_read_bits(self.content_type)

    @property
    def is_reopened(self) -> bool:
        """Whether a mode change made the file readable by everyone again. See `modes`."""
        return modes.has_mode_mark(self.content_type) and not self.restricted_read_bits

    @property
    def mode(self) -> int:
        """The permission bits for a local copy, as reported in every response."""
        return modes.permission_bits(
            self.content_type, self.executable or self.kind == Kind.DIRECTORY
        )

    @property
    def author(self) -> int:
        """The mark of the key that wrote it, see `core.dots`."""
        return dots.author_mark(self.n)

    @property
    def dot(self) -> Dot:
        """The unique identifier of this version."""
        return (self.incarnation, self.n)

    @property
    def context(self) -> Vector:
        """The vector of everything that a reader of this version has seen."""
        if not self.vector:
            return (self.dot,)
        return tuple(sorted({**dict(self.vector), self.incarnation: self.n}.items()))

    @property
    def id(self) -> str:
        """The dot as text: ``<incarnation hex>-<n hex>``."""
        return f"{self.incarnation:x}-{self.n:x}"

    @property
    def is_live_file(self) -> bool:
        """Whether it is a version of a file, and not a deletion."""
        return self.kind == Kind.FILE and not self.deleted

    @property
    def updated(self) -> int:
        """When it was accepted, in milliseconds since the Unix epoch."""
        return self.stamp >> TICK_BITS

    @property
    def is_file(self) -> bool:
        """Whether its kind is that of a file."""
        return self.kind == Kind.FILE

    @property
    def is_folder(self) -> bool:
        """Whether its kind is that of a folder."""
        return self.kind == Kind.DIRECTORY

    @property
    def is_symlink(self) -> bool:
        """Whether its kind is that of a symlink."""
        return self.kind == Kind.SYMLINK

    @property
    def is_live_file_or_symlink(self) -> bool:
        """Whether it is neither a deletion nor a folder."""
        return not self.deleted and self.kind != Kind.DIRECTORY

    @property
    def is_purge(self) -> bool:
        """Whether this version purges the earlier content of the path (`storage.changes.purge`).

        It is stored as the deletion of a directory with a base. Ordinary deletions of directories
        have none.
        """
        return self.deleted and self.kind == Kind.DIRECTORY and self.base == EMPTY_CONTENT_HASH

    @property
    def is_merge(self) -> bool:
        """Whether this version combines the edits of concurrent versions (`core.text_merge`)."""
        return self.base == MERGED_BASE and not self.deleted

    @property
    def rank(self) -> tuple[bool, int, int, int, int]:
        """Sort key: the highest among concurrent versions is the one readers see."""
        return (not self.deleted, self.stamp, self.node, self.incarnation, self.n)


def symlink_content(target: bytes) -> Content:
    """Return the content of a symlink, which has the hash and size of its target but no chunks."""
    return Content(content_hash(target), len(target))


NO_CONTENT = Content(hash=b"", size=0)


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The concurrent versions of a path, usually one, sorted by dot."""

    versions: tuple[Version, ...]

    @property
    def context(self) -> Vector:
        """The vector of everything that a reader of this entry has seen."""
        if len(self.versions) == 1:
            return self.versions[0].context
        seen: dict[int, int] = {}
        for version in self.versions:
            for incarnation, n in version.context:
                if seen.get(incarnation, 0) < n:
                    seen[incarnation] = n
        return tuple(sorted(seen.items()))

    @property
    def last_modified_s(self) -> int | None:
        """The first Unix second in which readers see only this state.

        A version that replaced another counts from the next full second, because a reader may
        still have read the older version within the second of the change. The result is None for
        several versions, because a conflict that reappears after its resolution was undone has its
        old times.
        """
        if len(self.versions) > 1:
            return None
        [version] = self.versions
        return version.updated // 1000 + bool(version.vector)

    @property
    def updated(self) -> int:
        """When the last of its versions was written, in milliseconds since the Unix epoch."""
        return max(version.updated for version in self.versions)

    def version(self, version_id: str) -> Version | None:
        """The version with this id, if the entry holds it."""
        return next((v for v in self.versions if v.id == version_id), None)


def clamp_mtime(ns: int) -> int:
    """Clamp ``ns``, nanoseconds since the Unix epoch, to the allowed range."""
    return max(-MAX_TIME, min(MAX_TIME, ns))


def clamp_optional_mtime(ns: int | None) -> int | None:
    """Like `clamp_mtime`, for a time that may be unknown."""
    return None if ns is None else clamp_mtime(ns)


def covers(vector: Vector, dot: Dot) -> bool:
    """Whether ``vector`` includes the version identified by ``dot``."""
    incarnation, n = dot
    # Avoid a generator, because this is the most frequent call in joining and validation.
    for seen, upto in vector:  # noqa: SIM110
        if seen == incarnation and upto >= n:
            return True
    return False


def contents_of(versions: Iterable[Version]) -> list[Content]:
    """Return the file contents of the live versions; deleted versions need no content."""
    return [v.content for v in versions if v.is_live_file]


def is_valid_vector(vector: Vector, max_length: int) -> bool:
    """Whether a peer's vector is strictly sorted, in range and within ``max_length``."""
    members = [incarnation for incarnation, _ in vector]
    return (
        len(members) <= max_length
        and members == sorted(set(members))
        and all(0 < i < _U64 and 0 < n < _U64 for i, n in vector)
    )


_encoder = msgspec.msgpack.Encoder()
_entry_decoder = msgspec.msgpack.Decoder(Entry)


def encode_entry(entry: Entry) -> bytes:
    """The canonical bytes of an entry: equal entries, and only they, have equal bytes."""
    return _encoder.encode(entry)


def decode_entry(data: bytes) -> Entry:
    """Decode the output of `encode_entry` without validation. Use only for locally stored data."""
    return _entry_decoder.decode(data)


def parse_entry(data: bytes) -> Entry:
    """Read an entry that a peer sent, and check every rule of this module."""
    try:
        entry = _entry_decoder.decode(data)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"not an entry: {error}") from error
    if not 1 <= len(entry.versions) <= MAX_VERSIONS:
        raise BadRequestError(f"an entry must have 1 to {MAX_VERSIONS} versions")
    for version in entry.versions:
        check_version(version)
    if len(entry.versions) > 1:
        _check_concurrent_versions(entry.versions)
    if encode_entry(entry) != data:
        raise BadRequestError("the bytes of an entry are not canonical")
    return entry


def _check_concurrent_versions(versions: tuple[Version, ...]) -> None:
    """Check the rules that apply between the versions of one entry."""
    dots = [version.dot for version in versions]
    if dots != sorted(set(dots)):
        raise BadRequestError("the versions of an entry are not strictly sorted by dot")
    for version in versions:
        if any(covers(other.vector, version.dot) for other in versions):
            raise BadRequestError("an entry holds a version and its ancestor")


def check_version(version: Version) -> None:
    """Check all rules that apply to a single version."""
    problem = (
        _number_problem(version)
        or _text_problem(version)
        or _vector_problem(version)
        or _content_problem(version)
    )
    if problem:
        raise BadRequestError(f"bad version: {problem}")


def references(refs: bytes) -> Iterator[tuple[bytes, int]]:
    """The (chunk id, bytes below it) pairs of a reference list, in file order."""
    for at in range(0, len(refs), REF_SIZE):
        yield refs[at : at + HASH_SIZE], int.from_bytes(refs[at + HASH_SIZE : at + REF_SIZE])


def pack_references(pairs: Iterable[tuple[bytes, int]]) -> bytes:
    """The inverse of `references`."""
    return b"".join(chunk + size.to_bytes(8) for chunk, size in pairs)


_KINDS = frozenset(map(int, Kind))


def _number_problem(version: Version) -> str:
    if version.kind not in _KINDS:
        return f"unknown kind {version.kind}"
    if not (0 < version.node < _U64 and 0 < version.incarnation < _U64 and 0 < version.n < _U64):
        return "node, incarnation or n is out of range"
    if not 0 < version.stamp <= MAX_STAMP:
        return "stamp is out of range"
    if not abs(version.mtime) < MAX_SIZE > version.created >= 0:
        return "a time is out of range"
    return ""


def _text_problem(version: Version) -> str:
    if len(version.content_type) > MAX_CONTENT_TYPE:
        return "the content type is too long"
    if version.base and len(version.base) != HASH_SIZE:
        return "base is not a hash"
    if len(version.target) > MAX_TARGET:
        return "the target is too long"
    if bool(version.target) != (version.kind == Kind.SYMLINK):
        return "a symlink needs a target, and nothing else has one"
    return ""


def _vector_problem(version: Version) -> str:
    if version.vector and not is_valid_vector(version.vector, MAX_VECTOR):
        return "the vector is too long, not strictly sorted, or has a member out of range"
    if covers(version.vector, version.dot):
        return "the vector covers the version itself"
    return ""


def _content_problem(version: Version) -> str:
    content = version.content
    if version.kind == Kind.DIRECTORY:
        return "a directory has no content" if content != NO_CONTENT else ""
    if len(content.hash) != HASH_SIZE:
        return "the content hash is not 32 bytes"
    if not 0 <= content.size < MAX_SIZE or not 0 <= content.depth <= MAX_DEPTH:
        return "size or depth is out of range"
    return _reference_problem(version.kind, content)


def _reference_problem(kind: int, content: Content) -> str:
    if kind == Kind.SYMLINK and content.refs:
        return "a symlink has no chunks"
    if len(content.refs) % REF_SIZE or len(content.refs) > MAX_REFS * REF_SIZE:
        return "the reference list is truncated or too long"
    if kind == Kind.FILE and _total_referenced_size(content.refs) != content.size:
        return "the references do not add up to the size"
    return ""


def _total_referenced_size(refs: bytes) -> int:
    if len(refs) == REF_SIZE:
        return int.from_bytes(refs[HASH_SIZE:])
    return sum(size for _, size in references(refs))
