"""Generates the man pages and shell completion scripts from the command definitions.

The wheel build runs this module, so the installed pages match the installed commands:

    share/man/man1/aeorsync.1, aeorsync-ls.1, ...
    share/{bash-completion/completions,fish/vendor_completions.d,zsh/site-functions}/...

To run it manually, use ``.venv/bin/python build_hooks/man_pages.py FOLDER``, then
``man -M FOLDER/man aeorsync``.
"""

import os
import re
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

import typer
import typer.completion
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT = Path(__file__).parents[1]
if str(ROOT) not in sys.path:  # a build installs nothing first
    sys.path.insert(0, str(ROOT))

import aeorsync  # noqa: E402
from aeorsync.cli.main import app  # noqa: E402
from aeorsync.cli.output import help_text  # noqa: E402
from aeorsync.config.settings import Exit  # noqa: E402

SHELLS = {
    "bash": "bash-completion/completions/aeorsync",
    "fish": "fish/vendor_completions.d/aeorsync.fish",
    "zsh": "zsh/site-functions/_aeorsync",
}
SPECIAL = {"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", "^": r"\(ha", "~": r"\(ti"}
WIDTH = 72
OTHER_SYSTEMS_TITLE = f".SH {help_text.OTHER_SYSTEMS.upper()}"

# Typer does not export the classes of its commands and of their contexts.
type Command = Any
type Context = Any


class ManualHook(BuildHookInterface[Any]):
    """Puts the files into a wheel while it is built."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:  # noqa: ARG002
        """Write the files, and tell the build where each goes."""
        self._folder = tempfile.TemporaryDirectory()
        folder, made = Path(self._folder.name), self.metadata.version
        for path in write(folder, made):
            build_data["shared_data"][str(folder / path)] = f"share/{path}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002
        """Remove the files, which are in the wheel now."""
        self._folder.cleanup()


def write(share: Path, version: str = aeorsync.__version__) -> list[str]:
    """Write all files into a folder, and return their paths in it."""
    files = {f"man/man1/{name}.1": page for name, page in pages(version)}
    for shell, path in SHELLS.items():
        files[path] = typer.completion.get_completion_script(  # type: ignore[attr-defined]
            prog_name="aeorsync", complete_var="_AEORSYNC_COMPLETE", shell=shell
        )
    # Zsh loads this file at the first Tab, which is to be answered, too.
    files[SHELLS["zsh"]] += '\n_aeorsync_completion "$@"'
    for path, text in files.items():
        (share / path).parent.mkdir(parents=True, exist_ok=True)
        (share / path).write_text(text.rstrip() + "\n", "utf-8", newline="\n")
    return list(files)


def pages(version: str) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each page: one for all, and one for each command."""
    os.environ["COLUMNS"] = "80"
    context = context_of(typer.main.get_command(app), "aeorsync", None)
    names = context.command.list_commands(context)
    commands = [context.command.commands[name] for name in names]
    shown = [one for one in commands if not one.hidden]
    all_commands = [*overview(shown), *examples(context.command.epilog, ".PP")]
    yield "aeorsync", "\n".join([*head(context, version), *all_commands, *exits()])
    for one in shown:
        own = context_of(one, one.name, context)
        lines = [*head(own, version), *below(own), *examples(own.command.epilog, ".SH EXAMPLES")]
        lines += [".SH SEE ALSO", ".BR aeorsync (1)"]
        yield f"aeorsync-{one.name}", "\n".join(lines)


def context_of(command: Command, name: str, parent: Context | None) -> Context:
    """Return the context in which a command runs; a listed command is loaded for it."""
    return command.make_context(name, [], parent=parent, resilient_parsing=True)


def head(context: Context, version: str) -> Iterator[str]:
    """Yield the title, the name and the synopsis of a page."""
    command, name = context.command, plain(context.command_path.replace(" ", "-"))
    day = time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH") or time.time()))
    yield f'.TH {name.upper()} 1 {time.strftime("%Y-%m-%d", day)} "aeorsync {version}"'
    summary = command.help.partition("\n\n")[0]
    yield from (".nh", ".ad l")  # names of variables are not to be cut in two
    yield from (".SH NAME", f"{name} \\-", *wrapped(summary.removesuffix(".")))
    yield from (".SH SYNOPSIS", f".B {plain(context.command_path)}")
    yield plain(" ".join(help_text.usage_pieces(command, context)))
    yield from (".SH DESCRIPTION", *paragraphs(command.help))
    yield from listed(".SH OPTIONS", [*arguments(context), *options(context)])
    yield from listed(OTHER_SYSTEMS_TITLE, options(context, help_text.OTHER_SYSTEMS))


def overview(commands: Iterable[Any]) -> Iterator[str]:
    """Yield the list of all commands, each with the name of its page."""
    panel = None
    yield ".SH COMMANDS"
    for one in commands:
        if one.rich_help_panel != panel:
            panel = one.rich_help_panel
            yield f".SS {plain(panel)}"
        yield from (".TP", f".BR aeorsync\\-{plain(one.name)} (1)", *wrapped(one.help))


def exits() -> Iterator[str]:
    """Yield the exit codes, by the names that programs get with ``--json``."""
    yield ".SH EXIT STATUS"
    yield from wrapped("With --json, an error has the name of its code, too.")
    for code in Exit:
        yield from (".TP 6", f"{code.value}", plain(code.name), ".PD 0")
    yield ".PD"


def below(context: Context) -> Iterator[str]:
    """Yield the commands of a group; options that all of them have are told once."""
    group, found = context.command, list(leaves(context))
    shared = set.intersection(*(set(options(one)) for one in found)) if found else set()
    last_title = None
    for one in found:
        name = one.command_path.removeprefix(context.command_path).strip()
        panel = group.commands[name.split()[0]].rich_help_panel
        title = OTHER_SYSTEMS_TITLE if panel == help_text.OTHER_SYSTEMS else ".SH COMMANDS"
        if title != last_title:
            last_title = title
            yield title
        yield f".SS {plain(name)} {plain(' '.join(help_text.usage_pieces(one.command, one)))}"
        yield from paragraphs(one.command.help)
        own = [row for row in options(one) if row not in shared]
        yield from listed("", [*arguments(one), *own])
        if one.command.epilog != group.epilog:
            yield from examples(one.command.epilog, ".PP")
    rows = [row for row in options(found[0]) if row in shared] if found else []
    yield from listed(".SH OPTIONS OF ALL THESE COMMANDS", rows)


def leaves(group: Context) -> Iterator[Context]:
    """Yield the commands of a group, and those of the groups in it."""
    if hasattr(group.command, "list_commands"):
        for name in group.command.list_commands(group):
            one = context_of(group.command.commands[name], name, group)
            if not one.command.hidden:
                yield from leaves(one) if hasattr(one.command, "list_commands") else [one]


def arguments(context: Context) -> list[tuple[str, str]]:
    """Return the arguments of a command that have a help, each with it."""
    shown = [one for one in context.command.get_params(context) if not one.hidden]
    return [
        (help_text.metavar(one), help_text.parameter_help(one))
        for one in shown
        if one.param_type_name == "argument" and one.help
    ]


def options(context: Context, panel: str | None = None) -> list[tuple[str, str]]:
    """Return the options in one group of a command's help, each with its help."""
    shown = [one for one in context.command.get_params(context) if not one.hidden]
    return [
        (help_text.format_flags(one), help_text.parameter_help(one))
        for one in shown
        if one.param_type_name == "option" and one.name != "help" and one.rich_help_panel == panel
    ]


def listed(title: str, rows: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield a list of names with their meanings, below a title; nothing for no rows."""
    for n, (name, text) in enumerate(rows):
        if n == 0 and title:
            yield title
        yield from (".TP", f".B {plain(name)}", *wrapped(text))


def paragraphs(text: str) -> Iterator[str]:
    """Yield a text of several paragraphs."""
    for n, paragraph in enumerate(text.split("\n\n")):
        yield from ([".PP"] if n else [])
        yield from wrapped(paragraph)


def examples(epilog: str | None, title: str) -> Iterator[str]:
    """Yield the end of a help: lines to copy stay as they are."""
    found = [one for one in (epilog or "").strip().split("\n\n") if one not in {"", "Examples:"}]
    for is_text, some in groupby(found, lambda one: one.endswith((".", ":"))):
        yield title
        if is_text:
            yield from wrapped(" ".join(some))
        else:
            yield from (".nf", *(f"    {plain(one)}" for one in some), ".fi")
        title = ".PP"


def wrapped(text: str) -> list[str]:
    """Return a paragraph as short lines, none of which is taken for a request."""
    escaped = plain(joined(text))
    lines = textwrap.wrap(escaped, WIDTH, break_long_words=False, break_on_hyphens=False)
    return [re.sub(r"^(?=\.)", r"\\&", line) for line in lines]


def joined(text: str) -> str:
    """Return a text without line breaks."""
    return " ".join(text.split())


def plain(text: str) -> str:
    """Return a text as it is to be printed, so that examples can be copied."""
    return "".join(SPECIAL.get(letter, letter) for letter in text)


if __name__ == "__main__":
    write(Path(sys.argv[1]))
