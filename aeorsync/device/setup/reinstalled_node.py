"""Moves a listed folder to a node that was reinstalled: a new cluster at the old address.

The address alone proves nothing: another network may have a stranger's node there. So the user
must agree before the folder's records are dropped and its files are merged with the new cluster's.
"""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from aeorsync.config.folders import SyncFolder
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.device.service.overlaps import remove_sync_marker
from aeorsync.device.service.user_records import user_registry
from aeorsync.errors import BusyError

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.blobs import ConfigReply

_MAX_FORGET_ATTEMPTS: Final = 40
_RETRY_DELAY_S: Final = 0.25


def is_reinstalled(folder: SyncFolder, node: TargetNode, cluster: str | None) -> bool:
    """Whether a folder was synced with another cluster at the address of ``node``."""
    known = {status.cluster for _, status in records_at_folder_url(folder) if status.cluster}
    if not (cluster and known) or cluster in known:
        return False
    # A cluster that has merged with another one has a new name.
    config: JsonOf[ConfigReply] = send_request(node, "GET", "/blobs/config")
    return known.isdisjoint(config["formerly"])


def forget_old_cluster(folder: SyncFolder) -> None:
    """Drop the folder's records for its address, as ``sync forget`` does. No file is changed."""
    for record, status in records_at_folder_url(folder):
        if not _try_forget_record(record):
            raise CommandError(
                f"a process still syncs {folder.local} with the old node. Stop it, then ask for a"
                " new code and run this command again with --yes",
                Exit.DATA_LOCKED,
            )
        remove_sync_marker(record, status)


def _try_forget_record(record: FolderRecord) -> bool:
    with suppress(BusyError), pause.request_pause(record.folder):
        for _ in range(_MAX_FORGET_ATTEMPTS):
            with suppress(BusyError):
                record.forget()
                return True
            asyncio.run(asyncio.sleep(_RETRY_DELAY_S))
    return False


def records_at_folder_url(folder: SyncFolder) -> list[tuple[FolderRecord, StatusRecord]]:
    """Return the records of a folder that know its configured address."""
    records = user_registry().records_for(folder.local, folder.remote.path)
    return [
        (record, status) for record, status in records if status.has_address(folder.remote.url)
    ]
