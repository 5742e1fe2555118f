"""Decides whether a change of a key or user can only take access away.

Only the form of the two records is compared. If in doubt, the answer is no.
"""

from itertools import zip_longest

from msgspec.structs import replace

from aeorsync.core.auth.access import Op, parse_flags
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule, RuleList
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord

AccessRecord = KeyRecord | UserRecord


def has_ended(record: AccessRecord) -> bool:
    """Whether a key is revoked, or a user deactivated."""
    return record.is_revoked if isinstance(record, KeyRecord) else not record.is_active


def is_unlimited_root(record: AccessRecord) -> bool:
    """Whether a record is a key that may do everything."""
    return isinstance(record, KeyRecord) and record.user_id == ROOT and not record.is_limited


def reveals_nothing_new(old: AccessRecord, new: AccessRecord) -> bool:
    """Whether nobody can read or list a path with ``new`` who could not with ``old``."""
    if has_ended(new):
        return True
    if not _has_same_terms(old, new):
        return False
    if is_unlimited_root(old):
        return True
    if not old.rules:
        # Without rules of its own, a record may allow nothing. Its first rules can then grant.
        is_first = isinstance(old, KeyRecord) and not old.is_limited and any(new.bounds)
        if new.rules or is_first:
            return False
    pairs = zip_longest((old.rules, *old.bounds), (new.rules, *new.bounds), fillvalue=())
    return all(not before or _narrows(before, after) for before, after in pairs)


def _has_same_terms(old: AccessRecord, new: AccessRecord) -> bool:
    """Whether two records differ only in their rules, in their names, or by an earlier expiry."""
    if isinstance(old, KeyRecord) and isinstance(new, KeyRecord):
        expires_at = max(old.expires_at, new.expires_at)
        return old == replace(
            new, rules=old.rules, bounds=old.bounds, label=old.label, expires_at=expires_at
        )
    return isinstance(old, UserRecord) and old.is_active and old.user_id == new.user_id


def _narrows(before: RuleList, after: RuleList) -> bool:
    """Whether ``after`` only adds denials, removes flags, or drops rules that show everything."""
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
        if (old.glob, old.item) == (rule.glob, rule.item) and flags >= parse_flags(rule.permitted):
            return position
        if not flags >= {Op.READ, Op.LIST}:
            break
    return None
