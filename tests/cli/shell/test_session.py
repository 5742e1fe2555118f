"""The shell uses the CLI's command table and completes the word at the cursor."""

import io
import shlex
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.cli.main import app
from aeorsync.cli.shell import session

WORDS = st.lists(st.text(alphabet="ab -\"'\\$é?*", max_size=6), max_size=4)


def completions_for(text: str, *inside: str) -> list[str]:
    return [one.word for one in session.complete(inside, session.split_partial_line(text))]


@given(WORDS)
def test_a_quoted_line_is_split_into_the_original_words(words: list[str]) -> None:
    line = shlex.join(words)
    assert session.split_partial_line(f"{line} ").words == words


@pytest.mark.parametrize("text", ["ls '/a b", 'ls "/a b', r"ls /a\ b", "ls '/a'' b"])
def test_the_word_at_the_cursor_needs_no_closing_quote(text: str) -> None:
    assert session.split_partial_line(text) == (["ls"], "/a b", 3)


def test_completion_offers_the_commands_of_the_cli() -> None:
    names = {
        one.name
        for one in session.resolve_command_context([])[0].command.commands.values()
        if not one.hidden
    }
    assert set(completions_for("")) == names
    assert app.info.name == "aeorsync"
    assert completions_for("clus") == ["cluster"]
    assert "status" in completions_for("cluster ")
    assert completions_for("st", "cluster") == ["status"]
    assert "stat" in completions_for("aeorsync st", "cluster")
    assert completions_for("nothing x") == []


def test_flags_are_offered_with_their_help() -> None:
    assert completions_for("ls --rec") == ["--recursive"]
    assert all(
        one.help for one in session.complete((), session.split_partial_line("cluster status --"))
    )
    assert completions_for("ls -- --rec") == []


def test_argument_values_are_completed_according_to_their_metavar(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "a b").mkdir()
    (tmp_path / "a b" / "c.txt").touch()
    (tmp_path / "a\x1b").touch()
    monkeypatch.chdir(tmp_path)
    assert completions_for("hash ") == ["'a b/'"]
    assert completions_for("hash 'a b/") == ["'a b/c.txt'"]
    assert completions_for("hash none/") == []
    assert completions_for("cluster peer set-role nas f") == ["full"]
    assert completions_for("peers set nas --direction pu") == ["pull", "push"]


@pytest.mark.parametrize(
    ("script", "run"),
    [
        ("rm /a # but not /b, it's Ada's\n", [["rm", "/a"]]),
        ("rm '#' #a '/b # c' \\# /d#\n", [["rm", "#", "#a", "/b # c", "#", "/d#"]]),
        ("#Ada's files\nls\n", [["ls"]]),
        ("\ufeffls\r\n", [["ls"]]),
        ("get /interrupted\nrm /interrupted\n", [["get", "/interrupted"]]),
    ],
)
def test_a_script_skips_comments_and_stops_at_ctrl_c(
    monkeypatch: pytest.MonkeyPatch, script: str, run: list[list[str]]
) -> None:
    done: list[list[str]] = []
    code = 130 if "interrupted" in script else 0
    monkeypatch.setattr(session, "run", lambda words, _: done.append(words) or code)
    monkeypatch.setattr("sys.stdin", None)  # it is put back afterwards
    assert (session.Session().run_script(io.StringIO(script)), done) == (code, run)
