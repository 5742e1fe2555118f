"""Records the additions that are equal on both sides, as on a laptop that already has the files.

This precedes all checks of the pass, which then count these files as synced. It works on a few
files at a time, and takes them out of the backlog (`stages.set_aside`). A crash leaves them
recorded, and the next run compares the others.

    both sides have                      result
    ---------------                      ------
    a directory                          it is recorded
    a file with the same content         it is recorded, and gets the server's date and mode
    a directory that has more readers    it stays in the pass, with all its contents
      on the server, or a file there
    anything else                        it stays in the pass
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from aeorsync.core.batches import batch_by_size
from aeorsync.core.reconcile import SyncPolicy
from aeorsync.device.folder.context import PassContext, ProgressCounter
from aeorsync.device.folder.disk.file_content import read_files
from aeorsync.device.folder.ledger import backlog
from aeorsync.device.folder.ledger.backlog import Addition
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Phase
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.remote import RemoteState, is_folder
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.moves import exposure
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.plan.planner import Planner
from aeorsync.device.folder.stages.execute import execute_steps
from aeorsync.device.folder.stages.new_remote_paths import NewRemotePaths
from aeorsync.runtime import blocking
from aeorsync.wire.limits import GIB

_BATCH_BYTES: Final = GIB


class EqualFiles:
    """Compares the local additions that were set aside with the server's additions.

    Attributes:
        kept_directories: The directories whose contents must stay in the pass.
    """

    def __init__(
        self,
        pair: SyncPair,
        context: PassContext,
        new_remote: NewRemotePaths,
        scan: Callable[[Iterable[str]], LocalChanges],
    ) -> None:
        """``scan`` examines some paths without their contents, and is blocking."""
        self._pair = pair
        self._context = context
        self._new_remote = new_remote
        self._scan = scan
        self.kept_directories: set[str] = set()

    async def record(self, changes: LocalChanges) -> None:
        """Record the equal entries. ``changes`` are those that were not set aside."""
        pair, context = self._pair, self._context
        directories = [path for path, change in changes.items() if is_folder(change.fingerprint)]
        self.kept_directories = await blocking.run(pair.ledger.pending_among, directories)
        total = await blocking.run(pair.backlog.count_found_on_server)
        progress = ProgressCounter(Phase.SCAN, context.report, total.paths, total.size)
        additions = pair.backlog.each_found(on_server=True)
        batches = batch_by_size(additions, lambda one: one.size, _BATCH_BYTES, backlog.SLICE_PATHS)
        while batch := await blocking.run(next, batches, None):
            await self._record_batch(batch)
            progress.add(len(batch), sum(addition.size for addition in batch))

    async def _record_batch(self, batch: list[Addition]) -> None:
        pair, context = self._pair, self._context
        changes, states, is_fresh = await blocking.run(self._examine, batch)
        directories = [path for path, change in changes.items() if is_folder(change.fingerprint)]
        equal = [path for path in directories if is_folder(states.get(path))]
        self.kept_directories.update(set(directories).difference(equal))
        if equal and not is_fresh:  # a fresh start merges all directories
            self.kept_directories |= await exposure.find_exposed_directories(context, equal)
        plan = await blocking.run(self._plan_equal, changes, states)
        await blocking.run(context.record_equal_paths, plan.state_updates)
        if plan.downloads:
            # Setting dates is part of this phase, and has no progress of its own.
            await execute_steps(pair, context.without_progress(), Plan(downloads=plan.downloads))
        synced = context.stats.synced_paths.intersection(addition.path for addition in batch)
        await blocking.run(pair.backlog.pop_found, synced)
        pair.forget_synced_paths(context.stats)
        context.urgent_changes.own_paths.clear()

    def _examine(self, batch: list[Addition]) -> tuple[LocalChanges, dict[str, RemoteState], bool]:
        """Return the entries of both sides, and whether this is a fresh start. Blocking."""
        ledger, paths = self._pair.ledger, [addition.path for addition in batch]
        states = self._new_remote.select_plain(ledger.pending_rows(paths))
        return self._scan(paths), states, ledger.journal.fresh_start is not None

    def _plan_equal(self, changes: LocalChanges, states: Mapping[str, RemoteState]) -> Plan:
        """Read the files that may be equal, and return the plan of those that are. Blocking."""
        pair, options = self._pair, self._pair.options
        planner = Planner(
            SyncPolicy(options.direction, options.delete_local, options.delete_remote),
            has_execute_bits=not pair.root.remembers_modes,
        )
        files = {}
        for path, state in states.items():
            change = changes.get(path)
            if change is None or change.fingerprint is None or not change.is_untracked:
                continue
            if local.is_within(path, self.kept_directories):
                continue
            if change.fingerprint.is_folder:
                planner.add_path(path, None, change, state)
            elif state.is_file and change.is_unread and change.fingerprint.size == state.size:
                files[path] = change.fingerprint
        for path, content in read_files(pair.root, files, keep_data=False).contents.items():
            if content.hash == states[path].content:
                change = replace(changes[path], content=content, is_unread=False)
                planner.add_path(path, None, change, states[path])
        return planner.finish()
