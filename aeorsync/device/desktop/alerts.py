"""Decides which notifications to show, so that each cause is reported once.

An `Alert` is a cause that applies now. `AlertHistory` stores the reported ones, so a restart
repeats none. It forgets an alert only on evidence that the cause is gone: a client that is
starting, paused or offline reports no problems, although they may still exist.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from aeorsync.core.plurals import format_count
from aeorsync.core.times import DAY_MS
from aeorsync.device.desktop import instance
from aeorsync.device.desktop.summary import active_folders
from aeorsync.device.folder.ledger.registry import FolderState
from aeorsync.device.folder.ledger.user_pauses import PauseReason
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.service.attention import AttentionList
from aeorsync.device.service.folder_list import FolderList, ListedFolder
from aeorsync.runtime import state_files
from aeorsync.runtime.redact import redact
from aeorsync.runtime.state_files import StateFileError

GRACE_S: Final = 60
"""How long a folder must be stopped or offline. Both are normal just after login or sleep."""
_EXPIRY_WARNING_DAYS: Final = 30
_MAX_LINES: Final = 3
_MAX_LINE_LENGTH: Final = 200
_HISTORY_FILE: Final = "notified.json"
_STATES_AFTER_A_PASS: Final = {FolderState.SYNCED, FolderState.CONFLICTS, FolderState.PROBLEMS}

type _AlertKey = tuple[str, str, str]


class AlertKind(StrEnum):
    """The kind of a cause. The value is stored."""

    CONFLICT = "conflict"
    HELD = "held"
    STOPPED = "stopped"
    OFFLINE = "offline"
    KEY = "key"
    METERED = "metered"
    ATTENTION = "attention"


_TITLES_AND_ADVICE: Final = {
    AlertKind.CONFLICT: ("Conflicting changes", "Both versions are kept. Choose one."),
    AlertKind.HELD: ("Deletions are on hold", "Restore the files, or confirm the deletions."),
    AlertKind.STOPPED: ("Syncing has stopped", ""),
    AlertKind.OFFLINE: ("The server is unreachable", "The changes are only on this computer."),
    AlertKind.KEY: ("Access expires soon", "Ask for a new invitation or key to keep syncing."),
    AlertKind.METERED: ("Syncing is paused", "It resumes on another network."),
    AlertKind.ATTENTION: ("The server needs attention", "For details, run: aeorsync sync status"),
}


class Alert(NamedTuple):
    """A cause for a notification.

    Attributes:
        folder: The local folder; empty if the cause concerns all folders.
        detail: Tells apart the causes of one kind in one folder.
        line: The description, which may change while the cause stays the same.
    """

    kind: AlertKind
    folder: str
    detail: str
    line: str

    @property
    def key(self) -> _AlertKey:
        """The identity of the cause."""
        return self.kind.value, self.folder, self.detail


class Notification(NamedTuple):
    """A notification as plain text. The title is a constant, so it needs no escaping."""

    title: str
    text: str
    alerts: tuple[Alert, ...] = ()

    @property
    def offers_sync_anyway(self) -> bool:
        """Whether it reports a pause for a metered network."""
        return any(one.kind is AlertKind.METERED for one in self.alerts)


def find_alerts(listing: FolderList, key_expiries: Mapping[Path, int], now_ms: int) -> list[Alert]:
    """Return the causes that apply now. ``key_expiries`` has the known times, by folder."""
    folders = active_folders(listing)
    alerts = [
        Alert(kind, str(folder.local), detail, line)
        for folder in folders
        for kind, detail, line in _find_causes(folder, key_expiries.get(folder.local), now_ms)
    ]
    if any(one.status.pause and one.status.pause.reason is PauseReason.METERED for one in folders):
        alerts.append(Alert(AlertKind.METERED, "", "", "This network is metered."))
    return alerts


def attention_alerts(lists: Sequence[AttentionList]) -> list[Alert]:
    """Return one alert for each entry of a cluster, however many logins see it."""
    lines = {
        f"{attention.cluster or attention.url} {item.id}": item.text
        for attention in lists
        for item in attention.items
    }
    return [Alert(AlertKind.ATTENTION, "", detail, line) for detail, line in lines.items()]


def _find_causes(
    folder: ListedFolder, expires_at: int | None, now_ms: int
) -> Iterator[tuple[AlertKind, str, str]]:
    stored, name = folder.status.status_record, folder.local.name or str(folder.local)
    for conflict in stored.conflicts:
        yield AlertKind.CONFLICT, conflict.path, f"{name}/{conflict.path}"
    for hold in folder.held:
        yield AlertKind.HELD, hold.side.value, f"{name}: {hold.summary}"
    if stored.state is FolderState.STOPPED:
        yield AlertKind.STOPPED, stored.cause, f"{name}: {stored.reason}"
    offline_days = (now_ms - stored.offline_since) // DAY_MS if stored.offline_since else 0
    if stored.state is FolderState.OFFLINE and offline_days > 0 and stored.waiting:
        duration, changes = (
            format_count(offline_days, "day"),
            format_count(stored.waiting, "change"),
        )
        yield AlertKind.OFFLINE, "", f"{name}: offline for {duration}, with {changes} to send."
    if expires_at is not None and 0 < expires_at - now_ms <= _EXPIRY_WARNING_DAYS * DAY_MS:
        left = format_count(-((now_ms - expires_at) // DAY_MS), "day")
        yield AlertKind.KEY, str(expires_at), f"{name}: the key expires within {left}."


def _compose(alerts: Sequence[Alert]) -> Notification:
    """Return one notification for alerts of the same kind."""
    title, advice = _TITLES_AND_ADVICE[alerts[0].kind]
    lines = [_shorten(redact(one.line)) for one in alerts[:_MAX_LINES]]
    if len(alerts) > _MAX_LINES:
        lines.append(f"and {len(alerts) - _MAX_LINES:,} more")
    return Notification(title, "\n".join([*lines, advice]).rstrip(), tuple(alerts))


def _shorten(line: str) -> str:
    half = _MAX_LINE_LENGTH // 2
    return line if len(line) <= _MAX_LINE_LENGTH else f"{line[:half]}…{line[-half:]}"


class AlertHistory:
    """The causes that were reported and may still apply. Blocking."""

    def __init__(self) -> None:
        self._reported: set[_AlertKey] = set()
        self._first_seen: dict[_AlertKey, float] = {}
        with suppress(OSError, StateFileError):  # losing the file only repeats alerts
            reported = state_files.read(instance.state_file(_HISTORY_FILE), _read_history)
            self._reported = reported or set()

    def find_due(
        self, alerts: Sequence[Alert], listing: FolderList, monotonic_s: float
    ) -> list[Notification]:
        """Return the notifications for new alerts, and forget the causes that are gone."""
        self._first_seen = {one.key: self._first_seen.get(one.key, monotonic_s) for one in alerts}
        absent = self._reported - self._first_seen.keys()
        self._store(self._reported - {key for key in absent if _is_resolved(key, listing)})
        due: dict[AlertKind, list[Alert]] = {}
        for alert in alerts:
            grace_s = GRACE_S if alert.kind in {AlertKind.STOPPED, AlertKind.OFFLINE} else 0
            is_lasting = monotonic_s - self._first_seen[alert.key] >= grace_s
            if is_lasting and alert.key not in self._reported:
                due.setdefault(alert.kind, []).append(alert)
        return [_compose(group) for group in due.values()]

    def mark_reported(self, notification: Notification) -> None:
        """Record that a notification was delivered."""
        self._store(self._reported | {one.key for one in notification.alerts})

    def _store(self, reported: set[_AlertKey]) -> None:
        if reported != self._reported:
            self._reported = reported
            with suppress(OSError):  # a full disk must not prevent the notification about it
                instance.write_state_file(_HISTORY_FILE, json.dumps(list(reported)))


def _read_history(data: bytes) -> set[_AlertKey]:
    # Unlike msgspec, `json` accepts the escapes of a path that is not UTF-8.
    return msgspec.convert(json.loads(data), set[_AlertKey])


def _is_resolved(key: _AlertKey, listing: FolderList) -> bool:
    """Whether a cause that no longer shows is known to be gone."""
    kind, local, _ = key
    records = [one.status.status_record for one in listing.folders if str(one.local) == local]
    if not records:
        return True
    if kind == AlertKind.KEY:  # the time is unknown after a restart; a new key has another
        return False
    if kind == AlertKind.HELD and any(
        problem.why == ProblemReason.HELD.value for one in records for problem in one.problems
    ):
        return False
    # The records of the folder's former servers never change again, so only the first counts.
    return records[0].state in _STATES_AFTER_A_PASS
