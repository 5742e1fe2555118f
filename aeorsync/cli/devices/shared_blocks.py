"""Describes how much disk space a folder shares with the node (`setup.shared_blocks`)."""

from collections.abc import Iterator
from typing import Final

from rich.text import Text

from aeorsync.cli.output.text import printable_text
from aeorsync.core.plurals import format_size
from aeorsync.device.folder.lending.measure import Sharing
from aeorsync.device.setup.shared_blocks import FolderStorage
from aeorsync.runtime.command_lines import command_line

_PROMISED_OVERHEAD: Final = 0.03
_BACKUP_ADVICE: Final = (
    "Keep a backup: a damaged disk block now affects both the file and the node's copy."
)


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
