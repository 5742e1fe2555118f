"""Moves a path together with what depends on its identity: move records and public links."""

from collections.abc import Sequence
from typing import Protocol

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Kind, Vector
from aeorsync.storage.changes import file_identity, operations, private_moves
from aeorsync.storage.changes.conditions import NO_CONDITIONS, Conditions
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.tree.move_records import Move


class PublicLinkUpdater(Protocol):
    """The public links; see `storage.records.public_links.PublicLinks`."""

    def follow_moves(self, draft: Draft, moves: Sequence[Move]) -> int:
        """Update the links after moves, and return how many were moved."""

    def suspend_inside(self, draft: Draft, directory: TreePath, access: Access) -> None:
        """Suspend the links to the contents of a directory that has been replaced."""


def move(
    draft: Draft,
    links: PublicLinkUpdater,
    path: TreePath,
    to: TreePath,
    conditions: Conditions = NO_CONDITIONS,
    *,
    access: Access = EVERYTHING,
    replaces: bool = False,
    seen: Vector | None = None,
) -> tuple[Kind, int]:
    """Run `operations.rename` in the current tree. Return the kind and moved link count."""
    kind, moves = operations.move_entries(
        draft, path, to, conditions, access=access, replaces=replaces, seen=seen
    )
    private_moves.move_store(draft, path, to, access)
    return kind, finish_moves(draft, links, moves)


def finish_moves(draft: Draft, links: PublicLinkUpdater, moves: Sequence[Move]) -> int:
    """Record moves that the draft has made, and return how many links followed them."""
    followed = links.follow_moves(draft, moves)
    file_identity.record_moves(draft, moves)
    return followed
