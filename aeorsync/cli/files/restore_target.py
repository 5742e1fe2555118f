"""The path that ``aeorsync restore`` restores: on the server, and for a local path on disk too."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from rich.text import Text

from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.files.restore_report import RestoreFailures, suggestion_lines
from aeorsync.cli.output.text import make_console, print_lines
from aeorsync.cli.suggested_commands import path_command
from aeorsync.cli.synced_paths import find_synced_paths
from aeorsync.config.values import CommandError
from aeorsync.core.home import SHARED_NAME
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.device.folder.model.events import PlannedAction
from aeorsync.device.folder.model.options import RestoreStep
from aeorsync.device.service.local_restore import (
    DiskComparison,
    FolderUnusableError,
    LocalFolder,
)
from aeorsync.device.service.user_records import user_registry

if TYPE_CHECKING:
    from aeorsync.device.folder.model.events import Outcome

_STEP_LABELS: Final = {
    RestoreStep.COMPARE: "Comparing this disk with the server",
    RestoreStep.SAVE: "Uploading local changes",
    RestoreStep.APPLY: "Restoring this disk",
    RestoreStep.REFILL: "Downloading missing files",
}


class RestoreTarget:
    """Performs the local steps of a restore. They do nothing for a path on the server.

    Attributes:
        folder: The synced folder, if the user has named a path in it and it can be restored.
        before: How the disk differed from the server when the command began.
        local_change_count: The number of paths that were changed on the disk.
    """

    def __init__(self, where: ServerPath) -> None:
        """Find the synced folder, and compare it with the server."""
        self.where = where
        self.folder: LocalFolder | None = None
        self.initial_comparison = DiskComparison()
        self.local_change_count = 0
        self._synced = _find_local_folder(where)
        self._unusable_reason: str | None = None
        self._was_on_disk = self._synced is not None and self._synced.exists_locally(where.path)
        if where.local is None:
            return
        if self._synced is None:
            self._unusable_reason = "it was never synced. Sync it, then run this command again"
            return
        try:
            self.initial_comparison = self._synced.compare()
        except FolderUnusableError as error:
            self._unusable_reason = error.message
        else:
            self.folder = self._synced

    @property
    def is_restored_on_disk(self) -> bool:
        """Whether the path itself was missing on the disk, and is there now."""
        folder = self.folder
        return (
            folder is not None and not self._was_on_disk and folder.exists_locally(self.where.path)
        )

    def locked(self) -> AbstractContextManager[None]:
        """Return a context in which no other process syncs the folder."""
        return nullcontext() if self.folder is None else self.folder.locked()

    def local_changes_in(self, folders: Sequence[str]) -> set[str]:
        """Return the local changes in some folders of the server that a sync would upload."""
        return {
            path
            for path, one in self.initial_comparison.planned.items()
            if one.act in {PlannedAction.UPLOAD, PlannedAction.CONFLICT}
            and any(is_inside(TreePath(path), TreePath(folder)) for folder in folders)
        }

    def upload_local_changes(self, unversioned: Sequence[str]) -> None:
        """Upload local changes, before the server is restored.

        Those in the ``unversioned`` folders stay on the disk only. There an upload would destroy
        the server's version, and the restore would then destroy the uploaded one.
        """
        if self.folder is not None:
            if unversioned:  # the user may have changed files during the confirmation prompt
                self.initial_comparison = self.folder.compare()
            self.folder.run_step(RestoreStep.SAVE, self.local_changes_in(unversioned))

    def apply_to_disk(self, failures: RestoreFailures, undo: Sequence[Text]) -> None:
        """Make the disk match the server, and add the remaining differences to ``failures``.

        If that fails or is interrupted, the lines in ``undo`` are printed before the error.
        """
        if self.folder is not None:
            try:
                self._count_local_changes(
                    self.folder.run_step(RestoreStep.APPLY, failures.on_server)
                )
                failures.add_from_disk(self.folder, self.folder.remaining_differences())
            except CommandError:
                text = "The server was restored, but not this disk: run this command again."
                print_lines(Text(text), *undo, err=True)
                raise
        self.record_unusable_folder(failures)

    def download_missing(self, failures: RestoreFailures, spared: Collection[str] = ()) -> None:
        """Download the missing files except ``spared``, and add the rest to ``failures``."""
        if self.folder is not None:
            self._count_local_changes(
                self.folder.run_step(RestoreStep.REFILL, {*failures.on_server, *spared})
            )
            relevant = {
                path: reason
                for path, reason in self.folder.remaining_differences().items()
                if path in failures.on_server
                or not (path in spared or self.folder.exists_locally(path))
            }
            failures.add_from_disk(self.folder, relevant)
        self.record_unusable_folder(failures)

    def record_unusable_folder(self, failures: RestoreFailures) -> None:
        """Add the local path to ``failures`` if nothing can be restored on the disk."""
        if self._unusable_reason is not None:
            failures.on_disk[str(self.where.local)] = self._unusable_reason

    def skipped_folder_hints(self, *options: str) -> Iterator[Text]:
        """Yield how to restore the synced folders on this disk that the command has left out."""
        for inner in () if self.folder is None else self.folder.inner_folders():
            command = path_command("restore", replace(self.where, local=inner), *options)
            yield from suggestion_lines(
                "a folder in it is synced separately; to restore it", command
            )
        if self.folder is not None and self.folder.restored.skips_shares:
            yield Text(f'"{SHARED_NAME}" is unchanged; to restore a shared folder, name it')
        if self.where.local is None and self._synced is not None:
            command = path_command(
                "restore", replace(self.where, local=self._synced.path), *options
            )
            yield from suggestion_lines(
                "only the server was restored; to restore this disk", command
            )

    def _count_local_changes(self, outcome: Outcome) -> None:
        self.local_change_count += outcome.downloaded + outcome.deleted_local


def _find_local_folder(where: ServerPath) -> LocalFolder | None:
    """Return the local folder that is synced with a server path or one of its ancestors.

    For a local path, that is the innermost folder which contains it.
    """
    if where.local is None:
        known = user_registry().all()
    else:
        known = [(path.record, path.status) for path in find_synced_paths(str(where.local))]
    for record, stored in known:
        scope = stored.scope
        if (
            scope.relative(where.path) is not None
            and stored.has_address(where.node.url)
            and record.has_ledger
        ):
            run = partial(run_with_client, replace(where.node, is_home=scope.is_home))
            folder = LocalFolder(
                where.path, record, stored, run, _show_step, with_shares=where.node.is_home
            )
            # A home has a name for every server path, even for one that it does not sync.
            if where.local or not scope.is_home or folder.exists_locally(where.path):
                return folder
    return None


def _show_step(step: RestoreStep) -> AbstractContextManager[object]:
    return make_console(err=True).status(_STEP_LABELS[step])
