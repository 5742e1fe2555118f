"""Lists the uploads that a suspended reader could read after a resume, for the owner to review.

    what changed since the start     listed as
    ----------------------------     ---------
    a folder and all inside it       that folder, unless it is inside another such folder
    a file was added or moved        that file
    a file was written               that file, after all others; it may have been overwritten
    any of these, then deleted       that file, or its topmost deleted folder

What was moved out of the reader's reach counts as deleted, for its history stays readable.
Only the node's own times count, and only the parts of the tree that have changed are read.
Blocking.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from functools import cache, partial
from itertools import filterfalse
from operator import attrgetter
from typing import Final, NamedTuple

from aeorsync.core.auth import api_keys
from aeorsync.core.auth.access import MAX_FOLLOWED_RULES, NOTHING, Access
from aeorsync.core.auth.access_union import unite
from aeorsync.core.auth.api_keys import NO_IDENTITY, BoundItem, KeyRecord, RuleList
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key
from aeorsync.core.temporary_names import is_temporary
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Kind, Version, decode_entry
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.bound_records import rule_lists
from aeorsync.node.storage.access.resuming import Reader
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.recent_entries import RecentEntries
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.suspensions import UploadItem

LEAD_MS: Final = DAY_MS
"""How long before the report the list starts. A folder on another disk may upload first."""


class _Change(NamedTuple):
    path: TreePath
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


def list_spared_access(accounts: Accounts, reader: Reader) -> list[Access]:
    """Return the access that a key, or each key of a user, has during its suspension."""
    if isinstance(reader, KeyRecord):
        keys = [reader]
    else:
        now_ms = accounts.keys.repository.now_ms()
        usable = (key for key in accounts.all() if key.is_usable(now_ms))
        keys = [key for key in usable if key.user_id == reader.user_id]
    return [access for access in map(accounts.access, keys) if access is not None]


def list_uploads(
    view: View,
    reader: Access,
    is_listed: Callable[[TreePath], bool],
    since_ms: int,
    check: Callable[[], object],
) -> list[UploadItem]:
    """Return what has changed since a time and may be read: new paths first, latest first."""
    recent = _read_changes(view, reader, since_ms, check)
    changes = {change.path: change for change in recent if is_listed(change.path)}
    live = {path: change for path, change in changes.items() if not change.version.deleted}
    new_paths = {path for path, change in live.items() if change.is_new}
    is_new_folder = cache(partial(_is_new_folder, view, new_paths))
    is_folder = cache(view.is_folder)
    groups = defaultdict[tuple[TreePath, bool], list[_Change]](list)
    for path, change in changes.items():
        check()
        folders = sorted(ancestors(path), key=len)
        if change.version.deleted:
            last = items.locate(view, items.Reference(path, change.version.created)).reference.path
            # A denial of the path to which it was moved covers its past too.
            is_covered_elsewhere = last != path and (last in changes or reader.denies(last))
            if not is_covered_elsewhere:
                groups[next(filterfalse(is_folder, folders), path), True].append(change)
        elif change.is_new:
            groups[next(filter(is_new_folder, folders), path), False].append(change)
        elif change.version.kind != Kind.DIRECTORY:
            groups[path, False].append(change)
    uploads = [_describe(path, group) for (path, _), group in groups.items()]
    return sorted(uploads, key=lambda one: (not one.is_new, -one.uploaded_at, one.path))


def _read_changes(
    view: View, access: Access, since_ms: int, check: Callable[[], object]
) -> Iterator[_Change]:
    def is_recent(version: Version) -> bool:
        return version.updated >= since_ms and not (version.deleted and version.is_folder)

    def is_wanted(_: bytes, versions: tuple[Version, ...]) -> bool:
        return any(map(is_recent, versions))

    recent = RecentEntries(view, ROOT, access, is_wanted, check)
    for _, key, data in recent.take(1, since_ms):
        check()
        path = from_key(key)
        version = min(filter(is_recent, decode_entry(data).versions), key=attrgetter("deleted"))
        is_new = _has_arrived_since(view, path, version, since_ms)
        if version.deleted and is_temporary(path):
            continue  # a denied reader never sees its history
        if is_new or not version.deleted or _was_written_since(view, path, since_ms):
            yield _Change(path, version, is_new)


def _was_written_since(view: View, path: TreePath, since_ms: int) -> bool:
    return any(past.arrived_ms >= since_ms for past in past_versions(view, path))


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


def _describe(path: TreePath, group: list[_Change]) -> UploadItem:
    return UploadItem(
        path=path,
        is_folder=any(change.path != path or change.version.is_folder for change in group),
        is_new=any(change.is_new for change in group),
        is_deleted=group[0].version.deleted,
        files=sum(change.version.kind != Kind.DIRECTORY for change in group),
        uploaded_at=max(change.version.updated for change in group),
    )
