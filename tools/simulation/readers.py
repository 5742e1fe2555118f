"""Checks that no key reads content on another node that it never could read on the origin.

One node, the *origin*, makes all changes, and each write has unique content. After every commit of
any node, the node's own access check says which contents each key can read there, as current or as
old versions. On the origin, the result is recorded. On another node, it must already be recorded.

The check therefore knows nothing about the order in which changes may arrive. It allows a node to
lag: a key may still read there what it could once read on the origin.
"""

from collections.abc import Iterator
from typing import NamedTuple
from uuid import UUID

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath, from_key
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.snapshots.history import history
from aeorsync.node.storage.tree.views import is_system_key
from tools.simulation.nodes import Node


class Leak(NamedTuple):
    """Content that a key can read on a node, and never could on the origin."""

    path: TreePath
    is_old_version: bool
    text: str


class Readers:
    """The contents that each key could read on the origin at some moment.

    Attributes:
        names: The name of each unique content, by its hash.
    """

    def __init__(self, origin: Node) -> None:
        self.names: dict[bytes, str] = {}
        self._origin = origin
        self._allowed: set[tuple[UUID, bytes]] = set()
        self._leaked: set[tuple[UUID, bytes]] = set()

    def observe(self, node: Node, accounts: Accounts) -> list[Leak]:
        """Record what can be read on a node now, and return the leaks that are new."""
        leaks = []
        for key_id, label, access in _valid_keys(node, accounts):
            for path, content, is_old in _readable_contents(node, access):
                pair = key_id, content
                if node is self._origin:
                    self._allowed.add(pair)
                elif content in self.names and not (pair in self._allowed or pair in self._leaked):
                    self._leaked.add(pair)
                    text = f"on node {node.id}, {label} reads {self.names[content]} at {path}"
                    leaks.append(Leak(path, is_old, text))
        return leaks


def _valid_keys(node: Node, accounts: Accounts) -> Iterator[tuple[UUID, str, Access]]:
    """Yield the id, label and access of each key with which a client could authenticate."""
    for record in accounts.all():
        if record.is_grant or not record.is_usable(node.clock.now_ms()):
            continue
        access = accounts.access(record)
        if access is not None:
            yield record.key_id, record.label, access


def _readable_contents(node: Node, access: Access) -> Iterator[tuple[TreePath, bytes, bool]]:
    """Yield the path and hash of each readable version, and whether it is an old one.

    A version counts even without its chunks, because the node would fetch them from a peer.
    """
    for key, known in node.history.by_key.items():
        if is_system_key(key) or not any(one.version.is_file for one in known):
            continue
        path = from_key(key)
        if access.may_read(path):
            found = history(node.repository, path, access)
            yield from ((path, one.version.content.hash, False) for one in found.steps)
            yield from ((path, one.version.content.hash, True) for one in found.past)
