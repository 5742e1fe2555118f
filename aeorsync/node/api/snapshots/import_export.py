"""`/versions/export`, `diff`, `import`, `promote`: exports and imports a tree as a file.

The file has the format of `aeorsync export`, and is generated as it is sent.
It is complete only with its last frame, and an import rejects a file without that frame.

An import first stores the file in the data folder and verifies it. Its entries are then merged
into the tree like entries from a peer.
"""

import shutil
from collections.abc import Generator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from msgspec import UNSET, UnsetType
from starlette.requests import ClientDisconnect
from starlette.responses import Response, StreamingResponse

from aeorsync.core.paths import from_key
from aeorsync.core.versions import decode_entry
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    CorruptError,
    NotFoundError,
    TooLargeError,
    UnavailableError,
)
from aeorsync.node.api.bodies.streaming import BlockingFileReader, next_batch, stream_in_threads
from aeorsync.node.api.operations.jobs import publish_event
from aeorsync.node.api.request import permissions, revision
from aeorsync.node.api.snapshots.snapshots import commit_snapshot_operation, fetch_snapshot
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    ATTACHMENT,
    IDEMPOTENCY_KEY,
    Call,
    Json,
    Routes,
    choice_parameter,
    flag_parameter,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.snapshots import restore
from aeorsync.node.storage.snapshots.restore import RestoreResult
from aeorsync.node.storage.store.disk_space import disk_write_error
from aeorsync.node.storage.transfer import exporting
from aeorsync.node.storage.transfer.importing import ImportResult, import_archive
from aeorsync.runtime import blocking, randomness
from aeorsync.system import files
from aeorsync.system.interface.files import FileInUseError
from aeorsync.wire import limits

IMPORT_FOLDER: Final = "incoming"
"""Name of the folder for files that are being imported. It is emptied at each start."""
_WRITE_SIZE: Final = limits.MIB

_SNAPSHOT = text_parameter("snapshot", "Name or id of a snapshot.")
routes = Routes()


class ImportReply(msgspec.Struct, frozen=True):
    """The result of an import.

    Attributes:
        status: Always ``success``.
        backup_type: ``export`` or ``patch``.
        entries_imported: Number of entries in the file, excluding skipped entries.
        entries_skipped: Number of entries in the system namespace that were skipped.
        changed: Number of entries that the import changed.
        conflicts: Number of changed entries that conflict with existing entries.
        version_hash: Root hash of the tree that the file was exported from.
        head_promoted: Whether the import changed the tree. False if it contained nothing new.
    """

    status: str
    backup_type: str
    entries_imported: int
    entries_skipped: int
    changed: int
    conflicts: int
    version_hash: str
    head_promoted: bool


class HeadReply(msgspec.Struct, frozen=True):
    """The result of restoring the whole tree by root hash.

    Attributes:
        status: Always ``promoted``.
        head: The requested root hash.
        auto_snapshot: Name of the snapshot of the replaced state. None if nothing was replaced.
        changed: Number of paths that changed.
        private: Private folders that differed and were left unchanged. Absent if there are none.
    """

    status: str
    head: str
    auto_snapshot: str | None
    changed: int
    private: list[str] | UnsetType = UNSET


@routes.add(
    "POST",
    "/versions/export",
    errors=(NotFoundError, CorruptError),
    parameters=(
        _SNAPSHOT,
        text_parameter("hash", "Root hash of a snapshot or of the current tree."),
    ),
    media=("application/octet-stream",),
    response_headers=(ATTACHMENT,),
)
async def export(call: Call) -> Response:
    """Export the current tree or a snapshot as a file."""
    query = call.query
    name = query.text("snapshot") or query.text("hash") or None
    return await _export_response(call, "export", snapshot=name, base=None)


@routes.add(
    "POST",
    "/versions/diff",
    errors=(NotFoundError, ConflictError, CorruptError),
    parameters=(
        text_parameter("from", "Name, id or root hash of the base snapshot."),
        text_parameter(
            "to", "Name, id or root hash of the target snapshot. Defaults to the current tree."
        ),
    ),
    media=("application/octet-stream",),
    response_headers=(ATTACHMENT,),
)
async def export_patch(call: Call) -> Response:
    """Export the difference between two trees as a patch file."""
    query = call.query
    base = query.text("from")
    if not base:
        raise BadRequestError(
            "from must name the base snapshot, which the importer must already have in full"
        )
    return await _export_response(call, "patch", snapshot=query.text("to") or None, base=base)


async def _export_response(
    call: Call, file_stem: str, *, snapshot: str | None, base: str | None
) -> Response:
    node = call.node
    pieces = exporting.stream_archive(
        node.repository,
        now_ms=node.wall.now_ms(),
        snapshot=snapshot,
        base=base,
        borrow=BlockingFileReader(node).fetch_chunks,
    )
    if node.repository.placement.is_limited:
        await blocking.run(_require_holders_reachable, node)
    # Generating the first pieces raises all client errors, and most other errors, before the
    # response starts.
    first = await blocking.run(next_batch, pieces)
    fields = {"Content-Disposition": f'attachment; filename="{file_stem}.aeorsync"'}
    return StreamingResponse(
        stream_in_threads(_prepend(first, pieces)),
        headers=fields,
        media_type="application/octet-stream",
    )


def _require_holders_reachable(node: Node) -> None:
    """Check that every file stored only on other nodes is on a reachable node. Blocking."""
    connections = node.member.connections.active()
    reached = {connection.record.node_id for connection in connections} | {node.member.node_id}
    with node.repository.view() as view:
        for key, data in view.walk():
            holders = node.repository.placement.holders(from_key(key))
            if holders is None or not reached.isdisjoint(holders):
                continue
            contents = [v.content for v in decode_entry(data).versions if v.is_file]
            if node.repository.chunks_to_fetch(contents)[0]:
                names = node.member.node_names()
                holder_names = ", ".join(names.get(one) or f"node {one}" for one in holders)
                raise UnavailableError(
                    f"{from_key(key)} is stored on {holder_names}, which cannot be reached; "
                    "nothing was sent. Try again when it is back online"
                )


def _prepend(first: bytes, rest: Generator[bytes]) -> Generator[bytes]:
    try:
        yield first
        yield from rest
    finally:
        rest.close()


@routes.add(
    "POST",
    "/versions/import",
    errors=(ConflictError, TooLargeError),
    parameters=(
        flag_parameter("system", "Also import keys, snapshots and rules."),
        choice_parameter("mode", ("merge", "restore"), "Only `merge` is supported."),
        flag_parameter("force", "Ignored."),
        flag_parameter("promote", "Ignored."),
    ),
    takes_bytes=True,
)
async def import_(call: Call) -> Json[ImportReply]:
    """Import an exported file by merging its entries into the tree."""
    query = call.query
    system = query.flag("system")
    if system:
        permissions.reject_administrator(call, "import accounts")
    query.flag("force")
    query.flag("promote")
    if query.choice("mode", ("merge", "restore"), "merge") == "restore":
        raise BadRequestError(
            "an import is always merged, so that nothing is lost; import it, then restore "
            "the snapshot you want with POST /versions/restore; nothing was changed"
        )
    if call.node.folder is None:
        raise UnavailableError("this node has no data folder to store the import in")
    path = call.node.folder / IMPORT_FOLDER / randomness.token_hex(8)
    try:
        try:
            await _save_body_to_file(call, path)
        except OSError as error:
            raise disk_write_error(error) from error
        found = await blocking.run(_import_file, call.node, path, system=system)
    finally:
        with suppress(FileNotFoundError, FileInUseError):  # the next start removes leftovers
            await blocking.run(files.remove, path)
    reply = ImportReply(
        status="success",
        backup_type="patch" if found.header.base else "export",
        entries_imported=found.entries - found.skipped,
        entries_skipped=found.skipped,
        changed=found.changed,
        conflicts=found.conflicts,
        version_hash=found.header.root.hex(),
        head_promoted=found.changed > 0,
    )
    publish_event(call.node, "imports_completed", reply)
    return json_response(reply)


async def _save_body_to_file(call: Call, path: Path) -> None:
    """Write the body to a file."""
    disk_space = call.node.repository.store.disk_space
    call.memory.reserve(2 * _WRITE_SIZE)
    length = call.request.headers.get("content-length", "")
    await blocking.run(disk_space.require, int(length) if length.isdecimal() else 0)
    await blocking.run(path.parent.mkdir, exist_ok=True, mode=0o700)
    size, buffer = 0, bytearray()

    def write(data: bytes) -> None:
        disk_space.claim_bytes(len(data))
        file.write(data)

    file = await blocking.run(path.open, "xb")
    try:
        async for piece in call.request.stream():
            size += len(piece)
            if size > limits.MAX_BODY:
                raise TooLargeError(f"a file may have at most {limits.MAX_BODY} bytes")
            buffer += piece
            if len(buffer) >= _WRITE_SIZE:
                await blocking.run(write, bytes(buffer))
                buffer.clear()
        await blocking.run(write, bytes(buffer))
    except ClientDisconnect as error:
        raise BadRequestError("the body was cut off; nothing was changed") from error
    finally:
        await blocking.run_shielded(file.close)  # flushes, which may fail on a full disk


def _import_file(node: Node, path: Path, *, system: bool) -> ImportResult:
    try:
        return import_archive(node.repository, path, system=system)
    except BadRequestError as error:
        # The client must not learn the path of the file on this node.
        raise type(error)(error.message.replace(str(path), "the body")) from error
    except CorruptError as error:
        # Nothing is corrupt: the file is a patch against a tree that this node does not have.
        raise ConflictError(error.message) from error


@routes.add(
    "POST",
    "/versions/promote",
    errors=(NotFoundError,),
    parameters=(
        IDEMPOTENCY_KEY,
        text_parameter("hash", "Root hash of a snapshot."),
    ),
)
async def restore_by_root_hash(call: Call) -> Json[HeadReply]:
    """Restore the whole tree to a snapshot, identified by its root hash."""
    root = (call.query.text("hash") or "").lower()
    if not root or not revision.is_root_hash(root):
        raise BadRequestError("hash must be the root hash of a snapshot")
    if root == call.node.repository.head.root.hex():
        return json_response(HeadReply("promoted", root, None, 0))
    snapshot = await fetch_snapshot(call, root)

    def make_reply(restored: RestoreResult) -> Json[HeadReply]:
        private: list[str] = [*restored.private]
        return json_response(
            HeadReply("promoted", root, restored.before, restored.changed, private or UNSET)
        )

    return await commit_snapshot_operation(
        call, partial(restore.restore_tree, snapshot=snapshot), make_reply
    )


def remove_unfinished_imports(folder: Path) -> None:
    """Delete files that were being imported when the node stopped. Blocking."""
    shutil.rmtree(folder / IMPORT_FOLDER, ignore_errors=True)
