"""Finds the data folder of a command, and shows the progress of work on it."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from rich.console import Console
from rich.progress import BarColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

from aeorsync.cli.printing import print_escaped_warning, print_remark
from aeorsync.config.settings import load
from aeorsync.node.operations.data_link import find_service_data
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import log
from aeorsync.runtime.progress import Progress as ReportProgress
from aeorsync.runtime.redact import escape_unprintable


def find_data_folder(data: str | None, *, importing: bool = False) -> DataFolder:
    """Return the folder that ``-D`` means, and set up logging for work on it."""
    log.set_up("pretty")  # else warnings of the store would go to standard output
    settings = load({"data": data})
    folder = DataFolder(settings.data)
    if not (importing or settings.shared or os.path.lexists(folder.path)) and (
        own := find_service_data()
    ):
        folder = DataFolder(load({"data": data}, default_data=own).data)
        if folder.path != settings.data:
            print_remark(f"Using the data folder {escape_unprintable(str(own))}")
    if settings.shared is not None and folder.is_new:
        raise folder.shared_store_error()
    return folder


@contextmanager
def show_progress(*, as_json: bool) -> Iterator[ReportProgress]:
    """Show the progress at a terminal."""
    terminal = Console(stderr=True)
    columns = (
        SpinnerColumn(),
        TextColumn("{task.description}"),
        BarColumn(),
        TextColumn("{task.completed:,.0f}"),
        TimeElapsedColumn(),
    )
    is_shown = terminal.is_terminal and not as_json
    with Progress(*columns, console=terminal, transient=True, disable=not is_shown) as progress:
        task = progress.add_task("", total=None)

        def report_progress(what: str, done: int, total: int) -> None:
            progress.update(task, description=what, completed=done, total=total or None)

        yield report_progress


def terminal_reporter(*, as_json: bool) -> Reporter:
    """Return a reporter that writes to standard error."""
    return Reporter(print_escaped_warning, partial(show_progress, as_json=as_json))
