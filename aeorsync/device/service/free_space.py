"""Frees the space of a configured folder's excluded files (`folder.download.free_space`).

A client that watches the folder closes it meanwhile (`folder.ledger.pause`).
"""

import asyncio
import dataclasses
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from aeorsync.client.folder_client import FolderClient
from aeorsync.client.private.server import PrivateServer
from aeorsync.config.folders import SyncFolder
from aeorsync.config.roaming import roaming_for
from aeorsync.config.target import resolve_target
from aeorsync.core.private.keys import FolderKey
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.download.free_space import FreedSpace, KeptFile, SpaceFreer
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.lock import PairLock, lock_path
from aeorsync.device.folder.ledger.private_key import read_key
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.switch import is_lending
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.device.service.pass_options import pass_options
from aeorsync.device.service.user_records import find_folder_record, record_of, user_registry
from aeorsync.errors import BusyError, ConflictError, FolderMismatchError
from aeorsync.remote.address_cache import NodeChoice
from aeorsync.runtime import blocking

CLOSE_TIMEOUT_S: Final = 15.0
_POLL_S: Final = 0.1
_PLACEHOLDER_TEMP_FILE_TAG: Final = "0" * 8


async def free_space(folder: SyncFolder, *, dry_run: bool = False) -> FreedSpace:
    """Remove the local files that ``folder.exclude`` matches and the server holds unchanged.

    Raises:
        AeorError: The folder or its server cannot be used now. Files that were already removed
            are on the server.
    """
    record, inner_folders = await blocking.run(_find_record, folder)
    async with _open_freer(folder, record, inner_folders, dry_run=dry_run) as freer:
        return await freer.run()


async def find_local_only(
    folder: SyncFolder, mount_record: FolderRecord | None = None
) -> list[KeptFile]:
    """Return the paths in a whole folder that the server does not hold unchanged.

    This asks the server, because the ledger does not know what the server has lost since. With
    ``mount_record``, the folder is the backing folder of that mount.

    Raises:
        AeorError: The folder or its server cannot be used now.
    """
    if mount_record is None:
        record, inner_folders = await blocking.run(_find_record, folder)
    else:
        record, inner_folders = mount_record, set()
    whole = replace(folder, exclude=("*",))
    async with _open_freer(whole, record, inner_folders, dry_run=True) as freer:
        return await freer.find_local_only()


async def find_unproven_cached(
    folder: SyncFolder, mount_record: FolderRecord, cached: Mapping[str, SyncedState]
) -> list[str]:
    """Return those ``cached`` files of a mount whose copy on the server is damaged or lost.

    Raises:
        AeorError: The mount's records or its server cannot be used now.
    """
    async with _open_freer(folder, mount_record, set(), dry_run=True) as freer:
        return await freer.find_unproven(cached)


@asynccontextmanager
async def _open_freer(
    folder: SyncFolder, record: FolderRecord, inner_folders: set[str], *, dry_run: bool
) -> AsyncIterator[SpaceFreer]:
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(await blocking.run(create_client, folder))
        if not dry_run:
            await blocking.run(stack.enter_context, pause.request_pause(record.folder))
            lock = await _lock_when_closed(record)
            stack.callback(lock.release)
        ledger = stack.enter_context(await blocking.run(Ledger, record.ledger, read_only=dry_run))
        server = await blocking.run(_open_server, folder, record, ledger, client)
        root = stack.enter_context(await blocking.run(_open_root, folder, ledger))
        scope = RemoteScope.from_path(
            ledger.journal.moved_to or folder.remote.path, is_home=folder.home
        )
        options = pass_options(folder, dry_run=dry_run)
        yield SpaceFreer(root, ledger, server, scope, options, inner_folders)


def _find_record(folder: SyncFolder) -> tuple[FolderRecord, set[str]]:
    """Return the folder's record, and the relative paths of the synced folders inside it.

    Raises:
        ConflictError: The folder was never synced, or another synced folder has the same files
            and would send their removal to its server.
    """
    registry = user_registry()
    record = record_of(registry, folder)
    stored = record.read()
    if stored is None or not record.has_ledger:
        reason = f"{folder.local} has never been synced, or its records were forgotten"
        raise ConflictError(f"{reason}. No file was removed")
    here = folder.local.resolve()
    inner_folders = set()
    for other, status in registry.all():
        there = Path(status.local).resolve()
        if other.folder == record.folder or not other.has_ledger:
            continue
        is_inner, is_outer = here in there.parents, there in here.parents
        if is_inner:
            inner_folders.add(there.relative_to(here).as_posix())
        elif here == there or (is_outer and not stored.is_private):
            raise ConflictError(
                f"these files are also synced with {status.url}{status.current_path}, and would "
                "be deleted there. No file was removed"
            )
    return record, inner_folders


def create_client(folder: SyncFolder) -> FolderClient:
    """Return a client with the login of a listed folder. Blocking."""
    node = resolve_target(folder.remote.url, None, profile=folder.profile)
    nodes: NodeChoice = "named" if is_lending(find_folder_record(folder)) else "one"
    roaming = roaming_for(dataclasses.replace(node, is_explicit=False), nodes)
    return FolderClient(
        node.url, node.key, authorities=node.cluster_ca, roaming=roaming, is_home=folder.home
    )


async def _lock_when_closed(record: FolderRecord) -> PairLock:
    """Wait for the folder's client to close it, and lock its ledger."""
    for _ in range(round(CLOSE_TIMEOUT_S / _POLL_S)):
        try:
            return await blocking.run(PairLock, lock_path(record.ledger))
        except BusyError:
            await asyncio.sleep(_POLL_S)
    raise BusyError(
        "another aeorsync process is still syncing this folder. Wait for it or restart it, then "
        "try again. No file was removed"
    )


def _open_server(
    folder: SyncFolder, record: FolderRecord, ledger: Ledger, client: FolderClient
) -> Server:
    if (key := read_key(record.folder)) is not None:
        secret = FolderKey(key.secret)
        return PrivateServer(client, key.root, secret, writer=key.writer, part=folder.remote.path)
    if ledger.is_private:
        raise FolderMismatchError(
            "this folder is private, but its key is missing. No file was removed"
        )
    return client


def _open_root(folder: SyncFolder, ledger: Ledger) -> SafeRoot:
    temp_file_tag = ledger.journal.tag or _PLACEHOLDER_TEMP_FILE_TAG
    return SafeRoot(folder.local, temp_file_tag, identity.stored_id(ledger))
