"""The terminal output while folders are synced."""

import io
import json
import sys
import threading
from unittest.mock import patch

import pytest
from rich.console import Console

from aeorsync.cli.sync import messages
from aeorsync.cli.sync.live import MAX_LINES, ColourScreen, LiveScreen, ProgressRow
from aeorsync.cli.sync.screen import MAX_PROBLEMS, JsonScreen, LineScreen
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Outcome, Phase
from tests.support.messages import assert_mentions


def render_row(row: ProgressRow, now: float) -> str:
    text = io.StringIO()
    Console(file=text, width=120, no_color=True).print(*row.render_cells(now))
    return text.getvalue()


def test_a_row_shows_files_bytes_rate_time_left_and_the_current_file() -> None:
    row = ProgressRow("/home/ada/docs")
    assert "connecting" in render_row(row, 0)
    row.update(events.PassStarted("start", is_full=True), 0)
    row.update(events.Progress(Phase.PUSH, 0, 100, 0, 10_000_000), 0)
    row.update(events.Uploaded("a\x1b.txt", 5, is_new=True), 1)
    row.update(events.Progress(Phase.PUSH, 20, 100, 2_000_000, 10_000_000), 2)
    text = render_row(row, 2)
    for words in ("uploading", "20/100 files", "2.0 MB/10.0 MB", "1.0 MB/s", "0:08 left"):
        assert words in text
    assert "a\\x1b.txt" in text
    row.update(events.PassEnded(Outcome()), 3)
    assert "in sync, watching" in render_row(row, 3)
    row.update(
        events.PassEnded(Outcome(problems=(events.Problem("", events.ProblemReason.HELD, ""),))), 4
    )
    assert "not in sync yet" in render_row(row, 4)


def last_frame(*shown: events.Event, is_watching: bool = True) -> str:
    """Return the row that a terminal with 80 columns shows after some events, one a second."""
    output = io.StringIO()
    console = Console(file=output, width=80, force_terminal=True, color_system=None)
    screen = LiveScreen(console, is_named=False, is_watching=is_watching)
    for second, event in enumerate(shown):
        with patch("time.monotonic", return_value=second):
            screen.show_event("x", event)
    with screen:
        pass
    return output.getvalue()


@pytest.mark.parametrize("files", [1, 28_035])
def test_no_word_of_a_row_is_cut_at_80_columns(files: int) -> None:
    text = last_frame(
        events.Downloaded("a/long/name" * 9, 1, is_new=True),
        events.Progress(Phase.PULL, files - 1, files, 11_500_000, 1_100_000_000),
        events.Progress(Phase.PULL, files - 1, files, 15_700_000, 1_100_000_000),
    )
    assert_mentions(text, "downloading", f"/{files:,} files", "15.7 MB/1.1 GB", "4:18 left")
    assert "…" not in text


def test_a_single_run_does_not_say_that_it_is_watching() -> None:
    assert "watching" in last_frame(events.PassEnded(Outcome()))
    assert "watching" not in last_frame(events.PassEnded(Outcome()), is_watching=False)


def test_an_empty_listing_is_not_shown() -> None:
    started = events.PassStarted("start", is_full=True)
    assert "scanning" in last_frame(started, events.Progress(Phase.LISTING, 0, 0))


def test_the_transfer_rate_covers_only_the_last_seconds() -> None:
    row = ProgressRow("x")
    for second in range(10):
        size = second * 1_000_000 if second < 5 else 5_000_000
        row.update(events.Progress(Phase.PULL, second, 10, size, 50_000_000), second)
    assert "MB/s" not in render_row(row, 9)


def test_the_lines_of_a_pass_are_limited() -> None:
    output = io.StringIO()
    console = Console(file=output, width=120, force_terminal=True, soft_wrap=True, no_color=True)
    screen = LiveScreen(console, is_named=False)
    with screen:
        screen.show_event("x", events.PassStarted("start", is_full=True))
        for number in range(MAX_LINES + 7):
            screen.show_event("x", events.Uploaded(f"file{number}", 1, is_new=True))
        screen.show_event("x", events.Conflicted("c", ("copy of c",)))
        screen.show_event("x", events.PassEnded(Outcome()))
    text = output.getvalue()
    assert f" file{MAX_LINES - 1}\x1b" in text
    assert f" file{MAX_LINES}\x1b" not in text
    assert "... and 7 more" in text
    assert "copy of c" in text


def test_only_the_first_problems_are_printed_with_a_count_of_the_rest(
    capsys: pytest.CaptureFixture[str],
) -> None:
    screen = LineScreen(is_named=False)
    screen.show_event(
        "x", events.Problem("sub/a", events.ProblemReason.NAME, "sub/a is skipped: why")
    )
    for number in range(MAX_PROBLEMS + 1233):
        screen.show_event(
            "x", events.Problem(f"{number}", events.ProblemReason.REFUSED, "the server said no")
        )
    screen.show_event("x", events.PassEnded(Outcome()))
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "problem sub/a is skipped: why"
    assert lines[1] == "problem 0: the server said no"
    assert len(lines) == MAX_PROBLEMS + 1
    assert_mentions(lines[-1], "1,234 more", "aeorsync sync status --json")


def test_no_json_line_is_lost_when_threads_write_to_a_slow_reader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    screen = JsonScreen()
    other = threading.Thread(
        target=screen.show_event, args=("x", events.Uploaded("c", 1, is_new=True))
    )

    class Slow(io.BytesIO):
        def write(self, data: object, /) -> int:
            if other.ident is None:
                other.start()
                other.join(0.2)
            return super().write(data)  # type: ignore[arg-type]

    output = Slow()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(output))
    screen.show_event("x", events.Uploaded("a", 1, is_new=True))
    screen.show_event(
        "x", events.Problem("b", events.ProblemReason.DISK, "more than the buffer holds" * 400)
    )
    other.join()
    sys.stdout.flush()
    assert [json.loads(line)["path"] for line in output.getvalue().splitlines()] == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("message", "line"),
    [
        ("it is gone", "skipped diary: it is gone"),
        ("diary is private", "skipped: diary is private"),
    ],
)
def test_a_left_alone_line_separates_the_label_from_the_sentence(message: str, line: str) -> None:
    words = (
        messages.format_event(events.Problem("diary", events.ProblemReason.LOCAL_CHANGE, message))
        or []
    )
    assert "".join(text for text, _ in words) == line


@pytest.mark.parametrize("is_stopped", [False, True])
def test_each_cause_of_withheld_paths_is_explained_once(*, is_stopped: bool) -> None:
    output = io.StringIO()
    console = Console(file=output, width=80, force_terminal=True, color_system=None)
    screen = ColourScreen(console, is_named=False)
    causes = {f"{number}.txt": "it may have been deleted, " * 5 for number in range(10, 40)}
    for path, cause in (causes | {".env": "it was ignored, "}).items():
        message = f"{cause}so run `aeorsync sync release --withheld /docs/{path}`"
        screen.show_event("/docs", events.Problem(path, events.ProblemReason.WITHHELD, message))
    if is_stopped:
        screen.show_ended("/docs", "stopped", 32, "too many deletions")
    else:
        screen.show_event("/docs", events.PassEnded(Outcome()))
    text = output.getvalue()
    assert_mentions(text, "/docs/.env", "/docs/10.txt", "11.txt", "29 other paths", "--json")
    assert (text.count("--withheld"), "39.txt" in text) == (2, False)
    assert max(map(len, text.splitlines())) <= 80
