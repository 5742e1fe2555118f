"""Tree states that a request can read or change: the current tree, a past tree or a fork."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Protocol

from aeorsync.core.versions import Content
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.forks import ForkDraft, ForkView
from aeorsync.node.storage.tree.snapshot_records import Fork
from aeorsync.node.storage.tree.views import View


class Revision(Protocol):
    """A state of the tree. `Repository` is the current state and documents these methods."""

    def view(self) -> View:
        """Open a consistent view of this revision."""

    def read(
        self, content: Content, start: int = 0, stop: int | None = None
    ) -> Iterator[bytes | memoryview]:
        """Yield the verified bytes of a file in this revision."""

    def commit[T](self, operation: Callable[[Draft], T], by: Intent = NODE_INTENT) -> Future[T]:
        """Run an operation on a draft of this revision."""

    def dry_run(self, operation: Callable[[Draft], object], by: Intent = NODE_INTENT) -> None:
        """Raise what `commit` would raise, and change nothing."""


class PastRevision:
    """A read-only `Revision`: a past tree, together with its tombstone tree."""

    def __init__(self, repository: Repository, trees: tuple[bytes, bytes]) -> None:
        self._repository = repository
        self._trees = trees

    def view(self) -> View:
        return self._repository.view().for_trees(*self._trees)

    def read(
        self, content: Content, start: int = 0, stop: int | None = None
    ) -> Iterator[bytes | memoryview]:
        """See `Revision`.

        Raises `UnavailableError` if some chunks of the file have not reached this node yet.
        """
        is_limited = self._repository.placement.is_limited
        if not is_limited and self._repository.chunks_to_fetch([content])[0]:
            raise UnavailableError(
                "this file's content is incomplete on this node; use another node, or try later"
            )
        return self._repository.read(content, start, stop)

    def commit[T](self, operation: Callable[[Draft], T], by: Intent = NODE_INTENT) -> Future[T]:
        return self._repository.commit(lambda draft: operation(self._draft(draft)), by)

    def dry_run(self, operation: Callable[[Draft], object], by: Intent = NODE_INTENT) -> None:
        self._repository.dry_run(lambda draft: operation(self._draft(draft)), by)

    def _draft(self, _: Draft, /) -> Draft:
        """Return a draft of this revision that forwards edits to the current tree's draft."""
        raise BadRequestError("a past state is read-only; create a fork of the snapshot")


class ForkRevision(PastRevision):
    """A fork: its changes layered over its base tree."""

    def __init__(self, repository: Repository, fork: Fork) -> None:
        super().__init__(repository, fork.trees)
        self._fork = fork

    def view(self) -> View:
        return ForkView(self._repository.view(), self._fork)

    def _draft(self, draft: Draft, /) -> Draft:
        return ForkDraft(draft, self._fork)
