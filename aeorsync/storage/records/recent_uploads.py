"""Lists the uploads that a suspended reader could read after a resume, for the owner to review.

    what changed since the start     listed as
    ----------------------------     ---------
    a folder and all inside it       that folder, unless it is inside another such folder
    a file was added or moved        that file
    a file was written               that file, after all others; it may have been overwritten

Only the node's own times count, and only the parts of the tree that have changed are read.
Blocking.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from functools import cache, partial
from typing import Final, NamedTuple

from aeorsync.core.auth import api_keys
from aeorsync.core.auth.access import MAX_FOLLOWED_RULES, NOTHING, Access
from aeorsync.core.auth.access_union import unite
from aeorsync.core.auth.api_keys import NO_IDENTITY, BoundItem, KeyRecord, RuleList
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Kind, Version, decode_entry
from aeorsync.storage.records import bound_rules
from aeorsync.storage.records.accounts import Accounts
from aeorsync.storage.records.bound_records import rule_lists
from aeorsync.storage.records.resuming import Reader
from aeorsync.storage.tree import items, move_records
from aeorsync.storage.tree.recent_entries import RecentEntries
from aeorsync.storage.tree.views import View
from aeorsync.wire.suspensions import UploadItem

LEAD_MS: Final = DAY_MS
"""How long before the report the list starts. A folder on another disk may upload first."""


class _Change(NamedTuple):
    version: Version
    is_new: bool


def find_start(reader: Reader, lost: Collection[BoundItem], view: View) -> int:
    """Return the time from which uploads may be the items of some lost denials."""
    lost_ms = min(
        item.history_since
        if item.created == NO_IDENTITY
        else items.identity_at(view, TreePath(item.path)) or 0
        for item in lost
    )
    # What was there before the first denial was made, the owner has chosen to show.
    denials = (item for rules in rule_lists(reader) for item in bound_rules.list_denials(rules))
    denied_ms = min((item.bound_at for item in denials if item.bound_at), default=0)
    return max(lost_ms - LEAD_MS, min(denied_ms, lost_ms))


def access_after_resume(accounts: Accounts, reader: Reader, view: View) -> Access:
    """Return what a key, or all keys of a user, could read without any lost denial."""

    def in_force(record: Reader) -> list[RuleList]:
        lists = (rules for rules in rule_lists(record) if len(rules) <= MAX_FOLLOWED_RULES)
        return [bound_rules.without_suspended(rules, view) for rules in lists]

    if isinstance(reader, KeyRecord):
        user = accounts.users.get(reader.user_id)
        limits = [] if user is None else in_force(accounts.bindings.current(user))
        return api_keys.access_within([*limits, *in_force(reader)])
    limits = in_force(reader)
    if reader.rules:  # they grant by themselves, and no key can exceed them
        return api_keys.access_within(limits)
    now_ms = accounts.keys.repository.now_ms()
    keys = (key for key in accounts.all() if key.user_id == reader.user_id)
    return unite(
        api_keys.access_within([*limits, *in_force(key)]) if key.is_limited else NOTHING
        for key in keys
        if key.is_usable(now_ms)
    )


def list_uploads(
    view: View, reader: Access, viewer: Access, since_ms: int, check: Callable[[], object]
) -> list[UploadItem]:
    """Return what has changed since a time and both may read: new paths first, latest first."""
    changes = {
        path: change
        for path, change in _read_changes(view, reader, since_ms, check)
        if viewer.may_read(path)
    }
    new_paths = {path for path, change in changes.items() if change.is_new}
    is_new_folder = cache(partial(_is_new_folder, view, new_paths))
    groups = defaultdict[TreePath, list[_Change]](list)
    for path, change in changes.items():
        if change.is_new:
            folders = sorted(ancestors(path), key=len)
            groups[next(filter(is_new_folder, folders), path)].append(change)
        elif change.version.kind != Kind.DIRECTORY:
            groups[path].append(change)
    uploads = [_describe(view, path, group) for path, group in groups.items()]
    return sorted(uploads, key=lambda one: (not one.is_new, -one.uploaded_at, one.path))


def _read_changes(
    view: View, access: Access, since_ms: int, check: Callable[[], object]
) -> Iterator[tuple[TreePath, _Change]]:
    def is_recent(version: Version) -> bool:
        return not version.deleted and version.updated >= since_ms

    def is_wanted(_: bytes, versions: tuple[Version, ...]) -> bool:
        return any(map(is_recent, versions))

    recent = RecentEntries(view, ROOT, access, is_wanted, check)
    for _, key, data in recent.take(1, since_ms):
        path, version = from_key(key), next(filter(is_recent, decode_entry(data).versions))
        yield path, _Change(version, _has_arrived_since(view, path, version, since_ms))


def _has_arrived_since(view: View, path: TreePath, version: Version, since_ms: int) -> bool:
    if version.created >= since_ms:
        return True
    move = move_records.moved_from(view, path, version.created)
    return move is not None and move.stamp >> TICK_BITS >= since_ms


def _is_new_folder(view: View, new_paths: Collection[TreePath], folder: TreePath) -> bool:
    """Whether a folder and all inside it are new. This stops at the first path that is not."""
    if folder == ROOT or (view.live_entry(folder) and folder not in new_paths):
        return False
    return all(from_key(key) in new_paths for key, _ in view.walk(folder))


def _describe(view: View, path: TreePath, group: list[_Change]) -> UploadItem:
    return UploadItem(
        path=path,
        is_folder=view.is_folder(path),
        is_new=group[0].is_new,
        files=sum(change.version.kind != Kind.DIRECTORY for change in group),
        uploaded_at=max(change.version.updated for change in group),
    )
