"""``aeorsync notify``: sets, shows, tests and removes the cluster's notification URL."""

from typing import TYPE_CHECKING, Annotated, Final

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.commands import Commands, argument, flag
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.output.text import format_time
from aeorsync.cli.secret_input import read_secret_line
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.requests import send_request

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.notifications import NotificationStatus

EPILOG: Final = """\
Examples:

aeorsync notify ntfys://ntfy.example.org/my-topic

aeorsync notify -

aeorsync notify --test

aeorsync notify --off
"""
_DEADLINE_S: Final = 90.0
"""The node waits up to a minute for the service."""

commands = Commands()


@commands.command("notify", epilog=EPILOG)
def notify(
    address: Annotated[
        str | None,
        argument(
            "[APPRISE_URL]",
            "Where to send messages. Pass - to type it at a prompt or read it from standard "
            "input. Omit it to show the state.",
            show_default=False,
        ),
    ] = None,
    *,
    test: Annotated[bool, flag("--test", "Send a test message to the stored URL.")] = False,
    off: Annotated[bool, flag("--off", "Remove the URL, and send no more messages.")] = False,
    caller: RequestOptions,
) -> None:
    """Get a message by mail, ntfy, Matrix or another service when something needs attention.

    The node sends a test message, and stores the URL for the whole cluster only if the service
    accepts it. This needs a root key. The URL is never shown again.
    """
    body = None
    if address is not None:
        reject_incompatible_flags("a URL", {"--test": test, "--off": off})
        method, path = "PUT", "/notifications"
        body = {"url": read_secret_line("Apprise URL") if address == "-" else address}
    elif test:
        reject_incompatible_flags("--test", {"--off": off})
        method, path = "POST", "/notifications/test"
    else:
        method, path = "DELETE" if off else "GET", "/notifications"
    reply: JsonOf[NotificationStatus] = send_request(
        at_living_node(caller.node), method, path, body, deadline_s=_DEADLINE_S
    )
    accepted = [Text("The test message was accepted.")] if body or test else []
    caller.show(reply, lambda status: [*accepted, *_render_status(status)])


def _render_status(status: JsonOf[NotificationStatus]) -> list[RenderableType]:
    if status["set_at"] is not None:
        return [
            Text(
                f"Notifications are on ({status['service']}, set {format_time(status['set_at'])})."
            ),
            Text(f"The node {status['sender']} sends them."),
        ]
    if status["state"] == "off":
        return [Text("Notifications are off. To turn them on: aeorsync notify -")]
    return [
        Text("No notifications are sent: this node cannot read the stored URL."),
        Text("To set it again: aeorsync notify -"),
    ]
