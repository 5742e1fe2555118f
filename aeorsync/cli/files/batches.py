"""Copies many files between a local folder and a server, in the batches of the folder client.

    put     replaces files on the server, as a PUT of one file does (`folder.upload.push`)
    get     replaces local files only where that was planned (`folder.download.pull`)

Files that change during the transfer are planned again, and so are those that a lost connection
left undone. The ledger lasts only until the command ends. When the command is repeated, it finds
the files that have arrived by their content.
"""

import asyncio
import stat
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from aeorsync.cli.files.transfer_report import ProgressBar, TransferReport
from aeorsync.cli.private.opening import as_private_client
from aeorsync.client.base import BaseClient
from aeorsync.client.call import RETRY_TIMEOUT_S, Backoff
from aeorsync.client.calls.changes import diff_pages
from aeorsync.config.values import CommandError
from aeorsync.core.chunks.chunking import PLAIN
from aeorsync.core.plurals import format_count
from aeorsync.device.folder.context import PassContext, PassStats, RemainingWork
from aeorsync.device.folder.disk.root import DiskError, RootGoneError, SafeRoot
from aeorsync.device.folder.download.pull import MISSING_TEXT
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Downloaded, Event, Progress, Uploaded
from aeorsync.device.folder.model.local import parent
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState, Server, read_page
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.top_directory import create_remote_top
from aeorsync.device.folder.transfers import TransferManager
from aeorsync.device.folder.watch.progress import ProgressMeter
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files

type PlanExecutor = Callable[[PassContext, Plan], Awaitable[None]]
type Planner = Callable[[Collection[str] | None], Plan]
"""Returns the plan for the given paths, or for all with None."""
MAX_ATTEMPTS_PER_FILE: Final = 5
"""How often files may change during the transfer before the command gives up on them."""
MISSING_ON_SERVER: Final = "some of its content is missing on the server"
_RETRY_DELAY_S: Final = 0.05
IN_MEMORY_DATABASE: Final = Path(":memory:")
"""SQLite's name for a temporary database, for a ledger that is not needed later."""


def is_local_folder(path: Path) -> bool:
    """Whether a path leads to a folder, even where the system limits the length of paths."""
    try:
        return stat.S_ISDIR(files.stat(path, follow_symlinks=True).st_mode)
    except OSError:
        return False


@asynccontextmanager
async def open_local_root(folder: Path, tag: str, client: BaseClient) -> AsyncIterator[SafeRoot]:
    """Open a local folder, using the chunking that the client requires.

    Raises:
        CommandError: The folder cannot be opened.
    """
    private = as_private_client(client)
    try:
        root = await blocking.run(
            SafeRoot, folder, tag, None, private.store.key if private else PLAIN
        )
    except RootGoneError as error:
        raise CommandError(error.message) from error
    try:
        yield root
    finally:
        await blocking.run_shielded(root.close)


class BatchTransfer:
    """Carries out plans between a local folder and a folder on a server."""

    def __init__(
        self,
        client: BaseClient,
        root: SafeRoot,
        scope: RemoteScope,
        report: TransferReport,
        progress: ProgressBar,
        missing_content_text: str = MISSING_ON_SERVER,
    ) -> None:
        """Prepare for one call of `execute_plan`; the caller closes ``root``."""
        self._client = client
        self._root = root
        self._scope = scope
        self._report = report
        self._progress = progress
        self._missing_content_text = missing_content_text
        self._clock = SystemClock()
        self._folders: set[str] = set()
        self._bytes_done = self._steps = 0
        self._transfers = TransferManager(self._clock)

    async def execute_plan(self, execute: PlanExecutor, planner: Planner) -> None:
        """Carry out the whole plan; files that cannot be transferred are listed in the report.

        Raises:
            AeorError: The server could not be reached for too long, or refuses the key.
            CommandError: The disk failed.
        """
        transfers, stats = self._transfers, PassStats()
        server = _remote_backend(self._client, self._scope)
        with Ledger(IN_MEMORY_DATABASE) as ledger:
            now = self._clock.now_ns()
            work = PassContext(
                self._root, ledger, server, self._scope, self._handle_event, now, transfers, stats
            )
            try:
                async with ProgressMeter(transfers, self._handle_event).running():
                    left = await self._execute_with_retries(work, execute, planner)
            except DiskError as error:
                raise CommandError(error.message) from error
            finally:
                await transfers.close()
                await blocking.run(self._delete_partial_files, ledger)
        problems = {problem.path: problem.message for problem in stats.problems.values()}
        for problem in stats.problems.values():
            if problem.message == MISSING_TEXT:  # only a synced folder retries
                problems[problem.path] = self._missing_content_text
        problems |= dict.fromkeys(
            left, "it keeps changing; try again when it is no longer being written"
        )
        self._report.problems += [
            (self._scope.absolute(path), reason) for path, reason in sorted(problems.items())
        ]

    async def _execute_with_retries(
        self, work: PassContext, execute: PlanExecutor, planner: Planner
    ) -> set[str]:
        """Execute the plan until only files that keep changing are left, and return those."""
        transfers, retry_timer = work.transfers, _RetryTimer(self._clock)
        plan = await blocking.run(planner, None)
        self._progress.add_to_total(_planned_bytes(plan))
        arrived = frozenset[str]()
        tries: Counter[str] = Counter()
        while True:
            self._folders |= _planned_folders(plan)
            work.remaining = RemainingWork()
            try:
                await execute(work, plan)
            except DiskError:
                raise
            except UnavailableError as error:
                await retry_timer.wait_or_raise(self._client, error, self._steps)
                left = _planned_paths(plan) - work.stats.synced_paths
                left |= transfers.discard_interrupted()
            else:
                transfers.discard_finished(arrived)
                again = work.remaining.retry_paths - work.conflict_updates
                tries.update(again)
                left = {path for path in again if tries[path] < MAX_ATTEMPTS_PER_FILE}
                await asyncio.sleep(
                    _RETRY_DELAY_S * max((tries[path] for path in left), default=0)
                )
            if not left and transfers.is_idle:
                return {
                    path for path, attempts in tries.items() if attempts >= MAX_ATTEMPTS_PER_FILE
                }
            if not left:
                # Large files are transferred separately, and put in place when they are complete.
                await transfers.wait_for_finished()
            arrived = transfers.pop_finished()
            plan = await blocking.run(planner, left | arrived)

    def _delete_partial_files(self, ledger: Ledger) -> None:
        """Delete partly fetched files: without the ledger, no later run can continue them."""
        for part in ledger.partial_downloads():
            with (
                suppress(AeorError, OSError),
                self._root.open_directory(parent(part.path)) as folder,
            ):
                files.remove(part.temp, folder.handle)

    def _handle_event(self, event: Event) -> None:
        match event:
            case Progress():
                self._steps += 1
                text = format_count(len(self._report.transferred), "file")
                large = (*self._transfers.uploads, *self._transfers.downloads)
                self._progress.update_batch(
                    text, self._bytes_done + sum(one.bytes_done for one in large)
                )
            case Uploaded(path=path, size=size) | Downloaded(path=path, size=size):
                if path not in self._folders:
                    self._report.transferred.append(self._scope.absolute(path))
                    self._report.size += size
                    self._bytes_done += size
            case _:
                pass


async def create_remote_folder(client: BaseClient, folder: Path, path: str) -> None:
    """Create a missing folder on the server with the mode of a local one, if that is closed."""
    private, scope = as_private_client(client), RemoteScope.from_path(path)
    if private is None or private.root != path:
        await create_remote_top(_remote_backend(client, scope), scope, folder)


def _remote_backend(client: BaseClient, scope: RemoteScope) -> Server:
    """Return the folder-client backend for a plain or private folder."""
    private = as_private_client(client)
    return client if private is None else private.store.subfolder_server(scope.prefix)


def _planned_paths(plan: Plan) -> set[str]:
    return {upload.path for upload in plan.uploads} | {
        download.path for download in plan.downloads
    }


def _planned_folders(plan: Plan) -> set[str]:
    uploads = {upload.path for upload in plan.uploads if upload.fingerprint.is_folder}
    return uploads | {download.path for download in plan.downloads if download.remote.is_folder}


def _planned_bytes(plan: Plan) -> int:
    return plan.upload_bytes(()) + sum(download.remote.size for download in plan.downloads)


async def list_remote_folder(client: BaseClient, scope: RemoteScope) -> dict[str, RemoteState]:
    """Return everything in a folder on the server by relative path, with the files' chunks.

    Raises:
        AeorError: The server cannot be reached, or its response is invalid.
    """
    found: dict[str, RemoteState] = {}
    async for page in diff_pages(_remote_backend(client, scope).diff, None, scope.globs):
        if page.begins:
            found.clear()
        for path, state in (await blocking.run(read_page, page, scope)).items():
            if state is None:
                found.pop(path, None)
            else:
                found[path] = state
    return found


class _RetryTimer:
    """Waits for an unreachable server, up to the retry timeout of a single request."""

    def __init__(self, clock: SystemClock) -> None:
        self._clock = clock
        self._done = -1
        self._since = 0.0
        self._backoff = Backoff()

    async def wait_or_raise(self, client: BaseClient, error: UnavailableError, done: int) -> None:
        """Wait briefly, or raise ``error`` after the timeout. Progress resets the timeout."""
        now = self._clock.monotonic()
        if done > self._done:
            self._done, self._since, self._backoff = done, now, Backoff()
        if not error.is_transient or now - self._since > RETRY_TIMEOUT_S:
            raise error
        await client.sleep_backoff(self._backoff)
