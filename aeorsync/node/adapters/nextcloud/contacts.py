"""Records each app's last contact and last refused upload, as device reports on its behalf.

The same wrapper adapts to two apps. It follows the runs of the desktop client, and keeps it from
deleting a refused file (`desktop_recovery`). It makes Android retry after a temporary failure.
"""

from contextlib import suppress
from functools import wraps
from http import HTTPStatus
from typing import Final

from starlette.responses import Response

from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import AeorError, BusyError, ReadOnlyError, UnavailableError
from aeorsync.node.adapters.nextcloud.calls import as_dav_call, is_sync_client
from aeorsync.node.adapters.nextcloud.desktop_records import hold_ended_shares, locked_record
from aeorsync.node.adapters.nextcloud.desktop_recovery import (
    hold_deleted_file,
    protect_refused_file,
)
from aeorsync.node.adapters.nextcloud.rollbacks import SeenPosition
from aeorsync.node.api.dav.resources import parse_address, parse_dav_path
from aeorsync.node.api.device_reports import add_report
from aeorsync.node.api.web.endpoint import Call, Handler
from aeorsync.runtime import blocking
from aeorsync.wire.device_reports import (
    APP_CONTACT,
    APP_REFUSAL,
    MAX_PATH_BYTES,
    FolderReport,
    SyncState,
)

_TEMPORARY_STATUSES: Final = {
    HTTPStatus.LOCKED,
    HTTPStatus.TOO_MANY_REQUESTS,
    HTTPStatus.GATEWAY_TIMEOUT,
    HTTPStatus.INSUFFICIENT_STORAGE,
}
_FINAL_STATUSES: Final = {HTTPStatus.FORBIDDEN, HTTPStatus.CONFLICT, HTTPStatus.CONTENT_TOO_LARGE}
_TRANSFER_METHODS: Final = {"GET", "PUT", "MKCOL", "MOVE", "DELETE"}
_FOLDER_PROBE_STATUSES: Final = {HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.CONFLICT}
"""From these responses to MKCOL, an app finds out which folders exist. They are not refusals."""
_CLIENT_ID: Final = "0" * 16
# Contacts and refusals are reported as two folders, so that a contact does not replace a refusal.
_FOLDER_IDS_BY_CAUSE: Final = {APP_CONTACT: f"{0:016x}", APP_REFUSAL: f"{1:016x}"}


def record_contacts(handler: Handler) -> Handler:
    """Wrap a handler of files or uploads, as this module describes."""

    @wraps(handler)
    async def handle(call: Call) -> Response:
        _report(call, APP_CONTACT, ROOT)
        upload_path = _upload_target(call)
        if is_sync_client(call):
            await blocking.run(_before_desktop_request, call, upload_path)
        try:
            response = await handler(call)
        except AeorError as error:
            if upload_path:
                _report_refused_upload(call, upload_path, error)
            if is_sync_client(call):
                await blocking.run(_protect_desktop_files, call, upload_path, error)
            if _is_android(call) and _is_temporary(error):
                raise UnavailableError(error.message) from error  # Android retries only 503
            raise
        if is_sync_client(call):
            await blocking.run(_after_desktop_request, call)
        return response

    return handle


def _upload_target(call: Call) -> TreePath | None:
    """Return the path of an upload, or the root if it names none. None for other requests."""
    method = call.request.method
    is_in_parts = b"uploads" in call.request.scope["path_prefix"]
    is_upload = method in {"PUT", "MKCOL"} or (method == "MOVE" and is_in_parts)
    if not is_upload:
        return None
    with suppress(AeorError):
        translated = as_dav_call(call, is_upload=is_in_parts)
        if is_in_parts:
            return parse_address(translated.request.headers.get("destination", ""))
        return parse_dav_path(translated.raw_path)
    return ROOT


def _report_refused_upload(call: Call, path: TreePath, error: AeorError) -> None:
    if call.request.method == "MKCOL" and error.status in _FOLDER_PROBE_STATUSES:
        return
    fits_in_report = len(path.encode()) <= MAX_PATH_BYTES
    _report(call, APP_REFUSAL, path if fits_in_report else ROOT, error.status)


def _before_desktop_request(call: Call, upload_path: TreePath | None) -> None:
    call.node.feature_state(SeenPosition).advance(call.node)
    if upload_path:
        hold_deleted_file(call, upload_path)


def _after_desktop_request(call: Call) -> None:
    call.node.feature_state(SeenPosition).advance(call.node)
    if call.request.method in _TRANSFER_METHODS:
        with locked_record(call) as record:
            record.record_progress("transferring")


def _protect_desktop_files(call: Call, upload_path: TreePath | None, error: AeorError) -> None:
    """Keep the desktop client from deleting files after an error. May raise another error."""
    is_held_listing = call.request.method == "PROPFIND" and error.status == HTTPStatus.NOT_FOUND
    if not is_held_listing:
        with locked_record(call) as record:
            record.record_progress("unfinished")
    if upload_path and error.status != HTTPStatus.METHOD_NOT_ALLOWED:
        protect_refused_file(call, upload_path, error, is_final=_is_final(error))
    elif error.status in {HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND}:
        hold_ended_shares(call)


def _is_android(call: Call) -> bool:
    return b"Nextcloud-android" in call.headers().get(b"user-agent", b"")


def _is_temporary(error: AeorError) -> bool:
    return error.status in _TEMPORARY_STATUSES or isinstance(error, (BusyError, ReadOnlyError))


def _is_final(error: AeorError) -> bool:
    return error.status in _FINAL_STATUSES and not _is_temporary(error)


def _report(call: Call, cause: str, path: str, status: int = 0) -> None:
    table = call.node.member.device_reports
    report = FolderReport(
        client_id=_CLIENT_ID,
        name="",
        system="",
        version="",
        folder_id=_FOLDER_IDS_BY_CAUSE[cause],
        path=path,
        state=SyncState.UNKNOWN,
        cause=cause,
        count=status,
        run_id=table.table_id,
        sequence=table.revision,
    )
    add_report(call, report)
