"""Finds the record of a folder that is about to be synced.

The synced state of a folder belongs to a cluster (`folder.ledger.registry`). If the address was
used for the folder before, the recorded cluster is used: every response about changes names the
cluster again, and is checked (`folder.observe.changes`). For any other address, the server is
asked before any record is opened. A folder that was renamed or moved, or has several paths, keeps
its record (`disk.identity`).
"""

from pathlib import Path

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry, StatusRecord
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.observe.changes import server_recognizes_ledger
from aeorsync.device.service.moved_paths import read_origin
from aeorsync.runtime import blocking


async def find_record_and_cluster(
    registry: FolderRegistry, folder: SyncFolder, client: FolderClient
) -> tuple[FolderRecord, str]:
    """Return the record of a folder and the name of its cluster."""
    url, path = folder.remote.url, folder.remote.path
    known = await blocking.run(registry.records_for, folder.local, path)
    if not any(stored.has_address(url) and record.has_ledger for record, stored in known):
        known = await blocking.run(_add_records_of_moved_folder, registry, folder, known)
        known = await _find_records_of_moved_path(registry, folder, client) + known
    latest = next((one for one in known if one[1].has_address(url)), None)
    # A record without a cluster was last written by an older version. It must not be ignored, so
    # the server is asked whether the record is its own.
    if latest is not None and latest[1].cluster:
        return latest[0], latest[1].cluster
    server = await client.blob_config()
    names = server.cluster, *server.formerly
    for record, stored in known:
        if stored.cluster:
            is_match = stored.cluster in names
        else:
            is_match = stored.has_address(url)
            if record.has_ledger and not stored.is_private:
                is_match |= await server_recognizes_ledger(
                    client, RemoteScope.from_path(path), record.ledger, server.cluster
                )
        if is_match:
            return record, server.cluster
    return registry.new_record(folder.local, server.cluster, path), server.cluster


async def _find_records_of_moved_path(
    registry: FolderRegistry, folder: SyncFolder, client: FolderClient
) -> list[tuple[FolderRecord, StatusRecord]]:
    """Return this folder's records that have yet to follow a move to the configured path."""
    records = []
    for record, stored in await blocking.run(registry.all):
        is_same_pair = stored.local == str(folder.local) and stored.has_address(folder.remote.url)
        if is_same_pair and not stored.has_path(folder.remote.path):
            origin = await blocking.run(read_origin, record, stored)
            if (await origin.locate(client)).path == folder.remote.path:
                records.append((record, stored))
    return records


def _add_records_of_moved_folder(
    registry: FolderRegistry, folder: SyncFolder, known: list[tuple[FolderRecord, StatusRecord]]
) -> list[tuple[FolderRecord, StatusRecord]]:
    """Return this folder's records under other local paths, followed by ``known``."""
    found = [
        (record, stored)
        for record, stored in registry.all()
        if stored.has_path(folder.remote.path)
        and stored.local != str(folder.local)
        and record.has_ledger
        and identity.is_same_folder_at_new_path(record.ledger, Path(stored.local), folder.local)
    ]
    return [*found, *known]


async def find_root(client: FolderClient, path: str) -> str | None:
    """Return the root of the private folder that a remote path is in, or None."""
    from aeorsync.client.private import roots  # noqa: PLC0415  # only a first sync needs these calls

    return await roots.find_root(client, path)
