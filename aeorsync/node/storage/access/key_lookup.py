"""Reads key records with the revocation and expiry that follow from their devices."""

from collections.abc import Callable, Iterable, Sequence
from uuid import UUID

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.devices import effective_record, grant_id_prefix
from aeorsync.core.dicts import group_pairs
from aeorsync.node.storage.access.json_records import RecordEditor, RecordStore


class KeyLookup:
    """Looks up the stored key records of a tree or a draft; see `core.auth.devices.StoredKeys`."""

    def __init__(
        self,
        get: Callable[[str], KeyRecord | None],
        starting_with: Callable[[str], Iterable[KeyRecord]],
    ) -> None:
        self._get = get
        self._starting_with = starting_with

    @classmethod
    def in_store(cls, keys: RecordStore[KeyRecord]) -> KeyLookup:
        """Return a lookup in the current tree."""
        return cls(keys.get, lambda start: (record for _, record in keys.all(start)))

    @classmethod
    def in_draft(cls, keys: RecordEditor[KeyRecord]) -> KeyLookup:
        """Return a lookup in a draft."""
        return cls(keys.get, keys.all)

    def get(self, key_id: UUID) -> KeyRecord | None:
        """Return a record as it is stored, or None."""
        return self._get(str(key_id))

    def grants(self, device_id: UUID) -> list[KeyRecord]:
        """Return all grants of a device as they are stored."""
        found = self._starting_with(grant_id_prefix(device_id)[:4].hex())
        return [one for one in found if one.is_grant and one.device == device_id]

    def effective(self, key_id: UUID) -> KeyRecord | None:
        """Return the effective record of a key, or None."""
        record = self.get(key_id)
        return None if record is None else effective_record(record, self)

    def valid_grants(self, device_id: UUID, now_ms: int) -> list[KeyRecord]:
        """Return the effective records of a device's grants that are valid now."""
        cleared = set[UUID]()
        grants = (effective_record(grant, self, cleared) for grant in self.grants(device_id))
        return [one for one in grants if one.is_usable(now_ms)]

    def all_effective(self) -> list[KeyRecord]:
        """Return the effective records of all keys and grants."""
        records = list(self._starting_with(""))
        loaded, cleared = _LoadedKeys(records), set[UUID]()
        return [effective_record(one, loaded, cleared) for one in records]


class _LoadedKeys:
    """All stored records, in memory."""

    def __init__(self, records: Sequence[KeyRecord]) -> None:
        self._by_id = {one.key_id: one for one in records}
        self._grants = group_pairs((one.device, one) for one in records if one.is_grant)

    def get(self, key_id: UUID) -> KeyRecord | None:
        return self._by_id.get(key_id)

    def grants(self, device_id: UUID) -> list[KeyRecord]:
        return self._grants.get(device_id, [])
