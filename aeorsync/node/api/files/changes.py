"""Deletes, moves and copies files and folders under `/files`, and creates folders.

Entries in a folder that are hidden from the caller are left in place, as if they did not exist
(`storage.changes.permissions`).
"""

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.api.files import json_patch
from aeorsync.node.api.files.change_groups import (
    ChangeExtent,
    commit_in_groups,
    prepare_if_large,
    result_or_error,
)
from aeorsync.node.api.files.outcomes import KIND_NAMES, deletion_reply, has_conflict
from aeorsync.node.api.files.uploads import MODE_HEADER, MTIME_HEADER, WRITE_CONDITIONS
from aeorsync.node.api.past_versions import with_discarded_versions
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.web.endpoint import (
    ETAG,
    FORK,
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Parameter,
    Revisions,
    Routes,
    flag_parameter,
    json_response,
)
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.api.web.replies import (
    CopiedReply,
    CopyRequest,
    DeletedReply,
    FileReply,
    MadeReply,
    PathRequest,
    RenamedReply,
    RenameRequest,
)
from aeorsync.node.api.web.steps import IdempotentSteps
from aeorsync.node.storage.changes import moves, operations
from aeorsync.node.storage.changes.conditions import NO_CONDITIONS, Conditions
from aeorsync.node.storage.changes.permissions import require_create
from aeorsync.node.storage.commit import confirmations
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.headers import CONFIRMED

CONFIRMED_HEADER: Final = Parameter(
    CONFIRMED, {"type": "boolean"}, "A person has confirmed the deletion.", "header"
)
DELETE_PARAMETERS: Final = (
    flag_parameter("recursive", "Delete a folder with all its contents."),
    CONFIRMED_HEADER,
    *WRITE_CONDITIONS,
    IDEMPOTENCY_KEY,
    FORK,
)
"""Parameters of a deletion."""
routes = Routes()


@routes.add(
    "DELETE",
    "/files/{path:path}",
    access=Audience.USER,
    errors=(ConflictError, PreconditionError),
    parameters=DELETE_PARAMETERS,
    revisions=Revisions.FORKS,
)
async def delete(call: Call) -> Json[DeletedReply]:
    """Delete a file, a symlink or a folder."""
    path, is_folder = call.path, call.raw_path.endswith("/")
    permissions.require(call, path, Op.DELETE)
    recursive = call.query.flag("recursive")
    conditions = etag_headers.write_conditions(call.node, path, call.headers())
    ready = await prepare_delete(call, path, conditions, recursive=recursive, is_folder=is_folder)
    return await call.commit_to_tree(ready, json_response)


async def prepare_delete(
    call: Call,
    path: TreePath,
    conditions: Conditions = NO_CONDITIONS,
    *,
    recursive: bool,
    is_folder: bool = False,
) -> Callable[[Draft], DeletedReply]:
    """Return an operation that deletes a path and describes the result."""
    permissions.require(call, path, Op.DELETE)
    is_confirmed = call.request.headers.get(CONFIRMED) == "true"

    def operation(draft: Draft) -> Kind:
        _require_folder_if_slash(draft, path, is_folder=is_folder)
        kind = operations.delete(
            draft, path, recursive=recursive, conditions=conditions, access=call.caller.access
        )
        if is_confirmed:
            confirmations.confirm_deletions(draft)
        return kind

    def delete_and_describe(draft: Draft) -> DeletedReply:
        kind, kept = with_discarded_versions(draft, path, operation, call.caller.access)
        return deletion_reply(call.node, path, kind, draft.entry_at(path), kept)

    await snapshot_before_delete(call, path)
    return await prepare_if_large(call, path, delete_and_describe)


@routes.add(
    "PATCH",
    "/files/{path:path}",
    access=Audience.USER,
    request=RenameRequest,
    extra_statuses=(201,),
    errors=(ConflictError, PreconditionError, MediaTypeError),
    parameters=(
        *WRITE_CONDITIONS,
        MTIME_HEADER,
        MODE_HEADER,
        json_patch.CONTENT_TYPE_HEADER,
        json_patch.DEPTH_PARAMETER,
        IDEMPOTENCY_KEY,
        FORK,
    ),
    response_headers=(ETAG,),
    revisions=Revisions.FORKS,
)
async def move_or_patch(call: Call) -> Json[RenamedReply] | Json[FileReply]:
    """Move an entry, or apply a merge patch to a JSON document."""
    headers = call.headers()
    if json_patch.content_type(headers) == json_patch.MERGE_PATCH_TYPE:
        return await json_patch.apply_merge_patch(call)
    path, is_folder = call.path, call.raw_path.endswith("/")
    permissions.require(call, path, Op.UPDATE)
    conditions = etag_headers.write_conditions(call.node, path, headers)
    request = await call.body(RenameRequest, limits.MAX_RENAME_JSON)
    if not request.to:
        raise BadRequestError("`to` must specify the new path")
    to = paths.parse(request.to)
    ready = await prepare_move(
        call, path, to, conditions, replaces=request.replace, is_folder=is_folder
    )
    return await call.commit_to_tree(ready, json_response)


async def prepare_move(
    call: Call,
    path: TreePath,
    to: TreePath,
    conditions: Conditions = NO_CONDITIONS,
    *,
    replaces: bool = False,
    is_folder: bool = False,
) -> Callable[[Draft], RenamedReply]:
    """Return an operation that moves a path and describes the result."""
    permissions.require(call, path, Op.UPDATE)
    permissions.require(call, to, Op.CREATE)

    is_current = call.node.is_current_tree  # no link or rule follows a move in a fork

    def operation(draft: Draft) -> Kind:
        _require_folder_if_slash(draft, path, is_folder=is_folder)
        policies = call.node.repository.policies.table
        move = partial(moves.move, policies=policies) if is_current else operations.rename
        return move(draft, path, to, conditions, access=call.caller.access, replaces=replaces)

    def move_and_describe(draft: Draft) -> RenamedReply:
        kind, kept = with_discarded_versions(draft, to, operation, call.caller.access)
        conflict = has_conflict(call.node, to, draft.entry_at(to))
        return RenamedReply(
            path, to, KIND_NAMES[kind], conflict=conflict or UNSET, kept=kept or UNSET
        )

    if replaces:
        await snapshot_before_delete(call, to)
    ready = await prepare_if_large(call, path, move_and_describe)

    def move_with_bindings(draft: Draft) -> RenamedReply:
        reply = ready(draft)
        links = call.node.accounts.bindings.store_moves(draft) if is_current else 0
        return replace(reply, public_links=links or UNSET)

    return move_with_bindings


@routes.add(
    "POST",
    "/files/mkdir",
    access=Audience.USER,
    request=PathRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY, FORK),
    revisions=Revisions.FORKS,
)
async def make_folder(call: Call) -> Json[MadeReply]:
    """Create a folder and its parents. Succeeds if the folder already exists."""
    path = paths.parse((await call.body(PathRequest)).path)
    access = call.caller.access

    def operation(draft: Draft) -> bool:
        existing = draft.live(path)
        is_folder = existing is not None and existing.winner.is_folder
        if not (is_folder and access.may_list(path)):
            require_create(draft, path, access)
        return operations.make_folder(draft, path)

    return await call.commit_to_tree(
        operation, lambda is_new: json_response(MadeReply(path, Kind.DIRECTORY, is_new), 201)
    )


@routes.add(
    "POST",
    "/files/copy",
    access=Audience.USER,
    request=CopyRequest,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY, FORK),
    revisions=Revisions.FORKS,
)
async def copy(call: Call) -> Json[CopiedReply]:
    """Copy entries into a folder, each independently, or copy one entry to a new path."""
    request = await call.body(CopyRequest)
    if request.exact:
        return await _copy_to_exact_path(call, request)
    if request.replace:
        raise BadRequestError("`replace` requires `exact`; nothing was copied")
    if len(request.paths) > limits.MAX_COPIES:
        text = f"copy at most {limits.MAX_COPIES} paths at a time; nothing was copied"
        raise TooLargeError(text)
    folder = paths.parse(request.destination)
    copied: list[str] = []
    errors: list[str] = []
    steps = IdempotentSteps(call, list[TreePath])
    sources = {str(number): text for number, text in enumerate(request.paths)}
    await steps.load_results(sources)

    async def commit_group(call: Call, labels: list[str]) -> None:
        copies = [await _submit_copy(call, steps, at, sources[at], folder) for at in labels]
        for text, submitted in zip(map(sources.__getitem__, labels), copies, strict=True):
            result = await result_or_error(submitted)
            if isinstance(result, AeorError):
                errors.append(f"{text}: {result.message.removesuffix(f': {text}')}")
            else:
                copied.extend(result)

    extents = {
        label: ChangeExtent(text, f"{folder.rstrip('/')}/{text.rstrip('/').rpartition('/')[2]}")
        for label, text in sources.items()
    }
    await commit_in_groups(call, extents, commit_group)
    return json_response(CopiedReply(copied, errors))


async def _copy_to_exact_path(call: Call, request: CopyRequest) -> Json[CopiedReply]:
    """Copy a single entry to an exact destination path."""
    if len(request.paths) != 1:
        raise BadRequestError("`exact` requires exactly one source path; nothing was copied")
    path, to = paths.parse(request.paths[0]), paths.parse(request.destination)
    access = call.caller.access

    def operation(draft: Draft) -> list[str]:
        operations.copy_as(draft, path, to, access=access, replaces=request.replace)
        inside = filter(partial(access.may, op=Op.READ), map(from_key, draft.keys_inside(path)))
        return [to, *(to + one[len(path) :] for one in inside)]

    def copy_and_describe(draft: Draft) -> CopiedReply:
        copied, kept = with_discarded_versions(draft, to, operation, access)
        return CopiedReply(copied, [], kept or UNSET)

    if request.replace:
        await snapshot_before_delete(call, to)
    ready = await prepare_if_large(call, path, copy_and_describe)
    return await call.commit_to_tree(ready, json_response)


async def _submit_copy(
    call: Call, steps: IdempotentSteps[list[TreePath]], label: str, text: str, folder: TreePath
) -> Future[list[TreePath]] | AeorError:
    """Submit one copy to the writer thread. Return any error, so other copies continue."""
    try:
        path = paths.parse(text)

        def operation(draft: Draft) -> list[TreePath]:
            return operations.copy(draft, path, folder, call.caller.access)

        ready = (
            operation if label in steps.results else await prepare_if_large(call, path, operation)
        )
    except AeorError as error:
        return error
    return steps.commit(label, ready)


async def snapshot_before_delete(call: Call, path: TreePath) -> None:
    """Take a snapshot before a deletion, if automatic snapshots are enabled for that."""
    repository, access = call.node.repository, call.caller.access
    if not call.node.is_current_tree:
        return  # in a fork nothing is lost
    if not (access.may(path, Op.DELETE) or access.may(path, Op.UPDATE)):
        return  # the request is about to be rejected
    if not await blocking.run(_wants_snapshot, repository, path, call.node.wall.now_ms()):
        return
    with suppress(DeniedError):  # the settings were changed a moment ago
        await blocking.await_result(
            snapshots.commit(
                repository,
                lambda draft: snapshots.auto_snapshot(repository, draft, "delete"),
                call.intent,
            )
        )


def _wants_snapshot(repository: Repository, path: TreePath, now_ms: int) -> bool:
    with repository.view() as view:
        exists = view.live_data(to_key(path)) is not None
    return exists and snapshots.wants_snapshot_before_delete(repository, now_ms)


def _require_folder_if_slash(draft: Draft, path: TreePath, *, is_folder: bool) -> None:
    """Reject a file or symlink if the path ended in a slash."""
    visible = draft.live(path) if is_folder else None
    if is_file_or_symlink(visible):
        raise NotFoundError(f"{path} is not a folder")
