"""A stored response can be decrypted only by its sender, whichever release stored it."""

import pytest

from aeorsync.core.stored_responses import NONCE_SIZE, RETENTION_MS, RecordedResponse, ResponseKey

NOW = 1_700_000_000
RESPONSE_KEY = ResponseKey.derive(bytes(16), "id")
RESPONSE = RecordedResponse(NOW, b"said", 201, {"etag": '"x"'}, b"body")
LONG = RecordedResponse(NOW, b"said", 201, {"etag": '"x"'}, b"body" * 2000)
RECORD = bytes(NONCE_SIZE) + bytes.fromhex(
    "b56d29f411e362bce08448a301a4f89ece4fb13546decc359786278b818da6a92828e260b7643d41f04327dec64f08"
)
"""Made with OpenSSL, as nodes did before."""


def test_record_format_matches_earlier_releases() -> None:
    assert RESPONSE_KEY.encrypt(RESPONSE, bytes(NONCE_SIZE)) == RECORD
    assert RESPONSE_KEY.decrypt(RECORD, NOW) == RESPONSE


def test_long_response_is_stored_compressed() -> None:
    record = RESPONSE_KEY.encrypt(LONG, bytes(NONCE_SIZE))
    assert len(record) < 200
    assert RESPONSE_KEY.decrypt(record, NOW) == LONG


def test_record_is_unreadable_for_other_senders_and_after_expiry() -> None:
    assert ResponseKey.derive(bytes(16), "other").decrypt(RECORD, NOW) is None
    assert ResponseKey.derive(b"x" * 16, "id").decrypt(RECORD, NOW) is None
    assert RESPONSE_KEY.decrypt(RECORD, NOW + RETENTION_MS + 1) is None


@pytest.mark.parametrize("size", [0, 1, 11, 12, 13, 27, 28, 29, len(RECORD) - 1])
def test_truncated_record_is_ignored(size: int) -> None:
    assert RESPONSE_KEY.decrypt(RECORD[:size], NOW) is None


def test_damaged_record_is_ignored() -> None:
    for at in range(len(RECORD)):
        damaged = bytearray(RECORD)
        damaged[at] ^= 1
        assert RESPONSE_KEY.decrypt(bytes(damaged), NOW) is None
