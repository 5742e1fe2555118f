"""``aeorsync shell``: runs commands one after the other, without a new process for each."""

import sys
from typing import Final

import typer

from aeorsync.cli.commands import Commands
from aeorsync.cli.server_options import ServerOptions, shell_server_options

EPILOG: Final = """\
Examples:

aeorsync shell

aeorsync shell < commands.txt

At the prompt, type a command group such as cluster to enter it, and .. to leave it. Press Tab to
complete and ? for help.
"""

commands = Commands()


@commands.command("shell", epilog=EPILOG)
def shell(*, server: ServerOptions) -> None:
    """Run several commands, at an interactive prompt or from a pipe.

    When reading from a pipe, the shell stops at Ctrl-C and exits with the code of the last failed
    command.
    """
    # Imported here: the help needs none of it.
    from aeorsync.cli.shell.session import Session  # noqa: PLC0415

    _ = server.node  # reject invalid options before showing the prompt
    token = shell_server_options.set(server)
    session = Session()
    try:
        if not sys.stdin.isatty():
            raise typer.Exit(session.run_script(sys.stdin))
        from aeorsync.cli.shell.prompt import run_prompt  # noqa: PLC0415  # takes a while

        run_prompt(session)
    finally:
        shell_server_options.reset(token)
