"""Implements ``aeorsync key rotate``. A separate module, since the stores load slowly.

The command stores a rotation in the data folder. A running node completes it and sends it to the
others. The command then reads from the same folder which nodes have confirmed the new key.
"""

import logging
import sqlite3
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple

from rich.text import Text

from aeorsync.cli.admin import lost_nodes
from aeorsync.cli.node_requests import print_response
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import print_lines
from aeorsync.cli.printing import print_escaped_warning, print_notice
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
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.backup.inspection import inspect_running_node
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import KnownNodes, RotationFiles
from aeorsync.node.storage.signing_key import is_last_key
from aeorsync.runtime import log, presence, randomness
from aeorsync.runtime.clock import SystemClock, sleep
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable

_POLL_S: Final = 0.2
_THIS_NODE: Final = "this node"
_NodeState = Literal["done", "waiting", "by hand"]  # the values appear in JSON output
_STATE_TEXTS: Final = {
    "done": "has the new key",
    "waiting": "has NOT confirmed the new key. If it is off or paused, start it",
    "by hand": "STILL HAS THE OLD KEY, and cannot receive the new one",
}
_CARRY_TASK: Final = (
    "Run aeorsync key export here. Then stop that node, and run aeorsync key import there"
)
_KEY_FILE: Final = "new.key"
_OWN_WAITING_TEXT: Final = (
    "has not finished yet. It does so by itself, at the latest when it starts"
)
_KEY_ELSEWHERE_MESSAGE: Final = (
    "the signing key of this node is not in {data}; nothing was changed. With an identity file "
    "or a shared store, stop the node and use aeorsync key import --revoke"
)
_INTERRUPTED_MESSAGE: Final = (
    "{data} cannot be written to, but the rotation has begun, so keep the new root key. Once the "
    "disk works, start the node, which completes the rotation"
)


class RotateOptions(NamedTuple):
    """The options of the command."""

    keep: list[str]
    lost: list[str]
    wait_s: float
    is_agreed: bool
    as_json: bool


def rotate_key(data: Path, options: RotateOptions) -> None:
    """Begin a rotation in a data folder, and report which nodes have confirmed it."""
    log.set_up("pretty", level=logging.WARNING)  # else it would go to standard output
    folder, files = DataFolder(data), RotationFiles(data)
    # Every node creates ledger.sqlite3 when it starts, wherever its key and its store are.
    if not folder.has_key and presence.exists(data / "ledger.sqlite3"):
        raise StartupError(_KEY_ELSEWHERE_MESSAGE.format(data=data), Exit.DATA_UNUSABLE)
    folder.check_initialized()
    old = folder.read_signing_key()
    new = folder.generate_signing_key()
    root_key, root_record = new_root_key(SystemClock().now_ms())
    with _open_if_stopped(folder) as repository:
        known = _refresh_known_nodes(folder, repository, old)
        choice = lost_nodes.choose_nodes(known.members, options.keep, options.lost)
        lost_nodes.print_what_ends(known.members, choice.lost, "On all nodes")
        lost_data, access_tasks = _inspect_data(folder, repository, known, choice)
        for line in lost_data:
            print_escaped_warning(line)
        by_hand = _announce_nodes_by_hand(folder, known, choice)
        confirm("Replace the signing key?", assume_yes=options.is_agreed)
        if folder.read_signing_key() != old:
            raise CommandError("another rotation has just replaced the key; nothing was changed")
        try:
            rotation = _make_rotation(files, known, (old, new), choice, root_record)
            has_begun = _begin(files, rotation)
        except OSError as error:
            text = f"{data} cannot be written to: {error.strerror}; nothing was changed"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error
        if not has_begun:
            raise _unfinished_rotation_error()
        if not options.as_json:  # now, so that an interruption cannot lose it
            print_lines(*lost_nodes.render_root_key(root_key))
        _apply_to_this_node(folder, repository, new, root_key, as_json=options.as_json)
    is_node_running = repository is None
    if is_node_running:
        awaited = {known.node_id, *choice.kept} - by_hand
        _wait_for_nodes(files, awaited, new, options.wait_s)
    tasks = [*lost_data, *access_tasks]
    _report(folder, rotation, root_key, by_hand, tasks, as_json=options.as_json)


def _inspect_data(
    folder: DataFolder,
    repository: Repository | None,
    known: KnownNodes,
    choice: lost_nodes.NodeChoice,
) -> tuple[list[str], list[str]]:
    """Return the warnings about what only the lost nodes had, and the tasks for their access.

    A rotation is urgent, so data that cannot be read does not prevent it.
    """
    lost_names = lost_nodes.names_to_remove(known.members, choice.lost)
    try:
        with ExitStack() as stack:
            if repository is None:
                repository = stack.enter_context(inspect_running_node(folder.path))
            lost_data = lost_nodes.describe_lost_data(repository, lost_names)
            return lost_data, remaining_tasks.find_access_tasks(repository, choice.lost)
    except (AeorError, OSError, sqlite3.Error) as error:
        warnings = [
            f"Some files may exist only on {name}. That could not be checked: {error}"
            for name in lost_names.values()
        ]
        return warnings, [remaining_tasks.UNNAMED_DEVICE_TASK]


def _announce_nodes_by_hand(
    folder: DataFolder, known: KnownNodes, choice: lost_nodes.NodeChoice
) -> set[int]:
    """Say which kept nodes cannot receive the new key, and how to carry it. Return their ids."""
    safe_keys, distrusting = _safe_node_keys(known, choice), known.distrusting_ids()
    reasons = {}
    for node_id in choice.kept:
        if node_id in distrusting:
            reasons[node_id] = "this node was restored from a backup, so it cannot prove who it is"
        elif node_id not in safe_keys:
            reasons[node_id] = (
                "it was restored or copied, keeps its key outside its data folder, or has "
                "never synced with this node"
            )
    for node_id, reason in reasons.items():
        name = known.members[node_id].name
        print_escaped_warning(f"{name} cannot receive the new key: {reason}.")
    if reasons:
        heading = "The old key opens such a node until you carry the new one to it afterwards:"
        print_lines(*_render_carrying(folder, heading), err=True)
    return set(reasons)


def _render_carrying(folder: DataFolder, heading: str) -> list[Text]:
    """Render the steps that bring the new key to another node by hand."""
    export = command_line("key", "export", "-D", str(folder.path), "-o", _KEY_FILE)
    return [
        Text(heading),
        Text("  1. On this server, run:"),
        Text(f"     {escape_unprintable(export)}", "cyan"),
        Text(f"  2. Move {_KEY_FILE} to the other server, and run there:"),
        Text("     aeorsync service stop node", "cyan"),
        Text(f"     aeorsync key import {_KEY_FILE}", "cyan"),
        Text("     aeorsync service start node", "cyan"),
        Text("     If you start that node yourself, stop it, and import with -D DATA."),
        Text(f"  3. Delete {_KEY_FILE}."),
    ]


def _begin(files: RotationFiles, rotation: Rotation) -> bool:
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


def _apply_to_this_node(
    folder: DataFolder,
    repository: Repository | None,
    new: SigningKey,
    root_key: str,
    *,
    as_json: bool,
) -> None:
    """Update ``root.key``, and complete the stored rotation if the node is stopped.

    ``repository`` is None for a running node, which completes the rotation itself.
    """
    try:
        lost_nodes.replace_root_key_file(folder, root_key)
        if repository is not None:
            complete_rotation(folder, repository)
            _refresh_known_nodes(folder, repository, new)
    except (OSError, UnavailableError) as error:
        if as_json:  # the JSON report, which would contain the key, is never printed
            print_notice(f"New root key: {root_key}")
        text = _INTERRUPTED_MESSAGE.format(data=folder.path)
        raise StartupError(text, Exit.DATA_UNUSABLE) from error
    if repository is not None:
        print_notice("The node is not running. Other nodes get the key when you start it.")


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


def _safe_node_keys(known: KnownNodes, choice: lost_nodes.NodeChoice) -> dict[int, bytes]:
    """Return the trusted node keys that no lost node has, by node id."""
    # A lost node whose folder began as a copy may have the node key of its original.
    exposed_keys = {known.pins[node_id].key for node_id in choice.lost if node_id in known.pins}
    return {node_id: key for node_id, key in known.node_keys().items() if key not in exposed_keys}


def _make_rotation(
    files: RotationFiles,
    known: KnownNodes,
    keys: tuple[SigningKey, SigningKey],
    choice: lost_nodes.NodeChoice,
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


def _wait_for_nodes(
    files: RotationFiles, awaited: Collection[int], new: SigningKey, wait_s: float
) -> None:
    """Wait until the nodes with these ids have confirmed the new key.

    Ctrl-C ends only the wait, so the report is still printed.
    """
    print_notice(f"Waiting up to {wait_s:g} s for the nodes to confirm ...")
    wall = SystemClock()
    deadline = wall.monotonic() + wait_s
    with suppress(KeyboardInterrupt):
        while wall.monotonic() < deadline:
            known = files.read_known_nodes()
            if all(known.has_confirmed(node_id, new.fingerprint) for node_id in awaited):
                return
            sleep(_POLL_S)


def _node_states(
    known: KnownNodes, rotation: Rotation, cluster: str, by_hand: Collection[int]
) -> dict[str, _NodeState]:
    """Return the state of each remaining member, also of one that appeared meanwhile."""
    names = {known.node_id: _THIS_NODE}
    for node_id, member in known.members.items():
        is_remaining = not member.is_removed and node_id not in rotation.cleanup.lost
        if is_remaining or node_id in rotation.cleanup.kept:
            # A member that is named "this node" is shown by its id, to keep the names distinct.
            names[node_id] = str(node_id) if member.name == _THIS_NODE else member.name
    states: dict[str, _NodeState] = {}
    for node_id, name in names.items():
        if known.has_confirmed(node_id, cluster):
            states[name] = "done"
        elif node_id in rotation.cleanup.kept and node_id not in by_hand:
            states[name] = "waiting"
        else:
            states[name] = "by hand"
    return states


def _render_state(name: str, state: _NodeState) -> Text:
    text = _OWN_WAITING_TEXT if (name, state) == (_THIS_NODE, "waiting") else _STATE_TEXTS[state]
    return Text(f"{name}: {text}", "green" if state == "done" else "red")


def _report(
    folder: DataFolder,
    rotation: Rotation,
    root_key: str,
    by_hand: Collection[int],
    found_tasks: list[str],
    *,
    as_json: bool,
) -> None:
    known = RotationFiles(folder.path).read_known_nodes()
    signing_key = SigningKey.from_text(rotation.signing_key)
    cluster = signing_key.fingerprint
    states = _node_states(known, rotation, cluster, by_hand)
    cleanup_result = None  # not known until this node has completed the rotation
    if known.last_rotation is not None and known.last_rotation.cluster == cluster:
        cleanup_result = known.last_rotation.result
        lost_nodes.renew_logins(cleanup_result, root_key, signing_key)
    tasks = remaining_tasks.list_tasks(folder, cleanup_result, found_tasks)
    lines = [_render_state(name, state) for name, state in states.items()]
    if any(state != "done" for name, state in states.items() if name != _THIS_NODE):
        heading = "\nTo carry the new key to a node that runs but does not confirm it:"
        lines += _render_carrying(folder, heading)
    lines += remaining_tasks.render_tasks(tasks)
    # The text gives this advice as the steps above.
    advice = [
        f"{name}: {_STATE_TEXTS[state]}. {_CARRY_TASK}"
        for name, state in states.items()
        if state == "by hand"
    ]
    tasks = [*advice, *tasks]
    result = {"fingerprint": cluster, "root_key": root_key, "nodes": states, "tasks": tasks}
    print_response(result, lambda _: lines, as_json=as_json)
    if unconfirmed := [name for name, state in states.items() if state != "done"]:
        raise CommandError(
            f"the old key may still open {', '.join(unconfirmed)}. To see which nodes have "
            "yet to confirm the new key: aeorsync status",
            Exit.PROBLEMS,
            is_reported=as_json,
        )
