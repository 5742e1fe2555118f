"""`POST /system/gc`: collects garbage now, while the node goes on serving."""

import msgspec

from aeorsync.api.operations.jobs import GcArgs, collect, summary
from aeorsync.api.request.parameters import Query
from aeorsync.api.web.endpoint import Call, Json, Parameter, Routes, json_response
from aeorsync.errors import BusyError, CorruptError
from aeorsync.storage.store.base import BACKUP_DAYS

routes = Routes()


class GcReply(msgspec.Struct, frozen=True):
    """What a collection did, or would do.

    Attributes:
        versions_scanned: Versions that were looked at.
        live_entries: Entries of the live tree.
        garbage_entries: Chunks and tree nodes that nothing refers to.
        reclaimed_bytes: Stored bytes of those chunks.
        duration_ms: How long it took.
        dry_run: Whether nothing was changed.
        garbage_chunks: The chunks among them.
        garbage_nodes: The tree nodes among them.
        freed_bytes: Bytes given back to the file system.
        packs: Pack files that were rewritten or removed.
        held_back: Why some or all of it was not collected; null when all was.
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


@routes.add(
    "POST",
    "/system/gc",
    errors=(BusyError, CorruptError),
    parameters=(
        Parameter("dry_run", {"type": "boolean"}, "Only tell what would be collected."),
        Parameter("deleted", {"type": "boolean"}, "Also the bytes of what was deleted."),
        Parameter(
            "backup_days",
            {"type": "integer", "minimum": 0, "default": BACKUP_DAYS},
            "How old a backup of a shared store's database may be that has to find its bytes.",
        ),
    ),
)
async def gc(call: Call) -> Json[GcReply]:
    """Collect garbage.

    Answers when it is done.
    """
    query = Query.of(call)
    days = query.integer("backup_days", 0)
    how = GcArgs(
        dry_run=query.flag("dry_run"),
        deleted=query.flag("deleted"),
        backup_days=BACKUP_DAYS if days is None else days,
    )
    wall = call.node.wall
    began = wall.monotonic()
    found = await collect(call.node, how)
    reply = GcReply(
        **summary(found, how, wall.monotonic() - began),
        garbage_chunks=found.chunks,
        garbage_nodes=found.nodes,
        freed_bytes=found.freed_bytes,
        packs=found.packs,
        held_back=found.held_back,
    )
    return json_response(reply)
