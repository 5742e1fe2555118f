"""Prepares the merge of a conflict, for a request or for the policy (`server.merging`)."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.paths import TreePath
from aeorsync.core.text_merge import Refusal, refusal_error
from aeorsync.core.versions import Version
from aeorsync.errors import NotFoundError, NotMergeableError
from aeorsync.node.api.past_versions import fetch_missing_contents
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.text_merges import (
    MergePlan,
    commit_merge,
    compute_merge,
    merged_text,
    plan_merge,
)
from aeorsync.runtime import blocking
from aeorsync.wire.conflicts import MergeCheck
from aeorsync.wire.limits import MIB

_MEMORY_PER_BYTE: Final = 64
_MAX_MEMORY: Final = 64 * MIB
"""The memory of a merge grows with its lines, whose number `text_merge.MAX_STEPS` limits."""
_KEY_ID_LENGTH: Final = 36


async def prepare_merge(
    node: Node, path: TreePath, *, by_policy: bool, call: Call | None = None
) -> Callable[[Draft], Version]:
    """Merge the versions of a conflict, and return the operation that commits the result.

    The work is charged to the caller of ``call``. Raises `NotFoundError` if there is no conflict,
    and `NotMergeableError` if it is not merged.
    """
    plan = await _plan_and_fetch(node, path, by_policy=by_policy, call=call)
    state = await _compute(partial(compute_merge, node.repository, plan), plan, call)
    return partial(
        commit_merge, plan=plan, state=replace(state, author=NO_AUTHOR) if by_policy else state
    )


async def check_merge(call: Call, path: TreePath) -> MergeCheck:
    """Return whether a request to merge a conflict would succeed, without changing anything."""
    try:
        plan = await _plan_and_fetch(call.node, path, by_policy=False, call=call)
        await _compute(partial(merged_text, call.node.repository, plan), plan, call)
    except NotMergeableError as error:
        return MergeCheck(possible=False, reason=str(error.details["reason"]))
    except NotFoundError:  # the only conflict is between a file and a folder
        return MergeCheck(possible=False, reason=Refusal.NOT_FILES.value)
    return MergeCheck(possible=True)


async def _plan_and_fetch(
    node: Node, path: TreePath, *, by_policy: bool, call: Call | None
) -> MergePlan:
    run: Callable[[Callable[[], MergePlan]], Awaitable[MergePlan]] = (
        blocking.run if call is None else call.run_queued
    )
    plan = await run(partial(_plan, node, path, by_policy=by_policy))
    if await fetch_missing_contents(node, lambda: plan.contents):
        raise refusal_error(path, Refusal.UNAVAILABLE)
    return plan


def _plan(node: Node, path: TreePath, *, by_policy: bool) -> MergePlan:
    plan = plan_merge(node.repository, path, by_policy=by_policy)
    # Whether a merge succeeds would tell such an author about the lines of the other versions.
    if by_policy and any(_is_author_write_only(node, path, side) for side in plan.sides):
        raise refusal_error(path, Refusal.WRITE_ONLY)
    return plan


def _is_author_write_only(node: Node, path: TreePath, version: Version) -> bool:
    author = node.files.authors.author_of_version(version)
    if author is None or len(author.key_id) != _KEY_ID_LENGTH:
        return False
    key = node.accounts.by_id(UUID(author.key_id))
    access = None if key is None else node.accounts.access(key)
    return access is not None and not access.may_read(path)


async def _compute[T](work: Callable[[], T], plan: MergePlan, call: Call | None) -> T:
    if call is None:
        return await blocking.run(work)
    memory = min(_MAX_MEMORY, _MEMORY_PER_BYTE * sum(one.size for one in plan.contents))
    call.memory.reserve(memory)
    try:
        return await call.run_queued(work)
    finally:
        call.memory.release(memory)
