"""Decides whether and how a command uses the other addresses of its cluster."""

from aeorsync.config.profiles import Profiles
from aeorsync.config.switches import is_discovery_enabled
from aeorsync.config.target import TargetNode, ca_file_from_environment
from aeorsync.config.xdg import app_directory
from aeorsync.core.addresses import is_loopback_url
from aeorsync.errors import StartupError
from aeorsync.remote.address_cache import NodeChoice, Roaming, cluster_fingerprint


def _roaming_options(nodes: NodeChoice) -> Roaming:
    """Return the current user's options. See `Roaming` for ``nodes``."""
    try:
        state = app_directory("XDG_STATE_HOME")
    except StartupError:  # the home folder is unknown
        state = None
    return Roaming(state=state, discovery=is_discovery_enabled(), nodes=nodes)


def roaming_for(node: TargetNode, nodes: NodeChoice) -> Roaming | None:
    """Return the options for a command's target, or None if only its URL may be used."""
    if node.is_explicit or node.cluster_ca is None or not _key_belongs_to_ca(node):
        return None
    nodes = "named" if node.is_node_bound else nodes
    if nodes == "named" and is_loopback_url(node.request_url):
        return None
    return _roaming_options(nodes)


def _key_belongs_to_ca(node: TargetNode) -> bool:
    """Whether a target's key is meant for the cluster of its CA.

    A CA from the environment applies to every server, so it may be that of another cluster.
    """
    if node.cluster_ca != ca_file_from_environment():
        return True
    cluster = cluster_fingerprint(node.cluster_ca)
    logins = (one for one in Profiles.for_current_user().all() if one.key == node.key)
    return cluster is not None and any(one.pinned_cluster() == cluster for one in logins)
