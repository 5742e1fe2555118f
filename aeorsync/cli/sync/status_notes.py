"""Writes the status note of a folder while it is synced, for ``aeorsync sync status``.

Changes are noted in memory at once, and written to disk by a thread within a second. A change of
the folder's state is written before its event is reported, and the last note before the sync ends.
If the disk refuses a note, the sync goes on: the note is only a report.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import msgspec

from aeorsync.config.folders import SyncFolder
from aeorsync.folder.ledger.registry import MAX_LISTED, FolderRecord, Late, Note, State, Trouble
from aeorsync.folder.model import events
from aeorsync.folder.model.events import Event, Outcome, Problem
from aeorsync.folder.session import Status
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import SystemClock

_EVERY_S: Final = 1.0


class StatusWriter:
    """Writes the status note of one folder. Used in one event loop."""

    def __init__(
        self, place: FolderRecord, folder: SyncFolder, cluster: str = "", *, is_real: bool
    ) -> None:
        """Read the last note; with ``is_real`` false, as for a dry run, none is ever written."""
        self._place = place
        self._is_real = is_real
        self._clock = SystemClock()
        self._status: Callable[[], Status] | None = None
        self._news = asyncio.Event()
        self._turn = threading.Lock()
        self._is_full = True
        self._conflicts: dict[str, tuple[str, ...]] = {}
        self._problems: dict[str, Problem] = {}
        self._remarks: dict[str, Trouble] = {}
        self._waiting = self._pending = 0
        last = place.read() or Note(
            local=str(folder.local), url=folder.remote.url, path=folder.remote.path
        )
        self.note = msgspec.structs.replace(
            last.by(folder.remote.url, cluster),
            local=str(folder.local),
            profile=folder.profile,
            direction=folder.direction.value,
        )

    @asynccontextmanager
    async def writing(self, status: Callable[[], Status]) -> AsyncIterator[None]:
        """Write changes of the note during the ``async with`` block, and the note at its end."""
        self._status = status
        self._take_status()
        writer = asyncio.create_task(self._write_on())
        try:
            yield
        finally:
            writer.cancel()
            await asyncio.gather(writer, return_exceptions=True)
            self._status = None
            await self.write()

    def take(self, event: Event) -> None:
        """Update the note by an event."""
        match event:
            case events.PassStarted(_, is_full):
                self._is_full = is_full
            case events.Conflicted(path, copies):
                self._conflicts[path] = copies
            case events.Settled(path):
                self._conflicts.pop(path, None)
            case events.Mended(path):
                self._problems.pop(path, None)
                if not path:  # the records can be written again; that is told after the pass
                    self._change(**self._trouble())
            case events.Waiting():
                self._take_waiting(event)
            case events.Problem("", events.Why.DISK, message):
                # Told between passes: the folder is kept all the same, so it does not count.
                self._remarks[message] = Trouble("", events.Why.DISK.value, message)
            case events.PassEnded(outcome):
                self._take_outcome(outcome)
            case events.Offline(reason):
                since = self.note.offline_since or self._clock.now_ms()
                self.set(state=State.OFFLINE, reason=reason, offline_since=since)
            case _:
                pass

    def _take_waiting(self, event: events.Waiting) -> None:
        self._waiting = event.paths
        self._change(
            waiting=event.paths + self._pending,
            bytes_left=event.bytes_left,
            late=[Late(one.path, one.why.value, one.done, one.size) for one in event.late],
        )

    def set(self, **facts: Any) -> None:  # noqa: ANN401  # fields of `Note`
        """Change fields of the note."""
        self.note = msgspec.structs.replace(self.note, **facts)
        self._news.set()

    async def write(self) -> None:
        """Write the note now."""
        if not self._is_real:
            return
        await bridge.run(self._write)

    def _write(self) -> None:
        # Under a lock, so that an older note never replaces a newer one.
        with self._turn, suppress(OSError):
            self._place.write(self.note)

    def _take_outcome(self, outcome: Outcome) -> None:
        if self._is_full:
            # Only a full pass finds all problems, so only then the old ones are dropped.
            self._problems.clear()
        if self._is_full or self._pending:
            self._take_status()
        self._problems.update((problem.path, problem) for problem in outcome.problems)
        listed = sorted(self._conflicts.items())[:MAX_LISTED]
        self._change(
            reason="",
            exit_code=0,
            offline_since=0,
            last_pass=self._clock.now_ms(),
            conflict_count=len(self._conflicts),
            conflicts=[events.Conflicted(path, copies) for path, copies in listed],
            **self._trouble(),
        )

    def _trouble(self) -> dict[str, Any]:
        """Return the fields of the note that tell of problems."""
        problems = list(self._problems.values())
        return {
            "problem_count": sum(problem.why not in events.AS_WANTED for problem in problems),
            "problems": [
                *self._remarks.values(),
                *(Trouble(p.path, p.why.value, p.message) for p in problems[:MAX_LISTED]),
            ],
        }

    def _change(self, **facts: Any) -> None:  # noqa: ANN401  # fields of `Note`
        """Change fields of the note and derive the state; a new state is written at once."""
        was = self.note.state
        self.set(**facts)
        if self.note.offline_since:
            return
        failures = [one for one in self._problems.values() if one.why not in events.AS_WANTED]
        if any(problem.why is not events.Why.CHANGING for problem in failures):
            state = State.PROBLEMS
        elif failures or self._waiting:
            state = State.WAITING
        else:
            state = State.CONFLICTS if self._conflicts else State.SYNCED
        self.set(state=state)
        if self._is_real and state is not was:
            self._write()

    def _take_status(self) -> None:
        """Read conflicts and waiting paths from the ledger; too slow for passes over few paths."""
        if self._status is not None:
            status = self._status()
            self._conflicts = {conflict.path: conflict.copies for conflict in status.conflicts}
            self._pending = status.waiting
            self.set(waiting=self._waiting + self._pending)

    async def _write_on(self) -> None:
        while True:
            await self._news.wait()
            self._news.clear()
            await self.write()
            await asyncio.sleep(_EVERY_S)
