"""``/notifications``: sets, tests and removes the URL to which `notifier` sends."""

from typing import Final

from aeorsync.errors import BadRequestError, ConflictError
from aeorsync.node.api.attention.node_entries import NotificationHealth
from aeorsync.node.api.attention.notifier import choose_sender
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.node.storage.records.notifications import NotificationRecords, Target
from aeorsync.remote.notifications import send_notification
from aeorsync.runtime import blocking
from aeorsync.wire.notifications import (
    MAX_URL_BYTES,
    NOTIFICATIONS_ROUTE,
    NotificationRequest,
    NotificationStatus,
)

_OFF: Final = NotificationStatus(state="off")

routes = Routes()


@routes.add("GET", NOTIFICATIONS_ROUTE)
async def show_notifications(call: Call) -> Json[NotificationStatus]:
    """Show whether the cluster sends notifications, and through which service."""
    records = _records(call.node)
    if target := await blocking.run(records.read_target):
        return json_response(await _describe(call.node, target))
    is_unreadable = await blocking.run(records.has_target)
    return json_response(NotificationStatus(state="unreadable") if is_unreadable else _OFF)


@routes.add("PUT", NOTIFICATIONS_ROUTE, request=NotificationRequest, parameters=(IDEMPOTENCY_KEY,))
async def set_notification_url(call: Call) -> Json[NotificationStatus]:
    """Send a test message to a URL, and if it is accepted, store the URL for the whole cluster."""
    _require_root_key(call, "set the notification URL")
    node, url = call.node, (await call.body(NotificationRequest)).url.strip()
    if len(url.encode()) > MAX_URL_BYTES:
        raise BadRequestError(f"the URL is longer than {MAX_URL_BYTES} bytes; nothing was changed")
    service = await _send_test_message(node, url)
    target = Target(url, service, node.wall.now_ms(), node.member.node_id)
    status = await _describe(node, target)
    return await call.commit(
        lambda by: _records(node).set_target(target, by), lambda _: json_response(status)
    )


@routes.add("POST", f"{NOTIFICATIONS_ROUTE}/test", errors=(ConflictError,))
async def send_test_notification(call: Call) -> Json[NotificationStatus]:
    """Send a test message from the responding node to the stored URL."""
    _require_root_key(call, "send a test message")
    node = call.node
    target = await blocking.run(_records(node).read_target)
    if target is None:
        raise ConflictError("no notification URL is set; to set one, run: aeorsync notify -")
    await _send_test_message(node, target.url)
    node.feature_state(NotificationHealth).failure = None
    return json_response(await _describe(node, target))


@routes.add("DELETE", NOTIFICATIONS_ROUTE, parameters=(IDEMPOTENCY_KEY,))
async def remove_notification_url(call: Call) -> Json[NotificationStatus]:
    """Turn notifications off for the whole cluster."""
    _require_root_key(call, "turn notifications off")
    return await call.commit(_records(call.node).remove_target, lambda _: json_response(_OFF))


def _require_root_key(call: Call, action: str) -> None:
    permissions.reject_peer(call, f"cannot {action}")
    permissions.reject_administrator(call, action)


def _records(node: Node) -> NotificationRecords:
    return NotificationRecords(node.repository, node.seal_secret)


async def _send_test_message(node: Node, url: str) -> str:
    """Return the name of the service that has accepted the message."""
    name = await _name_of(node, node.member.node_id)
    body = f"This is a test from {name}. You will be told here when something needs attention."
    try:
        return await send_notification(url, "aeorsync: test message", body)
    except BadRequestError as error:
        raise BadRequestError(
            f"the test message was not sent: {error.message}. Nothing was changed. Check the URL, "
            f"its password, and that {name} can reach the service"
        ) from None


async def _describe(node: Node, target: Target) -> NotificationStatus:
    sender = await _name_of(node, choose_sender(node, target))
    return NotificationStatus(
        state="on", service=target.service, set_at=target.set_at, sender=sender
    )


async def _name_of(node: Node, node_id: int) -> str:
    return (await blocking.run(node.member.node_names)).get(node_id) or f"node {node_id}"
