"""The changes of one commit, and the request that sends them to the server."""

from collections.abc import Iterator, Mapping
from functools import cache
from typing import TYPE_CHECKING

import msgspec

from aeorsync.core.modes import DEFAULT_MODE, EXECUTABLE_MODE
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.local import (
    CHUNK_REFERENCE,
    Content,
    chunk_ids,
    chunk_ranges,
    is_within,
    joined_chunk_ids,
)
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState
from aeorsync.device.folder.model.steps import DeleteRemote, Plan, SentChange, Upload, paths_of
from aeorsync.errors import (
    StaleError,
)
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFile,
    CommitFileWithSizes,
    CommitFolder,
    CommitLink,
    CommitRequest,
)
from aeorsync.wire.headers import format_mode

if TYPE_CHECKING:
    from aeorsync.device.folder.upload.large_files import LargeUploadTracker


class CommitBatch(msgspec.Struct):
    """The changes of one commit.

    Attributes:
        deletes: Paths to delete, deepest first.
        uploads: Paths to create or replace.
        size: Bytes of the files that the server does not have yet.
        moves: The old paths of moved files, which are deleted, by new path.
        chunks: The number of chunks in the files that were read before the batch was formed.
    """

    deletes: list[DeleteRemote] = []
    uploads: list[Upload] = []
    size: int = 0
    moves: dict[str, str] = {}
    chunks: int = 0

    @property
    def count(self) -> int:
        """How many changes the commit has."""
        return len(self.deletes) + len(self.uploads)

    def paths_with_content(self) -> set[str]:
        """Return the uploads except directories, which are created without their contents."""
        return {upload.path for upload in self.uploads if not upload.fingerprint.is_folder}

    def find_delete(self, path: str) -> DeleteRemote | None:
        """Return the deletion of a path, if it has one."""
        return next((delete for delete in self.deletes if delete.path == path), None)

    def add(self, other: CommitBatch) -> None:
        """Add the changes of another one."""
        self.deletes += other.deletes
        self.uploads += other.uploads
        self.size += other.size
        self.moves |= other.moves
        self.chunks += other.chunks

    def without(self, *paths: str) -> CommitBatch:
        """Return the batch without some paths; a file that moves to one stays where it was."""
        if not paths:
            return self
        gone = {*paths, *(self.moves[path] for path in paths if path in self.moves)}
        return CommitBatch(
            [delete for delete in self.deletes if delete.path not in gone],
            [upload for upload in self.uploads if upload.path not in gone],
            self.size,
            {path: was for path, was in self.moves.items() if was not in paths},
            self.chunks,
        )

    def with_contents(self, contents: Mapping[str, Content]) -> CommitBatch:
        """Return the batch with the contents of files that were read meanwhile."""
        uploads = [upload.with_content(contents.get(upload.path)) for upload in self.uploads]
        return CommitBatch(self.deletes, uploads, self.size, self.moves, self.chunks)


def count_chunks(upload: Upload) -> int:
    """Return how many chunks the commit of an upload lists, or 0 if its file is unread."""
    if upload.is_unread:
        return 0
    known = upload.content or upload.synced
    return 0 if known is None else len(known.chunks) // CHUNK_REFERENCE.size


def build_request(
    batch: CommitBatch,
    scope: RemoteScope,
    op: str,
    since: str | None,
    modes: Mapping[str, int] | None,
) -> CommitRequest:
    """Return the request that commits a batch, of which all files were read.

    ``since`` is the cursor; None to have the server report this commit like any other change.
    ``modes`` are the permission bits (`file_content.read_modes`).
    """
    absolute = scope.absolute
    bits = modes or {}
    files, links, folders = [], [], []
    for upload in batch.uploads:
        path, fingerprint, visible = (
            absolute(upload.path),
            upload.fingerprint,
            upload.visible_version,
        )
        match fingerprint.kind:
            case Kind.DIRECTORY:
                mode = format_mode(
                    is_executable=True,
                    closed=upload.restricted_bits(bits.get(upload.path, EXECUTABLE_MODE)),
                )
                folders.append(CommitFolder(path=path, mode=mode))
            case Kind.SYMLINK:
                links.append(
                    CommitLink(
                        path=path,
                        target=upload.target,
                        base=upload.base,
                        mtime_ns=fingerprint.mtime_ns,
                    )
                )
            case Kind.FILE:
                files.append(make_commit_file(path, upload, bits.get(upload.path)))
        # Written last, so that it stays the visible version.
        if visible is not None and visible.kind == Kind.FILE:
            files.append(resubmit_file(path, visible, visible, visible.base))
        elif visible is not None:
            links.append(
                CommitLink(
                    path=path,
                    target=visible.content.decode(),
                    base=visible.base,
                    mtime_ns=visible.mtime_ns,
                )
            )
    deletes = [_make_commit_delete(absolute(delete.path), delete) for delete in batch.deletes]
    return CommitRequest(
        deletes=deletes,
        folders=folders,
        files=files,
        links=links,
        on_conflict="refuse"
        if any(upload.fails_on_conflict for upload in batch.uploads)
        else "keep",
        op=op,
        since_root_hash=since,
    )


def make_commit_file(path: str, upload: Upload, mode: int | None) -> CommitFile:
    """Return a file's part of the request; without permission bits where the disk has none."""
    # No content means that only the times or the executable bit changed.
    content = upload.content or (upload.synced.file_content if upload.synced else None)
    if content is None:
        raise StaleError(f"{path} has not been read")
    is_short = len(content.chunks) <= CHUNK_REFERENCE.size
    file = CommitFile(
        path=path,
        chunks=[name.hex() for name in chunk_ids(content.chunks)] if is_short else [],
        chunk_ids=b"" if is_short else joined_chunk_ids(content.chunks),
        content_type=upload.media_type,
        content_hash=content.hash.hex(),
        size=content.size,
        base=upload.base,
        mtime_ns=upload.fingerprint.mtime_ns,
        executable=_executable_without_modes(upload)
        if mode is None
        else upload.fingerprint.executable,
        mode=_format_file_mode(upload.restricted_bits(DEFAULT_MODE if mode is None else mode)),
        exact_mode=upload.widens_access,
        edited_from=upload.edited_from.hex(),
    )
    if is_short:  # saves time for the many small files
        return file
    return CommitFileWithSizes.of(file, (one.size for one in chunk_ranges(content.chunks)))


def _executable_without_modes(upload: Upload) -> bool | None:
    """Return True for an executable file that was renamed. None keeps the server's bit."""
    was_executable = upload.permissions is not None and upload.permissions.remembers_executable
    return True if was_executable and upload.synced is None else None


def resubmit_file(path: str, state: RemoteState, current: RemoteState, base: str) -> CommitFile:
    """Return a new version with ``state``, made of the chunks of a ``current`` remote file."""
    return CommitFile(
        path=path,
        chunk_ids=current.chunks,
        content_hash=state.content.hex(),
        size=state.size,
        base=base,
        mtime_ns=state.mtime_ns,
        executable=state.executable,
        mode=format_mode(is_executable=False, closed=state.closed),
        exact_mode=bool(current.closed & ~state.closed),
    )


@cache
def _format_file_mode(closed: int) -> str:
    """Return the mode of a file on the server that is closed to these users."""
    return format_mode(is_executable=False, closed=closed)


def sent_changes(batch: CommitBatch) -> list[SentChange]:
    """Return the state to record for each path of a batch if its commit succeeds."""
    return [
        *(SentChange(delete.path, None) for delete in batch.deletes),
        *(
            SentChange(
                upload.path,
                upload.fingerprint,
                upload.fingerprint.mtime_ns,
                *_uploaded_content(upload),
                upload.synced is None,
                upload.permissions,
            )
            for upload in batch.uploads
        ),
    ]


def _uploaded_content(upload: Upload) -> tuple[bytes, bytes]:
    """Return the content hash and chunk list to record after an upload."""
    if upload.content is not None:
        return upload.content.hash, upload.content.chunks
    if upload.fingerprint.kind is Kind.SYMLINK:
        return upload.target.encode(), b""
    if upload.synced is not None and upload.fingerprint.is_file:
        return upload.synced.content, upload.synced.chunks
    return b"", b""


def _make_commit_delete(path: str, delete: DeleteRemote) -> CommitDelete:
    if delete.kind is Kind.DIRECTORY:
        # Folders have no version to name: the server deletes one if it is still an empty folder.
        return CommitDelete(path=path, folder=True)
    return CommitDelete(path=path, base=delete.base, confirmed=delete.is_confirmed)


def group_changes(
    plan: Plan, moves: Mapping[str, DeleteRemote], large: LargeUploadTracker
) -> Iterator[tuple[DeleteRemote | None, Upload | None, int]]:
    """Yield what belongs into the same commit, with the bytes to send.

    That is a deletion, an upload, or both for a moved file.
    """
    blocking, deletes = _ordered_deletes(plan)
    yield from ((delete, None, 0) for delete in blocking)
    gone = paths_of(blocking)
    for upload in plan.uploads:
        was = moves.get(upload.path)
        if was is not None:
            yield None if was.path in gone else was, upload, 0
            continue
        # If only times or the executable bit changed, there are no bytes to send.
        is_sent = upload.is_unread or upload.content is not None
        size = upload.fingerprint.size if upload.fingerprint.is_file and is_sent else 0
        if not (size and large.is_large(upload.path, size)):
            yield None, upload, size
        elif (there := large.collect_or_start(upload)) is not None:
            yield None, there, 0
    gone.update(paths_of(moves.values()))
    yield from ((delete, None, 0) for delete in deletes if delete.path not in gone)


def _ordered_deletes(plan: Plan) -> tuple[list[DeleteRemote], list[DeleteRemote]]:
    """Return the deletions, deepest first: those that are in the way, and all of them."""
    deletes, changed_kind = list(plan.remote_deletes), set[str]()
    for upload in plan.uploads:
        was = upload.synced
        if was and was.is_folder != upload.fingerprint.is_folder:
            deletes.append(DeleteRemote(upload.path, was, was.base))
            changed_kind.add(upload.path)
    deletes.sort(key=lambda delete: delete.path.split("/"), reverse=True)
    blocking = [
        delete for delete in deletes if changed_kind and is_within(delete.path, changed_kind)
    ]
    return blocking, deletes
