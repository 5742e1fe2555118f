"""Rotates the key of a private folder by re-encrypting it into a new store and swapping.

    step                                              after an interruption
    ----                                              ---------------------
    1  copy into a new store next to the folder       the folder is unchanged
    2  move the old store aside, stopping writers     the folder is unavailable until a rerun
    3  copy files written during step 1, record the   the same
       old histories in the new store, and write the
       new key's ID into the old store
    4  move the new store into place                  the folder has the new key and passphrase
    5  copy writes that were in flight during step 2  the same
    6  create and report the other passphrases        the same
    7  delete the old store

Before steps 1, 2 and 3, all nodes must have synced with each other. A write that stayed on another
node would later arrive under the old key.

A rerun starts at step 1, or at step 5 if step 4 has completed. Nothing is deleted until the new
store has everything. A write in step 5 that meets another version becomes a conflict.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.client.call import LONG_TIMEOUT_S
from aeorsync.client.calls.downloads import Progress
from aeorsync.client.model import Entry
from aeorsync.client.private import vault
from aeorsync.client.private.entries import ListedEntry
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.client.private.pieces import PrivateDownload
from aeorsync.client.private.rewrites import rewrite_change, winning_version
from aeorsync.client.private.roots import PrivateRootFinder, has_access_rules
from aeorsync.client.private.store import EncryptedStore, map_concurrently, require_authentic
from aeorsync.client.private.writes import Change, deepest_first, delete_change
from aeorsync.core import paths
from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.dicts import without_keys
from aeorsync.core.private import layout
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import (
    History,
    MarkedId,
    PieceOffsets,
    merge_histories,
    pieces_hash,
    strip_mark,
)
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    PassphraseError,
    QuorumError,
    UnavailableError,
    UnconfirmedError,
)
from aeorsync.runtime import blocking, command_lines, randomness
from aeorsync.wire.blobs import CommitDelete, CommitFolder, CommitLink, CommitRequest
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import MIB
from aeorsync.wire.sync import FolderAdded, Loser

_OLD_STORE_SUFFIX: Final = ".aeorsync-old"
_NEW_STORE_INFIX: Final = ".aeorsync-new-"
_SUCCESSOR_FILE: Final = f"{layout.RECORDS_DIR}/renewed"
"""A file in the old store with the key ID of the new store, which has a complete copy."""
_READ_SIZE: Final = 2 * MIB
_MAX_ATTEMPTS: Final = 20
_MAX_ACKNOWLEDGEMENT_WAITS: Final = 3


class UnlockedFolder(NamedTuple):
    """A folder that was unlocked for key renewal."""

    root: str
    key: FolderKey
    label: str  # label of the passphrase that unlocked it


class RenewalResult(NamedTuple):
    """The number and size of the copied files, and the generated passphrases by label."""

    files: int
    size: int
    passphrases: dict[str, str]


async def unlock_for_renewal(node: BaseClient, root: str, passphrase: str) -> UnlockedFolder:
    """Unlock a folder with its old passphrase, even after an interrupted renewal.

    Raises:
        DeniedError: The API key is limited by access rules.
    """
    is_aside = await PrivateRootFinder(node).has_key_files(root + _OLD_STORE_SUFFIX)
    opened = root + _OLD_STORE_SUFFIX if is_aside else root
    try:
        key, slot = await vault.unlock(node, opened, passphrase)
    except PassphraseError as error:
        if not is_aside:
            raise
        text = f"a renewal of {root} was interrupted; to finish it, enter the previous passphrase"
        raise PassphraseError(text) from error
    if await has_access_rules(node, opened):
        raise DeniedError(
            f"this API key or its user has rules that may hide part of {root}, and that part "
            "would be lost. Nothing was changed. Use an API key without rules"
        )
    return UnlockedFolder(root, key, vault.owner_label(slot.label(key)))


async def renew_key(
    node: BaseClient,
    unlocked: UnlockedFolder,
    passphrase: str,
    progress: Progress,
    report: Callable[[RenewalResult], None],
) -> None:
    """Renew a folder's key and pass the result to the ``report`` callback.

    The callback runs before the last step, while a rerun could still report new passphrases.

    Raises:
        ForgedError: A file cannot be copied. The message names the file.
        PassphraseError: An interrupted renewal used a different new passphrase.
        ConflictError: Another private folder has since been created at the path.
        UnavailableError: A node is offline or behind. Repeat the call once it has caught up.
    """
    root, roots = unlocked.root, PrivateRootFinder(node)
    old, aside = (
        EncryptedStore(node, root, unlocked.key),
        EncryptedStore(node, root + _OLD_STORE_SUFFIX, unlocked.key),
    )
    is_aside = await roots.has_key_files(aside.root)
    copier = _Copier(progress)
    if not (is_aside and await roots.has_key_files(root)):
        await _sync_all_nodes(node, root, is_aside=is_aside)
        new = await _create_new_store(node, root, passphrase)
        if not is_aside:
            await copier.mirror(old, new)
            await old.require_key()
            await _sync_all_nodes(node, root, is_aside=False)
            await node.move(vault.store_path(root), vault.store_path(aside.root))
            await _sync_all_nodes(node, root, is_aside=True)
        copied = await copier.mirror(aside, new)
        histories = await aside.server.deletion_records.collect_histories(copied)
        await new.store.server.deletion_records.write_inherited(histories)
        await node.put(
            f"{vault.store_path(aside.root)}/{_SUCCESSOR_FILE}", new.store.key.id.encode()
        )
        await _swap_stores(old, aside, new, copier)
    await _require_successor(aside, root)
    key, own = await vault.unlock(node, root, passphrase)
    await copier.move_late_writes(old, aside, AsyncPrivateFolder(node, root, key))
    await vault.add_slot(node, root, key, passphrase, unlocked.label, [own])
    report(
        RenewalResult(
            copier.file_count,
            copier.size,
            await _create_passphrases(aside, root, key, unlocked.label),
        )
    )
    await node.delete(vault.store_path(aside.root), recursive=True)


async def _sync_all_nodes(node: BaseClient, root: str, *, is_aside: bool) -> None:
    """Wait until all nodes have this node's changes, and then pull theirs."""
    store = vault.store_path(root + _OLD_STORE_SUFFIX if is_aside else root)
    for _ in range(_MAX_ACKNOWLEDGEMENT_WAITS):
        try:
            await node.mkdir(store, consistency="strong")  # it exists, so this only waits
        except UnconfirmedError:
            continue
        except QuorumError:
            break
        pulled = await node.call("POST", "/sync/trigger", deadline_s=LONG_TIMEOUT_S)
        if not pulled["peers_failed"]:
            return
        break
    state = f"{root} is safe, but unavailable until then" if is_aside else "its key is unchanged"
    raise UnavailableError(
        f"a node is offline or behind, and its changes to {root} would be left out. Check "
        "`aeorsync cluster status`, and run this command again once all nodes are in sync, on a "
        f"node that is connected to all others; {state}"
    )


async def _require_successor(aside: EncryptedStore, root: str) -> None:
    """Raise `ConflictError` unless the folder at ``root`` is the old store's successor."""
    with suppress(NotFoundError):
        successor = await aside.node.read(f"{vault.store_path(aside.root)}/{_SUCCESSOR_FILE}")
        if successor == (await vault.read_kdf(aside.node, root)).key.encode():
            return
    raise ConflictError(
        f"{aside.root} is left over from an interrupted renewal, and {root} is not its copy. "
        "Nothing was changed. The previous passphrase unlocks it. Rename it: aeorsync mv "
        f"{command_lines.join([aside.root, root + '.before'])}"
    )


async def _create_new_store(node: BaseClient, root: str, passphrase: str) -> AsyncPrivateFolder:
    """Create an empty private folder next to ``root``, with a name unique to this renewal."""
    parent, _, name = root.rpartition("/")
    leftover_glob = paths.path_to_literal_glob(name + _NEW_STORE_INFIX) + "?" * 8
    for glob in (leftover_glob, leftover_glob + layout.SUFFIX):
        async for one in node.list(parent or "/", glob=glob):
            await node.delete(one.path, recursive=True)
    sibling = f"{root}{_NEW_STORE_INFIX}{randomness.token_hex(4)}"
    key, _ = await vault.create_folder(node, sibling, passphrase)
    await node.delete(sibling)  # its marker file
    return AsyncPrivateFolder(node, sibling, key)


async def _swap_stores(
    old: EncryptedStore, aside: EncryptedStore, new: AsyncPrivateFolder, copier: _Copier
) -> None:
    """Move the new store into place, after copying any late writes from that location."""
    node, store = old.node, vault.store_path(old.root)
    for _ in range(_MAX_ATTEMPTS):
        with suppress(ConflictError):
            await node.move(vault.store_path(new.root), store)
            return
        if await PrivateRootFinder(node).has_key_files(old.root):
            break
        await copier.move_late_writes(old, aside, new)
        existing = await vault.list_changes(node, [f"{paths.path_to_literal_glob(store)}/**"])
        # Delete the deletion records. Their files are kept, so nothing is lost. Files written just
        # now are handled in the next attempt.
        records = [
            one for one in existing.files_added if old.server.decrypt_path(one.path) is None
        ]
        folders = deepest_first({store, *(one.path for one in existing.directories_added)})
        deletion = [CommitDelete(path=one.path, base=one.etag) for one in records]
        deletion += [CommitDelete(path=one, folder=True) for one in folders]
        with suppress(ConflictError, BadRequestError):
            await node.commit(CommitRequest(deletes=deletion))
    raise ConflictError(
        f"{store} already exists. The folder is safe in {vault.store_path(aside.root)}; move "
        "the existing entry elsewhere, then renew the folder again"
    )


async def _create_passphrases(
    aside: EncryptedStore, root: str, key: FolderKey, own: str
) -> dict[str, str]:
    """Create a key slot for recovery and for each of the old folder's labels except ours."""
    node = aside.node
    _, before = await vault.read_keys(node, aside.root)
    _, now = await vault.read_keys(node, root)
    labels = {vault.RECOVERY_LABEL, *(one.label(aside.key) for one in before)} - {own, ""}
    made = {label: vault.generate_passphrase() for label in sorted(labels)}
    for label, passphrase in made.items():
        earlier = [one for one in now if one.label(key) == label]
        await vault.add_slot(node, root, key, passphrase, label, earlier)
    return made


class _Copier:
    """Copies versions from one private folder to another, using relative paths."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._bytes_sent = 0
        self._copied: dict[str, tuple[object, ...]] = {}
        self._sizes: dict[str, int] = {}

    @property
    def file_count(self) -> int:
        """The number of copied files and symlinks."""
        return len(self._sizes)

    @property
    def size(self) -> int:
        """The total size of the copied files in bytes."""
        return sum(self._sizes.values())

    async def mirror(
        self, source: EncryptedStore, target: AsyncPrivateFolder
    ) -> dict[str, History]:
        """Make the target match the source, without sending already copied files again.

        Returns the history of each of the source's files, by absolute path.
        """
        await source.require_key()
        await source.server.deletion_records.refresh()
        now = {
            path: source.mark_if_replayed(one) for path, one in (await list_all(source)).items()
        }
        states = {path: _change_signature(one) for path, one in now.items()}
        stale = [path for path, was in self._copied.items() if states.get(path) != was]
        if stale:
            existing = await list_all(target.store)
            await target.apply([delete_change(existing[path])] for path in deepest_first(stale))
        for path in stale:
            del self._copied[path]
            self._sizes.pop(path, None)
        await self._copy(source, target, without_keys(now, self._copied))
        self._copied = states
        return {
            one.path: merge_histories(MarkedId.parse(x.version).history for x in versions)
            for one in now.values()
            if (versions := _live_versions(one))
        }

    async def move_late_writes(
        self, source: EncryptedStore, aside: EncryptedStore, target: AsyncPrivateFolder
    ) -> None:
        """Move the files that were written with the old key after the old store was moved."""
        late = await list_all(source)
        await aside.server.deletion_records.refresh()
        new = {
            path: one
            for path, one in late.items()
            if not aside.is_replayed(aside.root + path, one)
        }
        await self._copy(source, target, new)
        for path in deepest_first(late):
            one = late[path]
            deletion = replace(delete_change(one), path=source.server.encrypt_path(one.path))
            deletion = replace(deletion, base=deletion.base and strip_mark(deletion.base))
            with suppress(ConflictError, BadRequestError):  # the folder is no longer empty
                await source.node.commit(CommitRequest(deletes=[deletion]))

    async def _copy(
        self, source: EncryptedStore, target: AsyncPrivateFolder, entries: dict[str, ListedEntry]
    ) -> None:
        versions = {path: _live_versions(entries[path]) for path in deepest_first(entries)[::-1]}
        folders = [
            [CommitFolder(path=target.root + path, mode=one.mode)]
            for path, one in entries.items()
            if isinstance(one, FolderAdded)
        ]
        await target.apply(folders)
        # A version written with an empty base creates a conflict, and the last one written wins.
        for rank in reversed(range(max(map(len, versions.values()), default=0))):
            chosen = [(path, all_[rank]) for path, all_ in versions.items() if rank < len(all_)]
            made = await map_concurrently(
                lambda one: self._copy_version(source, target, *one), chosen
            )
            await target.apply(([one] for one in made), "keep")
        self._sizes |= {path: all_[0].size for path, all_ in versions.items() if all_}

    async def _copy_version(
        self, source: EncryptedStore, target: AsyncPrivateFolder, path: str, one: Loser
    ) -> Change:
        old = source.root + path
        change = rewrite_change(require_authentic(old, one), target.root + path, base="")
        if isinstance(change, CommitLink):
            return change
        entry = Entry(path=old, size=one.size, content_hash=one.content_hash)
        download = PrivateDownload(entry, source.key, source.pieces_from_feed(old, one), 0, None)
        try:
            piece_ids = await encrypt_and_upload(
                download.read, target.store, self._report_progress
            )
        finally:
            await download.close()
        return replace(change, chunk_ids=b"".join(piece_ids))

    def _report_progress(self, size: int) -> None:
        self._bytes_sent += size
        self._progress(self._bytes_sent, None)


async def encrypt_and_upload(
    read: Callable[[int], Awaitable[bytes]], target: EncryptedStore, count: Callable[[int], None]
) -> list[bytes]:
    """Encrypt and upload the data that ``read`` returns, and return the IDs of the pieces.

    ``count`` is called with the number of bytes of each read. The target remembers the offsets of
    the pieces for the commit.
    """
    chunker, piece_ids, sizes = Chunker(target.key), list[bytes](), list[int]()

    def encrypt_chunks(data: bytes) -> list[Chunk]:
        parts = list(chunker.feed(data)) if data else [chunker.finish()]
        sizes.extend(len(part) for part in parts if part)
        return [vault.as_chunk(target.key.to_chunk(part)) for part in parts if part]

    while True:
        data = await read(_READ_SIZE)
        chunks = await blocking.run(encrypt_chunks, data)
        await target.server.send_chunks(chunks)
        piece_ids += (chunk.id for chunk in chunks)
        count(len(data))
        if not data:
            target.server.known_offsets.remember(
                pieces_hash(piece_ids), PieceOffsets.from_sizes(sizes)
            )
            return piece_ids


def _change_signature(one: ListedEntry) -> tuple[object, ...]:
    """Return a value for detecting changes to an entry. Version IDs would change on a move."""
    return tuple((x.kind, x.chunk_ids, x.target, x.mtime_ns, x.mode) for x in _live_versions(one))


def _live_versions(one: ListedEntry) -> list[Loser]:
    """Return the versions of a file or symlink except deletions, with the winner first."""
    others = [loser for loser in one.losers if not loser.deleted]
    is_folder = isinstance(one, FolderAdded)
    if any((loser.kind == "directory") != is_folder for loser in others):
        raise ConflictError(
            f"{one.path} is both a file and a folder; resolve that conflict, then renew again"
        )
    return [] if isinstance(one, FolderAdded) else [winning_version(one), *others]


async def list_all(store: EncryptedStore) -> dict[str, ListedEntry]:
    """Return all entries of a folder, keyed by relative paths like ``/a/b``."""
    found = await store.server.list_subtree(store.root)
    return {path[len(store.root) :]: one for path, one in found.items() if path != store.root}
