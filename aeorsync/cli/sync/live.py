"""Shows the events of synced folders: on a live terminal, as plain lines, or as lines of JSON.

| | terminal | no terminal, ``--quiet`` | ``--json`` |
| --- | --- | --- | --- |
| progress | bars, redrawn 5 times a second | none | at most 5 lines a second |
| changes | the first `MAX_LINES` of a pass | a line each, none with ``--quiet`` | a line each |
| conflicts, problems, offline | a line each | a line each | a line each |

Conflicts and problems are shown once, when they are new, not again after every pass.
"""

import time
from collections import deque
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Final, Self

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from aeorsync.cli.output.wrapping import wrap_words
from aeorsync.cli.sync import messages
from aeorsync.cli.sync.messages import StyledLine
from aeorsync.cli.sync.screen import REDRAWS_PER_S, LineScreen
from aeorsync.core.plurals import format_size
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event, Phase
from aeorsync.device.service.screen import Screen
from aeorsync.runtime.redact import redact
from aeorsync.system import terminal

MAX_LINES: Final = 40
_RATE_WINDOW_S: Final = 3.0
_BAR_WIDTH: Final = 24
_NARROW_BAR_WIDTH: Final = 10
_WIDE_COLUMNS: Final = 110
_SEPARATOR: Final = " · "
_OPTIONAL_FIGURES: Final = ("path", "rate", "bytes", "time")
"""The figures that are left out of a row that is too long, in this order."""
_PHASE_LABELS: Final = {
    Phase.SCAN: "scanning",
    Phase.LISTING: "listing",
    Phase.PULL: "downloading",
    Phase.PUSH: "uploading",
    Phase.LEND: "freeing space",
}


class _BrokenPipeSafeConsole(Console):
    """A console that discards output after a broken pipe, instead of exiting."""

    def on_broken_pipe(self) -> None:
        """Discard all further output."""
        self.quiet = True
        terminal.discard_stdout()


def terminal_screen(*, quiet: bool, is_named: bool, is_watching: bool) -> Screen:
    """Return a live screen for a terminal, else one that prints lines in colour."""
    console = _BrokenPipeSafeConsole(highlight=False, markup=False, emoji=False, soft_wrap=True)
    if console.is_terminal and not quiet:
        return LiveScreen(console, is_named=is_named, is_watching=is_watching)
    return ColourScreen(console, is_named=is_named, quiet=quiet)


class ColourScreen(LineScreen):
    """Prints the lines of `LineScreen` in colours."""

    def __init__(self, console: Console, *, is_named: bool, quiet: bool = False) -> None:
        super().__init__(is_named=is_named, quiet=quiet)
        self._console = console

    def _write_line(self, line: StyledLine, *, is_prose: bool) -> None:
        # A name stays in one piece, so that it can be copied; a sentence breaks between words.
        text = Text.assemble(*line, no_wrap=not is_prose)
        self._console.print(wrap_words(self._console, text), soft_wrap=True)


class LiveScreen(ColourScreen):
    """Draws a progress bar for each folder, and prints lines above the bars."""

    def __init__(self, console: Console, *, is_named: bool, is_watching: bool = True) -> None:
        super().__init__(console, is_named=is_named)
        self._is_watching = is_watching
        self._rows: dict[str, ProgressRow] = {}
        self._live = Live(
            console=console,
            get_renderable=self._draw,
            refresh_per_second=REDRAWS_PER_S,
            transient=True,
        )

    def show_event(self, folder: str, event: Event) -> None:
        """Update the bar of the folder, and print the event if it has a text form."""
        row = self._rows.setdefault(folder, ProgressRow(folder, is_watching=self._is_watching))
        row.update(event, time.monotonic())
        if isinstance(event, events.PassEnded) and row.hidden_lines:
            self._print(folder, [(f"... and {row.hidden_lines} more", "dim")])
        if (
            messages.format_important_event(event) is None
            and messages.format_event(event) is not None
        ):
            row.lines += 1
            if row.lines > MAX_LINES:
                return
        super().show_event(folder, event)

    def set_folders(self, folders: Collection[str]) -> None:
        """Remove the bars of all other folders."""
        super().set_folders(folders)
        self._rows = {name: row for name, row in self._rows.items() if name in folders}

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Stop drawing while a question is asked at the terminal."""
        self._live.stop()
        yield
        self._live.start()

    def __enter__(self) -> Self:
        """Start drawing."""
        self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop drawing, and restore the terminal."""
        self._live.stop()

    def _draw(self) -> RenderableType:
        columns = self._console.width
        bar_width = _BAR_WIDTH if columns >= _WIDE_COLUMNS else _NARROW_BAR_WIDTH
        table = Table.grid(padding=(0, 1), expand=True)
        if self._is_named:
            table.add_column(no_wrap=True, max_width=columns // 3)
        table.add_column(no_wrap=True)
        table.add_column(no_wrap=True)
        table.add_column(no_wrap=True, ratio=1)  # the figures get the remaining width
        for row in list(self._rows.values()):
            name = [Text(redact(row.folder), "bold")] if self._is_named else []
            table.add_row(*name, *row.render_cells(time.monotonic(), bar_width))
        return table


class _Figures:
    """The text beside a bar. Figures that do not fit are left out instead of being cut."""

    def __init__(self, parts: dict[str, str]) -> None:
        self._parts = parts

    def __rich_console__(self, _console: Console, options: ConsoleOptions) -> RenderResult:
        parts = dict(self._parts)
        for name in _OPTIONAL_FIGURES:
            if cell_len(_SEPARATOR.join(parts.values())) > options.max_width:
                parts.pop(name, None)
        yield Text(_SEPARATOR.join(parts.values()))


class ProgressRow:
    """The progress of one folder."""

    def __init__(self, folder: str, *, is_watching: bool = True) -> None:
        self.folder = folder
        self._is_watching = is_watching
        self.lines = 0
        self._activity = "connecting"
        self._current_path = ""
        self._progress: events.Progress | None = None
        self._waiting = 0
        self._samples: deque[tuple[float, int, int]] = deque()

    @property
    def hidden_lines(self) -> int:
        """Lines of this pass that were not shown."""
        return max(0, self.lines - MAX_LINES)

    def update(self, event: Event, now: float) -> None:
        """Update the progress from an event that occurred at time ``now``."""
        match event:
            case events.PassStarted():
                self._activity, self._progress, self.lines = "scanning", None, 0
            case events.Progress(Phase.LISTING, 0):
                pass  # the server had nothing new, and the pass has gone on
            case events.Progress():
                if self._progress is None or self._progress.phase is not event.phase:
                    self._samples.clear()
                self._activity, self._progress = _PHASE_LABELS[event.phase], event
                self._samples.append((now, event.files_done, event.bytes_done))
                while self._samples[-1][0] - self._samples[0][0] > _RATE_WINDOW_S:
                    self._samples.popleft()
            case events.Uploaded(path) | events.Downloaded(path):
                self._current_path = path
            case events.Waiting(paths):
                self._waiting = paths
            case events.PassEnded(outcome):
                self._activity = self._describe_outcome(outcome)
                self._progress, self._current_path = None, ""
            case events.Offline():
                self._activity, self._progress, self._current_path = "offline", None, ""
            case events.Paused():
                self._activity, self._progress, self._current_path = "paused", None, ""
            case events.Blocked():
                self._activity, self._progress, self._current_path = "waiting", None, ""
            case _:
                pass

    def render_cells(self, now: float, bar_width: int = _BAR_WIDTH) -> list[RenderableType]:
        """Return the cells to draw: the activity, a bar, and figures with the current file."""
        progress = self._progress
        if progress is None:
            return [Text(self._activity, "dim"), "", ""]
        by_bytes = progress.bytes_total > 0
        total = progress.bytes_total if by_bytes else progress.files_total
        done = progress.bytes_done if by_bytes else progress.files_done
        bar = ProgressBar(
            total or None, done, width=bar_width, pulse=not total, animation_time=now
        )
        return [Text(self._activity), bar, _Figures(dict(self._format_figures(progress)))]

    def _describe_outcome(self, outcome: events.Outcome) -> str:
        if not self._is_watching:
            return ""  # a single run ends with its summary
        return "not in sync yet" if self._waiting or outcome.failures else "in sync, watching"

    def _format_figures(self, progress: events.Progress) -> Iterator[tuple[str, str]]:
        """Yield the name and the text of each figure."""
        total = f"/{progress.files_total:,}" if progress.files_total else ""
        yield "files", f"{progress.files_done:,}{total} files"
        files_rate, bytes_rate = self._transfer_rates()
        if progress.bytes_total:
            yield (
                "bytes",
                f"{format_size(progress.bytes_done)}/{format_size(progress.bytes_total)}",
            )
            if bytes_rate:
                yield "rate", f"{format_size(int(bytes_rate))}/s"
                bytes_left = progress.bytes_total - progress.bytes_done
                yield "time", _format_time_left(bytes_left / bytes_rate)
        elif files_rate and progress.files_total:
            files_left = progress.files_total - progress.files_done
            yield "time", _format_time_left(files_left / files_rate)
        if self._current_path:
            yield "path", redact(self._current_path)

    def _transfer_rates(self) -> tuple[float, float]:
        """Return the recent files and bytes per second; 0 while they are not known."""
        if len(self._samples) < 2:  # noqa: PLR2004 - a rate is between two moments
            return 0.0, 0.0
        (began, files, size), (ended, files_now, size_now) = self._samples[0], self._samples[-1]
        took = max(ended - began, 1e-3)
        return (files_now - files) / took, (size_now - size) / took


def _format_time_left(seconds: float) -> str:
    minutes, rest = divmod(round(max(0.0, seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02} left" if hours else f"{minutes}:{rest:02} left"
