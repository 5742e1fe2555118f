"""Writes the status file of a folder while it is synced, for ``aeorsync sync status``.

Changes are recorded in memory immediately, and a thread writes them to disk within a second. A
change of the folder's state is written before its event is reported. The final status is written
before the sync ends. If a write fails, the sync continues, because the file is only a report.

If a watching client's pass changes nothing but ``last_pass``, that time waits for the next write,
so that the disk can sleep.
"""

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from msgspec.structs import replace

from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import Exit
from aeorsync.device.folder.ledger.registry import (
    MAX_LISTED,
    DelayedPath,
    FolderRecord,
    FolderState,
    StatusRecord,
    StoredProblem,
)
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event, Failure, Outcome, Problem
from aeorsync.device.folder.status import Status
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.pace import Pace

_WRITE_INTERVAL_S: Final = 1.0


class StatusWriter:
    """Writes the status file of one folder. Used in one event loop."""

    def __init__(
        self, record: FolderRecord, folder: SyncFolder, cluster: str = "", *, is_real: bool
    ) -> None:
        """Read the last status. If ``is_real`` is false (a dry run), nothing is written."""
        self.pace = Pace()
        self._folder = folder
        self._is_real = is_real
        self._clock = SystemClock()
        self._status: Callable[[], Status] | None = None
        self._changed = asyncio.Event()
        self._lock = threading.Lock()
        self.settings_problem = ""  # for the next `record_start`
        self.switch_record(record, cluster)

    def switch_record(self, record: FolderRecord, cluster: str = "") -> None:
        """Load the status from another record. Call this only while the folder is closed."""
        folder = self._folder
        stored = record.read()
        last = stored or StatusRecord(
            local=str(folder.local), url=folder.remote.url, path=folder.remote.path
        )
        with self._lock:
            self.record = record
            self.status_record = replace(
                last.with_address(folder.remote.url, cluster),
                local=str(folder.local),
                profile=folder.profile,
                direction=folder.direction.value,
            )
            self._stored, self._is_unsaved = stored, False
        self._is_full_pass = True
        self._conflicts: dict[str, tuple[str, ...]] = {}
        self._problems: dict[str, Problem] = {}
        self._withheld: dict[str, Problem] = {}
        """What the current pass has reported. A pass that a hold stops has no outcome with it."""
        self._warnings: dict[str, StoredProblem] = {}
        self._waiting = self._downloads = self._pending = 0

    def record_start(
        self, failure: Failure | None = None, started_at: int = 0, pid: int = 0, command: str = ""
    ) -> None:
        """Record that the client has started but not completed a pass. Blocking.

        The arguments are those of a watching client; see `StatusRecord`.
        """
        if failure is not None:
            self._record_failure(failure)
        else:
            self.status_record = self.status_record.without_failure()
            self._update(
                state=FolderState.WAITING if self.status_record.last_pass else FolderState.NEW
            )
        self._update(is_starting=True, started_at=started_at, pid=pid, command=command)
        # 0.6.0 reads `can_pause`.
        self._update(can_pause=True, settings_problem=self.settings_problem)
        self._write()

    def record_stop(self, reason: str, exit_code: int, *, is_offline: bool) -> None:
        """Record that an error has ended the sync."""
        offline_since = self.status_record.offline_since or self._clock.now_ms()
        self.status_record = self.status_record.without_failure()
        if exit_code == Exit.MASS_DELETION:
            self._replace_withheld()
        self.set_fields(
            state=FolderState.OFFLINE if is_offline else FolderState.STOPPED,
            reason=reason,
            exit_code=exit_code,
            offline_since=offline_since if is_offline else 0,
            started_at=0,
            pid=0,
        )

    def _replace_withheld(self) -> None:
        """Store the withheld paths of a stopped pass. It has not checked the other problems."""
        label, before = events.ProblemReason.WITHHELD.value, self.status_record
        others = [one for one in before.problems if one.why != label]
        withheld = [StoredProblem(one.path, label, one.message) for one in self._withheld.values()]
        expected = {reason.value for reason in events.EXPECTED_REASONS}
        count = sum(one.why not in expected for one in others)
        self._update(
            problems=[*others, *withheld][:MAX_LISTED], problem_count=count + len(withheld)
        )

    def record_interruption(self) -> None:
        """Record that the user has stopped this watching client on purpose. Blocking."""
        # Use the stored status, because another process may have synced or forgotten the folder.
        with suppress(OSError):
            status_record = self.record.read()
            if status_record is not None and status_record.pid == os.getpid():
                self.record.write(replace(status_record, started_at=0, pid=0))

    def is_saved(self) -> bool:
        """Retry the last write if it failed, and return whether the status is saved. Blocking."""
        if self._is_unsaved:
            self._write()
        return not self._is_unsaved

    @asynccontextmanager
    async def write_in_background(self, status: Callable[[], Status]) -> AsyncIterator[None]:
        """Write status changes during the ``async with`` block, and once more at its end."""
        self._status = status
        self._load_ledger_status()
        writer = asyncio.create_task(self._write_forever())
        try:
            yield
        finally:
            writer.cancel()
            await asyncio.gather(writer, return_exceptions=True)
            self._status = None
            self._is_unsaved |= bool(self.status_record.started_at)  # for `last_pass`
            await self.write()

    def handle_event(self, event: Event) -> None:
        """Update the status from an event."""
        self.pace.record_activity()
        match event:
            case events.PassStarted(_, is_full):
                self._is_full_pass, self._withheld = is_full, {}
            case events.Problem(path, events.ProblemReason.WITHHELD):
                self._withheld[path] = event
            case events.Conflicted(path, copies):
                self._conflicts[path] = copies
            case events.Settled(path):
                self._conflicts.pop(path, None)
            case events.Mended(path):
                self._problems.pop(path, None)
            case events.Waiting():
                self._record_waiting(event)
            case events.Problem("", events.ProblemReason.DISK, message) if message.startswith(
                events.NOT_ALL_WATCHED
            ):
                # No pass reports this. The folder is still synced, so it is not counted.
                self._warnings[events.NOT_ALL_WATCHED] = StoredProblem(
                    "", events.ProblemReason.DISK.value, message
                )
            case events.PassEnded(outcome):
                self._record_outcome(outcome)
            case events.Offline() | events.Blocked():
                self._record_failure(event)
                self._changed.set()
            case events.Online() | events.Resumed() if self.status_record.cause:
                self.status_record = self.status_record.without_failure()
                self._update_status(is_starting=True)
            case _:
                pass

    def _record_failure(self, failure: Failure) -> None:
        status_record, now = self.status_record, self._clock.now_ms()
        is_offline = isinstance(failure, events.Offline)
        self._update(
            state=FolderState.OFFLINE if is_offline else FolderState.STOPPED,
            reason=failure.reason,
            exit_code=0,
            cause=failure.cause.value,
            since=status_record.since if status_record.cause == failure.cause.value else now,
            offline_since=(status_record.offline_since or now) if is_offline else 0,
        )

    def _record_waiting(self, event: events.Waiting) -> None:
        self._waiting, self._downloads = event.paths, event.downloads
        self._update_status(
            waiting=self._count_waiting(),
            bytes_left=event.bytes_left,
            late=[DelayedPath(one.path, one.why.value, one.done, one.size) for one in event.late],
        )

    def _count_waiting(self) -> int:
        """Return the number of paths left. A download that is also pending counts once."""
        return self._waiting + max(0, self._pending - self._downloads)

    def set_fields(self, **fields: Any) -> None:  # noqa: ANN401  # fields of `StatusRecord`
        """Change fields of the status, and schedule a write."""
        self._update(**fields)
        self._changed.set()

    def _update(self, **fields: Any) -> None:  # noqa: ANN401  # fields of `StatusRecord`
        self.status_record = replace(self.status_record, **fields)

    async def write(self) -> None:
        """Write the status file now."""
        await blocking.run(self._write)

    def _write(self) -> None:
        # Under a lock, so that an older status never replaces a newer one.
        with self._lock:
            status_record = self.status_record
            if not self._is_real or (status_record == self._stored and not self._is_unsaved):
                return
            try:
                self.record.write(status_record)
            except OSError:
                self._is_unsaved = True
            else:
                self._stored, self._is_unsaved = status_record, False

    def _record_outcome(self, outcome: Outcome) -> None:
        if self._is_full_pass:
            # Only a full pass finds all problems, so only then the old ones are dropped.
            self._problems.clear()
        # No event says that a conflict has left the old path of a moved directory.
        if self._is_full_pass or self._pending or (outcome.moved and self._conflicts):
            self._load_ledger_status()
        if any(problem.why is events.ProblemReason.HELD for problem in outcome.problems):
            self._problems |= self._withheld
        self._problems.update((problem.path, problem) for problem in outcome.problems)
        listed = sorted(self._conflicts.items())[:MAX_LISTED]
        self.status_record = self.status_record.without_failure()
        self._update_status(
            is_starting=False,
            last_pass=self._clock.now_ms(),
            conflict_count=len(self._conflicts),
            conflicts=[events.Conflicted(path, copies) for path, copies in listed],
            **self._problem_fields(),
        )
        if self.status_record.started_at and not outcome.changes:
            with self._lock:
                self._stored = self._stored and replace(
                    self._stored, last_pass=self.status_record.last_pass
                )

    def _problem_fields(self) -> dict[str, Any]:
        """Return the problem-related fields of the status."""
        problems = list(self._problems.values())
        return {
            "problem_count": sum(
                problem.why not in events.EXPECTED_REASONS for problem in problems
            ),
            "problems": [
                *self._warnings.values(),
                *(StoredProblem(p.path, p.why.value, p.message) for p in problems[:MAX_LISTED]),
            ],
        }

    def _update_status(self, **fields: Any) -> None:  # noqa: ANN401  # fields of `StatusRecord`
        """Change status fields and derive the state. A new state is written immediately."""
        was = self.status_record.state
        self.set_fields(**fields)
        if self.status_record.offline_since or self.status_record.cause:
            return
        failures = [
            one for one in self._problems.values() if one.why not in events.EXPECTED_REASONS
        ]
        if any(problem.why is not events.ProblemReason.CHANGING for problem in failures):
            state = FolderState.PROBLEMS
        elif failures or self._waiting or self.status_record.is_starting:
            state = FolderState.WAITING
        else:
            state = FolderState.CONFLICTS if self._conflicts else FolderState.SYNCED
        self.set_fields(state=state)
        if state is not was:
            self._write()

    def _load_ledger_status(self) -> None:
        """Read conflicts and waiting paths from the ledger; too slow for passes over few paths."""
        if self._status is not None:
            status = self._status()
            self._conflicts = {conflict.path: conflict.copies for conflict in status.conflicts}
            self._pending = status.waiting
            if status.moved_to is not None:
                self.status_record = self.status_record.moved(status.moved_to)
            self.set_fields(
                waiting=self._count_waiting(),
                deselected=status.deselected,
                other_tool_data=status.other_tool_data[:MAX_LISTED],
            )

    async def _write_forever(self) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            await self.write()
            await asyncio.sleep(_WRITE_INTERVAL_S)
