"""`POST /system/gc`: collects garbage immediately, while the node keeps serving."""

import msgspec

from aeorsync.errors import BusyError, CorruptError
from aeorsync.node.api.operations.jobs import GcArgs, collect_garbage, gc_summary
from aeorsync.node.api.web.endpoint import (
    Call,
    Json,
    Routes,
    flag_parameter,
    integer_parameter,
    json_response,
)
from aeorsync.node.storage.store.base import BACKUP_DAYS

routes = Routes()


class GcReply(msgspec.Struct, frozen=True):
    """The result of a garbage collection or a dry run.

    Attributes:
        versions_scanned: Number of versions scanned.
        live_entries: Number of entries in the live tree.
        garbage_entries: Number of unreferenced chunks and tree nodes.
        reclaimed_bytes: Stored size of the unreferenced chunks in bytes.
        duration_ms: Duration of the collection.
        dry_run: Whether this was a dry run, which changes nothing.
        garbage_chunks: Number of unreferenced chunks.
        garbage_nodes: Number of unreferenced tree nodes.
        freed_bytes: Bytes returned to the file system.
        packs: Number of pack files that were rewritten or removed.
        held_back: The reason why some or all garbage was not collected. Null if all was.
        has_clones: Whether the node shares blocks with synced folders. Garbage that such a file
            still uses frees no space, so a dry run reports only upper limits.
    """

    versions_scanned: int
    live_entries: int
    garbage_entries: int
    reclaimed_bytes: int
    duration_ms: int
    dry_run: bool
    garbage_chunks: int
    garbage_nodes: int
    freed_bytes: int
    packs: int
    held_back: str | None
    has_clones: bool


@routes.add(
    "POST",
    "/system/gc",
    errors=(BusyError, CorruptError),
    parameters=(
        flag_parameter("dry_run", "Only report what would be collected."),
        flag_parameter("deleted", "Also collect the data of deleted files."),
        integer_parameter(
            "backup_days",
            "Keep the data that backups of a shared store's database need, for backups up to "
            "this many days old.",
            minimum=0,
            default=BACKUP_DAYS,
        ),
    ),
)
async def run_gc(call: Call) -> Json[GcReply]:
    """Collect garbage.

    The response is sent when the collection has finished.
    """
    query = call.query
    days = query.integer("backup_days", 0)
    args = GcArgs(
        dry_run=query.flag("dry_run"),
        deleted=query.flag("deleted"),
        backup_days=BACKUP_DAYS if days is None else days,
    )
    wall = call.node.wall
    began = wall.monotonic()
    found = await collect_garbage(call.node, args)
    reply = GcReply(
        **gc_summary(found, args, wall.monotonic() - began),
        garbage_chunks=found.chunks,
        garbage_nodes=found.nodes,
        freed_bytes=found.freed_bytes,
        packs=found.packs,
        held_back=found.held_back,
        has_clones=found.has_clones,
    )
    return json_response(reply)
