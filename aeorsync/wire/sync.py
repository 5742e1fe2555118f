"""The bodies of ``/sync/*``, shared by both ends of a connection.

JSON bodies are those of AeorDB 0.9.5 with fields of our own, which AeorDB nodes do not send.
aeorsync nodes ask for frames (`wire.framing`) with ``Accept: application/vnd.aeorsync.frames``.

    /sync/diff      HEADER `DiffHeader`, ENTRIES list[`Item`]..., END `DiffEnd`
    /sync/chunks    HEADER {}, CHUNK..., MISSING, END {}

Hashes and roots are hex in JSON and in maps, raw bytes elsewhere. Times are milliseconds since
the Unix epoch. Every field has the same name in Python and on the wire.
"""

from typing import Annotated, TypeAlias

import msgspec

FRAMES_TYPE = "application/vnd.aeorsync.frames"
IDS_TYPE = "application/vnd.aeorsync.ids"
"""A request body of chunk ids, 32 raw bytes each, joined."""
NODE_HEADER = "X-AeorSync-Node"
"""Node id of the asking node, decimal."""
CHUNKS_HEADER = "X-AeorSync-Chunks"
"""How ``POST /sync/chunks`` reads chunks for frames. ``checked``: it checks them before it sends
them. ``held``: it checks them, too, and asks no other node for those that it does not have.
``own``: it sends what it has as it is, and asks no other node."""
Item = tuple[bytes, bytes]
"""(tree key, entry bytes as stored)"""
NodeId = Annotated[int, msgspec.Meta(ge=1, le=(1 << 63) - 1)]


# POST /sync/diff


class DiffRequest(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """From where on to tell changes, and which.

    Attributes:
        since_root_hash: Token of an earlier JSON answer; None for a full listing.
        cursor: Token of an earlier answer in frames; None for a full listing.
        paths: Globs; only what matches is told. None for everything.
        node_id: The caller, if it is a node; what came from it is left out (frames only).
        knowledge: Whether to tell what the node knows, in the END frame that reaches the present.
        excludes: Globs; what matches is not told after all (frames only). None for no exception.
        include_system: Root only: tell of the system namespace too. Peers always hear of it.
        current_root_hash: Hex root of the asker's live tree.
        current_graves_hash: Of its graves, in frames. If both are ours, nothing is listed.
        include_needed: Tell the ``chunk_hashes_needed``, too.
        packed: Tell the chunks of files as ``chunk_ids`` (JSON only).
        virtual_time: Sent by AeorDB nodes; without effect.
    """

    since_root_hash: str | None = None
    cursor: str | None = None
    paths: tuple[str, ...] | None = None
    node_id: int | None = None
    knowledge: bool = False
    excludes: tuple[str, ...] | None = None
    include_system: bool = False
    current_root_hash: str | None = None
    current_graves_hash: str | None = None
    include_needed: bool = True
    packed: bool = False
    virtual_time: int | None = None


SaidFilters: TypeAlias = tuple[tuple[str, ...] | None, tuple[str, ...] | None]


class DiffHeader(msgspec.Struct, frozen=True, omit_defaults=True):
    """The first frame: the answering node, and what it gives."""

    node_id: int  # the answering node
    database: int  # id made with its database; a copy of the database keeps it
    root_hash: str  # hex root of its live tree when this page was begun
    version: str = ""  # version of its software
    deltas: bool = False  # whether requests for chunks may name delta bases (`wire.deltas`)
    # Globs of paths that the asking node is given; None for all.
    sync_paths: tuple[str, ...] | None = None
    # Globs of exceptions, which it is not given; None for no exception.
    excludes: tuple[str, ...] | None = None
    kept_back: bool = False  # whether changes were left out because of these globs
    # The part of these globs that people said of the link, as a pair of the same; None for all of
    # them. The rest says where the node may write.
    said_filters: SaidFilters | None = None

    @property
    def link_filters(self) -> SaidFilters:
        """The globs that people said of the link."""
        return self.said_filters or (self.sync_paths, self.excludes)


class DiffEnd(msgspec.Struct, frozen=True, omit_defaults=True):
    """The last frame: how to go on."""

    cursor: str  # the cursor for the next request
    more: bool  # whether there is another page already
    root_hash: str  # hex root of the live tree when this page was begun
    # The knowledge of the node at that time (`core.replication.knowledge`), if the request asks
    # for it and this is the last page.
    knowledge: tuple[tuple[int, int], ...] | None = None


class Loser(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A version that stands beside the one readers see.

    Attributes:
        version: Its id, to be picked or given up.
        etag: Covers just this version: the ``base`` of who edits it.
        kind: ``file``, ``symlink`` or ``directory``.
        deleted: Whether it is a deletion; then nothing of it can be read.
        size: Bytes.
        content_hash: BLAKE3 of the whole file, hex.
        chunk_hashes: Hex, in file order.
        chunk_ids: The same for who asked for them ``packed``: raw ids, joined; in JSON in base64.
        target: Where a link points.
        mtime_ns: When its content changed, nanoseconds since the Unix epoch.
        executable: The one mode bit that matters.
        node_id: Node that accepted it.
        updated_at: When that node accepted it.
        mode: As of a file.
    """

    version: str
    etag: str
    kind: str
    deleted: bool = False
    size: int = 0
    content_hash: str = ""
    chunk_hashes: list[str] = []
    chunk_ids: bytes = b""
    target: str = ""
    mtime_ns: int = 0
    executable: bool = False
    node_id: int = 0
    updated_at: int = 0
    mode: str = "644"


class FileAdded(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A file that is new or different.

    Attributes:
        path: Where.
        hash: File identity, hex; the same as in listings.
        size: Bytes.
        content_type: Media type, if known. Always sent.
        chunk_hashes: Hex, in file order, with repeats.
        chunk_ids: The same for who asked for them ``packed``: raw ids, joined; in JSON in base64.
        content_hash: BLAKE3 of the whole file, hex.
        etag: What `If-Match` takes.
        mtime: When its content changed, as its writer stated; whole milliseconds.
        executable: The one mode bit that matters.
        mode: Permission bits for a copy, three octal digits; absent for 644.
        reopened: Whether someone changed the mode to let all read it, so that copies may follow.
        version: Id of this version.
        updated_at: When it was accepted.
        mtime_ns: The same as ``mtime``, exactly.
        base: ETag that covers just this version; only where it is not ``etag``: in a conflict.
        losers: The versions in conflict with it.
    """

    path: str
    hash: str
    size: int
    content_type: str | None
    chunk_hashes: list[str]
    content_hash: str | None = None
    etag: str | None = None
    mtime: int | None = None
    executable: bool | None = None
    version: str | None = None
    updated_at: int | None = None
    mtime_ns: int | None = None
    base: str | None = None
    losers: list[Loser] = []
    chunk_ids: bytes = b""
    mode: str = "644"
    reopened: bool = False


class LinkAdded(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A symbolic link that is new or different.

    Attributes:
        path: Where.
        hash: Link identity, hex; the same as in listings.
        target: Where it points, verbatim.
        etag: What `If-Match` takes.
        mtime: When its content changed, as its writer stated; whole milliseconds.
        version: Id of this version.
        updated_at: When it was accepted.
        mtime_ns: The same as ``mtime``, exactly.
        base: ETag that covers just this version; only where it is not ``etag``: in a conflict.
        losers: The versions in conflict with it.
    """

    path: str
    hash: str
    target: str
    etag: str | None = None
    mtime: int | None = None
    version: str | None = None
    updated_at: int | None = None
    mtime_ns: int | None = None
    base: str | None = None
    losers: list[Loser] = []


class PathOnly(msgspec.Struct, frozen=True):
    """A path that is gone."""

    path: str


class FolderAdded(PathOnly, frozen=True, kw_only=True, omit_defaults=True):
    """A folder that is new, or that a conflict came to or went from.

    Attributes:
        path: Where.
        mtime_ns: When it was made, as its writer stated; nanoseconds since the Unix epoch.
        base: ETag that covers just this version; only in a conflict.
        losers: The versions in conflict with it.
        mode: Permission bits for a copy, three octal digits; absent for 755.
    """

    mtime_ns: int | None = None
    base: str | None = None
    losers: list[Loser] = []
    mode: str = "755"


class Changes(msgspec.Struct, frozen=True, kw_only=True):
    """What changed, each list sorted by path."""

    files_added: list[FileAdded] = []
    files_modified: list[FileAdded] = []
    files_deleted: list[PathOnly] = []
    symlinks_added: list[LinkAdded] = []
    symlinks_modified: list[LinkAdded] = []
    symlinks_deleted: list[PathOnly] = []
    directories_added: list[FolderAdded] = []
    directories_deleted: list[PathOnly] = []


class DiffReply(msgspec.Struct, frozen=True, kw_only=True):
    """What changed.

    Attributes:
        root_hash: Token for ``since_root_hash``: the root's hex, or, before the end, longer hex.
        changes: What changed since.
        chunk_hashes_needed: All chunks of added and modified files, sorted, each once.
        more: Whether there is more: ask at once.
        full: Whether this is part of a full listing: what it does not name until a page without
            ``more`` does not exist.
        begins: Whether a full listing begins here, whatever was listed before.
        cluster: Names the cluster, as `GET /blobs/config`.
        policies: Another text than before, or none where there was one: it has changed about
            which paths somebody has to decide, so list everything again to hear of their losers.
    """

    root_hash: str
    changes: Changes
    chunk_hashes_needed: list[str] = []
    more: bool = False
    full: bool = False
    begins: bool = False
    cluster: str = ""
    policies: str = ""


# POST /sync/seen


class Held(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A version that a reader holds; both texts are empty for a folder, which has none.

    Attributes:
        version: Its id.
        etag: Covers just that version, with its quotes.
        deleted: Whether the reader knows that it was deleted.
    """

    version: str
    etag: str
    deleted: bool = False


class SeenRequest(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Versions that the caller holds.

    Attributes:
        versions: One for each path.
        contents: BLAKE3 of files of which the caller has no version, by path, as after its disk
            was put back from a backup.
    """

    versions: dict[str, Held]
    contents: dict[str, str] = {}


class SeenReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """What became of these versions; of a path in none of the lists the node has never seen it.

    Attributes:
        stands: Paths whose version is shown, alone or in a conflict.
        past: Paths whose version was replaced or deleted by a writer who had seen it.
        late: Paths where the node has not seen all that the reader has, and may hear of it yet: a
            peer has more to tell, or the node does not take that path from its peers.
        hidden: Paths where the caller may do nothing, whether or not anything is there.
        diverged: Paths that were changed last on this node, where it may not write.
        older: Paths of ``contents`` that had this content once, as far back as the node keeps what
            was replaced, deleted or given up.
        confirmed: Paths of ``past`` that were deleted with a person's confirmation.
    """

    stands: list[str]
    past: list[str]
    late: list[str] = []
    hidden: list[str] = []
    diverged: list[str] = []
    older: list[str] = []
    confirmed: list[str] = []


# POST /sync/deletions


class DeletionsRequest(
    msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True
):
    """Versions that the caller holds or held, and that were deleted on the server.

    Attributes:
        versions: One for each path.
        confirm: Whether a person confirms their deletions now. Paths that are not deleted, or
            that the caller may not delete, are skipped.
    """

    versions: dict[str, Held]
    confirm: bool = False


class DeletionsReply(msgspec.Struct, frozen=True):
    """When versions were deleted.

    Attributes:
        deleted_at: The time for each path that is deleted now.
    """

    deleted_at: dict[str, int]


# POST /sync/chunks


class ChunksRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Chunks to send.

    Attributes:
        hashes: Their names, hex.
    """

    hashes: list[str]


class ChunkData(msgspec.Struct, frozen=True):
    """One chunk.

    Attributes:
        hash: As it was asked for.
        data: Plain bytes; standard base64 in JSON.
        size: Plain bytes.
    """

    hash: str
    data: bytes
    size: int


class ChunksReply(msgspec.Struct, frozen=True):
    """Chunks that are here, in the order asked."""

    chunks: list[ChunkData]


# Payloads of frames


def pack(value: msgspec.Struct | list[Item] | dict[str, str]) -> bytes:
    """Return the msgpack payload of a frame."""
    return _pack(value)


_pack = msgspec.msgpack.Encoder().encode
