"""Selects the server on this computer, for the commands that are meant to be typed there."""

from pathlib import Path

from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.profiles import Profiles
from aeorsync.config.settings import Exit, TargetNode, resolve_target
from aeorsync.config.target import is_selected_by_variable, is_unconfigured, stored_key
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import is_loopback_url
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.node.operations.joined_node import find_joined_node
from aeorsync.node.operations.server_login import sign_in_on_server
from aeorsync.node.storage.data_folder import DataFolder


def is_server_named(caller: ServerOptions) -> bool:
    """Whether a flag or a variable selects the server or the key."""
    return bool(caller.url or caller.profile or caller.key) or is_selected_by_variable()


def own_server(caller: ServerOptions) -> TargetNode:
    """Return the server on this computer, for a command that is meant to be typed there.

    The default login may be older than that server, and lead to another node of its cluster. If
    the user names a server, or the default login is known to be for another cluster, return that.

    Raises:
        CommandError: This computer has a server, but no way to sign in to it.
    """
    joined = None if is_server_named(caller) else find_joined_node()
    if joined is None:
        return caller.node
    folder = DataFolder(Path(joined.data))
    has_local_login = is_loopback_url(caller.node.url) and not is_unconfigured()
    # The default login then leads to the node in the default folder, not to the joined one.
    has_two_nodes = has_local_login and not joined.is_in_default_folder
    if has_two_nodes or not folder.has_key or _is_other_cluster(caller.node, folder):
        return caller.node
    if stored_key(joined.url) is None:
        if not joined.can_run_as_service:
            raise CommandError(
                f"there is no login for this computer's server, whose data is in {folder.path}; "
                "nothing was changed. Name the server that you mean with --url or --profile",
                Exit.CONFIG,
            )
        sign_in_on_server(joined.url, folder)
    return resolve_target(joined.url, None)


def _is_other_cluster(node: TargetNode, folder: DataFolder) -> bool:
    """Whether the login for a node trusts the CA of another cluster than the folder's."""
    trusted = Profiles.for_current_user().ca_fingerprint_of(node.url)
    return trusted not in {None, get_cluster_ca(folder.read_signing_key()).fingerprint}
