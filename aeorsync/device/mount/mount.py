"""A writable mount of a server's folder. The caller runs the folder client beside it."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.on_demand.state import MountBridge
from aeorsync.device.mount import serving
from aeorsync.device.mount.access import Access
from aeorsync.device.mount.cache import BlockCache
from aeorsync.device.mount.content import RemoteFile
from aeorsync.device.mount.eviction import Evictor
from aeorsync.device.mount.fetching import Connect
from aeorsync.device.mount.pins import copy_pinned_from_cache
from aeorsync.device.mount.space import DiskSpace

_LEDGER_CHECK_S: Final = 1.0


class Mount:
    """A mount that works whether or not the folder client is open. Belongs to one event loop.

    Attributes:
        on_demand: To be passed to the `FolderSync` of the backing folder.
    """

    def __init__(
        self,
        backing: Path,
        ledger: Path,
        cache: Path,
        remote_path: str,
        cache_size: int,
        connect: Connect,
        *,
        access: Access,
    ) -> None:
        self.on_demand = MountBridge()
        self._backing = backing
        self._ledger = ledger
        self._cache = BlockCache(cache, cache_size)
        self._access = access
        self._scope = RemoteScope.from_path(remote_path)
        self._connect = connect
        self._space: DiskSpace | None = None

    @property
    def cache_bytes(self) -> int:
        """The size of the cached blocks, and of the local files that may be evicted."""
        return self._cache.size + (self._space.file_bytes if self._space else 0)

    def disable_cache(self) -> None:
        """From now on, keep only the files that are pinned, open or unsent."""
        self._cache.disable()

    async def serve(self, directory: Path, on_mounted: Callable[[], None]) -> None:
        """Serve until the directory is unmounted. Cancellation unmounts it.

        The ledger must have the whole tree (`folder.on_demand.status.is_listed`).

        Raises:
            MountError: The directory cannot be mounted.
            LedgerLostError: The ledger was deleted.
        """
        async with serving.assemble(
            self._backing,
            self._ledger,
            self._cache,
            self._connect,
            self._locate,
            self.on_demand,
            access=self._access,
        ) as parts:
            last_opened = parts.file_system.last_opened_ns
            self._space, ledger = parts.space, parts.overlay.ledger
            evictor = Evictor(
                parts.overlay, parts.nodes, parts.cache, parts.space, self.on_demand, last_opened
            )
            await serving.serve(
                parts,
                directory,
                on_mounted,
                evictor.run,
                parts.space.maintain,
                partial(copy_pinned_from_cache, ledger.online, parts.copier, self.on_demand),
                partial(_require_ledger_forever, ledger),
            )

    def _locate(self, path: str, synced: SyncedState) -> RemoteFile:
        absolute = self._scope.absolute(path)
        return RemoteFile(absolute, synced.version, synced.content, synced.fingerprint.size)


async def _require_ledger_forever(ledger: Ledger) -> None:
    while True:
        await asyncio.sleep(_LEDGER_CHECK_S)
        ledger.require_file()
