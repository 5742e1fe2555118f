"""Decides what remains of the rules of a wholly suspended key or user: people's own folders.

A suspended person keeps their own folder, and so do the keys, links and shares that they made. The
rules still apply there. A folder is not spared if a lost denial lies inside it, or did before the
folder moved. Blocking.
"""

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from aeorsync.core.auth import devices
from aeorsync.core.auth.access import LETTERS, MAX_FOLLOWED_RULES, subtree_rules
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule, RuleList
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.equivalent_paths import to_nfc_path
from aeorsync.core.paths import TreePath, are_nested, is_inside, to_names
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.access.bound_records import granted_items, map_rules, rule_lists
from aeorsync.node.storage.tree.views import View


def find_lost_paths(record: KeyRecord | UserRecord, view: View) -> set[TreePath]:
    """Return the paths of a followed record's lost denials, in NFC."""
    lists = rule_lists(record)
    return {to_nfc_path(one) for rules in lists for one in bound_rules.paths_of_lost(rules, view)}


def find_spared(
    record: KeyRecord | UserRecord, ownerships: Sequence[KeyRecord], view: View
) -> list[TreePath]:
    """Return the folders of those ``ownerships`` that have none of a record's lost denials."""
    lost = find_lost_paths(record, view)
    spared = []
    for share in ownerships:
        former = (stay.path for item in granted_items(share) for stay in item.former)
        names = map(to_nfc_path, (devices.folder_of(share), *former))
        if not any(is_inside(path, name) for name in names for path in lost):
            spared.append(devices.folder_of(share))
    return spared


def confine[R: (KeyRecord, UserRecord)](record: R, spared: Collection[TreePath], view: View) -> R:
    """Return a followed record that allows nothing outside the ``spared`` folders."""

    def in_force(rules: RuleList) -> RuleList:
        if len(rules) > MAX_FOLLOWED_RULES:
            rules = tuple(rule for rule in rules if not _is_denial_elsewhere(rule, spared))
        if len(rules) > MAX_FOLLOWED_RULES:
            return devices.NO_RIGHTS
        return bound_rules.without_suspended(rules or devices.NO_RIGHTS, view)

    confined: R = map_rules(record, lambda rules: rules and in_force(rules))
    return replace(confined, bounds=(*confined.bounds, _allow_only(spared)))


def _allow_only(folders: Collection[TreePath]) -> RuleList:
    pairs = (pair for folder in folders for pair in subtree_rules(to_names(folder), LETTERS))
    return (*(KeyRule(glob, flags) for glob, flags in pairs), *devices.NO_RIGHTS)


def _is_denial_elsewhere(rule: KeyRule, folders: Collection[TreePath]) -> bool:
    if not (rule.item and rule.is_denial):
        return False
    path = to_nfc_path(rule.item.path)
    return not any(are_nested(path, to_nfc_path(folder)) for folder in folders)
