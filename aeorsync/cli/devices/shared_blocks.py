"""Makes a folder on the server share blocks with the node, and reports how much it shares."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec
from rich.text import Text

from aeorsync.cli.output.text import printable_text
from aeorsync.config.folders import SyncFolder
from aeorsync.config.requests import to_command_error
from aeorsync.config.settings import TargetNode
from aeorsync.core.plurals import format_size
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.measure import Sharing, measure
from aeorsync.device.folder.lending.switch import has_lent_all, is_lending, request_lending
from aeorsync.device.service.free_space import create_client
from aeorsync.device.service.record_lookup import find_record_and_cluster
from aeorsync.device.service.user_records import find_folder_record, user_registry
from aeorsync.errors import AeorError
from aeorsync.runtime.command_lines import command_line

_PROMISED_OVERHEAD: Final = 0.03
_BACKUP_ADVICE: Final = (
    "Keep a backup: a damaged disk block now affects both the file and the node's copy."
)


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


def describe_added(storage: FolderStorage) -> str:
    """Return what ``add`` has achieved for a folder that can share blocks."""
    sharing = storage.sharing
    if sharing is None:
        return f"Whether the files are stored only once could not be checked: {storage.reason}"
    if not _total(sharing):
        return "Files that arrive in this folder will share their disk space with the node."
    if _is_within_promise(_total(sharing) - sharing.once_bytes, sharing):
        return f"These files are stored only once. {_BACKUP_ADVICE}"
    if storage.is_working:
        return (
            "The service is still working on storing these files once. To check on it, run "
            "`aeorsync status`."
        )
    summary = f"This folder has {', '.join(_describe_sizes(sharing))}."
    return f"{summary} {_BACKUP_ADVICE}" if sharing.once_bytes else summary


def render_storage(storage: FolderStorage) -> Iterator[Text]:
    """Render the lines of ``status`` about a folder. Small files are no cause for alarm."""
    sharing = storage.sharing
    if sharing is None:
        text = f"  {storage.folder}: cannot check what is stored twice: {storage.reason}"
        yield printable_text(text, "yellow")
        return
    is_expected = storage.is_working or _is_within_promise(sharing.twice_bytes, sharing)
    yield printable_text(f"  disk space of {storage.folder}:", "" if is_expected else "yellow")
    for size in _describe_sizes(sharing):
        yield Text(f"    {size}")
    if sharing.twice_bytes:
        if storage.is_working:
            yield Text("    The service is still working on it.")
        yield Text("    To store it only once, run:")
        yield printable_text(f"      {command_line('add', storage.folder)}", "cyan")


def _total(sharing: Sharing) -> int:
    return sharing.once_bytes + sharing.twice_bytes + sharing.small_bytes + sharing.other_bytes


def _is_within_promise(extra_bytes: int, sharing: Sharing) -> bool:
    return extra_bytes <= _PROMISED_OVERHEAD * _total(sharing)


def _describe_sizes(sharing: Sharing) -> list[str]:
    about = "" if sharing.is_exact else "about "
    parts = [f"{about}{format_size(sharing.once_bytes)} stored once"]
    if sharing.twice_bytes:
        parts.append(f"{about}{format_size(sharing.twice_bytes)} stored twice")
    if sharing.other_bytes:
        size = format_size(sharing.other_bytes)
        parts.append(f"{about}{size} that the node shares with other files or snapshots")
    if sharing.small_bytes:
        parts.append(f"{format_size(sharing.small_bytes)} in files too small to share space")
    return parts
