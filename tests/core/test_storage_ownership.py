"""When stored data may be treated as garbage or as lost."""

import pytest

from aeorsync.core.storage_ownership import (
    StorageOwnership,
    determine_ownership,
    is_garbage,
    is_lost,
)


@pytest.mark.parametrize(
    ("place", "garbage", "lost"),
    [
        (StorageOwnership.OURS, True, True),
        (StorageOwnership.COPIED, False, True),
        (StorageOwnership.FOREIGN, False, False),
        (StorageOwnership.UNKNOWN, False, False),
    ],
)
def test_storage_ownership_decides_whether_data_is_garbage_or_lost(
    place: StorageOwnership, *, garbage: bool, lost: bool
) -> None:
    assert (is_garbage(place), is_lost(place)) == (garbage, lost)


def test_unknown_mark_means_that_a_copy_shares_the_storage() -> None:
    assert determine_ownership(["a", "b"], ["a", "b"], is_named=True) is StorageOwnership.OURS
    assert determine_ownership([], [], is_named=True) is StorageOwnership.OURS
    assert determine_ownership(["a", "b"], ["a"], is_named=True) is StorageOwnership.COPIED
    assert determine_ownership(["a"], ["a"], is_named=False) is StorageOwnership.FOREIGN
