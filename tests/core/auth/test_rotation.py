"""Who can open, make or alter the notice of a new signing key."""

import pytest
from msgspec.structs import replace
from nacl.exceptions import CryptoError
from nacl.public import Box, PrivateKey, PublicKey, SealedBox

from aeorsync.core.auth.rotation import (
    Cleanup,
    make_notice,
    open_notice,
    public_node_key,
    sign_node_key,
    verify_node_key,
)
from aeorsync.core.auth.tokens import SigningKey

OLD, NEW, OTHER = (SigningKey(bytes([number]) * 32) for number in (1, 2, 3))
SENDER, KEPT, ALSO_KEPT, LOST = 1, 2, 3, 4
NODE_KEYS = {node: bytes([10 * node]) * 32 for node in (SENDER, KEPT, ALSO_KEPT, LOST)}
PINS = {node: public_node_key(key) for node, key in NODE_KEYS.items()}
CLEANUP = Cleanup({node: PINS[node] for node in (SENDER, KEPT, ALSO_KEPT)}, (LOST,), None)


def notice_from(node_key=NODE_KEYS[SENDER], old=OLD, cleanup=CLEANUP):
    return make_notice(old, NEW, cleanup, sender=SENDER, node_key=node_key, secret=b"s" * 32)


def opened_by(node, notice, key=OLD):
    return open_notice(notice, key, node, NODE_KEYS[node], PINS)


def test_each_kept_node_gets_the_new_key_and_the_cleanup():
    for node in (KEPT, ALSO_KEPT):
        rotation = opened_by(node, notice_from())
        assert (rotation.signing_key, rotation.cleanup) == (NEW.to_text(), CLEANUP)


def test_the_lost_node_opens_no_box():
    notice = notice_from()
    assert opened_by(LOST, notice) is None
    assert open_notice(notice, OLD, KEPT, NODE_KEYS[LOST], PINS) is None


def test_a_lost_copy_of_the_senders_node_key_opens_no_box():
    notice = notice_from()
    assert notice.boxes.keys() == {KEPT, ALSO_KEPT}
    with pytest.raises(CryptoError):
        Box(PrivateKey(NODE_KEYS[SENDER]), PublicKey(PINS[KEPT])).decrypt(notice.boxes[KEPT])


def test_the_signing_key_alone_cannot_replace_itself():
    assert opened_by(KEPT, notice_from(node_key=b"t" * 32)) is None


def test_a_node_key_alone_cannot_replace_the_signing_key():
    forged = replace(notice_from(old=OTHER), replaced=OLD.fingerprint)
    assert opened_by(KEPT, forged) is None


def test_a_node_key_alone_cannot_read_the_new_key():
    notice, own_key = notice_from(), PrivateKey(NODE_KEYS[KEPT])
    inner_box = SealedBox(own_key).decrypt(notice.boxes[KEPT])
    assert NEW.seed not in Box(own_key, PublicKey(PINS[SENDER])).decrypt(inner_box)


def test_a_notice_cannot_be_replayed_to_a_node_with_a_later_key():
    assert opened_by(KEPT, notice_from(), key=OTHER) is None
    assert opened_by(KEPT, replace(notice_from(), replaced=OTHER.fingerprint), key=OTHER) is None


def test_a_notice_without_the_box_of_another_node_is_not_followed():
    notice = notice_from()
    assert opened_by(KEPT, replace(notice, boxes={KEPT: notice.boxes[KEPT]})) is None


def test_a_notice_with_any_changed_byte_is_not_followed():
    def variants(data):
        return [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in range(len(data))]

    notice = notice_from()
    changed = [replace(notice, cleanup=data) for data in (b"", *variants(notice.cleanup))]
    for node, box in notice.boxes.items():
        changed += [
            replace(notice, boxes={**notice.boxes, node: data}) for data in (b"", *variants(box))
        ]
    assert not any(opened_by(KEPT, variant) for variant in changed)


def test_a_published_node_key_counts_only_for_its_node_and_signing_key():
    statement = sign_node_key(NEW, KEPT, PINS[KEPT])
    assert verify_node_key(NEW, KEPT, statement) == PINS[KEPT]
    assert verify_node_key(NEW, LOST, statement) is None
    assert verify_node_key(OLD, KEPT, statement) is None
    assert verify_node_key(NEW, KEPT, b"") is None
    assert verify_node_key(NEW, KEPT, sign_node_key(NEW, KEPT, b"short")) is None
    assert verify_node_key(NEW, KEPT, sign_node_key(NEW, KEPT, bytes(32))) is None
