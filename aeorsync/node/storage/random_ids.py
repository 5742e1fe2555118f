"""Generates the random ids of nodes, databases and database runs."""

from typing import Final

from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.node.storage.store.base import Head, Store
from aeorsync.node.storage.store.local_records import LocalRecord, msgpack_encoding
from aeorsync.runtime import randomness

DATABASE_ID: Final = LocalRecord("database", "id", msgpack_encoding(int))


def first_head(node: int) -> Head:
    """Return the head of an empty store, under a new incarnation."""
    return Head(EMPTY_ROOT, EMPTY_ROOT, 0, 0, new_incarnation(), 0, node)


def new_incarnation() -> int:
    """Return a random id from 1 to 2**63 - 1, the first half of a database's dots."""
    return randomness.nonzero(63)


def new_node_id() -> int:
    """Return a random node id from 1 to 2**53 - 1, which JSON represents exactly."""
    return randomness.nonzero(53)


def is_store_used(store: Store) -> bool:
    """Return whether a node has ever used a store."""
    return DATABASE_ID.read(store) is not None


def database_id(store: Store) -> int:
    """Return the id assigned to a database at creation. Copies have the same id."""
    known = DATABASE_ID.read(store)
    if known is None:
        known = new_incarnation()
        DATABASE_ID.write(store, known)
    return known
