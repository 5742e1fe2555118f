"""``aeorsync console``: opens the web console of a node, signed in with the stored key."""

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Final

import typer

from aeorsync.cli.commands import Commands, argument, flag
from aeorsync.cli.living_node import find_living_node
from aeorsync.cli.node_requests import JsonOption, KeyOption, ProfileOption
from aeorsync.cli.output.text import format_time, print_json
from aeorsync.cli.printing import print_text
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.requests import send_request
from aeorsync.config.settings import DEFAULT_URL, Exit, has_display
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import is_loopback_url
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.users import SignInLink

EPILOG: Final = """\
Examples:

aeorsync console

aeorsync console https://files.example:6830 --no-open
"""

commands = Commands()


@commands.command("console", epilog=EPILOG)
def console(
    url: Annotated[
        str | None,
        argument("[URL]", f"URL of the node. (default: the stored login, or {DEFAULT_URL})"),
    ] = None,
    *,
    key: KeyOption = None,
    profile: ProfileOption = None,
    no_open: Annotated[
        bool, flag("--no-open", "Print the link without opening a browser.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Open the web console in a browser, signed in.

    The link works once and signs in with your stored key. On a machine without a display, the link
    is only printed. You can open it in any browser that can reach the node.
    """
    node = ServerOptions(url, key, profile).node
    # The link names the address that was verified. A stranger may have one that did not respond.
    node = replace(node, url=find_living_node(node).url).at_exact_url()
    try:
        created: JsonOf[SignInLink] = send_request(node, "POST", "/console/links")
    except CommandError as error:
        if error.exit_code != Exit.NOT_FOUND:
            raise
        text = f"{node.url} has no web console: the console is disabled"
        raise CommandError(text, Exit.NOT_FOUND) from error
    link = console_link_at(node.url, created["url"])
    if as_json:
        print_json({**created, "url": link})
        return
    if url is None and not has_display() and is_loopback_url(link):
        # The browser is on another machine.
        link = console_link_at(escape_unprintable(created["node_url"] or node.url), link)
    print_text(link)
    if "#" in link:
        print_text(
            f"single-use sign-in link, valid until {format_time(created['expires_at'])}", "dim"
        )
    if has_display() and not no_open:
        typer.launch(link)


def console_link_at(url: str, link: str) -> str:
    """Return a console link that a node created, using the address that reaches the node."""
    # The node may not know that address.
    return f"{url}/console/{''.join(escape_unprintable(link).partition('#')[1:])}"
