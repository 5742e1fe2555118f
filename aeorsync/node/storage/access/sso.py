"""Links a provider's accounts to users and signs them in (`core.auth.sso`), each in one commit.

The `label` of a share lists the entries of ``auth.oidc.groups`` that stand for its folder, so they
follow that folder as the share does. A share that was made or changed by hand has no `is_sso`, but
has the label while a group gives its person the same folder.
"""

from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth import devices, people
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.sso import Account, LinkRecord, choose_username
from aeorsync.core.auth.sso_settings import GroupFolder
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath
from aeorsync.errors import ConflictError, DeniedError, NotFoundError
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.json_records import RecordEditor
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.access.past_items import item_at_time
from aeorsync.node.storage.access.people import People, ShareTerms
from aeorsync.node.storage.access.users import user_not_found_error
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.views import View


class SsoAccounts:
    """The provider's accounts of all users. Blocking and thread-safe."""

    def __init__(self, accounts: Accounts) -> None:
        self._accounts = accounts

    def user_id_of(self, account_id: UUID) -> UUID:
        """Return the id of the user whom an account signs in. That user may not exist yet."""
        link = self._accounts.sso_links.get(account_id)
        return account_id if link is None else link.user_id

    def link_of(self, user_id: UUID) -> LinkRecord | None:
        """Return the link of an account to a user, if there is one."""
        return next(
            (link for _, link in self._accounts.sso_links.all() if link.user_id == user_id), None
        )

    def link(
        self, user_id: UUID, account_id: UUID | None, by: Intent, name: str | None
    ) -> Future[None]:
        """Replace or remove the linked account of a user, and end the logins that it made."""
        accounts = self._accounts

        def operation(keys: RecordEditor[KeyRecord]) -> None:
            links = accounts.sso_links.edit(keys.draft)
            users = accounts.users.records.edit(keys.draft)
            if users.get(user_id) is None:
                raise user_not_found_error()
            if account_id is not None:
                _reject_administrator(keys, user_id)
                link = links.get(account_id)
                owner = users.get(account_id if link is None else link.user_id)
                if owner is not None and owner.user_id == user_id:
                    return
                if owner is not None:
                    raise ConflictError(
                        f"this account already signs in as {owner.username}; nothing was changed. "
                        "An administrator can unlink or remove that user"
                    )
            _remove_links(links, user_id)
            logins = [key for key in keys.all() if key.is_sso and key.login]
            own = [key.key_id for key in logins if key.user_id == user_id]
            accounts.revoke_in(keys, own, keeps_made=True)
            if account_id is not None:
                links.put(account_id, LinkRecord(user_id, name))

        return accounts.keys.commit(operation, by)

    def sign_in(
        self,
        account: Account,
        account_id: UUID,
        login: KeyRecord,
        folders: Sequence[GroupFolder],
        by: Intent,
    ) -> Future[list[TreePath]]:
        """Write a login, its user if that is new, and the shares of the account's groups.

        The future returns the folders that were taken from the user or could not be shared.
        """
        accounts, user_id = self._accounts, login.user_id
        accounts.check_key_limit(login)

        def operation(keys: RecordEditor[KeyRecord]) -> list[TreePath]:
            users, now = accounts.users.records.edit(keys.draft), keys.draft.now_ms
            link = accounts.sso_links.edit(keys.draft).get(account_id)
            user = users.get(user_id)
            is_changed = user_id != (account_id if link is None else link.user_id)
            if is_changed or user_id == ROOT or (link is not None and user is None):
                raise ConflictError(
                    "the user of this account was removed, or is no longer linked to it. Ask an "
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
            if account.groups is None:
                return []
            return self._update_group_shares(keys, user_id, account, folders)

        return accounts.keys.commit(operation, by)

    def _update_group_shares(
        self,
        keys: RecordEditor[KeyRecord],
        user_id: UUID,
        account: Account,
        folders: Sequence[GroupFolder],
    ) -> list[TreePath]:
        """Make the shares from groups match an account. Other shares keep their terms."""
        accounts = self._accounts
        shares = [accounts.bindings.current(key) for key in keys.all() if key.is_share]
        valid = [share for share in shares if share.is_usable(keys.draft.now_ms)]
        replaced = {
            _path_of(share)
            for share in valid
            if share.is_sso and accounts.bindings.suspensions(share)
        }
        wanted, labels = _resolve_folders(user_id, account, folders, shares, keys.draft.view)
        unshared = []
        missing = set(wanted)
        for share in valid:
            if share.user_id != user_id or share.for_everyone:
                continue
            path = _path_of(share)
            if share.is_sso and path not in wanted:
                made = devices.dependent_ids(keys.all(), {share.key_id})
                accounts.revoke_in(keys, [share.key_id, *sorted(made)])
                unshared.append(devices.folder_of(share))
            elif not share.is_sso or people.role_of(share) == wanted[path].role:
                missing.discard(path)
                if share.label != labels.get(path):
                    keys.put(share.key_id, replace(share, label=labels.get(path)))
        for path in sorted(missing - replaced):
            with suppress(NotFoundError, ConflictError):
                share = People(accounts).put_share(keys, wanted[path])
                keys.put(share.key_id, replace(share, is_sso=True, label=labels[path]))
                missing.remove(path)
        return unshared + [wanted[path].path for path in missing]


def _path_of(share: KeyRecord) -> str:
    return to_nfc(devices.folder_of(share))


def _resolve_folders(
    user_id: UUID,
    account: Account,
    folders: Sequence[GroupFolder],
    shares: Sequence[KeyRecord],
    view: View,
) -> tuple[dict[str, ShareTerms], dict[str, str]]:
    """Return the terms and the labels of an account's shares, by their current paths."""
    followed = {}
    for share in sorted(shares, key=lambda share: (not share.is_revoked, share.created_at)):
        for name in _entries_of(share, folders, view):
            followed[name] = devices.folder_of(share)
    configured = {(folder.group, folder.path) for folder in folders}
    wanted = {}
    names = defaultdict(list)
    for folder in sorted(folders, key=lambda folder: folder.role == "edit"):
        path = followed.get(folder.name, folder.path)
        if (folder.group, path) in configured:  # with the new name listed, the old one is free
            path = folder.path
        names[to_nfc(path)].append(folder.name)
        if account.is_in(folder.group):
            wanted[to_nfc(path)] = ShareTerms(user_id, path, folder.role)
    return wanted, {path: "\n".join(names[path]) for path in wanted}


def _entries_of(share: KeyRecord, folders: Sequence[GroupFolder], view: View) -> list[str]:
    """Return the names of the entries that stand for the folder of a share."""
    if share.label:
        return share.label.split("\n")
    if share.is_revoked or not share.is_sso or not (item := share.rules[0].item):
        return []
    # An older node made it. The settings name its current path, or the one it was made for.
    if names := [folder.name for folder in folders if folder.path == item.path]:
        return names
    for folder in folders:
        original = item_at_time(view, folder.path, item.bound_at)
        if original and items.locate(view, original).reference == (item.path, item.created):
            names.append(folder.name)
    return names


def _remove_links(links: RecordEditor[LinkRecord], user_id: UUID) -> None:
    """Unlink the accounts of a user, including the one that created the user."""
    names = [
        name for name in links.names() if (link := links.get(name)) and link.user_id == user_id
    ]
    for name in names:
        links.remove(name)
    if links.get(user_id) is None:  # without a record, the account with this id would sign in
        links.put(user_id, LinkRecord(ROOT))


def _reject_administrator(keys: RecordEditor[KeyRecord], user_id: UUID) -> None:
    shares = KeyLookup.in_draft(keys).valid_grants(user_id, keys.draft.now_ms)
    if any(map(people.makes_administrator, shares)):
        raise DeniedError(
            "an administrator cannot use single sign-on; nothing was changed. Sign in with a "
            "password or a code"
        )
