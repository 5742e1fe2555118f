"""Keeps on disk which versions this node knows; see `core.replication.knowledge`.

    where                                  what
    -----                                  ----
    head                                   incarnation and n of the last dot made
    local record "minted", <incarnation>   last n of an incarnation that has ended
    local record "knowledge", "seen"       {incarnation: n} learnt from peers, msgpack

A record never claims versions that the trees lack. Knowledge learnt from a peer is written after
the peer's entries. When an incarnation ends, its versions are in the trees or in the commit about
to be written; if that commit fails, the record claims versions that will never exist, which does
no harm.
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from aeorsync.core.replication.knowledge import Knowledge, is_within, joined
from aeorsync.core.versions import Dot
from aeorsync.storage.store.base import Store
from aeorsync.storage.store.notes import Note, Notes, packed

_MINTED: Final = Notes("minted", packed(int))
_LEARNT: Final = Note("knowledge", "seen", packed(dict[int, int]))


class KnowledgeBook:
    """The versions this node knows. Blocking; safe from any thread."""

    def __init__(self, store: Store) -> None:
        """Begin; the local records are read when they are needed."""
        self._store = store
        self._lock = threading.Lock()
        self._doubts, self._answered = 1, 0
        self._learnt: dict[int, int] = {}
        self._minted: dict[int, int] = {}

    def doubt(self) -> None:
        """Have the local records read again, since another process may have written them."""
        self._doubts += 1

    @contextmanager
    def _read(self) -> Iterator[None]:
        """Lock what is known, having read it if need be."""
        with self._lock:
            doubts = self._doubts
            if self._answered != doubts:
                self._learnt = _LEARNT.read(self._store) or {}
                self._minted = {int(name, 16): n for name, n in _MINTED.all(self._store).items()}
                # The records may speak of commits that came since this process heard of any.
                self._store.learn()
                self._answered = doubts
            yield

    def known(self) -> dict[int, int]:
        """Return all knowledge; a view opened afterwards holds every version it names."""
        with self._read():
            known = joined(self._learnt, self._minted)
        head = self._store.head()
        return joined(known, {head.incarnation: head.n} if head.n else {})

    def learn(self, theirs: Knowledge) -> None:
        """Add a peer's knowledge, once we have applied all its entries; durable on return."""
        with self._read():
            if not is_within(theirs, self._learnt):
                learnt = joined(self._learnt, theirs)
                _LEARNT.write(self._store, learnt)
                self._learnt = learnt

    def end(self, dots: Iterable[Dot]) -> None:
        """Record the last dots of incarnations that have ended; durable on return."""
        with self._read():
            for incarnation, n in dots:
                if self._minted.get(incarnation, 0) < n:
                    _MINTED.at(f"{incarnation:x}").write(self._store, n)
                    self._minted[incarnation] = n
