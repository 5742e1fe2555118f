"""Waits until the installed service has synced a folder.

The service runs in another environment than the command that installs it, so a pass of that
command proves nothing about it. The evidence is the folder's status note
(`service.folder_status`): a watching client that started after the installation has completed a
pass, and the transfers of large files that this pass has left running.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from aeorsync.config import service_environment
from aeorsync.config.folders import SyncFolder
from aeorsync.config.service_definitions import sync_service
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.text import on_one_line
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.registry import FolderState, StatusRecord
from aeorsync.device.folder.model.events import DelayReason
from aeorsync.device.service.folder_status import ClientState, FolderStatus, read_status
from aeorsync.device.service.user_records import find_folder_record
from aeorsync.device.setup.first_sync import WATCH_ALL_COMMAND
from aeorsync.errors import BusyError
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.pace import IDLE_POLL_S
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system.interface.services import ServiceManager

_POLL_S: Final = 0.25
_STALL_TIMEOUT_S: Final = 120.0
"""How long the service may show no progress."""
_RETRY_GRACE_S: Final = 5.0
"""How long the service may retry after an error before that is reported."""
_PAUSE_S: Final = IDLE_POLL_S + 1.0
"""Long enough for a watching client to notice a pause, even if it is idle."""
_RESUME_GRACE_S: Final = 10.0
"""How long a watching client gets to resume, before it is paused again."""
_COMMIT_GRACE_S: Final = 10.0
"""How long to wait for the pass that commits the last transfers. A busy folder is never idle."""


class ServiceCheck:
    """Checks one start of the service. Create it just before that start."""

    def __init__(self, folder: SyncFolder) -> None:
        self._folder = folder
        self._clock = SystemClock()
        self._started_at = self._clock.now_ms()
        self._may_pause_at = 0.0
        self._commit_deadline = 0.0
        self._status_before = find_folder_record(folder).read()

    def follow(self, manager: ServiceManager) -> Iterator[int]:
        """Yield the number of paths left until the service has synced, or raise `CommandError`."""
        progress, progress_at = None, self._clock.monotonic()
        while True:
            status = read_status(find_folder_record(self._folder))
            self._extend_commit_deadline(status)
            if status is not None and self._has_synced(status, manager):
                return
            if status is not None and not manager.replaces_running_process:
                self._restart_earlier_watcher(status)
            stored = None if status is None else status.status_record
            if stored is not None and progress != (now := _progress_counters(stored)):
                progress, progress_at = now, self._clock.monotonic()
                yield stored.waiting
            is_absent = status is None or status.client is ClientState.NONE
            is_stalled = self._clock.monotonic() - progress_at > _STALL_TIMEOUT_S
            if is_absent and (is_stalled or manager.has_failed(sync_service())):
                raise self._not_started_error(manager)
            if is_stalled:
                raise self._stalled_error(status, manager)
            asyncio.run(asyncio.sleep(_POLL_S))

    def _restart_earlier_watcher(self, status: FolderStatus) -> None:
        """Make a process of an earlier installation reload its login, since cron restarts none.

        Such a process may take the folder at any time, even after the new one has started.
        """
        is_watched = status.client in {ClientState.WATCHING, ClientState.WAITING}
        is_earlier = is_watched and status.status_record.started_at < self._started_at
        if is_earlier and self._clock.monotonic() >= self._may_pause_at:
            with suppress(BusyError), pause.request_pause(find_folder_record(self._folder).folder):
                asyncio.run(asyncio.sleep(_PAUSE_S))
            self._may_pause_at = self._clock.monotonic() + _RESUME_GRACE_S

    def _has_synced(self, status: FolderStatus, manager: ServiceManager) -> bool:
        """Whether the service has completed a pass; raises if it has failed."""
        stored, client = status.status_record, status.client
        if stored.started_at < self._started_at:
            if (
                client in {ClientState.WATCHING, ClientState.WAITING}
                and manager.replaces_running_process
            ):
                raise self._other_process_error(stored, manager)
            # A client that ends with an error leaves no start time.
            is_new = find_folder_record(self._folder).read() != self._status_before
            if client is ClientState.NONE and stored.exit_code and is_new:
                raise self._sync_failed_error(
                    stored.reason, status.exit_code, _restart_advice(manager, stored.reason)
                )
            return False
        # Just before its restart, the previous process may have found the folder in the settings.
        may_be_replaced = manager.replaces_running_process and not stored.exit_code
        if client is ClientState.NONE and not may_be_replaced:
            raise self._sync_failed_error(
                stored.reason, status.exit_code, _restart_advice(manager, stored.reason)
            )
        if client is ClientState.WAITING:
            waited_ms = self._clock.now_ms() - max(stored.since, stored.started_at)
            if waited_ms >= _RETRY_GRACE_S * 1000:
                raise self._sync_failed_error(
                    stored.reason, status.exit_code, _waiting_advice(status, manager)
                )
        if client is ClientState.WATCHING and stored.url != self._folder.remote.url:
            raise self._other_process_error(stored, manager)
        return client is ClientState.WATCHING and self._are_transfers_done(stored)

    def _are_transfers_done(self, stored: StatusRecord) -> bool:
        """Whether the large files, which are transferred between passes, have arrived."""
        if _is_transferring(stored):
            return False
        is_grace_over = self._clock.monotonic() >= self._commit_deadline
        return stored.state is not FolderState.WAITING or is_grace_over

    def _extend_commit_deadline(self, status: FolderStatus | None) -> None:
        """Count the grace period from the last time that the service was seen transferring."""
        if status is not None and _is_transferring(status.status_record):
            self._commit_deadline = self._clock.monotonic() + _COMMIT_GRACE_S

    def _sync_failed_error(self, reason: str, code: int, advice: str) -> CommandError:
        text = f"the service is installed, but has not synced {self._folder.local}"
        return CommandError(f"{text}: {reason.rstrip('.')}. {advice}", code)

    def _other_process_error(self, stored: StatusRecord, manager: ServiceManager) -> CommandError:
        reason = f"another aeorsync process watches it, through {stored.url}"
        return self._sync_failed_error(
            reason, Exit.DATA_LOCKED, _replace_process_advice(stored, manager)
        )

    def _not_started_error(self, manager: ServiceManager) -> CommandError:
        log = manager.read_log_tail(sync_service(), self._started_at)
        reason = escape_unprintable(on_one_line(log)) or "it did not start"
        return self._sync_failed_error(reason, Exit.FAILED, _restart_advice(manager, None))

    def _stalled_error(self, status: FolderStatus | None, manager: ServiceManager) -> CommandError:
        check = "To check on it, run `aeorsync sync status`."
        if status is not None and status.client is ClientState.RUNNING:
            reason = "a single run is syncing it"
            advice = f"End that process, and the service takes over. {check}"
            return self._sync_failed_error(reason, Exit.DATA_LOCKED, advice)
        reason = f"it has shown no progress for {_STALL_TIMEOUT_S:.0f} s"
        advice = f"{manager.permission_advice(None)} It keeps trying. {check}".lstrip()
        return self._sync_failed_error(reason, Exit.PROBLEMS, advice)


def _is_transferring(stored: StatusRecord) -> bool:
    return any(path.why != DelayReason.WRITING.value for path in stored.late)


def _progress_counters(stored: StatusRecord) -> tuple[int, int, int]:
    return stored.waiting, stored.bytes_left, sum(late.done for late in stored.late)


def _restart_advice(manager: ServiceManager, reason: str | None) -> str:
    restart = manager.restart_command(sync_service())
    if reason is not None and (setting := manager.permission_advice(reason)):
        return f"{setting} Then run `{restart}`."
    return (
        f"To see its output, run `{WATCH_ALL_COMMAND}`. When that works, run `{restart}` instead."
    )


def _replace_process_advice(stored: StatusRecord, manager: ServiceManager) -> str:
    end = manager.end_process_command(stored.pid)
    return f"Run `{end}`, then `{manager.restart_command(sync_service())}`."


def _waiting_advice(status: FolderStatus, manager: ServiceManager) -> str:
    if manager.permission_advice(status.status_record.reason):
        return _restart_advice(manager, status.status_record.reason)
    advice = [status.advice]
    if service_environment.file_path().exists():
        advice.append(
            f"Its proxy and certificate variables are in {service_environment.file_path()}."
        )
    if not manager.replaces_running_process:
        advice.append(
            "If it still uses old settings: "
            f"{_replace_process_advice(status.status_record, manager)}"
        )
    return " ".join(advice)
