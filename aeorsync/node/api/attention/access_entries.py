"""The entries of the attention list about a caller's shares, links and keys.

A suspension is listed for whoever can resume it, or waits for that. So is a share, a guest's
folder or a link whose item is gone (rule *no silent end* in ``docs/internals/design.md``):

the item                                entry                reason
--------                                -----                ------
was deleted, trashed or moved away      restore it           the owner may not have noticed
cannot be restored                      end the grant        nothing else would help
has been gone for a week                none                 the deletion was probably meant
may be in the middle of a save          none for a minute    *a save is an edit*
was replaced                            a suspension         someone must decide about the new item
is a person's own folder                none                 it was not shared with anyone
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple, assert_never
from uuid import UUID

from aeorsync.core import temporary_names
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.people import EVERYONE
from aeorsync.core.hashing import short_hash
from aeorsync.core.paths import SYSTEM, TreePath, join, parent, to_key
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Version
from aeorsync.errors import CorruptError
from aeorsync.node.api.accounts.app_holds import hold_entries
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.accounts.suspensions import OwnedGrant, find_owned_grants, find_suspensions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.storage.access.bound_records import shared_paths
from aeorsync.node.storage.changes.file_identity import SAVE_WINDOW_MS
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.private_folders import is_in_private_store
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.suspensions import SuspensionItem, explain

_MAX_AGE_S: Final = 300.0
"""How long entries are cached. An entry ends when its key expires, which no commit announces."""
_LISTED_FOR_MS: Final = 7 * DAY_MS
_MAX_SIBLINGS: Final = 1000
"""How many entries of a directory are searched for the temporary file of a save."""
_PATH_HASH_DIGITS: Final = 12
_WAITING: Final = AttentionItem(
    id="waiting",
    kind="waiting",
    text=(
        "Your access to some or all folders is suspended until an administrator resumes it. "
        "Your changes in those folders are uploaded afterwards."
    ),
)
"""It names no path, because the cause is an item that is hidden from the caller."""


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


class GrantEntries(NamedTuple):
    """The entries for suspended grants and held apps, and for grants whose items are gone."""

    suspended: list[AttentionItem]
    missing: list[MissingEntry]

    def listed_at(self, now_ms: int) -> list[AttentionItem]:
        """Return the entries that are listed at a time."""
        listed = [missing.entry for missing in self.missing if missing.is_listed_at(now_ms)]
        return [*self.suspended, *listed]


def read_grant_entries(node: Node, caller: Caller) -> GrantEntries:
    """Return a caller's entries. Blocking; it reads all keys and shares."""
    suspended = [*_list_suspensions(node, caller), *hold_entries(node, caller)]
    try:
        return GrantEntries(suspended, list(_find_missing_items(node, caller)))
    except CorruptError:  # damage must not hide the other entries, or fail a report
        return GrantEntries(suspended, [])


class _CallerId(NamedTuple):
    user: UUID
    key_id: UUID | None
    is_root: bool


class RecentGrantEntries:
    """Caches each caller's entries until a key, a user or a shared item changes."""

    def __init__(self) -> None:
        self._by_caller: dict[_CallerId, GrantEntries] = {}
        self._cleared_at_s: float | None = None

    async def entries(self, node: Node, caller: Caller) -> GrantEntries:
        """Return the result of `read_grant_entries`."""
        now_s = node.wall.monotonic()
        if self._cleared_at_s is None:  # the first call
            self._clear_on_changes(node)
            self._cleared_at_s = now_s
        elif now_s - self._cleared_at_s > _MAX_AGE_S:
            self._cleared_at_s = now_s
            self._clear()
        # If a commit replaces the cache during the read, the result goes into the discarded one.
        cache = self._by_caller
        caller_id = _CallerId(caller.user, caller.key_id, caller.is_root)
        if caller_id not in cache:
            cache[caller_id] = await blocking.run(read_grant_entries, node, caller)
        return cache[caller_id]

    def _clear_on_changes(self, node: Node) -> None:
        node.accounts.bindings.watch(self._clear)
        records = (join(SYSTEM, "api-keys"), join(SYSTEM, "users"))
        node.repository.watch_records(lambda _: self._clear(), *records)

    def _clear(self) -> None:
        self._by_caller = {}


def _list_suspensions(node: Node, caller: Caller) -> list[AttentionItem]:
    try:
        entries = [_suspension_entry(suspension) for suspension in find_suspensions(node, caller)]
        return [_WAITING, *entries] if _is_waiting(node, caller) else entries
    except CorruptError:  # damage must not hide the other entries, or fail a report
        return []


def _is_waiting(node: Node, caller: Caller) -> bool:
    """Whether a denial suspends the caller's user, key, or one of its grants."""
    accounts = node.accounts
    key = None if caller.key_id is None else accounts.by_id(caller.key_id)
    if key is None or caller.is_root:
        return False
    user = accounts.users.get(key.user_id)
    if user is not None and accounts.bindings.is_wholly_suspended(accounts.bindings.current(user)):
        return True
    return any(map(accounts.bindings.is_wholly_suspended, (key, *accounts.valid_grants(key))))


def _suspension_entry(item: SuspensionItem) -> AttentionItem:
    return AttentionItem(
        id=f"suspended:{item.id}:{short_hash(item.path, _PATH_HASH_DIGITS)}",
        kind="suspension",
        text=explain(
            item.holder,
            item.label,
            item.path,
            item.reason,
            item.other_paths,
            is_precaution=item.is_precaution,
        ),
        command=f"aeorsync keys resume {item.id} {quote_posix(item.path)}",
    )


def _find_missing_items(node: Node, caller: Caller) -> Iterator[MissingEntry]:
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
                    _missing_entry(grant, path, tombstone, trash_path),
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


def _missing_entry(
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
        # and `_find_missing_items` would have skipped it. So the granted item was deleted.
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
