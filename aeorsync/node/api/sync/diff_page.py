"""Builds one JSON page of ``POST /sync/diff``."""

from collections.abc import Callable, Collection, Iterable, Iterator
from operator import attrgetter, itemgetter

from aeorsync.core import etags
from aeorsync.core.chunks.manifest import is_single_chunk
from aeorsync.core.chunks.packed import PackedIds, join_ids
from aeorsync.core.hashing import HASH_SIZE, parse_ids
from aeorsync.core.merge import VisibleVersions, is_same_state, visible_versions
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Content, Entry, Kind, Version, kind_name
from aeorsync.errors import AeorError
from aeorsync.node.api.state.chunk_access import identity_of
from aeorsync.node.cluster.feed import (
    FeedStep,
    deleted_kinds,
)
from aeorsync.node.storage.commit.path_state import kind_of
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.text_merges import is_merge_result
from aeorsync.wire import limits
from aeorsync.wire.framing import Codec
from aeorsync.wire.headers import format_etag
from aeorsync.wire.sync import (
    MAX_INLINE_BYTES,
    Changes,
    DiffReply,
    FileAdded,
    FolderAdded,
    InlineChunk,
    LinkAdded,
    Loser,
    PathOnly,
)

MAX_CHUNKS_JSON_BYTES = 512 * limits.MIB
"""Maximum JSON size of one response of ``/sync/chunks``, as `projected_json_size` computes it."""
_MAX_PAGE_BYTES = 16 * limits.MIB
_BYTES_PER_CHANGE = 512
_BYTES_PER_CHUNK_ID = 2 * 67


def projected_json_size(size: int) -> int:
    """Return the bytes of JSON that a chunk of ``size`` bytes takes; peers count the same."""
    return size * 4 // 3 + 64 + 64


def is_too_large_for_aeordb(entry: Entry | None) -> bool:
    """Whether a path has a file that an AeorDB node would request forever without storing it."""
    if entry is None:
        return False
    winner = visible_versions(entry).winner
    return winner.is_live_file and winner.content.size > limits.MAX_AEORDB_FILE


def _unchanged_target(_path: TreePath, target: str) -> str:
    return target


class DiffPage:
    """Collects changes until the page is full.

    A page ends after `limits.MAX_PAGE` changes or about `_MAX_PAGE_BYTES` bytes. A versionless
    peer fetches all chunks of a page in one request, so a page for a peer also ends when its
    chunks would not fit into one response. A single file may exceed all these limits, but a
    path is left out if its file is too large for such a peer.
    """

    def __init__(  # noqa: PLR0913  # what the client asks for
        self,
        repository: Repository,
        secret: bytes,
        *,
        exact: bool,
        bounds_chunks: bool,
        target: Callable[[TreePath, str], str] = _unchanged_target,
        packed: bool = False,
        omits_chunks: bool = False,
        lists_needed: bool = True,
        device_of: Callable[[Version], str] = lambda _: "",
    ) -> None:
        """Start an empty page.

        Args:
            repository: The repository, for the manifests of files.
            secret: The key of ETags; see `Node.seal_secret`.
            exact: Whether the client's state is known exactly; see `cluster.feed`.
            bounds_chunks: Whether the chunks of the page must fit into one response.
            target: Returns the symlink target to report to the client, given path and target.
            packed: Whether the client wants chunks as raw ids.
            omits_chunks: Whether the client wants no chunk ids, so that no manifest is read.
            lists_needed: Whether the client wants ``chunk_hashes_needed``.
            device_of: Returns the device that wrote a losing version.
        """
        self._repository = repository
        self._secret = secret
        self._exact = exact
        self._limits_chunk_bytes = bounds_chunks
        self._target = target
        self._packed = packed
        self._omits_chunks = omits_chunks
        self._device_of = device_of
        self._changes = Changes()
        self._lists_needed = lists_needed
        # The hex ids of the winners' chunks. They take much memory, and few clients need them.
        self._needs_hex = lists_needed or bounds_chunks or not packed
        self._chunks: dict[bytes, str] = {}
        self._joined_ids: list[bytes] = []  # of each version, including losing ones
        self._count = 0
        self._estimated_bytes = 0
        self._chunk_json_bytes = 0

    def can_add(self, step: FeedStep) -> bool:
        """Whether a path may be added; otherwise the page ends before it."""
        if not self._count or step.key is None:
            return True
        if self._count >= limits.MAX_PAGE or self._estimated_bytes >= _MAX_PAGE_BYTES:
            return False
        if not self._limits_chunk_bytes or (entry := step.entry) is None:
            return True
        # Chunks average at least 16 KiB, except for files with a single chunk.
        size = visible_versions(entry).winner.content.size
        return (
            self._chunk_json_bytes + projected_json_size(size) + size // 128
            <= MAX_CHUNKS_JSON_BYTES
        )

    def add(self, step: FeedStep) -> None:
        """Add the changes at one path; a step without a path adds nothing."""
        if step.key is None:
            return
        path = from_key(step.key)
        entry = step.entry
        if self._limits_chunk_bytes and is_too_large_for_aeordb(entry):
            return
        visible = None if entry is None else self._visible_versions(path, entry)
        now = kind_of(visible)
        was = 0
        if step.span is not None:
            was = step.span.previous_kind
            for kind in deleted_kinds(step.span, now, exact=self._exact):
                self._count_change(path)
                self._deletions_of(kind).append(PathOnly(path))
        if entry is not None and visible is not None and now:
            self._count_change(path)
            self._add_live(path, entry, visible, is_new=now != was)

    def add_for_known_state(self, key: bytes, entry: Entry | None, peer_kind: int) -> None:
        """Add the changes at one path for a peer whose state there is known.

        ``peer_kind`` is the kind of entry that the peer has there, or 0 if it has none.
        """
        path = from_key(key)
        visible = None if entry is None else self._visible_versions(path, entry)
        now = kind_of(visible)
        if peer_kind and peer_kind != now:
            self._count_change(path)
            self._deletions_of(peer_kind).append(PathOnly(path))
        if entry is not None and visible is not None and now:
            self._count_change(path)
            self._add_live(path, entry, visible, is_new=now != peer_kind)

    def _visible_versions(self, path: TreePath, entry: Entry) -> VisibleVersions:
        return self._repository.apply_conflict_policy(path, visible_versions(entry))

    def referenced_chunks(self) -> PackedIds:
        """Return the chunks that the page references, including those of losing versions."""
        return PackedIds(b"".join(self._joined_ids))

    def reply(self, token: str, *, more: bool, full: bool, begins: bool = False) -> DiffReply:
        """Return the page. Nothing may be added afterwards.

        The client sends ``token`` with its next request, immediately if ``more`` is true. A
        ``full`` page is part of a complete listing, and ``begins`` marks its first page.
        """
        for name in Changes.__struct_fields__:
            getattr(self._changes, name).sort(key=attrgetter("path"))
        return DiffReply(
            root_hash=token,
            changes=self._changes,
            chunk_hashes_needed=sorted(self._chunks.values()) if self._lists_needed else [],
            more=more,
            full=full,
            begins=begins,
            items=True,
        )

    def _count_change(self, path: TreePath) -> None:
        self._count += 1
        self._estimated_bytes += _BYTES_PER_CHANGE + len(path)

    def _deletions_of(self, kind: int) -> list[PathOnly]:
        match kind:
            case Kind.FILE:
                return self._changes.files_deleted
            case Kind.SYMLINK:
                return self._changes.symlinks_deleted
            case _:
                return self._changes.directories_deleted

    def _add_live(
        self, path: TreePath, entry: Entry, visible: VisibleVersions, *, is_new: bool
    ) -> None:
        changes = self._changes
        match visible.winner.kind:
            case Kind.FILE:
                files = changes.files_added if is_new else changes.files_modified
                files.append(self._describe_file(path, entry, visible))
            case Kind.SYMLINK:
                links = changes.symlinks_added if is_new else changes.symlinks_modified
                links.append(self._describe_symlink(path, entry, visible))
            case _:
                # A folder has no content, so it changes only by versions in conflict with it.
                changes.directories_added.append(self._describe_folder(path, entry, visible))

    def _chunks_to_list(self, content: Content) -> Iterable[tuple[int, bytes, int]]:
        if self._omits_chunks:
            return ()
        if is_single_chunk(content):
            return [(0, content.refs[:HASH_SIZE], content.size)]
        return self._repository.references(content)

    def _list_chunks(self, content: Content, *, is_winner: bool) -> bytes:
        """Count the chunks of a version as part of the page, and return their joined ids."""
        chunks = self._chunks_to_list(content)
        if is_winner and self._needs_hex:
            chunks = self._with_hex_recorded(chunks)
        ids = join_ids(map(itemgetter(1), chunks))
        self._joined_ids.append(ids)
        self._estimated_bytes += _BYTES_PER_CHUNK_ID * (len(ids) // HASH_SIZE)
        return ids

    def _with_hex_recorded(
        self, chunks: Iterable[tuple[int, bytes, int]]
    ) -> Iterator[tuple[int, bytes, int]]:
        for offset, name, size in chunks:
            if name not in self._chunks:
                self._chunks[name] = name.hex()
                self._chunk_json_bytes += projected_json_size(size)
            yield offset, name, size

    def _describe_file(self, path: TreePath, entry: Entry, visible: VisibleVersions) -> FileAdded:
        version = visible.winner
        ids = self._list_chunks(version.content, is_winner=True)
        return FileAdded(
            path=path,
            hash=identity_of(path, version),
            size=version.content.size,
            content_type=version.media_type or None,
            chunk_hashes=[] if self._packed else [self._chunks[name] for name in PackedIds(ids)],
            chunk_ids=ids if self._packed else b"",
            content_hash=version.content.hash.hex(),
            etag=self._etag(path, entry),
            mtime=version.mtime // NS_PER_MS,
            executable=version.executable,
            mode=f"{version.mode:o}",
            # An edit that is unaware of a chmod 600 must not make the copies readable again.
            reopened=version.is_reopened
            and not any(one.restricted_read_bits for one in entry.versions),
            version=version.id,
            updated_at=version.updated,
            mtime_ns=version.mtime,
            base=self._winner_etag(path, entry, visible),
            losers=self._describe_losers(path, entry, visible),
            merged=is_merge_result(self._repository, path, version),
            created=version.created,
        )

    def _describe_symlink(
        self, path: TreePath, entry: Entry, visible: VisibleVersions
    ) -> LinkAdded:
        version = visible.winner
        return LinkAdded(
            path=path,
            hash=identity_of(path, version),
            target=self._target(path, version.target),
            etag=self._etag(path, entry),
            mtime=version.mtime // NS_PER_MS,
            version=version.id,
            updated_at=version.updated,
            mtime_ns=version.mtime,
            base=self._winner_etag(path, entry, visible),
            losers=self._describe_losers(path, entry, visible),
            created=version.created,
        )

    def _describe_folder(
        self, path: TreePath, entry: Entry, visible: VisibleVersions
    ) -> FolderAdded:
        return FolderAdded(
            path=path,
            mtime_ns=visible.winner.mtime,
            mode=f"{visible.winner.mode:o}",
            created=visible.winner.created,
            base=self._winner_etag(path, entry, visible),
            losers=self._describe_losers(path, entry, visible),
        )

    def _winner_etag(self, path: TreePath, entry: Entry, visible: VisibleVersions) -> str | None:
        """Return the ETag that covers the winner but not its losers; None without losers."""
        if not visible.losers:
            return None
        return self._etag_of_versions(path, entry, lambda it: it not in visible.losers)

    def _describe_losers(
        self, path: TreePath, entry: Entry, visible: VisibleVersions
    ) -> list[Loser]:
        return [self._describe_loser(path, entry, version) for version in visible.losers]

    def _describe_loser(self, path: TreePath, entry: Entry, version: Version) -> Loser:
        is_file = version.is_live_file
        content = version.content
        ids = self._list_chunks(content, is_winner=False) if is_file else b""
        self._estimated_bytes += _BYTES_PER_CHANGE
        return Loser(
            version=version.id,
            etag=self._etag_of_versions(path, entry, lambda it: is_same_state(it, version)),
            kind=kind_name(version.kind),
            deleted=version.deleted,
            size=content.size if is_file else 0,
            content_hash=content.hash.hex() if is_file else "",
            chunk_hashes=[] if self._packed else [name.hex() for name in PackedIds(ids)],
            chunk_ids=ids if self._packed else b"",
            target=version.target,
            mtime_ns=version.mtime,
            executable=version.executable,
            mode=f"{version.mode:o}",
            node_id=version.node,
            updated_at=version.updated,
            device=self._device_of(version),
        )

    def _etag_of_versions(
        self, path: TreePath, entry: Entry, wanted: Callable[[Version], bool]
    ) -> str:
        """Return the ETag that covers some of the versions at a path."""
        return self._etag(path, Entry(tuple(filter(wanted, entry.versions))))

    def _etag(self, path: TreePath, entry: Entry) -> str:
        return format_etag(etags.make_etag(self._secret, path, entry.context))


def inline_chunks(
    repository: Repository, changes: Changes, content_hashes: Collection[str]
) -> list[InlineChunk]:
    """Return the verified chunks of the listed files that have one of these hashes. Blocking.

    Files that exceed `MAX_INLINE_BYTES` together are omitted. So are chunks that cannot be read
    here and now, because ``/sync/chunks`` knows how to recover them.
    """
    listed = (*changes.files_added, *changes.files_modified)
    files = {one.content_hash: one for one in listed if one.content_hash in content_hashes}
    ids: list[bytes] = []
    remaining = MAX_INLINE_BYTES
    for file in files.values():
        if file.size <= remaining:
            remaining -= file.size
            ids += parse_ids(file.chunk_ids) or map(bytes.fromhex, file.chunk_hashes)
    try:
        stored = repository.stored_chunks(list(dict.fromkeys(ids))) if ids else []
    except AeorError:
        return []
    return [
        InlineChunk(one.id.hex(), one.size, bytes(one.data), zstd=one.codec == Codec.ZSTD)
        for one in stored
        if is_intact(one)
    ]
