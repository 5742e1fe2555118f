"""Stores API keys, and changes them atomically with the records of their users.

    /.aeordb-system/api-keys/<key id>.json           `Accounts`
    /.aeordb-system/users/<user id>.json             `storage.access.users`
    /.aeordb-system/passwords/<user id>.json         `storage.access.people`
    /.aeordb-system/sso-links/<account id>.json      `storage.access.sso`

The records are files in the system namespace, so they replicate to every node like ordinary files.
"""

from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import cache
from uuid import UUID

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.auth import api_keys, delegation, devices, people
from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.auth.access_union import unite
from aeorsync.core.auth.api_keys import ApiKey, KeyRecord, KeyRule
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.auth.people import PasswordRecord
from aeorsync.core.auth.refresh_tokens import RefreshToken
from aeorsync.core.auth.sso import LinkRecord, merge_links
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.paths import TreePath
from aeorsync.core.times import DAY_MS
from aeorsync.errors import BadRequestError, ConflictError, CorruptError, NotFoundError
from aeorsync.node.storage.access.bindings import Bindings
from aeorsync.node.storage.access.denied_past import cover_past
from aeorsync.node.storage.access.json_records import RecordEditor, RecordSchema, RecordStore
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.access.login_sessions import LoginSessions, is_expired
from aeorsync.node.storage.access.public_links import PublicLinks
from aeorsync.node.storage.access.users import Users, user_not_found_error
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.tree.private_folders import has_private_store
from aeorsync.runtime import randomness

KEY_SCHEMA = RecordSchema(
    "api-keys", KeyRecord.from_json, api_keys.merge_records, api_keys.MAX_RECORD
)
KEYS = KEY_SCHEMA.path
MAX_KEYS = 1000
"""Maximum number of keys per user.

Expired and revoked keys count until `Accounts.remove_expired` removes them, except links. Shares
never count. Root's keys count only if they were created with a limited key."""
MAX_NEW_RECORD_BYTES = api_keys.MAX_RECORD // 4
"""Maximum size of a new record in bytes. Concurrent changes on two nodes may exceed it."""
KEY_RETENTION_MS = 90 * DAY_MS
"""How long an expired or revoked key is still listed."""

PASSWORD_SCHEMA = RecordSchema("passwords", PasswordRecord.from_json, people.merge_passwords, 4096)
SSO_LINK_SCHEMA = RecordSchema("sso-links", LinkRecord.from_json, merge_links, 4096)


class Accounts:
    """The API keys in the current tree and in this node's identity file.

    The records that it returns are effective records (`core.auth.devices`), with the current paths
    of the items that they follow (`storage.access.bindings`).
    """

    def __init__(self, repository: PlainRepository, given: tuple[KeyRecord, ...] = ()) -> None:
        """``given`` are the keys of the identity file, valid on this node only."""
        self.keys = RecordStore(repository, KEY_SCHEMA)
        self._lookup = KeyLookup.in_store(self.keys)
        self._identity_keys = [key.upgraded() for key in given]
        self.tombstone_retention_ms = 30 * DAY_MS  # a server sets it from its settings
        self.users = Users(repository)
        self.passwords = RecordStore(repository, PASSWORD_SCHEMA)
        self.sso_links = RecordStore(repository, SSO_LINK_SCHEMA)
        self.sessions = LoginSessions(repository)  # login sessions started with these keys
        self.bindings = Bindings(self.keys, self.users.records)
        self.public_links = PublicLinks(self.keys, self.bindings)  # the keys that are public links

    def save(self, record: KeyRecord) -> Future[None]:
        """Write a key record; it replicates to all nodes."""
        return self.keys.commit(lambda keys: keys.put(record.key_id, record))

    def find(self, text: str) -> KeyRecord | None:
        """Return the record of an API key, even if it has expired or was revoked, or None.

        Raises `UnauthorizedError` if the text is not a well-formed key.
        """
        key = ApiKey.parse(text)
        half = f"{key.id_prefix[:8]}-{key.id_prefix[8:12]}-{key.id_prefix[12:]}"
        for record in (*self._identity_keys, *(found for _, found in self.keys.all(half))):
            if record.matches_key(key):
                return self.bindings.current(devices.effective_record(record, self._lookup))
        return None

    def by_id(self, key_id: UUID) -> KeyRecord | None:
        """Return the record of a key, or None."""
        record = self._find_identity_key(key_id) or self._lookup.effective(key_id)
        return None if record is None else self.bindings.current(record)

    def all(self) -> list[KeyRecord]:
        """Return all keys and grants, expired and revoked ones included, oldest first."""
        stored = (key for key in self._lookup.all_effective() if not key.is_generation)
        records = [*self._identity_keys, *map(self._current_if_usable, stored)]
        return sorted(records, key=lambda record: (record.created_at, record.key_id))

    def password_setters(self, user_id: UUID) -> list[KeyRecord]:
        """Return the stored logins on which the current versions of a password were set."""
        with self.keys.repository.view() as view:
            entry = view.live_entry(PASSWORD_SCHEMA.record_path(user_id))
        if entry is None:
            return []
        return [
            key
            for version in entry.versions
            for _, key in self.keys.all(f"{version.author:08x}")
            if key.user_id == user_id
        ]

    def has_valid_password(self, user_id: UUID) -> bool:
        """Whether a person has a password that has not ended with the login that set it."""
        return self.passwords.get(user_id) is not None and not any(
            login.spared is not UNSET or devices.has_ended_origin(login, self._lookup, set())
            for login in self.password_setters(user_id)
        )

    def _current_if_usable(self, record: KeyRecord) -> KeyRecord:
        is_usable = record.is_usable(self.keys.repository.now_ms())
        return self.bindings.current(record) if is_usable else record

    def access(self, record: KeyRecord) -> Access | None:
        """Return the permissions of a key; None when its user was deleted or deactivated.

        The result is also None for a single sign-on login whose person has become an
        administrator. Raises `BadRequestError` if a rule cannot be read.
        """
        if record.user_id == ROOT:
            limits: Sequence[Sequence[KeyRule]] = ()
        elif (user := self.users.get(record.user_id)) and user.is_active:
            limits = self.bindings.in_force(user).rule_lists
        else:
            return None
        if record.is_device:
            # A grant without rules would make a device of root an administrator.
            grants = [one for one in self.valid_grants(record) if one.is_limited]
            is_administrator = not any(limits) and any(map(people.makes_administrator, grants))
            if is_administrator and record.login == "person":
                return None if record.is_sso else EVERYTHING
            if record.login:  # it also has what the rules of its user grant
                grants.append(replace(record, rules=()))
            access = unite(
                api_keys.access_of(self.bindings.in_force(one), limits) for one in grants
            )
        else:
            access = api_keys.access_of(self.bindings.in_force(record), limits)
        access = access.with_private_folders(self._is_private_folder)
        return cover_past(self.keys.repository, access, self.tombstone_retention_ms)

    def valid_grants(self, record: KeyRecord) -> list[KeyRecord]:
        """Return the valid grants of a device, and the shares of a login. Other keys have none.

        An administrator's home does not include ``/``.
        """
        if not record.is_device:
            return []
        shares = self.grants_of(record.user_id) if record.login else []
        grants = [*self.grants_of(record.key_id), *shares]
        if record.is_home and any(map(people.makes_administrator, shares)):
            return [grant for grant in grants if grant.folder != "/"]
        return grants

    def grants_of(self, holder_id: UUID) -> list[KeyRecord]:
        """Return the valid grants of a device's id, or the valid shares of a user's id."""
        grants = self._lookup.valid_grants(holder_id, self.keys.repository.now_ms())
        return list(map(self.bindings.current, grants))

    def _is_private_folder(self, root: TreePath) -> bool:
        # Damage to one part of the tree must not block a key's access to other parts.
        with suppress(CorruptError), self.keys.repository.view() as view:
            return has_private_store(view, root)
        return False

    def find_ancestor_key_id(self, record: KeyRecord) -> UUID:
        """Return the id of the root-issued key, or the person, from which this key descends."""
        for _ in range(MAX_KEYS):
            if record.login or record.is_share:
                return record.user_id
            parent_id = record.device if record.is_grant else record.made_by
            parent_key = (
                self._find_identity_key(parent_id) or self._lookup.get(parent_id)
                if parent_id
                else None
            )
            if parent_key is None or (parent_key.user_id == ROOT and not parent_key.is_limited):
                break
            record = parent_key
        return record.key_id

    def has_active_user(self, record: KeyRecord) -> bool:
        """Whether the user of a key exists and is active; root always does."""
        if record.user_id == ROOT:
            return True
        user = self.users.get(record.user_id)
        return user is not None and user.is_active

    def add(
        self, record: KeyRecord, parent_key: UUID | None = None, by: Intent = NODE_INTENT
    ) -> Future[KeyRecord]:
        """Write a new key, which inherits the limits that its parent key has in that commit.

        ``parent_key`` is the parent key, or None for root without a key. Raises `BadRequestError`
        if the rules, combined with the inherited rules, are too slow to match. Raises
        `ConflictError` if the user has too many keys. The future returns the record as written. It
        fails if the rules are too long, if the delegation chain from root is too long, or if the
        user or the parent key is gone.
        """
        self._check_new_key(record, parent_key)
        return self.keys.commit(lambda keys: self.put_new_key(keys, record, parent_key), by)

    def add_grant(
        self,
        grant: KeyRecord,
        new_device: KeyRecord | None,
        parent_key: UUID | None,
        by: Intent = NODE_INTENT,
    ) -> Future[KeyRecord]:
        """Write a grant as `add` writes a key, and in the same commit its device if that is new.

        The future also fails if the device has ended or has too many grants.
        """
        self._check_new_key(grant, parent_key)

        def operation(keys: RecordEditor[KeyRecord]) -> KeyRecord:
            if new_device is None:
                _require_room_for_grant(keys, grant)
            made = self.put_new_key(keys, grant, parent_key)
            if new_device is not None:
                # The inviter's rules and expiry bound only this grant, and not later ones.
                device = replace(new_device, made_by=made.made_by)
                keys.put(device.key_id, device)
            return made

        return self.keys.commit(operation, by)

    def _check_new_key(self, record: KeyRecord, parent_key: UUID | None) -> None:
        parent_record = None if parent_key is None else self.by_id(parent_key)
        if record.user_id != ROOT or (parent_record is not None and parent_record.is_limited):
            self.check_key_limit(record)
        if parent_record is not None:
            delegation.check_inherited_match_cost(record, parent_record)

    def put_new_key(
        self, keys: RecordEditor[KeyRecord], record: KeyRecord, parent_key: UUID | None
    ) -> KeyRecord:
        """Write a new key in a draft, and return it as written; see `add`."""
        user = self.users.records.edit(keys.draft).get(record.user_id)
        if record.user_id != ROOT and (user is None or not user.is_active):
            raise NotFoundError("there is no such user, or they were deactivated")
        made = delegation.inherit_parent_limits(record, self._require_parent_key(keys, parent_key))
        login = self._require_parent_key(keys, record.made_on or None)
        if login is not None and made.ends_with and not login.is_sso:
            made = replace(made, expires_at=min(made.expires_at, login.expires_at))
        if made.kind == "login" and not made.generation:
            generation = people.generation_id(made.user_id, KeyLookup.in_draft(keys))
            made = replace(made, generation=generation)
        elif made.is_owner and login is not None:
            # Only an administrator gives ownership, so that role is its generation.
            shares = KeyLookup.in_draft(keys).valid_grants(login.user_id, keys.draft.now_ms)
            for role in filter(people.makes_administrator, shares):
                made = replace(made, generation=role.key_id)
        if len(made.to_json()) > MAX_NEW_RECORD_BYTES:
            text = "the rules of this key, combined with those of its parent keys, are too long"
            raise BadRequestError(text)
        keys.put(made.key_id, made)
        return made

    def update_key(
        self, key_id: UUID, change: Callable[[KeyRecord], KeyRecord], by: Intent = NODE_INTENT
    ) -> Future[KeyRecord]:
        """Apply ``change`` to the current record of a key, and store the result.

        A new expiry of a device also applies to its folders. Raises `ConflictError` if the key is
        in the identity file of this node. The future raises `NotFoundError` if the key does not
        exist, and `BadRequestError` for new rules of a device.
        """
        self._reject_identity_key(key_id)

        def operation(keys: RecordEditor[KeyRecord]) -> KeyRecord:
            old = keys.get(key_id)
            if old is None or old.is_grant:
                raise key_not_found_error()
            old = self.bindings.current(old)
            new, lookup = change(old), KeyLookup.in_draft(keys)
            if devices.effective_record(old, lookup).is_device:
                _update_grants(keys, old, new)
            keys.put(key_id, new)
            return devices.effective_record(new, lookup)

        return self.keys.commit(operation, by)

    def revoke(
        self, key_ids: Sequence[UUID], by: Intent = NODE_INTENT, *, with_descendants: bool = False
    ) -> Future[set[UUID]]:
        """Revoke keys and end their login sessions in one commit.

        ``with_descendants`` also revokes all their descendants as of that commit; for a device,
        that always happens. The future returns the newly revoked keys, without grants. Raises
        `ConflictError` if a key is in the identity file of this node.
        """
        for key_id in key_ids:
            self._reject_identity_key(key_id)

        def operation(keys: RecordEditor[KeyRecord]) -> set[UUID]:
            lookup = KeyLookup.in_draft(keys)
            makers = [
                key_id
                for key_id in key_ids
                if with_descendants or ((found := lookup.effective(key_id)) and found.is_device)
            ]
            made = devices.dependent_ids(keys.all() if makers else [], makers)
            return self.revoke_in(keys, [*key_ids, *sorted(made)])

        return self.keys.commit(operation, by)

    def revoke_device(
        self,
        device_id: UUID,
        grant_ids: Collection[UUID] | None,
        by: Intent = NODE_INTENT,
        *,
        keeps_made: bool = False,
    ) -> Future[set[UUID]]:
        """Revoke grants of a device, or the whole device for None; see `revoke`.

        What was made with them is revoked too, unless ``keeps_made`` is set.
        """

        def operation(keys: RecordEditor[KeyRecord]) -> set[UUID]:
            known, start = keys.all(), {device_id} if grant_ids is None else set(grant_ids)
            made = devices.dependent_ids(known, start)
            if keeps_made:
                made &= {one.key_id for one in known if one.device == device_id}
            return self.revoke_in(keys, sorted(start | made), keeps_made=keeps_made)

        return self.keys.commit(operation, by)

    def remove_user(self, user_id: UUID, by: Intent = NODE_INTENT) -> Future[None]:
        """Delete a user and revoke all the user's keys, in one commit.

        The future raises `NotFoundError` if there is no such user.
        """

        def operation(keys: RecordEditor[KeyRecord]) -> None:
            found = self.users.records.edit(keys.draft)
            if found.get(user_id) is None:
                raise user_not_found_error()
            found.remove(user_id)
            passwords = self.passwords.edit(keys.draft)
            if passwords.get(user_id) is not None:
                passwords.remove(user_id)
            # A link to a missing user keeps a provider's account from signing up again.
            links = self.sso_links.edit(keys.draft)
            if links.get(user_id) is None:
                links.put(user_id, LinkRecord(user_id))
            self.revoke_in(keys, _key_ids_of_user(keys, user_id))

        return self.keys.commit(operation, by)

    def reset_root(self, now_ms: int) -> tuple[str, int]:
        """Revoke all root keys and administrators' shares, and create a new root key. Blocking.

        Returns the text of the new key, which is not stored, and the number of revoked keys.
        """
        text, record = new_root_key(now_ms)

        def operation(keys: RecordEditor[KeyRecord]) -> int:
            revoked = self.revoke_in(keys, _key_ids_of_user(keys, ROOT))
            known = keys.all()
            shares = {key.key_id for key in known if people.makes_administrator(key)}
            self.revoke_in(keys, sorted(shares | devices.dependent_ids(known, shares)))
            keys.put(record.key_id, record)
            return len(revoked)

        return text, self.keys.commit(operation).result()

    def remove_damaged(self, draft: Draft) -> set[bytes]:
        """Delete the account records whose content is lost, and return the ids of those chunks.

        A lost key may have been a revoked login, so a password set with it is deleted too.
        """
        lost, marks = set[bytes](), set[str]()
        for store in (self.keys, self.users.records, self.passwords, self.sessions.records):
            records = store.edit(draft)
            for name in records.names():
                try:
                    records.get(name)
                except LostChunkError as error:
                    records.remove(name)
                    lost |= error.chunks
                    marks.add(name[:8])
        passwords = self.passwords.edit(draft)
        for name in passwords.names():
            visible = draft.live(PASSWORD_SCHEMA.record_path(name))
            if visible and f"{visible.winner.author:08x}" in marks:
                passwords.remove(name)
        return lost

    def has_keys(self) -> bool:
        """Whether any key exists."""
        return not self.keys.is_empty()

    def remove_expired(self, now_ms: int) -> Future[tuple[int, int]]:
        """Delete expired login sessions, and keys that have been invalid for `KEY_RETENTION_MS`.

        Keys that ended with a device are stored as revoked first, so they stay revoked when the
        device's records are deleted. The future returns the numbers of deleted sessions and keys.
        """
        expired_sessions = [
            name for name, chain in self.sessions.records.all() if is_expired(chain, now_ms)
        ]
        records = self._lookup.all_effective()
        unusable_keys = [str(key.key_id) for key in records if not key.is_usable(now_ms)]
        removable = set(unusable_keys) - self._needed_origins(records, now_ms)

        def operation(keys: RecordEditor[KeyRecord]) -> tuple[int, int]:
            self.bindings.store_all(keys.draft)
            self._store_inherited_revocations(keys, unusable_keys)
            idle = [name for name in removable if _is_past_retention(keys, name, now_ms)]
            if idle:
                self._store_inherited_revocations(keys, keys.names())
                idle = sorted(set(idle) - _intermediate_keys(keys.all(), set(idle)))
            for name in idle:
                keys.remove(name)
            self.public_links.remove_usage_records(keys.draft, idle)
            sessions = self.sessions.records.edit(keys.draft)
            ended = [name for name in expired_sessions if is_expired(sessions.get(name), now_ms)]
            ended_keys = [session.key_id for session in map(sessions.get, ended) if session]
            for name in ended:
                sessions.remove(name)
            for key_id in ended_keys:
                self._retire_browser(keys, key_id)
            return len(ended), len(idle)

        return self.keys.commit(operation)

    def _needed_origins(self, records: Sequence[KeyRecord], now_ms: int) -> set[str]:
        """Return the records through which an ending finds passwords and other records."""
        needed = {str(key.made_on) for key in records if key.is_usable(now_ms)}
        needed.update(str(key.key_id) for key in records if key.is_generation)
        for user in self.users.all():
            needed.update(str(login.key_id) for login in self.password_setters(user.user_id))
        return needed

    def sign_out(self, token: RefreshToken, key_id: UUID) -> Future[None]:
        """End a browser's session, and with it the browser's login."""

        def operation(keys: RecordEditor[KeyRecord]) -> None:
            self.sessions.revoke(keys.draft, token)
            self._retire_browser(keys, key_id)

        return self.keys.commit(operation)

    def _retire_browser(self, keys: RecordEditor[KeyRecord], key_id: UUID) -> None:
        """Revoke the login of a browser that has no session left. What it has made stays."""
        key = keys.get(key_id)
        sessions = self.sessions.records.edit(keys.draft).all(key_id.hex[:16])
        is_unused = all(session.is_revoked for session in sessions)
        if key is not None and key.in_browser and key.login and is_unused:
            self.revoke_in(keys, [key_id], keeps_made=True)

    def _store_inherited_revocations(
        self, keys: RecordEditor[KeyRecord], names: Sequence[str]
    ) -> None:
        lookup, cleared = KeyLookup.in_draft(keys), set[UUID]()
        for stored in filter(None, map(keys.get, names)):
            effective = devices.effective_record(stored, lookup, cleared)
            if stored.is_revoked or not effective.is_revoked:
                continue
            device = lookup.get(stored.device) if stored.device else None
            # A grant can arrive before its device, and is then only not valid yet.
            if device is not None or stored.kind != "grant":
                keeps_made = device is not None and bool(device.keeps_made)
                self.revoke_in(keys, [stored.key_id], keeps_made=keeps_made)

    def revoke_in(
        self, keys: RecordEditor[KeyRecord], key_ids: Sequence[UUID], *, keeps_made: bool = False
    ) -> set[UUID]:
        """Revoke exactly these records in a draft. Return the newly revoked keys."""
        revoked = set()
        load_all = cache(keys.all)
        for key_id in key_ids:
            old = keys.get(key_id)
            # Revoking again can end what was spared the first time, but cannot spare anything.
            if old is not None and (not old.is_revoked or (old.keeps_made and not keeps_made)):
                spares = keeps_made or UNSET
                new = replace(old, is_revoked=True, keeps_made=spares)
                if not keeps_made and (
                    old.kind == "login" or old.for_everyone or people.makes_administrator(old)
                ):
                    new = replace(new, spared=_spared_ids(keys, load_all(), old))
                keys.put(key_id, new)
                if not (old.is_revoked or old.is_grant):
                    revoked.add(key_id)
            self.sessions.remove_all(keys.draft, key_id)
        return revoked

    def _require_parent_key(
        self, keys: RecordEditor[KeyRecord], key_id: UUID | None
    ) -> KeyRecord | None:
        if key_id is None:
            return None
        parent_key = self._find_identity_key(key_id) or KeyLookup.in_draft(keys).effective(key_id)
        if parent_key is None or not parent_key.is_usable(keys.draft.now_ms):
            raise NotFoundError("the parent key has been revoked")
        return self.bindings.current(parent_key)

    def check_key_limit(self, new: KeyRecord) -> None:
        """Raise `ConflictError` if the user of a new key has too many keys."""
        keys = [
            record
            for record in self.all()
            if record.user_id == new.user_id
            and not record.is_share
            and (not record.public_link or record.is_usable(new.created_at))
        ]
        if sum(new.user_id != ROOT or bool(record.bounds) for record in keys) >= MAX_KEYS:
            raise ConflictError(
                f"this user already has {MAX_KEYS} keys; expired and revoked keys are removed "
                f"after {KEY_RETENTION_MS // DAY_MS} days"
            )

    def _reject_identity_key(self, key_id: UUID) -> None:
        if self._find_identity_key(key_id) is not None:
            raise ConflictError(
                "this key is stored in the identity file of this node; change it there"
            )

    def _find_identity_key(self, key_id: UUID) -> KeyRecord | None:
        return next((record for record in self._identity_keys if record.key_id == key_id), None)


def _spared_ids(
    keys: RecordEditor[KeyRecord], records: Sequence[KeyRecord], origin: KeyRecord
) -> tuple[UUID, ...]:
    """Return the shares and logins made with a login or role, unless they have ended with it."""
    if devices.has_ended_origin(origin, KeyLookup.in_draft(keys), set()):
        return ()
    return tuple(
        key.key_id
        for key in records
        if origin.key_id in {key.made_on, key.generation} and not key.ends_with
    )


def _key_ids_of_user(keys: RecordEditor[KeyRecord], user_id: UUID) -> list[UUID]:
    return [record.key_id for record in keys.all() if record.user_id == user_id]


def _require_room_for_grant(keys: RecordEditor[KeyRecord], grant: KeyRecord) -> None:
    lookup, now_ms = KeyLookup.in_draft(keys), keys.draft.now_ms
    device = lookup.effective(grant.device) if grant.device else None
    if device is None or not device.is_usable(now_ms):
        raise ConflictError("this device has just been revoked; the code was not used")
    if len(lookup.valid_grants(device.key_id, now_ms)) >= devices.MAX_GRANTS:
        raise ConflictError(
            f"this device has already accepted {devices.MAX_GRANTS} invitations; to remove a "
            "folder: aeorsync devices revoke NAME --folder PATH"
        )


def _update_grants(keys: RecordEditor[KeyRecord], old: KeyRecord, new: KeyRecord) -> None:
    """Apply the change of a device's key to its grants."""
    if new.rules != old.rules:
        raise BadRequestError(
            "the rules of a device cannot be set. To add a folder: aeorsync invite PATH. To "
            "remove one: aeorsync devices revoke NAME --folder PATH"
        )
    if new.expires_at != old.expires_at:
        grants = [one for one in KeyLookup.in_draft(keys).grants(old.key_id) if not one.is_revoked]
        # An expired device gets back only the folders that it had last.
        since = min(keys.draft.now_ms, max((one.expires_at for one in grants), default=0))
        for one in grants:
            if one.expires_at >= since:
                keys.put(one.key_id, replace(one, expires_at=new.expires_at))


def _is_past_retention(keys: RecordEditor[KeyRecord], name: str, now_ms: int) -> bool:
    """Whether a key expired or was revoked more than `KEY_RETENTION_MS` ago.

    Only the stored record counts, because related records may not have arrived on this node yet.
    """
    record = keys.get(name)
    if record is None or record.is_usable(now_ms):
        return False
    changed = keys.changed_at(name) if record.is_revoked else record.expires_at
    return now_ms - changed > KEY_RETENTION_MS


def _intermediate_keys(records: Sequence[KeyRecord], idle: set[str]) -> set[str]:
    """Return the idle keys that link a retained key to a retained ancestor.

    Without these keys, the ancestor could not find or revoke its descendant. A very long chain is
    deleted anyway. Otherwise, a user who replaces a key with its own child every day would reach
    the key limit.
    """
    makers = {str(record.key_id): str(record.made_by) for record in records}
    holders = {str(one.key_id): str(one.device) for one in records if one.is_grant}
    return _idle_links(makers, idle) | _idle_links(makers | holders, idle)


def _idle_links(makers: dict[str, str], idle: set[str]) -> set[str]:
    found: set[str] = set()
    for name in makers.keys() - idle:
        row, parent_key = list[str](), makers[name]
        while parent_key in idle and len(row) < MAX_KEYS // 2:
            row.append(parent_key)
            parent_key = makers[parent_key]
        if parent_key in makers and parent_key not in idle:
            found.update(row)
    return found


def key_not_found_error() -> NotFoundError:
    """Return the error for a missing key; a key of another user gets the same error."""
    return NotFoundError("there is no such key")


def new_key(record: KeyRecord) -> tuple[str, KeyRecord]:
    """Generate a key for a record. Return its text, which is not stored, and the new record."""
    key_id = randomness.uuid()
    text = api_keys.make_key_text(key_id, randomness.token_bytes(32))
    digest = api_keys.digest(text).hex()
    return text, replace(record, key_id=key_id, key_hash=digest)


def new_root_key(now_ms: int, label: str = "root") -> tuple[str, KeyRecord]:
    """Create a root key; see `new_key`."""
    record = KeyRecord(
        key_id=ROOT,
        key_hash="0" * 64,
        user_id=ROOT,
        created_at=now_ms,
        expires_at=NEVER_MS,
        label=label,
    )
    return new_key(record)
