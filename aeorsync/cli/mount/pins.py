"""``aeorsync mount pin`` and ``unpin``. The running mount reads the pins from its ledger."""

import asyncio
import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn

from aeorsync.cli.commands import UsageError
from aeorsync.cli.mount.records import open_ledger
from aeorsync.cli.mount.status import read_mount_status
from aeorsync.cli.sync.messages import prefix_with_path
from aeorsync.config.values import Exit
from aeorsync.core.plurals import format_count
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderState
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.service.folder_status import FolderStatus
from aeorsync.device.service.mount_point import find_mount
from aeorsync.device.service.mounts import MountState
from aeorsync.errors import StartupError
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import redact

_POLL_S: Final = 0.2
_STALLED_S: Final = 5.0
"""An obstacle ends the wait only after this long without progress, as it may be outdated."""


class _MountedPath(NamedTuple):
    state: MountState
    path: str  # relative to the mount

    @property
    def local(self) -> Path:
        return self.state.directory / self.path


def pin(texts: Sequence[str], *, as_json: bool) -> None:
    """Pin paths, and wait until all their files are on this disk."""
    targets = [_MountedPath(*find_mount(text, "PATH")) for text in texts]
    for target in targets:
        if not target.state.is_running:
            raise UsageError(
                f"{target.state.directory} is not mounted, so nothing was pinned. To mount it,"
                f" run `{target.state.names.command}`"
            )
        if not os.path.lexists(target.local):
            text = f"{target.local} does not exist, so nothing was pinned"
            raise StartupError(text, Exit.NOT_FOUND)
    for target in targets:
        with open_ledger(target.state) as ledger:
            ledger.online.pin(target.path)
    for target in targets:
        try:
            asyncio.run(_wait_until_downloaded(target, shows_progress=not as_json))
        except KeyboardInterrupt:
            text = "interrupted. The pins are kept, and the mount continues to download"
            raise StartupError(text, Exit.INTERRUPTED) from None
    _print_result("pinned", targets, "it is available offline", as_json=as_json)


def unpin(texts: Sequence[str], *, as_json: bool) -> None:
    """Remove the pins of paths."""
    targets = [_MountedPath(*find_mount(text, "PATH")) for text in texts]
    named = {target.local for target in targets}
    for target in targets:
        with open_ledger(target.state) as ledger:
            pins = ledger.online.pins()
        for above in (one for one in pins if local.is_inside(target.path, one)):
            if (pinned := target.state.directory / above) not in named:
                raise UsageError(
                    f"all of {pinned} is pinned, so nothing was changed. To unpin that, run"
                    f" `{command_line('mount', 'unpin', pinned)}`"
                )
        if not any(
            local.is_inside(x, target.path) or local.is_inside(target.path, x) for x in pins
        ):
            text = f"{target.local} is not pinned, so nothing was changed"
            raise UsageError(f"{text}; aeorsync mount status lists the pins")
    for target in targets:
        with open_ledger(target.state) as ledger:
            ledger.online.unpin(target.path)
    _print_result("unpinned", targets, "its files now count as cache", as_json=as_json)


def _print_result(verb: str, targets: Sequence[_MountedPath], note: str, *, as_json: bool) -> None:
    if as_json:
        print(json.dumps({verb: [str(target.local) for target in targets]}))  # noqa: T201
        return
    for target in targets:
        print(f"{verb} {redact(str(target.local))}: {note}")  # noqa: T201


async def _wait_until_downloaded(target: _MountedPath, *, shows_progress: bool) -> None:
    console, clock = Console(stderr=True), SystemClock()
    columns = TextColumn("{task.description}", markup=False), BarColumn(24), DownloadColumn()
    is_hidden = not (shows_progress and console.is_terminal)
    with (
        open_ledger(target.state) as ledger,
        Progress(*columns, console=console, transient=True, disable=is_hidden) as progress,
    ):
        task, total = progress.add_task("downloading", total=None), 0
        last, progressed_at = None, clock.monotonic()
        while True:
            count, size = ledger.online.missing_below(target.path)
            if not count:
                return
            status = read_mount_status(target.state)
            late = status.status_record.late
            partial = sum(one.done for one in late if local.is_inside(one.path, target.path))
            total = max(total, size)
            text = f"downloading {format_count(count, 'file')}"
            progress.update(task, description=text, total=total, completed=total - size + partial)
            if last != (count, size, partial):
                last, progressed_at = (count, size, partial), clock.monotonic()
            if not any(local.is_inside(target.path, one) for one in ledger.online.pins()):
                raise StartupError(f"{target.local} was unpinned meanwhile", Exit.PROBLEMS)
            is_stalled = clock.monotonic() - progressed_at >= _STALLED_S
            if is_stalled and (obstacle := _find_obstacle(target, ledger, status)):
                raise StartupError(
                    f"{target.local} is pinned, but {format_count(count, 'file')} could not be"
                    f" downloaded yet: {target.state.names.hide_backing(obstacle[0]).rstrip('.')}."
                    " The download continues when that is resolved",
                    obstacle[1],
                )
            await asyncio.sleep(_POLL_S)


def _find_obstacle(
    target: _MountedPath, ledger: Ledger, status: FolderStatus
) -> tuple[str, int] | None:
    """Return why a pinned path is not being downloaded, with the exit code."""
    stored = status.status_record
    if not target.state.is_running:
        return "the mount has ended", Exit.PROBLEMS
    if stored.state in {FolderState.OFFLINE, FolderState.STOPPED}:
        return stored.reason, status.exit_code
    if stored.state is FolderState.PAUSED:
        resume = command_line("sync", "resume", target.state.directory)
        return f"the mount is paused. To resume, run `{resume}`", Exit.PAUSED
    harmless = {ProblemReason.CHANGING.value}
    if holds.unreleased_holds(ledger):  # held deletions do not stop downloads
        harmless.add(ProblemReason.HELD.value)
    for problem in stored.problems:
        if problem.why in harmless:
            continue
        is_above = local.is_inside(target.path, problem.path)
        if is_above or (
            local.is_inside(problem.path, target.path)
            and ledger.online.missing_below(problem.path)[0]
        ):
            return prefix_with_path(problem.path, problem.message), Exit.PROBLEMS
    return None
