"""A change of a key counts as narrowing only if nobody can read more afterwards."""

from itertools import product
from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import BoundItem, KeyRecord, KeyRule, access_of
from aeorsync.core.auth.narrowing import reveals_nothing_new
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord

ALL, VIEW = KeyRule("/**", "crudlify"), KeyRule("/**", "-r--l---")
FILMS, DROP = KeyRule("/films/**", "crudlify"), KeyRule("/films/**", "c-------")
NO_TAX = KeyRule("/tax/**", "--------")
KEY = KeyRecord(
    key_id=UUID(int=1), key_hash="0" * 64, user_id=ROOT, created_at=1, expires_at=9, rules=(ALL,)
)
USER = UserRecord(user_id=UUID(int=2), username="Bo", created_at=1, updated_at=1, rules=(ALL,))


@pytest.mark.parametrize(
    ("change", "is_narrowing"),
    [
        ({"rules": (NO_TAX, ALL)}, True),
        ({"rules": (KeyRule("/**", "--------"), ALL)}, True),
        ({"rules": (VIEW,)}, True),
        ({"bounds": ((FILMS,),)}, True),
        ({"expires_at": 5, "label": "phone"}, True),
        ({"rules": (), "is_revoked": True}, True),
        ({"rules": ()}, False),
        ({"expires_at": 10}, False),
        ({"key_hash": "1" * 64}, False),
    ],
)
def test_changes_of_a_key(change, *, is_narrowing) -> None:
    assert reveals_nothing_new(KEY, replace(KEY, **change)) == is_narrowing


def test_showing_more_of_the_history_of_an_item_is_no_narrowing() -> None:
    def with_history_since(time_ms: int) -> KeyRecord:
        item = BoundItem("/films", created=1, history_since=time_ms)
        return replace(KEY, rules=(replace(FILMS, item=item),))

    assert not reveals_nothing_new(with_history_since(5), with_history_since(4))
    assert reveals_nothing_new(with_history_since(4), with_history_since(5))


def test_first_rules_and_reactivation_of_a_user_can_grant() -> None:
    assert not reveals_nothing_new(replace(USER, rules=()), USER)
    assert not reveals_nothing_new(replace(USER, is_active=False), USER)
    assert reveals_nothing_new(USER, replace(USER, username="Bob", rules=(NO_TAX, ALL)))


@pytest.mark.parametrize("user_id", [ROOT, USER.user_id])
def test_no_narrowing_change_of_rules_shows_another_path(user_id) -> None:
    rules = ALL, VIEW, FILMS, DROP, NO_TAX
    lists = [some for count in range(3) for some in product(rules, repeat=count)]
    keys = [replace(KEY, user_id=user_id, rules=some) for some in lists]

    def readable(key):
        return set(filter(access_of(key).may_read, ("/a", "/films/a", "/tax/a")))

    pairs = [(old, new) for old, new in product(keys, keys) if reveals_nothing_new(old, new)]
    assert len(pairs) > len(keys)
    assert all(readable(new) <= readable(old) for old, new in pairs)
