"""Lists who has access to a restored node, and gives its owner a root key."""

from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

from aeorsync.config.target import stored_key
from aeorsync.errors import CorruptError
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.backup.activation import (
    SERVICE_URL,
)
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.runtime.durable import write_atomically


class RecoveredAccess(NamedTuple):
    """The access to a restored node."""

    url: str | None  # the node's `SERVICE_URL`
    has_new_root_key: bool  # whether one was written to ``root.key``


def recover_access(
    folder: DataFolder, reporter: Reporter, show: Callable[[str], None], *, may_log_in: bool
) -> RecoveredAccess:
    """Pass the lines that say who has access to ``show``, and then create a root key.

    No key is created if ``may_log_in`` is set and the user's stored login still works.
    """
    with closing(open_repository(folder, new_node_id())) as repository:
        accounts = Accounts(repository)
        url = SERVICE_URL.read(repository)
        login_key = stored_key(url) if url and may_log_in else None
        is_signed_in = False
        try:
            _remove_damaged_accounts(repository, accounts, reporter)
            names = {person.user_id: person.username for person in accounts.users.all()}
            show(f"Check this access. People: {', '.join(names.values()) or 'none'}")
            usable_keys = [key for key in accounts.all() if key.is_usable(repository.now_ms())]
            for key in usable_keys:
                subject = key.public_link.path if key.public_link else (key.folder or key.label)
                show(f"  {key.kind} of {names.get(key.user_id, 'root')}: {subject}")
            if login_key:
                is_signed_in = accounts.find(login_key) in usable_keys
        except CorruptError:
            reporter.warn(
                "Some account records are damaged, so access cannot be listed or managed. Unless "
                "a peer repairs them, restore another backup, or set up a new node. Intact files "
                "can still be downloaded by name with aeorsync get."
            )
        if is_signed_in:
            return RecoveredAccess(url, has_new_root_key=False)
        return RecoveredAccess(url, _add_root_key(folder, repository, reporter))


def _remove_damaged_accounts(
    repository: Repository, accounts: Accounts, reporter: Reporter
) -> None:
    """Remove the damaged account records of a node that has no peers."""
    has_peers = len(Members(repository).current_ids()) > 1
    if has_peers:  # a deletion would replicate to them, and they can repair the record instead
        return
    lost_chunks = repository.commit(accounts.remove_damaged).result()
    if not lost_chunks:
        return
    for chunk in lost_chunks:  # no record needs them any more
        LOST_CHUNKS.at(chunk.hex()).remove(repository.store)
    reporter.warn(
        "Damaged account records were removed. Add any missing person, device, share "
        "or link again. If a password no longer works, its person needs a new code."
    )


def _add_root_key(folder: DataFolder, repository: Repository, reporter: Reporter) -> bool:
    """Make a new root key, and return whether it could be stored."""
    text, record = new_root_key(repository.now_ms(), "restore")
    try:
        Accounts(repository).save(record).result()
    except CorruptError:
        reporter.warn(
            "No new root key can be stored, because the part of the tree that lists the keys is "
            "lost. Unless a peer repairs it, restore another backup."
        )
        return False
    write_atomically(folder.root_key_path, text.encode())
    return True
