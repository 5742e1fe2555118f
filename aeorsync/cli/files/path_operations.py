"""``aeorsync mkdir``, ``mv``, ``cp``, ``ln`` and ``rm``: changes to paths."""

import dataclasses
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

from aeorsync.cli.commands import Commands, UsageError, argument, flag
from aeorsync.cli.file_client import ForkOption, ServerPath, explain_refusal, is_folder
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.files.listing import PATH_HELP, PathArgument
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.output.text import join_printable, print_json, print_lines
from aeorsync.cli.partial_results import report_progress_on_error
from aeorsync.cli.path_arguments import resolve_path, resolve_paths, warn_if_local_copy_is_stale
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import run_on_paths
from aeorsync.cli.server_options import RequestOptions, ServerOptions
from aeorsync.config.requests import error_text
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.paths import join, name
from aeorsync.core.plurals import format_count
from aeorsync.errors import AeorError, ConflictError, NotFoundError

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.client.model import CopyResult, WriteResult

MKDIR_EPILOG: Final = """\
Examples:

aeorsync mkdir /photos/2026
"""
MV_EPILOG: Final = """\
Examples:

aeorsync mv /photos/old.jpg /photos/new.jpg

aeorsync mv /a.txt /b.txt /docs/
"""
CP_EPILOG: Final = """\
Examples:

aeorsync cp /plan.txt /plan.txt.bak

aeorsync cp /photos/2025 /backup/

aeorsync cp /a.txt /b.txt /docs/
"""
LN_EPILOG: Final = """\
Examples:

aeorsync ln ../photos/cat.jpg /links/cat
"""
RM_EPILOG: Final = """\
Examples:

aeorsync rm /photos/old.jpg

aeorsync rm -r /photos/2019

aeorsync restore /photos/2019
"""

ReplaceOption = Annotated[bool, flag("--replace", "Overwrite an existing file.")]
PathsArgument = Annotated[
    list[str],
    path_argument("PATH...", PATH_HELP),
]

commands = Commands()


@commands.command("mkdir", epilog=MKDIR_EPILOG)
def mkdir(paths: PathsArgument, *, caller: RequestOptions) -> None:
    """Create folders, including missing parents."""
    wanted = resolve_paths(paths, caller)

    async def make(client: BaseClient) -> list[dict[str, object]]:
        items: list[dict[str, object]] = []
        for one in wanted:
            async with explain_refusal(f"create {one.path}"):
                items.append({"path": one.path, "created": await client.mkdir(one.path)})
        return items

    created = run_on_paths(
        [dataclasses.replace(one, is_folder=False) for one in wanted], make, PrivateCheck.WRITE
    )
    if caller.as_json:
        print_json({"items": created})
    warn_if_local_copy_is_stale(wanted)


@commands.command("mv", epilog=MV_EPILOG)
def mv(
    paths: Annotated[
        list[str],
        path_argument(
            "PATH... TO", "Source paths, followed by the new path or the destination folder."
        ),
    ],
    *,
    replace: ReplaceOption = False,
    caller: RequestOptions,
) -> None:
    """Move files, links and folders on the server, without transferring content."""
    *sources, to = _resolve_sources_and_target(paths, caller)
    moved: list[dict[str, str | int]] = []

    async def move(client: BaseClient) -> None:
        from aeorsync.cli.private import whole_folders  # noqa: PLC0415  # loads HTTP

        into = await _is_target_a_folder(client, sources, to)
        targets = [join(to.path, name(source.path)) if into else to.path for source in sources]
        if replace:
            await _require_replaceable_targets(client, targets)
        for source, target in zip(sources, targets, strict=True):
            if await whole_folders.is_private_root(client, source.path):
                links = await whole_folders.move(client, source.path, target)
            else:
                await whole_folders.require_full_access_to_private_subfolders(
                    client, source.path, "moved"
                )
                action = f"move {source.path} to {target}"
                async with explain_refusal(action, partial(client.exists, source.path)):
                    with _suggest_replace_on_conflict(replace):
                        links = await client.move(source.path, target, replace=replace)
            link_fields: dict[str, str | int] = {"public_links": links} if links else {}
            moved.append({"from": source.path, "to": target, **link_fields})
            finished.append(source.path)

    with report_progress_on_error("moved") as finished:
        run_on_paths(sources, move, PrivateCheck.PARENTS, destination=to)
    warn_if_local_copy_is_stale([to, *sources])
    if caller.as_json:
        print_json({"items": moved})
        return
    links = sum(int(one.get("public_links", 0)) for one in moved)
    if links:
        print_lines(f"{format_count(links, 'public link')} updated")


async def _require_replaceable_targets(client: BaseClient, targets: Sequence[str]) -> None:
    """Refuse to replace a whole folder, or what the same command has just moved."""
    from aeorsync.cli.private import whole_folders  # noqa: PLC0415  # loads HTTP

    if len(set(targets)) < len(targets):
        raise UsageError("two sources have the same name; nothing was moved")
    for target in targets:
        await whole_folders.refuse_marker_overwrite(client, target)
        if await is_folder(client, target):
            raise CommandError(f"{join_printable([target])} is a folder; nothing was moved")


@commands.command("cp", epilog=CP_EPILOG)
def cp(
    paths: Annotated[
        list[str],
        path_argument(
            "PATH... TO",
            "Source paths, followed by the path of the copy or the destination folder.",
        ),
    ],
    *,
    replace: ReplaceOption = False,
    caller: RequestOptions,
) -> None:
    """Copy files, links and folders on the server, without transferring content.

    The destination is treated as a folder if it is an existing folder, ends with a slash, or
    receives several sources. It is created if needed.
    """
    *sources, to = _resolve_sources_and_target(paths, caller)

    async def copy(client: BaseClient) -> CopyResult:
        from aeorsync.cli.private import whole_folders  # noqa: PLC0415  # loads HTTP
        from aeorsync.client.model import CopyResult  # noqa: PLC0415

        roots = [
            one.path for one in sources if await whole_folders.is_private_root(client, one.path)
        ]
        if await _is_target_a_folder(client, sources, to):
            rest = [one.path for one in sources if one.path not in roots]
            for path in rest:
                await whole_folders.refuse_marker_overwrite(client, join(to.path, name(path)))
            done = await client.copy(rest, to.path) if rest else CopyResult([], [])
            for root in roots:
                done.copied.extend(
                    (await whole_folders.copy(client, root, join(to.path, name(root)))).copied
                )
            return done
        if roots:
            return await whole_folders.copy(client, roots[0], to.path)
        source = sources[0].path
        async with explain_refusal(f"copy {source} to {to.path}", partial(client.exists, source)):
            with _suggest_replace_on_conflict(replace):
                return await client.copy(source, to.path, exact=True, replace=replace)

    done = run_on_paths(sources, copy, PrivateCheck.PARENTS, destination=to)
    if done.copied:
        warn_if_local_copy_is_stale([to])
    if caller.as_json:
        print_json({"copied": done.copied, "errors": done.errors})
    if done.errors:
        any_exists = run_on_paths(
            sources, lambda client: _any_exists(client, sources), PrivateCheck.PARENTS
        )
        code = Exit.FAILED if any_exists else Exit.NOT_FOUND
        raise CommandError(f"not copied: {join_printable(done.errors)}", code, is_reported=True)


async def _any_exists(client: BaseClient, some: Sequence[ServerPath]) -> bool:
    """Whether at least one of the paths exists."""
    return any([await client.exists(one.path) for one in some])


@commands.command("ln", epilog=LN_EPILOG)
def ln(
    target: Annotated[str, argument("TARGET", "The link's target, stored exactly as given.")],
    path: PathArgument,
    *,
    caller: RequestOptions,
) -> None:
    """Create a symbolic link. The target is relative to the link, or absolute on the server."""
    where = resolve_path(path, caller)

    async def link(client: BaseClient) -> WriteResult:
        async with explain_refusal(f"write to {where.path}"):
            return await client.link(where.path, target)

    created = run_on_paths([where], link, PrivateCheck.WRITE)
    if caller.as_json:
        print_json({"path": created.path, "target": target, "etag": created.etag})
    warn_if_local_copy_is_stale([where])


@commands.command("rm", epilog=RM_EPILOG)
def rm(
    paths: PathsArgument,
    *,
    recursive: Annotated[
        bool, flag("--recursive -r", "Also delete folders and their contents.")
    ] = False,
    yes: YesOption = False,
    fork: ForkOption = None,
    caller: RequestOptions,
) -> None:
    """Delete files, links and folders. They can be restored for a limited time.

    To permanently remove a path and its version history, use aeorsync purge.
    """
    wanted = resolve_paths(paths, caller)
    if recursive:
        shown = join_printable(one.path for one in wanted)
        confirm(f"Delete {shown} and all contents on {wanted[0].node.url}?", assume_yes=yes)

    with report_progress_on_error("deleted") as deleted:
        failed = run_on_paths(
            wanted,
            lambda client: _delete_paths(client, wanted, fork, deleted, recursive=recursive),
            PrivateCheck.PARENTS,
        )
    if caller.as_json:
        print_json({"deleted": deleted, "errors": failed})
    warn_if_local_copy_is_stale([one for one in wanted if fork is None and one.path in deleted])
    if failed:
        text = f"{format_count(len(failed), 'path')} not deleted: {join_printable(failed)}"
        raise CommandError(text, is_reported=True)


async def _delete_paths(
    client: BaseClient,
    wanted: Sequence[ServerPath],
    fork: str | None,
    deleted: list[str],
    *,
    recursive: bool,
) -> list[str]:
    """Delete each path and add it to ``deleted``; return why others were not deleted."""
    from aeorsync.cli.private import whole_folders  # noqa: PLC0415  # loads HTTP

    failed: list[str] = []
    for one in wanted:
        try:
            if fork is None and await whole_folders.is_private_root(client, one.path):
                await whole_folders.delete(client, one.path, recursive=recursive)
            else:
                if one.is_folder and not (await client.stat(one.path, fork=fork)).is_folder:
                    raise NotFoundError(f"{one.path} is not a folder")
                if recursive and fork is None:
                    await whole_folders.require_full_access_to_private_subfolders(
                        client, one.path, "deleted"
                    )
                exists = partial(client.exists, one.path, fork=fork)
                async with explain_refusal(f"delete {one.path}", exists):
                    # Only ``-r`` asks the user, so only that counts as a confirmation.
                    await client.delete(
                        one.path, recursive=recursive, fork=fork, confirmed=recursive
                    )
        except AeorError as error:
            if len(wanted) == 1 or error.retry:
                raise
            text = error_text(error)
            failed.append(text if one.path in text else f"{one.path}: {text}")
        else:
            deleted.append(one.path)
    return failed


def _resolve_sources_and_target(paths: list[str], server: ServerOptions) -> list[ServerPath]:
    if len(paths) < 2:  # noqa: PLR2004  # a source and a destination
        raise UsageError("specify a source and a destination")
    return resolve_paths(paths, server)


@contextmanager
def _suggest_replace_on_conflict(is_given: bool) -> Iterator[None]:  # noqa: FBT001
    """Add a hint about ``--replace`` to a conflict error."""
    try:
        yield
    except ConflictError as error:
        if is_given:
            raise
        raise CommandError(f"{error_text(error)}; use --replace to overwrite it") from error


async def _is_target_a_folder(
    client: BaseClient, sources: Sequence[ServerPath], to: ServerPath
) -> bool:
    """Whether the sources go into a folder and keep their names."""
    return len(sources) > 1 or to.is_folder or await is_folder(client, to.path)
