"""Shares the changes of a folder out over commits, and builds the request of each.

    1  what is in the way        of a file where a folder was, of a folder where a file was
    2  folders, files, symlinks  in the order of paths; a moved file is deleted at its old path in
                                 the same commit
    3  all other deletions       deepest first

Each commit is atomic: a moved file is never at both paths, nor at none. By the deleted path the
server knows the content of the new one, and need not read it. Changes that the user made at once
also arrive at once, as long as they fit into one commit.
"""

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Final

import msgspec

from aeorsync.core.modes import PLAIN, RUN, closed_by
from aeorsync.core.versions import Kind
from aeorsync.errors import StaleError
from aeorsync.folder.model.local import Content, ids, is_inside
from aeorsync.folder.model.remote import RemoteState, Scope
from aeorsync.folder.model.steps import DeleteRemote, Plan, Sent, Upload
from aeorsync.folder.upload.large_files import LargeUploads
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFile,
    CommitFolder,
    CommitLink,
    CommitRequest,
)
from aeorsync.wire.headers import print_mode

MAX_CHANGES: Final = 2500


class Batch(msgspec.Struct):
    """One commit.

    Attributes:
        drops: Paths to delete, deepest first.
        gives: Paths to create or replace.
        size: Bytes of the files that the server does not have yet.
        moves: The old paths of moved files, which are deleted, by the new ones.
    """

    drops: list[DeleteRemote] = msgspec.field(default_factory=list)
    gives: list[Upload] = msgspec.field(default_factory=list)
    size: int = 0
    moves: dict[str, str] = msgspec.field(default_factory=dict)

    @property
    def count(self) -> int:
        """How many changes the commit has."""
        return len(self.drops) + len(self.gives)

    def add(self, other: "Batch") -> None:
        """Add the changes of another one."""
        self.drops += other.drops
        self.gives += other.gives
        self.size += other.size
        self.moves |= other.moves

    def without(self, *paths: str) -> "Batch":
        """Return the batch without some paths; a file that moves to one stays where it was."""
        gone = {*paths, *(self.moves[path] for path in paths if path in self.moves)}
        return Batch(
            [drop for drop in self.drops if drop.path not in gone],
            [give for give in self.gives if give.path not in gone],
            self.size,
            {path: was for path, was in self.moves.items() if was not in paths},
        )

    def having(self, contents: Mapping[str, Content]) -> "Batch":
        """Return the batch with the contents of files that were read meanwhile."""
        gives = [
            give._replace(content=contents[give.path], is_unread=False)
            if give.path in contents
            else give
            for give in self.gives
        ]
        return Batch(self.drops, gives, self.size, self.moves)


def batches(plan: Plan, moves: Mapping[str, DeleteRemote], large: LargeUploads) -> Iterator[Batch]:
    """Yield the changes of a plan, commit by commit.

    ``moves`` are those of `Plan.moves`; ``large`` takes the files that are too large for a commit.
    """
    batch, room = Batch(), large.portion()
    for change in _changes(plan, moves, large):
        is_much = change.size > 0 and batch.size + change.size > room
        if (is_much and batch.count) or batch.count >= MAX_CHANGES:
            yield batch
            batch, room = Batch(), large.portion()
        batch.add(change)
    if batch.count:
        yield batch


def _changes(
    plan: Plan, moves: Mapping[str, DeleteRemote], large: LargeUploads
) -> Iterator[Batch]:
    """Yield what belongs into the same commit: a deletion, an upload, or both for a moved file."""
    blocking, other = _drops(plan)
    yield from (Batch([drop]) for drop in blocking)
    gone = {drop.path for drop in blocking}
    for give in plan.give:
        was = moves.get(give.path)
        if was is not None:
            yield Batch([] if was.path in gone else [was], [give], moves={give.path: was.path})
            continue
        # If only times or the executable bit changed, there are no bytes to send.
        is_sent = give.is_unread or give.content is not None
        size = give.here.size if give.here.kind is Kind.FILE and is_sent else 0
        if not (size and large.is_large(give.path, size)):
            yield Batch(gives=[give], size=size)
        elif (there := large.arrived(give)) is not None:
            yield Batch(gives=[there])
    gone.update(was.path for was in moves.values())
    yield from (Batch([drop]) for drop in other if drop.path not in gone)


def _drops(plan: Plan) -> tuple[list[DeleteRemote], list[DeleteRemote]]:
    """Return the deletions, deepest first: those that are in the way, and the rest."""
    drops = list(plan.drop)
    folders_that_go = []
    for give in plan.give:
        was = give.was
        if was and (was.kind is Kind.DIRECTORY) != (give.here.kind is Kind.DIRECTORY):
            drops.append(DeleteRemote(give.path, was, was.base))
            folders_that_go.append(give.path)
    drops.sort(key=lambda drop: drop.path.split("/"), reverse=True)
    if not folders_that_go:
        return [], drops
    in_the_way = [drop for drop in drops if _is_below(drop.path, folders_that_go)]
    return in_the_way, [drop for drop in drops if not _is_below(drop.path, folders_that_go)]


def _is_below(path: str, folders: list[str]) -> bool:
    return any(is_inside(path, folder) for folder in folders)


def request(
    batch: Batch, scope: Scope, op: str, since: str | None, modes: Mapping[str, int] | None
) -> CommitRequest:
    """Return the request that commits a batch, of which all files were read.

    ``since`` is the cursor; None to have the server report this commit like any other change.
    ``modes`` are the permission bits (`file_content.modes_of`).
    """
    absolute = scope.absolute
    bits = modes or {}
    files, links, folders = [], [], []
    for give in batch.gives:
        match give.here.kind:
            case Kind.DIRECTORY:
                mode = print_mode(is_executable=True, closed=closed_by(bits.get(give.path, RUN)))
                folders.append(CommitFolder(path=absolute(give.path), mode=mode))
            case Kind.SYMLINK:
                links.append(
                    CommitLink(
                        path=absolute(give.path),
                        target=give.target,
                        base=give.base,
                        mtime_ns=give.here.mtime_ns,
                    )
                )
            case Kind.FILE:
                files.append(commit_file(absolute(give.path), give, bits.get(give.path)))
        if give.shown is not None:
            # Written last, so that readers go on seeing it.
            path = absolute(give.path)
            if give.shown.kind == Kind.FILE:
                files.append(_file_again(path, give.shown))
            else:
                links.append(_link_again(path, give.shown))
    deletes = [_delete(absolute(drop.path), drop) for drop in batch.drops]
    return CommitRequest(
        deletes=deletes,
        folders=folders,
        files=files,
        links=links,
        on_conflict="refuse" if any(give.is_shy for give in batch.gives) else "keep",
        op=op,
        since_root_hash=since,
    )


def commit_file(path: str, give: Upload, mode: int | None) -> CommitFile:
    """Return a file's part of the request; without permission bits where the disk has none."""
    content = give.content
    # No content means that only the times or the executable bit changed.
    if content is not None:
        chunks, name, size = content.chunks, content.hash, content.size
    elif give.was is not None:
        chunks, name, size = give.was.chunks, give.was.content, give.was.fingerprint.size
    else:
        raise StaleError(f"{path} has not been read")
    return CommitFile(
        path=path,
        chunks=[name.hex() for name in ids(chunks)],
        content_type=give.media_type,
        content_hash=name.hex(),
        size=size,
        base=give.base,
        mtime_ns=give.here.mtime_ns,
        executable=None if mode is None else give.here.executable,
        mode=_print_closed(PLAIN if mode is None else mode),
    )


def _file_again(path: str, shown: RemoteState) -> CommitFile:
    return CommitFile(
        path=path,
        chunk_ids=shown.chunks,
        content_hash=shown.content.hex(),
        size=shown.size,
        base=shown.base,
        mtime_ns=shown.mtime_ns,
        executable=shown.executable,
        mode=print_mode(is_executable=False, closed=shown.closed),
    )


def _link_again(path: str, shown: RemoteState) -> CommitLink:
    target = shown.content.decode()
    return CommitLink(path=path, target=target, base=shown.base, mtime_ns=shown.mtime_ns)


@cache
def _print_closed(mode: int) -> str:
    """Return the mode of a file on the server, which is closed to the same users."""
    return print_mode(is_executable=False, closed=closed_by(mode))


def sent(batch: Batch) -> list[Sent]:
    """Return what is agreed about each path of a batch if its commit is done."""
    return [
        *(Sent(drop.path, None) for drop in batch.drops),
        *(
            Sent(give.path, give.here, give.here.mtime_ns, *_held(give), give.was is None)
            for give in batch.gives
        ),
    ]


def _held(give: Upload) -> tuple[bytes, bytes]:
    """Return the content that is agreed after an upload, and its chunks; see `Agreed`."""
    if give.content is not None:
        return give.content.hash, give.content.chunks
    if give.here.kind is Kind.SYMLINK:
        return give.target.encode(), b""
    if give.was is not None and give.here.kind is Kind.FILE:
        return give.was.content, give.was.chunks
    return b"", b""


def _delete(path: str, drop: DeleteRemote) -> CommitDelete:
    if drop.kind is Kind.DIRECTORY:
        # Folders have no version to name: the server deletes one if it is still an empty folder.
        return CommitDelete(path=path, folder=True)
    return CommitDelete(path=path, base=drop.base)
