"""Limits the cost of requests that delete, move or copy whole directories.

The cost of a change is proportional to the number of entries in the directory, however short the
request is. A request with many changes therefore applies them in groups, and each group starts
after the previous one has committed:

- A group touches at most `MAX_GROUP_ENTRIES` entries, so the writer thread is soon free for other
requests.
- A larger change forms its own group. It is prepared outside the writer thread, in a walk slot of
  its caller, and counts toward that caller's memory (`prepare_if_large`).
- A change to a path that an earlier change adds to starts a new group, since its size may change.
"""

from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from itertools import islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.errors import AeorError, ReadOnlyError
from aeorsync.node.api.state.caller_limits import MIN_INLINE_ROWS
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire.limits import KIB

MAX_GROUP_ENTRIES: Final = 1000
"""Maximum number of entries that the writer thread processes for one request at a time."""
_ENTRY_COST: Final = 3 * KIB
"""Memory that a prepared change uses per entry, in bytes."""
_MAX_CHARGED_ENTRIES: Final = 20_000
"""Maximum number of entries charged to the memory budget, so that any directory can be changed."""


class ChangeExtent(NamedTuple):
    """The source and target paths of a change, as requested. Empty if not applicable."""

    source: str = ""  # the change visits all entries below this path
    target: str = ""  # the change may add any number of entries below this path


async def commit_in_groups(
    call: Call,
    changes: Mapping[str, ChangeExtent],
    commit_group: Callable[[Call, list[str]], Awaitable[None]],
) -> None:
    """Call ``commit_group`` with the labels of each group in order.

    ``commit_group`` receives a call whose memory is released after the group.
    """
    labels, extents = list(changes), list(changes.values())
    while labels:
        count = await blocking.run(_count_first_group, call, extents)
        with call.node.limits.budget.new_reservation(call.memory.owner) as memory:
            await commit_group(replace(call, memory=memory), labels[:count])
        del labels[:count], extents[:count]


async def result_or_error[T](change: Future[T] | AeorError) -> T | AeorError:
    """Wait for one change of a group, and return its result or error.

    Raises:
        ReadOnlyError: The node accepts no writes, so the whole request fails.
    """
    try:
        if isinstance(change, AeorError):
            raise change
        return await blocking.await_result(change)
    except ReadOnlyError:
        raise
    except AeorError as error:
        return error


async def prepare_if_large[T](
    call: Call, path: TreePath, operation: Callable[[Draft], T]
) -> Callable[[Draft], T]:
    """Prepare a large change outside the writer thread. Return the operation to commit."""
    repository, limit = call.node.repository, _group_entry_limit(call)

    def count(maximum: int) -> int:
        with repository.view() as view:
            return _count_entries(view, path, maximum)

    def prepare() -> Callable[[Draft], T]:
        call.memory.reserve(_ENTRY_COST * count(_MAX_CHARGED_ENTRIES))
        return repository.run_detached(operation, call.intent)

    if not call.node.is_current_tree or await blocking.run(count, limit + 1) <= limit:
        return operation
    # Wait for a slot regardless of the queue length, because this may be one step of several.
    return await call.node.limits.walks.run_continuation(prepare, call.memory.owner)


def _count_first_group(call: Call, extents: list[ChangeExtent]) -> int:
    """Return the number of changes in the first group, which is at least one. Blocking."""
    left, targets = _group_entry_limit(call), list[TreePath]()
    with call.node.tree.view() as view:
        for count, extent in enumerate(extents):
            if (source := _valid_path_or_none(extent.source)) is not None:
                if any(paths.are_nested(source, target) for target in targets):
                    return count
                left -= _count_entries(view, source, left + 1)
            if (target := _valid_path_or_none(extent.target)) is not None:
                targets.append(target)
                left -= target.count("/") - 1  # the directories above it may have to be created
            if left < 0:
                return max(count, 1)
    return len(extents)


def _group_entry_limit(call: Call) -> int:
    return MIN_INLINE_ROWS if call.caller.access.is_slow_to_check else MAX_GROUP_ENTRIES


def _count_entries(view: View, path: TreePath, maximum: int) -> int:
    return sum(1 for _ in islice(view.walk(path), maximum))


def _valid_path_or_none(text: str) -> TreePath | None:
    """Parse a path. Return None if it is empty, or invalid, which fails the change later."""
    try:
        return paths.parse(text) if text else None
    except AeorError:
        return None
