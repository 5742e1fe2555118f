"""Disables the version history, for tests that create garbage by overwriting files."""

from aeorsync.node.storage.repository import Repository


def keep_no_versions(node: Repository) -> None:
    """Let a node keep no replaced versions from now on, as with ``--keep-versions 0``."""
    node._keep_versions_s = 0
