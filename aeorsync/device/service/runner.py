"""Syncs one folder, once or continuously.

Each folder has a `FolderRunner`. The runners share one event loop (`folder_group`), and a failure
in one folder does not stop the others.

A runner opens the server connection, the folder and the ledger, runs
sync passes, and reports them to the screen and the status file. In a terminal it asks before a
mass deletion. A single run ends at the first error, with an exit code from `failures`. With
``--watch``, a `watcher.Watcher` retries.
"""

import asyncio
import dataclasses
import re
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace

from aeorsync.client.call import RETRY_TIMEOUT_S
from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.config.roaming import roaming_for
from aeorsync.config.settings_file import set_remote_path
from aeorsync.config.target import TargetNode, resolve_target
from aeorsync.config.values import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.core.modes import READ_BITS
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.database import LedgerLostError
from aeorsync.device.folder.ledger.lock import FolderLock
from aeorsync.device.folder.ledger.private_key import read_key
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry, StoredOptions
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.device.folder.lending.switch import is_lending
from aeorsync.device.folder.local_checks.private_folders import PrivateFolderError, PrivateFolders
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.top_directory import create_local_top, fetch_closed_bits
from aeorsync.device.service.attention import identify_login
from aeorsync.device.service.download_only import flag_unsent_edits
from aeorsync.device.service.failures import (
    NODE_CHANGED_MESSAGE,
    NotAFolderError,
    exit_code,
    exit_code_for_outcome,
    explain_failure,
    is_mistyped_private_path,
)
from aeorsync.device.service.folder_group import run_until_first_done
from aeorsync.device.service.folder_status import describe_pause
from aeorsync.device.service.moved_paths import inherit_path
from aeorsync.device.service.overlaps import (
    refuse_other_users_overlaps,
    refuse_overlaps,
    write_sync_marker,
)
from aeorsync.device.service.pass_options import pass_options
from aeorsync.device.service.private_marking import mark_private
from aeorsync.device.service.record_lookup import find_record_and_cluster, find_root
from aeorsync.device.service.reporter import Reporter
from aeorsync.device.service.screen import FILE_EVENTS, Screen
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.device.service.user_records import record_of
from aeorsync.errors import (
    AeorError,
    BusyError,
    NodeChangedError,
    StartupError,
)
from aeorsync.remote.bandwidth import BandwidthLimit
from aeorsync.runtime import blocking, presence
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.system import files

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer
    from aeorsync.device.folder.model.options import Options
    from aeorsync.device.service.watcher import Watcher


_PAUSE_POLL_S: Final = 0.5
_REOPEN_POLL_S: Final = 0.1
_REOPEN_TIMEOUT_S: Final = 3.0
"""How long the service may take to reopen a folder whose settings have changed."""
_MAX_NODE_CHANGES: Final = 3
"""How often a single run starts again on another node."""
_WATCH_RETRY_TIMEOUT_S: Final = 1.0
"""The retry timeout of a request with ``--watch``.

It is short because the folder client itself reports an unreachable server and retries."""


class _PausedError(StartupError):
    """A single run has found its folder paused."""


class SyncOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Options for all folders of one command, by their flags.

    Attributes:
        config: The file that lists the folders. With ``watch``, its changes are applied.
        bandwidth_limit: The limit in kB/s. If given, it overrides that of the file.
        yields_to_service: Whether to end without a message if another process has the folder.
    """

    key: str | None = None
    watch: bool = False
    dry_run: bool = False
    as_json: bool = False
    quiet: bool = False
    config: Path | None = None
    bandwidth_limit: int | None = None
    yields_to_service: bool = False


def find_node(folder: SyncFolder, key: str | None) -> TargetNode:
    """Return a folder's server and key from the current login, unless a ``key`` is given."""
    node = resolve_target(folder.remote.url, key, profile=folder.profile)
    # A folder's URL is only one of its cluster's addresses.
    return dataclasses.replace(node, is_explicit=False)


class FolderRunner:
    """Syncs one folder, sends its events to a screen, and records its status."""

    def __init__(
        self,
        folder: SyncFolder,
        sync_options: SyncOptions,
        registry: FolderRegistry,
        screen: Screen,
        inner_private: Sequence[Path],
        limit: BandwidthLimit,
    ) -> None:
        """``inner_private`` are private folders inside this one that start at the same time."""
        self._inner_private = inner_private
        self._limit = limit
        self._folder = folder
        self._folder_lock: FolderLock | None = None
        self._sync_options = sync_options
        self._screen = screen
        self._name = str(folder.local)
        self._registry = registry
        self._private_folders = PrivateFolders(app_directory("XDG_STATE_HOME"), inner_private)
        self._change_count = 0
        self._saved_path: str = folder.remote.path
        self._pass_ended = asyncio.Event()
        self._reported_problems: dict[str, events.Problem] = {}
        record = record_of(registry, folder)
        self._status = StatusWriter(record, folder, is_real=not sync_options.dry_run)
        self._node: TargetNode | None = None
        self._watcher: Watcher | None = None
        if sync_options.watch and not sync_options.dry_run:
            from aeorsync.device.service import watcher  # noqa: PLC0415  # slow to load

            self._watcher = watcher.Watcher(
                folder, registry, self._status, self._find_node, self._report_event
            )
        self._reporter = Reporter(
            folder,
            self._status,
            lambda: self._create_client(self._find_node()),
            lambda: self._watcher is not None and self._watcher.is_forgotten(),
            self._identify_current_login,
        )

    async def run(self) -> int:
        """Sync the folder until that is done, and return the exit code."""
        code: int = Exit.OK
        try:
            if self._watcher is None:
                await self._raise_if_paused()
            async with nullcontext() if self._sync_options.dry_run else self._reporter.running():
                if self._watcher is None:
                    code = await self._run_once_unless_paused()
                else:
                    await self._watcher.run(self._sync)
        except asyncio.CancelledError:
            if not self._sync_options.watch:
                text = f"after {self._change_count} changes; the next run resumes from there"
                self._screen.show_ended(self._name, "stopped", Exit.INTERRUPTED, text)
            raise
        except _PausedError as error:
            code = Exit.PAUSED
            self._screen.show_ended(self._name, "paused", code, error.message)
        except Exception as error:
            code, reason = exit_code(error), explain_failure(error, self._folder, self._node)
            if await self._has_yielded(error):
                return code
            # If another process syncs the folder, its status file must be kept. A mistyped path
            # must not leave a second record of a private folder.
            is_mistyped = is_mistyped_private_path(error, self._record)
            if not (self._record.is_running or is_mistyped or self._is_private_flag_refused()):
                await self._record_stopped(reason, code)
            self._screen.show_ended(self._name, "stopped", code, reason)
            if not isinstance(error, AeorError):
                raise
        else:
            self._screen.show_ended(self._name, self._status.status_record.state.value, code, "")
        return code

    async def _has_yielded(self, error: Exception) -> bool:
        """Whether the error only means that the service has opened the folder first.

        While the service applies new settings, it locks the ledger without syncing the folder.
        """
        if not (isinstance(error, BusyError) and self._sync_options.yields_to_service):
            return False
        for _ in range(round(_REOPEN_TIMEOUT_S / _REOPEN_POLL_S)):
            if self._record.is_running:
                return True
            await asyncio.sleep(_REOPEN_POLL_S)
        return False

    def _is_private_flag_refused(self) -> bool:
        """Whether a command line asked for a private folder, which was never opened."""
        is_listed = self._sync_options.config is not None
        return self._folder.private and not (is_listed or self._status.status_record.is_private)

    def retire(self) -> None:
        """Note that the coming cancellation is no crash."""
        if self._watcher is not None:
            self._watcher.is_retired = True

    async def set_settings_problem(self, text: str) -> None:
        """Show a problem with ``aeorsync.toml`` in the status, or none if ``text`` is empty."""
        if self._watcher is not None:
            await self._watcher.set_settings_problem(text)

    @property
    def _record(self) -> FolderRecord:
        return self._status.record

    @property
    def _current_path(self) -> str:
        return self._status.status_record.current_path

    def _find_node(self) -> TargetNode:
        return find_node(self._folder, self._sync_options.key)

    def _identify_current_login(self) -> str:
        node = self._find_node()
        return identify_login(node.url, node.key)

    def _create_client(
        self, node: TargetNode, limit: BandwidthLimit | None = None
    ) -> FolderClient:
        # No other node can borrow the files, and a client would not come back from there.
        roaming = roaming_for(node, "named" if is_lending(self._record) else "one")
        return FolderClient(
            node.url,
            node.key,
            authorities=node.cluster_ca,
            patience_s=_WATCH_RETRY_TIMEOUT_S if self._sync_options.watch else RETRY_TIMEOUT_S,
            consistency=self._folder.consistency,
            roaming=None if roaming is None else replace(roaming, may_restart=True),
            limit=limit,
            is_home=self._folder.home,
            stays_on_node=True,
        )

    @asynccontextmanager
    async def _open_client(
        self, node: TargetNode, limit: BandwidthLimit | None
    ) -> AsyncIterator[FolderClient]:
        """Yield a new client. After a completed run, its connection carries the last report."""
        async with AsyncExitStack() as stack:
            client = await stack.enter_async_context(self._create_client(node, limit))
            yield client
            if limit is None and not self._sync_options.dry_run:
                stack.pop_all()
                self._reporter.adopt_for_final_report(client)

    async def _run_once_unless_paused(self) -> int:
        codes = []

        async def sync() -> None:
            codes.append(await self._run_once())

        async def raise_when_paused() -> None:
            while True:
                await asyncio.sleep(_PAUSE_POLL_S)
                await self._raise_if_paused()

        await run_until_first_done(sync(), raise_when_paused())
        return codes[0]

    async def _raise_if_paused(self) -> None:
        if self._sync_options.dry_run:
            return
        find = Pauses(self._record.state_directory).find
        with suppress(OSError):
            if pause := await blocking.run(find, self._folder.local):
                resume = command_line("sync", "resume", self._folder.local)
                text = f"the sync was not completed, because the folder is {describe_pause(pause)}"
                raise _PausedError(f"{text}. To resume, run `{resume}`.", Exit.PAUSED)

    async def _run_once(self) -> int:
        node_changes = 0
        while True:
            try:
                return await self._sync(self._find_node())
            except NodeChangedError:
                node_changes += 1
                if node_changes > _MAX_NODE_CHANGES:
                    raise
                self._report_event(events.Noted("", NODE_CHANGED_MESSAGE))
            except LedgerLostError as error:
                self._report_event(events.Noted("", error.message))

    async def _sync(self, node: TargetNode) -> int:
        """Open the connection, the folder and the ledger, and run sync passes."""
        self._node = node
        async with AsyncExitStack() as stack:
            may_be_limited = self._limit.rate or (self._watcher and self._sync_options.config)
            limit = self._limit if may_be_limited else None
            client = await stack.enter_async_context(self._open_client(node, limit))
            if self._watcher is not None:
                await self._watcher.check_server(client)
            is_known_plain = await self._switch_to_record(client)
            private = await self._open_private(client, is_known_plain=is_known_plain)
            root, ledger = self._folder.local, self._record.ledger
            if self._sync_options.dry_run:
                await blocking.run(self._refuse_overlaps)
            else:
                closed = await self._fetch_closed_bits(client) if private is None else READ_BITS
                self._create_folder_and_record(closed)
                if private is not None:
                    await blocking.run(self._mark_folder_private)
                # Before the first pass, which drops the records that a warning is based on.
                for inner in self._inner_private:
                    if await blocking.run(presence.is_dir, inner):
                        await blocking.run(self._write_private_marker, inner)
                # Before checking for overlaps, so that one of two concurrent starts sees the
                # other.
                await blocking.run(stack.enter_context, self._record.mark_running())
                await blocking.run(self._claim_folder)
                server = self._status.status_record.cluster or self._folder.remote.url
                target = f"{server}\0{self._status.status_record.path}"
                # The thread registers the release, because a cancellation discards its result.
                self._folder_lock = await blocking.run(_lock_folder, stack, root, target)
                await blocking.run(
                    self._registry.remove_obsolete, self._record, self._status.status_record
                )
                if self._status.status_record.former_paths:  # before a new ledger hides them
                    await self._status.write()

            outputs = (
                [] if self._watcher is None else await blocking.run(_own_output_patterns, root)
            )
            options = pass_options(self._folder, dry_run=self._sync_options.dry_run)
            options = replace(options, exclude=(*options.exclude, *outputs))
            stored = self._status.status_record
            is_known_home = bool(stored.last_pass) and stored.scope.is_home
            options = replace(options, is_new_home=options.home and not is_known_home)
            self._status.set_fields(
                options=StoredOptions.from_options(options),
                login_id=identify_login(node.url, node.key),
            )
            while True:
                sync = self._create_sync(root, ledger, client, private, options)
                sync.folder_lock = self._folder_lock
                sync.login_id = self._status.status_record.login_id
                try:
                    return await self._run_passes(sync, client)
                except MassDeletionError as error:
                    if not await self._confirm_mass_deletion(error):
                        raise
                    options = replace(
                        options, confirmed_paths=options.confirmed_paths | error.paths
                    )

    def _create_sync(
        self,
        root: Path,
        ledger: Path,
        client: FolderClient,
        private: PrivateServer | None,
        options: Options,
    ) -> FolderSync:
        return FolderSync(
            root,
            client,
            self._current_path,
            options,
            ledger,
            private=private,
            private_folders=self._private_folders,
            max_rate=lambda: self._limit.rate,
        )

    async def _switch_to_record(self, client: FolderClient) -> bool:
        """Select the folder's record. Return True if the remote path was found to be unencrypted.

        A path that no record knows must be looked up in any case, so both lookups overlap.
        """
        path, is_plain = self._folder.remote.path, False

        async def select_record() -> None:
            found = await find_record_and_cluster(self._registry, self._folder, client)
            self._status.switch_record(*found)

        async def look_up_path() -> None:
            nonlocal is_plain
            with suppress(AeorError):  # `_open_private` tries again
                is_plain = await find_root(client, path) is None

        def is_new_path() -> bool:
            return not (self._folder.private or self._record.has_ledger) and all(
                stored.path != path for _, stored in self._registry.all()
            )

        await task_group(
            select_record(), *([look_up_path()] if await blocking.run(is_new_path) else [])
        )
        if not self._record.has_ledger:
            status = await inherit_path(self._folder, self._status.status_record, client)
            self._status.set_fields(moved_to=status.moved_to, former_paths=status.former_paths)
            if status.current_path != path and not self._folder.keep_path:
                text = f"{path} was moved to {status.current_path}; syncing continues there"
                self._report_event(events.Noted("", f"{text}. To use {path}, add --keep-path"))
        return is_plain and self._current_path == path

    async def _open_private(
        self, client: FolderClient, *, is_known_plain: bool
    ) -> PrivateServer | None:
        """Return the private folder that is synced; None for a plain one."""
        folder = self._folder.at_path(self._current_path)
        record = self._record
        notes = [note for _, note in self._registry.records_for(folder.local, folder.remote.path)]
        was_private = any(note.is_private for note in (self._status.status_record, *notes))
        enclosing = await blocking.run(self._private_folders.find_enclosing, folder.local)
        is_plain = not (folder.private or was_private or enclosing or read_key(record.folder))
        if is_plain and (
            is_known_plain
            or record.has_ledger
            or await find_root(client, folder.remote.path) is None
        ):
            return None
        from aeorsync.device.service.private import open_private  # noqa: PLC0415  # loads the ciphers

        private = await open_private(
            folder,
            record,
            client,
            self._screen,
            was_private=was_private,
            dry_run=self._sync_options.dry_run,
        )
        if private is None and enclosing is not None:
            raise PrivateFolderError(folder.local, enclosing)
        self._status.set_fields(is_private=private is not None)
        return private

    def _mark_folder_private(self) -> None:
        """Mark the folder on disk, before anything is downloaded into it. Blocking."""
        local = self._folder.local
        # After the first sync, another directory may be at its path: that of an unmounted disk.
        if not self._record.has_ledger or self._private_folders.is_private(local):
            self._write_private_marker(local)

    def _write_private_marker(self, local: Path) -> None:
        for warning in mark_private(local, self._registry):
            self._report_event(events.Noted("", warning))

    async def _run_passes(self, sync: FolderSync, client: FolderClient) -> int:
        async with sync, self._status.write_in_background(sync.status):
            if watcher := self._watcher:
                await watcher.on_folder_opened()
                await run_until_first_done(
                    sync.watch(self._report_event, watcher.retry),
                    self._check_after_each_pass(watcher),
                    client.follow_addresses(),
                )
            await blocking.run(self._status.record_start)
            async with client.prefetching_config():
                outcome = await sync.run_once(self._report_event)
            await self._update_settings()
            return exit_code_for_outcome(outcome, sync.status())

    async def _check_after_each_pass(self, watcher: Watcher) -> None:
        while True:
            await self._pass_ended.wait()
            self._pass_ended.clear()
            await watcher.on_pass_ended()
            await self._update_settings()
            # Another user may have begun to sync a folder around this one.
            await blocking.run(self._refuse_other_users_overlaps)

    async def _update_settings(self) -> None:
        """Write the folder's path into ``aeorsync.toml``, if it has moved."""
        file = self._sync_options.config
        path = self._current_path
        if file is None or self._sync_options.dry_run or path == self._saved_path:
            return
        listed = self._folder.at_path(self._saved_path)
        self._saved_path = path
        await self._status.write()  # so that the new path leads to this record
        try:
            await blocking.run(set_remote_path, file, listed, path)
        except AeorError as error:  # the old path keeps leading to it too
            self._report_event(events.Noted("", error.message))

    def _claim_folder(self) -> None:
        """Refuse a folder that overlaps with another, and mark it as synced. Blocking."""
        self._refuse_overlaps()
        write_sync_marker(self._folder, self._record, self._status.status_record)

    def _refuse_overlaps(self) -> None:
        refuse_overlaps(self._registry, self._folder, self._record, self._status.status_record)
        self._refuse_other_users_overlaps()

    def _refuse_other_users_overlaps(self) -> None:
        own = {record.folder.name for record, _ in self._registry.all()}
        refuse_other_users_overlaps(self._folder, self._status.status_record, own)

    async def _fetch_closed_bits(self, client: FolderClient) -> int:
        """Return the users to whom the folder is closed if it has to be created (`core.modes`)."""
        if not await blocking.run(self._must_create_folder):
            return 0
        from aeorsync.client.calls.reads import ReadCalls  # noqa: PLC0415  # slow to load

        return await fetch_closed_bits(client.with_same_connection(ReadCalls), self._current_path)

    def _must_create_folder(self) -> bool:
        # Only before the first sync: later, a missing folder means an unmounted disk.
        return not (self._record.has_ledger or presence.is_dir(self._folder.local))

    def _create_folder_and_record(self, closed: int) -> None:
        """Create the folder and its record before the first sync."""
        try:
            self._record.create_directory()
            if self._must_create_folder():
                self._folder.local.parent.mkdir(parents=True, exist_ok=True)
                create_local_top(self._folder.local, closed)
        except FileExistsError as error:
            if presence.is_symlink(self._folder.local) and not presence.exists(self._folder.local):
                target = self._folder.local.readlink()
                text = (
                    f"{self._folder.local} points to {target}, which does not exist: is its "
                    "disk mounted? Nothing was changed"
                )
                raise RootGoneError(text) from error
            text = f"{self._folder.local} is a file, not a folder; to upload it: aeorsync put"
            raise NotAFolderError(text, Exit.DATA_UNUSABLE) from error
        except OSError as error:
            text = f"cannot create {error.filename or self._folder.local}: {error.strerror}"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error

    def _report_event(self, event: Event) -> None:
        if isinstance(event, FILE_EVENTS):  # these do not affect the status
            self._change_count += 1
            self._screen.show_event(self._name, event)
            return
        if self._sync_options.config is not None:
            event = flag_unsent_edits(event, self._folder)
        # Update the status first, because a program that receives the event may read it.
        self._status.handle_event(event)
        self._reporter.handle_event(event)
        self._screen.show_event(self._name, event)
        match event:
            case events.Mended(path):
                self._reported_problems.pop(path, None)
            case events.PassEnded(outcome):
                self._pass_ended.set()
                problems = {problem.path: problem for problem in outcome.problems}
                has_news = (
                    outcome.changes or not problems.items() <= self._reported_problems.items()
                )
                self._reported_problems |= problems
                if has_news or not self._sync_options.watch:
                    count = self._status.status_record.conflict_count
                    self._screen.show_summary(self._name, outcome, count)
            case _:
                pass

    async def _confirm_mass_deletion(self, error: MassDeletionError) -> bool:
        """Ask whether a mass deletion may happen; False if there is nobody to ask."""
        if self._sync_options.as_json:
            return False
        return await self._screen.confirm(f"{self._name}: {error.question}")

    async def _record_stopped(self, reason: str, code: int) -> None:
        self._status.record_stop(reason, code, is_offline=code == Exit.NODE_UNREACHABLE)
        if not self._sync_options.dry_run:
            with suppress(OSError):
                await blocking.run(self._record.create_directory)
        await self._status.write()


def _own_output_patterns(root: Path) -> list[str]:
    """Return patterns for the files in a folder that this process prints to, as ``nohup.out``.

    Uploading such a file would append another line to it, causing an endless loop.
    """
    found = set()
    for number in (1, 2):
        with suppress(OSError, ValueError):
            path = Path(files.real_path(number)).relative_to(root.resolve())
            found.add(path.as_posix())
    return [
        "/" + re.sub(r"[][*?\\ ]", r"\\\g<0>", one) for one in sorted(found) if one.isprintable()
    ]


def _lock_folder(stack: AsyncExitStack, root: Path, target: str) -> FolderLock:
    lock = FolderLock(root, target)
    stack.callback(lock.release)
    return lock
