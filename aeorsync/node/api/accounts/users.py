"""`/system/users`: manages the users that own API keys. Requires a root key without rules.

Root itself is not a user. A user's `rules` limit all of the user's keys. If a user is deactivated
or deleted, every node rejects those keys from the next request on.
"""

from collections.abc import Container
from contextlib import suppress
from uuid import UUID

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth.access import subtree_rules
from aeorsync.core.auth.api_keys import NO_FLAGS, RuleList, without_items
from aeorsync.core.auth.coverage import reduced_paths
from aeorsync.core.auth.devices import plan_revocation
from aeorsync.core.auth.users import (
    UserRecord,
    check_email,
    check_tags,
    check_username,
    duplicate_user_ids,
)
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    NotFoundError,
)
from aeorsync.node.api.accounts.bound_paths import followed_paths, read_bound_rules
from aeorsync.node.api.accounts.device_revocation import describe_ending
from aeorsync.node.api.accounts.keys import uuid_path_parameter
from aeorsync.node.api.accounts.replies import UserDeleted, UserPatch, UserRequest
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.node.storage.access.bound_rules import keep_bindings
from aeorsync.node.storage.access.denial_marks import keep_marks
from aeorsync.node.storage.access.users import user_not_found_error
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.devices import Ending
from aeorsync.wire.users import UserReply, UsersReply

routes = Routes()


@routes.add(
    "POST",
    "/system/users",
    request=UserRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
)
async def create_user(call: Call) -> Json[UserReply]:
    """Create a user."""
    request = await call.body(UserRequest)
    now = call.node.wall.now_ms()
    user = UserRecord(
        user_id=randomness.uuid(),
        username=check_username(request.username),
        created_at=now,
        updated_at=now,
        email=None if request.email is None else check_email(request.email),
        tags=check_tags(request.tags or ()),
        rules=await read_bound_rules(call, request.rules or (), request.follow),
        is_active=request.is_active,
    )
    return await call.commit(
        lambda by: call.node.accounts.users.add(user, by),
        lambda made: json_response(_user_reply(made, []), 201),
    )


@routes.add("GET", "/system/users", parameters=PAGING_PARAMETERS)
async def list_users(call: Call) -> Json[UsersReply]:
    """List the users."""
    reply = UsersReply(await blocking.run(_all_user_replies, call.node))
    return list_response(call, reply, lambda one: one.user_id)


@routes.add("GET", "/system/users/{user_id}", errors=(NotFoundError,))
async def show_user(call: Call) -> Json[UserReply]:
    """Get a user."""
    user_id = uuid_path_parameter(call, "user_id")
    for reply in await blocking.run(_all_user_replies, call.node):
        if reply.user_id == user_id:
            return json_response(reply)
    raise user_not_found_error()


@routes.add(
    "PATCH",
    "/system/users/{user_id}",
    request=UserPatch,
    errors=(ConflictError, NotFoundError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def update_user(call: Call) -> Json[UserReply]:
    """Update a user's name, email address, tags, rules or active state."""
    patch = await call.body(UserPatch)
    rules = await read_bound_rules(call, patch.rules or (), patch.follow)
    hidden = [
        {glob: flags}
        for path in patch.hide
        for glob, flags in subtree_rules(paths.to_names(paths.parse(path)), NO_FLAGS)
    ]
    denials = await read_bound_rules(call, hidden, patch.hide)
    changes = _patched_fields(patch, rules)
    user_id = uuid_path_parameter(call, "user_id")
    users = call.node.accounts.users
    others = [user for user in await blocking.run(users.all) if user.user_id != user_id]
    shares = await blocking.run(call.node.accounts.grants_of, user_id)
    reduced: list[str] = []

    def apply_changes(stored: UserRecord) -> UserRecord:
        old = call.node.accounts.bindings.current(stored)
        new = replace(old, **changes)
        new = replace(new, rules=keep_bindings(new.rules, old.rules))
        new = keep_marks(new.with_denials(denials), old)
        with suppress(BadRequestError):  # rules that cannot be read must stay replaceable
            reduced[:] = reduced_paths(old, new, shares)
        return new

    return await call.commit(
        lambda by: users.update(user_id, apply_changes, by),
        lambda changed: json_response(
            replace(_user_reply(changed, others), reduced=reduced or UNSET)
        ),
    )


@routes.add(
    "DELETE",
    "/system/users/{user_id}",
    errors=(NotFoundError,),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def delete_user(call: Call) -> Json[UserDeleted]:
    """Delete a user, and revoke all their keys."""
    user_id = uuid_path_parameter(call, "user_id")
    return await call.commit(
        lambda by: call.node.accounts.remove_user(user_id, by),
        lambda _: json_response(UserDeleted(deleted=True, user_id=user_id)),
    )


@routes.add("GET", "/system/users/{user_id}/removal", errors=(NotFoundError,))
async def preview_removal(call: Call) -> Json[Ending]:
    """List what deleting a user would end, and what it would keep."""
    user_id = uuid_path_parameter(call, "user_id")
    return json_response(await blocking.run(_plan_removal, call.node, call.caller, user_id))


def _plan_removal(node: Node, caller: Caller, user_id: UUID) -> Ending:
    if node.accounts.users.get(user_id) is None:
        raise user_not_found_error()
    known = node.accounts.all()
    own = {key.key_id for key in known if key.user_id == user_id}
    plan = plan_revocation(known, own, node.wall.now_ms())
    ended = []
    for key in plan.ended:
        is_transferred = key.public_link and key.made_by in own and key.user_id != user_id
        if is_transferred:
            plan.kept.append(key)
        else:
            ended.append(key)
    return describe_ending(node, caller, user_id, ended, plan.kept)


def _patched_fields(patch: UserPatch, rules: RuleList) -> dict[str, object]:
    """Return the fields that a patch changes."""
    changes: dict[str, object] = {}
    if patch.username is not UNSET:
        changes["username"] = check_username(patch.username)
    if patch.email is not UNSET:
        changes["email"] = None if patch.email is None else check_email(patch.email)
    if patch.tags is not UNSET:
        changes["tags"] = check_tags(patch.tags)
    if patch.rules is not UNSET:
        changes["rules"] = rules
        changes["bounds"] = ()
    if patch.is_active is not UNSET:
        changes["is_active"] = patch.is_active
    if not (changes or patch.hide):
        raise BadRequestError("specify what to change: username, email, tags, rules or is_active")
    return changes


def _user_reply(user: UserRecord, others: list[UserRecord]) -> UserReply:
    return _describe_user(user, duplicate_user_ids([user, *others]))


def _describe_user(user: UserRecord, duplicate_ids: Container[UUID]) -> UserReply:
    rules, *bounds = map(without_items, user.rule_lists)
    fields = msgspec.structs.asdict(user)
    fields.update(rules=rules, bounds=tuple(bounds))
    return UserReply(
        **fields,
        is_duplicate=user.user_id in duplicate_ids,
        follow=followed_paths(user.rules) or UNSET,
    )


def _all_user_replies(node: Node) -> list[UserReply]:
    users = node.accounts.users.all()
    duplicate_ids = duplicate_user_ids(users)
    return [_describe_user(node.accounts.bindings.current(user), duplicate_ids) for user in users]
