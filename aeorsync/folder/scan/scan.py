"""Finds what changed on the disk since both sides last agreed.

A scan lists every folder and calls `stat` for every entry, since nothing else tells what a program
did. It reads only files that do not look as agreed. Names come sorted, a folder before what is in
it, so two scans of the same state report the same.

    the folder's listing            then
    --------------------            ----
    has the digest in the ledger    nothing in it changed: its rows are not read (`Ledger.seen`)
    has another digest              it is compared with its rows, slice by slice

    the entry                       then
    ---------                       ----
    looks as its row                nothing, unless the row is racy: then as below
    a file, other times or inode    it is read; the same content means only that it was touched
    a file, other size; a new one   it is read, at once or (``defers``) when it is sent
    a symlink, other times          its target is read
    gone, or of another kind now    everything agreed below it is gone as well

A file that changes while it is read is left out and reported; the next scan finds it. Also left
out and reported are names that cannot travel, special files and entries that may not be read. What
is not the folder's own, such as another file system in it, is left out and collected
(`Scan.apart`). Nothing that is left out counts as deleted.

Memory is bounded by the largest single folder: its names, and the stats of one slice.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec

from aeorsync.core import own_files
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.disk.root import SafeRoot, disk_errors
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.local import Flaw, Found, Trouble
from aeorsync.folder.scan import listing
from aeorsync.folder.scan.compare import Comparison, Desk
from aeorsync.folder.scan.ignore import Ignore
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.disk import encryption

DISK: Final = "disk"
"""What a place is that has a file system of its own; see `Scan.apart`."""
_BATCH: Final = 512
_HELD: Final = 64
"""Levels of folders that are held open; deeper ones are opened again from the root."""
_OPEN: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


class _Frame(msgspec.Struct):
    """A folder on the way down."""

    folder: Directory
    rules: Ignore
    rest: Iterator[str] = msgspec.field(default_factory=lambda: iter(()))

    def close(self) -> None:
        if self.folder.handle >= 0:
            os.close(self.folder.handle)
        self.folder.handle = -1


class Scan:
    """A scan of the whole folder, or of some paths. For one thread at a time; blocking."""

    def __init__(
        self,
        root: SafeRoot,
        ledger: Ledger,
        rules: Ignore,
        clock: WallClock,
        tell: Callable[[Trouble], None],
        *,
        defers: bool = False,
    ) -> None:
        """Prepare; ``tell`` takes what has to be left out.

        With ``defers``, files that certainly changed are left unread, for the upload to read them
        (`Found.is_unread`).
        """
        self._root = root
        self._rules = rules
        has_copies = bool(ledger.copies())
        self._desk = Desk(ledger, clock, tell, has_copies=has_copies, defers=defers)
        self._seen: list[tuple[str, bytes]] = []
        self.files = 0
        """Entries looked at so far, folders aside."""
        self.temps: list[str] = []
        """Paths of the temporary files that the scan has met."""
        self.apart: dict[str, str] = {}
        """Places that are not the folder's own (`observe.places`): `DISK`, or one of `Own`."""

    def all(self) -> Iterator[Found]:
        """Yield everything that is not as agreed.

        Raises:
            RootGoneError: The folder does not exist (any more); what was yielded before is void.
            UnavailableError: The disk refused the folder itself, or the ledger.
        """
        self._root.check()
        yield from self._walk(self._top())
        self._root.check()
        self._flush()

    def some(self, paths: Iterable[str]) -> Iterator[Found]:
        """Yield what is not as agreed at and below some paths; only these are looked at.

        It raises as `all` does.
        """
        self._root.check()
        done: set[str] = set()
        for path, named in sorted(self._folders_of(paths).items()):
            if not done.isdisjoint(local.ways(path)):
                continue
            frame = self._reach(path)
            if frame is None:
                continue
            yield from self._walk(frame, named)
            done.update(local.join(path, name) for name in named)
        self._root.check()
        self._flush()

    def _folders_of(self, paths: Iterable[str]) -> dict[str, set[str]]:
        """Return the folders to compare, each with the names in it that are to be walked."""
        folders: dict[str, set[str]] = {}
        gone: dict[str, str] = {"": ""}
        for path in paths:
            # If a folder above the path is gone, compare where the topmost missing one was.
            first = self._first_gone(local.parent(path), gone) or path
            folders.setdefault(local.parent(first), set()).update({local.name(first)} - {""})
        return folders

    def _first_gone(self, folder: str, known: dict[str, str]) -> str:
        """Return the topmost missing folder on the way to a folder; empty when none is missing."""
        way: list[str] = []
        while folder not in known:
            way.append(folder)
            folder = local.parent(folder)
        for one in reversed(way):
            is_there = known[folder] or self._root.look(one) == local.FOLDER
            known[one] = known[folder] or ("" if is_there else one)
            folder = one
        return known[folder]

    def _top(self) -> _Frame:
        with self._root.folder() as top, disk_errors(""):
            rules = self._rules.enter_top(top)
            return _Frame(Directory(top.owner, os.dup(top.handle), ""), rules)

    def _reach(self, path: str) -> _Frame | None:
        """Open a folder by its path; None when it takes no part."""
        frame = self._top()
        for name in path.split("/") if path else ():
            below = None
            if not frame.rules.ignores(name, is_folder=True):
                below = self._enter(frame, name)
            frame.close()
            if below is None:
                return None
            frame = below
        return frame

    def _walk(self, top: _Frame, named: set[str] | None = None) -> Iterator[Found]:
        """Compare a folder and all below it, or only some entries and what is below these."""
        stack = [top]
        try:
            if named:
                yield from self._visit_some(top, named)
            else:
                yield from self._visit(top, len(stack))
            while stack:
                name = next(stack[-1].rest, None)
                if name is None:
                    stack.pop().close()
                elif (below := self._enter(stack[-1], name)) is not None:
                    stack.append(below)
                    yield from self._visit(below, len(stack))
        finally:
            for frame in stack:
                frame.close()

    def _enter(self, frame: _Frame, name: str) -> _Frame | None:
        """Open a folder in a folder; None, and a report, when that is not possible."""
        path = local.join(frame.folder.path, name)
        try:
            if frame.folder.handle < 0:
                handle = self._root.walk(path)
            else:
                handle = os.open(name, _OPEN, dir_fd=frame.folder.handle)
        except OSError as error:
            self._desk.refuse(path, error)
            return None
        folder = Directory(frame.folder.owner, handle, path)
        below = self._begin(frame, folder, name)
        if below is None:
            os.close(handle)
        return below

    def _begin(self, frame: _Frame, folder: Directory, name: str) -> _Frame | None:
        """Return the frame of an opened folder; None, and a report, when it takes no part."""
        if os.fstat(folder.handle).st_dev != folder.owner.device:
            self.apart[folder.path] = DISK
            return None
        return _Frame(folder, frame.rules.enter(name, folder))

    def _visit_some(self, frame: _Frame, named: set[str]) -> Iterator[Found]:
        """Compare some entries of a folder."""
        if self._is_locked(frame):
            return
        below: list[str] = []
        names = sorted(named)
        for at in range(0, len(names), listing.SLICE):
            some = set(names[at : at + listing.SLICE])
            if not own_files.NAMES.isdisjoint(some) and self._is_own(frame):
                return
            found = listing.some(frame.folder.handle, some)
            self.files += len(found.others)
            since = self._desk.clock.now_ns()
            comparison = Comparison(self._desk, frame.folder, frame.rules, since)
            yield from comparison.run_some(found, some)
            below += [name for name in found.folders if name not in comparison.closed]
            self._flush_if_many()
        frame.rest = iter(self._taking_part(frame, below))

    def _visit(self, frame: _Frame, depth: int) -> Iterator[Found]:
        """Compare one folder, and note which folders in it come next."""
        bridge.wait_for_end()
        folder, rules = frame.folder, frame.rules
        if self._is_locked(frame):
            return
        since = self._desk.clock.now_ns()
        try:
            known = None if self._root.keeps_names else self._desk.ledger.names(folder.path)
            found = listing.read(folder.handle, known)
            digest = listing.digest(found, folder.handle, rules.salt)
        except OSError as error:
            self._desk.refuse(folder.path, error)
            return
        self.files += len(found.others)
        if not own_files.NAMES.isdisjoint(found.others) and self._is_own(frame, found):
            return
        below = found.folders
        self.temps += [local.join(folder.path, name) for name in found.temps]
        if digest != self._desk.ledger.seen(folder.path):
            comparison = Comparison(self._desk, folder, rules, since)
            yield from comparison.run(found)
            below = [name for name in below if name not in comparison.closed]
            if comparison.is_settled:
                self._seen.append((folder.path, digest))
            self._flush_if_many()
        frame.rest = iter(self._taking_part(frame, below))
        if depth > _HELD:
            frame.close()

    def _is_locked(self, frame: _Frame) -> bool:
        """Report a folder whose names are scrambled, since its key is not there."""
        if not encryption.is_locked(frame.folder.handle):
            return False
        what = "is encrypted and locked; until you unlock it, nothing there is sent or deleted"
        self._desk.leave(frame.folder.path, Flaw.UNREADABLE, what)
        return True

    def _is_own(self, frame: _Frame, found: listing.Listing | None = None) -> bool:
        """Note what in a folder belongs to aeorsync itself; return whether all of it does."""
        folder = frame.folder
        found = found or listing.read(folder.handle)
        names = {*found.folders, *found.others}

        def head(name: str) -> bytes:
            return folder.head(name, own_files.HEAD)

        whole = own_files.of_folder(names, head)
        if whole is not None:
            news = {name for name in names if not frame.rules.ignores(name, is_folder=False)}
            places = [folder.path] if folder.path else news  # the top cannot be left out itself
            self.apart.update(dict.fromkeys(places, whole.value))
            return True
        for name in own_files.NAMES.intersection(found.others):
            own = own_files.of_file(name, head)
            if own is not None and not frame.rules.ignores(name, is_folder=False):
                self.apart[local.join(folder.path, name)] = own.value
        return False

    def _taking_part(self, frame: _Frame, folders: list[str]) -> list[str]:
        """Return those folders that take part."""
        if not frame.rules.has_any:
            return folders
        return [name for name in folders if not frame.rules.ignores(name, is_folder=True)]

    def _flush_if_many(self) -> None:
        if len(self._seen) + len(self._desk.fresh) >= _BATCH:
            self._flush()

    def _flush(self) -> None:
        if not self._seen and not self._desk.fresh:
            return
        with self._desk.ledger.transaction(lasts=False):
            for path, fingerprint, is_racy in self._desk.fresh:
                self._desk.ledger.refresh(path, fingerprint, is_racy=is_racy)
            self._desk.ledger.see(self._seen)
        self._seen, self._desk.fresh = [], []
