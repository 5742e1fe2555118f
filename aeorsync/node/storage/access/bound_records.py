"""Applies `bound_rules` to the whole record of a key or user: its rule lists and its link."""

from collections.abc import Callable

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import BoundItem, KeyRecord, RuleList, merge_rule_lists
from aeorsync.core.auth.public_links import PublicLink
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import TreeReader


def rule_lists(record: KeyRecord | UserRecord) -> tuple[RuleList, ...]:
    """Return a record's own rules, and then the lists that it has inherited."""
    return record.rules, *record.bounds


def map_rules[R: (KeyRecord, UserRecord)](record: R, change: Callable[[RuleList], RuleList]) -> R:
    """Return a record with a change made to each of its rule lists."""
    lists = tuple(map(change, rule_lists(record)))
    if lists == rule_lists(record):
        return record
    own, inherited = lists[0], lists[1:]
    return replace(record, rules=own, bounds=tuple(merge_rule_lists(inherited)))


def map_link[R: (KeyRecord, UserRecord)](
    record: R, change: Callable[[PublicLink], PublicLink]
) -> R:
    """Return a record with a change made to its link, if it has one. The path must stay."""
    if isinstance(record, KeyRecord) and record.public_link:
        return replace(record, public_link=change(record.public_link))
    return record


def granted_items(record: KeyRecord | UserRecord) -> set[BoundItem]:
    """Return the items of a record's own bound grants."""
    return {rule.item for rule in record.rules if rule.item and not rule.is_denial}


def shared_paths(record: KeyRecord | UserRecord) -> set[TreePath]:
    """Return the paths that a record shares by a public link or a bound grant."""
    paths = {item.path for item in granted_items(record)}
    if isinstance(record, KeyRecord) and record.public_link:
        paths.add(record.public_link.path)
    return set(map(TreePath, paths))


def bound_paths(record: KeyRecord | UserRecord) -> set[TreePath]:
    """Return the paths of all items that a record follows, also for inherited rules."""
    lists = rule_lists(record)
    bound = {TreePath(rule.item.path) for rules in lists for rule in rules if rule.item}
    return bound | shared_paths(record)


def with_older_grant_bound[R: (KeyRecord, UserRecord)](record: R) -> R:
    """Return a record in which a grant that an older node has written is bound."""
    return bound_rules.bind_older_grant(record) if isinstance(record, KeyRecord) else record


def follow[R: (KeyRecord, UserRecord)](record: R, tree: TreeReader) -> R:
    """Return a record with the paths that its items have in a tree."""
    followed = map_rules(record, lambda rules: bound_rules.follow_rules(rules, tree))
    if not isinstance(followed, KeyRecord):
        return followed
    if followed.public_link:
        return bound_rules.follow_link(followed, followed.public_link, tree)
    if followed.folder and followed.rules:
        folder_item = followed.rules[0].item  # the first rule of a grant is that of its folder
        if folder_item:
            return replace(followed, folder=folder_item.path)
    return followed


def resume[R: (KeyRecord, UserRecord)](draft: Draft, record: R, path: TreePath) -> R:
    """Return a followed record whose rules and link for a path mean the item there now."""
    record = map_rules(record, lambda rules: bound_rules.resume(rules, path, draft))
    created = items.identity_at(draft, path)
    if not isinstance(record, KeyRecord):
        return record
    link = record.public_link
    if link is None or link.path != path:
        return record
    if created is not None:
        merged = bound_rules.merged_identities(draft, path, created)
        link = replace(link, thing_created=created, merged=merged, deleted_digest=UNSET)
    return record.with_public_link(link)
