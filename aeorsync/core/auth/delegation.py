"""Limits API keys created with other keys: a new key allows no more than its parent.

    created with                       inherits                                expires
    ------------                       --------                                -------
    a root key without rules           nothing                                 as requested
    a key with rules, or with bounds   both, as bounds, which must all allow   as requested, or
                                       an operation in addition to its rules   with the parent
    a key limited only by its user's   nothing, but it depends on the user's   as requested
    rules, or a login of such a user   rules and allows nothing without them

No chain of keys therefore leads to more permissions than its first key had. Inherited rules are
copies: changing a key's rules later does not affect the keys created with it.
"""

from collections import defaultdict
from collections.abc import Sequence
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.globs import Glob, check_match_cost, is_literal_path
from aeorsync.core.hlc import EARLIEST_MS
from aeorsync.core.labels import replace_unprintable
from aeorsync.core.times import MINUTE_MS
from aeorsync.errors import BadRequestError, DeniedError

MIN_DAYS = 1
MAX_DAYS = 3650
DEFAULT_DAYS = 730
MAX_BOUNDS = 16
MAX_LABEL = 128  # characters
_METRICS_FLAGS = "-------y"  # only checked on the root path
_DAY_MINUTES = 1440


def inherit_parent_limits(record: KeyRecord, parent_key: KeyRecord | None) -> KeyRecord:
    """Return the record of a new key, restricted to the limits of its parent key.

    ``parent_key`` is None for root without a key. Raises `DeniedError` if the new key would
    inherit more than `MAX_BOUNDS` rule lists.
    """
    if parent_key is None:
        return record
    changes: dict[str, object] = {"made_by": parent_key.key_id}
    if parent_key.login:
        return replace(record, **changes, leans_on_user=True)
    if parent_key.is_limited:
        lists = (*parent_key.bounds, parent_key.rules)
        bounds = tuple(dict.fromkeys(rules for rules in lists if rules))
        if len(bounds) > MAX_BOUNDS:
            raise DeniedError(f"a key cannot be limited by more than {MAX_BOUNDS} others")
        changes["bounds"] = bounds
        changes["expires_at"] = min(record.expires_at, parent_key.expires_at)
    if parent_key.user_id != ROOT and (parent_key.leans_on_user or not parent_key.is_limited):
        changes["leans_on_user"] = True
    return replace(record, **changes)


def check_inherited_match_cost(record: KeyRecord, parent_key: KeyRecord) -> None:
    """Reject new rules that, together with inherited rules, are too expensive to match."""
    own = [Glob.parse(rule.glob) for rule in record.rules]
    if any(glob.weight for glob in own):
        inherited = dict.fromkeys(
            rule for rules in (*parent_key.bounds, parent_key.rules) for rule in rules
        )
        try:
            check_match_cost([*own, *(Glob.parse(rule.glob) for rule in inherited)])
        except BadRequestError as error:
            text = f"the rules, together with those inherited from parent keys: {error.message}"
            raise BadRequestError(text) from error


def descendant_key_ids(
    records: Sequence[KeyRecord], key_id: UUID, *more: UUID, with_grants: bool = False
) -> set[UUID]:
    """Return the ids of all keys that were made with these keys, directly or through other keys.

    ``with_grants`` also counts every grant of a device as its descendant, whoever made it.
    """
    made: dict[UUID | None, list[UUID]] = defaultdict(list)
    for record in records:
        made[record.made_by].append(record.key_id)
        if record.ends_with:
            made[record.ends_with].append(record.key_id)
        if with_grants and record.device:
            made[record.device].append(record.key_id)
    found: set[UUID] = set()
    waiting = [key_id, *more]
    while waiting:
        children = [one for one in made[waiting.pop()] if one not in found]
        found.update(children)
        waiting += children
    return found - {key_id, *more}


def expiry_ms(now_ms: int, days: int | None, minutes: int | None = None) -> int:
    """Return the expiry time of a key that is valid for ``days``, clamped to the allowed range.

    The period starts no earlier than `EARLIEST_MS`, so a key created before the machine's clock
    was set still gets its full lifetime.

    ``minutes`` is an alternative to ``days``. Raises `BadRequestError` if both are given or
    ``minutes`` is out of range.
    """
    max_minutes = MAX_DAYS * _DAY_MINUTES
    if minutes is None:
        requested = DEFAULT_DAYS if days is None else days
        minutes = min(max(requested, MIN_DAYS), MAX_DAYS) * _DAY_MINUTES
    elif days is not None:
        raise BadRequestError("specify the lifetime in days or in minutes, not both")
    elif not 1 <= minutes <= max_minutes:
        raise BadRequestError(f"the lifetime must be 1 to {max_minutes} minutes")
    return max(now_ms, EARLIEST_MS) + minutes * MINUTE_MS


def rule_warnings(rules: Sequence[KeyRule]) -> tuple[str, ...]:
    """Return a warning for each rule that names a path but does not cover its contents."""
    globs = [rule.glob for rule in rules if rule.permitted != _METRICS_FLAGS]
    return tuple(
        (
            f"the rule {glob} matches only that path; to cover the contents of a folder, add "
            f"{inside}"
        )
        for glob in globs
        if (inside := f"{glob.removesuffix('/')}/**") not in globs and is_literal_path(glob)
    )


def check_label(label: str | None) -> str | None:
    """Check that a label is one line of printable characters and emoji, and return it."""
    if label is not None and (len(label) > MAX_LABEL or replace_unprintable(label) != label):
        raise BadRequestError(f"a label must have at most {MAX_LABEL} printable characters")
    return label
