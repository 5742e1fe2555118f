"""``/auth/suspensions``: the shares that are suspended because their item is uncertain.

The owner of a public link, key or invitation sees its suspensions and can resume them; root sees
all. Holding a key or a grant is not enough, or a guest could give themselves the next folder.
"""

from collections.abc import Iterator
from uuid import UUID

import msgspec

from aeorsync.api.accounts.key_visibility import manages, owned_folders, usernames
from aeorsync.api.request import permissions
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import IDEMPOTENCY_KEY, Access, Call, Json, Routes, json_response
from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.errors import NotFoundError
from aeorsync.runtime import blocking
from aeorsync.wire.suspensions import Holder, SuspensionItem, SuspensionsReply

routes = Routes()


class ResumeRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The suspension to end.

    Attributes:
        id: The ``id`` of the suspension.
        path: Its ``path``.
    """

    id: UUID
    path: str


@routes.add("GET", "/auth/suspensions", access=Access.USER)
async def list_suspensions(call: Call) -> Json[SuspensionsReply]:
    """List the suspended links, invitations, keys and users that the caller can resume."""
    permissions.require_login(call)
    suspensions = await blocking.run(lambda: list(_find_suspensions(call.node, call.caller)))
    return json_response(SuspensionsReply(suspensions))


@routes.add(
    "POST",
    "/auth/suspensions/resume",
    access=Access.USER,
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
    suspensions = await blocking.run(lambda: list(_find_suspensions(call.node, call.caller)))
    ended = next(
        (item for item in suspensions if (item.id, item.path) == (request.id, path)), None
    )
    if ended is None:
        raise NotFoundError("there is no such suspension; nothing was changed")
    return await call.commit(
        lambda by: call.node.accounts.resume(ended.id, path, by), lambda _: json_response(ended)
    )


def _find_suspensions(node: Node, caller: Caller) -> Iterator[SuspensionItem]:
    accounts, now_ms = node.accounts, node.wall.now_ms()
    keys = {key.key_id: key for key in accounts.all()}
    # A grant that was made with a device's grant has that grant as its maker.
    own = {key.key_id for key in keys.values() if (key.device or key.key_id) == caller.key_id}
    if caller.login == "person":
        own |= {key.key_id for key in keys.values() if key.device == caller.user}
    owned, names = owned_folders(accounts, caller), usernames(accounts)
    for key in keys.values():
        is_maker = key.made_by in own or (caller.login and key.ends_with == caller.key_id)
        is_owner = caller.is_root or (is_maker and key.key_id not in own)
        is_owner = is_owner or (key.is_share and manages(owned, devices.folder_of(key)))
        if not (is_owner and key.is_usable(now_ms)):
            continue
        label = keys.get(key.device or key.key_id, key).label or ""
        label = names.get(key.user_id, "") if key.is_share else label
        for path, reason in accounts.bindings.suspensions(key):
            # An inherited rule is suspended for its maker too, who then cannot see the path.
            if caller.access.may_list(path) or caller.access.may_know_exists(path):
                yield SuspensionItem(key.key_id, _holder_of(key), label, path, reason)
    for user in accounts.users.all() if caller.is_root else ():
        for path, reason in accounts.bindings.suspensions(accounts.bindings.current(user)):
            yield SuspensionItem(user.user_id, "user", user.username, path, reason)


def _holder_of(key: KeyRecord) -> Holder:
    if key.is_share:
        return "user"
    return "link" if key.public_link else "device" if key.is_grant else "key"
