"""The part of ``aeorsync restore`` that concerns a synced folder on this machine.

The disk is changed only by passes of the folder client (`folder.plan.restoring`), with the options
of the folder's last sync. A watching client pauses meanwhile (`folder.ledger.pause`). If the
command is interrupted, the folder is in an ordinary state: the next sync continues from there.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol
from urllib.parse import quote

from msgspec.structs import asdict, replace

from aeorsync.client.base import BaseClient
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.paths import TreePath, parse
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger import pause, withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.lock import FolderLock
from aeorsync.device.folder.ledger.private_key import read_key
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    StatusRecord,
    StoredOptions,
)
from aeorsync.device.folder.local_checks import exclusions
from aeorsync.device.folder.local_checks.new_patterns import make_left_out_test
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import (
    EXPECTED_REASONS,
    Event,
    Outcome,
    PassEnded,
    Planned,
    PlannedAction,
    Problem,
    ProblemReason,
    Side,
    Waiting,
)
from aeorsync.device.folder.model.options import RestorePass, RestoreStep
from aeorsync.device.folder.model.remote import decode, is_folder
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.service.failures import sync_command
from aeorsync.device.service.overlaps import refuse_other_users_overlaps, refuse_overlaps
from aeorsync.device.service.pass_options import pass_options
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.device.service.user_records import user_registry
from aeorsync.errors import BusyError, FolderMismatchError
from aeorsync.runtime import blocking, presence
from aeorsync.runtime.command_lines import forget_command
from aeorsync.system import volumes

CLOSE_TIMEOUT_S: Final = 60.0
"""How long another process may take to close the folder."""
LEFT_OUT_REASON: Final = "it is deselected or ignored, so it is not synced on this computer"
_POLL_S: Final = 0.1
_NOT_SYNCED_REASONS: Final = frozenset({ProblemReason.SPECIAL, ProblemReason.NOT_EMPTY})
"""Problem reasons for files that are not synced, and therefore not restored."""


class FolderUnusableError(CommandError):
    """The folder cannot be restored on this disk; the message says why, and what to do."""


@dataclass(slots=True)
class DiskComparison:
    """How the disk differs from the server at the restored path, by paths on the server.

    Attributes:
        planned: What a sync would do.
        problems: What a sync could not do, or may not because of its options.
        new: The planned paths that the server does not have.
        copies: The conflict copies in the folder, each with the path of its file.
        planned_elsewhere: The number of paths that a sync would change in the rest of the folder.
    """

    planned: dict[str, Planned] = field(default_factory=dict)
    problems: dict[str, Problem] = field(default_factory=dict)
    new: set[str] = field(default_factory=set)
    copies: dict[str, str] = field(default_factory=dict)
    planned_elsewhere: int = 0


class ClientRunner(Protocol):
    """Runs work with a client for the folder's server. Blocking."""

    def __call__[T](self, work: Callable[[BaseClient], Awaitable[T]], /) -> T:
        """Return the result of ``work``, or raise `CommandError`."""


class LocalFolder:
    """A synced folder in which one path is restored. Paths are those on the server.

    Attributes:
        path: The restored path on this disk.
        server_path: The restored path on the server.
        restored: Which paths of the folder are restored.
        folder: The whole folder, with the options of its last sync.
        left_out: What cannot be restored on the disk, as of the last comparison: the restored
            path if it is deselected or ignored, or else the outermost deselected paths in it that
            both sides have.
    """

    def __init__(
        self,
        path: TreePath,
        record: FolderRecord,
        stored: StatusRecord,
        run_with_client: ClientRunner,
        show_step: Callable[[RestoreStep], AbstractContextManager[object]],
        *,
        with_shares: bool,
    ) -> None:
        """``with_shares`` says whether the top of a home includes its shares."""
        self._run_with_client = run_with_client
        self._show_step = show_step
        self._record = record
        self._stored = stored
        self._scope = stored.scope
        self._restored_path = self._relative_path(path)
        skips_shares = self._scope.is_home and not (self._restored_path or with_shares)
        self.restored = RestorePass(
            RestoreStep.COMPARE, self._restored_path, skips_shares=skips_shares
        )
        self._problems: dict[str, Problem] = {}
        self._outcome = Outcome()
        self.left_out: set[str] = set()
        self.path = self.local_path(path)
        self.server_path = path
        self.folder = SyncFolder(
            local=Path(stored.local),
            remote=RemoteLocation(stored.url, parse(stored.current_path)),
            profile=stored.profile,
            direction=Direction(stored.direction),
            **asdict(stored.options or StoredOptions()),
        )

    def local_path(self, path: str) -> Path:
        """Return where a path of the server is on this disk."""
        return Path(self._stored.local, self._relative_path(path))

    def url(self, path: str) -> str:
        """Return the URL of a path on the server."""
        return self._stored.url + quote(path)

    def exists_locally(self, path: str) -> bool:
        """Whether anything is at a path on this disk."""
        # The system could read an impossible name as another directory, drive or machine.
        names = self._relative_path(path).split("/")
        is_possible = not any(volumes.name_error(name) for name in names if name)
        return is_possible and os.path.lexists(self.local_path(path))

    def inner_folders(self) -> list[Path]:
        """Return the other synced folders inside the restored path."""
        known = {Path(stored.local) for _, stored in user_registry().all()}
        return sorted(one for one in known if self.path in one.parents and presence.is_dir(one))

    def read_hold(self, side: Side) -> tuple[set[str], set[str]]:
        """Return the files of a side's hold in the restored path, and all other held files."""
        with Ledger(self._record.ledger, read_only=True) as ledger:
            files = holds.files_to_restore(ledger, side)
            files = set(filter(self.restored.covers, files))
            others = ledger.journal.held.all().keys() - files
        return {*map(self._scope.absolute, files)}, {*map(self._scope.absolute, others)}

    def compare(self) -> DiskComparison:
        """Compare the disk with the server. It changes nothing, and a client may be running.

        Raises:
            FolderUnusableError: Syncing the folder needs the user's attention first.
            CommandError: The folder has yet to follow a move of its path.
        """
        if self._stored.options is None:
            raise FolderUnusableError(
                "an older aeorsync synced it last, so its options are not known. Sync it with this"
                " version (restart a watching client), then run this command again"
            )
        found = DiskComparison()

        def collect(event: Event) -> None:
            if isinstance(event, Planned):
                if self.restored.covers(event.path):
                    found.planned[self._scope.absolute(event.path)] = event
                else:
                    found.planned_elsewhere += 1

        def complete(ledger: Ledger, outcome: Outcome) -> None:
            self._require_same_path(ledger)
            absolute = self._scope.absolute
            found.new = {
                at for at in found.planned if _is_absent_on_server(ledger, self._relative_path(at))
            }
            found.copies = {
                absolute(at): absolute(copy.path) for at, copy in ledger.conflict_copies().items()
            }
            found.problems = self._relevant_problems(ledger, outcome.problems)
            is_skipped = self._is_skipped(ledger)
            self.left_out = {self.server_path} if is_skipped else self._find_deselected(ledger)

        async def dry_run(client: BaseClient) -> None:
            try:
                async with self._make_folder_sync(client, RestoreStep.COMPARE) as sync:
                    await blocking.run(complete, sync.open_ledger, await sync.run_once(collect))
            except RootGoneError as error:
                forget = forget_command(self._stored.local)
                advice = f"If it is lost, run {forget} and sync again to download it"
                raise FolderUnusableError(f"{error.message}. {advice}") from error
            except FolderMismatchError as error:
                raise FolderUnusableError(error.message) from error

        with self._show_step(RestoreStep.COMPARE):
            self._run_with_client(dry_run)
        return found

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Keep other processes from syncing the folder; a watching client pauses.

        Raises:
            CommandError: Another process does not close the folder.
        """
        registry = user_registry()
        refuse_overlaps(registry, self.folder, self._record, self._stored)
        refuse_other_users_overlaps(
            self.folder, self._stored, {one.folder.name for one, _ in registry.all()}
        )
        with ExitStack() as held:
            try:
                held.enter_context(pause.request_pause(self._record.folder))
                self._run_with_client(lambda _: self._wait_until_closed())
                lock_name = f"{self._stored.cluster or self._stored.url}\0{self._stored.path}"
                held.callback(FolderLock(self.folder.local, lock_name).release)
            except BusyError as error:
                raise CommandError(error.message, Exit.DATA_LOCKED) from error
            held.enter_context(self._record.mark_running())
            yield

    def remaining_differences(self) -> dict[str, str]:
        """Return the paths at which the disk still differs from the server, each with a reason."""
        found = self.compare()
        kept = {path for path, one in self._problems.items() if one.why is ProblemReason.NOT_EMPTY}
        problems = {
            path: problem.message
            for path, problem in (found.problems | self._problems).items()
            if problem.why not in _NOT_SYNCED_REASONS
            and (path in found.problems or path in found.planned)
        }
        planned = {
            path: _DIFFERENCE_REASONS[one.act]
            for path, one in found.planned.items()
            if not (path in kept and one.act is PlannedAction.DELETE_LOCAL)
        }
        waiting = found.planned_elsewhere + len(planned)
        if not waiting or self._shows_ended_hold():
            self._run_with_client(lambda client: self._update_status(client, waiting))
        return planned | problems | dict.fromkeys(self.left_out, LEFT_OUT_REASON)

    def _require_same_path(self, ledger: Ledger) -> None:
        """Stop if a pass has switched to another server path than the one being restored."""
        path = ledger.journal.moved_to
        if path not in {None, self._stored.current_path}:
            text = (
                f"cannot restore {self.path} yet: the folder's path on the server has changed to "
                f"{path}. Run `{sync_command(self.folder)}`, then run this command again"
            )
            raise CommandError(local.printable(text), Exit.FOLDER_GONE)

    def _is_skipped(self, ledger: Ledger) -> bool:
        """Whether syncing skips the restored path."""
        path = self._restored_path
        if not path:
            return False
        is_directory = presence.is_dir(self.path) or is_folder(
            decode(ledger.pending_at(path) or b"")
        )
        rules = Ignore.parse(self.folder.include, self.folder.exclude)
        with SafeRoot(self.folder.local, ledger.journal.tag or "") as root:
            return PathFilter(root, rules).ignores(path, is_folder=is_directory)

    def _find_deselected(self, ledger: Ledger) -> set[str]:
        if not (self.folder.include or self.folder.exclude):
            return set()
        is_left_out = make_left_out_test(Ignore.parse(self.folder.include, self.folder.exclude))
        # The server's state of a path that is left out stays pending.
        paths = {
            path
            for path, row in ledger.each_pending()
            if row and self.restored.covers(path) and is_left_out(path, is_folder(decode(row)))
        }
        outermost = (self._scope.absolute(one) for one in paths if local.parent(one) not in paths)
        return set(filter(self.exists_locally, outermost))

    def _shows_ended_hold(self) -> bool:
        """Whether the status file reports held deletions, although none are left."""
        stored = self._record.read() or self._stored
        is_shown = stored.exit_code == Exit.MASS_DELETION or any(
            one.why == ProblemReason.HELD.value for one in stored.problems
        )
        with Ledger(self._record.ledger, read_only=True) as ledger:
            return is_shown and not holds.held_sides(ledger)

    async def _wait_until_closed(self) -> None:
        for _ in range(round(CLOSE_TIMEOUT_S / _POLL_S)):
            if not self._record.is_running:
                return
            await asyncio.sleep(_POLL_S)
        raise CommandError(
            f"another aeorsync process is still syncing {self.folder.local}. Wait for it or stop"
            " it, then run this command again. Nothing was changed",
            Exit.DATA_LOCKED,
        )

    def run_step(self, step: RestoreStep, excluded_paths: Iterable[str]) -> Outcome:
        """Run one step of a restore, which leaves ``excluded_paths`` alone."""

        async def passes(client: BaseClient) -> Outcome:
            async with self._make_folder_sync(client, step, excluded_paths) as sync:
                outcome = await sync.run_once()
                await blocking.run(self._require_same_path, sync.open_ledger)
                return outcome

        with self._show_step(step):
            self._outcome = outcome = self._run_with_client(passes)
        self._problems |= {self._scope.absolute(one.path): one for one in outcome.problems}
        return outcome

    async def _update_status(self, client: BaseClient, waiting: int) -> None:
        """Record the last pass for ``sync status``, and the number of paths left to sync."""
        writer = StatusWriter(self._record, self.folder, is_real=True)
        sync = self._make_folder_sync(client, RestoreStep.APPLY)
        async with writer.write_in_background(sync.status):
            if waiting:
                writer.handle_event(Waiting(waiting))
            writer.handle_event(PassEnded(self._outcome))

    def _make_folder_sync(
        self,
        client: BaseClient,
        step: RestoreStep,
        excluded_paths: Iterable[str] = (),
    ) -> FolderSync:
        folder, private = self.folder, None
        if (key := read_key(self._record.folder)) is not None:
            from aeorsync.client.private.server import PrivateServer  # noqa: PLC0415  # ciphers
            from aeorsync.core.private.keys import FolderKey  # noqa: PLC0415

            secret, part = FolderKey(key.secret), folder.remote.path
            private = PrivateServer(client, key.root, secret, writer=key.writer, part=part)
        options = replace(
            pass_options(folder, dry_run=step is RestoreStep.COMPARE),
            restore=replace(
                self.restored,
                step=step,
                unrestorable=frozenset(map(self._relative_path, excluded_paths)),
            ),
        )
        return FolderSync(
            folder.local,
            client,
            folder.remote.path,
            options,
            self._record.ledger,
            private=private,
            private_folders=PrivateFolders(app_directory("XDG_STATE_HOME")),
        )

    def _relevant_problems(
        self, ledger: Ledger, problems: Iterable[Problem]
    ) -> dict[str, Problem]:
        """Return the problems in the restored path, and those of directories above it."""
        # Inner private folders and aeorsync's own data are reported, but never synced.
        own_there = exclusions.find_remote_own_data(
            ledger, dict(ledger.each_pending()), is_all=True
        )
        skipped = {*ledger.journal.exclusions.all(), *own_there} - {
            *local.path_and_ancestors(self._restored_path)
        }
        # Unlike these, work that is withheld after a move differs from the restored state.
        once_ignored = withheld_paths.find_once_ignored(ledger)
        return {
            self._scope.absolute(one.path): one
            for one in problems
            if one.why not in _NOT_SYNCED_REASONS
            and not (one.why is ProblemReason.WITHHELD and one.path in once_ignored)
            and not (one.why in EXPECTED_REASONS and one.path in skipped)
            and (self.restored.covers(one.path) or local.is_inside(self._restored_path, one.path))
        }

    def _relative_path(self, path: str) -> str:
        return self._scope.relative(path.rstrip("/")) or ""


_CHANGED_LOCALLY_REASON: Final = "it was changed locally, and the server does not have that change"
_DIFFERENCE_REASONS: Final = {
    PlannedAction.UPLOAD: _CHANGED_LOCALLY_REASON,
    PlannedAction.CONFLICT: _CHANGED_LOCALLY_REASON,
    PlannedAction.DOWNLOAD: "it was not downloaded",
    PlannedAction.DELETE_LOCAL: "it was not deleted locally",
    PlannedAction.DELETE_REMOTE: "it is missing locally",
}


def _is_absent_on_server(ledger: Ledger, path: str) -> bool:
    """Whether the server has nothing at a path."""
    change = ledger.pending_at(path)
    return ledger.synced_state(path) is None if change is None else not change
