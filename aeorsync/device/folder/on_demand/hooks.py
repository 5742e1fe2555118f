"""The points at which a pass calls this package."""

from collections.abc import Collection, Container, Iterable
from contextlib import suppress

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import LocalChange, LocalChanges
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import PendingChanges
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.observe.unseen import VersionStatus
from aeorsync.device.folder.on_demand import chunk_ids, download_space, lost, missing, steps
from aeorsync.device.folder.on_demand.listing import OnlineListing
from aeorsync.device.folder.on_demand.state import MountBridge, is_online
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files

_SAVE_RECHECK_S = 5.0


class PassHooks:
    """Adjusts the passes of a backing folder. Only a mount loads this module."""

    def __init__(self, on_demand: MountBridge, options: Options) -> None:
        self._on_demand = on_demand
        self._options = options

    def new_listing(self, context: PassContext) -> OnlineListing:
        """Return the store for the new remote files of a pass."""
        return OnlineListing(context, self._options, self._on_demand)

    def correct_changes(
        self,
        context: PassContext,
        found: LocalChanges,
        scanned: Collection[str] | None,
    ) -> dict[str, LocalChange]:
        """Return the true changes among those that a scan has found. Blocking."""
        return missing.correct_changes(context, found, scanned)

    async def add_chunk_ids(
        self, context: PassContext, pending: PendingChanges, changed: Container[str]
    ) -> PendingChanges:
        """Return the pending changes, with chunk ids wherever the pass may download."""
        return await chunk_ids.add_chunk_ids(context, self._on_demand, pending, changed)

    async def correct_status(
        self, context: PassContext, status: VersionStatus, unreported_edits: Collection[str]
    ) -> VersionStatus:
        """Return the status to plan with, corrected for online-only files."""
        return await blocking.run(
            lost.correct_status, context, status, unreported_edits, self._on_demand.read_cached
        )

    def make_local_if_cached(self, context: PassContext, path: str) -> None:
        """Turn an online-only file into a local one, if all of it is cached. Blocking."""
        if is_online(context.ledger.synced_state(path)):
            read = self._on_demand.read_cached
            lost.recover_from_cache(context.root, context.ledger, path, read)

    def paths_open_for_writing(self) -> Container[str]:
        """Return the files that programs have opened for writing through the mount."""
        return self._on_demand.paths_open_for_writing()

    @property
    def is_out_of_space(self) -> bool:
        """Whether new directories must be uploaded now, although they are still growing."""
        return self._on_demand.is_out_of_space

    def find_unfinished_saves(self, changed: Container[str]) -> list[Wait]:
        """Return a wait for each changed file that is still being saved."""
        return [
            Wait(waits.STILL_WRITTEN, path, seconds=_SAVE_RECHECK_S)
            for path in self._on_demand.paths_being_saved()
            if path in changed
        ]

    async def apply_online_steps(self, context: PassContext, plan: Plan) -> None:
        """Apply the steps for online-only files, and drop the downloads that do not fit."""
        bridge = self._on_demand
        bridge.last_pass = context
        planned = paths_of(plan.downloads)
        planned.update(paths_of(plan.local_deletes))
        for event in await blocking.run(steps.apply_online_steps, context, self._on_demand, plan):
            context.report(event)
        bridge.changed_directories.update(map(local.parent, planned & context.stats.synced_paths))
        if bridge.changed_directories:
            await blocking.run(_touch_directories, context.root, bridge.changed_directories)
            bridge.changed_directories = set()
        if plan.downloads and (make_room := bridge.make_room) is not None:
            new = await blocking.run(download_space.find_new_downloads, context, plan)
            available = make_room(sum(step.remote.size for step in new))
            download_space.drop_downloads_beyond(context, plan, new, available)

    async def finish_pass(self, context: PassContext, plan: Plan, *, is_full: bool) -> None:
        """Create the directories of new files, and record that a pass has executed its plan."""
        if not plan.needs_full_pass:  # otherwise the ignore rules may be incomplete
            if is_full or self._on_demand.filled_directories:
                await blocking.run(self._create_directories, context, is_full=is_full)
            if is_full:
                await blocking.run(setattr, context.ledger.journal, "is_listed", True)  # noqa: FBT003
        self._on_demand.pass_ended.set()

    def _create_directories(self, context: PassContext, *, is_full: bool) -> None:
        bridge = self._on_demand
        folders = context.ledger.online.directories() if is_full else bridge.filled_directories
        bridge.filled_directories = missing.create_implicit_directories(context, folders)


def _touch_directories(root: SafeRoot, paths: Iterable[str]) -> None:
    """Set the modification times of those directories that exist to now. Blocking.

    The disk cannot do that when an online-only file arrives or goes, and programs such as Git do
    not list a directory again while its time is unchanged.
    """
    for path in paths:
        with suppress(AeorError, OSError), root.open_directory(path) as folder:
            files.set_times(folder.handle, SystemClock().now_ns())
