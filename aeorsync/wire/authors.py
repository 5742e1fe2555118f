"""Names who wrote a version, in the same way on nodes and in clients."""

from aeorsync.core.labels import ROOT_NAME
from aeorsync.wire.conflicts import Author


def root_key_name(node_name: str | None) -> str:
    """Return the name of whoever uses a server's root key, such as "root on nas"."""
    return f"{ROOT_NAME} on {node_name}" if node_name else ROOT_NAME


def is_root_key_name(label: str) -> bool:
    """Whether a key's label is a result of `root_key_name`."""
    return label == ROOT_NAME or label.startswith(f"{ROOT_NAME} on ")


def device_name(author: Author | None, node_name: str | None) -> str:
    """Return the key's label, or else its user. The result is empty if nothing is known.

    An invited device has a key that is labeled with its name. The label "root" identifies no
    device, so the node that accepted the version is added, as in "root on nas".
    """
    if author is not None and author.is_link:
        return "a visitor"
    names = () if author is None else (author.label, author.username)
    if device := next((name for name in names if name and name != ROOT_NAME), None):
        return device
    if not node_name:
        return ""
    return root_key_name(node_name) if ROOT_NAME in names else f"someone via {node_name}"
