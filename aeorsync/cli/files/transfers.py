"""``aeorsync cat``, ``get`` and ``put``: the arguments and the help.

`cli.files.get` and `cli.files.put` do the work. They are separate modules because loading them
takes a while.
"""

from pathlib import Path
from typing import Annotated, Final

import typer

from aeorsync.cli.commands import Caller, Commands, Server
from aeorsync.cli.file_client import (
    AtOption,
    ForkOption,
    SnapshotOption,
    VersionOption,
    parse_at_option,
    resolve_path,
    resolve_paths,
    say_pending,
)
from aeorsync.cli.files.completing import complete_path
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.node_call import CommandError
from aeorsync.config.settings import Exit

CAT_EPILOG: Final = """\
Examples:

aeorsync cat /notes/hello.txt

aeorsync cat /logs/app.log --range -1000

aeorsync cat /notes/hello.txt --at 'yesterday 15:00'

aeorsync cat /notes/hello.txt --snapshot monday
"""
GET_EPILOG: Final = """\
Examples:

aeorsync get /photos/cat.jpg

aeorsync get /photos -o ~/Pictures/photos

aeorsync get /backup.tar -o - | tar t

aeorsync get /plan.txt --at yesterday -o plan-of-yesterday.txt

What is in a folder goes to the folder that -o names.

Called again after it was interrupted, it goes on where it was.
"""
PUT_EPILOG: Final = """\
Examples:

aeorsync put report.pdf /docs/

aeorsync put photos /pictures

pg_dump mydb | aeorsync put - /backups/mydb.sql

What is in a folder goes to the path that is named; several go into it.

Called again after it was interrupted, it sends only what is not there yet.
"""
QuietOption = Annotated[bool, typer.Option("--quiet", "-q", help="No progress.")]

commands = Commands()


@commands.command("cat", epilog=CAT_EPILOG)
def cat(
    path: PathArgument,
    *,
    part: Annotated[
        str | None,
        typer.Option(
            "--range",
            metavar="A-B",
            help="Bytes A to B, both included; A- to the end; -N the last.",
        ),
    ] = None,
    at: AtOption = None,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    server: Server,
) -> None:
    """Print a file, or a part of it."""
    from aeorsync.cli.files import get  # noqa: PLC0415

    where = resolve_path(path, server)
    moment = parse_at_option(at, version=version, snapshot=snapshot, fork=fork)
    get.cat(where, part, get.State(version, snapshot, fork), moment)


@commands.command("get", epilog=GET_EPILOG)
def get(  # noqa: PLR0913  # one parameter a flag
    paths: Annotated[
        list[str],
        typer.Argument(
            metavar="PATH...", help="Files or folders there.", autocompletion=complete_path
        ),
    ],
    *,
    output: Annotated[
        str | None,
        typer.Option("--output", "-o", metavar="WHERE", help="New name, a folder, or - to print."),
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Replace files that are there.")
    ] = False,
    at: AtOption = None,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    quiet: QuietOption = False,
    caller: Caller,
) -> None:
    """Download files and folders, skipping those that are already up to date."""
    from aeorsync.cli.files import get  # noqa: PLC0415

    wanted = resolve_paths(paths, caller)
    moment = parse_at_option(at, version=version, snapshot=snapshot, fork=fork)
    state = get.State(version, snapshot, fork)
    if output == "-":
        for one in wanted:
            get.cat(one, None, state, moment)
        return
    get.get(
        wanted,
        output,
        state,
        moment,
        force=force,
        is_quiet=quiet or caller.as_json,
        as_json=caller.as_json,
    )


@commands.command("put", epilog=PUT_EPILOG)
def put(
    paths: Annotated[
        list[str],
        typer.Argument(
            metavar="FILE... PATH",
            help="Files, folders, or - for standard input; and where to put them.",
        ),
    ],
    *,
    keep: Annotated[
        bool, typer.Option("--no-clobber", "-n", help="Leave alone what is there.")
    ] = False,
    content_type: Annotated[
        str | None,
        typer.Option("--type", metavar="TYPE", help="Media type; guessed if not given."),
    ] = None,
    consistency: Annotated[
        str | None,
        typer.Option(
            metavar="LEVEL", help="Wait till other nodes hold it, too: quorum, strong or a number."
        ),
    ] = None,
    fork: ForkOption = None,
    quiet: QuietOption = False,
    caller: Caller,
) -> None:
    """Upload files, folders or standard input."""
    from aeorsync.cli.files import put  # noqa: PLC0415

    if len(paths) < 2:  # noqa: PLR2004  # one and its goal
        raise CommandError("say what to put, and where: aeorsync put FILE... PATH", Exit.USAGE)
    *sources, to = paths
    if not all(sources):  # as from an unset variable of a script
        raise CommandError("a name is empty; say . for the whole working folder", Exit.USAGE)
    wish = put.WriteOptions(content_type=content_type, fork=fork, base="" if keep else None)
    target = resolve_path(to, caller)
    put.put(
        [Path(source) for source in sources],
        target,
        wish,
        consistency=consistency,
        is_quiet=quiet or caller.as_json,
        as_json=caller.as_json,
    )
    if fork is None:
        say_pending([target])
