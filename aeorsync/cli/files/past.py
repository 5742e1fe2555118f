"""``aeorsync restore``: brings back a file or a directory."""

import sys
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Final

import typer
from rich.text import Text

from aeorsync.cli.amounts import name_moment
from aeorsync.cli.commands import Caller, Commands
from aeorsync.cli.file_client import (
    AtOption,
    ServerPath,
    SnapshotOption,
    VersionOption,
    moment_of,
    place,
)
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.node_call import CommandError
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.output.text import (
    count,
    joined,
    left_private,
    listed,
    say,
    say_json,
    size,
)
from aeorsync.cli.private.opening import Look, on_paths
from aeorsync.cli.undo_commands import undo_command, undo_moment_command
from aeorsync.config.settings import Exit
from aeorsync.runtime.redact import printable

if TYPE_CHECKING:
    from aeorsync.client import AsyncClient
    from aeorsync.client.model import Restored, Undeleted

RESTORE_EPILOG: Final = """\
Examples:

aeorsync restore /photos/old.jpg

aeorsync restore /docs/plan.txt --at 'yesterday 15:00'

aeorsync restore /docs --at friday --dry-run

aeorsync restore /docs --snapshot monday

aeorsync restore /docs/plan.txt --version 17ddc6222732e3e3-7
"""
_CHANGES: Final = {"older": "older", "back": "back", "gone": "deleted"}
"""What becomes of a path that a restore changes."""
_SHOWN: Final = 10

commands = Commands()


@commands.command("restore", epilog=RESTORE_EPILOG)
def restore(
    path: PathArgument,
    *,
    at: AtOption = None,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --at: only show what would change.")
    ] = False,
    yes: YesOption = False,
    caller: Caller,
) -> None:
    """Bring back what was deleted at a path, or make a file or folder what it was.

    With --at, what came into a folder later is deleted. What would change is shown
    before. Nothing is lost: what is replaced or deleted can be brought back, too.
    """
    where = place(path, caller)
    if snapshot is not None and version is not None:
        raise CommandError("a snapshot or a version, not both", Exit.USAGE)
    moment = moment_of(at, version=version, snapshot=snapshot)
    if version is None:
        # Of a private folder that was deleted, a node would bring back only the sign.
        where = replace(where, is_folder=True)
    if moment is not None:
        _restore_moment(where, moment, is_dry=dry_run, is_agreed=yes, as_json=caller.as_json)
        return
    if dry_run:
        raise CommandError("--dry-run goes with --at; nothing was changed", Exit.USAGE)
    if snapshot is None and version is None:
        _undelete(where, as_json=caller.as_json)
        return
    done = on_paths(
        [where], lambda client: client.restore(where.path, snapshot=snapshot, version=version)
    )
    if caller.as_json:
        kept = [one.version for one in done.kept]
        facts = {"changed": done.changed, "auto_snapshot": done.auto_snapshot, "kept": kept}
        say_json({"path": where.path, **facts, **_private(done.private)})
        return
    if not done.changed:
        say(Text(f"{printable(where.path)} is as it was already"), *left_private(done.private))
        return
    name = done.auto_snapshot
    kept_as = f"; what was there is kept as snapshot {name}" if name else ""
    say(Text(f"{printable(where.path)} is back{kept_as}"), *left_private(done.private))
    for one in done.kept:
        say(Text("  what it replaced is kept; to bring that back:"))
        say(Text(f"    {undo_command(where.node, where.path, one.version)}", "cyan"))


def _restore_moment(
    where: ServerPath, moment: int, *, is_dry: bool, is_agreed: bool, as_json: bool
) -> None:
    """Make a file, or a folder with all below it, what it was; ask before if it is a folder."""
    then = on_paths([where], lambda client: _look(client, where.path, moment))
    is_due = then.changed > 0 and not is_dry
    if is_due:
        is_alone = then.changed == 1 and [one.path for one in then.changes] == [where.path]
        if not (is_agreed or is_alone) and sys.stdin.isatty():
            say(*_preview(where, moment, then), err=True)
            question = f"Make {printable(where.path)} what it was {name_moment(moment)}?"
            confirm(question, is_agreed=False)
        then = on_paths([where], lambda client: client.restore(where.path, at=moment))
    if as_json:
        from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

        say_json({**to_json(then), "path": where.path, "dry_run": is_dry})
    else:
        say(*(_result if is_due else _preview)(where, moment, then))


async def _look(client: "AsyncClient", path: str, moment: int) -> "Restored":
    """Return what would change.

    Raises:
        NotFoundError: It is about one file, and what that was then is not there to be had.
    """
    then = await client.restore(path, at=moment, dry_run=True)
    if {*(one.path for one in then.changes), *then.unknown} <= {path} and path != "/":
        is_same = not then.changes and not then.unknown
        if not (is_same and (await client.stat(path)).is_folder):
            await client.version_at(path, moment)
    return then


def _preview(where: ServerPath, moment: int, then: "Restored") -> Iterable[Text]:
    """Yield what a restore would change."""
    path, at = printable(where.path), name_moment(moment)
    if not then.changed:
        yield Text(f"{path} is as it was {at}")
    else:
        some = Counter(_CHANGES.get(one.change, one.change) for one in then.changes)
        sums = ", ".join(f"{number:,} {word}" for word, number in some.items())
        of = f"of the first {len(then.changes):,} " if then.changed > len(then.changes) else ""
        paths = count(then.changed, "path")
        yield Text(f"To make {path} what it was {at} changes {paths}: {of}{sums}")
        rows = [
            (
                _CHANGES.get(one.change, one.change),
                "" if one.version is None else size(one.size),
                "" if one.written_at is None else name_moment(one.written_at),
                printable(one.path),
            )
            for one in then.changes[:_SHOWN]
        ]
        yield from listed(("WILL BE", "SIZE", "WRITTEN", "PATH"), rows)
        if then.changed > _SHOWN:
            yield Text(f"... and {then.changed - _SHOWN:,} more", "dim")
    yield from _untouched(then)


def _result(where: ServerPath, moment: int, done: "Restored") -> Iterable[Text]:
    """Yield what a restore has changed, and how to undo it."""
    path = printable(where.path)
    written_at = done.changes[0].written_at if len(done.changes) == 1 else None
    if written_at and done.changes[0].path == where.path:
        yield Text(f"{path} is back, as it was written {name_moment(written_at)}")
    else:
        changed = count(done.changed, "path")
        yield Text(f"{path} is as it was {name_moment(moment)}: {changed} changed")
    yield from _untouched(done)
    if done.before is not None:
        yield Text("  to undo that:")
        yield Text(f"    {undo_moment_command(where.node, where.path, done.before)}", "cyan")


def _untouched(then: "Restored") -> Iterable[Text]:
    if then.unknown:
        some, left = joined(then.unknown[:_SHOWN]), max(len(then.unknown), then.stays) - _SHOWN
        more = f" and {left:,} more" if left > 0 else ""
        text = f"  stays as it is, as nothing from then is kept: {some}{more}"
        yield Text(text, "yellow")
    yield from left_private(then.private)


def _private(roots: list[str]) -> dict[str, list[str]]:
    return {"private": roots} if roots else {}


def _undelete(where: ServerPath, *, as_json: bool) -> None:
    """Restore what was deleted at a path; a folder is restored with its contents."""

    async def bring_back(client: "AsyncClient") -> "Undeleted":
        from aeorsync.cli.private import wholes  # noqa: PLC0415  # loads HTTP

        whole = await wholes.undelete(client, where.path)
        return whole or await client.undelete(where.path, recursive=True)

    done = on_paths([replace(where, is_folder=False)], bring_back, Look.KEYS)
    if as_json:
        facts = {"changed": done.changed, "auto_snapshot": None, "missing": done.missing}
        lists = {"paths": done.paths, "taken": done.taken, **_private(done.private)}
        say_json({"path": where.path, **facts, **lists})
    elif (done.paths or done.private) and where.path not in done.paths:
        say(Text(f"back in {printable(where.path)}: {count(done.changed, 'path')}"))
    elif done.changed:
        inside = f", with {count(done.changed - 1, 'path')} in it" if done.changed > 1 else ""
        say(Text(f"{printable(where.path)} is back{inside}"))
    if done.taken and not as_json:
        say(Text(f"  not touched, as it was made since: {joined(done.taken)}", "yellow"))
    if done.private and not as_json:
        say(*left_private(done.private))
    if done.missing:
        text = f"not back, as nobody has their bytes: {joined(done.missing)}"
        raise CommandError(text, is_told=True)
