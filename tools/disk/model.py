"""Models the states that a disk can be in after a power failure, given its operations.

    operation              survives a power failure
    ---------              ------------------------
    write, truncate,       once its file was synced; until then entirely, not at all, or in any
    mode, times, xattr     subset of its sectors, in any order
    link, unlink           once its directory was synced
    move, swap             entirely or not at all; always once both directories were synced
    any operation          once the whole file system was synced

Syncing a file does not make its name durable. Syncing a directory does not make the content of its
files durable. A file may have its new length but contain zeros. Operations on the same name keep
their order, and all others may be reordered. No real file system is allowed to do worse.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from random import Random

SECTORS = (512, 4096)
"""Bytes that a disk writes at once, if it has so much sense; both are tried."""
ROOT = 0
Name = tuple[int, str]


class Sort(Enum):
    """The type of a file system object."""

    FILE = "file"
    FOLDER = "folder"
    SYMLINK = "symlink"


@dataclass(frozen=True, slots=True)
class Thing:
    """A file system object, independent of its names.

    Attributes:
        number: A unique number that is never reused.
        inode: The inode number that the system assigned.
        target: The target of a symlink.
    """

    number: int
    sort: Sort
    inode: int
    target: str = ""


@dataclass(frozen=True, slots=True)
class Write:
    """Bytes that were written to a file."""

    thing: int
    at: int
    data: bytes
    mtime_ns: int


@dataclass(frozen=True, slots=True)
class Cut:
    """A change of a file's size."""

    thing: int
    size: int
    mtime_ns: int


@dataclass(frozen=True, slots=True)
class Mode:
    """A change of permission bits."""

    thing: int
    mode: int


@dataclass(frozen=True, slots=True)
class Times:
    """A change of the modification time."""

    thing: int
    mtime_ns: int


@dataclass(frozen=True, slots=True)
class Attribute:
    """A change of an extended attribute."""

    thing: int
    name: str
    value: bytes


@dataclass(frozen=True, slots=True)
class Names:
    """An atomic change of one or more directory entries.

    Attributes:
        now: The object that each name now refers to, or None if the name was removed.
    """

    now: tuple[tuple[Name, int | None], ...]

    @property
    def folders(self) -> set[int]:
        """The folders whose entries changed."""
        return {folder for (folder, _), _ in self.now}


@dataclass(frozen=True, slots=True)
class Sync:
    """An fsync of a file or directory.

    Attributes:
        is_full: Whether mode and times were synced too, in addition to the data.
    """

    thing: int
    is_full: bool = True


@dataclass(frozen=True, slots=True)
class SyncAll:
    """The whole file system was synced."""


Inside = Write | Cut | Mode | Times | Attribute
Operation = Inside | Names | Sync | SyncAll


@dataclass(slots=True)
class Body:
    """The content of a file system object."""

    data: bytearray = field(default_factory=bytearray)
    mode: int = 0
    mtime_ns: int = 0
    attributes: dict[str, bytes] = field(default_factory=dict)

    def copy(self) -> Body:
        """A copy that lives on its own."""
        return Body(bytearray(self.data), self.mode, self.mtime_ns, dict(self.attributes))

    def take(self, operation: Inside) -> None:
        """Let an operation happen."""
        match operation:
            case Write(_, at, data, mtime_ns):
                if at > len(self.data):
                    self.data.extend(bytes(at - len(self.data)))
                self.data[at : at + len(data)] = data
                self.mtime_ns = mtime_ns
            case Cut(_, size, mtime_ns):
                del self.data[size:]
                self.data.extend(bytes(size - len(self.data)))
                self.mtime_ns = mtime_ns
            case Mode(_, mode):
                self.mode = mode
            case Times(_, mtime_ns):
                self.mtime_ns = mtime_ns
            case Attribute(_, name, value):
                self.attributes[name] = value


@dataclass(slots=True)
class State:
    """The content of a disk: its objects by number, and the names that refer to them."""

    bodies: dict[int, Body] = field(default_factory=dict)
    names: dict[Name, int] = field(default_factory=dict)

    def copy(self, touched: set[int]) -> State:
        """A copy, in which only the things in ``touched`` may be changed."""
        bodies = {n: body.copy() if n in touched else body for n, body in self.bodies.items()}
        return State(bodies, dict(self.names))

    def take(self, operation: Inside | Names) -> None:
        """Let an operation happen."""
        if not isinstance(operation, Names):
            self.bodies.setdefault(operation.thing, Body()).take(operation)
            return
        for name, thing in operation.now:
            if thing is None:
                self.names.pop(name, None)
            else:
                self.names[name] = thing


class Way(Enum):
    """The way in which unsynced data survives a power failure."""

    ALL = "all"
    NONE = "none"
    NAMES = "names"
    NAMES_AND_ZEROS = "zeros"
    BYTES = "bytes"
    TORN = "torn"
    ANY = "any"


_KEPT = {
    True: {Way.ALL, Way.NAMES, Way.NAMES_AND_ZEROS},
    False: {Way.ALL, Way.BYTES, Way.NAMES_AND_ZEROS},
}
"""Ways in which a name is there as it was changed, and in which other things are."""


class Cutter:
    """Replays a recording and computes the possible crash states at each operation.

    Attributes:
        at: The number of operations replayed so far.
    """

    def __init__(self, base: State, operations: Sequence[Operation]) -> None:
        """Begin with what was surely on the disk before all operations."""
        self.at = 0
        self._operations = operations
        self._durable = base.copy(set(base.bodies))
        self._waiting: list[Inside | Names] = []
        self._half: dict[int, set[int]] = {}

    def go_on(self, to: int) -> None:
        """Let operations happen, up to a place."""
        while self.at < to:
            operation = self._operations[self.at]
            self.at += 1
            match operation:
                case Sync(thing, is_full):
                    self._sync(thing, is_full=is_full)
                case SyncAll():
                    for waiting in self._waiting:
                        self._durable.take(waiting)
                    self._waiting.clear()
                    self._half.clear()
                case _:
                    self._waiting.append(operation)

    def state(self, way: Way, pick: Random) -> State:
        """One state of the disk after a cut at this place."""
        return self._with(list(self._chosen(way, pick)))

    def _chosen(self, way: Way, pick: Random) -> Iterator[Inside | Names]:
        sector = pick.choice(SECTORS)
        if way is Way.TORN:
            last = pick.randrange(len(self._waiting) + 1)
            yield from self._waiting[:last]
            for operation in self._waiting[last : last + 1]:
                yield from _first_sectors(operation, sector, pick)
            return
        for operation in self._waiting:
            if way is Way.ANY:
                yield from _any_sectors(operation, sector, pick)
            else:
                yield from _whole(operation, way)

    def _with(self, chosen: list[Inside | Names]) -> State:
        touched = {op.thing for op in chosen if not isinstance(op, Names)}
        state = self._durable.copy(touched)
        for operation in chosen:
            state.take(operation)
        return state

    def _sync(self, thing: int, *, is_full: bool) -> None:
        left: list[Inside | Names] = []
        blocked: set[Name] = set()
        for operation in self._waiting:
            if not isinstance(operation, Names):
                if operation.thing == thing and (is_full or isinstance(operation, Write | Cut)):
                    self._durable.take(operation)
                else:
                    left.append(operation)
                continue
            done = self._half.setdefault(id(operation), set())
            if thing in operation.folders:
                done.add(thing)
            names = {name for name, _ in operation.now}
            if operation.folders <= done and not names & blocked:
                self._durable.take(operation)
                del self._half[id(operation)]
            else:
                # What happens to one name happens in order.
                blocked |= names
                left.append(operation)
        self._waiting = left


def _whole(operation: Inside | Names, way: Way) -> Iterator[Inside | Names]:
    """An operation, where all of one sort are there or not."""
    if way is Way.NAMES_AND_ZEROS and isinstance(operation, Write):
        yield replace(operation, data=bytes(len(operation.data)))
    elif way in _KEPT[isinstance(operation, Names)]:
        yield operation


def _first_sectors(
    operation: Inside | Names, sector: int, pick: Random
) -> Iterator[Inside | Names]:
    if not isinstance(operation, Write):
        return
    sectors = _sectors(operation, sector)
    yield from sectors[: pick.randrange(len(sectors) + 1)]


def _any_sectors(operation: Inside | Names, sector: int, pick: Random) -> Iterator[Inside | Names]:
    fate = pick.randrange(3)
    if fate == 0:
        yield operation
    elif fate == 1 and isinstance(operation, Write):
        yield from (one for one in _sectors(operation, sector) if pick.random() < 0.5)


def _sectors(operation: Write, sector: int) -> list[Write]:
    """A write, cut where the sectors of the file end."""
    at, data = operation.at, operation.data
    ends = [*range(at - at % sector + sector, at + len(data), sector), at + len(data)]
    starts = [at, *ends]
    return [
        replace(operation, at=start, data=data[start - at : end - at])
        for start, end in zip(starts, ends, strict=False)
    ]
