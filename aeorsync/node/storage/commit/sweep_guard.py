"""Prevents garbage collection from removing chunks that a commit depends on.

A client queries which chunks of a file are stored, uploads the others, then commits. Garbage
collection may run in between and sweep a stored chunk that no file references yet. A version with
missing chunks must never be acknowledged. After the first sweep of this process, the writer thread
therefore rechecks the chunks of each operation's new files. No sweep can run during that check.

Two kinds of files need no check:

- Files whose upload, or download from a peer, began after the last sweep had ended.
- Files that the operation took from the tree (a rename or copy). They were in use, so no sweep
  removed their chunks. A missing chunk indicates damage, which is no reason to reject a rename.
  Deleted files are not exempt, because their chunks may be gone or may never have been stored
  here.

In folders with a limited number of copies, a file can get a new name on a node that lacks its
content, through a move, a copy or replication. The change is accepted. If the content belongs on
this node, `record_owed_content` makes the node fetch it. The nodes that have the content keep it
until they know the new name (`storage.maintenance.awaited_history`).
"""

from collections.abc import Callable, Collection

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.versions import Content, Entry
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.resolved_conflicts import is_history_key
from aeorsync.node.storage.content.files import FileReader, NonQuarantiningSource
from aeorsync.node.storage.content.missing_chunks import find_missing_chunks
from aeorsync.node.storage.content.remote_chunks import ContentPlacement
from aeorsync.node.storage.store.base import Store

_MAX_EXEMPT_UPLOADS = 4096


class SweepGuard:
    """Checks the chunks of new files.

    Any thread may call `register_upload`. Only the writer thread may call the other methods.
    """

    def __init__(self, store: Store, placement: Callable[[], ContentPlacement]) -> None:
        self._store = store
        self._placement = placement
        self._was_limited = False
        self._reader = FileReader(NonQuarantiningSource(store))
        # Sweeps of other processes are not counted here.
        self._must_recheck = store.is_shared
        self._sweeps = 0
        self._exempt_uploads = BoundedDict[Content, int](_MAX_EXEMPT_UPLOADS)

    def register_upload(self) -> Callable[[Content], None]:
        """Register the start of an upload, and return a callback for the finished content."""
        began = self._sweeps

        def ended(content: Content) -> None:
            if self._must_recheck and not self._store.is_shared:
                self._exempt_uploads[content] = began

        return ended

    def run_sweep[T](self, work: Callable[[], T]) -> T:
        """Run ``work``, which removes chunks, and check every operation from now on.

        Afterward, no earlier upload is exempt from the check, even if ``work`` failed. Neither is
        an upload that began during the sweep, because it may rely on a chunk that the sweep then
        removed.
        """
        self._must_recheck = True
        try:
            return work()
        finally:
            self._sweeps += 1
            self._exempt_uploads.clear()

    def check_chunks_stored(self, draft: Draft) -> None:
        """Check that all chunks of the current operation's new files are stored.

        Raises `UnavailableError` if any were swept after being uploaded or reported as present.
        """
        if not self._must_recheck:
            return
        added = {
            version.content
            for key, _, entry in draft.edits()
            if not (key in draft.peer_merged_keys and self._placement().is_limited_at(key))
            for version in entry.versions
            if version.is_live_file
        }
        added = {one for one in added if self._exempt_uploads.get(one) != self._sweeps}
        if (
            added
            and (fresh := added - draft.list_prior_contents())
            and not self.touch_contents(fresh)
        ):
            raise UnavailableError(
                "some of this data was garbage-collected before it was committed; nothing "
                "was changed; upload it again"
            )

    def touch_contents(self, contents: Collection[Content]) -> bool:
        """Protect the chunks of files temporarily, and return whether all are stored."""
        try:
            return not find_missing_chunks(self._store.touch, self._reader, contents)[0]
        except CorruptError:
            return False

    def record_owed_content(self, draft: Draft) -> None:
        """Record it if the current operation adds a file that belongs here, but is missing."""
        placement = self._placement()
        self._was_limited |= placement.is_limited
        if not self._was_limited:
            return
        named = set[Content]()
        for key, before, after in draft.edits():
            if not is_history_key(key) and placement.is_placed_here(key):
                old, new = _file_contents(before), _file_contents(after)
                named |= {one for one, is_live in new.items() if is_live and one not in old}
        if not self.touch_contents(named):
            placement.mark_content_missing()


def _file_contents(entry: Entry | None) -> dict[Content, bool]:
    """Return the files of an entry, and whether each is live."""
    versions = () if entry is None else entry.versions
    return {one.content: not one.deleted for one in versions if one.is_file}
