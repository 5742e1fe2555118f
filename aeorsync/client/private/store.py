"""Reads individual versions, including past ones, from a private folder's encrypted store.

`server.PrivateServer` uses the change feed, which covers only current versions. This module
instead reads the authenticated header from the start of each file.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import accumulate
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.client.call import Backoff
from aeorsync.client.model import FILE, SYMLINK, Entry
from aeorsync.client.private import vault
from aeorsync.client.private.entries import HEADER_UNAVAILABLE, ListedEntry
from aeorsync.client.private.piece_cache import PieceCache
from aeorsync.client.private.pieces import EncryptedPieces, PieceSplitter, forged_error
from aeorsync.client.private.rewrites import winning_version
from aeorsync.client.private.server import REPLAYED, PrivateServer
from aeorsync.core import paths
from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.core.file_types import media_type_of_name
from aeorsync.core.hashing import chunk_id, parse_ids
from aeorsync.core.private import layout, seals
from aeorsync.core.private.keys import PIECE_HEAD, FolderKey, piece_size
from aeorsync.core.private.seals import MarkedId, PieceOffsets, strip_mark
from aeorsync.core.times import NS_PER_MS
from aeorsync.errors import (
    AeorError,
    ForgedError,
    NotFoundError,
    PreconditionError,
    UnavailableError,
    UnexpectedResponseError,
)
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.wire.limits import MIB
from aeorsync.wire.sync import FileAdded, FolderAdded, LinkAdded, Loser

SMALL_VERSION_SIZE: Final = 4 * MIB
"""Maximum size of a version that is read in one request."""
_HEADER_READ_SIZE: Final = 1024
"""A read size that covers nearly every header."""
_MAX_CACHED_IDS: Final = 250_000
"""Enough for open files of about 30 GB, in about 40 MB."""
_CONCURRENCY: Final = 8
_MAX_ATTEMPTS: Final = 8
RECORD_CACHE_S: Final = 1.0
"""How long readers use cached deletion records, in seconds."""


class ForgedEntry(Entry, frozen=True, kw_only=True):
    """An entry in a private folder that was not written with the folder's key.

    The entry is listed as an empty file. It cannot be read, but it can be deleted or replaced.

    Attributes:
        flaw: The reason why authentication failed.
    """

    flaw: str


class VersionSelector(NamedTuple):
    """Selects a version, snapshot or fork. All fields are None for the current state."""

    version: str | None = None
    snapshot: str | None = None
    fork: str | None = None


CURRENT_STATE: Final = VersionSelector()


class StoredVersion(NamedTuple):
    """A version as described by its header, and the location of its pieces."""

    entry: Entry
    state: VersionSelector = CURRENT_STATE
    encrypted_path: str = ""
    pieces_hash: bytes = b""  # `Seal.pieces`
    stored_bytes: bytes | None = None  # all stored bytes, if they were read
    offsets: PieceOffsets | None = None  # `Seal.offsets`
    winner_etag: str | None = None  # in a conflict, the ETag that does not cover the losers

    @property
    def read_entry(self) -> Entry:
        """The entry for a caller that gets only this version, and so may replace no other."""
        return replace(self.entry, etag=self.winner_etag) if self.winner_etag else self.entry

    def require_authentic(self) -> StoredVersion:
        """Return this version, or raise an exception if it failed authentication."""
        if isinstance(self.entry, ForgedEntry):
            raise authentication_error(self.entry.path, self.entry.flaw)
        return self


class EncryptedStore:
    """The encrypted store of a private folder, bound to one event loop. Paths are absolute."""

    def __init__(self, node: BaseClient, root: str, key: FolderKey) -> None:
        self.node = node
        self.root = root
        self.key = key
        self.server = PrivateServer(node, root, key)
        self.kdf = f"{vault.store_path(root)}/{layout.KDF_FILE}"
        self.moved_paths: dict[str, str] = {}
        """The node's paths of versions that were moved with their whole folder, by version ID."""
        self._verified: PieceCache[EncryptedPieces] = PieceCache(_MAX_CACHED_IDS)
        self._verifying: WeakValueDictionary[object, asyncio.Lock] = WeakValueDictionary()

    def subfolder_server(self, folder: str) -> PrivateServer:
        """Return a server whose change feed covers only one subfolder."""
        return PrivateServer(self.node, self.root, self.key, part=folder)

    async def require_key(self, state: VersionSelector = CURRENT_STATE) -> None:
        """Raise `FolderMismatchError` unless the folder uses our key in the given state."""
        try:
            data = await self.node.read(self.kdf, **state._asdict())
        except NotFoundError:
            if state != CURRENT_STATE:
                raise
            data = None
        self.require_kdf(data)

    def require_kdf(self, data: bytes | None) -> None:
        """Raise `FolderMismatchError` unless ``data`` is the ``kdf.json`` of our key."""
        vault.require_key(self.root, vault.parse_kdf(self.root, data), self.key)

    def is_replayed(self, path: str, listed: ListedEntry) -> bool:
        """Return whether the deletion records show that a node replayed a deleted version."""
        if isinstance(listed, FolderAdded) or any(one.deleted for one in listed.losers):
            return False
        return self._was_deleted(path, MarkedId.parse(listed.etag or "").history)

    def _was_deleted(self, path: str, history: seals.History) -> bool:
        return bool(history) and seals.covers(
            self.server.deletion_records.deleted_history(path), history
        )

    def mark_if_replayed[Listed: ListedEntry](self, listed: Listed) -> Listed:
        """Return a current entry from `PrivateServer`, marked as forged if it `is_replayed`."""
        if isinstance(listed, FolderAdded) or not self.is_replayed(listed.path, listed):
            return listed
        return replace(
            listed, version=str(MarkedId(strip_mark(listed.version), {}, invalid_reason=REPLAYED))
        )

    async def look_up(
        self, path: str, state: VersionSelector = CURRENT_STATE, max_size: int = _HEADER_READ_SIZE
    ) -> StoredVersion:
        """Return the version at a path. Versions of up to ``max_size`` bytes are read in full."""
        try:
            with self.server.plaintext_errors():
                node_entry = await self.node.stat(
                    self._encrypted_path(path, state), **state._asdict()
                )
        except NotFoundError:
            await self.require_key()
            raise
        return await self.decrypt_entry(path, node_entry, state, max_size)

    def _encrypted_path(self, path: str, state: VersionSelector) -> str:
        return self.moved_paths.get(state.version or "") or self.server.encrypt_path(path)

    async def decrypt_entry(
        self,
        path: str,
        node_entry: Entry,
        state: VersionSelector,
        max_size: int = _HEADER_READ_SIZE,
    ) -> StoredVersion:
        """Return the authenticated form of an entry on the node."""
        if node_entry.kind == "directory":
            return StoredVersion(
                _with_plaintext_path(node_entry, path, mtime=node_entry.updated_at, mtime_ns=None),
                state,
            )
        if node_entry.kind == "symlink":  # our symlinks are stored as files
            return StoredVersion(
                _forged_entry(node_entry, path, "it was written without the key"), state
            )
        try:
            found = await self.read_header(
                path, state, max_size if node_entry.size <= max_size else _HEADER_READ_SIZE
            )
        except UnexpectedResponseError:
            found = await self._read_damaged_header(path, node_entry, state)
        if state != CURRENT_STATE:
            return found
        await self.server.deletion_records.refresh(unless_within_s=RECORD_CACHE_S)
        history = MarkedId.parse(found.entry.etag or "").history
        # Replacing all versions of a conflict requires the history of each.
        if found.entry.conflict or self._was_deleted(path, history):
            listed = (await self.server.look_up([path])).get(path)
            if isinstance(listed, FileAdded | LinkAdded) and (
                listed.losers or self.is_replayed(path, listed)
            ):
                return found._replace(
                    entry=entry_from_listing(self.mark_if_replayed(listed), found.entry),
                    winner_etag=listed.base,
                )
        return found

    async def _read_damaged_header(
        self, path: str, node_entry: Entry, state: VersionSelector
    ) -> StoredVersion:
        """Read only the header of a damaged file, so that it can be listed and replaced."""
        try:
            return await self.read_header(path, state, PIECE_HEAD)
        except UnexpectedResponseError:
            if state != CURRENT_STATE:
                raise
            return StoredVersion(_forged_entry(node_entry, path, HEADER_UNAVAILABLE), state)

    async def read_header(
        self, path: str, state: VersionSelector, max_size: int = _HEADER_READ_SIZE
    ) -> StoredVersion:
        """Read and verify the header of a version that is a file on the node."""
        hidden = self._encrypted_path(path, state)
        with self.server.plaintext_errors():
            async with self.node.open(hidden, stop=max_size, **state._asdict()) as download:
                node_entry, data = download.entry, await download.read()
        try:
            first = PieceSplitter().feed(data[:MAX_CHUNK])[:1]
            if not first and len(data) < node_entry.size and max_size < piece_size(data):
                return await self.read_header(path, state, piece_size(data))
            inner = path[len(self.root) + 1 :]
            seal = seals.decrypt_seal(self.key, b"".join(first), inner, None)
        except ForgedError as error:
            return StoredVersion(_forged_entry(node_entry, path, error.message), state)
        is_file = seal.kind == "file"
        entry = _with_plaintext_path(
            node_entry,
            path,
            entry_type=FILE if is_file else SYMLINK,
            size=seal.size if is_file else len(seal.target.encode()),
            mtime=seal.mtime_ns // NS_PER_MS,
            mtime_ns=seal.mtime_ns,
            content_type=_guess_media_type(path) if is_file else None,
            content_hash=seal.content.hex() if is_file else None,
            etag=str(MarkedId(node_entry.etag or "", seal.history, seal.mode)),
            executable=bool(seal.mode & 0o100),
            target=None if is_file else seal.target,
            mode=f"{seal.mode & 0o777:03o}" if is_file else None,
        )
        self.server.known_offsets.remember(seal.pieces, seal.offsets)
        stored_bytes = data if len(data) == node_entry.size else None
        return StoredVersion(entry, state, hidden, seal.pieces, stored_bytes, seal.offsets)

    async def verified_pieces(self, sealed: StoredVersion) -> EncryptedPieces:
        """Return the pieces of a file after verifying their IDs against its header.

        Raises:
            ForgedError: The IDs do not match the header.
            PreconditionError: The file changed after it was looked up.
        """
        sealed.require_authentic()
        if sealed.stored_bytes is not None:
            return _with_offsets(await self._verify_stored_pieces(sealed), sealed)
        # Finding the IDs costs far more than a short range read, so it is done once per version.
        key = sealed.encrypted_path, sealed.state, sealed.entry.version, sealed.pieces_hash
        async with self._verifying.setdefault(key, asyncio.Lock()):
            if (found := self._verified.get(key)) is None:
                found = _with_offsets(await self._find_large_pieces(sealed), sealed)
                self._verified.put(key, found._replace(is_just_read=False), len(found.ids))
        return found

    async def _find_large_pieces(self, sealed: StoredVersion) -> EncryptedPieces:
        path = sealed.entry.path
        listed = (await self.server.look_up([path])).get(path)
        if sealed.state == CURRENT_STATE:
            if not isinstance(listed, FileAdded) or strip_mark(listed.etag) != strip_mark(
                sealed.entry.etag
            ):
                raise PreconditionError(f"{path} was changed concurrently; try again")
            found = self.pieces_from_feed(path, winning_version(listed))
            if seals.pieces_hash(found.ids) != sealed.pieces_hash:
                raise PreconditionError(f"{path} was changed concurrently; try again")
            return found
        current = (
            [winning_version(listed), *listed.losers] if isinstance(listed, FileAdded) else []
        )
        for version in current:
            if seals.pieces_hash([version.chunk_ids]) == sealed.pieces_hash:
                return self._with_fallback(self.pieces_from_feed(path, version), sealed)
        return await self._verify_stored_pieces(sealed)

    def _with_fallback(self, by_id: EncryptedPieces, sealed: StoredVersion) -> EncryptedPieces:
        """Return pieces that are read through their version once they are not served by ID.

        That happens to a key with rules after the version has been replaced.
        """
        source = by_id

        async def fetch(indexes: range) -> Sequence[bytes]:
            nonlocal source
            if source is by_id:
                with suppress(UnavailableError):
                    return await by_id.fetch(indexes)
                source = await self._verify_stored_pieces(sealed)
            return await source.fetch(indexes)

        return by_id._replace(fetch=fetch)

    async def _verify_stored_pieces(self, sealed: StoredVersion) -> EncryptedPieces:
        path = sealed.entry.path
        try:
            found = await (
                self._pieces_by_rereading(sealed)
                if sealed.stored_bytes is None
                else _pieces_from_bytes(sealed.stored_bytes)
            )
        except ForgedError as error:
            raise forged_error(path, error.message) from error
        if seals.pieces_hash(found.ids) != sealed.pieces_hash:
            raise forged_error(path, "its pieces are not those that were written")
        return found._replace(is_just_read=True)

    def pieces_from_feed(self, path: str, version: Loser) -> EncryptedPieces:
        """Return the pieces of a version from the change feed."""
        ids = parse_ids(require_authentic(path, version).chunk_ids)

        async def fetch(indexes: range) -> list[bytes]:
            wanted = ids[indexes.start : indexes.stop]
            found = await self._read_chunks_with_retries(wanted)
            if not found.keys() >= set(wanted):
                raise UnavailableError(f"the node cannot provide all of {path} at the moment")
            return [found[name] for name in wanted]

        return EncryptedPieces(ids, fetch)

    async def _read_chunks_with_retries(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        backoff = Backoff()
        for _ in range(_MAX_ATTEMPTS):
            try:
                return await vault.read_chunks(self.node, ids)
            except UnavailableError as error:
                if not error.is_transient:
                    raise
                await self.node.sleep_backoff(backoff)
        return await vault.read_chunks(self.node, ids)

    async def _pieces_by_rereading(self, sealed: StoredVersion) -> EncryptedPieces:
        reading = partial(self.node.open, sealed.encrypted_path, **sealed.state._asdict())
        splitter, ids, sizes = PieceSplitter(), [], []
        with self.server.plaintext_errors():
            async with reading() as download:
                async for data in download:
                    for piece in splitter.feed(data):
                        ids.append(chunk_id(piece))
                        sizes.append(len(piece))
        splitter.finish()
        ids, starts = ids[1:], list(accumulate(sizes))

        async def fetch(indexes: range) -> list[bytes]:
            with self.server.plaintext_errors():
                async with reading(
                    start=starts[indexes.start], stop=starts[indexes.stop]
                ) as download:
                    found = PieceSplitter().feed(await download.read())
            if list(map(chunk_id, found)) != ids[indexes.start : indexes.stop]:
                raise forged_error(sealed.entry.path, "its pieces are not those that were written")
            return found

        return EncryptedPieces(ids, fetch)


def _with_offsets(pieces: EncryptedPieces, sealed: StoredVersion) -> EncryptedPieces:
    offsets = sealed.offsets
    starts = {} if offsets is None else offsets.by_index(len(pieces.ids), sealed.entry.size)
    return pieces._replace(starts=starts)


async def _pieces_from_bytes(whole: bytes) -> EncryptedPieces:
    splitter = PieceSplitter()
    pieces = splitter.feed(whole)[1:]
    splitter.finish()

    async def fetch(indexes: range) -> list[bytes]:
        return pieces[indexes.start : indexes.stop]

    return EncryptedPieces(list(map(chunk_id, pieces)), fetch)


def authentication_error(path: str, flaw: str) -> AeorError:
    """Return the error for a version without a valid header."""
    return (
        UnavailableError(
            f"{path}: the node cannot provide the file's authenticated header at the moment"
        )
        if flaw == HEADER_UNAVAILABLE
        else forged_error(path, flaw)
    )


def require_authentic(path: str, version: Loser) -> Loser:
    """Return a version from `PrivateServer`, or raise if it failed authentication."""
    if flaw := MarkedId.parse(version.version).invalid_reason:
        raise authentication_error(path, flaw)
    return version


def entry_from_listing(listed: FileAdded | LinkAdded, node_entry: Entry) -> Entry:
    """Convert an entry from `PrivateServer`, taking the node's timestamps from ``node_entry``."""
    if flaw := MarkedId.parse(listed.version or "").invalid_reason:
        return replace(_forged_entry(node_entry, listed.path, flaw), etag=listed.etag)
    entry = Entry(
        path=listed.path,
        name=paths.name(listed.path),
        created_at=node_entry.created_at,
        updated_at=listed.updated_at or 0,
        mtime=listed.mtime or 0,
        mtime_ns=listed.mtime_ns,
        etag=listed.etag,
        conflict=bool(listed.losers),
        version=strip_mark(listed.version),
    )
    if isinstance(listed, LinkAdded):
        size = len(listed.target.encode())
        return replace(entry, entry_type=SYMLINK, size=size, target=listed.target)
    return replace(
        entry,
        size=listed.size,
        content_type=_guess_media_type(listed.path),
        content_hash=listed.content_hash,
        executable=bool(listed.executable),
        mode=listed.mode,
    )


def is_stored_as(entry: Entry, node_entry: Entry | None) -> bool:
    """Return whether a decrypted file, which may be damaged, is that very entry of the node."""
    if node_entry is None or node_entry.is_folder or node_entry.conflict or entry.conflict:
        return False
    is_forged = isinstance(entry, ForgedEntry) and entry.flaw != HEADER_UNAVAILABLE
    return not is_forged and strip_mark(entry.etag) == node_entry.etag


def _with_plaintext_path(node_entry: Entry, path: str, **fields: object) -> Entry:
    return replace(node_entry, path=path, name=paths.name(path), hash="", **fields)


def _forged_entry(node_entry: Entry, path: str, flaw: str) -> ForgedEntry:
    kept = {name: getattr(node_entry, name) for name in ("created_at", "updated_at", "conflict")}
    return ForgedEntry(
        path=path,
        name=paths.name(path),
        etag=str(MarkedId(strip_mark(node_entry.etag), {})),
        version=node_entry.version,
        flaw=flaw,
        **kept,
    )


def _guess_media_type(path: str) -> str:
    return media_type_of_name(paths.name(path)) or "application/octet-stream"


async def map_concurrently[A, T](
    function: Callable[[A], Awaitable[T]], items: Iterable[A]
) -> list[T]:
    """Call ``function`` on each item with limited concurrency, and return the results in order."""
    pending, found = enumerate(items), {}

    async def work() -> None:
        for number, one in pending:
            found[number] = await function(one)

    await task_group(*(work() for _ in range(_CONCURRENCY)))
    return [found[number] for number in sorted(found)]
