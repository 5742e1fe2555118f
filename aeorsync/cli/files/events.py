"""``aeorsync events`` and ``trigger``: shows the events of a server, and starts a sync there."""

import sys
from typing import TYPE_CHECKING, Annotated, Final, cast

from rich.text import Text

from aeorsync.cli.commands import Commands, UsageError, flag, option
from aeorsync.cli.file_client import run_with_client
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.output.tables import cycles_table, describe_failed_cycles
from aeorsync.cli.output.text import format_time, join_printable, print_json, print_lines
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.private.opening import require_unencrypted_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.suggestions import unknown_name_message
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.event_kinds import EVENT_KINDS

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.client.model import Event
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.peer_states import TriggerReport

EVENTS_EPILOG: Final = """\
Examples:

aeorsync events

aeorsync events --prefix /photos --kind entries_created

aeorsync events --json | jq -r '.payload.entries[]?.path'

Runs until Ctrl-C, and reconnects if the server restarts.
"""
TRIGGER_EPILOG: Final = """\
Examples:

aeorsync trigger

aeorsync trigger --direction push --json
"""
_EVENT_SYMBOLS: Final = {
    "entries_created": ("+", "green"),
    "entries_deleted": ("-", "red"),
    "conflicts_created": ("!", "yellow"),
}

commands = Commands()


@commands.command("events", epilog=EVENTS_EPILOG)
def events(
    *,
    prefix: Annotated[str | None, option("--prefix PATH", "Only events in this folder.")] = None,
    kind: Annotated[
        list[str] | None,
        option("--kind EVENT", "Only events of this kind, such as entries_created."),
    ] = None,
    since: Annotated[str | None, option("--since ID", "Resume after this event.")] = None,
    count: Annotated[
        int | None, option("--count -n", "Exit after this many events.", min=1)
    ] = None,
    caller: RequestOptions,
) -> None:
    """Follow a server's events live. With --json, print one object per line."""
    for word in set(kind or ()) - set(EVENT_KINDS):
        raise UsageError(f"--kind: {unknown_name_message('event', word, EVENT_KINDS)}")
    node, folder = caller.node, None
    if prefix is not None:
        where = resolve_path(prefix, caller)
        require_unencrypted_path(
            where, "nodes report events with encrypted paths; see aeorsync private path"
        )
        node, folder = where.node, where.path

    async def listen(client: BaseClient) -> None:
        left = count
        async for event in client.events(kind or (), prefix=folder, last_id=since):
            _print_event(event, as_json=caller.as_json)
            left = None if left is None else left - 1
            if left == 0:
                return

    # Event IDs are those of one node.
    node = at_living_node(node) if since is None else node.at_named_node()
    try:
        run_with_client(node, listen)
    except CommandError as error:
        # Ctrl-C is the normal end of this command.
        if error.exit_code != Exit.INTERRUPTED:
            raise


@commands.command("trigger", epilog=TRIGGER_EPILOG)
def trigger(
    *,
    direction: Annotated[str, option("--direction pull|push", "Direction of the sync.")] = "pull",
    force: Annotated[bool, flag("--force", "Sync even if the nodes' clocks disagree.")] = False,
    caller: RequestOptions,
) -> None:
    """Make a server sync with its peers now, and wait until done."""
    if direction not in {"pull", "push"}:
        raise UsageError("--direction: pull or push")
    way: Final = "push" if direction == "push" else "pull"

    async def send_trigger(client: BaseClient) -> JsonOf[TriggerReport]:
        return cast("JsonOf[TriggerReport]", await client.trigger(direction=way, force=force))

    report = run_with_client(caller.node.at_named_node(), send_trigger)
    caller.show(report, lambda response: [cycles_table(response, direction)])
    if text := describe_failed_cycles(report, direction):
        raise CommandError(text, is_reported=True)


def _print_event(event: Event, *, as_json: bool) -> None:
    if as_json:
        from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

        print_json(to_json(event))
        return
    print_lines(*event_lines(event))
    sys.stdout.flush()  # a pipe gets each event at once


def event_lines(event: Event) -> list[Text]:
    """Format an event as one line per affected path, or as a single line."""
    sign, colour = _EVENT_SYMBOLS.get(event.kind, ("*", "dim"))
    head = Text.assemble((format_time(event.timestamp)[11:], "dim"), (f" {sign} ", colour))
    entries = event.payload.get("entries")
    if not isinstance(entries, list):
        details = join_printable(f"{word} {value}" for word, value in event.payload.items())
        return [Text.assemble(head, escape_unprintable(event.kind), (f"  {details}", "dim"))]
    paths = (entry.get("path", "?") if isinstance(entry, dict) else "?" for entry in entries)
    return [Text.assemble(head, escape_unprintable(str(path))) for path in paths]
