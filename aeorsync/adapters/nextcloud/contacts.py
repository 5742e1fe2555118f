"""Records each app's last contact and last refused upload, as device reports on its behalf."""

from contextlib import suppress
from functools import wraps
from http import HTTPStatus
from typing import Final

from starlette.responses import Response

from aeorsync.adapters.nextcloud.calls import as_dav_call, is_sync_client
from aeorsync.adapters.nextcloud.desktop_records import hold_ended_shares
from aeorsync.adapters.nextcloud.desktop_recovery import protect_refused_file, reject_deleted_file
from aeorsync.api.dav.resources import parse_address, parse_dav_path
from aeorsync.api.device_reports import add_report
from aeorsync.api.web.endpoint import Call, Handler
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import AeorError, BusyError, ReadOnlyError, UnavailableError
from aeorsync.runtime import blocking
from aeorsync.wire.device_reports import (
    APP_CONTACT,
    APP_REFUSAL,
    MAX_PATH_BYTES,
    FolderReport,
    SyncState,
)

_TEMPORARY_STATUSES: Final = {423, 429, 504, 507}


def recorded(handler: Handler) -> Handler:
    """Wrap a handler of files or uploads. Of the error statuses, Android retries only 503."""

    @wraps(handler)
    async def handle(call: Call) -> Response:
        _report(call, APP_CONTACT, ROOT)
        path = _upload_target(call)
        if path and is_sync_client(call):
            await blocking.run(reject_deleted_file, call, path)
        try:
            return await handler(call)
        except AeorError as error:
            # With these two errors, an app finds out which folders exist.
            if path and not (call.request.method == "MKCOL" and error.status in {405, 409}):
                reported = path if len(path.encode()) <= MAX_PATH_BYTES else ROOT
                _report(call, APP_REFUSAL, reported, error.status)
            if path and is_sync_client(call) and error.status != HTTPStatus.METHOD_NOT_ALLOWED:
                await blocking.run(protect_refused_file, call, path, error)
            elif is_sync_client(call) and error.status in {403, 404}:
                await blocking.run(hold_ended_shares, call)
            if b"Nextcloud-android" in call.headers().get(b"user-agent", b"") and (
                error.status in _TEMPORARY_STATUSES
                or isinstance(error, (BusyError, ReadOnlyError))
            ):
                raise UnavailableError(error.message) from error
            raise

    return handle


def _upload_target(call: Call) -> TreePath | None:
    """Return the path of an upload, or the root if it names none. None for other requests."""
    method, is_in_parts = call.request.method, b"uploads" in call.request.scope["path_prefix"]
    if method not in {"PUT", "MKCOL"} and not (method == "MOVE" and is_in_parts):
        return None
    with suppress(AeorError):
        translated = as_dav_call(call, is_upload=is_in_parts)
        if is_in_parts:
            return parse_address(translated.request.headers.get("destination", ""))
        return parse_dav_path(translated.raw_path)
    return ROOT


def _report(call: Call, cause: str, path: str, status: int = 0) -> None:
    table = call.node.device_reports
    report = FolderReport(
        client_id="0" * 16,
        name="",
        system="",
        version="",
        folder_id=f"{bool(status):016x}",  # a contact must not replace a refusal
        path=path,
        state=SyncState.UNKNOWN,
        cause=cause,
        count=status,
        run_id=table.table_id,
        sequence=table.revision,
    )
    add_report(call, report)
