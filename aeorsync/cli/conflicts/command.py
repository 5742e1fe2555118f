"""``aeorsync conflicts``: shows paths with several versions, and lets the user choose one.

The user names a version by its number in the order shown, where 1 is the version that readers see.
Ids and the words ``winner``, ``loser`` and ``newest`` work as well. A path may also be a file of
this machine in a synced folder (`cli.sync`); then ``this`` means the version that the file shows.
"""

from typing import Annotated, Final

from aeorsync.cli.commands import Commands, UsageError, flag, option
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.files.listing import FolderArgument, PathArgument
from aeorsync.cli.path_arguments import require_one_server
from aeorsync.cli.server_options import RequestOptions, ServerOptions

EPILOG: Final = """\
Examples:

aeorsync conflicts list

aeorsync conflicts diff /docs/plan.txt

aeorsync conflicts merge /docs/plan.txt

aeorsync conflicts resolve /docs/plan.txt --pick 2

aeorsync conflicts resolve ~/docs/plan.txt  (keeps this file's version)

aeorsync conflicts resolve --all '/docs/**' --pick newest

aeorsync conflicts keep-both /docs/plan.txt --name "Bob's plan.txt"

aeorsync conflicts undo /docs/plan.txt
"""

PathsArgument = Annotated[
    list[str],
    path_argument("PATH...", "Paths, or globs with --all."),
]
AllOption = Annotated[bool, flag("--all", "Apply to all conflicts that match a path or glob.")]

commands = Commands()


@commands.group("conflicts", EPILOG)
def conflicts() -> None:
    """List, compare and resolve conflicts."""


@conflicts.command("list")
def list_conflicts(path: FolderArgument = "/", *, caller: RequestOptions) -> None:
    """List the conflicts at and below a path."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    operations.print_conflicts(_resolve_path(path, caller), as_json=caller.as_json)


@conflicts.command("show", epilog=EPILOG)
def show(path: PathArgument, *, caller: RequestOptions) -> None:
    """Show the conflicting versions of a path, with author, time and size."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    operations.print_conflict(_resolve_path(path, caller), as_json=caller.as_json)


@conflicts.command("diff", epilog=EPILOG)
def diff(
    path: PathArgument,
    *,
    old: Annotated[str, option("--from VERSION", "Number, id, base, winner or loser.")] = "winner",
    new: Annotated[
        str | None, option("--to VERSION", "Number, id, base, winner or loser.")
    ] = None,
    server: ServerOptions,
) -> None:
    """Compare two conflicting versions, or a version and their common base."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    where = _resolve_path(path, server)
    operations.compare_versions(
        where, old, new or (operations.THIS_VERSION if where.is_conflict_copy else "loser")
    )


@conflicts.command("resolve", epilog=EPILOG)
def resolve(
    paths: PathsArgument,
    *,
    pick: Annotated[
        str | None,
        option(
            "--pick VERSION",
            "Version to keep: newest, winner, loser, a number or id from conflicts show, "
            "or this (the version in the named local file). (default: this)",
        ),
    ] = None,
    all_: AllOption = False,
    dry_run: Annotated[bool, flag("--dry-run", "Only show what would be resolved.")] = False,
    caller: RequestOptions,
) -> None:
    """Resolve conflicts for everyone. aeorsync restore recovers discarded versions."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    picked = pick or operations.THIS_VERSION
    _check_pick(picked, paths, are_globs=all_)
    wanted = _resolve_paths(paths, caller)
    operations.resolve(wanted, picked, are_globs=all_, dry_run=dry_run, as_json=caller.as_json)


@conflicts.command("merge", epilog=EPILOG)
def merge(paths: PathsArgument, *, all_: AllOption = False, caller: RequestOptions) -> None:
    """Resolve conflicts by combining edits to different lines of a text file."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    operations.merge(_resolve_paths(paths, caller), are_globs=all_, as_json=caller.as_json)


@conflicts.command("keep-both", epilog=EPILOG)
def keep_both(
    paths: PathsArgument,
    *,
    name: Annotated[
        str | None,
        option(
            "--name",
            "Name of the copy, in the same folder; further copies get a number."
            " (default: the name of a conflict copy, with the device and the time)",
        ),
    ] = None,
    pick: Annotated[
        str | None,
        option(
            "--pick VERSION", "Version to keep at the path, as for resolve. (default: the winner)"
        ),
    ] = None,
    all_: AllOption = False,
    caller: RequestOptions,
) -> None:
    """Resolve conflicts, saving the other versions as copies in the same folder."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    if name is not None and (all_ or len(paths) > 1):
        raise UsageError("--name applies to a single conflict; omit it for several")
    if pick is not None:
        _check_pick(pick, paths, are_globs=all_)
    wanted = _resolve_paths(paths, caller)
    operations.keep_both(wanted, name or "", pick, are_globs=all_, as_json=caller.as_json)


@conflicts.command("undo", epilog=EPILOG)
def undo(
    paths: PathsArgument,
    *,
    version: Annotated[
        str | None,
        option(
            "--version ID",
            "The version that resolved the conflict. (default: the current version)",
        ),
    ] = None,
    caller: RequestOptions,
) -> None:
    """Reopen resolved conflicts, unless the files have changed since."""
    from aeorsync.cli.conflicts import operations  # noqa: PLC0415

    if version is not None and len(paths) > 1:
        raise UsageError("--version applies to a single path; omit it for several")
    operations.undo(_resolve_paths(paths, caller), version, as_json=caller.as_json)


def _check_pick(pick: str, paths: list[str], *, are_globs: bool) -> None:
    """Refuse the number or the id of a version where there may be several conflicts."""
    known = {"winner", "loser", "newest"} | (set() if are_globs else {"this"})
    if pick not in known and (are_globs or len(paths) > 1):
        raise UsageError("for several conflicts pick winner, loser or newest")


def _resolve_paths(paths: list[str], server: ServerOptions) -> list[ServerPath]:
    return require_one_server([_resolve_path(path, server) for path in paths])


def _resolve_path(path: str, server: ServerOptions) -> ServerPath:
    from aeorsync.cli.conflicts import local_paths  # noqa: PLC0415

    return local_paths.resolve_conflict_path(path, server)
