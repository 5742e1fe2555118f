"""Runs typed lines as commands of this process, and completes them from the table of commands.

ls -l /photos            a command, as after ``aeorsync``; nothing is expanded
cluster                  enters a group of commands: status is then that of the cluster
.. or exit               leaves the group; exit leaves the shell where there is none
help ls, ls ?            shows help; ? alone lists the commands
aeorsync ls              a command of aeorsync itself, also inside a group
# text                   a comment; after a command, # needs a space on both sides
"""

import io
import os
import re
import sys
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple, NoReturn, TextIO

import typer
from rich.text import Text

from aeorsync.cli.commands import UsageError
from aeorsync.cli.files.completion import CALLER_QUOTES_KEY, complete_path
from aeorsync.cli.main import app
from aeorsync.cli.output.text import print_lines
from aeorsync.cli.printing import print_text
from aeorsync.cli.run import run
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.text import on_one_line
from aeorsync.runtime import command_lines
from aeorsync.system import user

MAX_LINE_LENGTH: Final = 1 << 20
_HELP_WORDS: Final = {"?", "help"}
_NAVIGATION_HINT: Final = (
    "\nIn this shell: type a group such as cluster to enter it, .. to leave, exit to quit."
)
_QUOTED: Final = (
    r"""\\.|'[^']*'|"(?:[^"\\]|\\.)*\"""" if user.has_posix_shell() else "'[^']*'|\"[^\"]*\""
)
_COMMENT: Final = re.compile(rf"(?P<quoted>{_QUOTED})|^\s*#.*|\s#(?!\S).*")

_CHOICES_METAVAR_PATTERN: Final = re.compile(r"[a-z_]+(\|[a-z_]+)+")
_LOCAL_PATH_METAVAR_PATTERN: Final = re.compile(r"FILE|FOLDER|LOCAL|WHERE")
_MAX_FILES: Final = 200


class Session:
    """The state of a shell. ``current_group`` is the command group that was entered, if any."""

    def __init__(self) -> None:
        self.current_group: tuple[str, ...] = ()
        self.should_exit = False

    def run_script(self, lines: TextIO) -> int:
        """Run all lines of a pipe or file; return the exit code of the last that failed."""
        failed = 0
        sys.stdin = io.TextIOWrapper(io.BufferedReader(_UnavailableStdin()))
        try:
            while not self.should_exit and (line := lines.readline(MAX_LINE_LENGTH)):
                if len(line) == MAX_LINE_LENGTH:
                    raise UsageError(f"a line is longer than {MAX_LINE_LENGTH} characters")
                failed = self.run(line.removeprefix("\N{BYTE ORDER MARK}")) or failed
                self.should_exit |= failed == Exit.INTERRUPTED
        finally:
            sys.stdin = lines
        return failed

    def run(self, line: str) -> int:
        """Run a line; return its exit code."""
        line = _COMMENT.sub(lambda found: found["quoted"] or "", line)
        try:
            words = user.split_words(line)
        except ValueError:
            return _report_usage_error("unterminated quote; nothing was done")
        if not words:
            return Exit.OK
        if words in (["exit"], [".."]):
            self.should_exit = words == ["exit"] and not self.current_group
            self.current_group = self.current_group[:-1]
            return Exit.OK
        if words[0] in _HELP_WORDS:
            return self._show_help(words[1:])
        if line.rstrip().endswith(" ?"):
            return self._show_help(words[:-1])
        return self._execute_command(self._qualify_command(words))

    def _qualify_command(self, words: list[str]) -> list[str]:
        """Return the words of a command as they would be typed after ``aeorsync``."""
        return words[1:] if words[:1] == ["aeorsync"] else [*self.current_group, *words]

    def _execute_command(self, words: list[str]) -> int:
        if words[:1] == ["shell"]:
            return _report_usage_error("you are already in the shell; type exit to leave it")
        if not is_group(words):
            return _run_cli_command(words)
        self.current_group = tuple(words)
        return Exit.OK

    def _show_help(self, words: list[str]) -> int:
        whole = self._qualify_command(words)
        code = _run_cli_command([*whole, "--help"])
        if not whole:
            print_text(_NAVIGATION_HINT)
        return code


def _run_cli_command(words: list[str]) -> int:
    try:
        return run(words, "aeorsync")
    except SystemExit as stop:
        return stop.code if isinstance(stop.code, int) else Exit.OK
    except KeyboardInterrupt:
        return Exit.INTERRUPTED
    finally:
        sys.stdout.flush()


def _report_usage_error(text: str) -> int:
    print_lines(Text.assemble(("error:", "bold red"), f" {text}"), err=True)
    return Exit.USAGE


class _UnavailableStdin(io.RawIOBase):
    """The standard input of piped commands. Reading fails, since the shell uses the pipe."""

    def readable(self) -> bool:
        """Return true, so that a read reaches `readinto` and its error message."""
        return True

    def readinto(self, _buffer: object) -> NoReturn:
        """Raise an error that asks for a file instead."""
        raise CommandError(
            "the shell is reading its commands from standard input; specify a file instead"
        )


class Suggestion(NamedTuple):
    """A completion candidate with its optional description."""

    word: str
    help: str = ""


class PartialLine(NamedTuple):
    """A line up to the cursor."""

    words: list[str]
    last: str  # the word at the cursor, without its quotes; empty after a blank
    start: int  # where the word at the cursor begins


def resolve_command_context(words: Sequence[str]) -> tuple[Any, list[str]]:
    """Return the context of the innermost group or command, and the words after its name."""
    context, rest = _make_completion_context(_root_command(), "aeorsync", None), list(words)
    while rest and rest[0] in getattr(context.command, "commands", {}):
        name = rest.pop(0)
        context = _make_completion_context(context.command.commands[name], name, context)
    return context, rest


def is_group(words: Sequence[str]) -> bool:
    """Whether words name a group of commands, and nothing else."""
    context, rest = resolve_command_context(words)
    return bool(words) and not rest and hasattr(context.command, "commands")


def complete(current_group: Sequence[str], typed: PartialLine) -> Iterator[Suggestion]:
    """Yield the completions for the word at the cursor, within the current command group."""
    words = typed.words[1:] if typed.words[:1] == ["aeorsync"] else [*current_group, *typed.words]
    context, rest = resolve_command_context(words)
    if hasattr(context.command, "commands"):
        if not rest:
            names = context.command.list_commands(context)
            listed = (context.command.commands[name] for name in names)
            shown = (one for one in listed if not one.hidden and one.name.startswith(typed.last))
            yield from (Suggestion(one.name, _first_paragraph(one.help)) for one in shown)
        return
    own = context.command.make_context(
        context.info_name, list(rest), parent=context.parent, resilient_parsing=True
    )
    is_option = typed.last.startswith("-") and "--" not in rest
    yield from (
        _suggest_flags(own, typed.last) if is_option else _suggest_values(own, rest, typed.last)
    )


def split_partial_line(text: str) -> PartialLine:
    """Split a line up to the cursor into words; its last one may lack a quote."""
    words: list[str] = []
    start, word, quote, is_escaped = 0, "", "", False
    is_word = False
    for at, letter in enumerate(text):
        if not is_word and not letter.isspace():
            start, is_word = at, True
        if is_escaped:
            word, is_escaped = word + letter, False
        elif letter == "\\" and quote != "'" and user.has_posix_shell():
            is_escaped = True
        elif quote:
            quote, word = ("", word) if letter == quote else (quote, word + letter)
        elif letter in "'\"":
            quote = letter
        elif letter.isspace():
            words += [word] if is_word else []
            word, is_word = "", False
        else:
            word += letter
    return PartialLine(words, word, start if is_word else len(text))


def _suggest_flags(context: Any, last: str) -> Iterator[Suggestion]:  # noqa: ANN401  # typer's type is private
    for one in context.command.get_params(context):
        if one.param_type_name == "option" and not one.hidden:
            names = (name for name in (*one.opts, *one.secondary_opts) if name.startswith("--"))
            yield from (
                Suggestion(name, _first_paragraph(one.help))
                for name in names
                if name.startswith(last)
            )


def _suggest_values(context: Any, rest: Sequence[str], last: str) -> Iterator[Suggestion]:  # noqa: ANN401
    """Yield values for the option before the cursor, else for the next argument."""
    params = context.command.get_params(context)
    options = [one for one in params if one.param_type_name == "option" and not one.is_flag]
    wanted = next((one for one in options if rest and rest[-1] in one.opts), None)
    if wanted is None:
        arguments = (one for one in params if one.param_type_name == "argument")
        wanted = next((one for one in arguments if _accepts_more_values(context, one)), None)
    if wanted is not None:
        context.meta[CALLER_QUOTES_KEY] = True
        found = [one.value for one in wanted.shell_complete(context, last)]
        found += _suggest_from_metavar(context, wanted.metavar or "", last)
        yield from (Suggestion(command_lines.quote_posix(value)) for value in found)


def _suggest_from_metavar(context: Any, metavar: str, last: str) -> Iterator[str]:  # noqa: ANN401
    """Yield completions based on the metavar: fixed choices or local files."""
    if _CHOICES_METAVAR_PATTERN.fullmatch(metavar):
        yield from (word for word in metavar.split("|") if word.startswith(last))
    elif _LOCAL_PATH_METAVAR_PATTERN.match(metavar):
        yield from _complete_local_path(last)
        if "PATH" in metavar:  # the last of these arguments is a path on the server
            yield from complete_path(context, last)


def _complete_local_path(last: str) -> list[str]:
    slash = max("/", os.sep, key=last.rfind)
    folder, found_slash, start = last.rpartition(slash)
    folder += found_slash
    try:
        found = [one for one in Path(folder).iterdir() if one.name.startswith(start)]
    except OSError:
        return []
    names = (f"{folder}{one.name}{slash if one.is_dir() else ''}" for one in found)
    return sorted(filter(str.isprintable, names))[:_MAX_FILES]


def _accepts_more_values(context: Any, argument: Any) -> bool:  # noqa: ANN401
    """Whether another value of an argument may follow."""
    source = context.get_parameter_source(argument.name)
    return argument.nargs == -1 or source is None or source.name != "COMMANDLINE"


@cache
def _root_command() -> Any:  # noqa: ANN401
    return typer.main.get_command(app)


def _make_completion_context(command: Any, name: str, parent: Any) -> Any:  # noqa: ANN401
    return command.make_context(name, [], parent=parent, resilient_parsing=True)


def _first_paragraph(text: str | None) -> str:
    return on_one_line((text or "").partition("\n\n")[0])
