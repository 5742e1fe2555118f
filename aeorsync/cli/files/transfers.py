"""``aeorsync cat``, ``get`` and ``put``: the arguments and the help.

`cli.files.get` and `cli.files.put` do the work. They are separate modules because loading them
takes a while.
"""

from typing import Annotated, Final

from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.file_client import (
    AtOption,
    ForkOption,
    SnapshotOption,
    VersionOption,
    parse_at_option,
)
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.path_arguments import resolve_path, resolve_paths, warn_if_local_copy_is_stale
from aeorsync.cli.path_syntax import expand_local_paths
from aeorsync.cli.server_options import RequestOptions, ServerOptions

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

The contents of a folder go into the folder given by -o.

To resume an interrupted download, run the same command again.
"""
PUT_EPILOG: Final = """\
Examples:

aeorsync put report.pdf /docs/

aeorsync put photos /pictures

pg_dump mydb | aeorsync put - /backups/mydb.sql

The contents of a single folder go directly into PATH. Several sources go into PATH under their
own names.

To resume an interrupted upload, run the same command again. Only missing data is sent.
"""
OutputOption = Annotated[
    str | None, option("--output -o WHERE", "Output name, a folder, or - for standard output.")
]
OverwriteOption = Annotated[bool, flag("--force -f", "Overwrite existing files.")]
QuietOption = Annotated[bool, flag("--quiet -q", "Do not show progress.")]

commands = Commands()


@commands.command("cat", epilog=CAT_EPILOG)
def cat(
    path: PathArgument,
    *,
    part: Annotated[
        str | None,
        option("--range A-B", "Bytes A to B inclusive, A- to the end, or -N for the last N."),
    ] = None,
    at: AtOption = None,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    server: ServerOptions,
) -> None:
    """Print a file, or a part of it."""
    from aeorsync.cli.files import get  # noqa: PLC0415

    where = resolve_path(path, server)
    moment = parse_at_option(at, version=version, snapshot=snapshot, fork=fork)
    get.cat(where, part, get.ReadSource(version, snapshot, fork), moment)


@commands.command("get", epilog=GET_EPILOG)
def get(  # noqa: PLR0913  # one parameter per flag
    paths: Annotated[
        list[str],
        path_argument("PATH...", "Files or folders on the server."),
    ],
    *,
    output: OutputOption = None,
    force: OverwriteOption = False,
    at: AtOption = None,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    quiet: QuietOption = False,
    caller: RequestOptions,
) -> None:
    """Download files and folders, skipping those that are already up to date."""
    from aeorsync.cli.files import get  # noqa: PLC0415

    wanted = resolve_paths(paths, caller)
    moment = parse_at_option(at, version=version, snapshot=snapshot, fork=fork)
    state = get.ReadSource(version, snapshot, fork)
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
        argument(
            "FILE... PATH", "Files, folders, or - for standard input, followed by the destination."
        ),
    ],
    *,
    keep: Annotated[bool, flag("--no-clobber -n", "Do not overwrite existing files.")] = False,
    content_type: Annotated[
        str | None, option("--type TYPE", "Media type. (default: detected)")
    ] = None,
    consistency: Annotated[
        str | None,
        option(
            "--consistency LEVEL",
            "Wait for replication to other nodes: quorum, strong or a number.",
        ),
    ] = None,
    fork: ForkOption = None,
    quiet: QuietOption = False,
    caller: RequestOptions,
) -> None:
    """Upload files, folders or standard input."""
    from aeorsync.cli.files import put  # noqa: PLC0415

    if len(paths) < 2:  # noqa: PLR2004  # a source and a destination
        raise UsageError("specify a source and a destination: aeorsync put FILE... PATH")
    *sources, to = paths
    if not all(sources):  # as from an unset variable of a script
        raise UsageError("a name is empty; use . for the current folder")
    options = put.WriteOptions(content_type=content_type, fork=fork, base="" if keep else None)
    target = resolve_path(to, caller)
    put.put(
        expand_local_paths(*sources),
        target,
        options,
        consistency=consistency,
        is_quiet=quiet or caller.as_json,
        as_json=caller.as_json,
    )
    if fork is None:
        warn_if_local_copy_is_stale([target])
