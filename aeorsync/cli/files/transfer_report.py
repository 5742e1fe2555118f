"""Shared by ``get`` and ``put``: a progress bar, concurrent transfers and a summary.

If one file cannot be transferred, the others continue. The summary names that file, and the exit
code is 1. If the server becomes unreachable, all transfers stop.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from rich.progress import (
    BarColumn,
    DownloadColumn,
    Progress,
    TextColumn,
    TimeRemainingColumn,
    TransferSpeedColumn,
)

from aeorsync.cli.output.text import make_console, print_json
from aeorsync.cli.printing import print_remark, print_warning
from aeorsync.config.requests import error_text
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_count, format_size
from aeorsync.errors import (
    AeorError,
    DeniedError,
    ForgedError,
    UnauthorizedError,
    UnavailableError,
)
from aeorsync.runtime.redact import escape_unprintable

type TransferJob = tuple[str, Callable[[], Awaitable[None]]]
"""A path, and the function that transfers it."""
MAX_CONCURRENT_TRANSFERS: Final = 8
_MAX_PROBLEMS_SHOWN: Final = 20
RESUME_HINT: Final = "completed files are kept; run the same command to resume"


@dataclass
class TransferReport:
    """The results of a command.

    Attributes:
        transferred: Files that were transferred, by their paths on the server.
        skipped: The number of files that were already on both sides.
        size: Bytes of the transferred files.
        problems: Why other files were not transferred.
        incomplete_folders: Why folders may have more files than the server has listed.
        notes: Further remarks for the user.
        exit_code: The command's exit code if there are problems.
    """

    transferred: list[str] = field(default_factory=list)
    skipped: int = 0
    size: int = 0
    problems: list[tuple[str, str]] = field(default_factory=list)
    incomplete_folders: list[tuple[str, str]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    exit_code: int = Exit.FAILED

    def record_forged(self, path: str, reason: str) -> None:
        """Record a file in a private folder that was skipped because authentication failed."""
        self.problems.append((path, reason))
        self.exit_code = Exit.PROBLEMS

    def warn_of_same_name_folder(self, own: str, target: str) -> None:
        """Note that a folder's contents went to ``target``, not to its subfolder of that name."""
        target = target.rstrip("/")
        text = (
            f"the contents of {own} went directly into {target or '/'}; "
            f"{target}/{own} is unchanged"
        )
        self.notes.append(escape_unprintable(text))

    def print_summary(self, verb: str, *, as_json: bool, is_quiet: bool) -> None:
        """Print the summary.

        Raises:
            CommandError: Not all files were transferred.
        """
        if as_json:
            failed = (*self.incomplete_folders, *self.problems)
            problems = [{"path": path, "error": reason} for path, reason in failed]
            fields = {"files": self.transferred, "skipped": self.skipped, "bytes": self.size}
            print_json({**fields, "problems": problems})
        elif not is_quiet and make_console(err=True).is_terminal:
            same = f", {self.skipped:,} already up to date" if self.skipped else ""
            text = (
                f"{format_count(len(self.transferred), 'file')} "
                f"{verb}{same}, {format_size(self.size)}"
            )
            print_remark(text)
        for note in self.notes:
            print_warning(f"note: {note}")
        for path, reason in self.incomplete_folders:
            print_warning(f"{escape_unprintable(path)}: {reason}")
        if self.problems:
            for path, reason in self.problems[:_MAX_PROBLEMS_SHOWN]:
                print_warning(f"{escape_unprintable(path)}: {escape_unprintable(reason)}")
            if (more := len(self.problems) - _MAX_PROBLEMS_SHOWN) > 0:
                print_warning(f"and {more:,} more (--json lists all)")
            text = f"{format_count(len(self.problems), 'file')} not {verb}"
            raise CommandError(text, self.exit_code, is_reported=True)
        if self.incomplete_folders:
            text = f"{format_count(len(self.incomplete_folders), 'folder')} may be incomplete"
            raise CommandError(text, Exit.NODE_UNREACHABLE, is_reported=True)


class ProgressBar:
    """A progress bar for the total bytes of all files.

    The bar appears at the first update, so that a passphrase prompt can come before it.
    """

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._task = progress.add_task("", total=None)
        self._total = 0
        self._done: dict[str, int] = {}
        self._batch_bytes = 0

    def add_to_total(self, more: int) -> None:
        """Add bytes to the expected total."""
        self._progress.start()
        self._total += more
        self._progress.update(self._task, total=self._total)

    def update_batch(self, text: str, done: int) -> None:
        """Show that ``done`` bytes of a batch of files are transferred."""
        self._progress.start()
        self._progress.update(self._task, advance=done - self._batch_bytes, description=text)
        self._batch_bytes = done

    def file_callback(self, name: str) -> Callable[[int, int | None], None]:
        """Return a callback for the progress of one file."""

        def update(done: int, _total: int | None) -> None:
            self._progress.start()
            self._progress.advance(self._task, done - self._done.get(name, 0))
            self._done[name] = done
            self._progress.update(self._task, description=escape_unprintable(name)[-40:])

        return update

    def close(self) -> None:
        """Remove the bar from the screen."""
        if self._progress.live.is_started:
            self._progress.stop()


@contextmanager
def progress_bar(*, is_quiet: bool, resume_hint: str = RESUME_HINT) -> Iterator[ProgressBar]:
    """Show a progress bar if standard error is a terminal. On Ctrl-C, explain how to resume."""
    out = make_console(err=True)
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        DownloadColumn(),
        TransferSpeedColumn(),
        TimeRemainingColumn(),
    )
    is_shown = out.is_terminal and not is_quiet
    bar = ProgressBar(Progress(*columns, console=out, transient=True, disable=not is_shown))
    try:
        yield bar
    except CommandError as error:
        if error.exit_code != Exit.INTERRUPTED:
            raise
        raise CommandError(f"interrupted; {resume_hint}", Exit.INTERRUPTED) from error
    finally:
        bar.close()


async def run_transfer_jobs(
    jobs: Iterable[TransferJob], report: TransferReport, *, raise_errors: bool
) -> None:
    """Run jobs concurrently, recording failures without stopping the other jobs.

    With ``raise_errors``, the error of the single job is raised instead.

    Raises:
        AeorError: The server became unreachable or rejects the key.
    """
    free = asyncio.Semaphore(MAX_CONCURRENT_TRANSFERS)

    async def run_job(path: str, job: Callable[[], Awaitable[None]]) -> None:
        try:
            await job()
        except UnavailableError, UnauthorizedError, DeniedError:
            raise
        except (AeorError, OSError) as error:
            if raise_errors:
                raise
            if isinstance(error, ForgedError):
                report.record_forged(path, error_text(error).removeprefix(f"{path} is "))
            else:
                report.problems.append((path, error_text(error)))
        finally:
            free.release()

    try:
        async with asyncio.TaskGroup() as group:
            for path, job in jobs:
                await free.acquire()
                group.create_task(run_job(path, job))
    except BaseExceptionGroup as group:
        raise _first_leaf_error(group) from group


def _first_leaf_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    error = group.exceptions[0]
    return _first_leaf_error(error) if isinstance(error, BaseExceptionGroup) else error
