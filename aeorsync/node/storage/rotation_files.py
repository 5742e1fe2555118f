"""The files through which ``aeorsync key rotate`` and a running node communicate. Blocking.

    DATA/node.key         this node's private node key (`core.auth.rotation`)
    DATA/node-keys.json   the members, their public node keys, and the last cleanup
    DATA/rotation.json    a rotation that the next start completes, like ``join.json``

No request can start a rotation, because someone who has stolen the signing key can send any
request that root can. Only someone who can write to the data folder can start one. These files are
not replicated, and backups omit them.
"""

from pathlib import Path
from typing import Final, Literal
from uuid import UUID

import msgspec

from aeorsync.core.auth.rotation import NODE_KEY_SIZE, Cleanup, Rotation
from aeorsync.errors import StartupError
from aeorsync.node.storage.data_folder import DATA_UNUSABLE
from aeorsync.runtime import presence, randomness, state_files
from aeorsync.runtime.durable import sync_folder, write_atomically
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files

_PENDING_FILE: Final = "rotation.json"
_NODE_KEY_FILE: Final = "node.key"
_KNOWN_NODES_FILE: Final = "node-keys.json"
FILE_NAMES: Final = (_PENDING_FILE, _NODE_KEY_FILE, _KNOWN_NODES_FILE)


class KnownMember(msgspec.Struct, frozen=True):
    """Another node of the cluster."""

    name: str
    joined_at: int  # in milliseconds since the Unix epoch
    is_removed: bool = False


class Pin(msgspec.Struct, frozen=True):
    """The first node key that a member has published under a signing key."""

    key: bytes | None  # None if the member has none, or has published two different ones
    cluster: str = ""  # fingerprint of the signing key with which the member has signed it, if any


class CleanupResult(msgspec.Struct, frozen=True):
    """What a cleanup has ended on one node."""

    root_keys: tuple[UUID, ...]
    links: tuple[UUID, ...]
    link_paths: tuple[str, ...]
    paused_peers: tuple[str, ...]  # addresses


class LastRotation(msgspec.Struct, frozen=True):
    """The last cleanup of this node."""

    cluster: str  # fingerprint of the new signing key
    cleanup: Cleanup
    result: CleanupResult


class NodeKeyChange(msgspec.Struct, frozen=True):
    """Records that this node has lost the node key that it had published, as in a restore."""

    cluster: str  # fingerprint of the signing key that was in use
    at: int  # in milliseconds since the Unix epoch


class KnownNodes(msgspec.Struct, frozen=True):
    """The content of ``node-keys.json``."""

    format: Literal[1] = 1
    node_id: int = 0
    cluster: str = ""  # fingerprint of the signing key with which this node last ran
    members: dict[int, KnownMember] = {}
    pins: dict[int, Pin] = {}
    last_rotation: LastRotation | None = None
    node_key_change: NodeKeyChange | None = None

    def current_members(self) -> dict[int, KnownMember]:
        """Return the other members that were not removed."""
        return {node: member for node, member in self.members.items() if not member.is_removed}

    def node_keys(self) -> dict[int, bytes]:
        """Return the trusted node keys, by node id. Those of removed members are not trusted."""
        removed = {node_id for node_id, member in self.members.items() if member.is_removed}
        keys = {node_id: pin.key for node_id, pin in self.pins.items() if pin.key}
        return {node_id: key for node_id, key in keys.items() if node_id not in removed}

    def distrusting_ids(self) -> set[int]:
        """Return the members that pinned an earlier key of this node, and ignore its notices."""
        change = self.node_key_change
        if change is None or change.cluster != self.cluster:
            return set()
        return {node for node, member in self.members.items() if member.joined_at <= change.at}

    def has_confirmed(self, node_id: int, cluster: str) -> bool:
        """Return whether a node has shown that it uses the signing key with this fingerprint."""
        if node_id == self.node_id:
            return self.cluster == cluster
        return node_id in self.pins and self.pins[node_id].cluster == cluster

    def unconfirmed_ids(self, cluster: str) -> list[int]:
        """Return the members that have yet to confirm the rotation to the key ``cluster``."""
        rotation = self.last_rotation
        if rotation is None or rotation.cluster != cluster:
            return []
        return sorted(
            node for node in self.current_members() if not self.has_confirmed(node, cluster)
        )


class _StoredRotation(msgspec.Struct, frozen=True):
    """The content of ``rotation.json``."""

    format: Literal[1]
    rotation: Rotation


class RotationFiles:
    """Reads and writes the rotation files of one data folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.pending_path = folder / _PENDING_FILE
        self._node_key_path = folder / _NODE_KEY_FILE
        self._known_path = folder / _KNOWN_NODES_FILE

    def load_or_create_node_key(self) -> bytes:
        """Return the private node key. A missing or damaged one is replaced."""
        try:
            node_key = state_files.read(self._node_key_path, bytes)
        except StateFileError as error:  # the key may be intact, so it must stay
            raise error.os_error or error from None
        if node_key is not None and len(node_key) == NODE_KEY_SIZE:
            return node_key
        return self.replace_node_key()

    def replace_node_key(self) -> bytes:
        """Store a new private node key durably, and return it."""
        node_key = randomness.token_bytes(NODE_KEY_SIZE)
        self.save_node_key(node_key)
        return node_key

    def save_node_key(self, node_key: bytes) -> None:
        """Replace the private node key; durable on return."""
        self._write(self._node_key_path, node_key)

    def read_known_nodes(self) -> KnownNodes:
        """Return what this node has recorded about the others."""
        remedy = "Remove it. The node then trusts the keys that the other nodes publish now"
        return _read(self._known_path, KnownNodes, remedy) or KnownNodes()

    def save_known_nodes(self, known: KnownNodes) -> None:
        """Replace the record of the other nodes; durable on return."""
        self._write(self._known_path, msgspec.json.encode(known))

    def read_pending(self) -> Rotation | None:
        """Return the rotation that is not completed yet, or None."""
        remedy = "It records an unfinished change of the signing key. Remove it, and rotate again"
        stored = _read(self.pending_path, _StoredRotation, remedy)
        return None if stored is None else stored.rotation

    def begin(self, rotation: Rotation) -> bool:
        """Store a rotation durably. Return False, and store nothing, if another is pending."""
        staged = self.pending_path.with_name(f".rotation.{randomness.token_hex(8)}.new")
        self._write(staged, msgspec.json.encode(_StoredRotation(1, rotation)))
        try:
            files.rename_no_replace(staged, self.pending_path)
        except FileExistsError:
            files.remove(staged)
            return False
        sync_folder(self._folder)
        return True

    def remove_pending(self) -> None:
        """Remove the pending rotation if there is one; durable on return."""
        self._remove(self.pending_path)

    def remove_all(self) -> None:
        """Remove all of these files; durable on return."""
        for name in FILE_NAMES:
            self._remove(self._folder / name)

    def _remove(self, path: Path) -> None:
        if presence.exists(path):
            files.remove(path)
            sync_folder(self._folder)

    def _write(self, path: Path, data: bytes) -> None:
        write_atomically(path, data)
        files.restore_ownership(self._folder, [path])  # root may run the command for a service


def _read[T](path: Path, shape: type[T], remedy: str) -> T | None:
    try:
        return state_files.read_json(path, shape)
    except StateFileError as error:
        if error.os_error:
            raise StartupError(error.message, DATA_UNUSABLE) from error
        text = f"{path} is damaged or from a newer version; nothing was changed. {remedy}"
        raise StartupError(text, DATA_UNUSABLE) from error
