"""Summarizes all synced folders for the tray icon and its menu.

Panels interpret markup in tooltips and menu items. So the lines contain no names, and a folder's
label has lookalikes in place of the special characters.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from enum import Enum, auto
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.core.plurals import format_count
from aeorsync.core.times import DAY_MS
from aeorsync.device.folder.ledger.registry import FolderState
from aeorsync.device.folder.ledger.user_pauses import Pause, PauseReason
from aeorsync.device.service.attention import AttentionList
from aeorsync.device.service.folder_list import FolderList, ListedFolder
from aeorsync.device.service.folder_status import ClientState
from aeorsync.runtime.redact import escape_unprintable

_FULLWIDTH_FORMS: Final = {ord(special): ord(special) + 0xFEE0 for special in "&<>_"}


class Badge(Enum):
    """The mark on the tray icon."""

    NONE = auto()
    SYNCING = auto()
    PAUSED = auto()
    OFFLINE = auto()
    WARNING = auto()
    ERROR = auto()


class Summary(NamedTuple):
    """The state of all folders.

    Attributes:
        lines: Everything that applies, most urgent first. The badge belongs to the first line.
        is_metered: Whether a folder is paused because the network is metered.
        folders: The label and the path of each folder.
    """

    badge: Badge
    lines: tuple[str, ...]
    can_pause: bool = False
    can_resume: bool = False
    is_metered: bool = False
    folders: tuple[tuple[str, Path], ...] = ()


def active_folders(listing: FolderList) -> list[ListedFolder]:
    """Return the folders that are meant to stay in sync, without those that were synced once."""
    return [
        one
        for one in listing.folders
        if one.settings
        or one.status.client is not ClientState.NONE
        or one.status.status_record.started_at
    ]


def summarize(
    listing: FolderList, now_ms: int, attention: Sequence[AttentionList] = ()
) -> Summary:
    """Return the summary of the active folders."""
    folders = active_folders(listing)
    found = [
        *_describe_problems(listing, folders),
        *_describe_attention(attention),
        *_describe_activity(folders, now_ms),
    ]
    found = found or [(Badge.NONE, "Up to date" if folders else "No synced folders yet")]
    reasons = {one.status.pause and one.status.pause.reason for one in folders}
    return Summary(
        badge=found[0][0],
        lines=tuple(text for _, text in found),
        can_pause=bool(reasons - {PauseReason.USER}),
        can_resume=PauseReason.USER in reasons,
        is_metered=PauseReason.METERED in reasons,
        folders=tuple(_label_folders([folder.local for folder in folders])),
    )


def _label_folders(paths: Sequence[Path]) -> Iterator[tuple[str, Path]]:
    """Label each folder with its name, or with its path if the name is ambiguous."""
    counts = Counter(path.name for path in paths)
    for path in dict.fromkeys(paths):
        label = path.name if path.name and counts[path.name] == 1 else str(path)
        yield escape_unprintable(label).translate(_FULLWIDTH_FORMS), path


def _describe_problems(
    listing: FolderList, folders: Sequence[ListedFolder]
) -> Iterator[tuple[Badge, str]]:
    records = [one.status.status_record for one in folders]
    stopped = sum(
        one.status.status_record.state is FolderState.STOPPED
        or (one.status.client is ClientState.NONE and one.status.pause is None)
        for one in folders
    )
    if stopped:
        yield Badge.ERROR, f"{format_count(stopped, 'folder')} not syncing"
    if listing.settings_problem or any(one.settings_problem for one in records):
        yield Badge.ERROR, "Error in aeorsync.toml"
    if held := sum(hold.count for one in folders for hold in one.held):
        yield Badge.WARNING, f"{format_count(held, 'deletion')} to confirm"
    if conflicts := sum(one.conflict_count for one in records):
        yield Badge.WARNING, format_count(conflicts, "conflict")
    if problems := sum(one.status.status_record.problem_count for one in folders if not one.held):
        yield Badge.WARNING, f"{format_count(problems, 'file')} not synced"


def _describe_attention(lists: Sequence[AttentionList]) -> Iterator[tuple[Badge, str]]:
    if count := sum(len(attention.items) for attention in lists):
        yield Badge.WARNING, f"{format_count(count, 'warning')} from the server"


def _describe_activity(
    folders: Sequence[ListedFolder], now_ms: int
) -> Iterator[tuple[Badge, str]]:
    if pauses := [one.status.pause for one in folders if one.status.pause]:
        is_all = len(pauses) == len(folders)
        subject = "Paused" if is_all else f"{format_count(len(pauses), 'folder')} paused"
        yield Badge.PAUSED, subject + _describe_pauses(pauses, now_ms)
    records = [
        one.status.status_record
        for one in folders
        if one.status.pause is None and one.status.client is not ClientState.NONE
    ]
    if any(one.state is FolderState.OFFLINE for one in records):
        yield Badge.OFFLINE, "Offline"
    if busy := [one for one in records if one.state in {FolderState.WAITING, FolderState.NEW}]:
        count = sum(one.waiting for one in busy)
        yield Badge.SYNCING, f"Syncing {format_count(count, 'file')}" if count else "Syncing"


def _describe_pauses(pauses: Sequence[Pause], now_ms: int) -> str:
    """Return the reason or the end that all pauses share, if there is one."""
    first = pauses[0]
    if any(one != first for one in pauses) or not first.until:
        return ""
    if first.reason is PauseReason.METERED:
        return " on a metered network"
    end = datetime.fromtimestamp(first.until / 1000, UTC).astimezone()
    return f" until {end:%H:%M}" if first.until - now_ms < DAY_MS else f" until {end:%Y-%m-%d}"
