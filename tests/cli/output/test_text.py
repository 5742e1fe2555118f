"""Text output is bounded and cannot send control sequences to the terminal."""

import io
import shlex

import pytest
from rich.console import Console, Group
from rich.text import Text

from aeorsync.cli import node_requests
from aeorsync.cli.output import text as words
from aeorsync.cli.output.text import print_lines
from aeorsync.core import plurals


@pytest.mark.parametrize("text", ["\x1b[31mred", "a\nb", "\u202egnp.exe", "\x07", "\udc80"])
def test_names_from_servers_are_shown_escaped(text: str) -> None:
    assert words.styled_name(text).plain.isprintable()
    assert words.join_printable([text, "b"]).isprintable()


def test_control_characters_in_a_node_response_are_escaped(
    capsys: pytest.CaptureFixture[str],
) -> None:
    told = {"items": [{"label": "\x1b[2J\x07", "count": 1}]}
    node_requests.print_response(
        told, lambda reply: [Text(str(reply["items"][0]["label"]))], as_json=False
    )
    assert capsys.readouterr().out == "\\x1b[2J\\x07\n"


def test_brackets_are_not_interpreted_as_markup(capsys: pytest.CaptureFixture[str]) -> None:
    table = words.make_table("NAME")
    table.add_row(words.styled_name("[red]a[/red]"))
    words.print_lines(words.styled_name("[bold]b"), table)
    shown = capsys.readouterr().out
    assert "[red]a[/red]" in shown
    assert "[bold]b" in shown


def test_counts_and_times_are_human_readable() -> None:
    assert plurals.format_count(1, "file") == "1 file"
    assert plurals.format_count(2_000, "file") == "2,000 files"
    assert plurals.format_count(0, "path", "paths there") == "0 paths there"
    assert words.format_time(0) == ""
    assert len(words.format_time(1_700_000_000_000)) == 19


@pytest.mark.parametrize(
    ("size", "text"),
    [
        (0, "0 bytes"),
        (1, "1 byte"),
        (999, "999 bytes"),
        (1000, "1.0 kB"),
        (30_000_000, "30.0 MB"),
        (4_100_000_000, "4.1 GB"),
        (2_500_000_000_000_000, "2.5 PB"),
    ],
)
def test_sizes_are_formatted_in_rounded_units(size: int, text: str) -> None:
    assert plurals.format_size(size) == text


def test_a_command_with_a_url_stays_in_one_piece_after_its_label(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("rich.console.Console.is_terminal", True)
    command = "aeorsync accept https://files.example 7-river-lamp ~/notes"
    print_lines(Text(f"On the other computer:  {command}"))
    label, shown = capsys.readouterr().out.splitlines()
    assert (label, shown.split()) == ("On the other computer:", command.split())


@pytest.mark.parametrize("columns", range(40, 100, 3))
@pytest.mark.parametrize("is_note", [False, True])
def test_the_edge_of_a_terminal_never_falls_inside_a_word_of_a_command(
    monkeypatch, capsys, columns, is_note
):
    monkeypatch.setenv("COLUMNS", str(columns))
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("rich.console.Console.is_terminal", True)
    parts = [
        "aeorsync",
        "accept",
        "storage.home.example:6831",
        "17-harbour-lantern",
        "'My  old notes'",
    ]
    text = Text(f"On the other computer:  {' '.join(parts)}")
    print_lines(Group(text) if is_note else text)
    line = capsys.readouterr().out.splitlines()[-1]
    assert shlex.split(line[line.index("aeorsync") :]) == shlex.split(" ".join(parts))
    rows = [line[start : start + columns] for start in range(0, len(line), columns)]
    assert [word for word in parts if not any(word in row for row in rows)] == []


def test_ids_are_not_wrapped_in_tables() -> None:
    table = words.make_table("VERSION", "WHAT")
    table.add_row("29c6cb2987b01ae0-1", "w " * 40)
    out = io.StringIO()
    Console(file=out, width=50).print(table)
    assert "29c6cb2987b01ae0-1" in out.getvalue()


@pytest.mark.parametrize(
    "lines",
    [
        ["The folder stays in", "sync after a reboot."],
        ["  An indented line", "  stays indented."],
        ["Open", "https://files.example/s/a-long-link", "today."],
        ["To undo, run:", "aeorsync rm -r 'St. Ives in May and June'"],
        ["Run", "`aeorsync sync forget Photos`.", "Then wait."],
        ["Bo can edit it until", "4 February 2027."],
        ["It is open until", "4 May, 16:30."],
        ["It was saved", "(2027-02-04 16:30)."],
        ["It is from", "yesterday 16:30."],
        ["https://a.example/s/x", "view and download,", "until 4 February 2027"],
        ["Trip  2 downloads", "https://a.example/s/x"],
        ["5 kB  a row with a long file name"],
    ],
)
@pytest.mark.parametrize("is_terminal", [True, False])
def test_a_terminal_gets_breaks_between_words_but_not_in_links_or_commands(
    monkeypatch, capsys, lines, is_terminal
):
    monkeypatch.setenv("COLUMNS", "21")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("rich.console.Console.is_terminal", is_terminal)
    message = " ".join([lines[0], *map(str.strip, lines[1:])])
    print_lines(Text(message))
    assert capsys.readouterr().out.splitlines() == (lines if is_terminal else [message])
