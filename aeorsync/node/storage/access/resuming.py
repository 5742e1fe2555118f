"""Ends suspensions. Blocking.

The lost denials of one reader end together, in the commit that adds the denials for their new
paths. Keys, links and shares that have only inherited the reader's marks are resumed with the
reader, and get the same denials.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth import devices
from aeorsync.core.auth.access import MAX_FOLLOWED_RULES
from aeorsync.core.auth.api_keys import BoundItem, KeyRecord, RuleList
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.hashing import short_hash
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import TreePath
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.access import bound_records, bound_rules, denial_marks
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.bound_records import map_rules, rule_lists
from aeorsync.node.storage.access.json_records import RecordEditor
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.views import View

Reader = KeyRecord | UserRecord
_STATE_DIGITS = 16


class Decision(NamedTuple):
    """What the owner has decided about the lost denials of one reader."""

    state: str | None  # the `state_of` the lost denials that the owner has seen, if any
    lost_paths: Collection[TreePath]  # the lost denials that the owner may know of
    denials: RuleList  # unbound rules for the new paths
    denied_paths: Collection[TreePath]


def find_lost(reader: Reader, view: View) -> set[BoundItem]:
    """Return the lost denials of a current record."""
    return {item for rules in rule_lists(reader) for item in bound_rules.lost_denials(rules, view)}


def state_of(lost: Iterable[BoundItem]) -> str:
    """Return a text that changes when a denial is lost, or is reported as vanished again."""
    rows = sorted({f"{item.path}\0{item.created}\0{item.bound_at}" for item in lost})
    return short_hash("\0".join(rows), _STATE_DIGITS)


def find_inherited_marks(key: KeyRecord, maker: Reader) -> set[BoundItem]:
    """Return the marks that a key has in its inherited rules, and its maker has too."""
    inherited = {mark for rules in key.bounds for mark in denial_marks.list_marks(rules)}
    lists = rule_lists(maker)
    return inherited & {mark for rules in lists for mark in denial_marks.list_marks(rules)}


def resume_path(accounts: Accounts, draft: Draft, record_id: UUID, path: TreePath) -> Reader:
    """Bind the rules of a key, grant or user for a path to the item that is there now."""
    keys, users = accounts.keys.edit(draft), accounts.users.records.edit(draft)

    def resume[R: (KeyRecord, UserRecord)](records: RecordEditor[R], name: UUID, record: R) -> R:
        resumed = bound_records.resume(draft, accounts.bindings.follow(draft, record), path)
        records.put(name, resumed)
        return resumed

    if user := users.get(record_id):
        return resume(users, record_id, user)
    key = _require(keys.get(record_id))
    if key.for_everyone:
        for share in keys.all():
            is_copy = share.for_everyone and share.key_id != record_id and not share.is_revoked
            if is_copy and accounts.bindings.follow(draft, share).folder == path:
                resume(keys, share.key_id, share)
    return resume(keys, record_id, key)


def resume_lost(accounts: Accounts, draft: Draft, record_id: UUID, decision: Decision) -> Reader:
    """End the lost denials of a reader, and deny the new paths.

    Raises `ConflictError` if those denials are no longer the ones that the owner has seen.
    """
    keys, users = accounts.keys.edit(draft), accounts.users.records.edit(draft)
    # The stamps of the tree may be ahead of this clock.
    now_ms = max(draft.now_ms, draft.view.head.stamp >> TICK_BITS)
    denials = bound_rules.bind(decision.denials, decision.denied_paths, draft, now_ms)

    def resume[R: (KeyRecord, UserRecord)](records: RecordEditor[R], stored: R) -> R:
        reader = accounts.bindings.follow(draft, stored)
        lost = {item for item in find_lost(reader, draft.view) if item.path in decision.lost_paths}
        if not lost or decision.state not in {None, state_of(lost)}:
            raise ConflictError(
                "the suspension has changed since you saw the uploads; nothing was changed. "
                "Look at them again, and then resume"
            )
        resumed = map_rules(reader, lambda rules: _resume_list(rules, lost, denials, draft))
        records.put(record_id, resumed)
        for heir in _find_heirs(keys, record_id):
            if marks := find_inherited_marks(heir, reader) & lost:
                followed = accounts.bindings.follow(draft, heir)
                bounds = (_resume_list(rules, marks, denials, draft) for rules in followed.bounds)
                keys.put(heir.key_id, replace(followed, bounds=tuple(bounds)))
        return resumed

    if user := users.get(record_id):
        return resume(users, user)
    return resume(keys, _require(keys.get(record_id)))


def list_maker_ids(key: KeyRecord, stored: devices.StoredKeys) -> set[UUID]:
    """Return the ids of the keys and users from which a key may have inherited rules."""
    makers = devices.with_makers(key, stored)[1:]
    return {one for maker in makers for one in (maker.key_id, maker.user_id)}


def _find_heirs(keys: RecordEditor[KeyRecord], maker_id: UUID) -> list[KeyRecord]:
    lookup = KeyLookup.in_draft(keys)
    candidates = (key for key in keys.all() if key.bounds and not key.is_revoked)
    return [key for key in candidates if maker_id in list_maker_ids(key, lookup)]


def _resume_list(
    rules: RuleList, lost: Collection[BoundItem], denials: RuleList, draft: Draft
) -> RuleList:
    """Return a list without the ``lost`` denials. Only if it had any, it gets the new ones."""
    ended = [item for item in bound_rules.list_denials(rules) if item in lost]
    if not ended:
        return rules
    rules = denial_marks.unmark(rules, ended)
    if len(rules) + len(denials) > MAX_FOLLOWED_RULES and denials:
        raise ConflictError(
            f"the new denials would make more than {MAX_FOLLOWED_RULES} rules; nothing was "
            "changed. Deny a folder instead of its files"
        )
    for path in {item.path for item in bound_rules.list_denials(rules) if item in ended}:
        rules = bound_rules.resume(rules, TreePath(path), draft)
    return (*denials, *rules)


def _require(key: KeyRecord | None) -> KeyRecord:
    if key is None:
        raise NotFoundError("there is no such suspension; nothing was changed")
    return key
