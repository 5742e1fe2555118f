"""Tests that certificate revocation is immediate and permanent."""

import pytest

from aeorsync.core.auth.serials import Serial
from aeorsync.core.paths import join
from aeorsync.errors import RevokedError
from aeorsync.node.storage.records.revocations import REVOCATIONS, Revocations
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import put_record

NODE = 77
OLD, NEW = int(Serial(NODE, 100, 100)), int(Serial(NODE, 200, 200))


def test_revoked_node_is_rejected_until_it_has_a_new_key(
    node: Repository,
) -> None:
    revocations = Revocations(node)
    revocations.reject_if_revoked(NODE, OLD)
    revocations.add([OLD])
    for known, shown in ((revocations, OLD), (revocations, None), (Revocations(node), OLD)):
        with pytest.raises(RevokedError, match="node 77 was revoked"):
            known.reject_if_revoked(NODE, shown)
    revocations.reject_if_revoked(NODE + 1, None)
    revocations.reject_if_revoked(NODE, NEW)
    revocations.reject_if_revoked(NODE, None)  # also without a certificate


def test_revoking_twice_changes_nothing(node: Repository) -> None:
    revocations = Revocations(node)
    revocations.add([OLD, OLD])
    seq = node.head.seq
    revocations.add([OLD])
    assert node.head.seq == seq
    assert list(revocations.all()) == [OLD]


def test_records_of_peers_count_by_their_names_alone(node: Repository) -> None:
    revocations = Revocations(node)
    for file in ("0A.json", "a.json", "0b.json", "xyz.json", "0C", "1" * 42 + ".json"):
        put_record(node, join(REVOCATIONS, file), b"{")
    assert list(revocations.all()) == [10]
