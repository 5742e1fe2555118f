"""Names the device that wrote a version, in the same way on nodes and in clients."""

from aeorsync.core.auth.users import ROOT_NAME
from aeorsync.wire.conflicts import Author


def device_name(author: Author | None, node_name: str | None) -> str:
    """Return the key's label, or else its user. The result is empty if nothing is known.

    An invited device has a key that is labeled with its name. The root key identifies no device,
    so the node that accepted the version is added, as in "root via nas".
    """
    if author is not None and author.is_link:
        return "a visitor"
    names = () if author is None else (author.label, author.username)
    if device := next((name for name in names if name and name != ROOT_NAME), None):
        return device
    writer = ROOT_NAME if ROOT_NAME in names else "someone"
    return f"{writer} via {node_name}" if node_name else ""
