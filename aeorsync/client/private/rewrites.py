"""Builds the commits that write an existing version of a private file again."""

from collections.abc import Iterable

from msgspec.structs import replace

from aeorsync.core.private.seals import MarkedId, strip_mark
from aeorsync.errors import BadRequestError, ForgedError, NotFoundError
from aeorsync.wire.blobs import CommitFile, CommitLink, CommitRequest
from aeorsync.wire.sync import FileAdded, LinkAdded, Loser


def winning_version(entry: FileAdded | LinkAdded) -> Loser:
    """Return the winning version in the same form as the losing versions."""
    visible = Loser(
        version=entry.version or "",
        etag=entry.base or entry.etag or "",
        kind="symlink" if isinstance(entry, LinkAdded) else "file",
        mtime_ns=entry.mtime_ns or 0,
    )
    if isinstance(entry, LinkAdded):
        return replace(visible, target=entry.target)
    return replace(
        visible,
        size=entry.size,
        content_hash=entry.content_hash,
        chunk_ids=entry.chunk_ids,
        executable=entry.executable,
        mode=entry.mode,
    )


def rewrite_change(version: Loser, path: str, base: str | None) -> CommitFile | CommitLink:
    """Return the change that writes a file or symlink at a path, reusing its pieces."""
    if version.kind == "symlink":
        return CommitLink(path=path, target=version.target, base=base, mtime_ns=version.mtime_ns)
    return CommitFile(
        path=path,
        chunk_ids=version.chunk_ids,
        content_hash=version.content_hash,
        size=version.size,
        base=base,
        mtime_ns=version.mtime_ns,
        executable=version.executable,
        mode=version.mode,
    )


def pick_version(path: str, versions: Iterable[Loser], version: str) -> Loser:
    """Return the version with the given ID from the versions of a conflict."""
    for one in versions:
        if strip_mark(one.version) == strip_mark(version):
            return one
    raise NotFoundError(f"the conflict at {path} has no such version")


def rewrite_commit(path: str, version: Loser, base: str | None) -> CommitRequest:
    """Return the commit that writes an existing version again."""
    if flaw := MarkedId.parse(version.version).invalid_reason:
        raise ForgedError(f"{path} is forged: {flaw}. Nothing was changed")
    if version.kind == "directory":
        raise BadRequestError(f"{path}: to restore the folder with this name, delete the file")
    change = rewrite_change(version, path, base)
    if isinstance(change, CommitLink):
        return CommitRequest(links=[change])
    return CommitRequest(files=[change])
