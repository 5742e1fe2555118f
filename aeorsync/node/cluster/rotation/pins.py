"""Records the members of the cluster, and pins the node key that each of them publishes.

A node publishes its node key in its metadata, signed with the signing key. That statement also
confirms a rotation: only a node that uses the new key can make it.

    the member publishes                            its pin
    --------------------                            -------
    its first key under the current signing key     becomes that key
    another key under the same signing key          has no key any more. The member was restored
                                                    from a backup, or someone poses as it
    nothing under the current signing key           stays as it is
"""

from msgspec.structs import replace

from aeorsync.core.auth.rotation import public_node_key, verify_node_key
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import (
    KnownMember,
    KnownNodes,
    NodeKeyChange,
    Pin,
    RotationFiles,
)


def observe_members(
    known: KnownNodes, repository: Repository, metadata: NodeMetadataStore, key: SigningKey
) -> KnownNodes:
    """Return ``known`` with the current members and their statements. Blocking."""
    own_id, pins = repository.head.node, dict(known.pins)
    for node_id, published in metadata.all().items():
        public_key = verify_node_key(key, node_id, published.signed_node_key)
        if public_key is None or node_id == own_id:
            continue
        # A member that cannot receive a signing key publishes an empty node key.
        published_pin = Pin(public_key or None, key.fingerprint)
        pins[node_id] = _next_pin(pins.get(node_id), published_pin)
    members = list_other_members(repository, metadata)
    return replace(known, node_id=own_id, cluster=key.fingerprint, members=members, pins=pins)


def record_node_key_change(files: RotationFiles, repository: Repository, key: SigningKey) -> None:
    """Record it if this node's key is not the one that it has published. Blocking.

    Call this before the node publishes its metadata, which replaces the earlier statement.
    """
    own_id = repository.head.node
    metadata = NodeMetadataStore(repository).all().get(own_id)
    if metadata is None:
        return
    published = verify_node_key(key, own_id, metadata.signed_node_key)
    if published is None or published == public_node_key(files.load_or_create_node_key()):
        return
    change = NodeKeyChange(key.fingerprint, repository.now_ms())
    files.save_known_nodes(replace(files.read_known_nodes(), node_key_change=change))


def list_other_members(
    repository: Repository, metadata: NodeMetadataStore
) -> dict[int, KnownMember]:
    """Return the other members, including removed ones, by node id. Blocking."""
    names = metadata.names()
    return {
        node_id: KnownMember(names.get(node_id, str(node_id)), member.joined_at, member.is_removed)
        for node_id, member in Members(repository).all().items()
        if node_id != repository.head.node
    }


def _next_pin(pinned: Pin | None, published: Pin) -> Pin:
    """Apply the first two rows of the table in the module docstring."""
    if pinned is None or pinned.cluster != published.cluster:
        return published
    if pinned.key != published.key:
        return Pin(key=None, cluster=pinned.cluster)
    return pinned
