"""Tests for publishing node facts and for ignoring invalid ones from peers."""

from threading import Thread
from unittest.mock import patch

import pytest

from aeorsync.core.paths import join
from aeorsync.core.replication.topology import Topology
from aeorsync.errors import CorruptError
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import (
    MAX_ADDRESSES,
    NODES,
    NodeMetadata,
    NodeMetadataStore,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import View
from tests.storage.shortcuts import put_record, stored_chunk_ids
from tests.storage.stores import lose_chunks

NAS = NodeMetadata("nas", ("http://nas:1",), "1.0", "attic", Topology.MESH)


def write(node: Repository, file: str, data: bytes) -> None:
    put_record(node, join(NODES, file), data)


def test_node_facts_are_written_only_when_they_change(node: Repository) -> None:
    book = NodeMetadataStore(node, NAS)
    assert book.all() == {7: NAS}
    assert not book.is_published
    book.publish()
    assert book.is_published
    assert NodeMetadataStore(node).all() == {7: NAS}
    seq = node.head.seq
    NodeMetadataStore(node, NAS).publish()
    assert node.head.seq == seq
    NodeMetadataStore(node, NodeMetadata("attic")).publish()
    assert NodeMetadataStore(node).names() == {7: "attic"}


def test_a_slow_publication_does_not_overwrite_a_later_one(node: Repository) -> None:
    book, store_bytes = NodeMetadataStore(node, NodeMetadata("old")), node.store_bytes
    later = Thread(target=book.publish)

    def store_slowly(data: bytes) -> object:
        if b"old" in data:
            book.update_own(name="new")
            later.start()
            later.join(0.2)
        return store_bytes(data)

    with patch.object(node, "store_bytes", store_slowly):
        book.publish()
        later.join()
    assert NodeMetadataStore(node).names() == {7: "new"}
    assert book.is_published


def test_addresses_that_others_reached_a_node_at_outlive_a_restart(node: Repository) -> None:
    NodeMetadataStore(node, NAS).publish()
    book = NodeMetadataStore(node, NodeMetadata("nas", ("http://nas:2",)))
    assert book.own is not None
    assert book.own.addresses == ("http://nas:2", "http://nas:1")


@pytest.mark.parametrize(
    ("file", "data"),
    [
        ("5.json", b"{"),
        ("5.json", b'{"name": 7}'),
        ("5.json", b'{"name": ""}'),
        ("5.json", b'{"name": "two\\nlines"}'),
        ("5.json", b'{"name": "a", "zone": "two\\nlines"}'),
        ("5.json", b'{"name": "' + b"x" * 256 + b'"}'),
        ("5.json", b'{"name": "' + b"x" * 70_000 + b'"}'),
        ("x.json", b'{"name": "x"}'),
        ("05.json", b'{"name": "x"}'),
    ],
)
def test_invalid_facts_record_is_ignored(node: Repository, file: str, data: bytes) -> None:
    write(node, "6.json", b'{"name": "b", "later": 1}')
    write(node, file, data)
    assert NodeMetadataStore(node).all() == {6: NodeMetadata("b")}


def test_unknown_and_excess_values_in_a_record_are_ignored(node: Repository) -> None:
    many = ", ".join(f'"http://a:{port}"' for port in range(1, 20))
    record = b'{"name": "b", "topology": "ring", "addresses": ["x", %b]}' % many.encode()
    write(node, "6.json", record)
    facts = NodeMetadataStore(node).all()[6]
    assert facts.topology is Topology.EXPLICIT
    assert len(facts.addresses) == MAX_ADDRESSES
    assert facts.addresses[0] == "http://a:1"


def test_a_damaged_record_hides_only_one_node(node: Repository) -> None:
    write(node, "6.json", b'{"name": "b"}')
    lose_chunks(node.store, stored_chunk_ids(node))
    write(node, "7.json", b'{"name": "c"}')
    assert NodeMetadataStore(node).names() == {7: "c"}


def test_a_node_with_a_damaged_tree_can_start_and_knows_itself(node: Repository) -> None:
    with patch.object(View, "children", side_effect=CorruptError("a tree node is damaged")):
        assert NodeMetadataStore(node, NAS).all() == {7: NAS}


def test_duplicate_names_get_a_suffix_until_the_first_node_is_removed(node: Repository) -> None:
    members, book = Members(node), NodeMetadataStore(node)
    members.add_missing([912345, 312345, 5])
    for number in (912345, 312345, 5):
        write(node, f"{number}.json", b'{"name": "nas"}')
    assert book.names() == {912345: "nas", 312345: "nas-2345", 5: "nas-5"}
    members.remove(912345)
    assert book.names() == {912345: "nas", 312345: "nas", 5: "nas-5"}
