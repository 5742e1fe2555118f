"""What a node keeps about its files besides them: who wrote, reads and may read them."""

import threading
from typing import Final

from aeorsync.api.state.authors import Authors
from aeorsync.api.state.chunk_access import ChunkAccess
from aeorsync.api.state.last_read import LastRead
from aeorsync.api.state.sorted_folders import SortedFolders
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.storage.maintenance.collector import Collector
from aeorsync.storage.records.accounts import Accounts
from aeorsync.storage.records.exposed_keys import ExposedKeys
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.views import TOLD_BEHIND, TOLD_HOLD_S, TOLD_PLACES, PinnedViews

_monotonic: Final = SystemClock().monotonic


class Files:
    """Made once for a node, and the same for all revisions of its tree."""

    def __init__(
        self, repository: Repository, accounts: Accounts, key: SigningKey, wall: WallClock
    ) -> None:
        self.authors = Authors(repository, accounts)
        self.collector = Collector(repository, wall, self._give_up)
        # Views of the trees that peers compare with theirs.
        self.compared = PinnedViews(_monotonic)
        # Finds keys of the cluster among the files.
        self.exposed = ExposedKeys(repository, accounts, key)
        self.grants = ChunkAccess(repository, wall)
        self.last_read = LastRead()
        self.locking = threading.Lock()  # held while a WebDAV client gets or loses a lock
        self.orders = SortedFolders()
        # Views of trees that clients are reading page by page.
        self.shelf = PinnedViews(_monotonic)
        # Views of the trees that clients of live queries have.
        self.told = PinnedViews(_monotonic, TOLD_PLACES, TOLD_HOLD_S, TOLD_BEHIND)

    def _give_up(self, seq: int) -> None:
        """Close older views that can be done without: who reads them begins again."""
        self.told.tidy(seq)
        self.compared.tidy(seq)
