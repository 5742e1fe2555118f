"""A store that crashes at a chosen operation and then keeps only its durable data.

Every change is a disk operation. The *fuse* is the number of operations that succeed before the
crash. The crash happens either before the next operation has any effect, or after it has completed
but before it returns. After the crash, every operation and commit raises `CrashedError`.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Self

from aeorsync.node.storage.store.base import Change, Commit, Head, StoredChunk
from aeorsync.node.storage.store.disk_space import StorageSpace
from aeorsync.runtime.clock import WallClock
from tests.support.storage.memory_store import MemoryStore

_DICTS = ("_chunks", "_touched", "_nodes", "_node_seqs", "_roots")


class CrashedError(BaseException):
    """The node's machine has crashed. The node's code must not catch this."""

    def __init__(self, disk: Disk) -> None:
        super().__init__("crashed")
        self.disk = disk


class LimitedSpace(StorageSpace):
    """A disk whose free space stays as it was set, whatever is stored."""

    def __init__(self, available: int, total: int = 1 << 30) -> None:
        super().__init__()
        self._available, self._total = available, total

    def available_bytes(self) -> int:
        return self._available

    def total(self) -> int:
        return self._total

    def claim_bytes(self, size: int) -> None:
        self.require(size)


class Disk(MemoryStore):
    """An in-memory store that crashes at a chosen operation.

    Attributes:
        heard: Called with each commit, as soon as it is durable.
        operations: The number of operations so far.
        fuse: The number of operations before the crash. A negative value means no crash.
        dies_after: Whether the last operation completes before the crash.
        is_dead: Whether the disk has crashed.
        trimmed: The rows that were trimmed from the feed.
    """

    def __init__(
        self, head: Head, wall: WallClock, heard: Callable[[Commit], None] = lambda _: None
    ) -> None:
        super().__init__(head, wall)
        self.heard = heard
        self.operations = 0
        self.fuse = -1
        self.dies_after = False
        self.is_dead = False
        self.died: Callable[[], None] = lambda: None
        self.trimmed: list[Change] = []
        self._volatile: set[bytes] = set()

    def set_fuse(self, operations: int, *, dies_after: bool) -> None:
        """Die at one of the next operations."""
        self.fuse, self.dies_after = operations, dies_after

    def belong_to(self, wall: WallClock, heard: Callable[[Commit], None]) -> None:
        """Go by another clock, and tell somebody else."""
        self._wall, self.heard = wall, heard

    def die(self) -> None:
        """Die now."""
        self.is_dead = True

    def after_crash(self) -> Self:
        """The same disk as the next process finds it; this one stays dead."""
        self.is_dead = True
        return self.durable()

    def durable(self) -> Self:
        """A copy of what would survive now."""
        other = self.copy()
        for name in self._volatile:
            other._chunks.pop(name, None)
            other._touched.pop(name, None)
        return other

    def copy(self) -> Self:
        """Another disk with what is on this one."""
        other = type(self)(self._head, self._wall, self.heard)
        for name in _DICTS:
            setattr(other, name, dict(getattr(self, name)))
        other._feed, other.trimmed = list(self._feed), list(self.trimmed)
        other._conflicts = set(self._conflicts)
        other._kept = self._kept
        other._records = {space: dict(notes) for space, notes in self._records.items()}
        return other

    # What changes something

    def _put(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        del are_missing
        held = self._chunks
        self._volatile.update(chunk.id for chunk in chunks if chunk.id not in held)
        MemoryStore.put_chunks(self, chunks)

    def _publish(self, commit: Commit) -> Collection[bytes]:
        removed = MemoryStore.commit(self, commit)
        self._volatile.clear()
        self.heard(commit)
        return removed

    def _trim(self, upto: int) -> None:
        self.trimmed += [change for change in self._feed if change.seq <= upto]
        MemoryStore.trim_feed(self, upto)

    def _settle(self) -> None:
        self._volatile.clear()


def _mortal(real: Callable[..., Any]) -> Callable[..., Any]:
    def operation(self: Disk, *args: object, **named: object) -> object:
        if self.is_dead:
            raise CrashedError(self)
        self.operations += 1
        if self.fuse >= 0:
            self.fuse -= 1
            if self.fuse < 0:
                if self.dies_after:
                    real(self, *args, **named)
                self.is_dead = True
                self.died()
                raise CrashedError(self)
        return real(self, *args, **named)

    return operation


_MORTAL: dict[str, Callable[..., Any]] = {
    "put_chunks": Disk._put,
    "commit": Disk._publish,
    "flush": Disk._settle,
    "put_nodes": MemoryStore.put_nodes,
    "quarantine": MemoryStore.quarantine,
    "retain_nodes_up_to": MemoryStore.retain_nodes_up_to,
    "sweep": MemoryStore.sweep,
    "trim_feed": Disk._trim,
    "set_record": MemoryStore.set_record,
}
for _name, _real in _MORTAL.items():
    setattr(Disk, _name, _mortal(_real))
