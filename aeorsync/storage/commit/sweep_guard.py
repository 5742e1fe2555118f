"""Sees to it that garbage collection takes no chunks that a commit relies on.

A client asks which chunks of a file are held, uploads the others, then commits. Garbage collection
may run in between and sweep a held chunk that no file uses yet. A version with missing chunks must
never be acknowledged. So after the first sweep of this process, the writer thread checks the
chunks of each operation's new files again; no sweep can run at the same time.

Two kinds of files need no check:
- *Proven* files: their upload began after the last sweep had ended.
- Files that the operation took from the tree (a rename, a copy). They were in use, so no sweep
  took their chunks. If one is missing, it was damaged, which is no reason to refuse a rename.
  Deleted files do not count: their chunks may be gone, or were never stored here.

Where folders limit their copies, a file can get a new name on a node that does not have its bytes:
somebody moves or copies it, or a peer tells of it. That is not refused, but `look_after` keeps
two things from happening:

- Nobody fetches the bytes although they belong here. So the node notes that it owes them.
- The nodes that have the bytes throw them away since nothing refers to them any more, before they
  hear of the new name. So what a commit replaces counts as touched, and stays for a day, unless
  the disk is full. What it deletes can be brought back, and stays longer.
"""

from collections.abc import Callable, Collection
from itertools import islice
from typing import TypeVar

from aeorsync.core.versions import Content, Entry, Kind
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.given_up import is_history_key
from aeorsync.storage.content.borrowed import Keeping
from aeorsync.storage.content.files import FileReader, Peeking, lacking
from aeorsync.storage.store.base import Store

T = TypeVar("T")
_MAX_PROVEN = 4096


class SweepGuard:
    """Checks the chunks of new files. Any thread may call `prove`, only the writer the rest."""

    def __init__(self, store: Store, placement: Callable[[], Keeping]) -> None:
        self._store = store
        self._placement = placement
        self._was_limited = False
        self._reader = FileReader(Peeking(store))
        # Sweeps of other processes are not counted here.
        self._looks_twice = store.is_shared
        self._sweeps = 0
        self._proven: dict[Content, int] = {}

    def prove(self) -> Callable[[Content], None]:
        """Note that an upload begins; return the function to call with the finished content."""
        began = self._sweeps

        def ended(content: Content) -> None:
            if self._looks_twice and not self._store.is_shared:
                self._proven[content] = began

        return ended

    def sweep(self, work: Callable[[], T]) -> T:
        """Run ``work``, which removes chunks; check every operation from now on.

        No file is proven afterwards, even if it failed. Nor is an upload that began meanwhile: it
        may have been told that a chunk is held which the sweep then removed.
        """
        self._looks_twice = True
        try:
            return work()
        finally:
            self._sweeps += 1
            self._proven.clear()

    def check(self, draft: Draft) -> None:
        """Check that all chunks of the current operation's new files are held.

        Raises `UnavailableError` if some were swept since they were stored or said to be held.
        """
        if not self._looks_twice:
            return
        brought = {
            version.content
            for key, _, entry in draft.edits()
            if not (key in draft.told and self._placement().is_limited_at(key))
            for version in entry.versions
            if version.kind == Kind.FILE and not version.deleted
        }
        brought = {one for one in brought if self._proven.get(one) != self._sweeps}
        if brought and (fresh := brought - draft.knew()) and not self.touch(fresh):
            raise UnavailableError(
                "some of these bytes were collected as garbage before they were committed;"
                " nothing was changed; send them again"
            )
        if len(self._proven) > _MAX_PROVEN:
            for content in list(islice(list(self._proven), _MAX_PROVEN // 2)):
                self._proven.pop(content, None)

    def touch(self, contents: Collection[Content]) -> bool:
        """Keep the chunks of some files for a while, and return whether all of them are held."""
        try:
            return not lacking(self._store.touch, self._reader, contents)[0]
        except CorruptError:
            return False

    def look_after(self, draft: Draft) -> None:
        """Look after the files that the current operation names or replaces."""
        placement = self._placement()
        is_limited = placement.is_limited
        self._was_limited |= is_limited
        if not self._was_limited:
            return
        named, replaced = set[Content](), set[Content]()
        for key, before, after in draft.edits():
            if is_history_key(key):
                continue  # the past has no new names, and what is thinned out may go
            old, new = _files(before), _files(after)
            # If the last limit was lifted, other nodes may not have all files yet.
            if placement.is_limited_at(key) or not is_limited:
                replaced |= old.keys() - new
            if placement.keeps(key):
                named |= {one for one, is_live in new.items() if is_live and one not in old}
        for content in replaced:
            self.touch([content])
        if not self.touch(named):
            placement.owe()


def _files(entry: Entry | None) -> dict[Content, bool]:
    """Return the files of an entry, and whether each is live."""
    versions = () if entry is None else entry.versions
    return {one.content: not one.deleted for one in versions if one.kind == Kind.FILE}
