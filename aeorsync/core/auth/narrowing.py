"""Decides whether a change of a key or user can let anybody read more.

Only the form of the two records is compared. If in doubt, a change can.
"""

from itertools import zip_longest
from typing import Final

from msgspec.structs import replace

from aeorsync.core.auth.access import Op, parse_flags
from aeorsync.core.auth.api_keys import BoundItem, KeyRecord, KeyRule, RuleList
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord

AccessRecord = KeyRecord | UserRecord
_WRITE_OPS: Final = frozenset({Op.CREATE, Op.UPDATE, Op.DELETE})


def has_ended(record: AccessRecord) -> bool:
    """Whether a key is revoked, or a user deactivated."""
    return record.is_revoked if isinstance(record, KeyRecord) else not record.is_active


def is_unlimited_root(record: AccessRecord) -> bool:
    """Whether a record is a key that may do everything."""
    return isinstance(record, KeyRecord) and record.user_id == ROOT and not record.is_limited


def rule_lists(record: AccessRecord) -> tuple[RuleList, ...]:
    """Return a record's own lists of rules, all of which must allow an operation."""
    return record.rules, *record.bounds


def reveals_nothing_new(old: AccessRecord, new: AccessRecord) -> bool:
    """Whether nobody can read or list a path with ``new`` who could not with ``old``."""
    if has_ended(new):
        return True
    if not _grants_only_by_rules(old, new):
        return False
    pairs = zip_longest(rule_lists(old), rule_lists(new), fillvalue=())
    return all(not before or _narrows(before, after) for before, after in pairs)


def reveals_only_by_globs(old: AccessRecord, new: AccessRecord) -> bool:
    """Whether ``new`` can show a path that ``old`` hides only if their globs say so."""
    before = [rule for rules in rule_lists(old) for rule in rules]
    return _grants_only_by_rules(old, new) and all(
        any(_has_same_target(earlier, rule) for earlier in before)
        for rules in rule_lists(new)
        for rule in rules
        if rule.item and (rule.is_released or not rule.is_denial)
    )


def _grants_only_by_rules(old: AccessRecord, new: AccessRecord) -> bool:
    """Whether nothing but the content of its rule lists can make ``new`` show more."""
    if isinstance(old, UserRecord):
        # A user without rules grants nothing, so the first rules are no restriction.
        return old.is_active and old.user_id == new.user_id and bool(old.rules or not new.rules)
    if not isinstance(new, KeyRecord):
        return False
    # The same holds for a key, unless it is root's.
    if old.user_id != ROOT and not old.is_limited and new.is_limited:
        return False
    return old == replace(
        new,
        rules=old.rules,
        bounds=old.bounds,
        label=old.label,
        folder=old.folder,
        made_by=old.made_by,
        made_on=old.made_on,
        is_owner=new.is_owner or old.is_owner,
        expires_at=max(old.expires_at, new.expires_at),
    )


def _narrows(before: RuleList, after: RuleList) -> bool:
    """Whether ``after`` only adds denials, or takes reading or listing from other rules."""
    position = 0
    for rule in after:
        found = _find_wider_rule(before, position, rule)
        if found is not None:
            position = found + 1
        elif not rule.is_denial:
            return False
    return bool(after)  # an empty list restricts nothing


def _find_wider_rule(rules: RuleList, start: int, rule: KeyRule) -> int | None:
    """Return where ``rule`` was, unless a rule that hides something was dropped before it."""
    for position, old in enumerate(rules[start:], start):
        flags = parse_flags(old.permitted)
        is_wider = flags >= parse_flags(rule.permitted) - _WRITE_OPS
        is_added_denial = rule.is_denial and not old.is_denial  # the grant may still follow
        if is_wider and not is_added_denial and _has_same_target(old, rule):
            return position
        if not flags >= {Op.READ, Op.LIST}:
            break
    return None


def _has_same_target(old: KeyRule, new: KeyRule) -> bool:
    """Whether two rules are about the same files, and ``new`` shows no more of their history."""
    if old.glob != new.glob:
        return False
    if old.is_denial and new.is_denial:  # a denial covers its name, whichever item has it
        return old.is_released or not new.is_released
    if not (isinstance(old.item, BoundItem) and isinstance(new.item, BoundItem)):
        return old.item == new.item
    since = min(old.item.history_since, new.item.history_since)
    return old.item == replace(new.item, bound_at=old.item.bound_at, history_since=since)
