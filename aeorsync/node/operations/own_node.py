"""Finds the user's own node, and decides whether a command may start it."""

import asyncio
import os
from pathlib import Path
from urllib.parse import urlsplit

from aeorsync.config.hints import address_of_other_node
from aeorsync.config.settings import Exit, TargetNode, is_loopback
from aeorsync.config.target import is_own_server, is_unconfigured
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.node.operations.data_link import other_data_folder, switch_data_link
from aeorsync.node.operations.joined_node import JoinedNode, find_joined_node
from aeorsync.node.operations.node_process import (
    responds,
)
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import durable


def find_own_joined_node() -> JoinedNode | None:
    """Return the joined node, unless the default data folder has another node, or has lost it."""
    joined = find_joined_node()
    is_default_empty = DataFolder(app_directory("XDG_DATA_HOME")).is_new
    if joined is not None and joined.is_in_default_folder:
        return None if is_default_empty else joined
    return joined if is_default_empty else None


def find_joined_node_for(node: TargetNode) -> JoinedNode | None:
    """Return the node that has joined a cluster here, if it is what a command should use."""
    joined = find_own_joined_node()
    if joined is None or _is_remote(node):
        return None
    has_same_port = urlsplit(node.url).port == urlsplit(joined.url).port
    return joined if is_unconfigured() or has_same_port else None


def link_joined_node(joined: JoinedNode) -> None:
    """Make the default data folder lead to the data of a joined node."""
    folder = DataFolder(Path(joined.data))
    if folder.is_new:
        raise CommandError(
            f"this computer has joined a cluster, but its data is not in {folder.path} now; "
            "nothing was started. Connect and mount its disk. For a new, empty server, name a "
            "folder: aeorsync invite -D FOLDER",
            Exit.DATA_UNUSABLE,
        )
    require_service_can_run(joined)
    if not joined.is_in_default_folder:
        folder.check_usable()
        durable.make_private_parent(app_directory("XDG_DATA_HOME"))
        switch_data_link(folder.path)


def require_service_can_run(joined: JoinedNode) -> None:
    """Refuse a joined node whose settings the service would lack."""
    if not joined.can_run_as_service:
        raise CommandError(
            f"this computer's server, with its data in {joined.data}, has settings that the "
            "service would lack; nothing was started. Start it as you did before",
            Exit.CONFIG,
        )


def _is_remote(node: TargetNode) -> bool:
    return not is_loopback(urlsplit(node.url).hostname or "")


def is_node_running(node: TargetNode) -> bool:
    """Whether a node responds, or another address of its cluster may."""
    if _is_remote(node) and node.cluster_ca is not None:
        return True  # a cluster has other addresses too, which the command's own requests try
    return asyncio.run(responds(node.url, ca_file=node.cluster_ca))


def has_substitute(node: TargetNode, data_folder: str | None) -> bool:
    """Whether another node may take the place of one whose data is not on this machine."""
    if is_own_server(node) or other_data_folder(data_folder):
        return False
    return address_of_other_node(node) is not None


def reject_other_data_folder(data_folder: str | None, *, is_running: bool) -> None:
    """Refuse ``-D`` if a server exists already."""
    if not other_data_folder(data_folder):
        return
    if is_running or not DataFolder(app_directory("XDG_DATA_HOME")).is_new:
        text = "a server exists already, and -D does not move its data; nothing was changed"
        raise CommandError(text, Exit.USAGE)


def require_startable(node: TargetNode, *, may_start: bool) -> None:
    """Raise an error unless this command may start a node that does not respond."""
    address = urlsplit(node.url).netloc
    if _is_remote(node):
        text = f"No response from {address}. Is that machine on, and in this network?"
        raise CommandError(text, Exit.NODE_UNREACHABLE)
    if not may_start:
        text = f"no node responds at {address}; to start one, specify a local folder"
        raise CommandError(text, Exit.NODE_UNREACHABLE)
    data = app_directory("XDG_DATA_HOME")
    if os.path.lexists(data):
        DataFolder(data).check_usable()  # its disk may not be mounted
    if DataFolder(data).is_new and DataFolder(data).reserved_node_id() is not None:
        text = "this computer has begun to join a cluster. To finish, repeat aeorsync accept"
        raise CommandError(text, Exit.DATA_UNUSABLE)
    if node.key is not None and DataFolder(data).is_new:
        # A new node would refuse the key, and take the port of the old one at every restart.
        text = (
            f"the node for your key does not respond at {address}; start it. To create a new node"
        )
        raise CommandError(f"{text}, first: aeorsync logout", Exit.NODE_UNREACHABLE)
