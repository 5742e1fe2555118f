"""``aeorsync fork``: lets users try changes in a fork of the tree, then apply or drop them."""

from typing import TYPE_CHECKING, Annotated, Final

from msgspec import to_builtins
from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.commands import Commands, argument, option
from aeorsync.cli.file_client import run_with_client
from aeorsync.cli.output.confirm import YesOption, confirm_at_terminal
from aeorsync.cli.output.text import (
    format_time,
    join_printable,
    make_table,
    printable_text,
    skipped_private_lines,
)
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_count
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client.model import Fork
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.responses import Difference

EPILOG: Final = """\
Examples:

aeorsync fork create trial

aeorsync put new.css /site/ --fork trial

aeorsync cat /site/new.css --fork trial

aeorsync fork promote trial
"""

ForkArgument = Annotated[str, argument("FORK", "Name or id.")]

commands = Commands()


@commands.group("fork", EPILOG)
def fork() -> None:
    """Try changes in a fork, then apply or discard them."""


@fork.command("list")
def list_forks(*, caller: RequestOptions) -> None:
    """List the forks, oldest first."""
    forks = run_with_client(caller.node, lambda client: client.forks())
    caller.show({"items": to_builtins(forks)}, lambda it: _render_fork_list(it["items"]))


@fork.command("create", epilog=EPILOG)
def create(
    name: Annotated[str, argument("NAME", "Name of the new fork.")],
    *,
    base: Annotated[
        str | None,
        option("--from SNAPSHOT", "Start from this snapshot instead of the current state."),
    ] = None,
    caller: RequestOptions,
) -> None:
    """Create a fork. Use it by passing --fork to ls, cat, get, put and rm."""
    created = run_with_client(caller.node, lambda client: client.fork(name, base))
    display_name = escape_unprintable(created.name)
    text = f"created fork {display_name}; try changes in it with --fork {display_name}"
    caller.report(to_builtins(created), text)


@fork.command("changes")
def changes(fork: ForkArgument, *, caller: RequestOptions) -> None:
    """Show what was changed in a fork."""
    found = run_with_client(caller.node, lambda client: client.changes(fork=fork))
    caller.show({"items": to_builtins(found)}, lambda it: _render_fork_changes(it["items"]))


@fork.command("promote")
def promote(fork: ForkArgument, *, caller: RequestOptions) -> None:
    """Apply a fork's changes and delete the fork. Conflicting changes are both kept."""
    done = run_with_client(caller.node, lambda client: client.promote(fork))
    text = f"{format_count(done.changed, 'path')} changed"
    if done.conflicts:
        command = node_command(caller.node, "conflicts", "list")
        text += f", {format_count(done.conflicts, 'conflict')}: {command}"
    if done.private:
        text += "; the fork is kept because it has changes in private folders"
    caller.show(to_builtins(done), lambda _: [Text(text), *skipped_private_lines(done.private)])
    if done.private:
        raise CommandError(
            f"changes not applied: {join_printable(done.private)}", is_reported=True
        )


@fork.command("abandon")
def abandon(fork: ForkArgument, *, yes: YesOption = False, caller: RequestOptions) -> None:
    """Delete a fork and discard its changes permanently."""
    confirm_at_terminal(
        f"Delete the fork {escape_unprintable(fork)}? Its changes cannot be restored.",
        assume_yes=yes,
    )
    run_with_client(caller.node, lambda client: client.abandon(fork))
    caller.show({"abandoned": fork}, lambda it: [Text(f"deleted fork {it['abandoned']}")])


def _render_fork_list(forks: list[JsonOf[Fork]]) -> list[RenderableType]:
    if not forks:
        return [Text("no forks", "dim")]
    rows = make_table("NAME", "CREATED", "FROM", "ID", no_wrap={"CREATED"})
    for one in forks:
        rows.add_row(
            Text(one["name"]),
            format_time(one["created_at"]),
            one["base"] or "the main tree",
            one["id"],
        )
    return [rows]


def _render_fork_changes(changes: list[JsonOf[Difference]]) -> list[RenderableType]:
    signs = {"added": "+", "deleted": "-"}
    lines = [f"{signs.get(one['change_type'], '*')} {one['path']}" for one in changes]
    return [printable_text(line) for line in lines] or [Text("nothing was changed", "dim")]
