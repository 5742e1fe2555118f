"""``aeorsync ls``, ``tree`` and ``stat``: shows files and folders of a server."""

from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing, suppress
from operator import attrgetter
from typing import TYPE_CHECKING, Annotated, Final

import typer
from rich.console import RenderableType
from rich.text import Text
from rich.tree import Tree

from aeorsync.cli.commands import Commands, flag, option
from aeorsync.cli.file_client import (
    AtOption,
    ForkOption,
    InProcessNode,
    ServerPath,
    SnapshotOption,
    VersionOption,
    parse_at_option,
)
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.files.joining_node import warn_if_node_is_joining
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.output.text import (
    aligned_lines,
    format_time,
    join_printable,
    print_json,
    print_lines,
    styled_name,
)
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.printing import print_text
from aeorsync.cli.private.opening import read_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.equivalent_paths import unicode_spellings
from aeorsync.core.paths import name_sort_key
from aeorsync.core.plurals import format_count, format_size, join_first
from aeorsync.errors import NotFoundError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.cli.files.listing_at_time import ListingAtTime
    from aeorsync.client.base import BaseClient
    from aeorsync.client.model import Entry

LS_EPILOG: Final = """\
Examples:

aeorsync ls /photos

aeorsync ls -l /photos --sort size --reverse

aeorsync ls -R / --glob '*.jpg'

aeorsync ls /photos --limit 1000 --after img-0999.jpg

aeorsync ls https://files.example:6830/photos --snapshot monday

aeorsync ls --deleted /photos

aeorsync ls -l . --at 'yesterday 9am'
"""
TREE_EPILOG: Final = """\
Examples:

aeorsync tree /photos --depth 2
"""
STAT_EPILOG: Final = """\
Examples:

aeorsync stat /photos/cat.jpg

aeorsync stat /photos/cat.jpg --json
"""

PATH_HELP: Final = "/a/b, http://host:6830/a/b, or a path in a synced folder."
PathArgument = Annotated[str, path_argument("PATH", PATH_HELP)]
FolderArgument = Annotated[str, path_argument("[PATH]", PATH_HELP)]
LongOption = Annotated[bool, flag("--long -l", "Show sizes and times.")]
GlobOption = Annotated[
    str | None,
    option("--glob GLOB", "Match names against a glob, or full paths if it contains a slash."),
]
SortOption = Annotated[str, option("--sort name|size|mtime|created_at|updated_at", "Sort order.")]
ReverseOption = Annotated[bool, flag("--reverse -r", "Reverse the sort order.")]
RecursiveOption = Annotated[
    bool, flag("--recursive -R", "List all files recursively, with full paths.")
]
DeletedOption = Annotated[bool, flag("--deleted", "List deleted files that can be restored.")]

_MAX_NAMED_PATHS: Final = 10

commands = Commands()


@commands.command("ls", epilog=LS_EPILOG)
def ls(  # noqa: PLR0913  # one parameter per flag
    path: FolderArgument = "/",
    *,
    long: LongOption = False,
    recursive: RecursiveOption = False,
    glob: GlobOption = None,
    sort: SortOption = "name",
    reverse: ReverseOption = False,
    after: Annotated[
        str | None, option("--after NAME", "List only names after this one, in byte order.")
    ] = None,
    limit: Annotated[
        int | None, option("--limit N", "List the first N names. Continue with --after.", min=1)
    ] = None,
    deleted: DeletedOption = False,
    at: AtOption = None,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    caller: RequestOptions,
) -> None:
    """List a folder, or show a file."""
    where = resolve_path(path, caller)
    if deleted:
        others = {"--glob": glob, "--reverse": reverse, "--after": after, "--limit": limit}
        others |= {"--sort": sort != "name", "--snapshot": snapshot, "--fork": fork, "--at": at}
        reject_incompatible_flags("aeorsync ls --deleted", others)
        _list_deleted(where, as_json=caller.as_json)
        return
    moment = parse_at_option(at, snapshot=snapshot, fork=fork, glob=glob, after=after, limit=limit)
    if moment is not None:
        field = parse_sort_field(sort)
        past = _list_at_time(where, moment, recursive=recursive)
        shown = [one for one in past.entries if not (recursive and one.is_folder)]
        shown = _sort_entries(shown, field, descending=reverse)
        show_entries(
            where, shown, is_more=False, full_path=recursive, long=long, as_json=caller.as_json
        )
        _require_complete_listing(past)
        return
    if limit is not None and after is None and sort == "name" and not reverse:
        after = ""  # so that --after continues where this listing ends

    async def list_entries(client: BaseClient) -> tuple[list[Entry], bool]:
        await warn_if_node_is_joining(client, where)
        stored_path, entry = await _stat_any_spelling(client, where.path, snapshot, fork)
        if not entry.is_folder:
            return [entry], False
        listing = client.list(
            stored_path,
            glob=glob,
            sort=parse_sort_field(sort),  # type: ignore[arg-type]  # one of the words
            descending=reverse,
            after=after,
            depth=-1 if recursive else 0,
            snapshot=snapshot,
            fork=fork,
        )
        return await first_entries(listing, limit)

    entries, is_more = read_path(where, list_entries)
    show_entries(
        where, entries, is_more=is_more, full_path=recursive, long=long, as_json=caller.as_json
    )


async def _stat_any_spelling(
    client: BaseClient, path: str, snapshot: str | None, fork: str | None
) -> tuple[str, Entry]:
    """Return the stored spelling of a path, and its entry. A Mac stores accents decomposed."""
    try:
        return path, await client.stat(path, snapshot=snapshot, fork=fork)
    except NotFoundError:
        _, *other_spellings = unicode_spellings(path)
        for spelling in other_spellings:
            with suppress(NotFoundError):
                return spelling, await client.stat(spelling, snapshot=snapshot, fork=fork)
        raise


def _list_at_time(where: ServerPath, moment: int, *, recursive: bool) -> ListingAtTime:
    from aeorsync.cli.files.listing_at_time import list_at_time  # noqa: PLC0415  # loads HTTP

    return read_path(
        where, lambda client: list_at_time(client, where.path, moment, recursive=recursive)
    )


def _sort_entries(entries: list[Entry], field: str, *, descending: bool) -> list[Entry]:
    """Sort entries as a node does: folders come first, and the name breaks a tie."""
    entries = sorted(entries, key=lambda one: name_sort_key(one.name))
    if field == "mtime":
        entries = sorted(entries, key=lambda one: one.mtime or one.updated_at)
    elif field != "name":
        entries = sorted(entries, key=attrgetter(field))
    return sorted(reversed(entries) if descending else entries, key=lambda one: not one.is_folder)


def _require_complete_listing(past: ListingAtTime) -> None:
    """Raise `CommandError` if a listing of the past omits something."""
    problems = []
    if unknown := past.unknown:
        names = escape_unprintable(join_first(unknown, _MAX_NAMED_PATHS))
        problems.append(f"not listed, because no version of that time is kept: {names}")
    if past.private:
        roots = join_printable(past.private)
        text = f"private folders that have changed since are not listed: {roots}"
        problems.append(f"{text}. List each by its own path")
    if problems:
        raise CommandError("; ".join(problems), Exit.PROBLEMS, is_reported=True)


def _name_flaw(flaw: str) -> str:
    from aeorsync.client.private.entries import HEADER_UNAVAILABLE  # noqa: PLC0415  # loaded by now

    return "unreadable" if flaw == HEADER_UNAVAILABLE else "forged"


def require_no_forged_entries(entries: Sequence[Entry]) -> None:
    """Raise `CommandError` if entries of a private folder that were shown are forged."""
    forged = [(one.path, flaw) for one in entries if (flaw := getattr(one, "flaw", ""))]
    if forged:
        more = f"; so are {len(forged) - 1:,} more" if len(forged) > 1 else ""
        text = f"{forged[0][0]} is {_name_flaw(forged[0][1])}: {forged[0][1]}{more}"
        raise CommandError(text, Exit.PROBLEMS, is_reported=True)


def show_entries(
    where: ServerPath,
    entries: Sequence[Entry],
    *,
    is_more: bool,
    full_path: bool,
    long: bool,
    as_json: bool,
) -> None:
    """Print entries as JSON, a table or names, and then fail if any of them is forged."""
    if as_json:
        print_json({"path": where.path, "items": list(map(entry_json, entries)), "more": is_more})
    elif long:
        print_lines(*entry_rows(entries, full_path=full_path))
    else:
        print_lines(*(format_entry_name(entry, full_path=full_path) for entry in entries))
    require_no_forged_entries(entries)


@commands.command("tree", epilog=TREE_EPILOG)
def tree(
    path: FolderArgument = "/",
    *,
    depth: Annotated[int, option("--depth N", "Maximum depth to show.", min=1)] = 100,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    caller: RequestOptions,
) -> None:
    """Show a folder and its contents as a tree."""
    where = resolve_path(path, caller)

    async def list_entries(client: BaseClient) -> list[Entry]:
        await warn_if_node_is_joining(client, where)
        listing = client.walk(where.path, depth=depth, snapshot=snapshot, fork=fork)
        return [entry async for entry in listing]

    entries = read_path(where, list_entries)
    if caller.as_json:
        print_json({"path": where.path, "items": [entry_json(entry) for entry in entries]})
    else:
        print_lines(*_render_tree(where, entries))
    require_no_forged_entries(entries)


@commands.command("stat", epilog=STAT_EPILOG)
def stat(
    path: PathArgument,
    *,
    follow: Annotated[bool, flag("--follow -L", "Follow symbolic links.")] = False,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    caller: RequestOptions,
) -> None:
    """Show the metadata of a path."""
    where = resolve_path(path, caller)
    entry = read_path(
        where,
        lambda client: client.stat(
            where.path, follow=follow, version=version, snapshot=snapshot, fork=fork
        ),
    )
    if caller.as_json:
        print_json(entry_json(entry))
        return
    fields = [
        ("path", escape_unprintable(entry.path)),
        ("kind", entry.kind + (", executable" if entry.executable else "")),
        ("target", escape_unprintable(entry.target or "")),
        ("mode", escape_unprintable(entry.mode or "")),
        ("size", f"{format_size(entry.size)} ({entry.size:,})" if entry.kind == "file" else ""),
        ("type", escape_unprintable(entry.content_type or "")),
        ("modified", format_time(entry.mtime)),
        ("stored", format_time(entry.updated_at)),
        ("created", format_time(entry.created_at)),
        ("version", escape_unprintable(entry.version or "")),
        ("etag", escape_unprintable(entry.etag or "")),
        ("blake3", escape_unprintable(entry.content_hash or "")),
        ("conflict", "has other versions: aeorsync conflicts show" if entry.conflict else ""),
    ]
    for word, value in fields:
        if value:
            print_lines(Text.assemble((f"{word:>9}  ", "dim"), value))


async def first_entries(
    listing: AsyncGenerator[Entry], limit: int | None
) -> tuple[list[Entry], bool]:
    """Return the first ``limit`` entries, and whether there are more."""
    found: list[Entry] = []
    async with aclosing(listing):
        async for entry in listing:
            if len(found) == limit:
                return found, True
            found.append(entry)
    return found, False


def _list_deleted(where: ServerPath, *, as_json: bool) -> None:
    found = read_path(where, lambda client: client.trash(where.path, limit=None))
    if as_json:
        from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

        print_json({"path": where.path, "items": to_json(found)})
        return
    deleted = [one for one in found if one.moved_to is None]
    is_backup = isinstance(where.node, InProcessNode)
    if deleted:
        advice = "To restore one: aeorsync restore PATH"
        if is_backup:
            advice = "To get one, give backup get its path, and an earlier time as --at."
        rows = [
            (format_time(one.deleted_at), format_size(one.size), styled_name(one.path))
            for one in deleted
        ]
        print_lines(
            *aligned_lines(("DELETED", "SIZE", "PATH"), rows),
            Text(advice, "dim"),
        )
    else:
        print_text("nothing was deleted here", "dim")
    if moved := len(found) - len(deleted):
        omitted = format_count(moved, "moved path")
        advice = "" if is_backup else " Find one: aeorsync history OLD_PATH"
        print_text(f"Not listed: {omitted}.{advice}", "dim")


def parse_sort_field(word: str) -> str:
    """Validate and return the value of ``--sort``.

    Raises:
        typer.BadParameter: The value is not a sort field.
    """
    words = ("name", "size", "mtime", "created_at", "updated_at")
    if word not in words:
        raise typer.BadParameter(f"one of {', '.join(words)}", param_hint="--sort")
    return word


def entry_json(entry: Entry) -> dict[str, object]:
    """Return an entry as ``--json`` prints it."""
    from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

    return {**to_json(entry), "kind": entry.kind}


def entry_rows(entries: Sequence[Entry], *, full_path: bool) -> list[Text]:
    """Return a line for each entry, with its full path or only its name."""
    rows = (
        (
            format_size(entry.size) if entry.kind == "file" else "-",
            format_time(entry.mtime or entry.updated_at),
            format_entry_name(entry, full_path=full_path),
        )
        for entry in entries
    )
    return aligned_lines(("SIZE", "MODIFIED", "NAME"), rows)


def format_entry_name(entry: Entry, *, full_path: bool) -> Text:
    """Return an entry's name or full path, with its link target and conflict status."""
    shown = styled_name(
        entry.path if full_path else entry.name, entry.kind, is_executable=entry.executable
    )
    if entry.is_folder:
        shown.append("/")
    if entry.target is not None:
        shown.append(f" -> {escape_unprintable(entry.target)}", "dim")
    if entry.conflict:
        shown.append("  in conflict", "yellow")
    if flaw := getattr(entry, "flaw", ""):
        shown.append(f"  {_name_flaw(flaw)}", "red")
    return shown


def _render_tree(where: ServerPath, entries: Sequence[Entry]) -> Iterable[RenderableType]:
    root = Tree(styled_name(where.path, "directory"))
    folders = {where.path.rstrip("/"): root}
    for entry in entries:
        above = folders.get(entry.path.rpartition("/")[0])
        if above is not None:
            branch = above.add(format_entry_name(entry, full_path=False))
            if entry.is_folder:
                folders[entry.path] = branch
    files = [entry for entry in entries if entry.kind == "file"]
    total = sum(entry.size for entry in files)
    below = format_count(len(entries) - len(files), "folder or link", "folders and links")
    return root, Text(f"{format_count(len(files), 'file')}, {below}, {format_size(total)}", "dim")
