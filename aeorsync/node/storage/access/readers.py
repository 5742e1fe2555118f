"""Finds the moves that give an item more readers. Blocking.

A share that moves with the item, or with a directory around it, adds no reader.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple
from uuid import UUID

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.node.storage.access.reach import Route
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.move_records import Move
from aeorsync.node.storage.tree.views import View


class _Grant(NamedTuple):
    """The access that one route gives, and the current paths of the items that it shares."""

    access: Access
    shares: list[TreePath]


def moves_to(view: View, path: TreePath) -> list[Move]:
    """Return the moves that brought the item at a path there, newest first."""
    created = items.identity_at(view, path)
    return [] if created is None else list(move_records.earlier_moves(view, path, created))


def find_exposing_moves(
    view: View, routes: Iterable[Route], sources: Mapping[TreePath, TreePath]
) -> list[TreePath]:
    """Return the targets of the moves that let the holder of any route read the moved item.

    ``sources`` maps the target of each move to its source. A holder who could already read the
    item at the source does not count.
    """
    grants_by_holder = _group_by_holder(routes)
    exposing = []
    for target, source in sources.items():
        if any(_is_new_reader(view, held, source, target) for held in grants_by_holder.values()):
            exposing.append(target)
    return exposing


def _group_by_holder(routes: Iterable[Route]) -> dict[UUID, list[_Grant]]:
    """Return the grants of each device, and of each key that belongs to no device."""
    grants_by_holder: defaultdict[UUID, list[_Grant]] = defaultdict(list)
    for route in routes:
        record = route.record
        shares = [path for path, _ in route.access.shares]
        if record.public_link:
            shares.append(TreePath(record.public_link.path))
        grants_by_holder[record.device or record.key_id].append(_Grant(route.access, shares))
    return grants_by_holder


def _is_new_reader(view: View, grants: list[_Grant], source: TreePath, target: TreePath) -> bool:
    """Whether the holder of some grants may read a moved item, and could not before the move."""
    is_directory = view.is_folder(target)

    def may_read(grant: _Grant, path: TreePath) -> bool:
        if is_directory:
            return grant.access.may_inside(path, Op.READ)
        return grant.access.may_read(path)

    for grant in grants:
        # The item's own shares have left the source with it. A share that is there now belongs to
        # another item, and does not show that its holder could read this one.
        shares_successor = any(is_inside(share, source) for share in grant.shares)
        if may_read(grant, source) and not shares_successor:
            return False
    return any(
        may_read(grant, target) and not _has_moved_with_item(view, grant, source, target)
        for grant in grants
    )


def _has_moved_with_item(view: View, grant: _Grant, source: TreePath, target: TreePath) -> bool:
    """Whether a grant covers the target only because a share of it has moved too."""
    if any(is_inside(share, target) for share in grant.shares):
        return True  # it shares the item itself, or something inside it
    item_move = next((move for move in moves_to(view, target) if move.source == source), None)
    if item_move is None:
        return False
    # A shared directory was around the source, and left no earlier than the item.
    for share in grant.shares:
        for share_move in moves_to(view, share):
            if is_inside(source, share_move.source) and share_move.stamp >= item_move.stamp:
                return True
    return False
