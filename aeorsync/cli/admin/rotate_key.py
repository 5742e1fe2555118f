"""The prompts and messages of ``aeorsync key rotate``."""

import logging
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from rich.text import Text

from aeorsync.cli.admin import lost_nodes
from aeorsync.cli.node_requests import print_response
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import print_lines
from aeorsync.cli.printing import print_escaped_warning, print_notice
from aeorsync.config.values import CommandError, Exit
from aeorsync.core.auth.rotation import (
    Rotation,
)
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.node.operations import remaining_tasks
from aeorsync.node.operations.key_rotation import (
    THIS_NODE,
    NodeState,
    find_nodes_by_hand,
    node_states,
    prepare_rotation,
)
from aeorsync.node.operations.lost_nodes import NodeChoice
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.rotation_files import KnownNodes, RotationFiles
from aeorsync.runtime import log
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable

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
    folder = DataFolder(data)
    with prepare_rotation(folder) as steps:
        known, root_key = steps.known, steps.root_key
        choice = lost_nodes.choose_nodes(known.members, options.keep, options.lost)
        lost_nodes.print_what_ends(known.members, choice.lost, "On all nodes")
        lost_data, access_tasks = steps.inspect_data(choice)
        for line in lost_data:
            print_escaped_warning(line)
        by_hand = _announce_nodes_by_hand(folder, known, choice)
        confirm("Replace the signing key?", assume_yes=options.is_agreed)
        rotation = steps.begin(choice)
        if not options.as_json:  # now, so that an interruption cannot lose it
            print_lines(*lost_nodes.render_root_key(root_key))
        try:
            steps.apply_to_this_node()
        except StartupError:
            if options.as_json:  # the JSON report, which would contain the key, is never printed
                print_notice(f"New root key: {root_key}")
            raise
    if steps.is_node_running:
        print_notice(f"Waiting up to {options.wait_s:g} s for the nodes to confirm ...")
        with suppress(KeyboardInterrupt):  # the report is still printed
            steps.wait_for_nodes({known.node_id, *choice.kept} - by_hand, options.wait_s)
    else:
        print_notice("The node is not running. Other nodes get the key when you start it.")
    tasks = [*lost_data, *access_tasks]
    _report(folder, rotation, root_key, by_hand, tasks, as_json=options.as_json)


def _announce_nodes_by_hand(folder: DataFolder, known: KnownNodes, choice: NodeChoice) -> set[int]:
    """Say which kept nodes cannot receive the new key, and how to carry it. Return their ids."""
    reasons = find_nodes_by_hand(known, choice)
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


def _render_state(name: str, state: NodeState) -> Text:
    text = _OWN_WAITING_TEXT if (name, state) == (THIS_NODE, "waiting") else _STATE_TEXTS[state]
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
    states = node_states(known, rotation, cluster, by_hand)
    cleanup_result = None  # not known until this node has completed the rotation
    if known.last_rotation is not None and known.last_rotation.cluster == cluster:
        cleanup_result = known.last_rotation.result
        lost_nodes.renew_logins(cleanup_result, root_key, signing_key)
    tasks = remaining_tasks.list_tasks(folder, cleanup_result, found_tasks)
    lines = [_render_state(name, state) for name, state in states.items()]
    if any(state != "done" for name, state in states.items() if name != THIS_NODE):
        heading = "\nTo carry the new key to a node that runs but does not confirm it:"
        lines += _render_carrying(folder, heading)
    lines += lost_nodes.render_tasks(tasks)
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
