"""Restricted peer connections divide a cluster into parts."""

import pytest

from aeorsync.core.replication.topology import nodes_in_same_part

CHAIN = {1: [2], 2: [3], 3: [4]}
"""Links that are known at one end only."""


@pytest.mark.parametrize(
    ("limited", "parts"),
    [
        ({}, [{1, 2, 3, 4}]),
        ({2: [3]}, [{1, 2}, {3, 4}]),
        ({3: [2]}, [{1, 2}, {3, 4}]),
        ({1: [4]}, [{1, 2, 3, 4}]),
        ({1: [2], 2: [3], 4: [3]}, [{1}, {2}, {3}, {4}]),
    ],
)
def test_restriction_at_either_end_partitions_nodes_without_another_connection(
    limited: dict[int, list[int]], parts: list[set[int]]
) -> None:
    for part in parts:
        for node in part:
            assert nodes_in_same_part(node, CHAIN, limited) == part


def test_unconnected_node_forms_its_own_part() -> None:
    assert nodes_in_same_part(9, CHAIN, {}) == {9}
