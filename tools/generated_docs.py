"""Generates the parts of the manual that the code defines. ``--check`` reports outdated ones.

These are the list of commands, the table of settings and the diagram of peer connections.
"""

import re
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import typer

from aeorsync.cli.main import app
from aeorsync.cli.output.help_text import OTHER_SYSTEMS
from aeorsync.cli.setting_option import OTHER_SYSTEMS_SETTINGS
from aeorsync.config.table import SETTINGS, Setting
from aeorsync.core.replication.peer_state import ConnectionEvent, ConnectionState, next_state
from tests.support.checkout import ROOT
from tests.support.commands.catalog import top_level_commands

END_MARKER: Final = "<!-- end -->\n"
CODE_IN_HELP: Final = re.compile(r"(`[^`]*`|(?<![\w-])--?[a-z][\w-]*|\w+://[\w./]*\w)")
"""Text in backticks, a flag or a URL."""


def help_as_markdown(text: str) -> str:
    """Format the flags and URLs in a help text as code, and escape all other markup."""
    parts = CODE_IN_HELP.split(" ".join(text.split()))
    return "".join(
        code(part.strip("`")) if index % 2 else re.sub(r"[\\*_<\[@]", r"\\\g<0>", part)
        for index, part in enumerate(parts)
    )


def code(*names: str) -> str:
    """Return the names that are not empty, formatted as code."""
    return ", ".join(f"`{name}`" for name in names if name)


def table(header: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    """Return a Markdown table."""
    lines = (
        " | ".join(cell.replace("|", r"\|") for cell in row)
        for row in (header, ("---",) * len(header), *rows)
    )
    return "".join(f"| {line} |\n".replace("|  |", "| |") for line in lines)


def command_rows(name: str, command: Any, group: str) -> Iterator[tuple[str, str, str]]:
    """Yield the group, the name and the summary of a command and of all its subcommands."""
    summary, *paragraphs = (" ".join(text.split()) for text in command.help.split("\n\n"))
    yield group, code(name), help_as_markdown(summary)
    # `sync` and `mount` take their subcommands as an argument, and describe each in a paragraph.
    mention = re.compile(rf"aeorsync ({name} [a-z]+)")
    for paragraph in filter(mention.match, paragraphs):
        yield group, code(*mention.findall(paragraph)), help_as_markdown(paragraph)
    for word, subcommand in getattr(command, "commands", {}).items():
        if not subcommand.hidden:
            yield from command_rows(
                f"{name} {word}", subcommand, subcommand.rich_help_panel or group
            )


def command_tables() -> str:
    """Return one table for each group of ``aeorsync help all``."""
    loaded = dict(top_level_commands())
    listed = [entry for entry in typer.main.get_group(app).commands.values() if not entry.hidden]
    groups: dict[str, list[tuple[str, str]]] = {entry.rich_help_panel: [] for entry in listed}
    for entry in listed:
        for group, name, summary in command_rows(
            entry.name, loaded[entry.name], entry.rich_help_panel
        ):
            groups[group].append((name, summary))
    header = ("command", "summary")
    return "\n".join(f"### {title}\n\n{table(header, rows)}" for title, rows in groups.items())


def settings_tables() -> str:
    """Return the table of a node's settings, and that of the settings for other systems."""
    own = [setting for setting in SETTINGS if setting.name not in OTHER_SYSTEMS_SETTINGS]
    others = [setting for setting in SETTINGS if setting.name in OTHER_SYSTEMS_SETTINGS]
    return f"{settings_table(own)}\n{OTHER_SYSTEMS}:\n\n{settings_table(others)}"


def settings_table(settings: Iterable[Setting]) -> str:
    """Return a table of settings."""
    rows = (
        (
            code(
                *(flag for flag in setting.flags if flag == setting.flag or flag[1] != "-"),
                setting.env,
                setting.toml,
            ),
            code(setting.metavar),
            code(setting.default),
            help_as_markdown(setting.help),
        )
        for setting in settings
    )
    return table(("flag, variable, TOML key", "value", "default", "meaning"), rows)


def peer_connection_diagram() -> str:
    """Return the states of a peer connection, and the legend of its events."""
    diagram, legend = render_state_diagram(), render_event_legend()
    return f"```mermaid\n{diagram}\n```\n\n{legend}\n"


def render_state_diagram() -> str:
    """Return the states as a Mermaid diagram; events between the same states share an arrow."""
    arrows: dict[tuple[ConnectionState, ConnectionState], list[str]] = {}
    for event in ConnectionEvent:
        for state in ConnectionState:
            if (after := next_state(state, event)) is not None:
                arrows.setdefault((state, after), []).append(event.name)
    lines = [
        f"    {state.value} --> {after.value}: {', '.join(arrows[state, after])}"
        for state in ConnectionState
        for after in ConnectionState
        if (state, after) in arrows
    ]
    return "\n".join(
        ("stateDiagram-v2", f"    [*] --> {ConnectionState.DISCONNECTED.value}", *lines)
    )


def render_event_legend() -> str:
    """Return the meaning of each event of the diagram, as a list in Markdown."""
    return "\n".join(f"- `{event.name}`: {event.value}" for event in ConnectionEvent)


BLOCKS: Final[dict[str, tuple[str, Callable[[], str]]]] = {
    "docs/internals/design.md": ("drawn by scripts/fix: links", peer_connection_diagram),
    "docs/reference/commands.md": ("generated by scripts/fix: commands", command_tables),
    "docs/reference/settings.md": ("generated by scripts/fix: settings", settings_tables),
}
"""For each page, the comment at which its generated block starts, and the block's generator."""


def main() -> None:
    """Update the pages, or check them."""
    outdated = []
    for page, (comment, generate) in BLOCKS.items():
        text = (ROOT / page).read_text("utf-8")
        before, start_marker, rest = text.partition(f"<!-- {comment} -->\n")
        block, end_marker, after = rest.partition(END_MARKER)
        if not end_marker:
            sys.exit(f"{page} lacks the lines <!-- {comment} --> and {END_MARKER.strip()}")
        if (new_block := generate()) == block:
            continue
        if "--check" in sys.argv[1:]:
            outdated.append(page)
        else:
            new_text = before + start_marker + new_block + end_marker + after
            (ROOT / page).write_text(new_text, "utf-8")
    if outdated:
        sys.exit(f"outdated: {', '.join(outdated)}; run scripts/fix")


if __name__ == "__main__":
    main()
