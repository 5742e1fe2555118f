"""Separates a node from its cluster; the node keeps its files and runs standalone.

The node gets a new id, because the old id identifies a member of that cluster. That member was
either removed permanently, or still runs on the machine that this data folder was copied from.
With the new id, the node can join again with its files, like any other node.

`find_orphans` reports beforehand which folders and files depend on the node.
"""

from typing import Final

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import from_key
from aeorsync.core.plurals import format_count, join_first
from aeorsync.core.policies import has_writer, to_glob
from aeorsync.node.cluster.members.absence import NO_CONTACT_SINCE, end_absence
from aeorsync.node.cluster.peers.records import DisconnectedNodes, PeerConnectionStore
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.members import JOINING, REMOVED, Members
from aeorsync.node.storage.records.placement import EVERYWHERE
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.node.storage.signing_key import JOINED, replace_key_on_leave
from aeorsync.wire.members import Orphans

MAX_EXAMPLES: Final = 10


def make_standalone(folder: DataFolder, repository: Repository) -> SigningKey:
    """Remove all peer connections and members, and make a new node id and signing key. Blocking.

    The key is replaced first: a node that is interrupted and still has the old one would be
    connected again by the mesh. Calling this again completes it.
    """
    folder.remove_granted_join()
    RotationFiles(folder.path).remove_all()  # a copied folder has the node key of its original
    key = replace_key_on_leave(folder, repository)
    store = PeerConnectionStore(repository)
    for connection in store.load_all():
        store.remove(connection)
    removed_peers = DisconnectedNodes(repository)
    for node_id in removed_peers.all():
        removed_peers.remove(node_id)
    for address in JOINED.all(repository):
        JOINED.at(address).remove(repository)
    JOINING.remove(repository)
    NO_CONTACT_SINCE.remove(repository)
    end_absence(repository)  # the old cluster's deletions no longer apply
    _assign_new_node_id(repository)
    Members(repository).leave()
    REMOVED.remove(repository)
    return key


def _assign_new_node_id(repository: Repository) -> None:
    """Give the node a new id with the same write access. Durable on return."""
    old, new = repository.head.node, new_node_id()

    def operation(draft: Draft) -> None:
        repository.policies.add_writer(draft, new, like=old)
        draft.set_node_id(new)

    repository.commit(operation, alone=True).result()


def find_orphans(repository: Repository, node_id: int, *other_ids: int) -> Orphans:
    """Return what a node would leave behind if it left now, together with any others.

    Blocking; where folders limit their copies, it reads the names of all files.
    """
    placement = repository.placement
    leaving = frozenset((node_id, *other_ids))
    gone = Members(repository).removed_or_former_ids() | placement.roles.leaving_nodes() - leaving
    unwritten = [
        to_glob(folder)
        for folder, policy in repository.policies.table.applied.items()
        if policy.writers
        and has_writer(policy.writers, gone)
        and not has_writer(policy.writers, gone | leaving)
    ]
    unkept = [
        to_glob(folder)
        for folder, rule in placement.rules().items()
        if rule != EVERYWHERE and not all(placement.placement_map(rule, leaving).partitions)
    ]
    count = size = 0
    examples: list[str] = []
    if placement.is_limited:
        with repository.view() as view:
            for key, data in view.walk():
                version = decode_winner(data)
                path = from_key(key)
                holders = placement.holders(path) if version.is_file else None
                if holders and leaving.issuperset(holders):
                    count, size = count + 1, size + version.content.size
                    examples += [path] if count <= MAX_EXAMPLES else []
    return Orphans(tuple(unwritten), tuple(unkept), count, size, tuple(examples))


def describe_orphans(found: Orphans, name: str) -> list[str]:
    """Return the warnings about what a node would leave behind, if any."""
    lines = []
    if found.unwritten:
        lines.append(
            f"{name} is the last node that may change {', '.join(found.unwritten)}. No node "
            "can write there until you choose another writer that has the files: aeorsync "
            "policies set FOLDER --writers NODE."
        )
    if found.unkept:
        lines.append(
            f"No other node would keep all files of {', '.join(found.unkept)}: see aeorsync"
            " policies list."
        )
    if found.files:
        few = join_first(found.examples, 3, found.files)
        count = format_count(found.files, "file is", "files are")
        lines.append(
            f"{count} on {name} alone ({few}). To copy them to other nodes "
            "first: aeorsync cluster leave --url ITS_URL."
        )
    return lines
