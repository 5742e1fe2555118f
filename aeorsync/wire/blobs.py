"""The bodies of ``/blobs/*``, shared by both ends of a connection.

They have the fields of AeorDB, and some of our own. A commit may also come in frames
(`wire.framing`), together with its chunks:

    POST /blobs/commit   HEADER `CommitRequest` as msgpack, CHUNK..., END
    POST /blobs/chunks   HEADER {}, CHUNK..., END

A check may also come as joined raw ids; the answer then has the ids of the chunks to send.

Hashes are hex. ``mtime_ns`` is nanoseconds since the Unix epoch. A ``base`` is the ETag, with its
quotes, of the file that was edited, or ``""`` if there was none; None stands for whatever is at
the path now.
"""

from typing import Annotated, Literal

import msgspec

HASH_ALGORITHM = "blake3_256"
CHUNK_PREFIX = "chunk:"
MAX_OP = 64
"""Characters, at most, of the ``op`` of a commit."""


class ConfigReply(msgspec.Struct, frozen=True):
    """Who the server is, and how chunks are named.

    Attributes:
        hash_algorithm: Its name.
        chunk_size: Bytes a chunk has at most.
        chunk_hash_prefix: What is hashed before its bytes.
        deltas: Whether it knows deltas.
        packed: Whether chunks may be named by raw ids in `POST /blobs/check`, and by ``chunk_ids``
            in a commit.
        cluster: Names the cluster of the server, whatever its address; empty from old servers.
        formerly: What the cluster was called before its signing key was replaced.
        remembers: Whether a write that is sent again under its ``Idempotency-Key`` gets its first
            answer.
        origins: Whether a commit may have ``origins``.
        exact_modes: Whether the files of a commit may have ``exact_mode``.
        confirmations: Whether the deletions of a commit may have ``confirmed``.
    """

    hash_algorithm: str
    chunk_size: int
    chunk_hash_prefix: str
    deltas: bool = False
    packed: bool = False
    cluster: str = ""
    formerly: tuple[str, ...] = ()
    remembers: bool = False
    origins: bool = False
    exact_modes: bool = False
    confirmations: bool = False


class CheckRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Chunks that the caller has.

    Attributes:
        hashes: Their names, hex.
    """

    hashes: list[str]


class CheckReply(msgspec.Struct, frozen=True):
    """Which chunks have to be sent.

    Attributes:
        have: These are here and stay for a day, whatever is collected.
        needed: These have to be sent.
    """

    have: list[str]
    needed: list[str]


class StoredReply(msgspec.Struct, frozen=True):
    """One chunk is stored.

    Attributes:
        status: Whether it was new.
    """

    status: Literal["created", "exists"]
    hash: str


class BatchReply(msgspec.Struct, frozen=True):
    """Many chunks are stored.

    Attributes:
        created: How many were new.
        exists: How many were here.
    """

    created: int
    exists: int


class CommitFile(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """A file to make of stored chunks.

    Attributes:
        path: Where.
        chunks: Its chunks in file order, repeats allowed; none makes an empty file.
        chunk_hashes: Another name for ``chunks``.
        chunk_ids: The same, as raw ids, joined; in JSON in base64. Only one of the three is given.
        content_type: Media type; guessed when absent.
        content_hash: BLAKE3 of the whole file; checked.
        size: Bytes; checked.
        base: ETag of what was edited, empty for nothing; absent for whatever is there.
        mtime_ns: When its content changed; now, when absent.
        executable: Whether it may be run; kept, when absent.
        mode: Permission bits of the original, three octal digits: the file is closed to whoever
            may not read that.
        exact_mode: Whether ``mode`` also opens a file that was closed.
    """

    path: str
    chunks: list[str] = []
    chunk_hashes: list[str] | None = None
    chunk_ids: bytes = b""
    content_type: str | None = None
    content_hash: str | None = None
    size: int | None = None
    base: str | None = None
    mtime_ns: int | None = None
    executable: bool | None = None
    mode: str = "644"
    exact_mode: bool = False


class CommitLink(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """A symbolic link to make.

    Attributes:
        base: ETag of what was edited, as of files.
    """

    path: str
    target: str
    base: str | None = None
    mtime_ns: int | None = None


class CommitFolder(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """A folder to make, with those above it; harmless where it exists.

    Attributes:
        mode: Permission bits, as of files.
    """

    path: str
    mtime_ns: int | None = None
    mode: str = "755"


class CommitDelete(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """Something to delete: a file, a link, or a folder that is empty by then.

    What is not there any more is no error. A version that ``base`` had not seen stays.

    Attributes:
        path: Where.
        base: ETag of what is deleted; absent for whatever is there.
        folder: Delete a folder; something else that is there by now stays, which is no error.
        confirmed: Whether a person has confirmed it, so that synced folders need not ask.
    """

    path: str
    base: str | None = None
    folder: bool = False
    confirmed: bool = False


class CommitOrigin(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """Says that what is at a path after a commit is not what was there before.

    It changes no content. It decides what public links and the history of the path refer to.

    Attributes:
        path: A file, symlink or folder of the commit, or a folder that exists.
        source: Where it was moved from; absent if it is new.
        base: ETag of the file or symlink that was moved, at ``source``.
    """

    path: str
    source: str | None = None
    base: str | None = None


class CommitRequest(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """Many changes that all happen or do not; made in the order of these lists.

    Attributes:
        deletes: Deepest paths first, where a folder goes with what is in it.
        folders: Folders to make.
        files: Files to make or replace.
        links: Links to make or replace.
        on_conflict: What becomes of a version that a ``base`` had not seen: ``keep`` it as a
            conflict, or ``refuse`` the whole commit with 412.
        op: The id of the request, in place of ``Idempotency-Key``.
        since_root_hash: The ``root_hash`` of the changes that the sender has followed so far.
        origins: What was moved, and what is new under an old name. Any other write is an edit.
    """

    deletes: list[CommitDelete] = []
    folders: list[CommitFolder] = []
    files: list[CommitFile] = []
    links: list[CommitLink] = []
    on_conflict: Literal["keep", "refuse"] = "keep"
    op: Annotated[str, msgspec.Meta(max_length=MAX_OP)] = ""
    since_root_hash: str | None = None
    origins: list[CommitOrigin] = []


class Committed(msgspec.Struct, frozen=True, kw_only=True):
    """One path after a commit.

    Attributes:
        path: Where.
        size: Bytes of a file, or of a link's target.
        etag: Covers just the version that was written: send it as the ``base`` of the next edit.
        version: Id of that version; of a folder that was there, and of what was gone, empty.
        conflict: Whether other versions stand beside it now.
    """

    path: str
    size: int = 0
    etag: str | None = None
    version: str = ""
    conflict: bool = False


class CommitReply(msgspec.Struct, frozen=True, kw_only=True):
    """What was committed; each list in the order of the request.

    Attributes:
        committed: How many changes were made.
        root_hash: The ``root_hash`` to follow changes from; empty when the sender has to ask:
            without ``since_root_hash``, after changes by others, or in a conflict.
        above: With ``root_hash``: folders that were made because something is in them now.
    """

    committed: int
    files: list[Committed]
    deletes: list[Committed] = []
    folders: list[Committed] = []
    links: list[Committed] = []
    root_hash: str = ""
    above: tuple[str, ...] = ()
