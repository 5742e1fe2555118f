"""Makes a folder on the server share blocks with the node, and measures how much it shares."""

import asyncio
from collections.abc import Sequence

import msgspec

from aeorsync.config.folders import SyncFolder
from aeorsync.config.requests import to_command_error
from aeorsync.config.settings import TargetNode
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.measure import Sharing, measure
from aeorsync.device.folder.lending.switch import has_lent_all, is_lending, request_lending
from aeorsync.device.service.free_space import create_client
from aeorsync.device.service.record_lookup import find_record_and_cluster
from aeorsync.device.service.user_records import find_folder_record, user_registry
from aeorsync.errors import AeorError


class FolderStorage(msgspec.Struct, frozen=True):
    """How a folder's files are stored. This is the JSON output; see `Sharing` for the sizes.

    Attributes:
        sharing: None if the folder shares no blocks, or if that could not be checked.
        reason: Why ``sharing`` is None.
        is_working: Whether a running client has yet to lend some files.
    """

    folder: str
    sharing: Sharing | None = None
    reason: str | None = None
    is_working: bool = False


def start_lending(node: TargetNode, folder: SyncFolder) -> None:
    """Have all files of a folder lent, in the record that its next pass will use."""

    async def find_record() -> FolderRecord:
        async with create_client(folder) as client:
            record, _ = await find_record_and_cluster(user_registry(), folder, client)
            return record

    try:
        request_lending(asyncio.run(find_record()))
    except AeorError as error:
        raise to_command_error(node, error) from error


def is_still_lending(folder: SyncFolder) -> bool:
    """Whether a running client has yet to lend some of a folder's files."""
    record = find_folder_record(folder)
    return record.is_running and not has_lent_all(record)


def measure_folder(folder: SyncFolder) -> FolderStorage:
    """Ask the node which blocks it shares with a listed folder."""

    async def ask_node() -> Sharing:
        async with create_client(folder) as client:
            return await measure(client, folder.local, find_folder_record(folder))

    try:
        is_working = is_still_lending(folder)
        return FolderStorage(str(folder.local), asyncio.run(ask_node()), is_working=is_working)
    except AeorError as error:
        return FolderStorage(str(folder.local), reason=error.remote_message or error.message)


def measure_lending_folders(folders: Sequence[SyncFolder]) -> list[FolderStorage]:
    """Measure those of the folders that ``add`` has set up to be stored once."""
    return [measure_folder(folder) for folder in folders if is_lending(find_folder_record(folder))]
