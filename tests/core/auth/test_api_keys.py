"""The text of a key, its digest, and the record the cluster keeps.

Rules as they are stated: kept in order, or refused by number.
"""

import json
from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.core.auth import api_keys
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.auth.api_keys import ApiKey, KeyRecord, KeyRule, read_rules
from aeorsync.errors import BadRequestError, UnauthorizedError

ID = UUID("660e8400-e29b-41d4-a716-446655440000")
SECRET = bytes(range(32))
TEXT = "aeor_k_660e8400e29b41d4_" + SECRET.hex()
RECORD = KeyRecord(
    key_id=ID,
    key_hash=api_keys.digest(TEXT).hex(),
    user_id=UUID(int=0),
    created_at=1_000,
    expires_at=2_000,
)


def test_key_has_the_wire_format_and_never_prints_its_secret() -> None:
    key = ApiKey.parse(api_keys.make_key_text(ID, SECRET))
    assert (key.text, len(TEXT), key.id_prefix) == (TEXT, 88, ID.hex[:16])
    assert SECRET.hex()[:6] not in repr(key) + str(key) + RECORD.to_json().decode()


def test_record_matches_only_its_own_key_and_the_digest_is_stable() -> None:
    # Stored in every cluster: another digest would lock everybody out.
    assert RECORD.key_hash == "6705b0e371126b717c1c777e735b4228361b00a59ef7a62b9371ccb7045aa2ca"
    assert RECORD.matches_key(ApiKey.parse(TEXT))
    assert not RECORD.matches_key(ApiKey.parse(api_keys.make_key_text(ID, b"\xff" * 32)))


@pytest.mark.parametrize("label", [None, "", 'Zoë\'s "NAS"\n\0\U0001f600'])
def test_a_record_survives_its_json(label: str | None) -> None:
    full = replace(RECORD, label=label, user_id=ID, is_revoked=True, rules=(READ, READ))
    for record in (RECORD, full, replace(RECORD, created_at=0, expires_at=2**53)):
        assert KeyRecord.from_json(record.to_json()) == record
        assert json.loads(record.to_json())["key_id"] == str(ID)


@pytest.mark.parametrize(
    "text",
    [
        *("", "aeor_k_", "\ud800", TEXT[:-1], TEXT + "0", TEXT + "\n", " " + TEXT, TEXT.upper()),
        *(TEXT.replace("_k_", "_r_"), TEXT.replace("_k_", "_ak_"), TEXT.replace("_660", "_x60")),
        *(TEXT[:-1] + "g", "aeor_660e8400_" + SECRET.hex()),
    ],
)
def test_any_other_text_is_refused_like_a_wrong_key(text: str) -> None:
    with pytest.raises(UnauthorizedError, match=str(api_keys.invalid_key_error())):
        ApiKey.parse(text)


@pytest.mark.parametrize(
    "change",
    [
        {"key_id": "x"},
        {"key_hash": "00"},
        {"key_hash": "g" * 64},
        {"key_hash": "0" * 64 + "\n"},
        {"created_at": True},
        {"expires_at": None},
        {"is_revoked": 0},
        {"rules": [{"glob": "/a"}]},
        {"rules": {}},
    ],
)
def test_a_record_with_a_wrong_field_is_refused(change: dict[str, object]) -> None:
    body = json.dumps(json.loads(RECORD.to_json()) | change).encode()
    with pytest.raises(BadRequestError):
        KeyRecord.from_json(body)


@pytest.mark.parametrize(
    "body",
    [b"", b"\xff", b"null", b"{}", b"[" * 100_000, b" " * (1 << 20) + RECORD.to_json()],
    ids=len,
)
def test_other_bytes_are_refused_as_a_record_as_is_one_too_deep_or_too_long(body: bytes) -> None:
    with pytest.raises(BadRequestError):
        KeyRecord.from_json(body)


def test_a_key_is_usable_until_it_expires_or_is_revoked() -> None:
    assert RECORD.is_usable(1_999)
    assert not RECORD.is_usable(2_000)
    assert not replace(RECORD, is_revoked=True).is_usable(1_000)


READ = KeyRule("/a/**", "-r--l---")


@pytest.mark.parametrize(
    ("user", "rules", "bounds"),
    [((READ,), (), ()), ((), (READ,), ()), ((), (), ((READ,),)), ((READ,), (READ,), ((READ,),))],
)
def test_key_access_is_limited_by_every_nonempty_rule_list(
    user: tuple[KeyRule, ...], rules: tuple[KeyRule, ...], bounds: tuple[tuple[KeyRule, ...], ...]
) -> None:
    record = replace(RECORD, rules=rules, bounds=bounds)
    access = api_keys.access_of(record, (user,))
    assert access.permission_flags("/a/x") == "-r--l---"
    assert access.permission_flags("/b") == "--------"


def test_user_bounds_grant_nothing() -> None:
    other = replace(RECORD, user_id=ID)
    ruled = replace(other, rules=(KeyRule("**", "crudl---"),))
    leaning = replace(ruled, leans_on_user=True)
    assert api_keys.access_of(other, ((), (READ,))).is_nobody
    assert api_keys.access_of(leaning, ((), (READ,))).is_nobody
    assert api_keys.access_of(ruled, ((), (READ,))).permission_flags("/a/x") == "-r--l---"
    assert api_keys.access_of(ruled, ((), (READ,))).permission_flags("/b") == "--------"


def test_without_any_rule_root_may_do_everything_and_others_nothing() -> None:
    other = replace(RECORD, user_id=ID)
    assert api_keys.access_of(RECORD).is_unrestricted
    assert api_keys.access_of(other).is_nobody


def test_rules_are_kept_in_order_also_if_given_as_they_are_listed() -> None:
    stated = [{"/b/**": "crudl---"}, {"glob": "/a/**", "permitted": "-r--l---"}, {"/": "-------y"}]
    assert read_rules(stated) == (KeyRule("/b/**", "crudl---"), READ, KeyRule("/", "-------y"))


@pytest.mark.parametrize(
    ("rule", "word"),
    [
        ({}, "one|glob"),
        ({"/a": "--------", "/b": "--------"}, "object"),
        ({"/a": "r"}, "eight"),
        ({"/a": "rc------"}, "eight"),
        ({"/a[": "--------"}, "/a\\["),
        ({"x" * 1025: "--------"}, "1024"),
        ({"": "--------"}, "matches nothing"),
        ({"a/**": "-r--l---"}, "matches nothing"),
        ({"/a/": "-r--l---"}, "matches nothing"),
    ],
)
def test_error_names_the_invalid_rule(rule: dict[str, str], word: str) -> None:
    with pytest.raises(BadRequestError, match=rf"rule 2\b.*({word})"):
        read_rules([{"**": "--------"}, rule])


def test_number_of_rules_is_limited() -> None:
    assert len(read_rules([{"/a": "--------"}] * 100)) == 100
    with pytest.raises(BadRequestError, match="100"):
        read_rules([{"/a": "--------"}] * 101)


@pytest.mark.parametrize(
    "globs",
    [
        [f"/team/{'*a' * 40}b{number}" for number in range(99)],
        ["/team/*a" + "?" * 100],
        ["/**/a" + "[ab]" * 100],
    ],
)
def test_rules_that_take_long_to_match_are_refused_and_stored_ones_stay(globs: list[str]) -> None:
    with pytest.raises(BadRequestError, match="too long to match"):
        read_rules([{glob: "-r--l---"} for glob in globs])
    assert (
        Access.from_rule_lists([[(glob, "-r--l---") for glob in globs]]).may("/team/x", Op.READ)
        is False
    )


def test_a_hundred_typical_rules_are_within_the_match_cost_limit() -> None:
    some = ["**/*.jpeg", "/projects/*/reports/**", "/logs/????-??-??/*.log", "**/node_modules/**"]
    assert len(read_rules([{glob: "-r--l---"} for glob in some * 25])) == 100
    assert read_rules([{"**/*-????-??-??.{csv,json}": "-r--l---"}])
