"""Compares each tree with the one before, once for all live queries of a node.

Each commit makes a new tree. The first stream that asks takes the newest, compares it with its
own, and keeps the difference for the others, which ask for the same. So all streams go on
together, and a thousand of them cost little more than one. While many commits follow one another,
a step is made every `PACE_S`.

The trees are kept for a while (`Node.told`), so that clients that were cut off can go on.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from typing import Final, TypeAlias

from aeorsync.errors import CorruptError
from aeorsync.runtime import bridge
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import Head
from aeorsync.storage.tree.views import PinnedViews

ROWS: Final = 500
"""Changes that are read at a time. A step with fewer is read once for all streams."""
PACE_S: Final = 0.1
_STEPS: Final = 8

Changed: TypeAlias = tuple[bytes, bytes | None, bytes | None]
"""The key of an entry, and its data before and after; None where there was none."""


class LostTreeError(Exception):
    """A former tree is not kept any more, so its client has to begin anew."""


@dataclass(frozen=True, slots=True)
class Step:
    """The way from one tree to a later one."""

    head: Head
    changes: list[Changed] | None  # what differs; None if that is too much to be kept for all


class Steps:
    """The steps of one node. Belongs to one event loop."""

    def __init__(self, repository: Repository, told: PinnedViews) -> None:
        self._repository = repository
        self._told = told
        self._turn = asyncio.Lock()
        self._steps: dict[bytes, Step] = {}  # by the root from which they lead
        self._newest: Head | None = None
        self._next_look = 0.0

    def present(self) -> Head:
        """Return the present head, whose tree is kept from now on. Blocking."""
        view = self._repository.view()
        self._told.put(view)
        return view.head

    async def after(self, at: Head) -> Step | None:
        """Return the next step from a tree; None if it is the present one.

        Raises:
            LostTreeError: The tree is not kept any more.
        """
        if self._repository.head.root == at.root and self._told.touch(at):
            return None
        async with self._turn:
            step = self._steps.get(at.root)
            if step is None or step.head.seq <= at.seq or not self._told.touch(step.head):
                step = await self._make(at)
                self._steps.pop(at.root, None)
                self._steps[at.root] = step
                if len(self._steps) > _STEPS:
                    del self._steps[next(iter(self._steps))]
        return step

    async def _make(self, at: Head) -> Step:
        newest = self._newest
        if newest is None or newest.seq <= at.seq or not self._told.touch(newest):
            clock = asyncio.get_running_loop().time
            await asyncio.sleep(self._next_look - clock())
            newest = self._newest = await bridge.run(self.present)
            self._next_look = clock() + PACE_S
        return await bridge.run(self._compare, at, newest)

    def _compare(self, at: Head, newest: Head) -> Step:
        with self.reading(at, newest):
            found = list(islice(self._repository.differences(at.root, newest.root), ROWS))
        return Step(newest, found if len(found) < ROWS else None)

    @contextmanager
    def reading(self, *heads: Head) -> Iterator[None]:
        """Read the trees of former heads in this block.

        Raises:
            LostTreeError: One is not kept any more.
        """
        self._keep(heads)
        try:
            yield
        except CorruptError:
            self._keep(heads)  # else a node is missing because its tree was given up just now
            raise

    def _keep(self, heads: tuple[Head, ...]) -> None:
        if not all(map(self._told.touch, heads)):
            raise LostTreeError
