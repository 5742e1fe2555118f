"""Parsing handwritten JSON bodies."""

from uuid import UUID

import msgspec
import pytest

from aeorsync.errors import BadRequestError, InvalidFieldError
from aeorsync.node.api.accounts.replies import KeyRequest
from aeorsync.wire.json_body import MAX_HANDWRITTEN_SIZE, parse_body


@pytest.mark.parametrize(
    "body", [b'{"label": "a", "label": "b"}', b'{"rules": [{"/a": "--------", "/a": "crudl---"}]}']
)
def test_duplicate_field_with_different_values_is_rejected(body: bytes) -> None:
    with pytest.raises(InvalidFieldError, match="has two values"):
        parse_body(body, KeyRequest)


def test_duplicate_field_with_the_same_value_is_accepted() -> None:
    assert parse_body(b'{"label": "a", "label": "a"}', KeyRequest).label == "a"


@pytest.mark.parametrize("body", [b"[]", b'"label"', b"7", b"null"])
def test_body_that_is_not_an_object_is_rejected(body: bytes) -> None:
    with pytest.raises(InvalidFieldError, match="one JSON object"):
        parse_body(body, KeyRequest)


def test_unknown_field_is_rejected_in_a_long_body_too() -> None:
    long = b'{"label": "%b", "rule": []}' % (b"x" * 2 * MAX_HANDWRITTEN_SIZE)
    with pytest.raises(InvalidFieldError, match="did you mean 'rules'"):
        parse_body(long, KeyRequest)


def test_a_surrogate_in_an_id_is_a_bad_request() -> None:
    class Report(msgspec.Struct, forbid_unknown_fields=True):
        user_id: UUID

    data = rb'{"newer": 1, "user_id": "000000\ud800"}'
    with pytest.raises(BadRequestError):
        parse_body(data, Report, is_lenient=True)
