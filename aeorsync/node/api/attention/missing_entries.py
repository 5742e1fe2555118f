"""Lists the shares, guests' folders and links whose items are gone: rule *no silent end*.

the item                                entry                reason
--------                                -----                ------
was deleted, or moved into a trash or   restore it           the owner may not have noticed
out of the synced folders                                    that others have lost it
cannot be restored                      end the grant        nothing else would help
has been gone for a week                none                 the deletion was probably meant
may be in the middle of a save          none for a minute    *a save is an edit*
was replaced                            none here            it is listed as a suspension
is a person's own folder                none                 it was not shared with anyone
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple, assert_never

from aeorsync.core import temporary_names
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.people import EVERYONE
from aeorsync.core.hashing import short_hash
from aeorsync.core.paths import TreePath, parent, to_key
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Version
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.accounts.suspensions import OwnedGrant, find_owned_grants
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.storage.access.bound_records import shared_paths
from aeorsync.node.storage.changes.file_identity import SAVE_WINDOW_MS
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.private_folders import is_in_private_store
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire.attention import AttentionItem

_LISTED_FOR_MS: Final = 7 * DAY_MS
_MAX_SIBLINGS: Final = 1000
"""How many entries of a directory are searched for the temporary file of a save."""
_PATH_HASH_DIGITS: Final = 12


class MissingEntry(NamedTuple):
    """An entry, and the period in which it is listed.

    No commit marks the start or the end of the period, so a cached entry must carry both.
    """

    entry: AttentionItem
    from_ms: int
    until_ms: int

    def is_listed_at(self, now_ms: int) -> bool:
        """Whether a time is within the period."""
        return self.from_ms <= now_ms < self.until_ms


def find_missing_entries(node: Node, caller: Caller) -> Iterator[MissingEntry]:
    """Yield an entry for each of a caller's grants whose item is gone. Blocking."""
    manager = manager_of(node, caller)
    with node.repository.view() as view:
        whereabouts = Whereabouts(view, caller.access)
        for grant in find_owned_grants(node, manager):
            if grant.key.is_owner:  # a person's own folder
                continue
            for path in sorted(shared_paths(grant.key)):
                tombstone = _find_recent_tombstone(view, path, manager.now_ms)
                if tombstone is None or not manager.knows(path):
                    continue
                suspensions = node.accounts.bindings.suspensions(grant.key)
                if any(suspension.path == path for suspension in suspensions):
                    continue
                is_saving = _may_be_saving(view, path, tombstone, manager.now_ms)
                trash_path = _path_in_trash(whereabouts, path, tombstone)
                yield MissingEntry(
                    _to_entry(grant, path, tombstone, trash_path),
                    from_ms=tombstone.updated + SAVE_WINDOW_MS if is_saving else 0,
                    until_ms=tombstone.updated + _LISTED_FOR_MS,
                )


def _find_recent_tombstone(view: View, path: TreePath, now_ms: int) -> Version | None:
    """Return the deletion that has left a path vacant, unless it is too old to be listed."""
    if items.identity_at(view, path) is not None:
        return None
    if is_in_private_store(view, path):
        return None  # renewing a private folder replaces its store, and nobody loses anything
    tombstone = move_records.winning_version(view, to_key(path))
    if tombstone is None:
        return None  # the item is yet to come, or this node's filter omits it
    return tombstone if now_ms < tombstone.updated + _LISTED_FOR_MS else None


def _may_be_saving(view: View, path: TreePath, tombstone: Version, now_ms: int) -> bool:
    """Whether a file has just made room for its new content; see `changes.file_identity`."""
    if not tombstone.is_file or now_ms >= tombstone.updated + SAVE_WINDOW_MS:
        return False
    if move := move_records.moved_to(view, path):
        return temporary_names.is_move_to_temporary(path, move.target)
    siblings = islice(view.children(parent(path)), _MAX_SIBLINGS)
    return any(temporary_names.is_temporary_for(sibling.path, path) for sibling in siblings)


def _path_in_trash(whereabouts: Whereabouts, path: TreePath, tombstone: Version) -> TreePath:
    """Return the path by which a deletion is undone.

    A deleted item moves with the directories above it. This is its last path that the caller may
    read.
    """
    later_paths = [move.target for move in whereabouts.directories.carry(path, tombstone)]
    for later_path in reversed(later_paths):
        if whereabouts.access.may_read(later_path):
            return later_path
    return path


def _to_entry(
    grant: OwnedGrant, path: TreePath, tombstone: Version, trash_path: TreePath
) -> AttentionItem:
    text = f"{_describe_loss(grant, path)}: it was deleted, or moved out of the synced folders."
    end_command = _end_command(grant, path)
    if _is_restorable(grant.key, tombstone):
        text += f" If that was meant, end the access with `{end_command}`. To bring it back:"
        command = f"aeorsync restore {quote_posix(trash_path)}"
    else:
        text += " To end the access:"
        command = end_command
    return AttentionItem(
        id=f"missing:{grant.key.key_id}:{short_hash(path, _PATH_HASH_DIGITS)}",
        kind="missing",
        text=text,
        command=command,
    )


def _is_restorable(key: KeyRecord, tombstone: Version) -> bool:
    """Whether undoing a deletion brings back the granted item, and not a successor of it."""
    if tombstone.is_purge:
        return False
    link = key.public_link
    if link is None:
        # If another item had taken the path before this deletion, the grant would be suspended,
        # and `find_missing_entries` would have skipped it. So the granted item was deleted.
        return True
    return tombstone.created == link.thing_created or bool(link.deleted_digest)


def _describe_loss(grant: OwnedGrant, path: TreePath) -> str:
    name = grant.label or "(no name)"
    if grant.holder == "link":
        return f"The link {name} no longer serves {path}"
    if grant.holder != "user":
        return f"The {grant.holder} {name} has lost {path}"
    return f"{'Everyone' if name == EVERYONE else name} has lost {path}"


def _end_command(grant: OwnedGrant, path: TreePath) -> str:
    key = grant.key
    match grant.holder:
        case "user":
            return f"aeorsync share {quote_posix(path)} --with {quote_posix(grant.label)} --stop"
        case "device":
            return f"aeorsync devices revoke {key.device} --folder {quote_posix(path)}"
        case "link" | "key":
            return f"aeorsync keys revoke {key.key_id}"
    assert_never(grant.holder)
