"""Opens or creates the private folder for ``aeorsync sync``, and stores its key.

    this machine has                     the node shows      ``--private``    so
    ----------------                     --------------      -------------    --
    the key                              -                   -                private
    a plain ledger                       -                   no               plain
    anything else                        a private folder    -                asks the passphrase
    anything else                        none                yes              makes one
    nothing                              none                no               plain
    a private record, but not its key    none                no               stops

No response from a node can make a folder unencrypted that was private on this machine. A folder
with the private marker on disk (`runtime.private_marker`) is never plain either: `runner` refuses
it in that case.
"""

from functools import partial

from aeorsync.client.folder_client import FolderClient
from aeorsync.client.private import vault
from aeorsync.client.private.roots import find_root
from aeorsync.client.private.server import PrivateServer
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import Exit
from aeorsync.core.private.keys import FolderKey
from aeorsync.device.folder.ledger.private_key import PrivateKey, read_key, write_key
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.service.screen import Screen
from aeorsync.errors import ConflictError, FolderMismatchError, StartupError
from aeorsync.runtime import blocking, randomness


async def open_private(
    folder: SyncFolder,
    record: FolderRecord,
    client: FolderClient,
    screen: Screen,
    *,
    was_private: bool,
    dry_run: bool,
) -> PrivateServer | None:
    """Return the private folder that is synced; None for a plain one.

    ``was_private`` says whether any record of this folder and path is that of a private one.
    """
    stored_key = await blocking.run(read_key, record.folder)
    if stored_key is None:
        root = await find_root(client, folder.remote.path)
        if root is None and not folder.private:
            if was_private:
                raise FolderMismatchError(
                    f"{folder.remote.path} was private, and the node shows no private folder"
                    " there. Nothing was sent"
                )
            return None
        key = await _unlock_or_create_key(
            client, screen, root, folder.remote.path, dry_run=dry_run
        )
        stored_key = PrivateKey(root or folder.remote.path, key.secret, randomness.nonzero(63))
        if not dry_run:
            await blocking.run(store_key, record, stored_key)
    key = FolderKey(stored_key.secret)
    return PrivateServer(
        client, stored_key.root, key, writer=stored_key.writer, part=folder.remote.path
    )


async def _unlock_or_create_key(
    client: FolderClient, screen: Screen, root: str | None, path: str, *, dry_run: bool
) -> FolderKey:
    """Unlock the private folder at ``root``, or create one at ``path`` if there is none."""
    ask = partial(screen.ask_passphrase, is_new=root is None)
    if root is not None:
        return (await vault.unlock(client, root, await blocking.run(ask, root)))[0]
    try:
        await vault.require_unused_path(client, path)
        if dry_run:
            text = (
                f"{path} would be created as a private folder, and all files uploaded; there "
                "is nothing"
            )
            raise StartupError(f"{text} to compare with yet", Exit.USAGE)
        key, recovery = await vault.create_folder(client, path, await blocking.run(ask, path))
    except ConflictError as error:
        raise StartupError(error.message, Exit.USAGE) from error
    screen.show_recovery_passphrase(path, recovery)
    return key


def store_key(record: FolderRecord, key: PrivateKey) -> None:
    """Store a key in an empty record, discarding any earlier synced state."""
    try:
        if record.has_ledger:
            record.forget()
        record.create_directory()
        write_key(record.folder, key)
    except OSError as error:
        text = f"cannot store the key in {record.folder}: {error.strerror}"
        raise StartupError(text, Exit.DATA_UNUSABLE) from error
