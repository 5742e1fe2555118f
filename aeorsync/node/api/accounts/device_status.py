"""Derives the current status of sync clients from their last reports.

    last report                  further condition                    status
    -----------                  -----------------                    ------
    final: held or stopped       -                                    as reported
    final: in sync               too old, or the folder has changed   stopped, ``finished``
    of a running client          too old                              stopped, ``silent``
    of a running client          the node has restarted since         unknown, ``node-restarted``
    in sync                      the folder has changed since         syncing, ``server-changes``
    any other                    -                                    as reported

A report is too old after `REPORT_LIFETIME_S`. Only changes that the viewer may see count.
"""

from collections.abc import Collection, Sequence
from typing import Final

from msgspec.structs import replace

from aeorsync.core.auth.access import Access
from aeorsync.core.dicts import group_pairs
from aeorsync.core.paths import ROOT, TreePath, ancestors, are_nested, from_key
from aeorsync.core.private import layout
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.device_reports import HeldReport, Now
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.wire.device_reports import (
    APP_CONTACT,
    APP_REFUSAL,
    Cause,
    ClientStatus,
    FolderStatus,
    SyncState,
)
from aeorsync.wire.devices import DeviceItem, RefusedUpload

_MAX_SCANNED_CHANGES: Final = 10_000
"""A report that is followed by more changes than this counts as outdated."""
_WORST_FIRST: Final = (
    SyncState.STOPPED,
    SyncState.HELD,
    SyncState.PAUSED,
    SyncState.UNKNOWN,
    SyncState.SYNCING,
    SyncState.IN_SYNC,
)
_REASONS: Final[dict[str, str]] = {
    Cause.NONE: "",
    Cause.CONFLICTS: "{files} in conflict",
    Cause.STARTING: "comparing the folder with the server",
    Cause.CHANGES: "{files} left",
    Cause.SERVER_CHANGES: "the folder has changed on the server since the last report",
    Cause.COMMAND: "a command on the device has paused syncing",
    Cause.USER: "syncing was paused on the device",
    Cause.METERED: "the device is on a metered network",
    Cause.DELETIONS: "deletions need confirmation on the device",
    Cause.WITHHELD: "{files} withheld, awaiting a decision on the device",
    Cause.PROBLEMS: "{files} cannot be synced",
    Cause.SERVER: "the device's requests to the server fail",
    Cause.REFUSED: "the server refuses the device's key for this folder",
    Cause.MOVED: "its path was moved, and it waits for a decision",
    Cause.FOLDER: "the local folder is missing or was replaced",
    Cause.PRIVATE: "the private folder cannot be opened or verified",
    Cause.DISK: "the device's disk is full, read-only or failing",
    Cause.DAMAGED: "the device's sync records or downloaded data are damaged",
    Cause.ERROR: "the sync client has failed with an error",
    Cause.EXITED: "the sync client has exited",
    Cause.FINISHED: "the last sync succeeded, but no client is watching the folder",
    Cause.SILENT: "no contact: the device is off or offline, or its client has ended",
    Cause.NO_REPORT: "no report: the folder was never synced, or its client sends none",
    Cause.NODE_RESTARTED: "no report since this node restarted",
}
_REFUSAL_REASONS: Final = {
    400: "it was incomplete or damaged",
    403: "the app may not write there",
    404: "its folder or its earlier parts were missing",
    409: "its folder was missing",
    412: "someone else had changed the file",
    413: "it was too large",
    507: "the server had no room",
}
_UNKNOWN_CAUSE_REASON: Final = "run aeorsync sync status on the device for details"


def client_statuses(node: Node, access: Access) -> list[ClientStatus]:
    """Return the status of every client, with the folders that a viewer may see. Blocking.

    The caller must leave out the clients whose keys the viewer may not see.
    """
    now = Now.read(node.wall)
    reports = [
        one
        for one in node.member.device_reports.all()
        if _may_see(access, one.report.path) and not one.report.cause.startswith("app-")
    ]
    in_sync = [
        one for one in reports if one.report.state is SyncState.IN_SYNC and one.is_recent(now)
    ]
    changed_at = _find_latest_changes(node, access, in_sync)
    by_client = group_pairs(
        ((one.received.key_id, one.received.user_id, one.report.client_id), one) for one in reports
    )
    clients = []
    for (key_id, user_id, _), own in by_client.items():
        latest = min((one.at(now) for one in own), key=lambda one: one.age_ms)
        record = None if key_id is None else node.accounts.by_id(key_id)
        folders = [
            _derive_status(one, now, changed_at.get(one.report.path, 0))
            for one in own
            if one.report.cause != Cause.FORGOTTEN
        ]
        client = ClientStatus(
            key_id=key_id,
            key_label=None if record is None else record.label,
            user_id=user_id,
            name=latest.report.name,
            system=latest.report.system,
            version=latest.report.version,
            last_contact=now.wall_ms - latest.age_ms,
            folders=sorted(folders, key=lambda folder: folder.path),
        )
        clients.append(client)
    return sorted(clients, key=lambda client: client.name)


def with_app_status(node: Node, access: Access, device: DeviceItem) -> DeviceItem:
    """Return a device with the last contact and refusal of the app that uses its key, if any."""
    now = Now.read(node.wall)
    for held in node.member.device_reports.all():
        if held.received.key_id != device.id:
            continue
        report, at_ms = held.report, now.wall_ms - held.at(now).age_ms
        if report.cause == APP_REFUSAL:
            path = report.path if report.path != ROOT and _may_see(access, report.path) else None
            reason = _REFUSAL_REASONS.get(report.count, f"HTTP status {report.count}")
            device = replace(device, refused_upload=RefusedUpload(at_ms, path, reason))
        elif report.cause == APP_CONTACT and device.last_contact is None:
            kind = device.kind if device.is_login else "app"
            device = replace(device, kind=kind, last_contact=at_ms)
    return device


def granted_folder_status(
    path: str, clients: Sequence[ClientStatus], listed: Collection[str] = ()
) -> FolderStatus:
    """Return the worst status of the folders that a device syncs at, in or above a path.

    If the path itself is synced, the other ``listed`` paths do not count: each has its own row.
    """
    related = [
        folder
        for client in clients
        for folder in client.folders
        if are_nested(TreePath(folder.path), TreePath(path))
    ]
    if any(folder.path == path for folder in related):
        related = [
            folder for folder in related if folder.path == path or folder.path not in listed
        ]
    if not related:
        return _status(path, SyncState.UNKNOWN, Cause.NO_REPORT)
    worst = min(related, key=lambda one: (_WORST_FIRST.index(one.state), not one.cause))
    return replace(worst, path=path)


def _may_see(access: Access, path: str) -> bool:
    return access.may_know_exists(path) or access.may_list(path)


def _derive_status(held: HeldReport, now: Now, changed_at: int) -> FolderStatus:
    """Return a folder's status. ``changed_at`` is the feed position of its latest change."""
    report = held.report
    state, cause = report.state, report.cause
    is_outdated = held.seq is None or changed_at > held.seq
    if report.is_final:
        if state is SyncState.IN_SYNC and (is_outdated or not held.is_recent(now)):
            state, cause = SyncState.STOPPED, Cause.FINISHED
        elif state not in {SyncState.IN_SYNC, SyncState.HELD, SyncState.STOPPED}:
            state, cause = SyncState.STOPPED, Cause.EXITED
    elif not held.is_recent(now):
        state, cause = SyncState.STOPPED, Cause.SILENT
    elif held.seq is None:
        state, cause = SyncState.UNKNOWN, Cause.NODE_RESTARTED
    elif state is SyncState.IN_SYNC and is_outdated:
        state, cause = SyncState.SYNCING, Cause.SERVER_CHANGES
    age_ms = held.at(now).in_sync_age_ms
    last_in_sync = None if age_ms is None else now.wall_ms - age_ms
    return _status(report.path, state, cause, report.count, last_in_sync)


def _status(
    path: str, state: SyncState, cause: str, count: int = 0, last_in_sync: int | None = None
) -> FolderStatus:
    files = "1 file" if count == 1 else f"{count or 'some'} files"
    reason = _REASONS.get(cause, _UNKNOWN_CAUSE_REASON).format(files=files)
    return FolderStatus(
        path=path, state=state, cause=str(cause), reason=reason, last_in_sync=last_in_sync
    )


def _find_latest_changes(
    node: Node, access: Access, reports: Collection[HeldReport]
) -> dict[str, int]:
    """Return the feed position of the latest visible change in each folder of some reports.

    Folders without a change since the oldest report are left out. Blocking.
    """
    oldest = min((one.seq for one in reports if one.seq is not None), default=None)
    if oldest is None:
        return {}
    start = max(oldest, node.repository.head.seq - _MAX_SCANNED_CHANGES)
    folders = {one.report.path for one in reports}
    found = dict.fromkeys(folders, start) if start > oldest else {}
    by_location = {folder: [folder] for folder in folders}
    for folder in folders:  # the files of a private folder are stored beside its root
        by_location.setdefault(folder + layout.SUFFIX, []).append(folder)
    for change in reversed(node.repository.changes(start, _MAX_SCANNED_CHANGES)):
        if is_system_key(change.key):
            continue
        path = from_key(change.key)
        locations = {ROOT, path, *ancestors(path)} & by_location.keys()
        if locations and access.may_know_exists(path):
            for folder in (one for location in locations for one in by_location.pop(location)):
                found[folder] = max(found.get(folder, 0), change.seq)
    return found
