"""Converts an unencrypted folder on a node into a private folder, and purges the plaintext.

    step                                                 after an interruption
    ----                                                 ---------------------
    1  copy all files into a new store next to it        the folder is unchanged; the copy resumes
    2  move that store into place                        the same
    3  copy what changed meanwhile, and compare          the same
    4  purge the folder, unless it changed again         the private folder has every file
    5  write the marker file                             the next client to open it writes the file

Only step 1 deletes files in the store. From step 2 on, the store may hold the only copy of a file,
so a file that differs is added as a conflict. The files are read from the node, because a local
folder may lack ignored or recent files.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.client.calls.downloads import Progress
from aeorsync.client.private import vault
from aeorsync.client.private.entries import ListedEntry
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.client.private.renewal import encrypt_and_upload, list_all
from aeorsync.client.private.rewrites import rewrite_change, winning_version
from aeorsync.client.private.roots import PrivateRootFinder, find_roots_below
from aeorsync.client.private.store import map_concurrently, require_authentic
from aeorsync.client.private.writes import Change, deepest_first, delete_change
from aeorsync.core import paths
from aeorsync.core.batches import batched
from aeorsync.core.hashing import content_hash
from aeorsync.core.private import layout
from aeorsync.core.private.keys import FolderKey
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    CorruptError,
    NotFoundError,
    PassphraseError,
    PreconditionError,
)
from aeorsync.runtime import command_lines
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.blobs import CommitFolder, CommitLink
from aeorsync.wire.sync import FolderAdded, Loser

STAGING_SUFFIX: Final = ".aeorsync-converting"
_MAX_ATTEMPTS: Final = 5
_MAX_FILES_PER_COMMIT: Final = 500
"""Maximum files per commit, so that an interrupted copy keeps most of its progress."""

type Listing = dict[str, ListedEntry]
"""The entries of a folder by paths like ``/a/b``."""


class PurgeRequests(NamedTuple):
    """The two requests of a purge of the folder."""

    preview: Callable[[], Awaitable[str | None]]  # returns ``seen``, or None if empty
    run: Callable[[str], Awaitable[bool]]  # returns False if the preview is outdated


class Conversion:
    """Converts one unencrypted folder into a private folder.

    Attributes:
        file_count: The number of files and symlinks in the private folder before the purge.
    """

    def __init__(self, node: BaseClient, root: str, progress: Progress) -> None:
        self._node = node
        self._root = root
        self._staging = root + STAGING_SUFFIX
        self._progress = progress
        self._bytes_sent = 0
        self.file_count = 0

    async def check_convertible(self) -> bool:
        """Check that the folder can be converted, and return whether it needs a new passphrase."""
        if self._root == "/":
            raise BadRequestError("the root folder cannot be private; specify a folder inside it")
        roots = PrivateRootFinder(self._node)
        if outer := await roots.containing_root(self._root):
            raise BadRequestError(f"{outer} is already private; nothing was changed")
        has_store = await roots.has_key_files(self._root)
        if not (has_store or await roots.is_folder(self._root)):
            raise NotFoundError(f"{self._root} is not a folder on the node; nothing was changed")
        if not has_store and await self._node.exists(vault.store_path(self._root)):
            store = vault.store_path(self._root)
            raise ConflictError(f"{store} already exists; nothing was changed. Rename it first")
        await self._list_plaintext()
        return not (has_store or await roots.has_key_files(self._staging))

    async def unlock_or_create(self, passphrase: str) -> tuple[FolderKey, str | None]:
        """Return the key of the private folder, and its recovery passphrase if it is new."""
        roots = PrivateRootFinder(self._node)
        if await roots.has_key_files(self._root):
            return (await vault.unlock(self._node, self._root, passphrase))[0], None
        if not await roots.has_key_files(self._staging):
            return await vault.create_folder(self._node, self._staging, passphrase)
        try:
            return (await vault.unlock(self._node, self._staging, passphrase))[0], None
        except PassphraseError as error:
            raise PassphraseError(
                f"an interrupted conversion of {self._root} used a different passphrase. "
                "Enter that passphrase, or discard the partial copy: aeorsync rm -r "
                f"{command_lines.quote(self._staging)}"
            ) from error

    async def copy_to_new_store(self, key: FolderKey) -> None:
        """Run steps 1 and 2, unless an earlier run completed them."""
        if await PrivateRootFinder(self._node).has_key_files(self._root):
            return
        target = AsyncPrivateFolder(self._node, self._staging, key)
        # The second round copies what changed during the first, which may take hours.
        for _ in range(2):
            source, encrypted_entries = await self._list_plaintext(), await _list_encrypted(target)
            stale = [
                path
                for path, one in encrypted_entries.items()
                if not _has_equal_version(one, source.get(path))
            ]
            await target.apply(
                [delete_change(encrypted_entries[path])] for path in deepest_first(stale)
            )
            await self._encrypt_missing(source, target)
        if await PrivateRootFinder(self._node).is_marker(self._staging):
            await self._node.delete(self._staging)
        await self._node.move(vault.store_path(self._staging), vault.store_path(self._root))

    async def verify_and_purge(self, key: FolderKey, purge: PurgeRequests) -> None:
        """Run steps 3 to 5.

        Raises:
            ConflictError: The folder keeps changing.
            CorruptError: A file is missing from the private folder. Nothing was purged.
        """
        target = AsyncPrivateFolder(self._node, self._root, key)
        await target.store.require_key()
        for _ in range(_MAX_ATTEMPTS):
            # Preview before listing, because any write after the preview makes the purge fail.
            seen = await purge.preview()
            source = await self._list_plaintext()
            await self._encrypt_missing(source, target)
            encrypted_entries = await _list_encrypted(target)
            if missing := [
                path
                for path, one in source.items()
                if not _has_equal_version(encrypted_entries.get(path), one)
            ]:
                raise CorruptError(
                    f"{self._root}{missing[0]} is missing from the encrypted copy, so nothing "
                    "was purged. Run the same command again"
                )
            self.file_count = sum(
                not isinstance(one, FolderAdded) for one in encrypted_entries.values()
            )
            if (seen is None or await purge.run(seen)) and await self._write_marker():
                return
        raise ConflictError(
            f"{self._root} keeps changing, so it still has unencrypted files. Stop the programs"
            " that write to it, then run the same command again"
        )

    async def _write_marker(self) -> bool:
        """Write the marker file. Return False if an unencrypted entry now occupies its path."""
        with suppress(PreconditionError, ConflictError):
            await self._node.put(
                self._root,
                layout.MARKER_CONTENT,
                content_type=layout.MARKER_TYPE,
                on_conflict="refuse",
            )
        return await PrivateRootFinder(self._node).is_marker(self._root)

    async def _list_plaintext(self) -> Listing:
        """List the unencrypted folder. Raise an error if a purge would destroy uncopied data."""
        root = self._root
        if inner := [
            one for one in await find_roots_below(self._node, root) if one.startswith(root + "/")
        ]:
            raise ConflictError(
                f"{root} was not converted: it contains the private folder {inner[0]}. Move "
                "that folder out first"
            )
        await self._require_no_fork_changes()
        # List below the marker file too, because a node that was offline may have written there.
        globs = paths.path_to_literal_glob(root), f"{paths.path_to_literal_glob(root)}/**"
        found = await vault.list_changes(self._node, globs)
        entries: list[ListedEntry] = [
            *found.directories_added,
            *found.files_added,
            *found.symlinks_added,
        ]
        for one in entries:
            # A deletion that lost a conflict is only history, which the conversion does not keep.
            losers = [loser for loser in one.losers if not loser.deleted]
            if one.path == root:
                visible = [] if isinstance(one, FolderAdded) else [winning_version(one)]
                if not all(map(_is_folder_or_marker, [*visible, *losers])):
                    raise ConflictError(
                        f"{root} is an unencrypted file or a symlink; move it away, then try again"
                    )
            elif losers:
                raise ConflictError(
                    f"{root} was not converted: {one.path} has a conflict. Resolve all conflicts"
                    f" first: aeorsync conflicts list {command_lines.quote(root)}"
                )
        return {one.path[len(root) :]: one for one in entries if one.path != root}

    async def _require_no_fork_changes(self) -> None:
        """Raise `ConflictError` if a fork has added or modified files in the folder."""
        for fork in await self._node.forks():
            for one in await self._node.changes(fork=fork.id):
                if one.change_type != "deleted" and one.path.startswith(self._root + "/"):
                    promote = command_line("fork", "promote", fork.name)
                    raise ConflictError(
                        f"{self._root} was not converted: the fork {fork.name} has changed"
                        f" {one.path}, and that change would be lost. Abandon the fork first, or"
                        f" apply it: {promote}"
                    )

    async def _encrypt_missing(
        self, source: Listing, target: AsyncPrivateFolder, retries: int = _MAX_ATTEMPTS
    ) -> None:
        """Encrypt the entries that the target does not have."""
        encrypted_entries = await _list_encrypted(target)
        missing = [
            entry_path
            for entry_path in deepest_first(source)
            if not _has_equal_version(encrypted_entries.get(entry_path), source[entry_path])
        ][::-1]
        for path in missing:
            target.store.server.encrypt_path(target.root + path)  # raises if the path is too long

        async def encrypt_entry(path: str) -> Change:
            one, new = source[path], target.root + path
            if isinstance(one, FolderAdded):
                return CommitFolder(path=new, mode=one.mode)
            change = rewrite_change(winning_version(one), new, base="")
            if isinstance(change, CommitLink):
                return change
            async with self._node.open(one.path, version=one.version) as download:
                names = await encrypt_and_upload(
                    download.read, target.store, self._report_progress
                )
            return replace(change, chunk_ids=b"".join(names))

        try:
            for batch in batched(missing, _MAX_FILES_PER_COMMIT):
                changes = await map_concurrently(encrypt_entry, batch)
                await target.apply(([change] for change in changes), "keep")
        except BadRequestError as error:
            if "missing" not in error.details or not retries:
                raise
            # A purge of any path removes the chunks that await their commit.
            await self._encrypt_missing(source, target, retries - 1)

    def _report_progress(self, size: int) -> None:
        self._bytes_sent += size
        self._progress(self._bytes_sent, None)


async def _list_encrypted(folder: AsyncPrivateFolder) -> Listing:
    await folder.store.server.deletion_records.refresh()
    return await list_all(folder.store)


def _is_folder_or_marker(version: Loser) -> bool:
    return (
        version.kind == "directory"
        or version.content_hash == content_hash(layout.MARKER_CONTENT).hex()
    )


def _has_equal_version(encrypted: ListedEntry | None, plain: ListedEntry | None) -> bool:
    """Return whether an encrypted entry has an authentic version equal to a plaintext entry."""
    if encrypted is None or plain is None:
        return False
    if isinstance(encrypted, FolderAdded) or isinstance(plain, FolderAdded):
        return isinstance(encrypted, FolderAdded) and isinstance(plain, FolderAdded)
    versions = [winning_version(encrypted), *(one for one in encrypted.losers if not one.deleted)]
    wanted = _content_identity(winning_version(plain))
    return any(
        _content_identity(require_authentic(encrypted.path, one)) == wanted for one in versions
    )


def _content_identity(version: Loser) -> tuple[object, ...]:
    return version.kind, version.content_hash, version.size, version.target
