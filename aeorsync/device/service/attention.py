"""Stores a node's attention list, for ``sync status`` and the desktop app. Blocking.

    $XDG_STATE_HOME/aeorsync/attention/<login id>.json

The list arrives in the replies to reports (`reporter`). All folders of a login share one file, so
no folder has an outdated copy. The file exists only while the list has entries, and is shown only
while a folder's status names its login.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.registry import FolderRecord, exclude_from_syncing
from aeorsync.device.service.folder_status import ClientState, FolderStatus, read_status
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import redact
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files
from aeorsync.wire.attention import AttentionItem

_ID_CONTEXT: Final = "aeorsync 2026 login id v1"
_DIRECTORY_MODE: Final = 0o700


class _StoredList(msgspec.Struct, frozen=True, kw_only=True):
    """The content of a login's file. ``writer`` is the record of the folder that received it."""

    items: list[AttentionItem]
    received_at: int
    writer: str
    reported_by: str = ""


class AttentionList(msgspec.Struct, frozen=True, kw_only=True):
    """What needs the attention of one login. Its texts are safe to display.

    Attributes:
        url: The address of the login, which also works while its own node is down.
        reported_by: The address of the node that sent the list.
        received_at: When the list was stored, in milliseconds since the Unix epoch.
        is_current: Whether a connected client keeps the list up to date.
    """

    url: str
    reported_by: str
    cluster: str
    login_id: str
    received_at: int
    is_current: bool
    items: list[AttentionItem]


def identify_login(url: str, key: str | None) -> str:
    """Return an id that does not reveal the key. A key has one id at all addresses."""
    return blake3((key or url).encode(), derive_key_context=_ID_CONTEXT).hexdigest(8)


def store_attention(
    login_id: str,
    record: FolderRecord,
    items: list[AttentionItem],
    *,
    is_final: bool,
    reported_by: str = "",
) -> None:
    """Store the list that a folder has received, if it differs from the stored one.

    After a final report (``is_final``), an unchanged list is stored too, to update its time.
    """
    stored = _read(login_id)
    if stored is not None and _has_other_writer(stored, login_id, record):
        return
    if not items:
        if stored is not None:
            forget_attention(login_id)
        return
    is_same = stored is not None and (stored.items, stored.reported_by) == (items, reported_by)
    if is_same and not is_final:
        return
    received = _StoredList(
        items=items,
        received_at=SystemClock().now_ms(),
        writer=str(record.folder),
        reported_by=reported_by,
    )
    file = _file_of(login_id)
    durable.make_folders(file.parent, mode=_DIRECTORY_MODE)
    exclude_from_syncing(file.parent)
    durable.write_atomically(file, msgspec.json.encode(received))


def forget_attention(login_id: str) -> None:
    """Delete the list of a login, if there is one."""
    with suppress(OSError):
        files.remove(_file_of(login_id))


def read_attention(statuses: Iterable[FolderStatus]) -> list[AttentionList]:
    """Return one list for each login of these folders that needs attention."""
    by_login: dict[str, list[FolderStatus]] = {}
    for status in statuses:
        if login_id := status.status_record.login_id:
            by_login.setdefault(login_id, []).append(status)
    lists = []
    for login_id, folders in by_login.items():
        stored = _read(login_id)
        if stored is not None:
            lists.append(_describe(stored, folders))
    return lists


def _describe(stored: _StoredList, folders: Sequence[FolderStatus]) -> AttentionList:
    latest = max((folder.status_record for folder in folders), key=lambda record: record.last_pass)
    return AttentionList(
        url=redact(latest.url),
        reported_by=redact(stored.reported_by or latest.url),
        cluster=latest.cluster,
        login_id=latest.login_id,
        received_at=stored.received_at,
        is_current=any(folder.client is ClientState.WATCHING for folder in folders),
        items=[_make_printable(item) for item in stored.items],
    )


def _make_printable(item: AttentionItem) -> AttentionItem:
    return AttentionItem(
        id=item.id, kind=redact(item.kind), text=redact(item.text), command=redact(item.command)
    )


def _has_other_writer(stored: _StoredList, login_id: str, record: FolderRecord) -> bool:
    """Whether another folder keeps the list current.

    Folders that reach different nodes would otherwise replace each other's list at each report.
    """
    if stored.writer == str(record.folder):
        return False
    writer = read_status(FolderRecord(Path(stored.writer)))
    if writer is None or writer.status_record.login_id != login_id:
        return False
    return writer.client is ClientState.WATCHING


def _read(login_id: str) -> _StoredList | None:
    with suppress(StateFileError):  # the next report replaces the file
        return state_files.read_json(_file_of(login_id), _StoredList)
    return None


def _file_of(login_id: str) -> Path:
    return app_directory("XDG_STATE_HOME") / "attention" / f"{login_id}.json"
