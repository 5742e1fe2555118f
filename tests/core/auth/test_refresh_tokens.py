"""Refresh tokens: one use each, and what a second use means."""

import itertools
from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.core.auth import refresh_tokens
from aeorsync.core.auth.refresh_tokens import LIFETIME_MS, LoginSession, RefreshToken, TokenStatus
from aeorsync.errors import UnauthorizedError

KEY = UUID("660e8400-e29b-41d4-a716-446655440000")
NOW = 1_000_000_000_000
YEAR = 365 * 86_400_000
GOOD, REUSED, OVER = TokenStatus.VALID, TokenStatus.REUSED, TokenStatus.EXPIRED
token_status, join_records = refresh_tokens.token_status, refresh_tokens.merge_records


def token(n: int) -> RefreshToken:
    return refresh_tokens.make_session_token(
        refresh_tokens.first_token(KEY, bytes(24)), n.to_bytes(16)
    )


def session_with_tokens(*numbers: int, at: int = NOW) -> LoginSession:
    """Build a session that issued the tokens with these numbers in sequence."""
    chain = refresh_tokens.begin_session(token(numbers[0]), KEY, at, at + YEAR)
    for old, new in itertools.pairwise(numbers):
        chain = refresh_tokens.rotate(chain, token(old), token(new), at, at + YEAR)
    return chain


def test_refresh_token_has_the_wire_format() -> None:
    first = refresh_tokens.first_token(KEY, bytes(range(24)))
    assert first.text == "aeor_r_" + "660e8400e29b41d4" + bytes(range(24)).hex()
    assert len(first.text) == len("aeor_r_") + 64
    assert RefreshToken.parse(first.text) == first
    assert first.text[40:] not in repr(first)


@pytest.mark.parametrize(
    "text",
    ["", "aeor_r_", "aeor_k_" + "0" * 64, "aeor_r_" + "0" * 63, "aeor_r_" + "G" * 64, "\ud800"],
)
def test_malformed_token_gets_the_same_error_as_any_invalid_token(text: str) -> None:
    with pytest.raises(UnauthorizedError, match=refresh_tokens.invalid_token_error().message):
        RefreshToken.parse(text)


def test_session_record_round_trips_and_contains_no_token() -> None:
    body = session_with_tokens(1, 2).to_json()
    assert LoginSession.from_json(body) == session_with_tokens(1, 2)
    assert not any(token(n).text[-32:] in body.decode() for n in (1, 2))


REVOKED = replace(session_with_tokens(1, 2), is_revoked=True)
STATUSES = {
    "the one given last": (session_with_tokens(1, 2), 2, YEAR // 100, GOOD),
    "the one before, for a minute": (session_with_tokens(1, 2), 1, 60_000, GOOD),
    "the one before, later": (session_with_tokens(1, 2), 1, 60_001, REUSED),
    "the one before, once the next was used": (session_with_tokens(1, 2, 3), 1, 0, REUSED),
    "any other of the chain": (session_with_tokens(1), 9, 0, REUSED),
    "unused for nearly 30 days": (session_with_tokens(1), 1, LIFETIME_MS - 1, GOOD),
    "unused for 30 days": (session_with_tokens(1), 1, LIFETIME_MS, OVER),
    "its key has ended": (refresh_tokens.begin_session(token(1), KEY, NOW, NOW + 5), 1, 5, OVER),
    **{f"token {n} of a revoked chain": (REVOKED, n, 0, OVER) for n in (1, 2, 3)},
}


@pytest.mark.parametrize(("chain", "n", "after", "status"), STATUSES.values(), ids=STATUSES)
def test_refresh_token_is_valid_only_once(
    chain: LoginSession, n: int, after: int, status: TokenStatus
) -> None:
    assert token_status(chain, token(n), NOW + after) is status


def test_repeated_rotation_with_the_same_successor_changes_nothing() -> None:
    chain = session_with_tokens(1, 2)
    assert refresh_tokens.rotate(chain, token(1), token(2), NOW + 59_000, NOW + YEAR) == chain


def test_successor_token_depends_on_the_cluster_secret() -> None:
    following = refresh_tokens.next_token(token(1), b"s" * 32)
    assert following == refresh_tokens.next_token(token(1), b"s" * 32)
    assert following.name == token(1).name
    others = {
        refresh_tokens.next_token(token(1), b"t" * 32),
        refresh_tokens.next_token(token(2), b"s" * 32),
    }
    assert len({following, token(1), *others}) == 4


def test_rotation_with_a_new_secret_marks_the_earlier_successor_as_reused() -> None:
    later = NOW + 59_000
    chain = refresh_tokens.rotate(session_with_tokens(1, 2), token(1), token(3), later, NOW + YEAR)
    assert token_status(chain, token(2), NOW) is REUSED
    # Reusing the previous token does not extend its grace period.
    assert token_status(chain, token(1), NOW + 60_000) is GOOD
    assert token_status(chain, token(1), NOW + 60_001) is REUSED
    assert token_status(chain, token(3), NOW + LIFETIME_MS) is GOOD


def test_concurrent_refresh_on_two_nodes_yields_the_same_valid_token() -> None:
    here, there = (
        refresh_tokens.rotate(session_with_tokens(1), token(1), token(2), NOW + late, NOW + YEAR)
        for late in (0, 9)
    )
    assert here != there
    joined = join_records([here, there])
    assert joined == join_records([there, here])
    assert token_status(joined, token(2), NOW) is GOOD
    assert token_status(joined, token(1), NOW + 60_000) is GOOD
    assert token_status(joined, token(1), NOW + 60_001) is REUSED


def test_diverged_token_chains_on_two_nodes_revoke_the_session() -> None:
    here, there = session_with_tokens(1, 2, 3), session_with_tokens(1, 2)
    assert join_records([here, there]).is_revoked
    assert join_records([there, here]).is_revoked
    revoked = replace(there, is_revoked=True)
    assert join_records([there, revoked]).is_revoked
    assert not join_records([here]).is_revoked
    assert not join_records([here, here]).is_revoked
