"""A serial says whose certificate it is, and what its revocation covers."""

import pytest

from aeorsync.core.auth.serials import Serial, format_serial, parse_serial, revokes
from aeorsync.errors import BadRequestError

NODE = 0x5F3A_0000_0000_0007


def test_a_serial_keeps_node_key_and_time() -> None:
    serial = Serial(NODE, 1_800_000_000, 1_800_000_500)
    assert Serial.from_int(int(serial)) == serial


@pytest.mark.parametrize(
    ("shown", "is_revoked"),
    [
        (Serial(NODE, 100, 100), True),
        (Serial(NODE, 100, 900), True),  # renewed, with the same key
        (Serial(NODE, 50, 50), True),  # an older key
        (Serial(NODE, 101, 101), False),  # a new key, made by a person
        (Serial(NODE + 1, 100, 100), False),
    ],
)
def test_a_revocation_covers_what_a_node_renews_but_not_its_next_key(
    shown: Serial,
    is_revoked: bool,  # noqa: FBT001
) -> None:
    assert revokes(int(Serial(NODE, 100, 100)), int(shown)) is is_revoked


def test_a_serial_of_another_authority_covers_only_itself() -> None:
    foreign = parse_serial("1769F7D6A")
    assert revokes(foreign, foreign)
    assert not revokes(foreign, foreign - 1)


@pytest.mark.parametrize("text", ["1769f7d6a", "01:76:9F:7D:6A", "0x1769F7D6A", " 01769F7D6A\n"])
def test_a_serial_is_read_as_any_program_prints_it(text: str) -> None:
    assert format_serial(parse_serial(text)) == "01769F7D6A"


@pytest.mark.parametrize("text", ["", "x", "12g4", "1" * 41, "-5", "1_0", "٣"])
def test_invalid_serial_is_rejected(text: str) -> None:
    with pytest.raises(BadRequestError, match="not a certificate serial number"):
        parse_serial(text)
