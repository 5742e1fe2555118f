"""`/auth/shares`: shares files and folders with people (`core.auth.people`).

`core.auth.management` decides who may see and end a share.
"""

from collections.abc import Sequence
from typing import Annotated, Final

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import delegation, devices
from aeorsync.core.auth.access import not_found_error
from aeorsync.core.auth.api_keys import KeyRecord, RuleList
from aeorsync.core.auth.management import Manager
from aeorsync.core.auth.people import EVERYONE, Role, holder_name, role_of
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord, suggest_username
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, ConflictError, DeniedError, NotFoundError
from aeorsync.node.api.accounts.folder_access import describe_access
from aeorsync.node.api.accounts.key_visibility import manager_of, usernames
from aeorsync.node.api.accounts.people import (
    find_people,
    find_user,
    require_can_use,
    require_person,
)
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.access.people import ShareTerms, may_change_files, select_shares
from aeorsync.node.storage.access.reach import reach_of, route_of
from aeorsync.node.storage.tree import items
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.shares import FolderAccessItem, ShareEnded, ShareItem, SharesReply

_EVERYONE: Final = UserRecord(user_id=ROOT, username=EVERYONE, created_at=0, updated_at=0)
_OWNERSHIP_DENIED: Final = "only an administrator decides who owns a folder; nothing was changed"

routes = Routes()


class ShareRequest(RequestBody, kw_only=True):
    """A request to share with a person. It replaces that person's share of the same path.

    Attributes:
        path: The file or folder. The share follows it when it is renamed or moved. Without it,
            the role ``own`` creates the person's own folder.
        person: The name of the person, or ``everyone``, which includes people invited later.
        role: ``own`` also allows sharing, and only an administrator may grant it. Whoever owns
            ``/`` is an administrator.
        expires_in_days: How long the share lasts, from 1 to 3650 days, or null for no end.
            If it is absent, a new share has no end, and a changed one keeps its end.
        with_history: Whether the person sees deleted files and past versions from before the
            share. An owner always does.
    """

    path: str | None = None
    person: str
    role: Role = "view"
    expires_in_days: (
        Annotated[int, msgspec.Meta(ge=1, le=delegation.MAX_DAYS)] | UnsetType | None
    ) = UNSET
    with_history: bool = False


@routes.add(
    "POST",
    "/auth/shares",
    access=Audience.USER,
    request=ShareRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def create_share(call: Call) -> Json[ShareItem]:
    """Share a file or folder with a person, on all of their devices."""
    node, caller = call.node, call.caller
    request = await call.body(ShareRequest)
    require_person(call, "share with people")
    if request.path is None:
        return await _add_own_folder(call, request)
    path = paths.parse(request.path)
    manager = await blocking.run(manager_of, node, caller)
    _require_owner(manager, path)
    user = await _require_user(call, request.person, request.role)
    existing, other_access = await blocking.run(_find_access, node, manager, user, path)
    if not caller.is_root and (request.role == "own" or any(old.is_owner for old in existing)):
        raise DeniedError(_OWNERSHIP_DENIED)
    if not caller.is_root and user.user_id == caller.user:
        raise ConflictError(f"you own {path} already; nothing was changed")
    if request.role != "own" and any(old.is_owner for old in existing):
        raise ConflictError(f"{user.username} owns {path}; to change that, end the share first")
    require_can_use(user, path, request.role)
    sharer = await blocking.run(node.accounts.users.get, caller.user)
    limits = () if sharer is None else await blocking.run(_limits_of, node, sharer)
    terms = ShareTerms(
        user.user_id,
        path,
        request.role,
        None if request.expires_in_days is UNSET else request.expires_in_days or 0,
        request.with_history,
        caller.login_id,
        limits,
    )
    everyone = await blocking.run(find_people, node, caller) if user is _EVERYONE else []
    others = _count_writers(manager, existing) if request.role == "view" else 0
    return await call.commit(
        lambda by: node.people.share(terms, by, [person.user_id for person in everyone]),
        lambda share: json_response(
            replace(_describe(share, user.username), other_access=other_access, others=others), 201
        ),
    )


async def _add_own_folder(call: Call, request: ShareRequest) -> Json[ShareItem]:
    if request.role != "own":
        raise BadRequestError("specify a path; nothing was shared")
    if not call.caller.is_root:
        raise DeniedError(_OWNERSHIP_DENIED)
    user = await _require_user(call, request.person, "own")
    folder = paths.parse(f"/{user.username}")
    require_can_use(user, folder, "own")
    return await call.commit(
        lambda by: call.node.people.add_own_folder(user.user_id, [folder], by),
        lambda share: json_response(_describe(share, user.username), 201),
    )


@routes.add(
    "DELETE",
    "/auth/shares",
    access=Audience.USER,
    errors=(NotFoundError, ConflictError),
    parameters=(
        IDEMPOTENCY_KEY,
        text_parameter("path", "The shared file or folder. Required."),
        text_parameter("person", "The name of the person. Required."),
    ),
    limits_access=True,
)
async def end_share(call: Call) -> Json[ShareEnded]:
    """End a share on all devices, with the links and guests that were made with it."""
    node, caller, query = call.node, call.caller, call.query
    require_person(call, "end a share")
    text, name = query.text("path"), query.text("person")
    if not (text and name):
        raise BadRequestError("specify path and person; nothing was changed")
    path, user = paths.parse(text), await _require_user(call, name)
    manager = await blocking.run(manager_of, node, caller)
    if user.user_id != caller.user:
        _require_owner(manager, path)
    shares, other_access = await blocking.run(_find_access, node, manager, user, path)
    if not shares:
        raise _no_share_error(path, user.username, other_access)
    if not all(manager.may("revoke", share) for share in shares):
        raise DeniedError(_OWNERSHIP_DENIED)
    return await call.commit(
        lambda by: node.people.unshare(user.user_id, path, by),
        lambda ended: json_response(
            ShareEnded(
                path=path,
                person=user.username,
                others=len(ended),
                remaining=sorted({item.folder or path for item in other_access}),
                other_access=other_access,
                is_from_group=any(share.is_sso or share.label for share in shares),
            )
        ),
    )


def _no_share_error(
    path: str, name: str, other_access: Sequence[FolderAccessItem]
) -> NotFoundError:
    if not other_access:
        return NotFoundError(f"{path} is not shared with {name}; nothing was changed")
    sources = sorted({item.folder or "keys or permissions" for item in other_access})
    if any(item.username == EVERYONE for item in other_access):
        sources = ["a share with everyone"]
    return NotFoundError(
        f"{name} has no share of {path} itself, but has access through {', '.join(sources)}; "
        "nothing was changed. To see how: aeorsync share --list"
    )


@routes.add("GET", "/auth/shares", access=Audience.USER)
async def list_shares(call: Call) -> Json[SharesReply]:
    """List the caller's shares, and those in the caller's folders."""
    shares = await call.run_queued(lambda: _list_shares(call.node, call.caller))
    return json_response(SharesReply(shares), headers=NO_STORE)


def _list_shares(node: Node, caller: Caller) -> list[ShareItem]:
    manager = manager_of(node, caller)
    names = usernames(node.accounts)
    owners = {
        devices.folder_of(key): names.get(key.user_id)
        for key in manager.records
        if key.is_owner and key.is_usable(manager.now_ms)
    }
    owners[paths.ROOT] = None  # an administrator is not named for everything
    shares = []
    for share in manager.records:
        name = holder_name(share, names)
        if (
            name
            and share.is_share
            and share.is_usable(manager.now_ms)
            and manager.may("see", share)
        ):
            item = _describe_effect(node, share, name)
            if item.is_suspended or manager.knows(item.path):
                nearest = max(top for top in owners if paths.is_inside(TreePath(item.path), top))
                shares.append(
                    replace(item, may_end=manager.may("revoke", share), owner=owners[nearest])
                )
    # Two nodes may each have made the same share. The person has the higher role.
    # A share for everyone and its copies also become one row.
    shares.sort(
        key=lambda share: (
            share.path,
            share.person,
            not share.is_blocked,
            share.role != "view",
            share.role,
        )
    )
    return list({(share.path, share.person): share for share in shares}.values())


def _count_writers(manager: Manager, shares: Sequence[KeyRecord]) -> int:
    """Count what was made with some shares and can change files."""
    ids = devices.dependent_ids(manager.records, [share.key_id for share in shares])
    made = (key for key in manager.records if key.key_id in ids)
    return sum(key.is_usable(manager.now_ms) and may_change_files(key) for key in made)


def _describe_effect(node: Node, share: KeyRecord, person: str) -> ShareItem:
    accounts = node.accounts
    path = devices.folder_of(share)
    reach = reach_of(accounts, route_of(accounts, share), path)
    item = _describe(share, person)
    if item.role == "edit" and reach and not reach.may_write:
        item = replace(item, role="view")
    with node.repository.view() as view:
        return replace(
            item,
            is_blocked=reach is None,
            is_suspended=bool(accounts.bindings.suspensions(share)),
            is_missing=path != paths.ROOT and items.identity_at(view, path) is None,
        )


def _describe(share: KeyRecord, person: str) -> ShareItem:
    return ShareItem(
        path=devices.folder_of(share),
        person=person,
        role=role_of(share),
        expires_at=share.expires_at,
        is_from_group=bool(share.is_sso),
    )


def _require_owner(manager: Manager, path: TreePath) -> None:
    if not manager.knows(path):
        raise not_found_error(path)
    if not manager.owns(path):
        raise DeniedError(
            f"only the owner of {path} can choose the people who have it; nothing was changed. "
            "You can share it by a link"
        )


async def _require_user(call: Call, name: str, role: Role = "view") -> UserRecord:
    """Return the user of a name. Others than root learn only of the people that are listed."""
    user = await find_user(call, name)
    if user is None and name.lower() == EVERYONE:
        if role == "own":
            raise BadRequestError("everyone can only view or edit; nothing was changed")
        return _EVERYONE
    if user is not None and call.caller.is_root:
        return user
    listed = await blocking.run(find_people, call.node, call.caller)
    if user is not None and any(person.user_id == user.user_id for person in listed):
        return user
    hint = suggest_username(name, (person.name for person in listed))
    raise NotFoundError(
        f"nobody here is called {name[:100]}{hint}; nothing was changed. An administrator can add "
        "a person: aeorsync invite --person NAME"
    )


def _limits_of(node: Node, user: UserRecord) -> tuple[RuleList, ...]:
    return tuple(filter(None, node.accounts.bindings.current(user).rule_lists))


def _find_access(
    node: Node, manager: Manager, user: UserRecord, path: TreePath
) -> tuple[list[KeyRecord], list[FolderAccessItem]]:
    """Return a person's shares of a path, and how the person reaches it without them."""
    valid = (key for key in manager.records if key.is_usable(manager.now_ms))
    shares = select_shares(valid, user.user_id, path)
    ids = {share.key_id for share in shares}
    ids |= devices.dependent_ids(manager.records, ids)
    other_access = describe_access(node, manager, path, user.user_id, without=ids)
    # For everyone, this leaves out the keys of root.
    return shares, [item for item in other_access if item.role or user is not _EVERYONE]
