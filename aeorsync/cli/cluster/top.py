"""``aeorsync top``: a live, interactive view of a cluster."""

import sys
from typing import Final

from aeorsync.cli.cluster import overview
from aeorsync.cli.commands import Commands, UsageError
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.settings import preserve_environment

EPILOG: Final = """\
Examples:

aeorsync top

aeorsync top --url https://files.example:6830
"""
commands = Commands()


@commands.command("top", epilog=EPILOG)
def top(*, server: ServerOptions) -> None:
    """Monitor all nodes live: presence, transfers and conflicts.

    The last line lists the keys for pausing connections, pulling, pushing, resolving conflicts and
    opening the console.
    """
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        text = (
            "this command needs a terminal; aeorsync cluster status shows the current "
            "state, and aeorsync events shows changes as they happen"
        )
        raise UsageError(text)
    node = at_living_node(server.node)
    overview.fetch_overview(node)  # reports a bad address or key the same way as other commands
    # Imported here: loading it takes longer than most commands run.
    from aeorsync.cli.cluster.top_view import ClusterView  # noqa: PLC0415

    with preserve_environment():
        ClusterView(node).run()
