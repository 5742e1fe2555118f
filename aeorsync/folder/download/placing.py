"""Changes the folder as the server says. Blocking.

An entry has to look as expected; else it is left as it is, and the next pass looks at it again.
Names are made durable before anything is recorded: else a power cut could leave a ledger that
knows a file and a disk that does not, which would look like a deletion. Files come in four steps:

    1  write the bytes under temporary names
    2  make them durable, many files at a time
    3  put each file in its place, if the entry there is as expected
    4  make the names durable

When many batches follow each other, one sync makes the bytes of a batch and the names of the batch
before durable (`pull`).
"""

import os
import stat
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, Protocol, TypeVar

import msgspec
from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, ConflictError, CorruptError, StaleError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import file_content, names
from aeorsync.folder.disk.directory import (
    ChangedError,
    Directory,
    NameTakenError,
    ReplacedError,
    Staged,
)
from aeorsync.folder.disk.root import BadNameError, LostError, SafeRoot, disk_errors
from aeorsync.folder.download.chunks import ChunkLocations, ChunkSources, DamagedError, chunk_ids
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Why
from aeorsync.folder.model.local import Agreed, Content, Fingerprint
from aeorsync.folder.model.remote import RemoteState
from aeorsync.folder.model.steps import DeleteLocal, Download, Plan
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.disk import durable
from aeorsync.wire.framing import Chunk

FEW: Final = 4
"""Up to so many files or folders are synced one by one; for more, the whole file system is."""
MAX_HELD: Final = 200
"""Folders that are held open at a time."""


def are_few(count: int) -> bool:
    """Whether so many files or folders are synced one by one.

    Always, if a sync of the whole file system would not report an error.
    """
    return count <= FEW or not durable.sync_system_tells()


class NoFolderError(ConflictError):
    """Something else is where a folder is needed, and is kept."""


class Step(Protocol):
    """A change at one path."""

    @property
    def path(self) -> str:
        """The path."""


S = TypeVar("S", bound=Step)
T = TypeVar("T")


class Done(msgspec.Struct):
    """The results of some steps.

    Attributes:
        settled: What is agreed now, by path; None for nothing.
        lacking: Files of which chunks are missing or damaged.
    """

    settled: dict[str, Agreed | None] = msgspec.field(default_factory=dict)
    lacking: list[Download] = msgspec.field(default_factory=list)


class Folders:
    """Folders held open while their entries change. For one thread at a time."""

    def __init__(self, root: SafeRoot, *, are_many: bool = False) -> None:
        """With ``are_many``, `sync` makes the whole disk durable, not only names."""
        self._root = root
        self._held: dict[str, Directory] = {}
        self._are_many = are_many

    def of(self, path: str, *, makes: bool = True) -> Directory:
        """Return the folder that holds a path; create it when the server has it only implicitly.

        It is not created without ``makes``: for an entry that is deleted or moved away.

        Raises:
            NoFolderError: Something on the way is not a folder.
            LostError: Something on the way does not exist.
            DiskError: The disk refused.
        """
        parent = path.rpartition("/")[0]
        found = self._held.get(parent)
        if found is None:
            if len(self._held) >= MAX_HELD:
                self._are_many = True
                if not durable.sync_system_tells():
                    self.sync()
                self.close()
            with disk_errors(parent):
                found = Directory(self._root.owner, self._walk(parent, makes=makes), parent)
            self._held[parent] = found
        return found

    def sync(self) -> None:
        """Make the names durable that changed in the folders; if they are many, everything."""
        if self._are_many or not are_few(len(self._held)):
            self._root.sync()
            if durable.sync_system_tells():
                return
        with disk_errors(""):
            for folder in self._held.values():
                folder.sync()

    def close(self) -> None:
        """Close all of them; `of` opens them again."""
        for folder in self._held.values():
            os.close(folder.handle)
        self._held.clear()

    def _walk(self, path: str, *, makes: bool) -> int:
        try:
            return self._root.walk(path)
        except OSError as error:
            self._require_folders(path)
            if not makes or not isinstance(error, FileNotFoundError):
                raise
            names = path.split("/")
            for depth in range(len(names)):
                with self._root.folder("/".join(names[:depth])) as folder:
                    folder.make_folder(names[depth])
                    folder.sync()
            return self._root.walk(path)

    def _require_folders(self, path: str) -> None:
        """Raise if something on the way is there, and is no folder."""
        for way in sorted(local.ways(path)):
            with self._root.folder(local.parent(way)) as folder:
                found = folder.stat(local.name(way))
            if found is None:
                return
            if not stat.S_ISDIR(found.st_mode):
                raise NoFolderError(
                    f"{local.printable(way)} is no folder here, and one on the server, with this"
                    " in it; both stay. Rename yours, and the folder comes"
                )


class Placer:
    """Changes the folder. For one thread at a time.

    Attributes:
        replaced: Paths that got another version, which a program moved or replaced at once.
    """

    def __init__(self, work: PassContext, clock: WallClock) -> None:
        self.replaced: set[str] = set()
        self._work = work
        self._clock = clock

    def in_reach(self, takes: list[Download]) -> list[Download]:
        """Leave out, and report, what lies in a folder that this disk takes for another one."""
        work, refused = self._work, set[str]()
        for path in sorted(local.folders_above(take.path for take in takes)):
            if work.ledger.agreed(path) is None and work.root.is_there(path):
                try:
                    with work.root.folder(local.parent(path)) as above, disk_errors(path):
                        above.require_exact(local.name(path), in_any_form=True)
                except NameTakenError as error:
                    refused.add(path)
                    work.trouble(path, Why.CLASH, error.message)
                except AeorError:
                    continue  # who writes there reports it
        if not refused:
            return takes
        return [take for take in takes if refused.isdisjoint(local.ways(take.path))]

    def make_folders(self, takes: Iterable[Download]) -> Done:
        """Create folders, the outer ones first, in place of files and symlinks."""
        done = Done()

        def make(folder: Directory, take: Download) -> None:
            name = local.name(take.path)
            if take.here is not None and take.here.kind is not Kind.DIRECTORY:
                self._require_content(folder, take.path, take.here, take.held)
                folder.remove(name, take.here)
            folder.make_folder(name, take.told.closed)
            done.settled[take.path] = Agreed(local.FOLDER)

        self.each(takes, make)
        return done

    def make_links(self, takes: Iterable[Download]) -> Done:
        """Create symlinks, in place of what is there."""
        done = Done()

        def make(folder: Directory, take: Download) -> None:
            expected = self.make_room(folder, take)
            staged = folder.stage_link(take.told.content.decode(), take.told.mtime_ns)
            try:
                here = folder.place(staged, local.name(take.path), expected)
            finally:
                staged.close()
            done.settled[take.path] = self.agreed(here, take.told, b"")

        # The times of a symlink become durable only with a sync of the whole file system.
        self.each(takes, make, are_many=True)
        return done

    def touch(self, takes: Sequence[Download]) -> Done:
        """Set the times and the executable bit of files whose bytes are right."""
        done = Done()
        syncs = are_few(len(takes))

        def touch(folder: Directory, take: Download) -> None:
            if take.here is None or take.held is None:
                raise StaleError("it is not there any more")
            here = self._touch(folder, take, take.here, syncs=syncs)
            # Setting the time hides a write just before it, so the next scan reads the file.
            agreed = self.agreed(here, take.told, take.held.chunks)
            done.settled[take.path] = replace(agreed, is_racy=True)

        self.each(takes, touch, are_many=not syncs)
        return done

    def move(self, moves: Sequence["Move"]) -> Done:
        """Move deleted files to the paths of new ones; a file that changed stays where it is."""
        done = Done()
        syncs = are_few(len(moves))
        folders = Folders(self._work.root, are_many=not syncs)

        def move(step: Move) -> None:
            take, source = step.take, step.source
            old, new = folders.of(source.path, makes=False), folders.of(take.path)
            name = local.name(take.path)
            with disk_errors(take.path):
                held = Content(take.told.content, source.here.size, b"")
                self._require_content(old, source.path, source.here, held)
                old.move(local.name(source.path), new, name, source.here)
                here = new.look(name)
                if here is None:
                    raise StaleError("it is not there any more")
                told = take.told
                is_touched = (here.mtime_ns, here.executable) != (told.mtime_ns, told.executable)
                is_touched |= bool(told.closed)
                if is_touched:
                    here = self._touch(new, take, here, syncs=syncs)
            done.settled[source.path] = None
            agreed = self.agreed(here, take.told, step.chunks)
            done.settled[take.path] = replace(agreed, is_racy=agreed.is_racy or is_touched)

        try:
            for step in moves:
                # If a move fails, the file is fetched, and the old one deleted.
                self.attempt(step.path, move, step)
            folders.sync()
        finally:
            folders.close()
        return done

    def remove(self, removes: Sequence[DeleteLocal]) -> Done:
        """Delete files and symlinks, then the folders that are empty by then, deepest first."""
        done = Done()
        leaves = [step for step in removes if step.here.kind is not Kind.DIRECTORY]
        inner = [step for step in removes if step.here.kind is Kind.DIRECTORY]
        inner.sort(key=lambda step: step.path.split("/"), reverse=True)

        def remove(folder: Directory, step: DeleteLocal) -> None:
            name = local.name(step.path)
            if step.here.kind is Kind.DIRECTORY:
                if not folder.remove_folder(name):
                    text = "it is gone on the server; here it stays for what is in it"
                    self._work.trouble(step.path, Why.NOT_EMPTY, text)
                    return
            elif folder.look(name) is not None:
                agreed = self._work.ledger.agreed(step.path)
                held = None if agreed is None else agreed.held
                self._require_content(folder, step.path, step.here, held)
                folder.remove(name, step.here)
            done.settled[step.path] = None

        self.each(
            [*leaves, *inner], remove, gone=lambda step: done.settled.update({step.path: None})
        )
        return done

    # For all of these

    def each(
        self,
        steps: Iterable[S],
        act: Callable[[Directory, S], None],
        *,
        gone: Callable[[S], None] | None = None,
        are_many: bool = False,
    ) -> None:
        """Run ``act`` for some paths, then make their names durable.

        Where something else is in the place of a step's folder, ``gone`` is called instead.
        Without it that is a problem, and missing folders are made. For ``are_many`` see `Folders`.
        """
        folders = Folders(self._work.root, are_many=are_many)

        def one(step: S) -> None:
            with disk_errors(step.path):
                try:
                    folder = folders.of(step.path, makes=gone is None)
                except NoFolderError:
                    if gone is None:
                        raise
                    gone(step)
                else:
                    act(folder, step)

        try:
            for step in steps:
                self.attempt(step.path, one, step)
            folders.sync()
        finally:
            folders.close()

    def attempt(self, path: str, act: Callable[[T], None], step: T) -> None:
        """Run ``act`` for one path; report an error, and let the rest go on."""
        try:
            act(step)
        except AeorError as error:
            self.failed(path, error)

    def failed(self, path: str, error: AeorError) -> None:
        """Report why a path stays as it is; if it has changed, have it looked at again."""
        if isinstance(error, StaleError):
            self._work.rest.again.add(path)
            if isinstance(error, ReplacedError):
                self.replaced.add(path)
        elif isinstance(error, CorruptError):
            self._work.trouble(path, Why.MISSING_CONTENT, error.message)
        elif isinstance(error, NameTakenError | NoFolderError):
            self._work.trouble(path, Why.CLASH, error.message)
        elif isinstance(error, BadNameError):
            self._work.trouble(path, Why.NAME, error.message)
        else:
            self._work.trouble(path, Why.DISK, error.message)

    def make_room(self, folder: Directory, take: Download) -> Fingerprint | None:
        """Return what is expected at a path that is about to be written.

        A folder there is removed first.
        """
        if take.here is None:
            return None
        if take.here.kind is not Kind.DIRECTORY:
            self._require_content(folder, take.path, take.here, take.held)
            return take.here
        if not folder.remove_folder(local.name(take.path)):
            text = "it is no folder any more on the server; here it stays one for what is in it"
            self._work.trouble(take.path, Why.NOT_EMPTY, text)
            raise StaleError(text)
        return None

    def _touch(
        self, folder: Directory, take: Download, here: Fingerprint, *, syncs: bool
    ) -> Fingerprint:
        told = take.told
        return folder.touch(
            local.name(take.path),
            here,
            told.mtime_ns,
            executable=told.executable,
            closed=told.closed if self._work.root.has_modes else 0,
            syncs=syncs,
        )

    def _require_content(
        self, folder: Directory, path: str, here: Fingerprint, held: Content | None
    ) -> None:
        """Read a file before it goes, where its dates do not tell whether it has changed.

        Raises:
            ChangedError: It has another content than ``held``; the next pass reads it, too.
        """
        if here.kind is not Kind.FILE or held is None or self._work.root.has_sure_dates:
            return
        if file_content.hash_of(folder, local.name(path)) != held.hash:
            self._work.ledger.doubt([path])
            raise ChangedError(f"{local.printable(path)} was edited meanwhile; it is kept")

    def agreed(self, here: Fingerprint, wanted: RemoteState, chunks: bytes) -> Agreed:
        """Return the agreed state of an entry that was just put in its place."""
        base, version = wanted.base, wanted.version
        # A program that writes to the file changes its mtime. So the file is racy only when the
        # mtime is too recent; the ctime, which the placing itself changed, does not count.
        is_racy = here.is_racy_when_placed(self._clock.now_ns())
        return Agreed(here, wanted.mtime_ns, wanted.content, chunks, base, version, is_racy)


class Move(msgspec.Struct, frozen=True):
    """A file that is deleted at one path and appears at another, with its packed chunk list."""

    source: DeleteLocal
    take: Download
    chunks: bytes

    @property
    def path(self) -> str:
        """The new path."""
        return self.take.path


class LackingError(StaleError):
    """A chunk that should be at hand is missing."""


class Ready(msgspec.Struct):
    """A complete file under a temporary name."""

    take: Download
    file: Staged
    chunks: bytes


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

    def stage(self, chunks: Sequence[Chunk], on_disk: ChunkLocations) -> None:
        """Write all files whose chunks are at hand, under temporary names."""
        with ChunkSources(self._root, chunks, on_disk) as sources:
            stage = partial(self._stage, sources)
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

    def _stage(self, sources: ChunkSources, take: Download) -> None:
        try:
            data, packed = assemble(take, sources)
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


def assemble(take: Download, sources: ChunkSources) -> tuple[bytes, bytes]:
    """Return the bytes of a file, checked, and its packed chunk list.

    Raises:
        LackingError: A chunk is missing.
        CorruptError: The whole is not what the server says.
    """
    parts, sizes = [], []
    size = 0
    for wanted in chunk_ids(take.told.chunks):
        plain = sources.get(wanted)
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


def respell_folders(work: PassContext, plan: Plan) -> bool:
    """Rename folders of which only the spelling changes; return whether any were.

    That is for disks that take ``Docs`` and ``docs`` for one name. The server reports such a
    change as a new folder and the deletion of the old one. Both lead to the same folder here, so
    it is renamed, and with it what was agreed about all that is in it. Then the next pass looks at
    everything: what the server has under neither name goes as ever. After a crash in between, the
    next scan finds the folder under its new name, with equal contents.
    """
    gone = {
        step.path.casefold(): step.path for step in plan.remove if step.here.kind is Kind.DIRECTORY
    }
    done = False
    for take in plan.take if gone else ():
        old, new = gone.get(take.path.casefold()), take.path
        is_new = take.told.kind == Kind.DIRECTORY and take.here is None
        if old is None or not is_new or local.parent(old) != local.parent(new):
            continue
        try:
            with work.root.folder(local.parent(new)) as folder, disk_errors(new):
                if names.respell(folder.handle, local.name(old), local.name(new)):
                    folder.sync()
                    _move_records(work.ledger, old, new)
                    done = True
        except LostError:
            continue
    return done


def _move_records(ledger: Ledger, old: str, new: str) -> None:
    """Call everything in a folder by its new name."""

    def named(path: str) -> str:
        return new + path[len(old) :] if local.is_inside(path, old) else path

    with ledger.transaction():
        copies = ledger.copies()  # before they are forgotten with the folder
        # Versions belong to a path; the next pass learns those of the new one.
        known = [
            (named(path), replace(agreed, base="", version=""))
            for path, agreed in ledger.below(old)
        ]
        ledger.forget_below(old)
        ledger.record(known)
        # The server has it under neither name, unless it says so.
        untold = [path for path, _ in known if ledger.change_of(path) is None]
        ledger.postpone(dict.fromkeys(untold, b""))
        for path, copy in copies.items():
            if local.is_inside(path, old):
                ledger.add_copy(named(path), replace(copy, path=named(copy.path)))
