"""The fixed keys of a rotation in a cluster of three nodes, one of which is lost."""

from uuid import UUID

from aeorsync.core.auth.api_keys import KeyRecord, digest, make_key_text
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.auth.rotation import Cleanup, public_node_key
from aeorsync.core.auth.tokens import ROOT, SigningKey
from aeorsync.node.storage.rotation_files import KnownMember, KnownNodes, Pin

OLD, NEW = SigningKey(b"o" * 32), SigningKey(b"n" * 32)
SENDER, RECEIVER, LOST = 1, 2, 3
NODE_KEYS = {node_id: bytes([10 * node_id]) * 32 for node_id in (SENDER, RECEIVER, LOST)}
PINS = {node_id: public_node_key(key) for node_id, key in NODE_KEYS.items()}
_NEW_ROOT_ID = UUID(int=1 << 100)
NEW_ROOT_KEY = make_key_text(_NEW_ROOT_ID, b"r" * 32)
NEW_ROOT_RECORD = KeyRecord(
    key_id=_NEW_ROOT_ID,
    key_hash=digest(NEW_ROOT_KEY).hex(),
    user_id=ROOT,
    created_at=1,
    expires_at=NEVER_MS,
)
CLEANUP = Cleanup({SENDER: PINS[SENDER], RECEIVER: PINS[RECEIVER]}, (LOST,), NEW_ROOT_RECORD)


def known_nodes(own_id: int) -> KnownNodes:
    """Return what one of the nodes knows of the others before the rotation."""
    others = [node_id for node_id in PINS if node_id != own_id]
    return KnownNodes(
        node_id=own_id,
        cluster=OLD.fingerprint,
        members={node_id: KnownMember(str(node_id), 1) for node_id in others},
        pins={node_id: Pin(PINS[node_id], OLD.fingerprint) for node_id in others},
    )
