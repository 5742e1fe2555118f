"""Reports the state of a synced folder to its cluster, for ``aeorsync devices list``.

A report is sent within a second of a new state or a finished pass, every `REPORT_INTERVAL_S`
otherwise, and when the client exits. During a sync, reports use a connection of their own. Their
failures are ignored, so they never disturb syncing. The replies say what needs attention
(`attention`), and whether the server has lost content (`folder.stages.repair`).

A report names the path on the server and nothing else. Of a path inside a private folder it names
only the private folder's root. No report is sent until the client knows which case applies.
"""

import asyncio
import math
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync import __version__
from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.private_key import PrivateKey, read_key
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderRegistry,
    FolderState,
    StatusRecord,
)
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.device.folder.model import events
from aeorsync.device.folder.watch.retry import cause_of
from aeorsync.device.service.attention import store_attention
from aeorsync.device.service.failures import exit_code
from aeorsync.device.service.mounts import mount_records
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, loop_time
from aeorsync.system import files, user
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.device_reports import (
    MAX_KNOWN_FOLDERS,
    MAX_TEXT,
    REPORT_INTERVAL_S,
    Cause,
    FolderReport,
    ReportReply,
    ReportRequest,
    SyncState,
)

CHECK_INTERVAL_S: Final = 1.0
_REQUEST_TIMEOUT_S: Final = 10.0
_FINAL_TIMEOUT_S: Final = 2.0
"""The longest time by which the last report delays the exit."""
_ID_CONTEXT: Final = "aeorsync 2026 device report id v1"


class FolderCondition(msgspec.Struct, frozen=True):
    """The part of a report that changes while a client runs."""

    state: SyncState
    cause: str = Cause.NONE
    paths: int = 0


_STARTING: Final = FolderCondition(SyncState.SYNCING, Cause.STARTING)
_PAUSED: Final = FolderCondition(SyncState.PAUSED, Cause.COMMAND)
_EXITED: Final = FolderCondition(SyncState.STOPPED, Cause.EXITED)
_FORGOTTEN: Final = FolderCondition(SyncState.STOPPED, Cause.FORGOTTEN)
_UNREPORTED_CAUSES: Final = frozenset(
    one.value for one in (events.Cause.BUSY, events.Cause.UNTRUSTED, events.Cause.OTHER_CLUSTER)
)
"""Another process has the folder and reports it, or the server is not the folder's cluster."""


def condition_of_status(status: StatusRecord) -> FolderCondition:
    """Return the condition of a folder whose client is working and has completed a pass."""
    reasons = [problem.why for problem in status.problems]
    if events.ProblemReason.HELD.value in reasons:
        return FolderCondition(SyncState.HELD, Cause.DELETIONS)
    if status.state is FolderState.PROBLEMS:
        is_withheld = reasons.count(events.ProblemReason.WITHHELD.value) == status.problem_count
        cause = Cause.WITHHELD if is_withheld else Cause.PROBLEMS
        return FolderCondition(SyncState.HELD, cause, status.problem_count)
    if status.is_starting:
        return _STARTING
    if status.state in {FolderState.SYNCED, FolderState.CONFLICTS}:
        cause = Cause.CONFLICTS if status.conflict_count else Cause.NONE
        return FolderCondition(SyncState.IN_SYNC, cause, status.conflict_count)
    return FolderCondition(SyncState.SYNCING, Cause.CHANGES, status.waiting)


def condition_of_error(error: Exception) -> FolderCondition:
    """Return the condition of a folder whose client exits with an error."""
    code = exit_code(error)
    if code == Exit.MASS_DELETION:
        return FolderCondition(SyncState.HELD, Cause.DELETIONS)
    if code == Exit.PAUSED:
        return _EXITED
    if code == Exit.LOCKED:
        return FolderCondition(SyncState.STOPPED, Cause.PRIVATE)
    if code in {Exit.FAILED, Exit.USAGE, Exit.CONFIG}:
        return FolderCondition(SyncState.STOPPED, Cause.ERROR)
    return FolderCondition(SyncState.STOPPED, cause_of(error).value)


class Reporter:
    """Sends the reports about one folder. Belongs to one event loop."""

    def __init__(
        self,
        folder: SyncFolder,
        status: StatusWriter,
        connect: Callable[[], FolderClient],
        is_forgotten: Callable[[], bool],
        identify_login: Callable[[], str],
    ) -> None:
        """The functions may block. ``connect`` returns a new client for the current login."""
        self._folder = folder
        self._status = status
        self._connect = connect
        self._is_forgotten = is_forgotten
        self._identify_login = identify_login
        self._login_id = ""  # that of the sync when the last report was sent
        self._client: FolderClient | None = None
        self._final_client: FolderClient | None = None
        self._run_id = randomness.token_hex(8)
        self._sequence = 0
        self._client_id = ""
        self._key: PrivateKey | None = None
        self._is_plain = False  # whether the folder is known not to be private
        self._has_sent_known_folders = False
        self._server_damage = ""  # `ReportReply.damage` of the last reply
        # The status record may still describe an earlier run, so these come from events.
        self._passes = 0
        self._has_compared = False
        self._failure: events.Failure | None = None
        self._attempted: tuple[FolderCondition, int] | None = None
        self._repeat_at_s = -math.inf

    def handle_event(self, event: events.Event) -> None:
        """Track the passes and failures of this run."""
        match event:
            case events.PassStarted():
                self._is_plain = not self._status.status_record.is_private
            case events.PassEnded():
                self._passes += 1
                self._has_compared, self._failure = True, None
            case events.Offline() | events.Blocked():
                self._has_compared, self._failure = False, event
            case events.Online() | events.Resumed():
                self._failure = None
            case _:
                pass

    def adopt_for_final_report(self, client: FolderClient) -> None:
        """Take over a connected client that the sync no longer needs. `running` closes it."""
        self._final_client = client

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Send reports during the block, and a last one that says how it ended."""
        task = asyncio.create_task(self._report_forever())
        final: FolderCondition | None = None
        try:
            yield
            final = self._condition_from_events()
        except asyncio.CancelledError:
            is_unreported = self._condition_from_events().cause in _UNREPORTED_CAUSES
            final = None if is_unreported or isinstance(self._failure, events.Offline) else _EXITED
            raise
        except Exception as error:
            final = condition_of_error(error)
            raise
        finally:
            await cancel_and_wait([task])
            try:
                if self._final_client is not None:
                    await self._disconnect()
                    self._client, self._final_client = self._final_client, None
                if final is not None and final.cause not in _UNREPORTED_CAUSES:
                    await self._send_final(final)
            finally:
                await self._disconnect()

    async def _report_forever(self) -> None:
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            due_in_s = min(self._repeat_at_s - loop_time(), REPORT_INTERVAL_S)
            await self._status.pace.wait_while_idle(max(0, due_in_s))
            await self.report_if_due(loop_time())

    async def report_if_due(self, now_s: float) -> None:
        """Send a report if there is news, or if the last one must be repeated."""
        condition = await blocking.run(self._read_interruption)
        if condition is not None:
            self._has_compared, self._failure = False, None
        condition = condition or self._condition_from_events()
        is_repeat = self._attempted == (condition, self._passes)
        if condition.cause in _UNREPORTED_CAUSES or (is_repeat and now_s < self._repeat_at_s):
            return
        if is_repeat:  # another folder may have been forgotten, and has no client to say so
            self._has_sent_known_folders = False
        self._attempted = condition, self._passes
        self._repeat_at_s = now_s + REPORT_INTERVAL_S
        if self._login_id != self._status.status_record.login_id:
            self._login_id = self._status.status_record.login_id
            await self._disconnect()  # its replies are meant for the previous login
        try:
            await self._send(condition, _REQUEST_TIMEOUT_S)
        except AeorError, OSError, TimeoutError:
            await self._disconnect()  # the next report uses the login and address of its time
        else:
            if condition == _FORGOTTEN:
                self._repeat_at_s = math.inf  # once is enough

    def _read_interruption(self) -> FolderCondition | None:
        """Return the condition if another command has paused or forgotten the folder. Blocking."""
        # This hangs with the folder's disk, and so stops the reports.
        os.access(self._folder.local, os.R_OK)
        if self._is_forgotten():
            return _FORGOTTEN
        record = self._status.record
        with suppress(OSError):
            if requested := Pauses(record.state_directory).find(self._folder.local):
                return FolderCondition(SyncState.PAUSED, requested.reason.value)
        return _PAUSED if pause.is_requested(record.folder) else None

    def _condition_from_events(self) -> FolderCondition:
        if self._failure is not None:
            return FolderCondition(SyncState.STOPPED, self._failure.cause.value)
        return condition_of_status(self._status.status_record) if self._has_compared else _STARTING

    async def _send_final(self, condition: FolderCondition) -> None:
        if not await blocking.run(self._is_forgotten):
            with suppress(AeorError, OSError, TimeoutError):
                await self._send(condition, _FINAL_TIMEOUT_S, is_final=True)

    async def _send(
        self, condition: FolderCondition, timeout_s: float, *, is_final: bool = False
    ) -> None:
        request = await blocking.run(self._build_request, condition, is_final=is_final)
        if request is None:
            return
        if self._client is None:
            self._client = await blocking.run(self._connect)
        async with asyncio.timeout(timeout_s):
            reply = await self._client.call("POST", "/devices/reports", request)
        self._has_sent_known_folders = True
        address = self._client.current_address
        with suppress(AeorError, OSError, msgspec.ValidationError):
            parsed = msgspec.convert(reply, ReportReply)
            await blocking.run(self._store_attention, parsed.attention, address, is_final=is_final)
            if not is_final and (damage := parsed.damage or "") != self._server_damage:
                await blocking.run(self._request_full_pass)
                self._server_damage = damage

    def _request_full_pass(self) -> None:
        """Have a watching client compare everything, and so repair the server. Blocking."""
        if self._status.record.has_ledger:
            with Ledger(self._status.record.ledger) as ledger:
                ledger.journal.needs_rescan = True

    def _store_attention(
        self, items: list[AttentionItem], address: str, *, is_final: bool
    ) -> None:
        """Store the list in a reply, unless the user has logged out since. Blocking."""
        login_id = self._status.status_record.login_id
        if items and login_id != self._identify_login():
            return
        store_attention(
            login_id, self._status.record, items, reported_by=address, is_final=is_final
        )

    async def _disconnect(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            await client.close()

    def _build_request(
        self, condition: FolderCondition, *, is_final: bool
    ) -> ReportRequest | None:
        """Return the next request; None if the folder cannot be reported. Blocking."""
        if (path := self._find_public_path()) is None:
            return None
        state, folder = app_directory("XDG_STATE_HOME"), self._folder
        client_id = self._client_id = self._client_id or _identify_client(state)
        self._sequence += 1
        try:
            report = FolderReport(
                client_id=client_id,
                name="".join(filter(str.isprintable, user.host_name()))[:MAX_TEXT],
                system=user.system_name()[:MAX_TEXT],
                version=__version__,
                folder_id=_identify_folder(
                    client_id, str(folder.local), self._status.status_record.path, self._key
                ),
                path=path,
                state=condition.state,
                cause=str(condition.cause),
                count=condition.paths,
                run_id=self._run_id,
                sequence=self._sequence,
                is_final=is_final,
            )
        except ValueError:  # the path is too long
            return None
        known = None if self._has_sent_known_folders else _known_folder_ids(state, client_id)
        return ReportRequest(report, known)

    def _find_public_path(self) -> str | None:
        """Return the part of the remote path that nodes may know; None if unsure. Blocking."""
        self._key = _read_key_if_possible(self._status.record) or self._key
        if self._key is not None:
            return self._key.root
        status = self._status.status_record
        was_synced_plain = status.last_pass and not (status.is_private or self._folder.private)
        self._is_plain = self._is_plain or bool(was_synced_plain)
        return status.current_path if self._is_plain else None


def _read_key_if_possible(record: FolderRecord) -> PrivateKey | None:
    with suppress(AeorError):
        return read_key(record.folder)
    return None


def _identify_client(state: Path) -> str:
    """Return an id of this computer and its state directory. Blocking.

    It is not stored in a file, which syncing a home directory would copy to other computers. It
    does not depend on the host name, which may change with the network.
    """
    inode = 0
    with suppress(OSError):
        inode = files.stat(state, follow_symlinks=True).st_ino
    return _derive_id(user.machine_id(), os.fsencode(state), b"%d" % inode)


def _identify_folder(client_id: str, local: str, path: str, key: PrivateKey | None) -> str:
    """Return the id of a synced folder. Without its key, the id cannot confirm a guessed name."""
    secret = b"" if key is None else key.secret
    return _derive_id(secret, client_id.encode(), os.fsencode(local), os.fsencode(path))


def _known_folder_ids(state: Path, client_id: str) -> list[str] | None:
    """Return the ids of all folders that have a record; None if there are too many. Blocking."""
    known = {
        _identify_folder(client_id, status.local, status.path, _read_key_if_possible(record))
        for record, status in (*FolderRegistry(state).all(), *mount_records(state))
    }
    return sorted(known) if len(known) <= MAX_KNOWN_FOLDERS else None


def _derive_id(*parts: bytes) -> str:
    return blake3(b"\0".join(parts), derive_key_context=_ID_CONTEXT).hexdigest(8)
