"""Effective key records of many related keys."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.node.storage.access import key_lookup
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.access.key_lookup import KeyLookup
from tests.support.api.devices import new_grant

LENGTH = 200


def chain_of_keys(*, is_revoked: bool) -> list[KeyRecord]:
    """Return a device, its grant, and keys of which each was made with the one before."""
    device = devices.as_device_key(new_root_key(0)[1])
    records = [replace(device, is_revoked=is_revoked), new_grant(device, "/notes")]
    for _ in range(LENGTH):
        parent = records[-1].key_id
        records.append(replace(new_root_key(0)[1], made_by=parent, bounds=(records[1].rules,)))
    return records


def all_effective(records: list[KeyRecord]) -> list[KeyRecord]:
    return KeyLookup(
        {str(one.key_id): one for one in records}.get, lambda _: records
    ).all_effective()


@pytest.mark.parametrize("order", [1, -1])
def test_listing_a_long_chain_of_keys_takes_linear_work(
    monkeypatch: pytest.MonkeyPatch, order: int
) -> None:
    reads: list[UUID] = []
    original = key_lookup._LoadedKeys.get

    def get(self: key_lookup._LoadedKeys, key_id: UUID) -> KeyRecord | None:
        reads.append(key_id)
        return original(self, key_id)

    monkeypatch.setattr(key_lookup._LoadedKeys, "get", get)
    found = all_effective(chain_of_keys(is_revoked=False)[::order])
    assert not any(one.is_revoked for one in found)
    assert len(reads) < 3 * LENGTH


@pytest.mark.parametrize("order", [1, -1])
def test_a_whole_chain_of_keys_ends_with_its_device_and_no_other(order: int) -> None:
    valid, ended = chain_of_keys(is_revoked=False), chain_of_keys(is_revoked=True)
    found = all_effective([*valid, *ended][::order])
    assert {one.key_id for one in found if one.is_revoked} == {one.key_id for one in ended}
