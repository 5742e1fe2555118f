"""Lists and releases the paths that this node holds for Nextcloud desktop apps (`app_states`)."""

from collections.abc import Iterator
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.dicts import without_keys
from aeorsync.core.paths import TreePath
from aeorsync.errors import NotFoundError
from aeorsync.node.api.accounts.app_states import APP_STATES, APP_STATES_LOCK, AppState
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.accounts.keys import uuid_path_parameter
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import NO_STORE, Audience, Call, Json, Routes, json_response
from aeorsync.runtime import blocking
from aeorsync.wire.app_holds import (
    AppHolds,
    HeldPath,
    HoldReason,
    HoldsReply,
    ReleaseReply,
    ReleaseRequest,
)
from aeorsync.wire.attention import AttentionItem

routes = Routes()


@routes.add("GET", "/devices/holds", access=Audience.USER)
async def list_holds(call: Call) -> Json[HoldsReply]:
    """List the paths that this node holds for the caller's Nextcloud desktop apps."""
    permissions.require_login(call)
    apps = await call.run_queued(lambda: list(_visible_holds(call.node, call.caller)))
    return json_response(HoldsReply([holds for holds, _ in apps]), headers=NO_STORE)


@routes.add(
    "POST",
    "/devices/holds/{key_id}",
    access=Audience.USER,
    request=ReleaseRequest,
    errors=(NotFoundError,),
)
async def release_holds(call: Call) -> Json[ReleaseReply]:
    """Let a Nextcloud desktop app upload or delete its held files, and delete in its shares."""
    permissions.require_login(call)
    key_id, request = uuid_path_parameter(call, "key_id"), await call.body(ReleaseRequest)
    released = await blocking.run(_release, call.node, call.caller, key_id, request)
    return json_response(ReleaseReply(released))


def hold_entries(node: Node, caller: Caller) -> Iterator[AttentionItem]:
    """Yield an entry for each of a caller's own apps with holds that do not end by themselves."""
    for holds, state in _visible_holds(node, caller):
        key = node.accounts.by_id(holds.id)
        if key is not None and key.user_id != caller.user:
            continue
        if state.held_uploads or any(map(state.is_synced_on_its_own, state.returned_shares)):
            yield AttentionItem(
                id=f"held:{holds.id}",
                kind="held",
                text=f"The Nextcloud app {holds.name} waits for your decision about some files. "
                "Nothing was deleted. See Devices in the console, or run:",
                command=f"aeorsync devices release {holds.id}",
            )


def _visible_holds(node: Node, caller: Caller) -> Iterator[tuple[AppHolds, AppState]]:
    """Yield the apps with held paths that a caller may release. Blocking."""
    states = {
        UUID(hex=name): state
        for name, state in APP_STATES.all(node.repository).items()
        if state.held or state.held_uploads or state.returned_shares
    }
    names = _app_names(node, caller) if states else {}
    for key_id, state in states.items():
        if key_id in names:
            yield AppHolds(key_id, names[key_id], _held_paths(state)), state


def _app_names(node: Node, caller: Caller) -> dict[UUID, str]:
    """Return the labels of the valid keys whose holds a caller may release, by id. Blocking."""
    manager = manager_of(node, caller)
    names = {
        key.key_id: key.label or str(key.key_id)
        for key in (manager.records if caller.is_root else manager.own_keys)
        if key.is_usable(manager.now_ms)
    }
    if caller.key_id is None:  # without a key, the state is stored under the user
        names[caller.user] = "without a key"
    return names


def _held_paths(state: AppState) -> list[HeldPath]:
    reasons: dict[TreePath, HoldReason] = dict.fromkeys(state.returned_shares, "returned")
    reasons |= dict.fromkeys(state.held, "no-access")
    reasons |= {path: upload.reason for path, upload in state.held_uploads.items()}
    return [HeldPath(path, reason) for path, reason in sorted(reasons.items())]


def _release(node: Node, caller: Caller, key_id: UUID, request: ReleaseRequest) -> list[HeldPath]:
    """End the holds of some paths, and return those that were held. Blocking."""
    if key_id not in _app_names(node, caller):
        raise NotFoundError("there is no such app; nothing was released")
    record, requested = APP_STATES.at(key_id.hex), set(request.paths)
    with APP_STATES_LOCK:
        state = record.read(node.repository) or AppState()
        released = [held for held in _held_paths(state) if held.path in requested]
        if released:
            state = _without_holds(state, released, node.wall.now_ms(), delete=request.delete)
            record.write(node.repository, state)
    return released


def _without_holds(
    state: AppState, released: list[HeldPath], now_ms: int, *, delete: bool
) -> AppState:
    """Return the state after a release. The app deletes what the listings then omit, by itself.

    An ended share becomes resumed, because it may return while the app still has an emptied copy.
    """
    files = {TreePath(held.path) for held in released if held.reason != "returned"}
    returned = {held.path for held in released if held.reason == "returned"}
    ended = {path for path in files & state.held.keys() if state.has_root_in(path)}
    if files and not delete:
        state = state.with_new_fingerprint(now_ms)
    return replace(
        state,
        roots=without_keys(state.roots, files),
        held=without_keys(state.held, files),
        held_uploads=without_keys(state.held_uploads, files),
        decisions=state.decisions | dict.fromkeys(files, not delete),
        resumed=(state.resumed - returned) | ended,
        changed_ms=now_ms,
        revision=state.revision + 1,
    )
