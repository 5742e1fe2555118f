"""Writes, deletes, moves and copies in a private folder, using `PrivateServer.commit`.

An authenticated header includes its file's path. A move or copy therefore writes a new header for
each file, but transfers no content. Large operations take several commits. Each file is moved
within one commit, so after an interruption it is at either its old or its new path.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from aeorsync.client.call import Consistency
from aeorsync.client.calls.sources import LocalFile
from aeorsync.client.calls.uploads import ChunkBatcher, ChunkUploader
from aeorsync.client.calls.writes import OnConflict, Progress, WriteOptions
from aeorsync.client.model import CopyResult, DeleteResult, Entry, WriteResult
from aeorsync.client.private.entries import ListedEntry
from aeorsync.client.private.reads import PrivateReadCalls, require_etag_match
from aeorsync.client.private.rewrites import rewrite_change, winning_version
from aeorsync.client.private.store import require_authentic
from aeorsync.client.private.vault import as_chunk
from aeorsync.core import paths
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.paths import TreePath
from aeorsync.core.private.seals import strip_mark
from aeorsync.core.versions import MAX_TARGET, clamp_optional_mtime
from aeorsync.errors import AeorError, BadRequestError, ConflictError, NotFoundError
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFile,
    CommitFileWithSizes,
    CommitFolder,
    CommitLink,
    CommitReply,
    CommitRequest,
)
from aeorsync.wire.file_limit import check_file_size
from aeorsync.wire.framing import Chunk
from aeorsync.wire.headers import format_mode
from aeorsync.wire.sync import FolderAdded

type Change = CommitDelete | CommitFolder | CommitFile | CommitLink
type AtomicStep = Sequence[Change]
"""Changes that are made in the same commit."""

MAX_CHANGES: Final = 4000
"""Maximum changes per commit. A node accepts 10,000, and deleting a long name takes two."""
_MAX_PIECES: Final = 200_000


class PrivateWriteCalls(PrivateReadCalls):
    """Calls that modify files and paths in a private folder."""

    def _require_writable(self, path: str, fork: str | None = None) -> TreePath:
        """Normalize and validate a path that is about to be modified."""
        if fork is not None:
            raise BadRequestError(f"{self.root} is private: it cannot be changed in a fork")
        full_path = self._require_inside(path)
        if full_path == self.root:
            raise ConflictError(
                f"{full_path} is the private folder itself; specify a path inside it"
            )
        return full_path

    async def _stat_or_none(self, path: str) -> Entry | None:
        """Return the entry at a path, even if it is forged, or None."""
        with suppress(NotFoundError):
            return (await self.store.look_up(path)).entry
        return None

    async def _base_etag(self, path: str, base: str | None) -> str:
        """Return the base ETag of a write. Its annotation holds the history for the new header."""
        if base is None:
            existing = await self._stat_or_none(path)
            if existing is not None and existing.is_folder:
                raise ConflictError(f"{path} is a folder; nothing was changed")
            return "" if existing is None else existing.etag or ""
        if base and strip_mark(base) == base:
            raise BadRequestError(f"base is not an ETag from the private folder {self.root}")
        return base

    async def apply(
        self,
        steps: Iterable[AtomicStep],
        on_conflict: OnConflict = "refuse",
        consistency: Consistency | None = None,
        chunks: Sequence[Chunk] = (),
    ) -> list[CommitReply]:
        """Apply changes in as few commits as possible. Each commit applies deletions first."""
        replies = []
        for batch in _group_into_commits(steps):
            request = CommitRequest(
                deletes=[one for one in batch if isinstance(one, CommitDelete)],
                folders=[one for one in batch if isinstance(one, CommitFolder)],
                files=[one for one in batch if isinstance(one, CommitFile)],
                links=[one for one in batch if isinstance(one, CommitLink)],
                on_conflict=on_conflict,
            )
            replies.append(await self._server.commit(request, chunks, consistency=consistency))
        return replies

    # The three upload methods of `put`

    async def _put_small(
        self, path: str, body: bytes, options: WriteOptions, *, is_merge: bool = False
    ) -> WriteResult:
        full_path, batcher = (
            self._upload_target(path, options),
            ChunkBatcher(lambda _: b"", body, self.store.key),
        )
        chunks = await blocking.run(lambda: list(map(as_chunk, batcher.batch().values())))
        return await self._commit_upload(full_path, batcher, options, chunks, is_merge=is_merge)

    async def _put_streaming(
        self, path: str, local: LocalFile, head: bytes, options: WriteOptions
    ) -> WriteResult:
        return await self._put_chunks(path, local, head, options, None)

    async def _put_chunks(
        self,
        path: str,
        local: LocalFile,
        head: bytes,
        options: WriteOptions,
        progress: Progress | None,
    ) -> WriteResult:
        try:
            return await self._upload_and_commit(path, local, head, options, progress)
        except BadRequestError as error:
            if "missing" not in error.details or not await blocking.run(local.rewind):
                raise
        # A purge also removes the chunks of uploads that are not committed yet.
        return await self._upload_and_commit(path, local, b"", options, None)

    async def _upload_and_commit(
        self,
        path: str,
        local: LocalFile,
        head: bytes,
        options: WriteOptions,
        progress: Progress | None,
    ) -> WriteResult:
        full_path, batcher = (
            self._upload_target(path, options),
            ChunkBatcher(local.read, head, self.store.key),
        )
        await ChunkUploader(self._server, local.size, progress).send(batcher)
        await blocking.run(local.require_unchanged)
        check_file_size(path, batcher.size)  # a stream's size is known only now
        return await self._commit_upload(full_path, batcher, options)

    def _upload_target(self, path: str, options: WriteOptions) -> TreePath:
        if options.content_type is not None:
            raise BadRequestError(f"{self.root} is private: it does not store media types")
        full_path = self._require_writable(path, options.fork)
        self._server.encrypt_path(full_path)  # raises if the path is too long
        return full_path

    async def _commit_upload(
        self,
        path: str,
        batcher: ChunkBatcher,
        options: WriteOptions,
        chunks: Sequence[Chunk] = (),
        *,
        is_merge: bool = False,
    ) -> WriteResult:
        file = CommitFileWithSizes(
            path=path,
            chunk_ids=batcher.joined_ids,
            content_hash=batcher.content_hash,
            size=batcher.size,
            part_sizes=batcher.part_sizes,
            base=await self._base_etag(path, options.base),
            mtime_ns=clamp_optional_mtime(options.mtime_ns),
            executable=options.executable,
            mode=format_mode(is_executable=False, closed=options.closed),
            merged=is_merge,
        )
        [reply] = await self.apply([[file]], options.on_conflict, options.consistency, chunks)
        [done] = reply.files
        return WriteResult(
            path=path,
            size=batcher.size,
            etag=done.etag or "",
            content_hash=batcher.content_hash,
            conflict=done.conflict,
        )

    # Paths

    async def mkdir(
        self, path: str, *, fork: str | None = None, consistency: Consistency | None = None
    ) -> bool:
        """Create a folder and its parents, and return whether the folder is new."""
        if fork is None and self._require_inside(path) == self.root:
            return False
        full_path = self._require_writable(path, fork)
        existing = await self._stat_or_none(full_path)
        if existing is not None and not existing.is_folder:
            raise ConflictError(f"{full_path} is a {existing.kind}; nothing was changed")
        await self.apply([[CommitFolder(path=full_path)]], consistency=consistency)
        return existing is None

    async def link(
        self,
        path: str,
        target: str,
        *,
        base: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> WriteResult:
        """Create or retarget a symbolic link. It is followed only within the private folder."""
        full_path = self._require_writable(path, fork)
        if not target.isprintable() or not 0 < len(target.encode()) <= MAX_TARGET:
            raise BadRequestError(
                f"a symlink target must be printable text of 1 to {MAX_TARGET} bytes"
            )
        link = CommitLink(
            path=full_path, target=target, base=await self._base_etag(full_path, base)
        )
        [reply] = await self.apply([[link]], "keep", consistency)
        [done] = reply.links
        size = len(target.encode())
        return WriteResult(path=full_path, size=size, etag=done.etag or "", conflict=done.conflict)

    async def delete(
        self,
        path: str,
        *,
        recursive: bool = False,
        base: str | None = None,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
        confirmed: bool = False,
    ) -> DeleteResult:
        """Delete a file, link or folder, and write the record that authenticates the deletion."""
        full_path = self._require_writable(path, fork)
        entry = (await self.store.look_up(full_path)).entry
        require_etag_match(entry, if_match)
        if entry.is_folder:
            inside = await self._server.list_subtree(full_path)
            if inside.keys() - {full_path} and not recursive:
                raise BadRequestError(
                    f"{full_path} is not empty; to delete its contents too, use recursive"
                )
            deletes = [
                delete_change(inside[one], confirmed=confirmed) for one in deepest_first(inside)
            ]
        else:
            seen = entry.etag if base is None else await self._base_etag(full_path, base)
            deletes = [CommitDelete(path=full_path, base=seen, confirmed=confirmed)]
        steps = ([one] for one in deletes)
        replies = await self.apply(steps, "refuse" if if_match else "keep", consistency)
        return DeleteResult(
            conflict=any(done.conflict for reply in replies for done in reply.deletes)
        )

    async def move(
        self,
        path: str,
        to: str,
        *,
        replace: bool = False,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> int:
        """Move a file, a link or a folder within the private folder. The result is always 0."""
        full_path, destination = self._require_writable(path, fork), self._require_writable(to)
        if if_match is not None:
            require_etag_match((await self.store.look_up(full_path)).entry, if_match)
        entries = await self._list_sources(full_path, destination)
        for one in entries.values():
            if one.losers:
                raise ConflictError(
                    f"{one.path} is in conflict; resolve the conflict, then move it"
                )
        copy_steps = await self._plan_copies(
            entries,
            full_path,
            destination,
            await self._check_destination(destination, replace=replace),
        )
        folders = [one for one in deepest_first(entries) if isinstance(entries[one], FolderAdded)]
        steps: list[AtomicStep] = [
            step if isinstance(entries[old], FolderAdded) else [*step, delete_change(entries[old])]
            for old, step in copy_steps.items()
        ]
        steps += ([delete_change(entries[one])] for one in folders)
        await self.apply(steps, consistency=consistency)
        return 0

    async def copy(
        self,
        paths: Sequence[str],
        folder: str,
        *,
        exact: bool = False,
        replace: bool = False,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> CopyResult:
        """Copy files, links and folders within the private folder."""
        sources = [
            self._require_writable(one, fork)
            for one in ([paths] if isinstance(paths, str) else paths)
        ]
        if exact and len(sources) != 1:
            raise BadRequestError("exact requires a single source path; nothing was copied")
        into = self._require_writable(folder) if exact else self._require_inside(folder)
        done = CopyResult([], [])
        for full_path in sources:
            destination = into if exact else f"{into}/{full_path.rpartition('/')[2]}"
            try:
                entries = await self._list_sources(full_path, destination)
                existing = await (
                    self._check_destination(destination, replace=replace)
                    if exact
                    else self._subtree_or_empty(destination)
                )
                copy_steps = await self._plan_copies(entries, full_path, destination, existing)
                await self.apply(copy_steps.values(), consistency=consistency)
            except AeorError as error:
                if exact or error.retry or not _is_path_error(error):
                    raise
                done.errors.append(f"{full_path}: {error.message}")
            else:
                done.copied.extend(destination + old[len(full_path) :] for old in copy_steps)
        return done

    async def _subtree_or_empty(self, path: str) -> dict[str, ListedEntry]:
        return (
            {} if await self._stat_or_none(path) is None else await self._server.list_subtree(path)
        )

    async def _list_sources(self, path: TreePath, destination: str) -> dict[str, ListedEntry]:
        if paths.is_inside(TreePath(destination), path):
            raise BadRequestError(f"{path} cannot be moved or copied onto or into itself")
        await self._server.deletion_records.refresh()
        entries = await self._subtree_or_empty(path)
        if not entries:
            raise NotFoundError(f"not found: {path}")
        return {inner: self.store.mark_if_replayed(one) for inner, one in entries.items()}

    async def _check_destination(
        self, destination: str, *, replace: bool
    ) -> dict[str, ListedEntry]:
        """Return the entries that writing to a destination would replace."""
        existing = await self._stat_or_none(destination)
        if existing is not None and (existing.is_folder or not replace):
            raise ConflictError(f"{destination} already exists; nothing was changed")
        return {} if existing is None else await self._server.list_subtree(destination)

    async def _plan_copies(
        self,
        entries: dict[str, ListedEntry],
        path: str,
        destination: str,
        existing: dict[str, ListedEntry],
    ) -> dict[str, AtomicStep]:
        """Return the changes that write each entry at its new path, keyed by its old path."""
        steps: dict[str, AtomicStep] = {}
        for old in reversed(deepest_first(entries)):
            one, new = entries[old], destination + old[len(path) :]
            self._server.encrypt_path(paths.parse(new))  # raises early if the path is too long
            replaced = existing.get(new)
            if isinstance(one, FolderAdded):
                deletes = (
                    []
                    if replaced is None or isinstance(replaced, FolderAdded)
                    else [delete_change(replaced)]
                )
                steps[old] = [*deletes, CommitFolder(path=new, mode=one.mode)]
            elif isinstance(replaced, FolderAdded):
                raise ConflictError(f"{new} is a folder; nothing was changed")
            else:
                version = require_authentic(old, winning_version(one))
                steps[old] = [
                    rewrite_change(version, new, "" if replaced is None else replaced.etag or "")
                ]
        return steps


def delete_change(one: ListedEntry, *, confirmed: bool = False) -> CommitDelete:
    """Return the change that deletes a listed entry. A folder must be empty by then."""
    if isinstance(one, FolderAdded):
        return CommitDelete(path=one.path, folder=True)
    return CommitDelete(path=one.path, base=one.etag, confirmed=confirmed)


def deepest_first(unsorted: Iterable[str]) -> list[str]:
    """Sort paths so that each folder comes after its contents."""
    return sorted(unsorted, key=lambda path: path.split("/"), reverse=True)


def _is_path_error(error: AeorError) -> bool:
    return isinstance(error, NotFoundError | ConflictError | BadRequestError)


def _group_into_commits(steps: Iterable[AtomicStep]) -> Iterator[list[Change]]:
    batch: list[Change] = []
    pieces = 0
    for step in steps:
        more = sum(len(one.chunk_ids) for one in step if isinstance(one, CommitFile)) // HASH_SIZE
        if batch and (len(batch) + len(step) > MAX_CHANGES or pieces + more > _MAX_PIECES):
            yield batch
            batch, pieces = [], 0
        batch += step
        pieces += more
    if batch:
        yield batch
