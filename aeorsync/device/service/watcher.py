"""Keeps a folder of ``aeorsync sync --watch`` syncing through temporary failures.

The watcher opens the folder and syncs it until that fails. Only wrong usage or configuration ends
it (`failures.is_permanent`). After any other error it closes the folder, publishes the cause in
the status file, waits (`folder.watch.retry`) and opens the folder again.

While the folder is closed the watcher holds no lock and no descriptor in it. So the user can run
the commands that a message recommends, such as ``sync forget`` or a single ``sync``. A new login,
such a command, and the end of a pause (`folder.ledger.pause`) all cut the wait short.

A pause closes the folder in the same way, whether a command needs it or the user has asked for it
(`folder.ledger.user_pauses`). Transfers resume later where they stopped.

After ``sync forget`` the user may delete the files, so the watcher must not start a new sync. It
does not touch the folder or its record until the user has synced it again with the same options.

Meanwhile a heartbeat tells ``sync status`` that the status file is current
(`folder.ledger.heartbeat`).
"""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.config.hints import is_connection_failure
from aeorsync.config.target import TargetNode
from aeorsync.device.folder.ledger import heartbeat, pause
from aeorsync.device.folder.ledger.database import LedgerLostError
from aeorsync.device.folder.ledger.registry import FolderRegistry, StoredOptions
from aeorsync.device.folder.ledger.user_pauses import Pause, PauseReason, Pauses
from aeorsync.device.folder.local_checks.new_patterns import record_patterns
from aeorsync.device.folder.model.events import Noted, Paused, Report, Resumed
from aeorsync.device.folder.watch.retry import FIRST_PAUSE_S, Retry
from aeorsync.device.service.failures import (
    NODE_CHANGED_MESSAGE,
    explain_failure,
    is_permanent,
    sync_command,
)
from aeorsync.device.service.folder_group import run_until_first_done
from aeorsync.device.service.known_pair import KnownFolderAndCluster
from aeorsync.device.service.pass_options import pass_options
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.device.service.user_records import record_of
from aeorsync.errors import AeorError, BusyError, DeniedError, NodeChangedError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock

_POLL_S: Final = 0.5
_IDLE_HEARTBEAT_S: Final = 6.0
_MAX_ROAMING_PAUSE_S: Final = 5.0
"""The longest pause of a roaming client that is offline, so it notices a new network soon."""


class _ForgottenError(Exception):
    """The user has run ``sync forget`` for the folder."""


class Watcher:
    """Runs the attempts to sync one watched folder. Belongs to one event loop.

    Attributes:
        retry: Shared with the open folder, which waits for an unreachable server by itself.
        is_retired: Whether it is being stopped on purpose, so that the status reports no crash.
    """

    def __init__(
        self,
        folder: SyncFolder,
        registry: FolderRegistry,
        status: StatusWriter,
        find_node: Callable[[], TargetNode],
        report: Report,
    ) -> None:
        """``find_node`` reads the server's address and the key from the current login."""
        self.retry = Retry(report, self._explain_failure)
        self._folder = folder
        self._registry = registry
        self._status = status
        self._find_node = find_node
        self._report = report
        self._node: TargetNode | None = None
        self._pair = KnownFolderAndCluster(folder)
        self._started_at = SystemClock().now_ms()
        self._was_paused = False
        self._user_pause: Pause | None = None
        self._has_recorded_patterns = False
        self.is_retired = False
        self._is_roaming = False
        self._has_changed_node = False
        self._heartbeat = heartbeat.Heartbeat()
        self._heartbeat_lock = threading.Lock()
        self._responsible_for: Path | None = None

    async def run(self, sync: Callable[[TargetNode], Coroutine[Any, Any, object]]) -> None:
        """Call ``sync`` again whenever it fails, until cancelled; raise only a permanent error."""
        try:
            await run_until_first_done(self._sync_forever(sync), self._write_heartbeats_forever())
        finally:
            try:
                if self.is_retired:
                    await blocking.run_shielded(self._status.record_interruption)
            finally:
                self._responsible_for = None
                self._heartbeat.close()

    async def set_settings_problem(self, text: str) -> None:
        """Show a problem with ``aeorsync.toml`` in the status, or none if ``text`` is empty."""
        if text != self._status.settings_problem:
            self._status.settings_problem = text
            if self._responsible_for is not None:
                self._status.set_fields(settings_problem=text)
                await self._status.write()

    async def check_server(self, client: FolderClient) -> None:
        """Before the folder is opened again, make sure that its cluster responds."""
        self._is_roaming = client.is_roaming
        if self.retry.failure is not None or self._pair.has_lost_ledger or self._has_changed_node:
            await self._pair.require_cluster(client)
        self._has_changed_node = False
        await blocking.run(self._raise_if_forgotten)

    async def on_folder_opened(self) -> None:
        """Take over the status file, now that this process has locked the folder."""
        await blocking.run(self._raise_if_forgotten)
        await blocking.run(self._take_over_status_file)
        self.retry.record_opened()

    async def on_pass_ended(self) -> None:
        """Remember which folder and cluster were synced."""
        await blocking.run(
            self._pair.update_from_record, self._status.record, self._status.status_record
        )

    # Attempts

    async def _sync_forever(
        self, sync: Callable[[TargetNode], Coroutine[Any, Any, object]]
    ) -> None:
        while True:
            await self._wait_for_pause_to_end()
            try:
                await run_until_first_done(self._attempt_sync(sync), self._wait_until_paused())
            except _ForgottenError:
                await self._wait_until_synced_again()
            except NodeChangedError:
                # Starting again discards all that the open folder has learned from the old node.
                self._has_changed_node = True
                self._report(Noted("", NODE_CHANGED_MESSAGE))
                await asyncio.sleep(FIRST_PAUSE_S)
            except LedgerLostError as error:
                self._report(Noted("", error.message))
                await asyncio.sleep(FIRST_PAUSE_S)
            except Exception as error:
                if await blocking.run(self.is_forgotten):
                    continue
                if is_permanent(error, self._status.record):
                    raise
                seconds = self.retry.record_failure(error)
                if self._is_roaming and is_connection_failure(error):
                    seconds = min(seconds, _MAX_ROAMING_PAUSE_S)
                with suppress(OSError):  # the missing heartbeat shows that the status is stale
                    await blocking.run(self._publish_waiting_status)
                await self.retry.wait(seconds, self._wait_for_user_action)

    async def _attempt_sync(
        self, sync: Callable[[TargetNode], Coroutine[Any, Any, object]]
    ) -> None:
        await blocking.run(self._raise_if_forgotten)
        await blocking.run(self._select_record)
        if not await blocking.run(self._publish_waiting_status):
            raise BusyError("another aeorsync process is syncing this folder")
        await blocking.run(self._record_patterns)
        self._node = await blocking.run(self._current_node)
        await blocking.run(self._pair.require_folder)
        await sync(self._node)

    def _select_record(self) -> None:
        """Read the record again: another command may have changed or deleted it. Blocking."""
        self._status.switch_record(record_of(self._registry, self._folder))
        self._pair.update_from_record(self._status.record, self._status.status_record)

    def _record_patterns(self) -> None:
        """Record new patterns now, since the first scan may be far off. Blocking."""
        folder, record = self._folder, self._status.record
        if not self._has_recorded_patterns:
            last = self._status.status_record.options or StoredOptions()
            is_new = (last.include, last.exclude) != (folder.include, folder.exclude)
            with suppress(AeorError, OSError):  # opening the folder reports it
                if is_new and (folder.include or folder.exclude) and record.has_ledger:
                    record_patterns(record.ledger, folder.include, folder.exclude)
                self._has_recorded_patterns = True

    def _current_node(self) -> TargetNode:
        """Return the server and the key. A login that existed at the start may come back."""
        try:
            return self._find_node()
        except AeorError as error:
            if self._node is None:
                raise
            raise DeniedError(error.message) from error

    def _explain_failure(self, error: Exception) -> str:
        try:
            return explain_failure(error, self._folder, self._node)
        except AeorError, OSError:  # the advice depends on the logins, which cannot be read
            return explain_failure(error, self._folder, None)

    # After ``sync forget``

    def is_forgotten(self) -> bool:
        """Whether ``sync forget`` has dismissed this client. Blocking."""
        with self._heartbeat_lock:
            return self._heartbeat.is_dismissed()

    def _raise_if_forgotten(self) -> None:
        if self.is_forgotten():
            raise _ForgottenError

    async def _wait_until_synced_again(self) -> None:
        text = "this folder was forgotten, and is no longer synced. To resume, run"
        self._report(Noted("", f"{text} `{sync_command(self._folder)}`"))
        while True:
            await asyncio.sleep(heartbeat.INTERVAL_S)
            with suppress(OSError):
                if await blocking.run(self._adopt_new_record):
                    break
        self._reset_retry_state()

    def _adopt_new_record(self) -> bool:
        """Return whether the folder was synced again with this client's options. Blocking."""
        folder, pair = self._folder, KnownFolderAndCluster(self._folder)
        record = record_of(self._registry, folder)
        options = StoredOptions.from_options(pass_options(folder))
        stored = record.read()
        if stored is None or (stored.direction, stored.options) != (
            folder.direction.value,
            options,
        ):
            return False
        pair.update_from_record(record, stored)
        if pair.knows_folder:
            with self._heartbeat_lock:
                self._heartbeat.close()
                self._heartbeat, self._responsible_for = heartbeat.Heartbeat(), None
            self._pair = pair
        return pair.knows_folder

    # Waiting

    async def _wait_for_user_action(self) -> None:
        before = await blocking.run(self._read_login_and_start_time)
        while not await self._is_paused():
            await asyncio.sleep(_POLL_S)
            if await blocking.run(self._read_login_and_start_time) != before:
                return

    def _read_login_and_start_time(self) -> tuple[TargetNode | None, int | None]:
        """Return the values that a login, a single run or ``sync forget`` changes. Blocking."""
        node = stored = None
        with suppress(AeorError, OSError):
            stored = self._status.record.read()
            node = self._find_node()
        return node, None if stored is None else stored.started_at

    async def _is_paused(self) -> bool:
        is_paused = await blocking.run(self._read_pauses)
        if is_paused:
            self._was_paused = True
            self._status.pace.record_activity()  # wakes the reporter
        return is_paused

    def _read_pauses(self) -> bool:
        """Whether the user or a command has paused the folder. Blocking."""
        record = self._status.record
        with suppress(OSError):
            self._user_pause = Pauses(record.state_directory).find(self._folder.local)
        return self._user_pause is not None or pause.is_requested(record.folder)

    async def _wait_until_paused(self) -> None:
        while not await self._is_paused():  # noqa: ASYNC110 - another process asks for it
            await asyncio.sleep(self._status.pace.delay(_POLL_S))

    async def _wait_for_pause_to_end(self) -> None:
        """Wait for the end of a pause, if there is one; then start as a new process would."""
        shown: Paused | None = None
        while await self._is_paused():
            if (found := self._user_pause) is not None:
                if await blocking.run(self.is_forgotten):
                    return
                with suppress(OSError):  # the missing heartbeat shows that the status is stale
                    await blocking.run(self._publish_paused_status)
                is_metered = found.reason is PauseReason.METERED
                if shown != (event := Paused(found.reason, 0 if is_metered else found.until)):
                    self._report(shown := event)
            await asyncio.sleep(_POLL_S)
        if shown is not None:
            self._report(Resumed())
        if self._was_paused:
            self._reset_retry_state()

    def _publish_paused_status(self) -> None:
        """Show that a client is waiting, even if it was paused before it started. Blocking."""
        if self._responsible_for is None:
            self._select_record()
            if not self._status.record.is_running and not self.is_forgotten():
                self._status.record.create_directory()
            self._publish_waiting_status()
        self._record_patterns()

    def _reset_retry_state(self) -> None:
        self._was_paused, self._started_at = False, SystemClock().now_ms()
        self.retry = Retry(self._report, self._explain_failure)

    # The status file and the heartbeat

    def _publish_waiting_status(self) -> bool:
        """Record why syncing waits. Returns False if another process has the folder. Blocking."""
        record = self._status.record
        with self._heartbeat_lock:
            self._responsible_for = None
            if self._heartbeat.is_dismissed():
                return False
            if record.is_running:
                self._heartbeat.stand_by(record.folder)
                return False
            if self.retry.failure is not None:
                with suppress(OSError):
                    record.create_directory()
            is_responsible = self._heartbeat.claim(record.folder)
        if is_responsible:
            self._take_over_status_file()
        return True

    def _take_over_status_file(self) -> None:
        self._status.record_start(
            self.retry.failure,
            started_at=self._started_at,
            pid=os.getpid(),
            command=sync_command(self._folder),
        )
        self._responsible_for = self._status.record.folder
        self._write_heartbeat()

    async def _write_heartbeats_forever(self) -> None:
        while True:
            await asyncio.sleep(self._status.pace.delay(heartbeat.INTERVAL_S, _IDLE_HEARTBEAT_S))
            # This hangs with the folder's disk, and so stops the heartbeat.
            await blocking.run(os.access, self._folder.local, os.R_OK)
            await blocking.run(self._write_heartbeat)

    def _write_heartbeat(self) -> None:
        with self._heartbeat_lock:
            record = self._responsible_for
            if record is not None and self._heartbeat.claim(record):
                self._heartbeat.beat(is_current=self._status.is_saved())
