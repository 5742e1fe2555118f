"""A delegated key never has more access or a longer lifetime than the key that created it."""

from random import Random
from uuid import UUID

import msgspec
import pytest

from aeorsync.core.auth import delegation
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule, access_of, merge_records
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.hlc import EARLIEST_MS
from aeorsync.errors import BadRequestError, DeniedError

ADA = UUID(int=77)
NOW = 2_000_000_000_000
PATHS = ["/", "/a", "/a/b", "/a/b/c.txt", "/b", "/b/c", "/x.txt"]
GLOBS = ["**", "/a", "/a/**", "/a/b/**", "/b/**", "**/*.txt", "!/a/**", "/{a,b}/*"]
FLAGS = ["--------", "-r--l---", "crudl---", "c-------", "---d----", "crudlify"]

SEEDS = pytest.mark.parametrize("seed", range(3))


def random_rules(draw: Random, least: int = 0) -> tuple[KeyRule, ...]:
    return tuple(
        KeyRule(draw.choice(GLOBS), draw.choice(FLAGS)) for _ in range(draw.randint(least, 3))
    )


def allowed_operations(
    record: KeyRecord, granted: tuple[tuple[KeyRule, ...], ...] = ()
) -> set[object]:
    """All that a key may do, in a small world."""
    access = access_of(record, granted)
    entered = {(path, "enter") for path in PATHS if access.may_list(path)}
    return {(path, op) for path in PATHS for op in Op if access.may(path, op)} | entered


@SEEDS
@pytest.mark.parametrize("user", [ROOT, ADA], ids=["root", "a user"])
def test_delegated_keys_never_gain_access_when_their_user_changes(user: UUID, seed: int) -> None:
    draw = Random(seed)
    for _ in range(12):
        maker = key(1, user_id=user, rules=random_rules(draw))
        for number in range(2, 5):
            wanted = key(
                number, user_id=user, rules=random_rules(draw), expires_at=draw.randint(1, 20_000)
            )
            child = delegation.inherit_parent_limits(wanted, maker)
            for granted in [()] if user == ROOT else [(random_rules(draw, 1),), ((),)]:
                assert allowed_operations(child, granted) <= allowed_operations(maker, granted)
            assert not maker.is_limited or child.expires_at <= maker.expires_at
            assert child.made_by == maker.key_id
            maker = child


@SEEDS
def test_limited_root_key_cannot_delegate_more_access_to_a_user(seed: int) -> None:
    draw = Random(seed)
    for _ in range(20):
        maker = key(1, rules=random_rules(draw, 1))
        child = delegation.inherit_parent_limits(
            key(2, user_id=ADA, rules=random_rules(draw)), maker
        )
        assert allowed_operations(child, (random_rules(draw),)) <= allowed_operations(maker)


@SEEDS
def test_merged_key_record_allows_no_more_than_either_version(seed: int) -> None:
    draw = Random(seed)
    for count in (1, 2, 2, 3, 4) * 3:
        records = [
            key(
                1,
                rules=random_rules(draw),
                expires_at=draw.randint(1, 99),
                is_revoked=draw.random() < 0.3,
            )
            for _ in range(count)
        ]
        joined = merge_records(records)
        assert joined.is_revoked == any(record.is_revoked for record in records)
        assert all(joined.expires_at <= record.expires_at for record in records)
        assert allowed_operations(joined) <= set.intersection(*map(allowed_operations, records))


def key(number: int, **changes: object) -> KeyRecord:
    record = KeyRecord(
        key_id=UUID(int=number), key_hash="0" * 64, user_id=ROOT, created_at=0, expires_at=10_000
    )
    return msgspec.structs.replace(record, **changes)


def test_a_user_without_anything_cannot_grant_it_to_themselves() -> None:
    everything = (KeyRule("**", "crudlify"),)
    child = delegation.inherit_parent_limits(
        key(2, user_id=ADA, rules=everything), key(1, user_id=ADA)
    )
    assert access_of(child).is_nobody
    assert allowed_operations(child, (everything,))
    grandchild = delegation.inherit_parent_limits(key(3, user_id=ADA, rules=everything), child)
    assert access_of(grandchild).is_nobody


def test_delegation_chain_length_is_limited() -> None:
    maker = key(1, rules=(KeyRule("/0/**", "crudlify"),))
    for number in range(2, 2 + delegation.MAX_BOUNDS):
        own = (KeyRule(f"/{number}/**", "crudlify"),)
        maker = delegation.inherit_parent_limits(key(number, rules=own), maker)
    assert len(maker.bounds) == delegation.MAX_BOUNDS
    with pytest.raises(DeniedError):
        delegation.inherit_parent_limits(key(99), maker)


def test_duplicate_rules_add_no_further_bound() -> None:
    own = (KeyRule("/a/**", "crudlify"),)
    maker = key(1, rules=own)
    for number in range(2, 100):
        maker = delegation.inherit_parent_limits(key(number, rules=own), maker)
    assert maker.bounds == (own,)


@pytest.mark.parametrize(
    ("makers", "found"), [({1: 0, 2: 1, 3: 2, 4: 1, 5: 0, 6: 5}, {2, 3, 4}), ({1: 2, 2: 1}, {2})]
)
def test_descendants_are_found_transitively_even_with_cycles(
    makers: dict[int, int], found: set[int]
) -> None:
    records = [key(number, made_by=UUID(int=by) if by else None) for number, by in makers.items()]
    assert {one.int for one in delegation.descendant_key_ids(records, UUID(int=1))} == found


@pytest.mark.parametrize(
    ("days", "lives"), [(None, 730), (0, 1), (-5, 1), (1, 1), (3650, 3650), (10**9, 3650)]
)
def test_key_lifetime_is_clamped(days: int | None, lives: int) -> None:
    assert delegation.expiry_ms(NOW, days) == NOW + lives * 86_400_000
    # Who is not told the time yet makes keys that last all the same.
    assert delegation.expiry_ms(1000, days) > EARLIEST_MS


@pytest.mark.parametrize(("glob", "count"), [("/a", 1), (r"/a\[1\]", 1), ("/a*", 0), ("!/a", 0)])
def test_rule_that_matches_only_a_single_path_gets_a_warning(glob: str, count: int) -> None:
    assert len(delegation.rule_warnings([KeyRule(glob, "-r--l---")])) == count


def test_labels_are_one_line() -> None:
    assert delegation.check_label("Ada's laptop") == "Ada's laptop"
    assert delegation.check_label(None) is None
    for bad in ("a\nb", "x" * 129, "\x1b[31m"):
        with pytest.raises(BadRequestError):
            delegation.check_label(bad)
