"""`/system/lifecycle`: the settings for creating and retaining snapshots."""

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.node.storage.snapshots.retention import (
    Lifecycle,
    Months,
    read_lifecycle,
    write_lifecycle,
)
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.json_body import supplied_fields

routes = Routes()


class RetentionChange(RequestBody):
    """Changes to snapshot retention. Omitted fields are unchanged."""

    auto_months: Months | UnsetType = UNSET
    manual_months: Months | UnsetType = UNSET


class LifecycleChange(RequestBody):
    """Changes to the snapshot settings. Omitted fields are unchanged."""

    snapshot_writes_enabled: bool | UnsetType = UNSET
    snapshot_retention: RetentionChange = RetentionChange()
    snapshot_before_delete: bool | UnsetType = UNSET


@routes.add("GET", "/system/lifecycle")
async def show_lifecycle(call: Call) -> Json[Lifecycle]:
    """Get the snapshot retention settings."""
    return json_response(await blocking.run(read_lifecycle, call.node.repository))


@routes.add("PUT", "/system/lifecycle", request=LifecycleChange, parameters=(IDEMPOTENCY_KEY,))
async def update_lifecycle(call: Call) -> Json[Lifecycle]:
    """Update the snapshot retention settings."""
    request = await call.body(LifecycleChange)

    def apply_changes(old: Lifecycle) -> Lifecycle:
        kept = _apply_set_fields(old.snapshot_retention, request.snapshot_retention)
        return _apply_set_fields(old, request, snapshot_retention=kept)

    return await call.commit(
        lambda by: write_lifecycle(call.node.repository, apply_changes, by), json_response
    )


def _apply_set_fields[T: msgspec.Struct](old: T, request: msgspec.Struct, **fields: object) -> T:
    return replace(old, **(supplied_fields(request) | fields))
