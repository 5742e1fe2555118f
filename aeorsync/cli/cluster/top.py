"""``aeorsync top``: shows the nodes of a cluster live, with keys for what one does there."""

import sys
from typing import Final

from aeorsync.cli.cluster import overview
from aeorsync.cli.commands import Commands, Server
from aeorsync.cli.node_call import CommandError
from aeorsync.config.settings import Exit, environment_kept

EPILOG: Final = """\
Examples:

aeorsync top

aeorsync top --url https://files.example:6830
"""
commands = Commands()


@commands.command("top", epilog=EPILOG)
def top(*, server: Server) -> None:
    """Watch all nodes live at a terminal: who is there, what moves, what has to be decided.

    Keys pause links, pull, push, settle conflicts and open the console; the last line lists them.
    """
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        text = (
            "there is no terminal here; aeorsync cluster status tells the same once, and"
            " aeorsync events what happens"
        )
        raise CommandError(text, Exit.USAGE)
    node = server.node
    overview.collected(node)  # what is wrong with the address or the key is told as everywhere
    # Imported here: loading it takes longer than most commands run.
    from aeorsync.cli.cluster.top_view import ClusterView  # noqa: PLC0415

    with environment_kept():
        ClusterView(node).run()
