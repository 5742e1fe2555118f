"""Runs ``aeorsync backup run``: after the start, daily, and soon after access changes or a purge.

The command is a child process for which no thread waits, so a hanging disk delays neither requests
nor a stop. There is one child at a time. Pauses do not depend on the wall clock.
"""

import os
import sys
from asyncio import sleep
from typing import Final

from aeorsync.core.paths import SYSTEM, join
from aeorsync.core.times import DAY_MS
from aeorsync.errors import CorruptError
from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.storage.backup.state import BackupState, read_state
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.system import processes

# A change of these records makes a backup due. Sessions and link counters are left out, because
# ordinary use changes them all the time.
WATCHED_RECORDS: Final = [
    join(SYSTEM, name)
    for name in ("api-keys", "users", "passwords", "sso-links", "revocations", "members", "purges")
]
_MIN_PAUSE_S: Final = 20.0
_MAX_PAUSE_S: Final = 3600.0
_PAUSE_PER_RUN_TIME: Final = 10
"""The pause after a run is this many times as long as the run, within the limits above."""

log = get_logger(__name__)


async def backup_loop(monitor: BackupMonitor) -> None:
    """Update the backup whenever it is due. Each failure doubles the pause before the next run."""
    pause_s = _MIN_PAUSE_S
    while True:
        await sleep(pause_s)
        try:
            state = await blocking.run(read_state, monitor.data)
        except CorruptError:
            continue  # the attention list reports it
        if state is None or not state.is_automatic or not _is_due(monitor, state):
            pause_s = _MIN_PAUSE_S
            continue
        monitor.is_due = False  # first, so that a change during this run causes another
        began = monitor.wall.monotonic()
        try:
            await _run_backup(state.destination, str(monitor.data))
        except OSError as error:
            log.warning("the backup failed and will be retried", reason=str(error))
            monitor.is_due = True
            pause_s *= 2
        else:
            pause_s = _MIN_PAUSE_S
        run_s = monitor.wall.monotonic() - began
        pause_s = max(pause_s, _PAUSE_PER_RUN_TIME * run_s)
        pause_s = min(pause_s, _MAX_PAUSE_S)


def _is_due(monitor: BackupMonitor, state: BackupState) -> bool:
    """Whether the backup lacks a watched change or awaited files, failed, or is a day old."""
    have_files_arrived = state.was_receiving and not monitor.is_receiving
    if monitor.is_due or state.error or have_files_arrived:
        return True
    age_ms = monitor.wall.now_ms() - (state.good_ms or 0)
    was_clock_set_back = age_ms < 0
    return was_clock_set_back or age_ms >= DAY_MS


async def _run_backup(destination: str, data: str) -> None:
    """Run the command, and raise `OSError` if it fails."""
    await run_child("aeorsync", "backup", "run", destination, "-D", data)


async def run_child(module: str, *arguments: str) -> None:
    """Run a module that uses the backup's disk, and raise `OSError` if it fails."""
    child, stderr = processes.start_worker([sys.executable, "-P", "-m", module, *arguments])
    try:
        while child.poll() is None:  # noqa: ASYNC110  # a waiting thread would delay a stop
            await sleep(1)
        with child:  # closes its pipes
            if child.returncode:
                output = os.read(stderr, 65536).decode(errors="replace").strip()
                raise ChildProcessError(output or f"exit code {child.returncode}")
    finally:
        child.kill()  # the last backup stays whole
        os.close(stderr)
