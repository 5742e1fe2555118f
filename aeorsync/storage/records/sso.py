"""Links a provider's accounts to users and signs them in (`core.auth.sso`), each in one commit."""

from collections.abc import Mapping
from concurrent.futures import Future
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth import devices, people
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.sso import Account, LinkRecord, choose_username
from aeorsync.core.auth.sso_settings import GroupRole
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath
from aeorsync.errors import ConflictError, DeniedError, NotFoundError
from aeorsync.storage.commit.intent import Intent
from aeorsync.storage.records.accounts import Accounts, user_not_found_error
from aeorsync.storage.records.json_records import RecordEditor
from aeorsync.storage.records.key_lookup import KeyLookup
from aeorsync.storage.records.people import People, ShareTerms


class SsoAccounts:
    """The provider's accounts of all users. Blocking and thread-safe."""

    def __init__(self, accounts: Accounts) -> None:
        self._accounts = accounts

    def user_id_of(self, account_id: UUID) -> UUID:
        """Return the id of the user whom an account signs in. That user may not exist yet."""
        link = self._accounts.sso_links.get(str(account_id))
        return account_id if link is None else link.user_id

    def is_linked(self, user_id: UUID) -> bool:
        """Whether an account was linked to a user."""
        return any(link.user_id == user_id for _, link in self._accounts.sso_links.all())

    def link(self, user_id: UUID, account_id: UUID | None, by: Intent) -> "Future[None]":
        """Replace or remove the linked account of a user, and end the logins that it made."""
        accounts = self._accounts

        def operation(keys: RecordEditor[KeyRecord]) -> None:
            links = accounts.sso_links.edit(keys.draft)
            users = accounts.users.records.edit(keys.draft)
            if users.get(str(user_id)) is None:
                raise user_not_found_error()
            if account_id is not None:
                _reject_administrator(keys, user_id)
                link = links.get(str(account_id))
                owner = users.get(str(account_id if link is None else link.user_id))
                if owner is not None and owner.user_id == user_id:
                    return
                if owner is not None:
                    raise ConflictError(
                        f"this account already signs in as {owner.username}; nothing was changed. "
                        "An administrator can unlink or remove that user"
                    )
            if accounts.remove_sso_links(keys.draft, user_id):
                logins = [key for key in keys.all() if key.is_sso and key.login]
                own = [key.key_id for key in logins if key.user_id == user_id]
                accounts.revoke_in(keys, own, keeps_made=True)
            if account_id is not None:
                links.put(str(account_id), LinkRecord(user_id))

        return accounts.keys.commit(operation, by)

    def sign_in(
        self,
        account: Account,
        account_id: UUID,
        login: KeyRecord,
        folders: Mapping[TreePath, GroupRole],
        by: Intent,
    ) -> "Future[list[TreePath]]":
        """Write a login, its user if that is new, and the shares of the account's groups.

        The future returns the folders that could not be shared.
        """
        accounts, user_id = self._accounts, login.user_id
        accounts.check_key_limit(login)

        def operation(keys: RecordEditor[KeyRecord]) -> list[TreePath]:
            users, now = accounts.users.records.edit(keys.draft), keys.draft.now_ms
            link = accounts.sso_links.edit(keys.draft).get(str(account_id))
            user = users.get(str(user_id))
            is_changed = user_id != (account_id if link is None else link.user_id)
            if is_changed or user_id == ROOT or (link is not None and user is None):
                raise ConflictError(
                    "the link between this account and its user is no longer valid. Ask an "
                    f"administrator to link the subject {account.subject!r} again"
                )
            if user is None:
                name = choose_username(account, account_id)
                user = UserRecord(user_id=user_id, username=name, created_at=now, updated_at=now)
                try:
                    accounts.users.put_new(users, user)
                except ConflictError as error:
                    raise ConflictError(
                        f"the name {name} is taken, so you were not signed in. If that user is "
                        "you, sign in another way and link this account under Settings. "
                        f"Otherwise, give an administrator your subject, {account.subject!r}"
                    ) from error
            if not user.is_active:
                raise DeniedError(f"{user.username} is suspended; ask an administrator")
            _reject_administrator(keys, user_id)
            accounts.put_new_key(keys, login, None)
            return self._update_group_shares(keys, user_id, folders)

        return accounts.keys.commit(operation, by)

    def _update_group_shares(
        self, keys: RecordEditor[KeyRecord], user_id: UUID, folders: Mapping[TreePath, GroupRole]
    ) -> list[TreePath]:
        """Make the shares from groups match ``folders``. Shares that people made are unchanged."""
        accounts = self._accounts
        stored = KeyLookup.in_draft(keys).valid_grants(user_id, keys.draft.now_ms)
        wanted = {to_nfc(path): ShareTerms(user_id, path, role) for path, role in folders.items()}
        unchanged, ended = set[str](), set[UUID]()
        for share in map(accounts.bindings.current, stored):
            path = to_nfc(devices.folder_of(share))
            if share.is_sso and path not in wanted:
                ended.add(share.key_id)
            elif not share.is_sso or people.role_of(share) == wanted[path].role:
                unchanged.add(path)
        if ended:
            accounts.revoke_in(keys, sorted(ended | devices.dependent_ids(keys.all(), ended)))
        failed = []
        for path in sorted(wanted.keys() - unchanged):
            try:
                share = People(accounts).put_share(keys, wanted[path])
                keys.put(str(share.key_id), replace(share, is_sso=True))
            except (NotFoundError, ConflictError):
                failed.append(wanted[path].path)
        return failed


def _reject_administrator(keys: RecordEditor[KeyRecord], user_id: UUID) -> None:
    shares = KeyLookup.in_draft(keys).valid_grants(user_id, keys.draft.now_ms)
    if any(map(people.makes_administrator, shares)):
        raise DeniedError(
            "an administrator cannot use single sign-on; nothing was changed. Sign in with a "
            "password or a code"
        )
