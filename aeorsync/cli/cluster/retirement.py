"""Removes the background service after a server has left its cluster."""

from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from aeorsync.cli.devices.service_command import ServiceName, remove_installed
from aeorsync.cli.output.confirm import ask_yes_no
from aeorsync.cli.output.text import make_console
from aeorsync.cli.printing import print_notice
from aeorsync.config.service_definitions import find_managers
from aeorsync.config.settings import TargetNode
from aeorsync.config.target import is_own_server
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.node.operations.joined_node import find_joined_node, forget_joined_node
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.system import files

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.status import StatusReply


def offer_to_remove_service(
    node: TargetNode, status: JsonOf[StatusReply], *, may_ask: bool
) -> None:
    """If the removed node is this computer's service, remove that or say how to."""
    if not (is_own_server(node) and find_managers(ServiceName.NODE.definition())):
        return
    folder = DataFolder(app_directory("XDG_DATA_HOME"))
    if _is_second_local_node(node) or _cluster_of(folder) != status["cluster"]:
        return
    if may_ask and ask_yes_no("Stop this server, and remove its service?", default=True):
        with make_console(err=True).status("Stopping the server"):
            remove_installed(ServiceName.NODE)
        print_notice("Removed the node service.")
        folder = _set_aside(folder, status["node_id"])
    else:
        print_notice("To stop this server and remove its service: aeorsync service remove node")
    print_notice(
        f"Its data is kept in {folder.path.resolve()}, with its files and the cluster's keys. "
        "Erase it before you give the disk away."
    )


def _is_second_local_node(node: TargetNode) -> bool:
    """Whether the record of the joined node shows that the service runs another node than this."""
    joined = find_joined_node()
    if joined is None:
        return False
    is_joined_node = urlsplit(joined.url).port == urlsplit(node.url).port
    return is_joined_node != joined.is_in_default_folder


def _set_aside(folder: DataFolder, node_id: int) -> DataFolder:
    """Rename the default data folder, so that commands no longer take this for a server."""
    aside = folder.path.with_name(f"{folder.path.name}.removed-{node_id}")
    try:
        files.rename_no_replace(folder.path, aside)
    except OSError:
        return folder
    forget_joined_node()
    return DataFolder(aside)


def _cluster_of(folder: DataFolder) -> str:
    with suppress(StartupError):
        return folder.read_signing_key().fingerprint
    return ""
