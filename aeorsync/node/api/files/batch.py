"""`POST /files/batch`: deletes, moves and restores many paths, which fail independently.

Each change is checked and applied as if it were a separate request. The changes of one group
(`api.files.change_groups`) are prepared first and then submitted to the writer thread together, so
that many can share one commit.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final, Literal

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core import paths
from aeorsync.errors import AeorError, BadRequestError, TooLargeError
from aeorsync.node.api.files import changes, trash
from aeorsync.node.api.files.change_groups import ChangeExtent, commit_in_groups, result_or_error
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
)
from aeorsync.node.api.web.steps import IdempotentSteps
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.conflicts import RetainedVersion

type _PreparedChange = Callable[[Draft], list[RetainedVersion]] | AeorError
_CONCURRENCY: Final = 4
"""Number of changes that are prepared concurrently, each in a thread."""

routes = Routes()


class BatchChange(RequestBody):
    """One change in a batch.

    Attributes:
        op: The operation. ``restore`` restores the entry most recently deleted at the path. A
            folder is restored without its contents.
        path: The path to change. With a trailing slash, only a folder is deleted or moved.
        to: For a move, the new path.
        recursive: For a deletion, whether to delete a folder with all its contents.
    """

    op: Literal["delete", "move", "restore"]
    path: str
    to: str = ""
    recursive: bool = False


class BatchRequest(RequestBody):
    """A batch of independent changes.

    Attributes:
        changes: The changes, at most 1,000.
    """

    changes: list[BatchChange]


class BatchResult(msgspec.Struct, frozen=True):
    """The result of one change in a batch.

    Attributes:
        status: 200, or the error status that a separate request would have returned.
        error: The error message, if the change failed.
        code: The error code, if the change failed.
        kept: Conflicting versions that a deletion discarded, and how to restore each.
    """

    status: int
    error: str | UnsetType = UNSET
    code: str | UnsetType = UNSET
    kept: list[RetainedVersion] | UnsetType = UNSET


class BatchResults(msgspec.Struct, frozen=True):
    """The result of each change, in request order."""

    results: list[BatchResult]


@routes.add(
    "POST",
    "/files/batch",
    access=Audience.USER,
    request=BatchRequest,
    parameters=(changes.CONFIRMED_HEADER, IDEMPOTENCY_KEY),
    revisions=Revisions.CURRENT,
)
async def apply_batch(call: Call) -> Json[BatchResults]:
    """Delete, move and restore multiple paths. Each change succeeds or fails independently."""
    requested = {str(at): one for at, one in enumerate((await call.body(BatchRequest)).changes)}
    _validate_batch(list(requested.values()))
    steps = IdempotentSteps(call, list[RetainedVersion])
    await steps.load_results(requested)
    results: list[BatchResult] = []

    async def commit_group(call: Call, labels: list[str]) -> None:
        prepared = await _prepare_changes(
            call, {at: requested[at] for at in labels if at not in steps.results}
        )
        submitted = [_submit_change(steps, label, prepared.get(label)) for label in labels]
        results.extend([await _await_batch_result(one) for one in submitted])

    await commit_in_groups(
        call, {label: _change_extent(one) for label, one in requested.items()}, commit_group
    )
    return json_response(BatchResults(results))


def _change_extent(change: BatchChange) -> ChangeExtent:
    if change.op == "restore":
        return ChangeExtent(target=change.path)
    return ChangeExtent(change.path, change.to)


def _validate_batch(requested: list[BatchChange]) -> None:
    if len(requested) > limits.MAX_BATCH:
        raise TooLargeError(
            f"a batch may have at most {limits.MAX_BATCH} changes; nothing was changed"
        )
    for one in requested:
        if bool(one.to) != (one.op == "move") or (one.recursive and one.op != "delete"):
            text = (
                "`to` is required for a move and invalid otherwise, and `recursive` is only "
                "valid for a delete"
            )
            raise BadRequestError(f"{text}; nothing was changed")


async def _prepare_changes(
    call: Call, requested: dict[str, BatchChange]
) -> dict[str, _PreparedChange]:
    """Return the operation, or the error, for each change by label."""
    prepared: dict[str, _PreparedChange] = {}
    rest = iter(requested.items())

    async def work() -> None:
        for label, change in rest:
            try:
                prepared[label] = await _prepare_operation(call, change)
            except AeorError as error:
                prepared[label] = error

    await asyncio.gather(*(work() for _ in range(_CONCURRENCY)))
    return prepared


def _submit_change(
    steps: IdempotentSteps[list[RetainedVersion]], label: str, prepared: _PreparedChange | None
) -> Future[list[RetainedVersion]] | AeorError:
    """Submit a change to the writer thread. None means an earlier attempt committed it."""
    if prepared is None:
        return steps.replay(label)
    return prepared if isinstance(prepared, AeorError) else steps.commit(label, prepared)


async def _prepare_operation(
    call: Call, change: BatchChange
) -> Callable[[Draft], list[RetainedVersion]]:
    path, is_folder = paths.parse(change.path), change.path.endswith("/")
    if change.op == "delete":
        deleting = await changes.prepare_delete(
            call, path, recursive=change.recursive, is_folder=is_folder
        )
        return lambda draft: deleting(draft).kept or []
    operation = await (
        changes.prepare_move(call, path, paths.parse(change.to), is_folder=is_folder)
        if change.op == "move"
        else trash.prepare_restore(call, path)
    )

    def run_without_result(draft: Draft) -> list[RetainedVersion]:
        operation(draft)
        return []

    return run_without_result


async def _await_batch_result(
    submitted: Future[list[RetainedVersion]] | AeorError,
) -> BatchResult:
    result = await result_or_error(submitted)
    if isinstance(result, AeorError):
        return BatchResult(result.status, result.message, result.code)
    return BatchResult(200, kept=result or UNSET)
