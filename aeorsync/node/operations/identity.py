"""Detaches a stopped node from its cluster, or replaces its root keys."""

from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

from aeorsync.errors import StartupError
from aeorsync.node.cluster.members.join import count_cluster_contents
from aeorsync.node.cluster.members.leave import describe_orphans, find_orphans, make_standalone
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.runtime import presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.durable import write_atomically
from aeorsync.system import files


class Departure(NamedTuple):
    """The result of leaving a cluster. Clusters are named by their fingerprints."""

    old_cluster: str  # or the words "whose key is lost"
    new_cluster: str
    old_node_id: int
    new_node_id: int
    contents: str  # describes the node's files, keys and users; empty if it has none
    had_key: bool  # whether the old signing key was in the data folder


def leave_cluster(folder: DataFolder, confirm: Callable[[str, list[str]], None]) -> Departure:
    """Make a node the only one of a new cluster.

    ``confirm`` receives the old cluster and the warnings, and may raise an error to refuse.
    """
    folder.check_initialized()
    had_key = folder.has_key
    with closing(open_repository(folder, new_node_id())) as repository:
        try:
            old = folder.read_signing_key().fingerprint
        except StartupError:
            old = "whose key is lost"
        node_id = repository.head.node
        warnings = describe_orphans(find_orphans(repository, node_id), f"node {node_id}")
        if repository.placement.is_limited or repository.placement.has_missing_content:
            warnings.append(
                "This node may lack the content of files that other nodes store. After leaving, "
                "it cannot read those files."
            )
        confirm(old, warnings)
        new = make_standalone(folder, repository).fingerprint
        contents = str(count_cluster_contents(repository))
        return Departure(old, new, node_id, repository.head.node, contents, had_key)


def reset_root_keys(folder: DataFolder, confirm: Callable[[], None]) -> tuple[str, int]:
    """Revoke all root keys. Return a new one, and how many were revoked.

    The caller shows the key before it calls `replace_root_key_file`, which may fail.
    """
    folder.check_initialized()
    with closing(open_repository(folder, new_node_id())) as repository:
        confirm()
        return Accounts(repository).reset_root(SystemClock().now_ms())


def replace_root_key_file(folder: DataFolder, root_key: str) -> None:
    """Write a new root key to ``root.key``, unless the owner has removed that file."""
    if presence.exists(folder.root_key_path):
        write_atomically(folder.root_key_path, f"{root_key}\n".encode())
        files.restore_ownership(folder.path, [folder.root_key_path])
