"""Extends denials to the past of the items that were moved to denied paths.

A past state is hidden if its item, or a directory that contained it, went to a denied path later
and has not come out again. This follows from the forwarding records (`storage.tree.items`), so it
also holds for a denial that was made after the move. Blocking.
"""

import posixpath
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath, ancestors, parent, to_key
from aeorsync.core.temporary_names import is_temporary
from aeorsync.node.storage.access.past_items import item_at_time
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.items import Fate, Location, Reference
from aeorsync.node.storage.tree.views import View


class _Carrier(NamedTuple):
    """An item whose moves take a past state along: its own item, or a directory around it."""

    item: Reference
    suffix: str  # the state's path below the item, like "/a/b"; empty for its own item


def cover_past(repository: PlainRepository, access: Access, retention_ms: int) -> Access:
    """Return an access whose history omits denied items.

    ``retention_ms`` is how long forwarding records last. An item that vanished before that may
    have gone anywhere, and is omitted too.
    """
    if not access.has_denials:
        return access

    def is_past_denied(path: TreePath, until_ms: int, created: int) -> bool:
        item = Reference(path, created)
        with repository.view() as view:
            may_have_expired = until_ms < repository.now_ms() - retention_ms
            if may_have_expired and _has_left_no_trace(view, item):
                return True
            for carrier in _later_carriers(view, item, until_ms):
                if not access.denies(carrier.item.path + carrier.suffix):
                    continue
                # The state went to a denied path. It stays hidden unless it has come out again.
                last_path = items.locate(view, carrier.item).reference.path
                if not access.may_read(last_path + carrier.suffix):
                    return True
        return False

    return access.map_grants(lambda grant: replace(grant, is_past_denied=is_past_denied))


def in_past_tree(repository: PlainRepository, access: Access, root: bytes, when_ms: int) -> Access:
    """Return the access to the tree of an earlier time, for one request."""
    earlier = access.as_of(when_ms)
    if not access.has_denials:
        return earlier

    @lru_cache
    def is_hidden(text: str) -> bool:
        path = TreePath(text)
        with repository.view().for_trees(root) as tree:
            entry = tree.live_entry(path)
        if entry is None or not access.may_know_exists(path):
            return False
        # `history_includes` takes the time at which a state ended. The states in this tree ended
        # after both the tree's time and their own.
        return not all(
            access.history_includes(path, max(when_ms, version.updated) + 1, version.created)
            for version in entry.versions
            if not version.deleted
        )

    return earlier.map_grants(lambda grant: replace(grant, is_hidden=is_hidden))


def with_temporary_names(view: View, access: Access) -> Access:
    """Return an access for naming the temporary files that a restore skips, not for reading them.

    Its history includes those whose names cannot stem from a denied file.
    """

    def is_harmless(path: TreePath) -> bool:
        if not access.may_deny_inside(parent(path)):
            return True
        document = TreePath(path.removesuffix("~"))
        if document == path:
            # A program may have replaced the extension, so the document must be known.
            document = TreePath(posixpath.splitext(path)[0])
            if view.entry_at(document) is None:
                return False
        return access.may_read(document) and not is_temporary(document)

    return access.map_grants(lambda grant: replace(grant, shows_temporary=is_harmless))


def _has_left_no_trace(view: View, item: Reference) -> bool:
    """Whether the tree has neither a version of an item nor a record of its move."""
    return items.locate(view, item) == Location(item, Fate.UNKNOWN)


def _later_carriers(view: View, item: Reference, until_ms: int) -> Iterator[_Carrier]:
    """Yield each location to which an item or its directories moved after its state ended."""
    own = _Carrier(item, suffix="")
    waiting = [own, *_directories_around(view, own, until_ms)]
    visited: set[Reference] = set()
    while waiting:
        source, suffix = waiting.pop()
        if source in visited or _has_stayed_since(view, source, until_ms):
            continue
        visited.add(source)
        for destination in items.destinations(view, source):
            carrier = _Carrier(destination, suffix)
            yield carrier
            # If the carrier left a tombstone there, later moves of its directories count too.
            last = move_records.winning_version(view, to_key(destination.path))
            if last is not None and last.deleted and last.created == destination.created:
                waiting += _directories_around(view, carrier, last.updated)


def _directories_around(view: View, carrier: _Carrier, until_ms: int) -> Iterator[_Carrier]:
    """Yield the directories that contained a carrier just before a time."""
    path = carrier.item.path
    for above in ancestors(path):
        directory = item_at_time(view, above, until_ms - 1)
        if directory is not None:
            yield _Carrier(directory, path.removeprefix(above) + carrier.suffix)


def _has_stayed_since(view: View, item: Reference, when_ms: int) -> bool:
    """Whether an item is at its path, and none of its content has left since a time."""
    if items.identity_at(view, item.path) != item.created:
        return False
    record = items.forwarding_record(view, item)
    if record is None or record.updated < when_ms:
        return True
    # A move to a temporary name in the same directory is only a step of a save.
    is_in_same_directory = record.target.rpartition("/")[0] == item.path.rpartition("/")[0]
    return is_in_same_directory and is_temporary(record.target)
