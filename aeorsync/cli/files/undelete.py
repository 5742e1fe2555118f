"""``aeorsync restore`` without options: brings back what was deleted, and replaces nothing.

the path is                              the command
-----------                              -----------
deleted on the server                    brings it back, with what was deleted with it
a directory that was emptied             brings back what was deleted in it last
a directory that still has entries       prints the command for what was deleted in it last
local, and files are missing on disk     also downloads them again
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from rich.text import Text

from aeorsync.cli.amounts import format_moment
from aeorsync.cli.file_client import NotPermittedError, ServerPath, is_folder
from aeorsync.cli.files.restore_report import (
    NOT_PERMITTED_REASON,
    TEMPORARY_REASON,
    RestoreFailures,
    display_path,
    suggestion_lines,
)
from aeorsync.cli.files.restore_target import RestoreTarget
from aeorsync.cli.output.text import aligned_lines, print_json, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.cli.private import whole_folders
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import as_private_client, run_on_paths
from aeorsync.cli.suggested_commands import path_command
from aeorsync.client.base import BaseClient
from aeorsync.client.model import DIRECTORY, TrashEntry, UndeleteResult
from aeorsync.client.trash_selection import deleted_together
from aeorsync.config.values import CommandError
from aeorsync.core.deletion_series import MAX_GAP_MS
from aeorsync.core.paths import TreePath, ancestors
from aeorsync.core.plurals import format_count
from aeorsync.errors import (
    AeorError,
    ConflictError,
    DeniedError,
    LongOfflineError,
    NotFoundError,
    ReadOnlyError,
)
from aeorsync.runtime.clock import format_exact_time
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.trash import TrashRequest

_HINT_MAX_GAP_MS: Final = 5_000
"""Replaces `MAX_GAP_MS` for a recommended command, which may undo everything that came later."""
_MAX_COMMANDS: Final = 5
NO_CONTENT_REASON: Final = "no reachable node has the content"
PATH_TAKEN_REASON: Final = "something newer is in its place"
type _FindDeleted = Callable[[BaseClient, str], Awaitable[list[TrashEntry]]]


@dataclass(frozen=True, slots=True)
class _PathStillExists:
    """The path exists on the server.

    Attributes:
        latest_deletions: The most recent deletions inside the path, newest first.
    """

    error: ConflictError
    latest_deletions: Sequence[TrashEntry] = ()


def undelete(where: ServerPath, *, as_json: bool) -> None:
    """Restore what was deleted at a path; a folder is restored with its contents."""
    target = RestoreTarget(where)
    with target.locked():
        found = _undelete_on_server(where)
        done = (
            found
            if isinstance(found, UndeleteResult)
            else UndeleteResult(path=where.path, changed=0)
        )
        reasons = dict.fromkeys(done.missing, NO_CONTENT_REASON) | dict.fromkeys(
            done.taken, PATH_TAKEN_REASON
        )
        reasons |= dict.fromkeys(done.temporary, TEMPORARY_REASON)
        failures = RestoreFailures(
            reasons, private=done.private, omits_temporary=done.omits_temporary
        )
        target.download_missing(failures)
    hint = (
        []
        if isinstance(found, UndeleteResult)
        else _format_undelete_hint(where, found.latest_deletions)
    )
    if isinstance(found, _PathStillExists) and not (target.local_change_count or failures):
        reason = found.error.remote_message or found.error.message
        if hint:
            print_lines(*hint, err=True)
            raise CommandError(reason)
        history = path_command("history", where)
        raise CommandError(f"{reason}. To find an earlier state: {history}")
    if as_json:
        fields = {"changed": done.changed, "auto_snapshot": None, "missing": done.missing}
        lists = {"paths": done.paths, "taken": done.taken}
        private = {"private": done.private} if done.private else {}
        here = {"changed_here": target.local_change_count}
        print_json(
            {"path": where.path, **fields, **lists, **private, **here, **failures.as_json()}
        )
    else:
        print_lines(*_format_summary(target, done, failures), *failures.lines(), *hint)
    failures.raise_if_any(where)


def preview_undelete(where: ServerPath, *, as_json: bool) -> None:
    """List the deletions on the server that `undelete` would undo, the latest first."""
    path, failures = where.path, RestoreFailures()

    async def find_restorable(client: BaseClient, find: _FindDeleted) -> list[TrashEntry]:
        found = await find(client, path)
        await _check_contents(client, found, failures)
        return [one for one in found if one.path not in failures.on_server]

    deleted = run_on_paths(
        [replace(where, is_folder=False)],
        partial(find_restorable, find=_find_deleted_with_path),
        PrivateCheck.WRITE,
    )
    if not (deleted or failures):
        find = partial(find_restorable, find=_find_emptying_deletions)
        deleted = run_on_paths([where], find, PrivateCheck.MARKER)
    if as_json:
        paths = [one.path for one in deleted]
        print_json({"path": path, "dry_run": True, "paths": paths, **failures.as_json()})
        return
    if deleted:
        rows = [(format_moment(one.deleted_at), escape_unprintable(one.path)) for one in deleted]
        print_text(
            f"A restore of {display_path(where)} brings back {format_count(len(rows), 'path')}:"
        )
        print_lines(*aligned_lines(("DELETED", "PATH"), rows))
    else:
        print_text(f"A restore of {display_path(where)} brings back nothing on the server.")
    print_lines(*failures.lines("cannot be restored"))
    if where.local is not None:
        print_text("It also downloads files that are missing on this disk.")


async def _check_contents(
    client: BaseClient, deleted: Sequence[TrashEntry], failures: RestoreFailures
) -> None:
    """Record the deleted files whose content is gone, and those that the node cannot check."""
    # A file that was only moved still has its content at the new path.
    paths = [one.path for one in deleted if one.entry_type != DIRECTORY and not one.moved_to]
    if not paths:
        return
    if private := as_private_client(client):
        node = private.store.node
        unchecked = {private.store.server.encrypt_path(path): path for path in paths}
    else:
        node, unchecked = client, {path: path for path in paths}
    with suppress(LongOfflineError):
        known = (await node.deleted_versions(TrashRequest(list(unchecked)))).items
        latest = {one.kept_at: one.versions[0].version for one in known if one.versions}
        restorable = set((await node.deleted_versions(TrashRequest(versions=latest))).restorable)
        for one in known:
            path = unchecked.pop(one.path, None)
            if path is not None and one.kept_at not in restorable:
                failures.on_server[path] = NO_CONTENT_REASON
    if unchecked:
        files = format_count(len(unchecked), "file")
        failures.not_compared.append(
            f"it is not known whether the content of {files} is still kept"
        )


async def _find_deleted_with_path(client: BaseClient, path: str) -> list[TrashEntry]:
    """Return the latest deletion of a path, and the entries deleted together with it."""
    trash = await client.trash(path, None)
    try:
        current = await client.stat(path)
    except NotFoundError:
        if not trash:
            raise
        return deleted_together(path, trash, None, recursive=True)
    # To a node, a directory that exists only through its contents is still deleted.
    is_implied = path != "/" and not current.created_at and not as_private_client(client)
    return deleted_together(path, trash, None if is_implied else current, recursive=True)


async def _find_emptying_deletions(client: BaseClient, path: str) -> list[TrashEntry]:
    """Return the entries that `_undelete_emptied_directory` would restore."""
    if not await is_folder(client, path):
        return []
    async for _ in client.list(path):
        return []
    trash = await client.trash(path, None)
    below: dict[str, list[TrashEntry]] = {
        top: [] for top in outermost_paths(_latest_deletions(trash, MAX_GAP_MS))
    }
    for one in trash:
        for top in below.keys() & {one.path, *ancestors(TreePath(one.path))}:
            below[top].append(one)
    found: list[TrashEntry] = []
    for top, inside in below.items():
        found += deleted_together(top, inside, None, recursive=True)
    return sorted(found, key=lambda one: -one.deleted_at)


def _undelete_on_server(where: ServerPath) -> UndeleteResult | _PathStillExists:
    async def try_undelete(client: BaseClient) -> UndeleteResult | _PathStillExists:
        try:
            whole = await whole_folders.undelete(client, where.path)
            return whole or await client.undelete(where.path, recursive=True)
        except ConflictError as error:
            return _PathStillExists(error)
        except NotFoundError as error:
            if refusal_reason(error) == NOT_PERMITTED_REASON:
                with suppress(NotFoundError, DeniedError):  # the key sees nothing there
                    if await _find_deleted_with_path(client, where.path):
                        raise NotPermittedError(f"restore {where.path}") from error
                    text = f"{where.path} is not deleted on the server; nothing was changed"
                    if await client.exists(where.path):
                        return _PathStillExists(ConflictError(text))
            raise

    found = run_on_paths([replace(where, is_folder=False)], try_undelete, PrivateCheck.WRITE)
    if isinstance(found, UndeleteResult):
        return found
    error = found.error
    return run_on_paths(
        [where],
        lambda client: _undelete_emptied_directory(client, where.path, error),
        PrivateCheck.MARKER,
    )


async def _undelete_emptied_directory(
    client: BaseClient, path: str, error: ConflictError
) -> UndeleteResult | _PathStillExists:
    """Restore the most recent deletions in a directory, if they left it empty."""
    if not await is_folder(client, path):
        return _PathStillExists(error)
    trash = await client.trash(path, None)
    async for _ in client.list(path):
        return _PathStillExists(error, _latest_deletions(trash, _HINT_MAX_GAP_MS))
    deleted = _latest_deletions(trash, MAX_GAP_MS)
    if not deleted:
        return _PathStillExists(error)
    paths, missing, taken, changed = list[str](), list[str](), list[str](), 0
    omits_temporary, temporary = False, list[str]()
    for one in outermost_paths(deleted):
        try:
            result = await client.undelete(one, recursive=True)
        except NotFoundError as refusal:
            if refusal_reason(refusal) == NOT_PERMITTED_REASON:
                raise NotPermittedError(f"restore {one}") from refusal
            missing.append(one)
            continue
        changed += result.changed
        paths += result.paths or [one]
        missing += result.missing
        taken += result.taken
        omits_temporary |= result.omits_temporary
        temporary += result.temporary
    return UndeleteResult(
        path=path,
        changed=changed,
        paths=paths,
        missing=missing,
        taken=taken,
        omits_temporary=omits_temporary,
        temporary=temporary,
    )


def _latest_deletions(trash: Sequence[TrashEntry], pause_ms: int) -> list[TrashEntry]:
    """Return the paths that were deleted together last, the latest first; moves do not count."""
    last: list[TrashEntry] = []
    for one in sorted(trash, key=lambda one: -one.deleted_at):
        if last and last[-1].deleted_at - one.deleted_at > pause_ms:
            break
        if not one.moved_to:
            last.append(one)
    return last


def refusal_reason(error: AeorError) -> str:
    """Return why the server refuses to restore an entry that it lists as deleted."""
    if isinstance(error, ConflictError):
        return PATH_TAKEN_REASON
    if isinstance(error, ReadOnlyError):
        return error.message
    # Without permission, a node responds as if nothing had been deleted. Missing content has the
    # same status and code, so only the text tells the two apart.
    is_missing = "no longer on any reachable node" in error.message
    return NO_CONTENT_REASON if is_missing else NOT_PERMITTED_REASON


def outermost_paths(deleted: Sequence[TrashEntry]) -> list[str]:
    """Return the paths of the entries that are not inside another one."""
    paths = {one.path for one in deleted}
    return sorted(path for path in paths if paths.isdisjoint(ancestors(TreePath(path))))


def _format_undelete_hint(where: ServerPath, deleted: Sequence[TrashEntry]) -> list[Text]:
    """Return the commands that bring back what was deleted last in a directory."""
    if not deleted:
        return []
    first, paths = deleted[-1].deleted_at, outermost_paths(deleted)
    fact = Text(
        f"Deleted in this directory {format_moment(first)}: {format_count(len(deleted), 'path')}"
    )
    if len(paths) > _MAX_COMMANDS:
        command = path_command("restore", where, "--at", format_exact_time(first - 1))
        return [fact, *suggestion_lines("to return to just before that", command)]
    commands = (path_command("restore", _descendant_server_path(where, path)) for path in paths)
    return [fact, *suggestion_lines("to restore that", *commands)]


def _descendant_server_path(where: ServerPath, path: str) -> ServerPath:
    local = where.local and where.local / path[len(where.path) :].lstrip("/")
    return replace(where, path=TreePath(path), local=local)


def _format_summary(
    target: RestoreTarget, done: UndeleteResult, failures: RestoreFailures
) -> list[Text]:
    name = display_path(target.where)
    changed = max(done.changed, target.local_change_count)
    if not changed:
        return []
    if failures.on_disk:
        here = f"{target.local_change_count:,} on this disk"
        return [
            Text(f"restored in {name}: {format_count(done.changed, 'path')} on the server, {here}")
        ]
    is_itself = target.where.path in (done.paths or [done.path] * done.changed)
    if target.is_restored_on_disk or (is_itself and not done.private):
        inside = f", with {format_count(changed - 1, 'path')} in it" if changed > 1 else ""
        return [Text(f"{name} is restored{inside}")]
    return [Text(f"restored in {name}: {format_count(changed, 'path')}")]
