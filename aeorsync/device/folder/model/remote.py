"""The server interface that a folder client needs, and the remote state that it reports.

The ledger stores each remote change until it is applied:

    page of /sync/diff  ->  {path: RemoteState, or None if deleted}  ->  pending  ->  synced

Every page is stored before its cursor, so an interrupted pass never has to request it again. A
change that cannot be applied now (an invalid name, an excluded direction, a full disk) stays
pending. Paths are relative to the synced folder (`folder.model.local`).
"""

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from aeorsync.client.calls.chunk_frames import ChunkProducer
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.home import SHARED_NAME, Home
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.private.layout import is_marker_type
from aeorsync.core.reconcile import State
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import MAX_SIZE, Kind
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import ConflictCopy, Content, Fingerprint, SyncedState
from aeorsync.device.folder.model.permissions import Permissions, after_download
from aeorsync.errors import BadRequestError
from aeorsync.wire import sync
from aeorsync.wire.blobs import CommitReply, CommitRequest, ConfigReply
from aeorsync.wire.clones import ClonePiece, CloneReply
from aeorsync.wire.damaged import HeldCopy
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk
from aeorsync.wire.headers import parse_closed
from aeorsync.wire.items import ItemLocation
from aeorsync.wire.sync import ClientVersion, DiffReply, VersionStatusReply
from aeorsync.wire.trash import TrashReply, TrashRequest

JoinedChunkIds = bytes
"""Chunk ids, 32 bytes each, joined, in file order."""
_KINDS: Final = {"file": Kind.FILE, "symlink": Kind.SYMLINK, "directory": Kind.DIRECTORY}
_WRONG_LENGTH_MESSAGE: Final = "the server reported chunk hashes of the wrong length"


class Server(Protocol):
    """The server API that a sync uses. Every method can raise `AeorError`."""

    async def diff(
        self,
        cursor: str | None = None,
        paths: Sequence[str] | None = None,
        *,
        packed: bool = False,
        inline: Sequence[bytes] = (),
        omit_chunks: bool = False,
    ) -> DiffReply:
        """Return one page of changes since the cursor, perhaps with the ``inline`` files.

        With ``omit_chunks``, files may lack their chunk ids. To get those of some paths, list the
        paths with `core.globs.exact_path_globs`.
        """

    async def blob_config(self) -> ConfigReply:
        """Return the names of the cluster, and how chunks are named."""

    async def version_status(self, versions: Mapping[str, ClientVersion]) -> VersionStatusReply:
        """Return the current status of the given versions, by server path."""

    async def locate(self, items: Mapping[str, int]) -> dict[str, ItemLocation]:
        """Return where some items are now, given their former paths and identities."""

    async def find_exposing_moves(self, moves: Mapping[str, str]) -> set[str]:
        """Return the new paths that have more readers. ``moves`` has the old path of each."""

    async def move_item(self, path: str, created: int, to: str, *, as_home: bool = False) -> None:
        """Move a file or directory, unless another one has taken its path.

        With ``as_home``, an administrator has only the permissions that apply in a home.
        """

    async def node_id(self) -> int:
        """Return the ID of the node."""

    async def report_vanished(
        self, items: Mapping[str, int], *, is_behind: bool, folders: Sequence[str] = ()
    ) -> None:
        """Report the items that may be uploaded under other paths, by path and identity."""

    async def deletion_times(
        self, versions: Mapping[str, ClientVersion], *, confirm: bool = False
    ) -> dict[str, int]:
        """Return when some versions were deleted; with ``confirm``, confirm these deletions."""

    async def find_replaced_contents(self, contents: Mapping[str, bytes]) -> set[str]:
        """Return the paths at which a file of this content was replaced or deleted."""

    async def find_moved_contents(self, contents: Mapping[str, bytes]) -> set[str]:
        """Return the paths from which a file of this content was moved away unchanged."""

    async def deleted_versions(self, request: TrashRequest) -> TrashReply:
        """Return what is kept at deleted paths, and which versions can be restored."""

    async def check(self, hashes: Sequence[bytes]) -> set[bytes]:
        """Return which chunks the server lacks."""

    async def find_unreadable(self, hashes: Sequence[bytes]) -> set[bytes]:
        """Have the server read chunks, and return those that it cannot provide intact."""

    async def damaged_paths(self, folder: str) -> list[str]:
        """Return the files in a folder whose content the server has lost."""

    async def find_damaged_versions(self, held: Iterable[HeldCopy]) -> set[HeldCopy]:
        """Return the copies of versions of which the server knows lost parts."""

    async def send_chunks(
        self,
        chunks: Sequence[Chunk],
        *,
        volatile: bool = False,
        after: bytes | None = None,
        coming: int = 0,
    ) -> None:
        """Store chunks, either durably now or when they are committed."""

    async def lend_files(
        self,
        descriptors: Sequence[int],
        pieces: Sequence[ClonePiece],
        *,
        dry_run: bool = False,
        only_replace: bool = False,
    ) -> CloneReply:
        """Let a server on this machine share the blocks of open files, one for each piece."""

    async def chunk_parts(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        """Return the parts of some chunks, by id, without those that the server cannot give."""

    async def send_recipes(self, recipes: Sequence[Delta]) -> set[bytes]:
        """Have the server build chunks from deltas. Return the IDs that must be sent whole."""

    async def commit(
        self,
        request: CommitRequest,
        chunks: Sequence[Chunk] = (),
        along: ChunkProducer | None = None,
    ) -> CommitReply:
        """Commit many changes, all or none; ``along`` yields more chunks to send."""

    async def commit_result(self, op: str) -> CommitReply:
        """Return the reply of an earlier commit by its name."""

    def chunks(
        self, ids: Sequence[bytes], bases: DeltaBases | None = None, *, checked: bool = False
    ) -> AsyncGenerator[Chunk | Delta]:
        """Yield chunks, omitting those that the server cannot provide.

        If ``bases`` lists similar local chunks for a chunk, the server may send a delta instead.
        With ``checked``, the server first replaces damaged chunks from other nodes.
        """

    async def read(self, path: str, *, version: str) -> bytes:
        """Return the content of a current or past version of a small file."""

    async def resolve(self, path: str, pick: str, if_match: str | None = None) -> object:
        """Resolve a conflict in favor of version ``pick``, if the path still has this ETag."""

    async def merge_by_policy(self, paths: Sequence[str]) -> None:
        """Merge now the conflicts that the policy ``merge`` would merge soon."""

    async def discard_version(self, path: str, version: str) -> Any:  # noqa: ANN401  # unused
        """Discard one version of a conflicted path."""

    def events(
        self, kinds: Iterable[str] = (), prefix: str | None = None, last_id: str | None = None
    ) -> AsyncGenerator[Any]:
        """Yield events of the server as they happen."""


class SharingServer(Protocol):
    """The further API for a folder that contains shares. A private folder has none."""

    async def shared_paths(self) -> list[str]:
        """Return what is shared with this person."""

    async def restore_deleted(self, path: str) -> None:
        """Restore the file that was last deleted at a path."""


class LosingVersion(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A version that conflicts with the visible version. See `wire.sync.Loser`."""

    version: str
    etag: str
    kind: int
    deleted: bool
    content: bytes
    size: int
    chunks: JoinedChunkIds
    executable: bool
    mtime_ns: int
    node: int
    updated: int
    closed: int = 0
    device: str = ""

    def to_conflict_copy(self, path: str, fingerprint: Fingerprint) -> ConflictCopy:
        """Return it as a conflict copy of a path."""
        return ConflictCopy(path, self.version, self.etag, self.content, fingerprint)


class RemoteState(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The state of a path on the server.

    Attributes:
        kind: A `Kind`, as an int.
        content: Hash of a file, or target of a symlink in UTF-8. Empty for a directory.
        base: The ETag of this version alone. Empty for a directory.
        version: ID of this version. Empty for a directory.
        losers: The versions that conflict with this one.
        closed: The restricted mode bits (`core.modes`).
        etag: The ETag of all versions together. Only set in a conflict.
        is_reopened: Whether someone changed the mode to let all users read the file.
        is_merge: Whether this version is the merge of a conflict.
    """

    kind: int
    content: bytes = b""
    size: int = 0
    chunks: JoinedChunkIds = b""
    executable: bool = False
    mtime_ns: int = 0
    base: str = ""
    version: str = ""
    losers: tuple[LosingVersion, ...] = ()
    closed: int = 0
    etag: str = ""
    is_reopened: bool = False
    is_merge: bool = False

    @property
    def state(self) -> State:
        """The state that `core.reconcile` compares."""
        return local.comparable_state(
            self.kind, self.content, self.mtime_ns, executable=self.executable
        )

    def to_synced_state(self, fingerprint: Fingerprint, content: Content | None) -> SyncedState:
        """Return the synced state, given the local fingerprint and the content if it was read."""
        chunks = b"" if content is None else content.chunks
        synced = SyncedState(
            fingerprint, self.mtime_ns, self.content, chunks, self.base, self.version
        )
        return replace(synced, permissions=self.synced_permissions(None))

    def synced_permissions(self, synced: SyncedState | None) -> Permissions | None:
        """Return the synced permissions once this replaces ``synced``. None for a symlink."""
        if self.kind == Kind.SYMLINK:
            return None
        before = synced.permissions if synced is not None and synced.kind == self.kind else None
        # The writer of one side of a conflict may not have known that the file was restricted.
        is_exact = (self.is_reopened or self.closed != 0) and not self.losers
        return after_download(before, self.closed, is_exact=is_exact)

    @property
    def is_file(self) -> bool:
        """Whether its kind is that of a file."""
        return self.kind == Kind.FILE

    @property
    def is_folder(self) -> bool:
        """Whether its kind is that of a folder."""
        return self.kind == Kind.DIRECTORY


type PendingChanges = list[tuple[str, bytes]]
"""Paths with the encoded remote states that have not been applied yet."""

type RemoteStates = Mapping[str, RemoteState | None]
"""The server's states by path. None means that the path was deleted."""


class RemoteScope(NamedTuple):
    """The path on the server that the folder is synced with: ``""`` for all of it, or ``/a/b``."""

    prefix: str
    is_home: bool = False  # whether all other paths appear too, as `core.home` describes

    @classmethod
    def from_path(cls, path: str, *, is_home: bool = False) -> RemoteScope:
        """Return the scope of a path, with or without slashes at its ends."""
        inner = path.strip("/")
        return cls(f"/{inner}" if inner else "", is_home)

    def absolute(self, path: str) -> str:
        """Return the path on the server of a path in the folder."""
        if self.is_home:
            return Home(self.prefix).to_server(f"/{path}")
        return f"{self.prefix}/{path}" if path else self.prefix or "/"

    def relative(self, path: str) -> str | None:
        """Return the path in the folder of a server's path; None for one outside of the scope."""
        if self.is_home:
            return Home(self.prefix).to_home(path)[1:]
        if path == self.prefix:
            return ""
        head = f"{self.prefix}/"
        return path[len(head) :] if path.startswith(head) else None

    def is_shared(self, path: str) -> bool:
        """Whether a path in a home lies outside the own folder."""
        return self.is_home and not local.is_inside(self.absolute(path), self.prefix)

    @property
    def globs(self) -> list[str] | None:
        """The glob patterns to request from the server, or None for all paths."""
        if self.is_home or not self.prefix:
            return None
        escaped = path_to_literal_glob(self.prefix)
        return [escaped, f"{escaped}/**"]


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(RemoteState)


def encode(remote_state: RemoteState | None) -> bytes:
    """Return the bytes of a row; empty for a deleted path."""
    return b"" if remote_state is None else _encoder.encode(remote_state)


def decode(row: bytes | None) -> RemoteState | None:
    """Read back what `encode` wrote."""
    return _decoder.decode(row) if row else None


def read_page(page: sync.DiffReply, scope: RemoteScope) -> dict[str, RemoteState | None]:
    """Return the remote changes in a diff page that lie within the scope.

    Raises:
        BadRequestError: The page is invalid, or the scope is not a directory.
    """
    found: dict[str, RemoteState | None] = {}
    changes = page.changes
    for gone in (*changes.files_deleted, *changes.symlinks_deleted, *changes.directories_deleted):
        if (path := scope.relative(gone.path)) is not None:
            found[path] = None
    # If a path changed its kind, the page has a deletion and an addition: the addition counts.
    for folder in changes.directories_added:
        if (path := scope.relative(folder.path)) is not None:
            found[path] = RemoteState(Kind.DIRECTORY, closed=parse_closed(folder.mode))
    for file in (*changes.files_added, *changes.files_modified):
        path = scope.relative(file.path)
        if path == "" and is_marker_type(file.content_type):
            raise BadRequestError(f"{file.path} is a private folder now: sync it with --private")
        if path is not None:
            found[path] = _file_to_state(file)
    for link in (*changes.symlinks_added, *changes.symlinks_modified):
        if (path := scope.relative(link.path)) is not None:
            found[path] = _symlink_to_state(link)
    if scope.is_home and page.full:  # the server does not list its root
        found[SHARED_NAME] = RemoteState(Kind.DIRECTORY)
    top = found.pop("", None)
    if top is not None and top.kind != Kind.DIRECTORY:
        raise BadRequestError(f"{scope.absolute('')} is not a folder on the server")
    return found


def read_identities(
    page: sync.DiffReply, scope: RemoteScope, *, with_files: bool
) -> dict[str, int | None]:
    """Return the identities in a diff page, the scope's own included. None for a deleted path."""
    changes = page.changes
    gone = (*changes.files_deleted, *changes.symlinks_deleted, *changes.directories_deleted)
    identities: dict[str, int | None] = dict.fromkeys(entry.path for entry in gone)
    identities |= {entry.path: entry.created for entry in changes.directories_added}
    if with_files:
        identities |= {e.path: e.created for e in (*changes.files_added, *changes.files_modified)}
        links = (*changes.symlinks_added, *changes.symlinks_modified)
        identities |= {entry.path: entry.created for entry in links}
    return {
        path: created and _check_range(created)
        for remote_path, created in identities.items()
        if (path := scope.relative(remote_path)) is not None
    }


def is_folder(entry: RemoteState | SyncedState | Fingerprint | None) -> bool:
    """Whether there is an entry, and it is a folder."""
    return entry is not None and entry.is_folder


def is_file(entry: RemoteState | SyncedState | Fingerprint | None) -> bool:
    """Whether there is an entry, and it is a file."""
    return entry is not None and entry.is_file


def unquote(etag: str) -> str:
    """Return the text between an ETag's quotes. In a private folder, a mark follows them."""
    return etag.removeprefix('"').partition('"')[0]


def entry_to_state(entry: sync.FileAdded | sync.LinkAdded) -> RemoteState:
    """Return the remote state of a file or symlink in a diff."""
    return _file_to_state(entry) if isinstance(entry, sync.FileAdded) else _symlink_to_state(entry)


def _file_to_state(file: sync.FileAdded) -> RemoteState:
    if file.content_hash is None or file.version is None:
        raise BadRequestError("the server lists files without their hashes")
    return RemoteState(
        Kind.FILE,
        _hash_from_hex(file.content_hash),
        _check_range(file.size),
        _joined_chunk_ids(file),
        file.executable or False,
        _mtime_ns(file),
        file.base or file.etag or "",
        file.version,
        tuple(map(_to_losing_version, file.losers)),
        parse_closed(file.mode),
        (file.etag or "") if file.losers else "",
        file.reopened,
        file.merged,
    )


def _symlink_to_state(link: sync.LinkAdded) -> RemoteState:
    return RemoteState(
        Kind.SYMLINK,
        link.target.encode(),
        mtime_ns=_mtime_ns(link),
        base=link.base or link.etag or "",
        version=link.version or "",
        losers=tuple(map(_to_losing_version, link.losers)),
        etag=(link.etag or "") if link.losers else "",
    )


def _mtime_ns(change: sync.FileAdded | sync.LinkAdded) -> int:
    ms = change.mtime or 0
    return _check_range(ms * NS_PER_MS if change.mtime_ns is None else change.mtime_ns, -MAX_SIZE)


def _check_range(number: int, minimum: int = 0) -> int:
    """Return a number from the server after checking that it fits on disk and in the ledger."""
    if not minimum <= number < MAX_SIZE:
        raise BadRequestError("the server reported a size or time that is out of range")
    return number


def _to_losing_version(loser: sync.Loser) -> LosingVersion:
    kind = _KINDS.get(loser.kind)
    if kind is None:
        raise BadRequestError(f"the server reported an unknown kind of entry: {loser.kind}")
    is_link = kind is Kind.SYMLINK
    return LosingVersion(
        loser.version,
        loser.etag,
        kind,
        loser.deleted,
        loser.target.encode() if is_link else _hash_from_hex(loser.content_hash),
        _check_range(loser.size),
        _joined_chunk_ids(loser),
        loser.executable,
        _check_range(loser.mtime_ns, -MAX_SIZE),
        _check_range(loser.node_id),
        _check_range(loser.updated_at),
        parse_closed(loser.mode),
        loser.device,
    )


def _joined_chunk_ids(entry: sync.FileAdded | sync.Loser) -> bytes:
    """Return the chunk ids of a file, joined."""
    if len(entry.chunk_ids) % HASH_SIZE:
        raise BadRequestError(_WRONG_LENGTH_MESSAGE)
    return entry.chunk_ids or _parse_hashes("".join(entry.chunk_hashes), len(entry.chunk_hashes))


def _parse_hashes(text: str, count: int = 1) -> bytes:
    """Return ``count`` joined hashes, given as hex digits."""
    try:
        joined = bytes.fromhex(text)
    except ValueError as error:
        raise BadRequestError("the server reported invalid chunk hashes") from error
    if len(joined) != HASH_SIZE * count:
        raise BadRequestError(_WRONG_LENGTH_MESSAGE)
    return joined


def _hash_from_hex(text: str) -> bytes:
    return _parse_hashes(text) if text else b""
