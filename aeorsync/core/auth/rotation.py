"""The public notice in which a new signing key reaches chosen nodes, and nobody else.

Whoever has a lost data folder has the old signing key, so that key cannot protect the new one.
Each node therefore has a *node key* (X25519), which is neither replicated nor backed up. A notice
has one box for each node that is kept. Each layer of a box has one purpose:

    signed with the old signing key   a node key that is lost later cannot replace the new key
    `Box` from sender to receiver     a lost backup, which has no node key, cannot replace any key
    `SealedBox` for the receiver      a lost copy of the sender's node key cannot open the `Box`

A box contains the new signing key and a random secret. That secret decrypts the `Cleanup`, and
authenticates the rest of the notice, so that nobody can alter a notice on its way.
"""

from collections.abc import Mapping
from typing import Final

import msgspec
import nacl.signing
from nacl.exceptions import CryptoError
from nacl.public import Box, PrivateKey, PublicKey, SealedBox
from nacl.secret import Aead

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.tokens import SEED_SIZE, SigningKey
from aeorsync.errors import DECODE_ERRORS

NODE_KEY_SIZE: Final = PrivateKey.SIZE
SECRET_SIZE: Final = Aead.KEY_SIZE
# The signing key also signs tokens, which never begin with these texts.
_NEW_KEY_PREFIX: Final = b"aeorsync next signing key\0"
_NODE_KEY_PREFIX: Final = b"aeorsync node key of %d\0"


class Cleanup(msgspec.Struct, frozen=True):
    """What a node must know to shut out the lost machines before it uses a new signing key."""

    # The public node key of each node that is kept, by node id; None if it is not known.
    kept: dict[int, bytes | None]
    lost: tuple[int, ...]  # ids of the members to remove
    root_key: KeyRecord | None  # replaces all root keys; None if an identity file has the new one


class Notice(msgspec.Struct, frozen=True):
    """The announcement that a signing key was replaced. It contains nothing secret.

    Attributes:
        replaced: Fingerprint of the old signing key.
        sender: Id of the node that made the new key.
        boxes: The new key, encrypted for each node that is kept, by node id.
        cleanup: The encrypted list of the kept and lost nodes, and the new root key's record.
    """

    replaced: str
    sender: int
    boxes: dict[int, bytes]
    cleanup: bytes


class Rotation(msgspec.Struct, frozen=True):
    """A notice with its decrypted content. It is a secret."""

    signing_key: str  # the new seed, base64
    cleanup: Cleanup
    notice: Notice
    # The sender's next node key, because the lost copy may be of its own folder. None elsewhere.
    node_key: bytes | None = None


def public_node_key(node_key: bytes) -> bytes:
    """Return the public half of a node key."""
    return bytes(PrivateKey(node_key).public_key)


def sign_node_key(key: SigningKey, node_id: int, public_key: bytes) -> bytes:
    """Return the statement with which a node shows that it has ``key``, and names its node key.

    ``public_key`` is empty for a node that cannot receive a signing key.
    """
    return _sign(key, _NODE_KEY_PREFIX % node_id, public_key)


def verify_node_key(key: SigningKey, node_id: int, statement: bytes) -> bytes | None:
    """Return the public key of `sign_node_key`, or None if ``key`` did not sign it."""
    public_key = _verify(key, _NODE_KEY_PREFIX % node_id, statement)
    if public_key is None or len(public_key) not in {0, PublicKey.SIZE}:
        return None
    return public_key


def make_notice(  # noqa: PLR0913  # each is a part of the notice
    old: SigningKey,
    new: SigningKey,
    cleanup: Cleanup,
    *,
    sender: int,
    node_key: bytes,
    secret: bytes,
) -> Notice:
    """Return the notice that brings ``new`` to each kept node whose node key is known.

    ``node_key`` is the sender's, and ``secret`` has `SECRET_SIZE` random bytes.
    """
    content = _sign(old, _NEW_KEY_PREFIX, new.seed + secret)
    boxes = {}
    for node_id, public_key in cleanup.kept.items():
        if public_key is not None and node_id != sender:
            receiver = PublicKey(public_key)
            inner_box = Box(PrivateKey(node_key), receiver).encrypt(content)
            boxes[node_id] = bytes(SealedBox(receiver).encrypt(inner_box))
    open_fields = _encode_open_fields(old.fingerprint, sender, boxes)
    encrypted = Aead(secret).encrypt(msgspec.json.encode(cleanup), open_fields)
    return Notice(old.fingerprint, sender, boxes, bytes(encrypted))


def open_notice(
    notice: Notice, key: SigningKey, node_id: int, node_key: bytes, senders: Mapping[int, bytes]
) -> Rotation | None:
    """Decrypt a notice; None unless it replaces ``key``, is intact, and is meant for this node.

    ``senders`` are the public node keys that this node trusts, by node id.
    """
    box, sender_key = notice.boxes.get(node_id), senders.get(notice.sender)
    if notice.replaced != key.fingerprint or box is None or sender_key is None:
        return None
    own_key = PrivateKey(node_key)
    try:
        inner_box = SealedBox(own_key).decrypt(box)
        signed = Box(own_key, PublicKey(sender_key)).decrypt(inner_box)
        content = _verify(key, _NEW_KEY_PREFIX, signed)
        if content is None:
            return None
        seed, secret = content[:SEED_SIZE], content[SEED_SIZE:]
        open_fields = _encode_open_fields(notice.replaced, notice.sender, notice.boxes)
        plain = Aead(secret).decrypt(notice.cleanup, open_fields)
        cleanup = msgspec.json.decode(plain, type=Cleanup)
    except (CryptoError, *DECODE_ERRORS):
        return None
    return Rotation(SigningKey(seed).to_text(), cleanup, notice)


def _encode_open_fields(replaced: str, sender: int, boxes: Mapping[int, bytes]) -> bytes:
    return msgspec.json.encode((replaced, sender, sorted(boxes.items())))


def _sign(key: SigningKey, prefix: bytes, content: bytes) -> bytes:
    return bytes(nacl.signing.SigningKey(key.seed).sign(prefix + content))


def _verify(key: SigningKey, prefix: bytes, signed: bytes) -> bytes | None:
    """Return the content that `_sign` was given with this key and prefix, or None."""
    try:
        message = nacl.signing.SigningKey(key.seed).verify_key.verify(signed)
    except CryptoError:
        return None
    return message.removeprefix(prefix) if message.startswith(prefix) else None
