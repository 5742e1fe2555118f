"""Writes files of the server into the folder. Blocking.

    1  write the bytes under temporary names
    2  make them durable, many files at a time
    3  put each file in its place, if the entry there is as expected
    4  make the names durable

When many batches follow each other, one sync makes the bytes of a batch and the names of the batch
before durable (`pull`).
"""

import os
from collections.abc import Sequence
from functools import partial

import msgspec

from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind
from aeorsync.errors import CorruptError, StaleError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.disk.root import disk_errors
from aeorsync.folder.disk.staging import Staged
from aeorsync.folder.download.chunks import ChunkSources, DamagedError, Larder, chunk_ids
from aeorsync.folder.download.placing import Done, Folders, Placer, are_few
from aeorsync.folder.model import local
from aeorsync.folder.model.steps import Download
from aeorsync.wire.framing import Chunk


class LackingError(StaleError):
    """A chunk that should be at hand is missing."""


class Ready(msgspec.Struct):
    """A complete file under a temporary name."""

    take: Download
    file: Staged
    chunks: bytes


def write(
    work: PassContext,
    placer: Placer,
    takes: Sequence[Download],
    chunks: Sequence[Chunk],
    at_home: Larder,
) -> Done:
    """Write files from chunks that are at hand, and put them in their places, durably."""
    writing = Writing(work, placer, takes)
    try:
        writing.stage(chunks, at_home)
        if not writing.are_few:
            work.root.sync()
        writing.place()
        writing.sync_names()
    finally:
        writing.close()
    return writing.done


class Writing:
    """A batch of files on its way into the folder. For one thread at a time.

    Attributes:
        are_few: Whether each file is synced by itself. Else the caller syncs them all between
            `stage` and `place`, and again before anything is recorded.
    """

    def __init__(self, work: PassContext, placer: Placer, takes: Sequence[Download]) -> None:
        """Prepare; the caller calls `close`."""
        self.takes = takes
        self.are_few = are_few(len(takes))
        self.done = Done()
        self._root = work.root
        self._placer = placer
        self._folders = Folders(work.root)
        self._ready: list[Ready] = []

    def stage(self, chunks: Sequence[Chunk], at_home: Larder) -> None:
        """Write all files whose chunks are at hand, under temporary names."""
        with ChunkSources(self._root, chunks, at_home) as pantry:
            stage = partial(self._stage, pantry)
            for take in self.takes:
                self._placer.attempt(take.path, stage, take)

    def place(self) -> None:
        """Put the files in their places."""
        for ready in self._ready:
            self._placer.attempt(ready.take.path, self._place, ready)

    def sync_names(self) -> None:
        """Make what `place` did durable."""
        self._folders.sync()

    def close(self) -> None:
        """Delete the files that were not placed, and close the folders."""
        for ready in self._ready:
            ready.file.close()
        self._ready.clear()
        self._folders.close()

    def _stage(self, pantry: ChunkSources, take: Download) -> None:
        try:
            data, packed = assemble(take, pantry)
        except (LackingError, DamagedError):
            self.done.lacking.append(take)
            return
        folder = self._folders.of(take.path)
        with disk_errors(take.path):
            file = folder.stage()
            try:
                file.write(data)
                finish(folder, take, file)
                if self.are_few:
                    file.sync()
            except BaseException:
                file.close()
                raise
            os.close(file.handle)  # it keeps its temporary name
            file.handle = -1
        self._ready.append(Ready(take, file, packed))

    def _place(self, ready: Ready) -> None:
        take = ready.take
        folder = self._folders.of(take.path)
        with disk_errors(take.path):
            expected = self._placer.make_room(folder, take)
            here = folder.place(ready.file, local.name(take.path), expected)
        self.done.settled[take.path] = self._placer.agreed(here, take.told, ready.chunks)


def assemble(take: Download, pantry: ChunkSources) -> tuple[bytes, bytes]:
    """Return the bytes of a file, checked, and its packed chunk list.

    Raises:
        LackingError: A chunk is missing.
        CorruptError: The whole is not what the server says.
    """
    parts, sizes = [], []
    size = 0
    for wanted in chunk_ids(take.told.chunks):
        plain = pantry.get(wanted)
        if plain is None:
            raise LackingError("the server does not have all of it (any more)")
        size += len(plain)
        if size > take.told.size:
            raise CorruptError("the server names more chunks than the file has bytes")
        parts.append(plain)
        sizes.append((wanted, len(plain)))
    data = b"".join(parts)
    if content_hash(data) != take.told.content:
        raise CorruptError("the server sent something else than it says it is; it was not taken")
    return data, local.pack(sizes)


def finish(folder: Directory, take: Download, file: Staged) -> None:
    """Set the times and the mode of a file before it is put in its place."""
    like = None
    if take.here is not None and take.here.kind is Kind.FILE:
        like = folder.access(local.name(take.path))
    told = take.told
    file.finish(told.mtime_ns, executable=told.executable, like=like, closed=told.closed)
