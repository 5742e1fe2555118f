"""Changes the shares, logins and passwords of people (`core.auth.people`), each in one commit."""

from collections.abc import Iterable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from uuid import UUID

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.auth import delegation, devices, people, tokens
from aeorsync.core.auth.access import not_found_error
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.auth.people import PasswordRecord, Role
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import ConflictError, UnauthorizedError
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.json_records import RecordEditor
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.changes.operations import make_folder
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.private_folders import private_root_at
from aeorsync.runtime import randomness


@dataclass(frozen=True, slots=True)
class ShareTerms:
    """A share to create or change. The id of root stands for everyone."""

    user_id: UUID
    path: TreePath
    role: Role
    days: int | None = None  # 0 for no expiry; None keeps that of an existing share
    with_history: bool = False  # whether it shows what the folder held before the share
    made_on: UUID | None = None
    bounds: tuple[tuple[KeyRule, ...], ...] = ()  # the rules that limit the person who shares
    hides_past: bool = False  # whether even an owner sees nothing from before the share


class People:
    """The shares, logins and passwords of all people. Blocking and thread-safe."""

    def __init__(self, accounts: Accounts) -> None:
        self._accounts = accounts

    def prepare(
        self,
        user: UserRecord,
        new_folder: TreePath | None,
        shares: Sequence[ShareTerms],
        by: Intent,
        *,
        is_new_user: bool,
        is_new_person: bool,
    ) -> Future[None]:
        """Create what a person is invited to. An existing folder may be someone else's."""
        users = self._accounts.users

        def operation(keys: RecordEditor[KeyRecord]) -> None:
            if is_new_user:
                users.put_new(users.records.edit(keys.draft), user)
            if new_folder is not None:
                _make_new_folder(
                    keys.draft, [new_folder], "invite the person without a folder (--no-folder)"
                )
            for terms in shares:
                self.put_share(keys, terms)
            if is_new_person:
                for share in self._shares_of(keys, tokens.ROOT):
                    if share.for_everyone and not self._accounts.bindings.suspensions(share):
                        self._copy_share(keys, share, user.user_id)

        return self._accounts.keys.commit(operation, by)

    def add_own_folder(
        self, user_id: UUID, candidates: Sequence[TreePath], by: Intent
    ) -> Future[KeyRecord]:
        """Create a person's own folder at the first of some top-level paths that is free."""

        def operation(keys: RecordEditor[KeyRecord]) -> KeyRecord:
            if folder := people.own_folder(self._shares_of(keys, user_id)):
                raise ConflictError(f"this person has {folder} already; nothing was changed")
            advice = "name the folder to give: aeorsync users set NAME --folder PATH"
            folder = _make_new_folder(keys.draft, candidates, advice)
            return self.put_share(keys, ShareTerms(user_id, folder, "own", hides_past=True))

        return self._accounts.keys.commit(operation, by)

    def share(
        self, terms: ShareTerms, by: Intent, everyone: Iterable[UUID] = ()
    ) -> Future[KeyRecord]:
        """Create a share, or change the one that the person has for this path.

        A share for everyone is copied to those of ``everyone`` who do not have it yet.
        """

        def operation(keys: RecordEditor[KeyRecord]) -> KeyRecord:
            share = self.put_share(keys, terms)
            for user_id in everyone:
                self._copy_share(keys, share, user_id)
            return share

        return self._accounts.keys.commit(operation, by)

    def _copy_share(self, keys: RecordEditor[KeyRecord], share: KeyRecord, user_id: UUID) -> None:
        """Give a person a share for everyone. An owner gets none: links would end with it."""
        path = devices.folder_of(share)
        for held in self._shares_of(keys, user_id):
            is_owned = held.is_owner and held.folder != ROOT and devices.covers(held, path)
            if is_owned or (held.for_everyone and held.folder == path):
                return
        # A revoked login spares only the shares that existed then, so a later copy must not
        # depend on it.
        origin = share.made_on and KeyLookup.in_draft(keys).effective(share.made_on)
        made_on = origin.key_id if origin and not origin.is_revoked else UNSET
        copy = replace(
            share,
            key_id=randomness.uuid(),
            user_id=user_id,
            made_on=made_on,
            generation=share.key_id,  # another node may be ending that share
        )
        copy = devices.as_grant(copy, user_id, path)
        keys.put(copy.key_id, copy)

    def unshare(self, user_id: UUID, path: TreePath, by: Intent) -> Future[set[UUID]]:
        """End a share. The future returns the links, keys and guests that have ended with it."""

        def operation(keys: RecordEditor[KeyRecord]) -> set[UUID]:
            shares = {share.key_id for share in self._shares_at(keys, user_id, path)}
            made = devices.dependent_ids(keys.all(), shares)
            return self._accounts.revoke_in(keys, sorted(shares | made))

        return self._accounts.keys.commit(operation, by)

    def _shares_of(self, keys: RecordEditor[KeyRecord], user_id: UUID) -> list[KeyRecord]:
        stored = KeyLookup.in_draft(keys).valid_grants(user_id, keys.draft.now_ms)
        return list(map(self._accounts.bindings.current, stored))

    def _shares_at(
        self, keys: RecordEditor[KeyRecord], user_id: UUID, path: TreePath
    ) -> list[KeyRecord]:
        holders = {user_id}
        if user_id == tokens.ROOT:
            holders.update(key.user_id for key in keys.all() if key.for_everyone)
        shares = (share for holder in sorted(holders) for share in self._shares_of(keys, holder))
        return select_shares(shares, user_id, path)

    def put_share(self, keys: RecordEditor[KeyRecord], terms: ShareTerms) -> KeyRecord:
        """Create or change a share in a draft; see `share`."""
        new = _new_share(keys, terms)
        existing = self._shares_at(keys, terms.user_id, terms.path)
        if all(share.user_id != terms.user_id for share in existing):
            self._require_room(keys, terms)
            new = self._accounts.put_new_key(keys, new, None)
        if not existing:
            return new
        if terms.days is None and terms.role != "own":
            new = replace(new, expires_at=max(share.expires_at for share in existing))
        # A share keeps its id, so that unsharing it on another node at the same time ends it.
        changed = [_change_share(old, new) for old in existing]
        for share in changed:
            keys.put(share.key_id, share)
        self._limit_made(keys, changed)
        return changed[0]

    def _require_room(self, keys: RecordEditor[KeyRecord], terms: ShareTerms) -> None:
        """Limit a person's shares for each owner, so that no owner can crowd out the others."""
        now_ms = keys.draft.now_ms
        shares = self._shares_of(keys, terms.user_id)
        if len(shares) < devices.MAX_GRANTS:
            return
        current = self._accounts.bindings.current
        owned = [current(key) for key in keys.all() if key.is_owner and key.is_usable(now_ms)]

        def owners_of(path: TreePath) -> set[UUID]:
            return {share.user_id for share in owned if devices.covers(share, path)}

        owners = [owners_of(devices.folder_of(share)) for share in shares]
        if owners.count(owners_of(terms.path)) >= devices.MAX_GRANTS:
            raise ConflictError(
                f"this person already has {devices.MAX_GRANTS} shares from this owner; nothing "
                "was shared. Share one folder that contains several of them instead"
            )

    def _limit_made(self, keys: RecordEditor[KeyRecord], shares: Sequence[KeyRecord]) -> None:
        """End or shorten what was made with a share, where it now exceeds the share."""
        known, share = keys.all(), shares[0]
        made_ids = delegation.descendant_key_ids(known, *(share.key_id for share in shares))
        for key in known:
            if key.key_id not in made_ids or key.is_revoked or key.is_device:
                continue
            if people.role_of(share) == "view" and may_change_files(key):
                self._accounts.revoke_in(keys, [key.key_id])
            elif key.expires_at > share.expires_at:
                keys.put(key.key_id, replace(key, expires_at=share.expires_at))

    def sign_in(
        self, login: KeyRecord, by: Intent, password: PasswordRecord | None = None
    ) -> Future[KeyRecord]:
        """Write a new login, or turn the device with its id into one.

        The future raises `UnauthorizedError` unless ``password`` is still that of the person.
        """
        accounts = self._accounts
        if accounts.by_id(login.key_id) is None:
            accounts.check_key_limit(login)
        origin = login.made_on
        if password and (setters := accounts.password_setters(login.user_id)):
            origin = setters[0].key_id

        def operation(keys: RecordEditor[KeyRecord]) -> KeyRecord:
            current = accounts.passwords.edit(keys.draft).get(login.user_id)
            device = KeyLookup.in_draft(keys).effective(login.key_id)
            if (password and password != current) or (device and device.is_revoked):
                raise UnauthorizedError("the account has just changed; sign in again")
            written = replace(accounts.put_new_key(keys, login, None), made_on=origin)
            if device is not None and device.login:
                # All that it has made so far depends on its first origin.
                written = replace(written, made_on=device.made_on)
            elif device is not None:
                # Its browsers may belong to others, who would get this person's shares.
                accounts.sessions.remove_all(keys.draft, device.key_id)
            keys.put(login.key_id, written)
            return written

        return accounts.keys.commit(operation, by)

    def set_password(
        self, login: KeyRecord, password: PasswordRecord, by: Intent, *, signs_out_others: bool
    ) -> Future[devices.Revocation]:
        """Set the password of a login's person."""
        accounts = self._accounts

        def operation(keys: RecordEditor[KeyRecord]) -> devices.Revocation:
            own = KeyLookup.in_draft(keys).effective(login.key_id)
            if own is None or own.is_revoked:
                raise UnauthorizedError("You are not signed in any more")
            accounts.passwords.edit(keys.draft).put(login.user_id, password)
            if own.may_reset_until:
                keys.put(own.key_id, replace(own, may_reset_until=UNSET))
            if signs_out_others:
                return self._sign_out_others(keys, own)
            return devices.Revocation([], [])

        return accounts.keys.commit(operation, by)

    def _sign_out_others(
        self, keys: RecordEditor[KeyRecord], own: KeyRecord
    ) -> devices.Revocation:
        """Revoke a person's other logins, even retired and unknown ones, and what they made."""
        lookup = KeyLookup.in_draft(keys)
        known = lookup.all_effective()
        of_person = [key for key in known if key.user_id == own.user_id]
        logins = {key.key_id for key in of_person if key.login}
        # Older nodes deleted the record of a retired login.
        deleted = {key.ends_with for key in of_person if key.ends_with}
        deleted -= {key.key_id for key in known}
        others = (logins | deleted) - {own.key_id}
        self._accounts.revoke_in(keys, sorted(others | devices.dependent_ids(known, others)))
        generation = people.generation_id(own.user_id, lookup)
        end = KeyRecord(
            key_id=generation,
            key_hash="0" * 64,
            user_id=own.user_id,
            created_at=keys.draft.now_ms,
            expires_at=keys.draft.now_ms,
            is_revoked=True,
            generation=generation,
            spared=tuple(sorted(logins)),
        )
        keys.put(generation, devices.as_device_key(end))
        rest = [key for key in known if key.key_id != own.key_id]
        return devices.plan_revocation(rest, others, keys.draft.now_ms)


def select_shares(records: Iterable[KeyRecord], user_id: UUID, path: TreePath) -> list[KeyRecord]:
    """Return a person's shares of a path, or for root those for everyone, with their copies.

    Two nodes may each have made one.
    """
    return [
        share
        for share in records
        if user_id == (tokens.ROOT if share.for_everyone else share.device)
        and to_nfc(devices.folder_of(share)) == to_nfc(path)
    ]


def _make_new_folder(draft: Draft, candidates: Sequence[TreePath], advice: str) -> TreePath:
    """Make the first top-level folder whose name is free. A share covers every Unicode form."""
    taken = {to_nfc(child.path) for child in draft.view.children(ROOT)}
    for folder in candidates:
        if to_nfc(folder) not in taken and items.identity_at(draft, folder) is None:
            make_folder(draft, folder)
            return folder
    raise ConflictError(
        f"{candidates[0]} exists already; nothing was changed. Rename it first, or {advice}"
    )


def _new_share(keys: RecordEditor[KeyRecord], terms: ShareTerms) -> KeyRecord:
    """Return a share that is bound to the file or folder at its path."""
    draft, path = keys.draft, terms.path
    if path != ROOT and items.identity_at(draft, path) is None:
        raise not_found_error(path)
    # The path of a private folder holds its marker file.
    is_file = (
        path != ROOT
        and is_file_or_symlink(draft.live(path))
        and not private_root_at(draft.view, path)
    )
    # The stamps of the tree may be ahead of this clock.
    now_ms = max(draft.now_ms, draft.view.head.stamp >> TICK_BITS)
    since_ms = (
        0 if terms.with_history or (terms.role == "own" and not terms.hides_past) else now_ms
    )
    rules = people.share_rules(path, terms.role, is_file=is_file)
    record = KeyRecord(
        key_id=randomness.uuid(),
        key_hash="0" * 64,
        user_id=terms.user_id,
        created_at=draft.now_ms,
        expires_at=delegation.expiry_ms(draft.now_ms, terms.days) if terms.days else NEVER_MS,
        rules=bound_rules.bind(rules, {path}, draft, now_ms, since_ms),
        bounds=terms.bounds,
        is_owner=terms.role == "own" or UNSET,
        made_on=terms.made_on or UNSET,
        for_everyone=terms.user_id == tokens.ROOT or UNSET,
    )
    return devices.as_grant(record, terms.user_id, path)


def _change_share(old: KeyRecord, new: KeyRecord) -> KeyRecord:
    """Return a share with new terms. If it is still the same folder, it keeps its history."""
    before, after, rules = old.rules[0].item, new.rules[0].item, new.rules
    if before and after and before.created == after.created:
        since_ms = min(before.history_since, after.history_since)
        item = replace(after, history_since=since_ms, former=before.former)
        rules = tuple(replace(rule, item=item) if rule.item else rule for rule in rules)
    label = old.label
    if old.is_sso and not label:
        label = "group"  # an older node made it; see `storage.access.sso`
    return replace(
        new,
        key_id=old.key_id,
        user_id=old.user_id,
        device=old.device,
        created_at=old.created_at,
        rules=rules,
        label=label,
        generation=old.generation,
    )


def may_change_files(key: KeyRecord) -> bool:
    """Whether a key ends when the share that it was made with is reduced to viewing."""
    return any(set("cud") & set(rule.permitted) for rule in key.rules) or not key.rules
