"""Defines devices: one API key without rights of its own, and a grant for each folder.

    record         `device`           `rules`           `made_by`
    ------         --------           -------           ---------
    device key     its own id         deny everything   the first inviter
    grant          the device's id    one folder        that folder's inviter
    what it made   absent             as requested      the grant that bounds it

A grant is a separate record because concurrent edits of one record keep only the stricter value.
No key text matches a grant.

Revoking a device or a grant also ends what was made with it, unless it has `keeps_made`. Records
that another node made in the meantime cannot be rewritten in that commit, so `effective_record`
applies the revocation whenever a record is read. Shares and logins belong to people, and stay if
the revoking node knew them and could therefore list them (`spared`).
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Protocol
from uuid import UUID

from blake3 import blake3
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core.auth.access import Access, Op, subtree_rules
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule, RuleList
from aeorsync.core.auth.delegation import descendant_key_ids
from aeorsync.core.equivalent_paths import private_store_path, to_nfc_path
from aeorsync.core.paths import ROOT, TreePath, is_inside, to_names
from aeorsync.errors import BadRequestError

MAX_GRANTS: Final = 100
"""Maximum number of valid grants of one device."""
NO_RIGHTS: Final = (KeyRule("**", "--------"),)
_NO_SECRET: Final = "0" * 64
_READ_FLAGS: Final = "-r--l---"
_WRITE_FLAGS: Final = "crudl---"
_PREFIX_CONTEXT: Final = "aeorsync 2026 grant id prefix v1"


class StoredKeys(Protocol):
    """Key records as they are stored."""

    def get(self, key_id: UUID) -> KeyRecord | None:
        """Return a record, or None."""

    def grants(self, device_id: UUID) -> list[KeyRecord]:
        """Return all grants of a device, including revoked and expired ones."""


def folder_rules(folder: TreePath, *, may_write: bool) -> RuleList:
    """Return the rules for an invited machine, in the form that the console can edit.

    The machine may not delete or move the folder itself.
    """
    flags = _WRITE_FLAGS if may_write else _READ_FLAGS
    if folder == ROOT:
        return (KeyRule("**", flags),)
    (itself, _), (inside, _) = subtree_rules(to_names(folder), flags)
    return (KeyRule(inside, flags), KeyRule(itself, _READ_FLAGS), *NO_RIGHTS)


def grant_id_prefix(device_id: UUID) -> bytes:
    """Return the 8 bytes with which the ids of a device's grants begin, so they sort together."""
    return blake3(device_id.bytes, derive_key_context=_PREFIX_CONTEXT).digest(8)


def as_device_key(record: KeyRecord) -> KeyRecord:
    """Convert the record of a new key into that of a device."""
    return replace(record, device=record.key_id, rules=NO_RIGHTS)


def as_grant(record: KeyRecord, device_id: UUID, folder: TreePath) -> KeyRecord:
    """Convert the record of a new key for ``folder`` into a grant of a device."""
    return replace(
        record,
        key_id=UUID(bytes=grant_id_prefix(device_id) + record.key_id.bytes[8:]),
        key_hash=_NO_SECRET,
        label=None,
        device=device_id,
        folder=folder,
    )


def folder_of(grant: KeyRecord) -> TreePath:
    """Return the folder of a grant."""
    return TreePath(grant.folder or ROOT)


def covers(grant: KeyRecord, path: str) -> bool:
    """Whether a path is in the folder of a grant, or in the store if that folder is private."""
    folder, inner = to_nfc_path(folder_of(grant)), to_nfc_path(path)
    return is_inside(inner, folder) or is_inside(inner, private_store_path(folder))


def effective_record(
    record: KeyRecord, stored: StoredKeys, cleared: set[UUID] | None = None
) -> KeyRecord:
    """Return a record with the revocation and expiry that follow from related records.

    A grant ends with its device. Unless it is a login, a device expires with its last grant, so
    that it never outlives all the keys that invited it.

    Pass the same ``cleared`` for many records, so that each chain of makers is followed only once.
    It collects the keys that were found not to descend from a revoked device.
    """
    cleared = set() if cleared is None else cleared
    if record.device and record.kind == "grant":
        device = stored.get(record.device)
        if device is None or device.is_revoked or device.user_id != record.user_id:
            return replace(record, is_revoked=True)
        expires_at = min(record.expires_at, device.expires_at)
        record = replace(record, expires_at=expires_at)
    elif not record.login and (record.is_device or record.rules == NO_RIGHTS):
        grants = stored.grants(record.key_id)
        if record.is_device or grants:  # older nodes dropped `device` when they changed a key
            last = max((one.expires_at for one in grants), default=record.created_at)
            expires_at = min(record.expires_at, last)
            record = replace(record, device=record.key_id, expires_at=expires_at)
    if not record.is_revoked and has_ended_origin(record, stored, cleared):
        return replace(record, is_revoked=True)
    return record


def has_ended_origin(record: KeyRecord, stored: StoredKeys, cleared: set[UUID]) -> bool:
    """Whether a revocation reaches a record through its ancestors; see `effective_record`."""
    if not (record.bounds or record.device or record.made_on):
        return False  # whatever else a device makes inherits the rules of a grant
    seen = {record.key_id}
    waiting = [record]
    while waiting:
        child = waiting.pop()
        for parent in _parents(child, stored, cleared):
            is_part_of_device = parent.device or child.device == parent.key_id
            if is_part_of_device and parent.is_revoked and not parent.keeps_made:
                return True
            if parent.key_id not in seen and parent.key_id not in cleared:
                seen.add(parent.key_id)
                waiting.append(parent)
    cleared |= seen
    return False


def _parents(child: KeyRecord, stored: StoredKeys, cleared: set[UUID]) -> Iterator[KeyRecord]:
    """Yield the records whose end also ends this one."""
    if child.kind in {"share", "login"}:
        for origin in _load({child.made_on, child.generation} - cleared, stored):
            if not _spares(origin, child):
                yield origin
        return
    for parent in _load({child.made_by, child.made_on, child.device} - {child.key_id}, stored):
        # A link that was transferred to another user outlives its creator's account.
        if not child.public_link or parent.user_id == child.user_id:
            yield parent


def with_makers(record: KeyRecord, stored: StoredKeys) -> list[KeyRecord]:
    """Return a record, and then all those from whose rules or users it may have inherited."""
    found = {record.key_id: record}
    waiting = [record]
    while waiting:
        child = waiting.pop()
        original_share = child.generation if child.for_everyone else None
        for maker in _load([child.made_by, child.made_on, original_share], stored):
            if maker.key_id not in found:
                found[maker.key_id] = maker
                waiting.append(maker)
    return list(found.values())


def _load(key_ids: Iterable[UUID | UnsetType | None], stored: StoredKeys) -> Iterator[KeyRecord]:
    return filter(None, (stored.get(key_id) for key_id in key_ids if key_id))


def _spares(origin: KeyRecord, child: KeyRecord) -> bool:
    if origin.spared is UNSET:  # older nodes listed nothing when they revoked
        return origin.is_revoked and not origin.keeps_made
    return child.key_id in origin.spared


def dependent_ids(records: Sequence[KeyRecord], key_ids: Collection[UUID]) -> set[UUID]:
    """Return the ids of all that was made with these keys or with the grants of their devices."""
    return descendant_key_ids(records, *key_ids, with_grants=True) if key_ids else set()


def made_ids(records: Sequence[KeyRecord], key_id: UUID) -> set[UUID]:
    """Return the ids of a key's own grants, and of all that inherits its rules or theirs.

    This leaves out the folders that others gave to a device that the key invited, and what that
    device made with them.
    """
    own = {one.key_id for one in records if one.is_grant and one.device == key_id}
    return own | descendant_key_ids(records, key_id, *own)


@dataclass(frozen=True, slots=True)
class Revocation:
    """The effect of revoking some records. Lists only valid records."""

    ended: list[KeyRecord]  # these records, and what was made with them
    kept: list[KeyRecord]  # the shares and logins that were made on them, which belong to people


def plan_revocation(records: Sequence[KeyRecord], key_ids: set[UUID], now_ms: int) -> Revocation:
    """Return the effect of revoking keys, devices or grants. ``records`` are oldest first."""
    ending = key_ids | dependent_ids(records, key_ids)
    origins = set(key_ids)
    valid = []
    for key in records:
        if key.is_usable(now_ms):
            valid.append(key)
        elif key.made_on in origins:  # such as a browser that has signed out
            origins.add(key.key_id)
    return Revocation(
        ended=[key for key in valid if key.key_id in ending],
        kept=[key for key in valid if key.made_on in origins and key.key_id not in ending],
    )


def choose_grant(
    grants: Sequence[tuple[KeyRecord, Access]], wanted: Sequence[tuple[str, Op]]
) -> KeyRecord:
    """Return the grant that bounds a new key, link or invitation with the ``wanted`` rights.

    Among the grants that cover all wanted paths, it is the one that allows most of them, and then
    the innermost. Raises `BadRequestError` if the device has several folders and none covers them.
    """
    folders = sorted({folder_of(grant) for grant, _ in grants})
    candidates = [
        (grant, access)
        for grant, access in grants
        if len(folders) == 1 or all(covers(grant, path) for path, _ in wanted)
    ]
    if not candidates:
        raise BadRequestError(
            "a key, link or invitation made by a device must stay within one of its folders "
            f"({', '.join(folders) or 'it has none'}); nothing was created"
        )

    def rank(candidate: tuple[KeyRecord, Access]) -> tuple[int, ...]:
        grant, access = candidate
        allowed = sum(
            access.may(path, op) or access.may_inside(TreePath(path), op) for path, op in wanted
        )
        return allowed, -len(grant.bounds), len(folder_of(grant)), grant.expires_at

    return max(candidates, key=rank)[0]
