"""Decides whether and how a command uses the other addresses of its cluster."""

from typing import Literal

from aeorsync.config.settings import TargetNode, is_discovery_enabled
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.remote.address_cache import Roaming, is_loopback_url


def roaming_options(nodes: Literal["any", "one", "named"]) -> Roaming:
    """Return the current user's options. See `Roaming` for ``nodes``."""
    try:
        state = app_directory("XDG_STATE_HOME")
    except StartupError:  # the home folder is unknown
        state = None
    return Roaming(state=state, discovery=is_discovery_enabled(), nodes=nodes)


def roaming_for(node: TargetNode, nodes: Literal["any", "one", "named"]) -> Roaming | None:
    """Return the options for a command's target, or None if only its URL may be used."""
    if node.is_explicit or node.cluster_ca is None:
        return None
    return None if nodes == "named" and is_loopback_url(node.url) else roaming_options(nodes)
