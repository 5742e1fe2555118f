"""``/auth/suspensions``: the shares that are suspended because their item is uncertain.

The owner of a public link, key or invitation sees its suspensions and can resume them; root sees
all. Holding a key or a grant is not enough, or a guest could give themselves the next folder.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple, assert_never
from uuid import UUID

import msgspec

from aeorsync.core import paths
from aeorsync.core.auth.access import subtree_rules
from aeorsync.core.auth.api_keys import NO_FLAGS, KeyRecord, access_within, read_rules
from aeorsync.core.auth.management import Manager
from aeorsync.core.auth.people import EVERYONE
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.api.accounts.bound_paths import select_followable
from aeorsync.node.api.accounts.key_visibility import manager_of, usernames
from aeorsync.node.api.accounts.keys import uuid_path_parameter
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.node.storage.access import recent_uploads, resuming
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.bound_rules import Suspension
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.access.resuming import Decision, Reader
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.suspensions import (
    Holder,
    ResumeReply,
    SuspensionItem,
    SuspensionsReply,
    UploadsReply,
)

MAX_UPLOADS: Final = 50
"""How many uploads are listed, and how many paths one resume can deny."""

routes = Routes()


class ResumeRequest(RequestBody):
    """The suspension to end.

    Attributes:
        id: The ``id`` of the suspension.
        path: Its ``path``.
        deny: For ``denied_item_lost``, paths to deny in the same commit. They need not exist yet.
        state: For ``denied_item_lost``, the ``state`` of the uploads that the owner has seen.
    """

    id: UUID
    path: str
    deny: tuple[str, ...] = ()
    state: str | None = None


@routes.add("GET", "/auth/suspensions", access=Audience.USER)
async def list_suspensions(call: Call) -> Json[SuspensionsReply]:
    """List the suspended links, invitations, keys and users that the caller can resume."""
    permissions.require_login(call)
    suspensions = await blocking.run(lambda: list(find_suspensions(call.node, call.caller)))
    return json_response(SuspensionsReply(suspensions))


@routes.add("GET", "/auth/suspensions/{id}/uploads", access=Audience.USER, errors=(NotFoundError,))
async def list_uploads(call: Call) -> Json[UploadsReply]:
    """List the recent uploads that a reader could read once a vanished denial is resumed."""
    permissions.require_login(call)
    reader_id = uuid_path_parameter(call, "id")
    return json_response(await blocking.run(_review, call.node, call.caller, reader_id))


@routes.add(
    "POST",
    "/auth/suspensions/resume",
    access=Audience.USER,
    request=ResumeRequest,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def resume(call: Call) -> Json[ResumeReply]:
    """End a suspension. Its rule or link then applies to what is at its path now."""
    permissions.require_login(call)
    request = await call.body(ResumeRequest)
    await call.stop_if_retry()
    accounts, path = call.node.accounts, paths.parse(request.path)
    ended = await blocking.run(_find_suspension, call.node, call.caller, request.id, path)
    decision = _read_decision(call.caller, ended, request)

    def operation(draft: Draft) -> ResumeReply:
        if decision is None:
            resumed = resuming.resume_path(accounts, draft, ended.id, path)
        else:
            resumed = resuming.resume_lost(accounts, draft, ended.id, decision)
        is_still_suspended = _is_still_suspended(accounts, resumed, ended)
        return ResumeReply(**msgspec.structs.asdict(ended), is_still_suspended=is_still_suspended)

    return await call.commit(lambda by: call.node.repository.commit(operation, by), json_response)


def _find_suspension(node: Node, caller: Caller, id_: UUID, path: TreePath) -> SuspensionItem:
    for item in find_suspensions(node, caller):
        if item.id == id_ and path in _paths_of(item):
            return item
    raise NotFoundError("there is no such suspension; nothing was changed")


def _paths_of(item: SuspensionItem) -> set[TreePath]:
    return set(map(TreePath, (item.path, *item.other_paths)))


def _read_reader(accounts: Accounts, reader_id: UUID) -> Reader | None:
    user = accounts.users.get(reader_id)
    return accounts.by_id(reader_id) if user is None else accounts.bindings.current(user)


def _read_decision(
    caller: Caller, item: SuspensionItem, request: ResumeRequest
) -> Decision | None:
    """Validate what a request says about lost denials. None for any other suspension."""
    if item.reason != "denied_item_lost":
        if request.deny or request.state:
            raise BadRequestError(
                "paths can be denied here only if a denied item has vanished; nothing was changed"
            )
        return None
    denied = sorted({paths.parse(text) for text in request.deny})
    if paths.ROOT in denied:
        raise BadRequestError("denying / would leave no access; nothing was changed")
    if len(denied) > MAX_UPLOADS:
        raise BadRequestError(f"at most {MAX_UPLOADS} paths can be denied; nothing was changed")
    pairs = (pair for path in denied for pair in subtree_rules(paths.to_names(path), NO_FLAGS))
    denials = read_rules([dict([pair]) for pair in pairs])
    return Decision(
        request.state, _paths_of(item), denials, select_followable(caller.access, denied)
    )


def _is_still_suspended(accounts: Accounts, resumed: Reader, ended: SuspensionItem) -> bool:
    """Whether another suspension of a record, or of its user, withholds what was resumed."""
    remaining = accounts.bindings.suspensions(resumed)
    if ended.reason == "replaced":  # it was about one path, and not about all access
        remaining = [one for one in remaining if one.reason != "replaced"]
    if remaining:
        return True
    user = accounts.users.get(resumed.user_id)
    if user is None or isinstance(resumed, UserRecord):
        return False
    user = accounts.bindings.current(user)
    if not accounts.bindings.is_wholly_suspended(user):
        return False
    spared = access_within(accounts.bindings.in_force(user).rule_lists)
    return not (ended.reason == "replaced" and spared.may_read(ended.path))


def _review(node: Node, caller: Caller, reader_id: UUID) -> UploadsReply:
    lost_paths = {
        path
        for item in find_suspensions(node, caller)
        if (item.id, item.reason) == (reader_id, "denied_item_lost")
        for path in _paths_of(item)
    }
    reader = _read_reader(node.accounts, reader_id)
    with node.repository.view() as view:
        lost = set() if reader is None else resuming.find_lost(reader, view)
        known = [item for item in lost if item.path in lost_paths]
        if reader is None or not known:
            raise NotFoundError("there is no such suspension for a denied item that has vanished")
        since_ms = recent_uploads.find_start(reader, known, view)
        access = recent_uploads.access_after_resume(node.accounts, reader, view)
        spared = recent_uploads.list_spared_access(node.accounts, reader)

        def is_listed(path: TreePath) -> bool:
            return caller.access.may_read(path) and not any(one.may_read(path) for one in spared)

        uploads = recent_uploads.list_uploads(
            view, access, is_listed, since_ms, blocking.raise_if_cancelled
        )
    listed = uploads[:MAX_UPLOADS]
    return UploadsReply(since_ms, listed, len(uploads) - len(listed), resuming.state_of(known))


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
        suspensions = accounts.bindings.suspensions(key)
        if suspensions and _is_resumed_with_maker(accounts, key):
            suspensions = [one for one in suspensions if one.reason != "denied_item_lost"]
        # An inherited rule is suspended for its maker too, who then cannot see the path.
        known = [one for one in suspensions if manager.knows(one.path)]
        yield from _to_items(key.key_id, holder, label, known)
    if caller.is_root:
        for user in accounts.users.all():
            suspensions = accounts.bindings.suspensions(accounts.bindings.current(user))
            yield from _to_items(user.user_id, "user", user.username, suspensions)


def _is_resumed_with_maker(accounts: Accounts, key: KeyRecord) -> bool:
    """Whether all lost denials of a key are marks that it shares with a key or user above it."""
    with accounts.keys.repository.view() as view:
        lost = resuming.find_lost(key, view)
    for maker_id in resuming.list_maker_ids(key, KeyLookup.in_store(accounts.keys)):
        maker = _read_reader(accounts, maker_id)
        is_valid = not isinstance(maker, KeyRecord) or maker.is_usable(
            accounts.keys.repository.now_ms()
        )
        if maker is not None and is_valid:
            lost -= resuming.find_inherited_marks(key, maker)
    return not lost


def _to_items(
    id_: UUID, holder: Holder, label: str, suspensions: list[Suspension]
) -> Iterator[SuspensionItem]:
    """Yield one item for all lost denials of a holder, and one for each other suspension."""
    if lost := [one for one in suspensions if one.reason == "denied_item_lost"]:
        first, *others = dict.fromkeys(one.path for one in lost)
        is_precaution = all(one.is_precaution for one in lost)
        yield SuspensionItem(
            id_, holder, label, first, "denied_item_lost", tuple(others), is_precaution
        )
    for path, reason, _ in suspensions:
        if reason != "denied_item_lost":
            yield SuspensionItem(id_, holder, label, path, reason)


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
