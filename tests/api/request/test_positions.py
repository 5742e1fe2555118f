"""Restricted callers receive opaque values for root hashes, cursors and feed numbers."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.replication.cursors import Cursor, Phase
from aeorsync.node.api.request.positions import FeedPosition, FeedPositions

SECRET = b"s" * 32
RULES = Access.from_rule_lists([[("/a/**", "-r--l---")]])
OTHER = Access.from_rule_lists([[("/a/**", "-r------")]])
ROOT = "ab" * 32
MINE = FeedPositions(SECRET, RULES)
NUMBERS = st.integers(0, 2**63 - 1)
CURSORS = st.builds(Cursor, NUMBERS, NUMBERS, st.sampled_from(Phase), st.binary(max_size=4096))
PLACES = st.builds(FeedPosition, CURSORS, st.booleans())


@settings(max_examples=25)
@given(PLACES)
def test_position_decrypts_only_with_the_same_secret_and_rules(place: FeedPosition) -> None:
    text = MINE.encrypt_position(place)
    assert MINE.decrypt_position(text) == place
    assert FeedPositions(SECRET, RULES).encrypt_position(place) == text
    assert FeedPositions(SECRET, OTHER).decrypt_position(text) is None
    assert FeedPositions(b"t" * 32, RULES).decrypt_position(text) is None
    assert MINE.decrypt_row(text) is None


def test_encrypted_positions_match_those_of_released_nodes() -> None:
    place = (
        "71138caa9e8fd4ceca34723d165b720401399264d53ebac17d1354b9617979f3b03bb5b4489828cbe2100899"
        "d450cf3916bf3945a427d6e8498e1dfb66cba918645de8bbde3728cc71471230819fa8d6"
    )
    row = (
        "14bf0690fcf00889a1436a7724abee3e"
        "98476e61f241a8607289329ba9f7f017f213c1678c39153a500d34007d13d12b"
    )
    assert MINE.encrypt_position(FeedPosition(Cursor(1, 2), exact=True)) == place
    assert MINE.encrypt_row(2, 1) == row


@settings(max_examples=25)
@given(PLACES, st.integers(0, 10_000), st.integers(1, 255))
def test_tampered_position_is_rejected(place: FeedPosition, at: int, flip: int) -> None:
    sealed = bytearray.fromhex(MINE.encrypt_position(place))
    sealed[at % len(sealed)] ^= flip
    assert MINE.decrypt_position(sealed.hex()) is None


@settings(max_examples=25)
@given(NUMBERS, NUMBERS)
def test_feed_row_decrypts_only_with_the_same_rules(seq: int, epoch: int) -> None:
    text = MINE.encrypt_row(seq, epoch)
    assert MINE.decrypt_row(text) == (seq, epoch)
    assert FeedPositions(SECRET, OTHER).decrypt_row(text) is None


def test_ciphertext_length_does_not_reveal_the_path_length() -> None:
    places = (FeedPosition(Cursor(1, 2, Phase.LIVE, b"k" * n), exact=False) for n in range(1, 301))
    assert len({len(MINE.encrypt_position(place)) for place in places}) == 1


@pytest.mark.parametrize("text", ["", "zz", "ab", "ab" * 40, "é", "00" * 20_000, " "])
def test_arbitrary_text_does_not_decrypt(text: str) -> None:
    assert MINE.decrypt_position(text) is None
    assert MINE.decrypt_row(text) is None


def test_restricted_caller_gets_an_alias_for_a_root_hash() -> None:
    assert FeedPositions(SECRET, EVERYTHING).mask_root(ROOT) == ROOT
    named = MINE.mask_root(ROOT)
    assert len(named) == 64
    assert named != ROOT
    assert MINE.mask_root(ROOT) == named
    assert MINE.mask_root("cd" * 32) != named
    assert FeedPositions(SECRET, OTHER).mask_root(ROOT) != named
