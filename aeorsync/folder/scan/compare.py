"""Compares one folder with its rows in the ledger, and yields what is not as agreed."""

import os
import stat
from bisect import bisect_left
from collections.abc import Callable, Iterator
from collections.abc import Set as AbstractSet
from typing import Any, TypeAlias

import msgspec
from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.folder import transfers
from aeorsync.folder.disk import file_content, names, spelling
from aeorsync.folder.disk.directory import ChangedError, Directory
from aeorsync.folder.disk.file_content import ReadError
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.local import FOLDER, Agreed, Copy, Fingerprint, Flaw, Found, Trouble
from aeorsync.folder.scan.ignore import Ignore
from aeorsync.folder.scan.listing import GONE, Listing, Look
from aeorsync.runtime.clock import WallClock

Row: TypeAlias = tuple[Any, ...]
"""A row of `Ledger.rows` without its name."""
Known: TypeAlias = dict[str, Row]


class Desk(msgspec.Struct):
    """What the comparisons of one scan share, and what they collect for the ledger.

    Attributes:
        tell: Takes what has to be left out.
        defers: Whether files that certainly changed are left for the upload to read.
        fresh: Paths that look different though their content and times are as agreed: the new
            fingerprint, and whether it is racy.
    """

    ledger: Ledger
    clock: WallClock
    tell: Callable[[Trouble], None]
    has_copies: bool
    defers: bool = False
    fresh: list[tuple[str, Fingerprint, bool]] = msgspec.field(default_factory=list)

    def leave(self, path: str, flaw: Flaw, what: str) -> None:
        """Report a path that is left out."""
        shown = local.printable(path)
        self.tell(Trouble(shown, flaw, f"{shown or 'the folder'} {what}"))

    def refuse(self, path: str, error: OSError) -> None:
        """Report a path for which the system returned an error."""
        if isinstance(error, PermissionError):
            self.leave(path, Flaw.UNREADABLE, "may not be read; change its permissions")
        elif isinstance(error, FileNotFoundError | NotADirectoryError):
            self.leave(path, Flaw.CHANGING, "changed meanwhile; it is looked at again")
        else:
            reason = error.strerror or str(error)
            self.leave(path, Flaw.DISK, f"cannot be read ({reason}); it was left as it is")


class Comparison:
    """Compares one folder with its rows.

    Attributes:
        is_settled: Whether all in it is as agreed, and old enough: then the next scan may skip the
            folder while its listing stays the same.
        closed: Names of folders in it that take no part.
    """

    def __init__(self, desk: Desk, folder: Directory, rules: Ignore, since_ns: int) -> None:
        """Take a folder that is held open; ``since_ns`` is when its listing began to be read."""
        self._desk = desk
        self._folder = folder
        self._rules = rules
        self._since = since_ns
        has_copies = desk.has_copies and not rules.is_closed
        self._copies = desk.ledger.copies_in(folder.path) if has_copies else {}
        self.is_settled = True
        self.closed: set[str] = set()

    def run(self, found: Listing) -> Iterator[Found]:
        """Yield what in the folder is not as agreed, sorted by name, slice by slice."""
        for name in found.broken:
            if not self._rules.ignores(name, is_folder=False):
                self._leave(name, Flaw.NAME, "is left out: the name is not UTF-8")
        start, first, left = 0, "", len(found.others)
        for some, looks in found.slices(self._folder.handle):
            left -= len(some)
            last = some[-1] if left else None
            rows = self._desk.ledger.rows(self._folder.path, first, last)
            known = {row[0]: row[1:] for row in rows}
            yield from self._others(some, looks, known)
            stop = bisect_left(found.folders, last) if last else len(found.folders)
            yield from self._folders(found.folders[start:stop], known)
            yield from self._gone(known)
            if self.is_settled and _are_young(looks, self._since):
                self.is_settled = False
            start, first = stop, f"{last}\0"
        yield from self._copies_gone(found)

    def run_some(self, found: Listing, names: AbstractSet[str]) -> Iterator[Found]:
        """Yield which of some entries are not as agreed; ``found`` lists those that exist."""
        known = {row[0]: row[1:] for row in self._desk.ledger.rows_of(self._folder.path, names)}
        yield from self._others(found.others, found.looks or [], known)
        yield from self._folders(found.folders, known)
        yield from self._gone(known)
        yield from self._copies_gone(found, names)

    def _others(self, some: list[str], looks: list[Look], known: Known) -> Iterator[Found]:
        for name, look in zip(some, looks, strict=True):
            row = known.pop(name, None)
            if row is not None and _is_as(row, look):
                continue
            path = local.join(self._folder.path, name)
            if path not in self._copies and self._rules.ignores(name, is_folder=False):
                self._forget(name, row)
            else:
                yield from self._other(path, name, look, row)

    def _other(self, path: str, name: str, look: Look, row: Row | None) -> Iterator[Found]:
        """Yield a file, symlink or special file that does not look as its row, or has none."""
        copy = self._copies.pop(path, None)
        if look == GONE:
            self._leave(name, Flaw.CHANGING, "is being changed; the next scan sees to it")
            return
        fingerprint = Fingerprint.of_look(*look)
        flaw = names.flaw(path) if row is None else None
        if fingerprint is None:
            self._leave(name, Flaw.SPECIAL, "is left out: it is no file, folder or link")
        elif flaw is not None:
            self._leave(name, Flaw.NAME, f"is left out: {flaw}")
        elif copy is None or fingerprint != copy.fingerprint:
            is_known = row is not None and copy is None
            was = self._desk.ledger.agreed(path) if is_known else None
            if was is not None and was.fingerprint == fingerprint and not was.is_racy:
                return
            if was is not None and was.kind is Kind.DIRECTORY:
                yield from self._gone_below(path)
            found = self._read(path, name, fingerprint, was, copy)
            if found is not None:
                yield self._found(found)

    def _read(
        self, path: str, name: str, fingerprint: Fingerprint, was: Agreed | None, copy: Copy | None
    ) -> Found | None:
        """Read what may have changed, and return it if it did."""
        try:
            return self._reading(path, name, fingerprint, was, copy)
        except OSError as error:
            self.is_settled = False
            self._desk.refuse(path, error)
        except (ChangedError, ReadError):
            self._leave(name, Flaw.CHANGING, "is changing; the next scan sees to it")
        return None

    def _reading(
        self,
        path: str,
        name: str,
        fingerprint: Fingerprint,
        was: Agreed | None,
        copy: Copy | None,
    ) -> Found | None:
        is_link = fingerprint.kind is Kind.SYMLINK
        if copy is None and not is_link and self._may_wait(name, was, fingerprint):
            racy = fingerprint.is_racy(self._since)
            return Found(path, fingerprint, was, is_racy=racy, is_unread=True)
        now = self._desk.clock.now_ns()
        if is_link:
            target = self._folder.read_link(name)
            if self._folder.look(name) != fingerprint:
                raise ReadError
            if (flaw := names.target_flaw(target)) is not None:
                self._leave(name, Flaw.NAME, f"is left out: {flaw}")
                return None
            found = Found(path, fingerprint, was, None, target, copy, fingerprint.is_racy(now))
            value = target.encode()
        else:
            fingerprint, data = file_content.read_file(self._folder, name)
            found = Found(path, fingerprint, was, data, "", copy, fingerprint.is_racy(now))
            value = data.hash
        if copy is not None and copy.content == value:
            self._desk.ledger.add_copy(path, replace(copy, fingerprint=fingerprint))
            self.is_settled = False
            return None
        if copy is not None and copy.is_announced:
            self._desk.ledger.drop_copy(path)
            found = replace(found, copy=None)
        if was is not None and value == was.content and is_untouched(was, fingerprint):
            self._desk.fresh.append((path, fingerprint, found.is_racy))
            self.is_settled &= not found.is_racy
            return None
        return found

    def _may_wait(self, name: str, was: Agreed | None, now: Fingerprint) -> bool:
        """Whether the upload may read a file: it certainly changed, or it is large."""
        if not self._desk.defers:
            return False
        is_alike = was is not None and (was.kind, was.fingerprint.size) == (now.kind, now.size)
        if is_alike and now.size <= transfers.MOST:
            return False
        return os.access(name, os.R_OK, dir_fd=self._folder.handle, effective_ids=True)

    def _folders(self, some: list[str], known: Known) -> Iterator[Found]:
        for name in some:
            row = known.pop(name, None)
            if self._rules.ignores(name, is_folder=True):
                self._forget(name, row)
            elif self._rules.passes(name):
                self._forget(name, row, below=False)
            elif row is None or row[0] != Kind.DIRECTORY:
                yield from self._new_folder(name)

    def _new_folder(self, name: str) -> Iterator[Found]:
        path = local.join(self._folder.path, name)
        flaw = names.flaw(path)
        if flaw is not None:
            self.closed.add(name)
            self._leave(name, Flaw.NAME, f"is left out with all that is in it: {flaw}")
            return
        yield self._found(Found(path, FOLDER, self._desk.ledger.agreed(path)))

    def _gone(self, known: Known) -> Iterator[Found]:
        for name, row in known.items():
            is_folder = row[0] == Kind.DIRECTORY
            if self._rules.ignores(name, is_folder=is_folder):
                self._forget(name, row)
                continue
            if not self._is_gone(name):
                continue
            path = local.join(self._folder.path, name)
            if is_folder and self._rules.passes(name):
                self._forget(name, row, below=False)
            else:
                yield self._missing(path, self._desk.ledger.agreed(path))
            if is_folder:
                yield from self._gone_below(path)

    def _is_gone(self, name: str) -> bool:
        """Ask for a name that the folder does not list; report it if it is there all the same."""
        try:
            if self._folder.stat(name) is None:
                return True
            if spelling.is_respelled(self._folder.handle, name):
                return True  # ``Docs`` was renamed to ``docs``, which this disk takes for one name
        except OSError as error:
            self.is_settled = False
            self._desk.refuse(local.join(self._folder.path, name), error)
            return False
        text = "is there, though its folder does not list it; nothing is deleted"
        self._leave(name, Flaw.DISK, text)
        return False

    def _gone_below(self, path: str) -> Iterator[Found]:
        for below, was in self._desk.ledger.below(path):
            yield self._missing(below, was)
        for below, copy in self._desk.ledger.copies().items():
            if local.is_inside(below, path):
                yield from self._without(below, copy)

    def _copies_gone(
        self, found: Listing, names: AbstractSet[str] | None = None
    ) -> Iterator[Found]:
        """Yield the conflict copies that were not met; of these ``names``, or of all."""
        for path, copy in self._copies.items():
            name = local.name(path)
            if names is not None and name not in names:
                continue
            # Something else may have their name by now.
            if name in found.folders or name in found.others or self._is_gone(name):
                yield from self._without(path, copy)

    def _without(self, path: str, copy: Copy) -> Iterator[Found]:
        """Yield a copy that the user has deleted; forget one that was never written."""
        if copy.is_announced:
            self._desk.ledger.drop_copy(path)
            self.is_settled = False
        else:
            yield self._found(Found(path, None, copy=copy))

    def _forget(self, name: str, row: Row | None, *, below: bool = True) -> None:
        """Forget what was agreed about an entry that takes no part: it never seems deleted."""
        if self._rules.is_closed:
            # The entry takes no part only until the folder's ignore file can be read again.
            return
        path = local.join(self._folder.path, name)
        if row is not None and below:
            self._desk.ledger.forget_below(path)
        elif row is not None:
            self._desk.ledger.forget([path])

    def _missing(self, path: str, was: Agreed | None) -> Found:
        return self._found(Found(path, None, was, was_asked_for=True))

    def _found(self, found: Found) -> Found:
        self.is_settled = False
        return found

    def _leave(self, name: str, flaw: Flaw, what: str) -> None:
        self.is_settled = False
        self._desk.leave(local.join(self._folder.path, name), flaw, what)


def _is_as(row: Row, look: Look) -> bool:
    """Whether a file or a symlink looks as its row says, and the row is not racy."""
    mode = look[0]
    if row[6] or row[1:5] != look[1:]:
        return False
    if stat.S_ISREG(mode):
        return (row[0], row[5]) == (Kind.FILE, bool(mode & stat.S_IXUSR))
    return stat.S_ISLNK(mode) and bool(row[0] == Kind.SYMLINK)


def _are_young(seen: list[Look], since_ns: int) -> bool:
    """Whether an entry changed so recently that it may change again and look the same."""
    return any(local.is_young(look[3], since_ns) for look in seen)


def is_untouched(agreed: Agreed, now: Fingerprint) -> bool:
    """Whether kind, mtime and executable bit are as agreed, given equal content."""
    was = agreed.fingerprint
    return (was.kind, was.mtime_ns, was.executable) == (now.kind, now.mtime_ns, now.executable)
