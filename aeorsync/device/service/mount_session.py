"""Runs a writable mount, from its first listing to the last upload.

    phase                    file system   backing folder
    -----                    -----------   --------------
    first listing, if any    not mounted   synced once; an error ends the command
    serving                  mounted       watched, retrying as ``sync --watch`` does
    after a signal or        unmounted     synced once if changes are unsent, for a limited time
    an unmount

Once the tree has been listed, no request is sent before the mount is ready, so it starts offline.
While it is mounted, only other processes may access the mount point: this one serves it.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from msgspec.structs import replace

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import Exit
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.database import LedgerLostError
from aeorsync.device.folder.ledger.private_key import read_key
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.on_demand.state import MountBridge
from aeorsync.device.folder.on_demand.status import is_listed
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.service.folder_group import run_until_first_done
from aeorsync.device.service.mount_point import MountRequest, require_outside_private_folders
from aeorsync.device.service.mount_reads import ReadConnection
from aeorsync.device.service.mount_screen import MountScreen
from aeorsync.device.service.mounts import MountRegistry, MountState
from aeorsync.device.service.runner import FolderRunner, SyncOptions, find_node
from aeorsync.device.service.screen import Screen
from aeorsync.device.service.signals import StopSignals
from aeorsync.device.service.unsent import describe_unsent, find_unsent_changes
from aeorsync.errors import AeorError
from aeorsync.remote.bandwidth import BandwidthLimit
from aeorsync.runtime import blocking, private_marker

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer

_FINAL_UPLOAD_S: Final = 10.0
_CACHE_REPORT_INTERVAL_S: Final = 1.0
_NODE_RETRY_S: Final = 5.0


class FileSystem(Protocol):
    """The file system over a backing folder. See `mount.mount.Mount`."""

    on_demand: MountBridge

    @property
    def cache_bytes(self) -> int:
        """The current size of the cache."""

    def disable_cache(self) -> None:
        """From now on, keep only the files that are pinned, open or unsent."""

    async def serve(self, directory: Path, on_mounted: Callable[[], None], /) -> None:
        """Serve a mount point until it is unmounted."""


class _BackingRunner(FolderRunner):
    """Syncs a backing folder. No other sync can overlap with it, and it never asks to delete."""

    def __init__(
        self,
        folder: SyncFolder,
        options: SyncOptions,
        state: MountState,
        screen: Screen,
        mount: FileSystem,
    ) -> None:
        super().__init__(folder, options, MountRegistry(state), screen, (), BandwidthLimit(0))
        self._mount = mount

    def _create_sync(
        self,
        root: Path,
        ledger: Path,
        client: FolderClient,
        private: PrivateServer | None,
        options: Options,
    ) -> FolderSync:
        path, on_demand = self._folder.remote.path, self._mount.on_demand
        return FolderSync(
            root, client, path, options, ledger, private=private, on_demand=on_demand
        )

    async def _raise_if_paused(self) -> None:
        # Without its first listing, there is no mount that the user could resume.
        if await blocking.run(is_listed, self._record.ledger):
            await super()._raise_if_paused()

    def _claim_folder(self) -> None:
        pass

    def _refuse_other_users_overlaps(self) -> None:
        pass

    async def _confirm_mass_deletion(self, error: MassDeletionError) -> bool:  # noqa: ARG002  # an override
        return False


class MountSession:
    """One run of ``aeorsync mount``. Belongs to one event loop."""

    def __init__(
        self,
        request: MountRequest,
        state: MountState,
        screen: Screen,
        create_file_system: Callable[[ReadConnection], FileSystem],
    ) -> None:
        self._request = request
        self._state = state
        self._screen = screen
        self._sync_screen = MountScreen(screen, state.names)
        self._folder = SyncFolder(
            state.backing,
            request.remote,
            request.profile,
            max_delete=request.max_delete,
            private=request.private,
        )
        self._reads = ReadConnection(partial(find_node, self._folder, request.key), state.record)
        self._mount = create_file_system(self._reads)
        self._is_mounted = asyncio.Event()
        # The exit code of the last sync that ended by itself. A cancelled sync has none.
        self._sync_code: int | None = None

    async def run(self, *, is_trial: bool) -> int:
        """List, serve and upload what is left; return the exit code. A trial does not serve."""
        signals = StopSignals()
        if not await blocking.run(self._is_ready):
            await run_until_first_done(self._sync(watch=False), signals.wait())
            if signals.is_received:
                return self._end(Exit.INTERRUPTED, "nothing was mounted yet")
            if not await blocking.run(self._is_ready):
                reason = self._sync_screen.failure or "the server's files could not be listed"
                return self._end(self._sync_code or Exit.PROBLEMS, reason)
        is_private = await blocking.run(read_key, self._state.record.folder) is not None
        if is_private:  # mark the whole state, because the cache and the ledger hold plaintext too
            self._request.require_owner_only()
            await blocking.run(private_marker.mark, self._state.folder)
        else:
            await blocking.run(require_outside_private_folders, self._state.directory)
        if is_trial:
            await self._mount_briefly()
            return Exit.INTERRUPTED if signals.is_received else Exit.OK
        try:
            await run_until_first_done(
                self._mount.serve(self._state.directory, self._on_mounted),
                self._watch_once_mounted(),
                self._report_cache_size(),
                self._disable_cache_beside_node(),
                signals.wait(),
            )
        except LedgerLostError:
            return self._end(
                Exit.DATA_UNUSABLE,
                "the mount's records were deleted while it was running. The files on the server"
                f" are unchanged. To mount it again, run `{self._state.names.command}`",
            )
        finally:
            await self._reads.close()
        if self._sync_code is not None:  # the watching sync has ended, and that ended the mount
            return self._end(self._sync_code, self._sync_screen.failure)
        return await self._upload_remaining_changes()

    async def _mount_briefly(self) -> None:
        async def wait_until_mounted() -> None:
            await self._is_mounted.wait()

        serving = self._mount.serve(self._state.directory, self._is_mounted.set)
        await run_until_first_done(serving, wait_until_mounted())

    def _is_ready(self) -> bool:
        """Whether the tree can be shown without the server. Blocking."""
        record = self._state.record
        lacks_key = self._request.private and read_key(record.folder) is None
        return not lacks_key and record.has_ledger and is_listed(record.ledger)

    def _on_mounted(self) -> None:
        self._sync_code = None
        self._is_mounted.set()
        self._screen.show_mounted(str(self._state.directory), str(self._request.remote))

    async def _watch_once_mounted(self) -> None:
        await self._is_mounted.wait()
        await self._sync(watch=True)

    async def _sync(self, *, watch: bool) -> None:
        request = self._request
        options = SyncOptions(key=request.key, watch=watch, as_json=request.as_json)
        runner = _BackingRunner(self._folder, options, self._state, self._sync_screen, self._mount)
        runner.retire()  # only a killed process counts as a crash
        self._sync_code = await runner.run()

    async def _disable_cache_beside_node(self) -> None:
        """On the node's own machine, a cache would only be a second copy on the same disks."""
        await self._is_mounted.wait()
        while self._request.cache_size is None:
            try:
                if await self._reads.is_node_on_this_machine():
                    self._mount.disable_cache()
                break
            except AeorError:  # after a reboot, the node may start later than the mount
                await asyncio.sleep(_NODE_RETRY_S)
        await asyncio.Event().wait()

    async def _report_cache_size(self) -> None:
        await self._is_mounted.wait()
        while True:
            settings = replace(self._state.settings, cache_bytes=self._mount.cache_bytes)
            if settings != self._state.settings:
                with suppress(OSError):  # it is only a report
                    await blocking.run(self._state.save, settings)
            await asyncio.sleep(_CACHE_REPORT_INTERVAL_S)

    async def _upload_remaining_changes(self) -> int:
        unsent = await blocking.run(find_unsent_changes, self._state)
        if unsent:
            await run_until_first_done(self._sync(watch=False), asyncio.sleep(_FINAL_UPLOAD_S))
            unsent = await blocking.run(find_unsent_changes, self._state)
        if not unsent:
            return self._end(Exit.OK, "")
        reason = describe_unsent(self._state, unsent)
        failure = self._sync_screen.failure
        if failure and self._sync_code is not None:  # the upload failed before its time was up
            reason = f"{failure.rstrip('.')}. {reason}"
        return self._end(Exit.PROBLEMS, reason)

    def _end(self, code: int, reason: str) -> int:
        state = "unmounted" if self._is_mounted.is_set() else "stopped"
        self._screen.show_ended(str(self._state.directory), state, code, reason)
        return code
