"""Tests that membership is known even if the contents of its records are damaged."""

import pytest

from aeorsync.core.paths import join
from aeorsync.node.storage.records.members import ACKS, MEMBERS, Members
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import put_record, stored_chunk_ids
from tests.storage.stores import lose_chunks


def removed_by_node_id(node: Repository) -> dict[int, bool]:
    return {number: member.is_removed for number, member in Members(node).all().items()}


def test_members_are_known_though_their_records_are_damaged(node: Repository) -> None:
    members = Members(node)
    members.add_missing([5, 6])
    members.remove(6)
    lose_chunks(node.store, stored_chunk_ids(node))
    assert removed_by_node_id(node) == {5: False, 6: True}


@pytest.mark.parametrize(
    ("data", "is_removed"),
    [
        (b'{"removed": true, "node_id": 5}', True),
        (b'{"node_id": 5, "why": "?"}', False),
        (b"\xff", False),
        (b"{", False),
    ],
)
def test_member_record_in_another_format_is_read(
    node: Repository, data: bytes, *, is_removed: bool
) -> None:
    put_record(node, join(MEMBERS, "5.json"), data)
    assert removed_by_node_id(node) == {5: is_removed}


@pytest.mark.parametrize("odd", ["x.json", "5", "05.json", "-5.json", "\u0665.json", "9" * 40])
def test_file_with_an_invalid_record_name_is_ignored(node: Repository, odd: str) -> None:
    put_record(node, join(MEMBERS, odd), b"{}")
    Members(node).add_missing([6])
    assert removed_by_node_id(node) == {6: False}


@pytest.mark.parametrize("begin", [b"", b"\x94\x05\x01\x90"])
def test_too_deeply_nested_acknowledgement_is_ignored(node: Repository, begin: bytes) -> None:
    for path in (join(ACKS, "5"), join(MEMBERS, "5.json")):
        put_record(node, path, begin + b"\x91" * 5000)
    with node.view() as view:
        assert Members(node).acks(view) == {}
    assert removed_by_node_id(node) == {5: False}


def test_former_members_stay_marked_as_left_until_one_is_met_again(
    node: Repository,
) -> None:
    members, own = Members(node), node.head.node
    members.add_missing([own, 5, 6, 99])
    members.remove(99)
    members.leave()
    members.prepare_join(through=88)  # which forgets the local record
    assert removed_by_node_id(node) == {own: False, 99: True}
    assert members.former_cluster_members() == {5, 6}
    members.restore_if_reconnected([88])
    assert members.former_cluster_members() == {5, 6}
    members.restore_if_reconnected([88, 5])
    assert removed_by_node_id(node) == {own: False, 5: False, 6: False, 99: True}
