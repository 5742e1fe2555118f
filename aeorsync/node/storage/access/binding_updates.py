"""Decides what a local operation changes in the stored record of a key or user.

The steps run in this order. Each serves a rule of the model in ``docs/internals/design.md``.

    step                        reason
    ----                        ------
    1 bind waiting rules        *grant needs both*, *denial needs either*: a rule without an item
                                means the one that was there before the operation took it away
    2 restart history           *history follows the reader*: an item that is restored over
                                another must not reveal what had its path meanwhile
    3 detach from merges        *grant needs both*: the contents of merged folders stay mixed when
                                a move leaves them one identity, so the suspension must stay too
    4 follow moves              *grant needs both*, *denial needs either*: both go with the item
    5 carry vacant denials      *denial needs either*: a denied item that is deleted or yet to come
                                has no move of its own, but would appear in the moved directory
    6 bind newcomers            *denial needs either*: what takes a denied name is denied, wherever
                                it goes next
    7 retire denials            the names that a denied item only passed through must not stay
                                hidden for ever, or fill the rule list
    8 remember deleted content  *nothing new, no suspension*: what is put back from a desktop's
                                trash is a new item, but its link may serve exactly what it did
    9 resume own recreation     *nothing new, no suspension*: an item that the grant's own holder
                                has recreated contains nobody else's files

Steps 2 and 3 judge the old paths, so they precede the moves. Steps 5 to 9 judge the new paths.
Blocking.
"""

from collections.abc import Collection, Iterator

from aeorsync.core import dots
from aeorsync.core.auth.api_keys import BoundItem, KeyRecord, RuleList
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath, to_key
from aeorsync.node.storage.access import bound_records, bound_rules
from aeorsync.node.storage.access.binding_dependencies import Dependencies
from aeorsync.node.storage.access.bound_records import map_link, map_rules
from aeorsync.node.storage.access.json_records import RecordStore
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.views import View


def after_operation[R: (KeyRecord, UserRecord)](
    draft: Draft, record: R, dependencies: Dependencies, keys: RecordStore[KeyRecord]
) -> R:
    """Return a stored record as it must be after the draft's operation."""
    # The stored record lacks the moves that other nodes have made.
    record = dependencies.follow(bound_records.with_older_grant_bound(record), draft.view)
    record = _bind_waiting_rules(record, draft.view)
    lost_denials = _find_lost_denials(record, draft.view)
    record = _restart_history(record, draft)
    record = _detach_from_merges(record, draft)
    record = dependencies.follow(record, draft)
    record = _carry_vacant_denials(record, draft)
    record = _bind_newcomers(record, draft, lost_denials)
    record = _retire_denials(record, draft)
    record = _remember_deleted_content(record, draft)
    if isinstance(record, KeyRecord):
        return _resume_own_recreation(record, draft, dependencies, keys)
    return record


def _bind_waiting_rules[R: (KeyRecord, UserRecord)](record: R, before: View) -> R:
    def bind(rules: RuleList) -> RuleList:
        return bound_rules.bind_newcomers(rules, before, bound_rules.lost_denials(rules, before))

    return map_rules(record, bind)


def _find_lost_denials[R: (KeyRecord, UserRecord)](record: R, before: View) -> set[BoundItem]:
    """Return the denied items that were replaced, and whose current paths are unknown.

    Their denials must not be bound to newcomers, because that would end the suspension (rule *a
    lost denial suspends*).
    """
    lists = bound_records.rule_lists(record)
    return {item for rules in lists for item in bound_rules.lost_denials(rules, before)}


def _restart_history[R: (KeyRecord, UserRecord)](record: R, draft: Draft) -> R:
    return map_rules(record, lambda rules: bound_rules.restart_history(rules, draft))


def _detach_from_merges[R: (KeyRecord, UserRecord)](record: R, draft: Draft) -> R:
    record = map_rules(record, lambda rules: bound_rules.detach_merged_grants(rules, draft))
    return map_link(record, lambda link: bound_rules.detach_merged_link(link, draft))


def _carry_vacant_denials[R: (KeyRecord, UserRecord)](record: R, draft: Draft) -> R:
    before = draft.view
    return map_rules(record, lambda rules: bound_rules.carry_vacant_denials(rules, before, draft))


def _bind_newcomers[R: (KeyRecord, UserRecord)](
    record: R, draft: Draft, lost_denials: Collection[BoundItem]
) -> R:
    return map_rules(record, lambda rules: bound_rules.bind_newcomers(rules, draft, lost_denials))


def _retire_denials[R: (KeyRecord, UserRecord)](record: R, draft: Draft) -> R:
    return map_rules(record, lambda rules: bound_rules.retire_denials(rules, draft))


def _remember_deleted_content[R: (KeyRecord, UserRecord)](record: R, draft: Draft) -> R:
    return map_link(record, lambda link: bound_rules.remember_deleted(link, draft))


def _resume_own_recreation(
    record: KeyRecord, draft: Draft, dependencies: Dependencies, keys: RecordStore[KeyRecord]
) -> KeyRecord:
    for path in list(_find_recreated_grants(record, draft)):
        if _is_holder_the_author(record, draft, keys):
            record = bound_records.resume(draft, dependencies.follow(record, draft), path)
    return record


def _find_recreated_grants(record: KeyRecord, draft: Draft) -> Iterator[TreePath]:
    """Yield the paths at which the operation has put a new item in place of a granted one."""
    for item in bound_records.granted_items(record):
        path = TreePath(item.path)
        before = draft.entry_before_operation(to_key(path))
        versions_before = () if before is None else before.versions
        if any(version.created != item.created for version in versions_before):
            continue  # another item had taken the path before this operation
        identity = items.identity_at(draft, path)
        if identity is not None and identity != item.created:
            yield path


def _is_holder_the_author(record: KeyRecord, draft: Draft, keys: RecordStore[KeyRecord]) -> bool:
    """Whether the operation comes from the key, device or person that holds a grant."""
    if record.public_link is not None:
        return False  # anyone may hold a link
    if record.is_share:  # a person holds it, and may use any of their logins
        logins = (key for key in keys.edit(draft).all() if key.login)
        holder_ids = [login.key_id for login in logins if login.user_id == record.user_id]
    else:
        holder_ids = [record.device or record.key_id]
    return draft.author in map(dots.author_mark_of_key, holder_ids)
