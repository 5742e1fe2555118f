"""Implements the commands in `cli.conflicts.command`."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import parse_qs, urlsplit

from msgspec.structs import astuple
from rich.text import Text

from aeorsync.cli.commands import UsageError
from aeorsync.cli.conflicts.local_paths import version_in_local_file
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files.diff_output import MAX_DIFF_BYTES, print_diff
from aeorsync.cli.output.text import (
    aligned_lines,
    author_name,
    format_time,
    print_json,
    print_lines,
    styled_name,
)
from aeorsync.cli.partial_results import report_progress_on_error
from aeorsync.cli.printing import print_text, print_warning
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import as_private_client, read_path, run_on_paths
from aeorsync.cli.suggested_commands import node_command
from aeorsync.client.base import BaseClient
from aeorsync.client.model import (
    Conflict,
    ConflictVersion,
    ResolveResult,
    RetainedVersion,
    to_json,
)
from aeorsync.client.private.roots import PrivateRootFinder
from aeorsync.config.requests import error_text
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.globs import Glob
from aeorsync.core.labels import ROOT_NAME
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.core.plurals import format_count, format_size
from aeorsync.core.private.layout import SUFFIX
from aeorsync.errors import AeorError, BadRequestError, NotFoundError
from aeorsync.runtime.redact import escape_unprintable

_CONFLICT_DESCRIPTIONS: Final = {
    "ConcurrentModify": "both edited",
    "ConcurrentCreate": "both created it",
    "ModifyDelete": "edited, and deleted",
    "FileDirectory": "a file, and a folder",
}
_Failures = list[dict[str, str]]
THIS_VERSION: Final = "this"
"""The keyword for the version that is in the named local file."""


def print_conflicts(where: ServerPath, *, as_json: bool) -> None:
    """List the conflicts at and below a path."""
    found, has_private = read_path(where, lambda client: _list_readable_conflicts(client, where))
    conflicts = [one for one in found if _is_below(one.path, where)]
    if as_json:
        print_json({"items": to_json(conflicts), "count": len(conflicts)})
        return
    if not conflicts:
        print_lines(Text("no other conflicts") if has_private else Text("no conflicts", "green"))
        return
    rows = [
        (format_time(one.created_at), describe_conflict(one), styled_name(one.path))
        for one in conflicts
    ]
    print_lines(
        *aligned_lines(("SINCE", "WHAT", "PATH"), rows),
        Text("Show the versions: aeorsync conflicts show PATH", "dim"),
    )


async def _list_readable_conflicts(
    client: BaseClient, where: ServerPath
) -> tuple[list[Conflict], bool]:
    """Return the conflicts outside locked private folders, and whether any were omitted."""
    found, roots, locked_counts = [], PrivateRootFinder(client), Counter[str]()
    for one in await client.conflicts():
        root, mark, _ = one.path.partition(f"{SUFFIX}/")
        if mark and not as_private_client(client) and await roots.has_key_files(root):
            locked_counts[root] += 1
        else:
            found.append(one)
    top = TreePath(where.path.partition("*")[0].rstrip("/") or "/")
    named = [root for root in locked_counts if is_inside(TreePath(root), top)]
    for root in named:
        command = node_command(where.node, "conflicts", "list", root)
        text = f"{format_count(locked_counts[root], 'conflict')} in a private folder: {command}"
        print_warning(f"note: {text}")
    return found, bool(named)


def print_conflict(where: ServerPath, *, as_json: bool) -> None:
    """Show one conflict."""
    conflict = read_path(where, lambda client: client.conflict(where.path))
    if as_json:
        print_json(to_json(conflict))
        return
    print_lines(*_render_conflict(conflict))


def compare_versions(where: ServerPath, old: str, new: str) -> None:
    """Show what differs between two versions."""

    async def read_versions(client: BaseClient) -> tuple[list[tuple[str, bytes]], Conflict]:
        conflict = await client.conflict(where.path)
        return [
            await _read_labeled_version(client, conflict, word, where) for word in (old, new)
        ], conflict

    [old_content, new_content], conflict = read_path(where, read_versions)
    print_diff(conflict.path, old_content, new_content)


class _Resolution(NamedTuple):
    """A resolved conflict (or a dry run of one), with its chosen and retained versions."""

    conflict: Conflict
    chosen: ConflictVersion
    kept: Sequence[RetainedVersion] = ()


def resolve(
    paths: Sequence[ServerPath], pick: str, *, are_globs: bool, dry_run: bool, as_json: bool
) -> None:
    """Resolve conflicts with the picked version."""
    node = paths[0].node

    async def choose(
        client: BaseClient, conflict: Conflict, where: ServerPath | None
    ) -> _Resolution:
        chosen = _chosen_version(conflict, pick, where)
        if dry_run:
            return _Resolution(conflict, chosen)
        result = await client.resolve(conflict.path, chosen.id, if_match=conflict.etag)
        return _Resolution(conflict, chosen, result.kept)

    done, failed = _apply_to_conflicts(paths, choose, are_globs=are_globs, dry_run=dry_run)
    if as_json:
        resolved = [
            {"path": one.conflict.path, "version": one.chosen.id, "kept": to_json(one.kept)}
            for one in done
        ]
        print_json({"resolved": resolved, "errors": failed, "dry_run": dry_run})
    else:
        for one in done:
            print_lines(*_result_lines(node, one, dry_run=dry_run))
        if not dry_run:
            _print_undo_hint(paths, [one.conflict.path for one in done if not one.chosen.deleted])
        if not done and not failed:
            print_text("no matching conflicts", "green")
    _report_failures(failed)


def keep_both(
    paths: Sequence[ServerPath], name: str, pick: str | None, *, are_globs: bool, as_json: bool
) -> None:
    """Resolve conflicts, saving the other versions as copies."""

    async def keep(
        client: BaseClient, conflict: Conflict, where: ServerPath | None
    ) -> ResolveResult:
        kept_id = None if pick is None else _chosen_version(conflict, pick, where).id
        return await client.keep_both(conflict.path, name, kept_id, if_match=conflict.etag)

    done, failed = _apply_to_conflicts(paths, keep, are_globs=are_globs)
    if as_json:
        print_json({"resolved": to_json(done), "errors": failed})
    else:
        for one in done:
            if not one.copies:
                print_text(
                    f"{escape_unprintable(one.path)}: resolved; there was no other version to save"
                )
            for copy in one.copies:
                text = f"the other version is now {escape_unprintable(copy.path)}"
                print_text(f"{escape_unprintable(one.path)}: {text}")
        _print_undo_hint(paths, [one.path for one in done])
        if not (done or failed):
            print_text("no matching conflicts", "green")
    _report_failures(failed)


def merge(paths: Sequence[ServerPath], *, are_globs: bool, as_json: bool) -> None:
    """Resolve conflicts by merging their versions."""

    async def merge_one(
        client: BaseClient, conflict: Conflict, _where: ServerPath | None
    ) -> ResolveResult:
        return await client.merge(conflict.path, if_match=conflict.etag)

    done, failed = _apply_to_conflicts(paths, merge_one, are_globs=are_globs)
    if as_json:
        print_json({"resolved": to_json(done), "errors": failed})
    else:
        for one in done:
            print_text(f"{escape_unprintable(one.path)}: merged")
        _print_undo_hint(paths, [one.path for one in done])
        if not (done or failed):
            print_text("no matching conflicts", "green")
    _report_failures(failed, "merged")


def _print_undo_hint(paths: Sequence[ServerPath], resolved: list[str]) -> None:
    """Print the command that reopens resolved conflicts. Private folders do not support it."""
    is_private = paths[0].secrets.key is not None
    if resolved and not is_private:
        command = node_command(paths[0].node, "conflicts", "undo", *resolved)
        print_lines(Text("To undo it:"), Text(f"  {command}", "cyan"))


def _apply_to_conflicts[T](
    paths: Sequence[ServerPath],
    act: Callable[[BaseClient, Conflict, ServerPath | None], Awaitable[T]],
    *,
    are_globs: bool,
    dry_run: bool = False,
) -> tuple[list[T], _Failures]:
    """Apply an action to the selected conflicts. Returns the results and the failures."""

    async def work(client: BaseClient) -> tuple[list[T], _Failures]:
        done: list[T] = []
        failed: _Failures = []
        for conflict, where in await _select_conflicts(client, paths, are_globs=are_globs):
            try:
                done.append(await act(client, conflict, where))
            except AeorError as error:
                if error.retry or (len(paths) == 1 and not are_globs):
                    raise
                failed.append({"path": conflict.path, "error": error_text(error)})
            else:
                if not dry_run:
                    resolved.append(conflict.path)
        return done, failed

    with report_progress_on_error("resolved") as resolved:
        return run_on_paths(paths, work, PrivateCheck.MARKER)


def undo(paths: Sequence[ServerPath], version: str | None, *, as_json: bool) -> None:
    """Reopen the most recently resolved conflict at each path."""
    with report_progress_on_error("undone") as undone:
        done, failed = run_on_paths(
            paths,
            lambda client: _undo_resolutions(client, paths, version, undone),
            PrivateCheck.MARKER,
        )
    if as_json:
        print_json({"undone": to_json(done), "errors": failed})
    else:
        for one in done:
            print_text(f"{escape_unprintable(one.path)} is in conflict again")
            for copy in one.copies:
                print_text(
                    f"  {escape_unprintable(copy.path)} is kept because it was modified", "yellow"
                )
    _report_failures(failed, "reopened")


async def _undo_resolutions(
    client: BaseClient, paths: Sequence[ServerPath], version: str | None, undone: list[str]
) -> tuple[list[ResolveResult], _Failures]:
    done: list[ResolveResult] = []
    failed: _Failures = []
    for where in paths:
        try:
            resolving_version = version or await _current_version(client, where)
            done.append(await client.undo_resolve(where.path, resolving_version))
            undone.append(where.path)
        except AeorError as error:
            if error.retry or len(paths) == 1:
                raise
            failed.append({"path": where.path, "error": error_text(error)})
    return done, failed


async def _current_version(client: BaseClient, where: ServerPath) -> str:
    """Return the id of the version that readers see."""
    try:
        found = await client.stat(where.path)
    except NotFoundError as error:
        text = (
            f"{where.path} does not exist; if a deletion resolved the conflict, pass its id "
            "with --version"
        )
        raise NotFoundError(text) from error
    if found.version is None:
        raise CommandError(f"{where.path} is a folder; specify --version")
    return found.version


def _report_failures(failed: _Failures, verb: str = "resolved") -> None:
    """Print each conflict that failed, with the reason.

    Raises:
        CommandError: At least one conflict failed.
    """
    for problem in failed:
        text = f"{escape_unprintable(problem['path'])}: {escape_unprintable(problem['error'])}"
        print_warning(text)
    if failed:
        raise CommandError(f"{format_count(len(failed), 'conflict')} not {verb}", is_reported=True)


def _result_lines(node: TargetNode, done: _Resolution, *, dry_run: bool) -> Iterable[Text]:
    """Yield lines for the chosen version, the discarded ones and their restore commands."""
    conflict, chosen, kept = done
    path = escape_unprintable(conflict.path)
    if chosen.deleted:
        yield Text(f"{path}: {'would be' if dry_run else 'is'} deleted")
    else:
        shown = "would be kept" if dry_run else "is kept"
        yield Text(f"{path}: {_version_label(conflict, chosen)} {shown}")
    commands = {
        one.version: node_command(node, "restore", conflict.path, "--version", one.version)
        for one in kept
    }
    for version in conflict.versions:
        if version is chosen:
            continue
        named = _version_label(conflict, version)
        if dry_run:
            yield Text(f"  would be discarded: {named}")
        elif version.id in commands:
            yield Text(f"  discarded: {named}; to restore it:")
            yield Text(f"    {commands[version.id]}", "cyan")
        elif version.deleted:
            yield Text(f"  discarded: {named}; to delete the file instead:")
            yield Text(f"    {node_command(node, 'rm', conflict.path)}", "cyan")
        else:
            yield Text(f"  discarded: {named}, which this server does not keep", "yellow")


def _version_label(conflict: Conflict, version: ConflictVersion) -> str:
    """Return the number of a version and what distinguishes it from the others."""
    what = "a deletion" if version.deleted else format_size(version.size)
    number = conflict.versions.index(version) + 1
    return f"version {number} ({what}, {format_time(version.updated_at)})"


async def _select_conflicts(
    client: BaseClient, paths: Sequence[ServerPath], *, are_globs: bool
) -> list[tuple[Conflict, ServerPath | None]]:
    """Return the conflicts at some paths, each with its argument; or those that globs match."""
    if not are_globs:
        return [(await client.conflict(one.path), one) for one in paths]
    try:
        globs = [Glob.parse(one.path) for one in paths]
    except BadRequestError as error:
        raise UsageError(error.message) from error
    found, _ = await _list_readable_conflicts(client, paths[0])
    return [
        (conflict, None)
        for conflict in found
        if any(glob.matches(conflict.path) for glob in globs)
        or any(_is_below(conflict.path, one) for one in paths)
    ]


def _chosen_version(conflict: Conflict, word: str, where: ServerPath | None) -> ConflictVersion:
    """Return the version that a keyword, a number or an id selects.

    Raises:
        CommandError: No version matches.
    """
    versions = conflict.versions
    if word == THIS_VERSION:
        return _require_version_in_file(where.local if where is not None else None, conflict)
    if word == "newest":
        return max(versions, key=lambda version: (version.updated_at, version.is_winner))
    if word == "winner":
        return versions[0]
    if word == "loser" and len(versions) > 2:  # noqa: PLR2004  # two sides
        numbers = f"2 to {len(versions)}"
        raise UsageError(f"{conflict.path} has several losers: specify {numbers}")
    at = 1 if word == "loser" else int(word) - 1 if word.isdecimal() and len(word) < 4 else -1  # noqa: PLR2004
    if 0 <= at < len(versions):
        return versions[at]
    for version in versions:
        if version.id == word:
            return version
    hint = f"winner, loser, newest, 1 to {len(versions)}, or an id"
    raise UsageError(f"{conflict.path} has no version {word!r:.40}; specify {hint}")


def _require_version_in_file(file: Path | None, conflict: Conflict) -> ConflictVersion:
    """Return the version that is in a local file."""
    if file is None:
        raise UsageError(f"choose a version of {conflict.path} with --pick")
    version = version_in_local_file(file, conflict.versions)
    if version is None:
        raise CommandError(
            f"{file} matches no version of {conflict.path}: it was changed or deleted since "
            "it was synced. Run aeorsync sync first, or use --pick"
        )
    return version


async def _read_labeled_version(
    client: BaseClient, conflict: Conflict, word: str, where: ServerPath
) -> tuple[str, bytes]:
    """Return a label for a version, and its content."""
    if word == "base":
        return await _read_base_content(client, conflict)
    version = _chosen_version(conflict, word, where)
    at = conflict.versions.index(version) + 1
    shown = f"{at} ({format_time(version.updated_at)})"
    if version.deleted:
        return f"{shown}, deleted", b""
    if version.target is not None:
        return f"{shown}, a link", version.target.encode()
    if version.kind != "file":
        raise CommandError(f"version {at} of {conflict.path} is a {version.kind}")
    if version.size > MAX_DIFF_BYTES:
        raise CommandError(
            f"version {at} of {conflict.path} is too large: {format_size(version.size)}"
        )
    return shown, await client.read(conflict.path, version=version.id)


async def _read_base_content(client: BaseClient, conflict: Conflict) -> tuple[str, bytes]:
    """Return the content that all versions were edited from, if a snapshot or the node has it."""
    first = min(version.updated_at for version in conflict.versions)
    ids = {version.id for version in conflict.versions}
    base = conflict.base
    for row in (await client.history(conflict.path)).history:
        is_before = row.version is not None and row.version not in ids and row.updated_at < first
        is_base = is_before and (base is None or row.content_hash == base.content_hash)
        if is_base and not row.conflict and row.size <= MAX_DIFF_BYTES:
            body = await client.read(conflict.path, version=row.version)
            return (
                (
                    f"base ({format_time(row.updated_at)}, snapshot "
                    f"{escape_unprintable(row.snapshot)})"
                ),
                body,
            )
    if base is not None and base.href is not None:
        [version] = parse_qs(urlsplit(base.href).query)["version"]
        return "base", await client.read(conflict.path, version=version)
    raise NotFoundError(
        f"the base version of {conflict.path} is not kept; compare the versions with each other"
    )


def format_version_line(version: ConflictVersion) -> Text:
    """Format a version's kind, size, time, author and node."""
    what = "deleted" if version.deleted else f"{version.kind}, {format_size(version.size)}"
    node = escape_unprintable(version.node_name or f"node {version.node_id}")
    author = version.author
    who = "" if author is None else f" by {author_name(*astuple(author))}"
    is_server_named = who.startswith(f" by {ROOT_NAME} on ")
    where = "" if is_server_named else f" on {node}"
    shown = "  shown" if version.is_winner else ""
    return Text.assemble(
        f"{what}, {format_time(version.updated_at)},{who}{where}", (shown, "green")
    )


def _render_conflict(conflict: Conflict) -> Iterable[Text]:
    yield Text.assemble(
        (escape_unprintable(conflict.path), "bold"), f": {describe_conflict(conflict)}"
    )
    for at, version in enumerate(conflict.versions, 1):
        yield Text(f"\n{at}  ") + format_version_line(version)
        yield Text(f"   version {escape_unprintable(version.id)}", "dim")
        if version.target:
            yield Text(f"   points to {escape_unprintable(version.target)}")
    yield Text("\nCompare: aeorsync conflicts diff PATH", "dim")
    yield Text("Resolve: aeorsync conflicts resolve PATH --pick NUMBER", "dim")


def describe_conflict(conflict: Conflict) -> str:
    """Return why a path has several versions, in a few words."""
    return escape_unprintable(
        _CONFLICT_DESCRIPTIONS.get(conflict.conflict_type, conflict.conflict_type)
    )


def _is_below(path: str, where: ServerPath) -> bool:
    return is_inside(TreePath(path), where.path)
