"""Revokes the access that a lost data folder still gives after a key rotation. Blocking.

    in the lost folder                      the cleanup
    ------------------                      -----------
    a root key, which can join a node and   revokes all root keys, with their sessions
    so fetch the new signing key
    the key that link URLs derive from      revokes all public links
    the id and addresses of a member        removes that member, and stops calling all nodes that
                                            were not kept, because each call carries a peer token

Each node does this itself, before it serves a request or calls a peer with the new key. Waiting
for the revocations to replicate would leave the node exposed meanwhile. Each step can be repeated.
"""

from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.rotation import Cleanup
from aeorsync.core.auth.tokens import ROOT
from aeorsync.node.cluster.peers.records import (
    LOST_ADDRESSES,
    DisconnectedNodes,
    PeerConnectionRecord,
    PeerConnectionStore,
    RemovalSide,
)
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.json_records import RecordEditor
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import CleanupResult


def preview_cleanup(repository: Repository, cleanup: Cleanup) -> CleanupResult:
    """Return the keys and links that `apply_cleanup` would revoke, and the peers to pause."""
    accounts, now_ms = Accounts(repository), repository.now_ms()
    new_root_id = None if cleanup.root_key is None else cleanup.root_key.key_id
    keys = [key for key in accounts.all() if not key.is_revoked and key.key_id != new_root_id]
    root_keys = [key for key in keys if _is_root_key(accounts, key)]
    links = [key for key in keys if key.public_link]
    # Expired links are revoked too, but their paths are not reported.
    link_paths = {
        key.public_link.path for key in keys if key.public_link and key.is_usable(now_ms)
    }
    paused_peers = [
        peer
        for peer in _connections_not_kept(repository, cleanup)
        if peer.enabled and peer.node_id not in cleanup.lost
    ]
    return CleanupResult(
        root_keys=tuple(key.key_id for key in root_keys),
        links=tuple(key.key_id for key in links),
        link_paths=tuple(sorted(link_paths)),
        paused_peers=tuple(peer.address for peer in paused_peers),
    )


def apply_cleanup(repository: Repository, cleanup: Cleanup) -> CleanupResult:
    """Revoke the keys and links, and cut off the nodes that were not kept; durable on return."""
    exposed = preview_cleanup(repository, cleanup)
    _revoke_keys(repository, exposed, cleanup.root_key)
    _record_lost_addresses(repository, cleanup)
    _cut_off_nodes(repository, cleanup)
    return exposed


def _is_root_key(accounts: Accounts, key: KeyRecord) -> bool:
    if key.user_id != ROOT or key.is_grant or key.public_link:
        return False
    access = accounts.access(key)
    return access is not None and access.is_unrestricted


def _revoke_keys(
    repository: Repository, exposed: CleanupResult, new_root_key: KeyRecord | None
) -> None:
    accounts = Accounts(repository)

    def operation(keys: RecordEditor[KeyRecord]) -> None:
        accounts.revoke_in(keys, [*exposed.root_keys, *exposed.links])
        if new_root_key is not None and keys.get(new_root_key.key_id) is None:
            keys.put(new_root_key.key_id, new_root_key)

    accounts.keys.commit(operation).result()


def _connections_not_kept(repository: Repository, cleanup: Cleanup) -> list[PeerConnectionRecord]:
    connections = PeerConnectionStore(repository).load_all()
    return [peer for peer in connections if peer.node_id not in cleanup.kept]


def _record_lost_addresses(repository: Repository, cleanup: Cleanup) -> None:
    """Record the addresses of the nodes that were not kept. Only a user may add them again."""
    addresses = set(LOST_ADDRESSES.read(repository) or ())
    for peer in _connections_not_kept(repository, cleanup):
        addresses.update((peer.address, *peer.others))
    for node_id, metadata in NodeMetadataStore(repository).all().items():
        if node_id not in cleanup.kept:
            addresses.update(metadata.addresses)
    LOST_ADDRESSES.write(repository, frozenset(addresses))


def _cut_off_nodes(repository: Repository, cleanup: Cleanup) -> None:
    """Remove the lost nodes, and disconnect those that are listed as neither lost nor kept."""
    members, store = Members(repository), PeerConnectionStore(repository)
    members_not_kept = set(members.current_ids()) - cleanup.kept.keys() - {repository.head.node}
    for node_id in members_not_kept:
        if node_id in cleanup.lost:
            members.remove(node_id)
        else:
            # `THERE` lets the mesh reconnect once that node calls with the new key.
            DisconnectedNodes(repository).add(node_id, RemovalSide.THERE)
    for peer in _connections_not_kept(repository, cleanup):
        if peer.node_id in cleanup.lost:
            store.remove(peer)
        else:
            store.save(replace(peer, enabled=False))
