"""Bounds what a request costs that deletes, moves or copies whole directories.

A change costs as much as the directory has entries, however short its request is. So a request
with many changes makes them in groups, and a group begins when the one before is committed:

- A group goes through at most `LARGE` entries, so the writer thread soon serves others again.
- A larger change is a group by itself. It is prepared outside the writer thread, in a turn of its
  caller, and counts as that caller's memory (`run_apart`).
- A change of a path that an earlier one fills begins a new group, since its size may change.
"""

from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from dataclasses import replace
from itertools import islice
from typing import Final, NamedTuple, TypeVar

from aeorsync.api.state.caller_limits import FEW
from aeorsync.api.web.endpoint import Call
from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.errors import AeorError, ReadOnlyError
from aeorsync.runtime import bridge
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.tree.views import View
from aeorsync.wire.limits import KIB

T = TypeVar("T")

LARGE: Final = 1000
"""Entries that one request may have the writer thread go through at a time."""
_ENTRY_COST: Final = 3 * KIB
"""Bytes that a prepared change holds for each entry."""
_MAX_CHARGED: Final = 20_000
"""Entries that are charged at most, so that no directory is too large to be changed."""


class Extent(NamedTuple):
    """The paths of a change as the request gives them; empty where it has none."""

    source: str = ""  # it goes through all entries below this path
    target: str = ""  # it may add any number of entries below this one


async def in_groups(
    call: Call, changes: Mapping[str, Extent], make: Callable[[Call, list[str]], Awaitable[None]]
) -> None:
    """Call ``make`` with the labels of each group, in order; it returns when they are committed.

    It gets a call whose memory is given back after the group.
    """
    labels, extents = list(changes), list(changes.values())
    while labels:
        count = await bridge.run(_count_first_group, call, extents)
        with call.node.limits.budget.share(call.share.owner) as share:
            await make(replace(call, share=share), labels[:count])
        del labels[:count], extents[:count]


async def result_or_error(change: "Future[T] | AeorError") -> T | AeorError:
    """Wait for one change of a group, and return its result or the error that refused it.

    Raises:
        ReadOnlyError: The node accepts no writes, so the whole request fails.
    """
    try:
        if isinstance(change, AeorError):
            raise change
        return await bridge.await_result(change)
    except ReadOnlyError:
        raise
    except AeorError as error:
        return error


async def run_apart(
    call: Call, path: TreePath, operation: Callable[[Draft], T]
) -> Callable[[Draft], T]:
    """Run what changes a large directory while others go on; return what is left to commit."""
    repository, limit = call.node.repository, _limit(call)

    def count(most: int) -> int:
        with repository.view() as view:
            return _count_entries(view, path, most)

    def prepare() -> Callable[[Draft], T]:
        call.share.take(_ENTRY_COST * count(_MAX_CHARGED))
        return repository.run_apart(operation, call.intent)

    if not call.node.is_present or await bridge.run(count, limit + 1) <= limit:
        return operation
    # It waits for the caller's turn, however many wait: it may be one step of several.
    return await call.node.limits.walks.go_on(prepare, call.share.owner)


def _count_first_group(call: Call, extents: list[Extent]) -> int:
    """Return how many of the changes are made together; at least one. Blocking."""
    left, targets = _limit(call), list[TreePath]()
    with call.node.tree.view() as view:
        for count, extent in enumerate(extents):
            if (source := _parse(extent.source)) is not None:
                if any(_overlap(source, target) for target in targets):
                    return count
                left -= _count_entries(view, source, left + 1)
            if (target := _parse(extent.target)) is not None:
                targets.append(target)
                left -= target.count("/") - 1  # the directories above it may have to be created
            if left < 0:
                return max(count, 1)
    return len(extents)


def _limit(call: Call) -> int:
    return FEW if call.caller.access.is_slow else LARGE


def _count_entries(view: View, path: TreePath, most: int) -> int:
    return sum(1 for _ in islice(view.walk(path), most))


def _overlap(one: TreePath, other: TreePath) -> bool:
    return paths.is_inside(one, other) or paths.is_inside(other, one)


def _parse(text: str) -> TreePath | None:
    """Return a path; None for none, and for a bad one, whose change is refused by itself."""
    try:
        return paths.parse(text) if text else None
    except AeorError:
        return None
