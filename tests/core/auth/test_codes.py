"""Short codes."""

import pytest

from aeorsync.core.auth.code_words import WORDS
from aeorsync.core.auth.codes import InvitationCode, looks_like_code, random_code_words
from aeorsync.errors import BadRequestError


def test_code_words_have_unique_four_letter_prefixes() -> None:
    assert len(WORDS) == 2048
    assert len({word[:4] for word in WORDS}) == 2048


@pytest.mark.parametrize("typed", ["7-river-lamp", " 7 River  LAMP\n", "007-river lamp"])
def test_a_code_is_read_as_people_type_it(typed: str) -> None:
    assert InvitationCode.parse(typed) == InvitationCode(7, "river-lamp")
    assert str(InvitationCode.parse(typed)) == "7-river-lamp"
    assert looks_like_code(typed)
    assert "river" not in repr(InvitationCode.parse(typed))


def test_a_misspelt_word_is_named_with_the_one_that_was_meant() -> None:
    with pytest.raises(BadRequestError, match=r"^rivr .*mean river"):
        InvitationCode.parse("7-rivr-lamp")


@pytest.mark.parametrize("typed", ["", "7", "7-river", "river-lamp", "7-river-lamp-x", "aeor_k_1"])
def test_invalid_code_is_rejected(typed: str) -> None:
    assert not looks_like_code(typed)
    with pytest.raises(BadRequestError, match="a number and two words"):
        InvitationCode.parse(typed)


def test_words_are_drawn_from_the_whole_list() -> None:
    assert random_code_words(lambda limit: limit - 1) == "zoo-zoo"
    assert random_code_words(lambda _: 0) == "abandon-abandon"
