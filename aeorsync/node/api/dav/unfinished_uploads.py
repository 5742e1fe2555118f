"""Stores the updates that rclone has begun, so that every node recognizes their cleanup.

`failed_uploads` knows only the requests of this process. rclone's DELETE may go to another node,
or arrive after a restart. An upload over an existing file therefore gets a read record when it
begins (`storage.records.dav_reads`), under a digest of its own. Its success ends the record, and
so does the refusal of one deletion.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from msgspec.structs import replace

from aeorsync.core.auth.access import Op
from aeorsync.core.times import DAY_MS
from aeorsync.node.api.dav.clients import is_rclone_client
from aeorsync.node.api.dav.preconditions import run_path_lookups
from aeorsync.node.api.dav.resources import parse_dav_path, to_tree_path
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.records.dav_reads import ReadRecord, ReadTable, SeenVersion, digest
from aeorsync.node.storage.tree.views import View

MAX_UPLOAD_MS: Final = DAY_MS
"""How long the cleanup is expected after the beginning of an upload."""


@asynccontextmanager
async def recording_upload(call: Call) -> AsyncIterator[None]:
    """Record the upload of a request as unfinished, until the block succeeds."""
    begun = None
    if is_rclone_client(call.request.scope):
        begun = await run_path_lookups(call, lambda: _build_record(call))
    if begun is not None:
        call.node.files.dav_reads.add(call.caller.owner, begun)
    yield
    if begun is not None:
        _end(call, begun)


async def end_unfinished_upload(call: Call) -> bool:
    """End the record at the path of a DELETE. Return whether the request is its cleanup."""
    if not is_rclone_client(call.request.scope):
        return False

    def find() -> ReadRecord | None:
        with call.node.tree.view() as view:
            return _find_latest(call, view)

    record = await run_path_lookups(call, find)
    if record is None or record.removed_ms:
        return False
    _end(call, record)
    return call.node.wall.now_ms() - record.at_ms < MAX_UPLOAD_MS


def _build_record(call: Call) -> ReadRecord | None:
    """Return the record of an upload, unless its cleanup could delete nothing. Blocking."""
    access = call.caller.access
    with call.node.tree.view() as view:
        path = to_tree_path(view, parse_dav_path(call.raw_path), access)
        if not (access.may(path, Op.DELETE) and view.exists(path)):
            return None
        last = _find_latest(call, view)
    # One millisecond is reserved for the end of the last record, which this node may lack.
    at_ms = max(call.node.wall.now_ms(), 0 if last is None else last.at_ms + 2)
    return ReadRecord(_path_digest(call), b"", at_ms, SeenVersion(b"", ()))


def _end(call: Call, record: ReadRecord) -> None:
    """End this record, but not that of a later attempt."""
    ended = replace(record, at_ms=record.at_ms + 1, removed_ms=call.node.wall.now_ms())
    call.node.files.dav_reads.add(call.caller.owner, ended)


def _find_latest(call: Call, view: View) -> ReadRecord | None:
    owner, file = call.caller.owner, _path_digest(call)
    pending = call.node.files.dav_reads.pending.find(owner, file)
    records = (*pending, *ReadTable(view, owner).find(file))
    return max(records, key=lambda record: record.at_ms, default=None)


def _path_digest(call: Call) -> bytes:
    name = f"upload {parse_dav_path(call.raw_path)}"
    return digest(call.caller.secret or call.caller.owner, name.encode())
