"""Finds the device that wrote a version, which the name of its conflict copy shows."""

from aeorsync.core.versions import Version
from aeorsync.node.api.state.node import Node
from aeorsync.wire.authors import device_name


def device_of(node: Node, version: Version) -> str:
    """Return the name of the device that wrote a version; empty if unknown. Blocking."""
    author = node.files.authors.author_of_version(version)
    return device_name(author, node.member.node_names().get(version.node))
