"""Executes the steps of a plan that concern online-only files, and removes them from the plan.

    the plan                                          what happens instead
    --------                                          --------------------
    downloads a file that need not be local           its row is written, as online-only
    deletes an online-only file                       its row is removed
    keeps an online-only file that must be local      it is downloaded
    writes conflict copies of an online-only file     the conflict is only recorded

A path that a program has created or opened for writing since the scan waits for the next pass.
"""

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Conflicted, Deleted, Event, Settled, Side
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.remote import RemoteState, is_folder
from aeorsync.device.folder.model.steps import Download, Plan
from aeorsync.device.folder.model.waits import Step
from aeorsync.device.folder.on_demand.chunk_ids import lacks_chunk_ids
from aeorsync.device.folder.on_demand.state import (
    LocalRules,
    MountBridge,
    is_online,
    to_online_state,
)


def apply_online_steps(context: PassContext, on_demand: MountBridge, plan: Plan) -> list[Event]:
    """Apply the table above to a plan, and return the events to report. Blocking."""
    if not (plan.has_steps or plan.state_updates):
        return []
    with context.recording(durable=False):
        return _OnlineSteps(context, on_demand, plan).apply()


class _OnlineSteps:
    def __init__(self, context: PassContext, on_demand: MountBridge, plan: Plan) -> None:
        self._context = context
        self._ledger = context.ledger
        self._plan = plan
        self._rules = LocalRules(context.ledger)
        self._open_for_writing = on_demand.paths_open_for_writing()
        self._filled = on_demand.filled_directories
        self._states: dict[str, RemoteState | None] = {}  # what becomes online-only, or goes
        self._postponed: set[str] = set()
        self._events: list[Event] = []

    def apply(self) -> list[Event]:
        plan = self._plan
        downloads = (*plan.downloads, *self._take_unchanged_files())
        plan.downloads = [kept for step in downloads if (kept := self._filter_download(step))]
        for step in plan.local_deletes:
            if step.fingerprint.is_online and self._is_untouched(step.path):
                self._states[step.path] = None
                self._context.stats.deleted_local += 1
                self._events.append(Deleted(step.path, Side.LOCAL))
        plan.local_deletes = [one for one in plan.local_deletes if not one.fingerprint.is_online]
        self._record_states()
        self._postpone_incomplete_steps()
        return self._events

    def _take_unchanged_files(self) -> list[Download]:
        """Turn the state updates of online-only files into downloads."""
        updates, steps = self._plan.state_updates, []
        for path, synced in list(updates.items()):
            if synced is not None and is_online(synced):
                del updates[path]
                if state := self._ledger.pending_state(path):
                    before = self._ledger.synced_state(path)
                    steps.append(Download(path, state, synced.fingerprint, before))
        return steps

    def _filter_download(self, step: Download) -> Download | None:
        """Return the download if it still has to be executed."""
        path, state = step.path, step.remote
        was_online = step.fingerprint is not None and step.fingerprint.is_online
        stays_online = (
            state.is_file
            and (was_online or step.fingerprint is None)
            and not self._rules.must_be_local(path)
            and names.path_error(path) is None
        )
        if not (was_online or stays_online):
            return step
        if not self._is_untouched(path):
            return None
        is_same = was_online and self._is_same_version(step.synced, state)
        if (
            is_same and self._ledger.online.is_unlinked(path)
        ) or not self._context.prepare_replacement(step, path):
            self._postponed.add(path)
        elif stays_online:
            self._states[path] = state
        else:
            self._context.online_downloads.add(path)
            return Download(path, state, None, None)
        return None

    @staticmethod
    def _is_same_version(synced: SyncedState | None, state: RemoteState) -> bool:
        return synced is not None and synced.version == state.version

    def _is_untouched(self, path: str) -> bool:
        """Whether nothing local is at a path. Otherwise, postpone the path."""
        if path in self._open_for_writing or self._context.root.exists(path):
            self._postponed.add(path)
        return path not in self._postponed

    def _record_states(self) -> None:
        states, conflicts = self._states, self._ledger.journal.conflicts
        for path, state in states.items():
            self._plan.conflict_updates.pop(path, None)
            if state is not None and state.losers:
                conflicts.update({path: sum(loser.deleted for loser in state.losers)})
                self._events.append(Conflicted(path, ()))
            elif path in conflicts:
                conflicts.remove([path])
                self._events.append(Settled(path))
        self._context.record_synced(
            {at: None if one is None else to_online_state(one) for at, one in states.items()}
        )
        self._ledger.online.remove_unlinked(states)
        self._filled.update(local.parent(at) for at, one in states.items() if one is not None)

    def _postpone_incomplete_steps(self) -> None:
        """Postpone what lacks chunk ids, and keep the directories that still show files."""
        plan, postponed = self._plan, self._postponed
        postponed.update(step.path for step in plan.downloads if lacks_chunk_ids(step.remote))
        postponed.update(at for at, one in plan.conflict_updates.items() if lacks_chunk_ids(one))
        # The pull would notice a writer too, but only after moving its file aside for a moment.
        replaced = [step.path for step in plan.downloads if not step.has_same_content]
        replaced += [step.path for step in plan.local_deletes]
        postponed.update(path for path in replaced if path in self._open_for_writing)
        removed = [step.path for step in plan.local_deletes if is_folder(step.fingerprint)]
        removed += [
            step.path
            for step in plan.downloads
            if is_folder(step.fingerprint) and not is_folder(step.remote)
        ]
        occupied = {path for path in removed if self._ledger.online.paths_below(path)}
        needed = local.ancestor_folders(postponed).intersection(removed)
        skipped = postponed | occupied | needed
        kinds = Step.DOWNLOAD | Step.LOCAL_DELETE | Step.STATE_UPDATE | Step.CONFLICT_UPDATE
        plan.remove_steps(kinds, skipped.__contains__)
        self._context.remaining.retry_paths |= postponed
