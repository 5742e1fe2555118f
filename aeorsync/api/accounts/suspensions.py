"""``/auth/suspensions``: the shares that are suspended because their item is uncertain.

The owner of a public link, key or invitation sees its suspensions and can resume them; root sees
all. Holding a key or a grant is not enough, or a guest could give themselves the next folder.
"""

from collections.abc import Iterator
from typing import NamedTuple, assert_never
from uuid import UUID

from aeorsync.api.accounts.key_visibility import manager_of, usernames
from aeorsync.api.request import permissions
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import IDEMPOTENCY_KEY, Audience, Call, Json, Routes, json_response
from aeorsync.core import paths
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.management import Manager
from aeorsync.core.auth.people import EVERYONE
from aeorsync.core.auth.tokens import ROOT
from aeorsync.errors import NotFoundError
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.suspensions import Holder, SuspensionItem, SuspensionsReply

routes = Routes()


class ResumeRequest(RequestBody):
    """The suspension to end.

    Attributes:
        id: The ``id`` of the suspension.
        path: Its ``path``.
    """

    id: UUID
    path: str


@routes.add("GET", "/auth/suspensions", access=Audience.USER)
async def list_suspensions(call: Call) -> Json[SuspensionsReply]:
    """List the suspended links, invitations, keys and users that the caller can resume."""
    permissions.require_login(call)
    suspensions = await blocking.run(lambda: list(find_suspensions(call.node, call.caller)))
    return json_response(SuspensionsReply(suspensions))


@routes.add(
    "POST",
    "/auth/suspensions/resume",
    access=Audience.USER,
    request=ResumeRequest,
    errors=(NotFoundError,),
    parameters=(IDEMPOTENCY_KEY,),
)
async def resume(call: Call) -> Json[SuspensionItem]:
    """End a suspension. Its rule or link then applies to what is at its path now."""
    permissions.require_login(call)
    request = await call.body(ResumeRequest)
    await call.stop_if_retry()
    path = paths.parse(request.path)
    suspensions = await blocking.run(lambda: list(find_suspensions(call.node, call.caller)))
    ended = next(
        (item for item in suspensions if (item.id, item.path) == (request.id, path)), None
    )
    if ended is None:
        raise NotFoundError("there is no such suspension; nothing was changed")
    return await call.commit(
        lambda by: call.node.accounts.resume(ended.id, path, by), lambda _: json_response(ended)
    )


class OwnedGrant(NamedTuple):
    """A link, share, grant or key, with the kind and name of its holder."""

    key: KeyRecord
    holder: Holder
    label: str


def find_owned_grants(node: Node, manager: Manager) -> Iterator[OwnedGrant]:
    """Yield the valid records that a caller can resume, and so is told about. Blocking."""
    labels = {key.key_id: key.label or "" for key in manager.records} | usernames(node.accounts)
    for key in manager.records:
        if not (key.is_usable(manager.now_ms) and manager.may("resume", key)):
            continue
        if key.for_everyone and key.user_id != ROOT:
            continue  # it is resumed with the share of which it is a copy
        label = EVERYONE if key.for_everyone else labels.get(key.device or key.key_id, "")
        yield OwnedGrant(key, _holder_of(key), label)


def find_suspensions(node: Node, caller: Caller) -> Iterator[SuspensionItem]:
    """Yield the suspensions that a caller can resume. Blocking."""
    accounts = node.accounts
    manager = manager_of(node, caller)
    for key, holder, label in find_owned_grants(node, manager):
        for path, reason in accounts.bindings.suspensions(key):
            # An inherited rule is suspended for its maker too, who then cannot see the path.
            if manager.knows(path):
                yield SuspensionItem(key.key_id, holder, label, path, reason)
    if caller.is_root:
        for user in accounts.users.all():
            for path, reason in accounts.bindings.suspensions(accounts.bindings.current(user)):
                yield SuspensionItem(user.user_id, "user", user.username, path, reason)


def _holder_of(key: KeyRecord) -> Holder:
    match key.kind:
        case "share":
            return "user"
        case "grant":
            return "device"
        case "link":
            return "link"
        case "key" | "device" | "login" | "app password":
            return "key"
    assert_never(key.kind)
