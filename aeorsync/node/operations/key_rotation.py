"""Replaces the signing key of a cluster whose nodes keep running.

A rotation is stored in the data folder. A running node completes it and sends it to the others.
The same folder then records which nodes have confirmed the new key.
"""

import sqlite3
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Final, Literal

from aeorsync.config.values import CommandError, Exit
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.rotation import (
    NODE_KEY_SIZE,
    SECRET_SIZE,
    Cleanup,
    Rotation,
    make_notice,
    public_node_key,
)
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import AeorError, StartupError, UnavailableError
from aeorsync.node.cluster.rotation.completion import complete_rotation
from aeorsync.node.cluster.rotation.pins import observe_members, record_node_key_change
from aeorsync.node.operations import remaining_tasks
from aeorsync.node.operations.identity import replace_root_key_file
from aeorsync.node.operations.lost_nodes import NodeChoice, describe_lost_data, names_to_remove
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.backup.inspection import inspect_running_node
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import KnownNodes, RotationFiles
from aeorsync.node.storage.signing_key import is_last_key
from aeorsync.runtime import presence, randomness
from aeorsync.runtime.clock import SystemClock, sleep

_POLL_S: Final = 0.2
THIS_NODE: Final = "this node"
NodeState = Literal["done", "waiting", "by hand"]  # the values appear in JSON output
_KEY_ELSEWHERE_MESSAGE: Final = (
    "the signing key of this node is not in {data}; nothing was changed. With an identity file "
    "or a shared store, stop the node and use aeorsync key import --revoke"
)
_INTERRUPTED_MESSAGE: Final = (
    "{data} cannot be written to, but the rotation has begun, so keep the new root key. Once the "
    "disk works, start the node, which completes the rotation"
)


@contextmanager
def prepare_rotation(folder: DataFolder) -> Iterator[KeyRotation]:
    """Make the new keys. If the node is stopped, it cannot start until the block ends."""
    # Every node creates ledger.sqlite3 when it starts, wherever its key and its store are.
    if not folder.has_key and presence.exists(folder.path / "ledger.sqlite3"):
        raise StartupError(_KEY_ELSEWHERE_MESSAGE.format(data=folder.path), Exit.DATA_UNUSABLE)
    folder.check_initialized()
    old = folder.read_signing_key()
    with _open_if_stopped(folder) as repository:
        yield KeyRotation(folder, repository, old)


class KeyRotation:
    """The steps of a rotation: `begin`, `apply_to_this_node`, and then `wait_for_nodes`."""

    def __init__(self, folder: DataFolder, repository: Repository | None, old: SigningKey) -> None:
        """``repository`` is None for a running node."""
        self._folder = folder
        self._files = RotationFiles(folder.path)
        self._repository = repository
        self._old = old
        self.new = folder.generate_signing_key()
        self.root_key, self._root_record = new_root_key(SystemClock().now_ms())
        self.known = _refresh_known_nodes(folder, repository, old)
        self.is_node_running = repository is None

    def inspect_data(self, choice: NodeChoice) -> tuple[list[str], list[str]]:
        """Return the warnings about what only the lost nodes had, and the tasks for their access.

        A rotation is urgent, so data that cannot be read does not prevent it.
        """
        lost_names = names_to_remove(self.known.members, choice.lost)
        repository = self._repository
        try:
            with ExitStack() as stack:
                if repository is None:
                    repository = stack.enter_context(inspect_running_node(self._folder.path))
                lost_data = describe_lost_data(repository, lost_names)
                return lost_data, remaining_tasks.find_access_tasks(repository, choice.lost)
        except (AeorError, OSError, sqlite3.Error) as error:
            warnings = [
                f"Some files may exist only on {name}. That could not be checked: {error}"
                for name in lost_names.values()
            ]
            return warnings, [remaining_tasks.UNNAMED_DEVICE_TASK]

    def begin(self, choice: NodeChoice) -> Rotation:
        """Store the rotation. From now on the node will complete it, so `root_key` is needed."""
        if self._folder.read_signing_key() != self._old:
            raise CommandError("another rotation has just replaced the key; nothing was changed")
        keys = (self._old, self.new)
        try:
            rotation = make_rotation(self._files, self.known, keys, choice, self._root_record)
            has_begun = _store_rotation(self._files, rotation)
        except OSError as error:
            text = (
                f"{self._folder.path} cannot be written to: {error.strerror}; nothing was changed"
            )
            raise StartupError(text, Exit.DATA_UNUSABLE) from error
        if not has_begun:
            raise _unfinished_rotation_error()
        return rotation

    def apply_to_this_node(self) -> None:
        """Update ``root.key``, and complete the rotation unless the running node does that."""
        try:
            replace_root_key_file(self._folder, self.root_key)
            if self._repository is not None:
                complete_rotation(self._folder, self._repository)
                _refresh_known_nodes(self._folder, self._repository, self.new)
        except (OSError, UnavailableError) as error:
            text = _INTERRUPTED_MESSAGE.format(data=self._folder.path)
            raise StartupError(text, Exit.DATA_UNUSABLE) from error

    def wait_for_nodes(self, awaited: Collection[int], wait_s: float) -> None:
        """Wait until the nodes with these ids have confirmed the new key, or the time is up."""
        clock = SystemClock()
        deadline = clock.monotonic() + wait_s
        while clock.monotonic() < deadline:
            known = self._files.read_known_nodes()
            if all(known.has_confirmed(node_id, self.new.fingerprint) for node_id in awaited):
                return
            sleep(_POLL_S)


def find_nodes_by_hand(known: KnownNodes, choice: NodeChoice) -> dict[int, str]:
    """Return the kept nodes that cannot receive the new key, each with the reason."""
    safe_keys, distrusting = _safe_node_keys(known, choice), known.distrusting_ids()
    reasons = {}
    for node_id in choice.kept:
        if node_id in distrusting:
            reasons[node_id] = "this node was restored from a backup, so it cannot prove who it is"
        elif node_id not in safe_keys:
            reasons[node_id] = (
                "it was restored or copied, keeps its key outside its data folder, or has never "
                "synced with this node"
            )
    return reasons


def _store_rotation(files: RotationFiles, rotation: Rotation) -> bool:
    """Store a rotation, and return False if another one is pending.

    A write can fail after the file is in place. The node would then complete the rotation, so
    `OSError` is raised only if the rotation cannot be read back.
    """
    try:
        return files.begin(rotation)
    except OSError:
        if files.read_pending() != rotation:
            raise
        return True


@contextmanager
def _open_if_stopped(folder: DataFolder) -> Iterator[Repository | None]:
    """Open the data of a stopped node, so that it cannot start meanwhile; None if it runs."""
    try:
        repository = open_repository(folder, new_node_id())
    except StartupError as error:
        if error.exit_code != Exit.DATA_LOCKED:
            raise
        repository = None
    if repository is None:
        yield None
        return
    with closing(repository):
        yield repository


def _refresh_known_nodes(
    folder: DataFolder, repository: Repository | None, key: SigningKey
) -> KnownNodes:
    """Return what a node knows of the others. For a stopped node, update that record first."""
    files = RotationFiles(folder.path)
    if presence.exists(files.pending_path):
        raise _unfinished_rotation_error()
    known = files.read_known_nodes()
    if repository is not None:
        if not is_last_key(repository, key):
            raise StartupError(_KEY_ELSEWHERE_MESSAGE.format(data=folder.path), Exit.DATA_UNUSABLE)
        record_node_key_change(files, repository, key)
        metadata = NodeMetadataStore(repository)
        known = observe_members(files.read_known_nodes(), repository, metadata, key)
        files.save_known_nodes(known)
    elif known.cluster != key.fingerprint:
        raise StartupError(
            f"the node in {folder.path} is still starting; nothing was changed. "
            "Stop it, and run this command again",
            Exit.DATA_LOCKED,
        )
    return known


def _unfinished_rotation_error() -> CommandError:
    return CommandError(
        "another rotation is not completed yet; nothing was changed. If the node is not running, "
        "start it"
    )


def _safe_node_keys(known: KnownNodes, choice: NodeChoice) -> dict[int, bytes]:
    """Return the trusted node keys that no lost node has, by node id."""
    # A lost node whose folder began as a copy may have the node key of its original.
    exposed_keys = {known.pins[node_id].key for node_id in choice.lost if node_id in known.pins}
    return {node_id: key for node_id, key in known.node_keys().items() if key not in exposed_keys}


def make_rotation(
    files: RotationFiles,
    known: KnownNodes,
    keys: tuple[SigningKey, SigningKey],
    choice: NodeChoice,
    root_key: KeyRecord,
) -> Rotation:
    """Build the rotation from the old to the new signing key, which are the two ``keys``."""
    old, new = keys
    next_node_key = randomness.token_bytes(NODE_KEY_SIZE)
    safe_keys = _safe_node_keys(known, choice)
    # A kept node without a safe node key cannot receive the new key, and must import it by hand.
    kept = {node_id: safe_keys.get(node_id) for node_id in choice.kept}
    kept[known.node_id] = public_node_key(next_node_key)
    cleanup = Cleanup(kept, choice.lost, root_key)
    notice = make_notice(
        old,
        new,
        cleanup,
        sender=known.node_id,
        node_key=files.load_or_create_node_key(),
        secret=randomness.token_bytes(SECRET_SIZE),
    )
    return Rotation(new.to_text(), cleanup, notice, next_node_key)


def node_states(
    known: KnownNodes, rotation: Rotation, cluster: str, by_hand: Collection[int]
) -> dict[str, NodeState]:
    """Return the state of each remaining member, also of one that appeared meanwhile."""
    names = {known.node_id: THIS_NODE}
    for node_id, member in known.members.items():
        is_remaining = not member.is_removed and node_id not in rotation.cleanup.lost
        if is_remaining or node_id in rotation.cleanup.kept:
            # A member that is named "this node" is shown by its id, to keep the names distinct.
            names[node_id] = str(node_id) if member.name == THIS_NODE else member.name
    states: dict[str, NodeState] = {}
    for node_id, name in names.items():
        if known.has_confirmed(node_id, cluster):
            states[name] = "done"
        elif node_id in rotation.cleanup.kept and node_id not in by_hand:
            states[name] = "waiting"
        else:
            states[name] = "by hand"
    return states
