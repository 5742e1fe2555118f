"""Starts the user's own node, for ``aeorsync invite``, ``accept`` and ``service start``.

The node stores its data in the user's data directory and serves HTTPS with its own certificate.
It runs as a service if possible, and otherwise in the foreground of the command. Every step is
idempotent, so a stopped node is restarted with its existing data.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from aeorsync.cli.devices.data_location import choose_data_folder
from aeorsync.cli.devices.service import install, print_service_limits
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.printing import print_remark
from aeorsync.config.service_definitions import find_managers, node_service
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.target import is_unconfigured, stored_key
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import DEFAULT_PORT
from aeorsync.node.operations.data_link import other_data_folder
from aeorsync.node.operations.joined_node import JoinedNode, forget_joined_node
from aeorsync.node.operations.node_process import (
    POLL_INTERVAL_S,
    node_exit_code,
    node_service_at,
    responds,
    run_node_in_foreground,
    wait_and_sign_in,
)
from aeorsync.node.operations.own_node import (
    find_joined_node_for,
    has_substitute,
    is_node_running,
    link_joined_node,
    reject_other_data_folder,
    require_service_can_run,
    require_startable,
)
from aeorsync.node.operations.server_login import sign_in_on_server
from aeorsync.node.operations.setup_marker import is_setup_unfinished, mark_setup_unfinished
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import clock
from aeorsync.runtime.command_lines import command_line

_DEFAULT_NODE_URL: Final = f"https://localhost:{DEFAULT_PORT}"


@contextmanager
def ensure_node_running(
    node: TargetNode,
    *,
    may_start: bool,
    is_named: bool,
    has_service: bool,
    data_folder: str | None,
    may_ask: bool,
) -> Iterator[bool]:
    """Ensure that a node is running during the block, and afterwards if it is a service.

    With ``may_start``, an unresponsive local node is started. A new node never replaces one for
    which the user has a key. ``is_named`` tells whether the command specified the node's URL.
    Without a service, the block ends when the node is stopped. Yields True until the first setup
    is finished, which the caller records by removing the `operations.setup_marker`.
    """
    if joined := None if is_named else find_joined_node_for(node):
        if asyncio.run(responds(joined.url)):
            reject_other_data_folder(data_folder, is_running=True)
            if joined.can_run_as_service and stored_key(joined.url) is None:
                sign_in_on_server(joined.url, DataFolder(Path(joined.data)))
            yield False
            return
        if may_start and _choose_joined_node(
            joined, data_folder, may_ask=may_ask, has_service=has_service
        ):
            print_remark(f"Starting this computer's server, with its data in {joined.data}")
            with running_node(joined.url, has_service=has_service):
                yield False
            return
    is_running = is_node_running(node) or has_substitute(node, data_folder)
    reject_other_data_folder(data_folder, is_running=is_running)
    url = _DEFAULT_NODE_URL if is_unconfigured() and not is_named else node.url
    is_unfinished = may_start and is_setup_unfinished(url)
    needs_login = is_unfinished and node.key is None
    if is_running and not needs_login:
        yield is_unfinished
        return
    require_startable(node, may_start=may_start)
    _prepare_data(url, data_folder, may_ask=may_ask, has_service=has_service)
    _announce_start(app_directory("XDG_DATA_HOME"), is_unfinished=is_unfinished)
    is_new = is_setup_unfinished(url)
    with running_node(url, has_service=has_service):
        yield is_new


@contextmanager
def running_node(url: str, *, has_service: bool, options: tuple[str, ...] = ()) -> Iterator[bool]:
    """Start the node in the default data folder, sign in, and yield whether it is a service.

    Without a service, the block ends when the node is stopped. ``options`` are its further flags;
    by default, a node that has joined a cluster keeps those of its last start.
    """
    if has_service and start_service(url, options):
        yield True
        return
    with run_node_in_foreground(node_service_at(url, options)) as process:
        wait_and_sign_in(url, app_directory("XDG_DATA_HOME"), process, None)
        print_remark("The node runs until this command exits.")
        yield False
        # A signal that arrives just before a blocking wait would not be handled until it ends.
        while process.poll() is None:
            clock.sleep(POLL_INTERVAL_S)
        if process.returncode:
            raise CommandError("the node exited with an error", node_exit_code(process))


def install_joined_node(joined: JoinedNode) -> None:
    """Run a node that has joined a cluster as the node service from now on."""
    if asyncio.run(responds(joined.url)):
        raise CommandError(
            f"a node is running at {joined.url}, but not as the service. Stop it, with Ctrl-C in "
            "its terminal, and run this command again",
            Exit.PORT_IN_USE,
        )
    link_joined_node(joined)
    if not start_service(joined.url):
        start = command_line(*node_service_at(joined.url).arguments)
        raise CommandError(f"no service can be set up on this system. Instead, run: {start}")


def _choose_joined_node(
    joined: JoinedNode, data_folder: str | None, *, may_ask: bool, has_service: bool
) -> bool:
    """Make a joined node the user's own one, unless they want another. Return whether it is."""
    if joined.is_in_default_folder:
        reject_other_data_folder(data_folder, is_running=False)
        if not find_managers(node_service()):
            require_service_can_run(joined)
        _prepare_data(joined.url, data_folder, may_ask=may_ask, has_service=has_service)
        return True
    named = other_data_folder(data_folder)
    if named is not None and named.resolve() != Path(joined.data):
        return False
    text = f"This computer has joined a cluster, with its data in {joined.data}."
    if may_ask and not ask_yes_no(f"{text} Use that server?", default=True):
        forget_joined_node()
        return False
    link_joined_node(joined)
    return True


def _prepare_data(url: str, data_folder: str | None, *, may_ask: bool, has_service: bool) -> None:
    """Choose the data folder of a new node, or confirm that the existing one is to be started."""
    data = app_directory("XDG_DATA_HOME")
    if DataFolder(data).is_new:
        choose_data_folder(data_folder, may_ask=may_ask)
        if DataFolder(data).is_new:  # the chosen folder may have a node
            mark_setup_unfinished(url)
    elif not (data_folder or find_managers(node_service_at(url))):
        _confirm_old_data(data, may_ask=may_ask, has_service=has_service)


def _announce_start(data: Path, *, is_unfinished: bool) -> None:
    if is_unfinished:
        text = f"Finishing the setup of the node, with its data in {data.resolve()}"
    else:
        text = f"No node is running here yet. Starting one, with its data in {data.resolve()}"
    if not find_spec("pillow_heif"):
        text += "\nTo show the photos of iPhones, install aeorsync[heic] here."
    print_remark(text)


def _confirm_old_data(data: Path, *, may_ask: bool, has_service: bool) -> None:
    # Moving a node by hand, perhaps to another machine, leaves no other trace here.
    text = (
        f"{data} has a node but no service. If you moved that node, this is an old copy, "
        "which would bring back revoked access."
    )
    is_wanted = ask_yes_no(f"{text} Start it?") if may_ask else not has_service
    if not is_wanted:
        text += " Nothing was started. To start it anyway, name that folder with -D"
        raise CommandError(text, Exit.DATA_UNUSABLE)


def start_service(url: str, options: tuple[str, ...] = ()) -> bool:
    """Install the node's service, wait for it and log in. False if no service manager works."""
    service = node_service_at(url, options)
    if manager := install(service):
        wait_and_sign_in(url, app_directory("XDG_DATA_HOME"), None, manager.log_location(service))
        print_service_limits(manager)
    return bool(manager)
