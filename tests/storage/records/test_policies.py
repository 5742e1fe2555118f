"""Tests for storing, changing and replicating folder policies."""

from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.core.paths import TreePath
from aeorsync.core.policies import DEFAULT_POLICY
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.records import policies as module
from aeorsync.node.storage.records.policies import POLICIES, Policies
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import lose_record, put_record
from tests.support.storage.repositories import exchange, open_repository, put

A = TreePath("/a")


def test_policy_change_applies_immediately_and_keeps_omitted_options(node: Repository) -> None:
    known = Policies(node)
    assert known.at(A) == DEFAULT_POLICY
    known.update(A, {"consistency": "quorum"}).result()
    known.update(A, {"conflicts": "newest", "writers": (7,)}).result()
    assert known.at(A) == Policies(node).at(A)
    assert (known.at(A).consistency, known.at(A).conflicts) == ("quorum", "newest")
    known.remove(A).result()
    assert known.at(A) == DEFAULT_POLICY
    with pytest.raises(NotFoundError):
        known.remove(A).result()


def test_concurrent_policy_changes_converge_on_the_latest(
    node: Repository, other: Repository
) -> None:
    one, two = Policies(node), Policies(other)
    one.update(A, {"conflicts": "newest"}).result()
    two.update(A, {"consistency": "strong"}).result()
    exchange(node, other)
    assert one.at(A) == two.at(A)
    assert one.at(A).consistency == "strong"
    assert one.at(A).conflicts == "keep"
    one.remove(A).result()
    two.update(A, {"consistency": "2"}).result()
    exchange(node, other)
    assert one.at(A) == two.at(A)
    assert one.at(A).consistency == "2"


def test_unreadable_policy_is_reported_and_its_last_value_still_applies(node: Repository) -> None:
    known = Policies(node)
    known.update(A, {"writers": (7,)}).result()
    assert known.at(A).writers == (7,)
    put_record(node, TreePath("/.aeordb-system/policies/other.json"), b"{")
    put_record(node, module._policy_record_path(A), b'{"path": 5}')
    assert known.at(A).writers == (7,)
    assert len(known.unreadable) == 2
    known.update(A, {"writers": (8,)}).result()
    assert known.at(A).writers == (8,)


def test_unknown_policy_values_fall_back_to_safe_defaults(node: Repository) -> None:
    record = (
        b'{"path": "/a/**", "conflicts": "by vote", "copies": "most", "to": 3, "writers": [9]}'
    )
    put_record(node, module._policy_record_path(A), record)
    at = Policies(node).at(A)
    assert (at.conflicts, at.writers, at.copies) == ("keep", (9,), None)


def test_copies_and_zones_are_stored_and_can_be_reset_to_all(node: Repository) -> None:
    known = Policies(node)
    known.update("/", {"copies": 2, "zones": ("attic",)}).result()
    known.update(A, {"copies": "all", "zones": ()}).result()
    read = Policies(node)
    assert (read.at("/b").copies, read.at("/b").zones) == (2, ("attic",))
    assert read.at(A) == DEFAULT_POLICY


def test_number_of_policies_is_limited(node: Repository, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_POLICIES", 1)
    known = Policies(node)
    known.update(A, {"conflicts": "newest"}).result()
    known.update(A, {"conflicts": "keep"}).result()
    with pytest.raises(ConflictError):
        known.update("/b", {"conflicts": "newest"}).result()


def test_damaged_policy_blocks_no_other_writes(node: Repository) -> None:
    node.policies.update(A, {"writers": (7,)}).result()
    assert node.policies.at(A).writers == (7,)
    lose_record(node, POLICIES)
    node.policies.update("/b", {"copies": 2}).result()
    put(node, "/b/file", b"1")
    put(node, "/b/file", b"2")
    assert node.policies.at("/b").copies == 2
    assert node.policies.at(A).writers == (7,)


def test_node_with_a_damaged_policy_still_opens(tmp_path: Path) -> None:
    with closing(open_repository(tmp_path)) as node:
        for said in ({"copies": 2}, {"writers": (7,)}):
            node.policies.update(A, said).result()
            assert node.policies.at(A).copies == 2
            lose_record(node, POLICIES)
    with closing(open_repository(tmp_path)) as node:
        assert node.policies.unreadable
        # The record's other options are unknown, and a change would erase them on all nodes.
        with pytest.raises(ConflictError):
            node.policies.update(A, {"writers": ()}).result()
        node.policies.remove(A).result()
        node.policies.update(A, {"writers": (7,)}).result()
        assert (bool(node.policies.unreadable), node.policies.at(A).writers) == (False, (7,))
