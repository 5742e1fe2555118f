"""Parsing handwritten JSON bodies."""

import pytest

from aeorsync.api.accounts.replies import KeyRequest
from aeorsync.api.web.json_body import MAX_HANDWRITTEN_SIZE, parse_body
from aeorsync.errors import InvalidFieldError


@pytest.mark.parametrize(
    "body", [b'{"label": "a", "label": "b"}', b'{"rules": [{"/a": "--------", "/a": "crudl---"}]}']
)
def test_a_name_with_two_values_is_refused(body: bytes) -> None:
    with pytest.raises(InvalidFieldError, match="has two values"):
        parse_body(body, KeyRequest)


def test_a_name_that_is_there_twice_with_one_value_says_what_it_says() -> None:
    assert parse_body(b'{"label": "a", "label": "a"}', KeyRequest).label == "a"


@pytest.mark.parametrize("body", [b"[]", b'"label"', b"7", b"null"])
def test_a_body_that_is_no_object_is_told_to_be_one(body: bytes) -> None:
    with pytest.raises(InvalidFieldError, match="one JSON object"):
        parse_body(body, KeyRequest)


def test_a_long_body_is_as_strict() -> None:
    long = b'{"label": "%b", "rule": []}' % (b"x" * 2 * MAX_HANDWRITTEN_SIZE)
    with pytest.raises(InvalidFieldError, match="did you mean 'rules'"):
        parse_body(long, KeyRequest)
