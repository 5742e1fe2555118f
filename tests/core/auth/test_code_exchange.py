"""Two machines agree on a secret if both have the same code."""

import pytest

from aeorsync.core.auth.code_exchange import MESSAGE_SIZE, KeyExchange, SharedSecret
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.errors import BadRequestError
from tests.support.seeded import seeded_bytes

CODE = InvitationCode(7, "river-lamp")


def run_exchange(
    ours: InvitationCode, theirs: InvitationCode
) -> tuple[SharedSecret, SharedSecret]:
    host = KeyExchange(ours, is_host=True, random=seeded_bytes)
    guest = KeyExchange(theirs, is_host=False, random=seeded_bytes)
    messages = guest.message, host.message
    return host.derive_secret(messages[0]), guest.derive_secret(messages[1])


def test_with_the_same_code_each_side_decrypts_only_the_other_sides_messages() -> None:
    host, guest = run_exchange(CODE, CODE)
    assert host.decrypt(guest.encrypt(b"to the node")) == b"to the node"
    assert guest.decrypt(host.encrypt(b"to the laptop")) == b"to the laptop"
    assert host.decrypt(host.encrypt(b"sent back")) is None
    assert host.decrypt(b"") is None


@pytest.mark.parametrize(
    "other", [InvitationCode(7, "river-lake"), InvitationCode(8, "river-lamp")]
)
def test_decryption_fails_with_a_different_code(other: InvitationCode) -> None:
    host, guest = run_exchange(CODE, other)
    assert host.decrypt(guest.encrypt(b"x")) is None
    assert guest.decrypt(host.encrypt(b"x")) is None


def test_invalid_exchange_message_is_rejected() -> None:
    mine = KeyExchange(CODE, is_host=True, random=seeded_bytes).message
    for message in (b"", b"A" * 32, b"A" + bytes(32), b"A" + b"\xff" * 32, b"X" * 33, mine):
        with pytest.raises(BadRequestError):
            KeyExchange(CODE, is_host=True, random=seeded_bytes).derive_secret(message)
    assert len(mine) == MESSAGE_SIZE
