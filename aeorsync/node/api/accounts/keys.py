"""`/auth/keys`: the caller's API keys. `/auth/keys/admin`: the keys of all users.

    the caller has                         it can list, rename and revoke
    --------------                         ------------------------------
    a key without rules or bounds          all keys of its user
    a key with rules or bounds             itself, and the keys that were created with it
    a person's login                       all keys of its user. It can also list and revoke the
                                           keys and links of others within the person's folders
    root, without rules                    by id, and under ``admin``: any key

A key that the caller may not see is reported as missing. A root key with rules is rejected under
``admin``, where it could create a more powerful key or learn the rules of other keys.

The grants of a device (`core.auth.devices`) are not keys here: only `/devices` shows them.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from uuid import UUID

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import delegation, devices
from aeorsync.core.auth.access import NOTHING, Op
from aeorsync.core.auth.api_keys import (
    KeyRecord,
    KeyRule,
    RuleList,
    access_of,
    access_within,
    without_items,
)
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.auth.management import Manager
from aeorsync.core.auth.public_links import DEFAULT_DAYS
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.globs import literal_prefix
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
)
from aeorsync.node.api.accounts.bound_paths import followed_paths, read_bound_rules
from aeorsync.node.api.accounts.key_visibility import manager_of, usernames, visible_folders
from aeorsync.node.api.accounts.link_warnings import link_warnings
from aeorsync.node.api.accounts.public_links import (
    as_public_link,
    is_link_path_hidden,
    link_base_url,
    link_item,
    new_link_reply,
)
from aeorsync.node.api.accounts.replies import AdminKeyMade, KeyPatch, KeyRequest
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    NO_STORE,
    Audience,
    Call,
    Json,
    Parameter,
    Routes,
    json_response,
)
from aeorsync.node.storage.access.accounts import key_not_found_error, new_key
from aeorsync.node.storage.access.bound_rules import keep_bindings
from aeorsync.node.storage.access.denial_marks import keep_marks
from aeorsync.runtime import blocking
from aeorsync.wire.keys import KeyItem, KeyMade, KeyRevoked, KeysReply, KeyUpdated
from aeorsync.wire.limits import MAX_JSON
from aeorsync.wire.public_links import PublicLinkMade
from aeorsync.wire.users import UserName, UserNames

WITH_DESCENDANTS_PARAMETER = Parameter(
    "with_made",
    {"type": "boolean", "default": False},
    "Also revoke all keys that were created with this key, directly or indirectly. "
    "Always true for the key of a device.",
)
routes = Routes()


@routes.add(
    "POST",
    "/auth/keys",
    access=Audience.USER,
    request=KeyRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def create_key(call: Call) -> Json[KeyMade] | Json[PublicLinkMade]:
    """Create an API key with at most the caller's permissions, an app password or a link."""
    request = await call.body(KeyRequest)
    if request.public_link is not None:
        return await create_public_link(call, request)
    permissions.reject_sso_login(call, "create API keys or app passwords")
    return await issue_key(
        call, request, lambda *created: json_response(_key_reply(*created), 201, NO_STORE)
    )


def _key_reply(text: str, record: KeyRecord) -> KeyMade:
    return KeyMade(
        key_id=record.key_id,
        key=text,
        label=record.label,
        expires_at=record.expires_at,
        rules=() if record.login else without_items(record.rules),
        user_id=record.user_id,
        created_at=record.created_at,
        warnings=delegation.rule_warnings(record.rules) or UNSET,
    )


@routes.add("GET", "/auth/keys", access=Audience.USER, parameters=PAGING_PARAMETERS)
async def list_keys(call: Call) -> Json[list[KeyItem]]:
    """List the caller's API keys, including revoked keys, and the keys to the caller's folders."""
    reply = await blocking.run(_list_visible_keys, call.node, call.caller, link_base_url(call))
    return list_response(call, reply, lambda one: one.key_id)


@routes.add("GET", "/auth/keys/users", access=Audience.USER, parameters=PAGING_PARAMETERS)
async def list_user_names(call: Call) -> Json[UserNames]:
    """List the users for whom the caller may create keys."""
    names = await blocking.run(usernames, call.node.accounts)
    user = call.caller.user
    if not call.caller.is_root:
        names = {user: names[user]} if user in names else {}
    reply = UserNames([UserName(*pair) for pair in names.items()])
    return list_response(call, reply, lambda one: one.user_id)


@routes.add(
    "DELETE",
    "/auth/keys/{key_id}",
    access=Audience.USER,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY, WITH_DESCENDANTS_PARAMETER),
    limits_access=True,
)
async def revoke_key(call: Call) -> Json[KeyRevoked]:
    """Revoke an API key permanently on all nodes."""
    with_descendants = call.query.flag("with_made")
    key_id = uuid_path_parameter(call, "key_id")
    await blocking.run(_require_revocable_key, call.node, call.caller, key_id)
    return await commit_revocation(call, key_id, with_descendants=with_descendants)


@routes.add(
    "PATCH",
    "/auth/keys/{key_id}",
    access=Audience.USER,
    request=KeyPatch,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def update_own_key(call: Call) -> Json[KeyUpdated]:
    """Rename an API key. Root may also change its rules or expiry."""
    patch = await call.body(KeyPatch)
    key_id = uuid_path_parameter(call, "key_id")
    await blocking.run(_require_own_key, call.node, call.caller, key_id)
    is_label_only = all(
        one is UNSET for one in (patch.rules, patch.expires_in_days, patch.user_id)
    )
    if not is_label_only and not call.caller.is_root:
        raise DeniedError(
            "only a root key without rules can change the rules or the expiry of a key"
        )
    return await update_key(call, key_id, patch)


# The keys of all users


@routes.add(
    "POST",
    "/auth/keys/admin",
    request=KeyRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def create_key_as_admin(call: Call) -> Json[AdminKeyMade] | Json[PublicLinkMade]:
    """Create an API key for a user, or a root key if no user is given."""
    data = await call.bytes(MAX_JSON)
    request = call.parse(data, KeyRequest) if data.strip() else KeyRequest()
    if request.public_link is not None:
        return await create_public_link(call, request)
    return await issue_key(
        call, request, lambda *created: json_response(_admin_key_reply(*created), 201, NO_STORE)
    )


def _admin_key_reply(text: str, record: KeyRecord) -> AdminKeyMade:
    created = datetime.fromtimestamp(record.created_at / 1000, UTC)
    return AdminKeyMade(
        key_id=record.key_id,
        api_key=text,
        user_id=record.user_id,
        created_at=created.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
        label=record.label,
        expires_at=record.expires_at,
        rules=without_items(record.rules),
        warnings=delegation.rule_warnings(record.rules) or UNSET,
    )


@routes.add("GET", "/auth/keys/admin", parameters=PAGING_PARAMETERS)
async def list_all_keys(call: Call) -> Json[KeysReply]:
    """List the API keys of all users."""
    reply = await blocking.run(_list_all_keys, call.node, call.caller, link_base_url(call))
    return list_response(call, reply, lambda one: one.key_id)


@routes.add(
    "DELETE",
    "/auth/keys/admin/{key_id}",
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY, WITH_DESCENDANTS_PARAMETER),
    limits_access=True,
)
async def revoke_key_as_admin(call: Call) -> Json[KeyRevoked]:
    """Revoke any API key permanently on all nodes."""
    with_descendants = call.query.flag("with_made")
    return await commit_revocation(
        call, uuid_path_parameter(call, "key_id"), with_descendants=with_descendants
    )


@routes.add(
    "PATCH",
    "/auth/keys/admin/{key_id}",
    request=KeyPatch,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def update_key_as_admin(call: Call) -> Json[KeyUpdated]:
    """Change the label, rules or expiry of any API key."""
    patch = await call.body(KeyPatch)
    return await update_key(call, uuid_path_parameter(call, "key_id"), patch)


def _list_all_keys(node: Node, caller: Caller, base: str) -> KeysReply:
    keys = [key for key in node.accounts.all() if not key.is_grant]
    return KeysReply(key_items(node, base, keys, caller, shows_bounds=True))


# Shared by both sets of endpoints


async def create_public_link(call: Call, request: KeyRequest) -> Json[PublicLinkMade]:
    """Create a public link; see `issue_key`."""
    base, seal = link_base_url(call), call.node.seal_secret
    warnings = await blocking.run(_link_warnings, call.node, call.caller, request)

    def reply(_: str, record: KeyRecord) -> Json[PublicLinkMade]:
        if record.public_link is None:
            raise BadRequestError("this key is not a public link")
        created = new_link_reply(base, seal, record, record.public_link)
        return json_response(replace(created, warnings=warnings or UNSET), 201, NO_STORE)

    return await issue_key(call, request, reply)


def _link_warnings(node: Node, caller: Caller, request: KeyRequest) -> tuple[str, ...]:
    if (link := request.public_link) is None:
        return ()
    return link_warnings(node, caller, paths.parse(link.path), is_upload=link.hand_in)


async def issue_key[T](
    call: Call, request: KeyRequest, reply: Callable[[str, KeyRecord], Json[T]]
) -> Json[T]:
    """Create a key with at most the permissions of the caller's own key.

    ``reply`` receives the text of the key and its record.
    """
    caller, node = call.caller, call.node
    user_id = new_key_owner(caller, request.user_id)
    now, link = node.wall.now_ms(), request.public_link
    days, minutes = request.expires_in_days, request.expires_in_minutes
    if link is not None:
        if request.rules:
            raise BadRequestError(
                "the rules of a public link are derived from its path and cannot be set"
            )
        days = DEFAULT_DAYS if days is None and minutes is None else days
    text, record = new_key(
        KeyRecord(
            key_id=ROOT,
            key_hash="0" * 64,
            user_id=user_id,
            created_at=now,
            expires_at=delegation.expiry_ms(now, days, minutes),
            label=delegation.check_label(request.label),
            rules=await read_bound_rules(call, request.rules or (), request.follow),
            made_on=caller.login_id or UNSET,
        )
    )
    if request.is_permanent:
        record = _as_permanent_key(caller, request, record)
    if link is not None:
        record = await as_public_link(call, record, link)
    if caller.login and not record.rules and user_id == caller.user:
        record, parent_id = _as_app_password(caller, request, record), None
    else:
        if caller.login and not record.rules:
            record = _as_key_of_user(call, record)
        parent_id = await blocking.run(parent_key_id, node, caller, record.rules)
    return await call.commit(
        lambda by: node.accounts.add(record, parent_id, by),
        lambda created: reply(text, created),
        blocks=True,
    )


def _as_permanent_key(caller: Caller, request: KeyRequest, record: KeyRecord) -> KeyRecord:
    """Remove the expiry of a key, for a caller that has the signing key and so never loses it."""
    if not caller.is_root or caller.key_id is not None:
        raise DeniedError("only a token from the signing key can create a key that never expires")
    if request.expires_in_days or request.expires_in_minutes or request.public_link:
        raise BadRequestError("is_permanent cannot be combined with a lifetime or a public link")
    return replace(record, expires_at=NEVER_MS)


def _as_app_password(caller: Caller, request: KeyRequest, record: KeyRecord) -> KeyRecord:
    """Convert the record of a key without rules into a login for an app."""
    if caller.login != "person":
        raise DeniedError("an app password cannot create another one")
    if request.expires_in_days is None and request.expires_in_minutes is None:
        record = replace(record, expires_at=NEVER_MS)
    return replace(devices.as_device_key(record), login="app")


def _as_key_of_user(call: Call, record: KeyRecord) -> KeyRecord:
    """Limit a key without rules to those of its user, although an administrator bounds it."""
    if record.user_id == ROOT:
        permissions.reject_administrator(call, "create a root key")
    return replace(record, leans_on_user=True)


def parent_key_id(node: Node, caller: Caller, rules: Sequence[KeyRule]) -> UUID | None:
    """Return what bounds a new key with these rules: the caller's key, or one grant. Blocking."""
    accounts = node.accounts
    key = None if caller.key_id is None else accounts.by_id(caller.key_id)
    if key is None or not key.is_device:
        return caller.key_id
    if key.login and (user := accounts.users.get(key.user_id)) and user.rules:
        return caller.key_id  # these rules include all of the person's shares
    wanted = access_within([rules])
    return devices.choose_grant(
        [(one, accounts.access(one) or NOTHING) for one in accounts.valid_grants(key)],
        [(path, op) for op in Op for path in wanted.allowed_roots(op)],
    ).key_id


def new_key_owner(caller: Caller, wanted: UUID | None) -> UUID:
    """Return the user that a new key will belong to, after checking the caller's rights."""
    user_id = caller.user if wanted is None else wanted
    if user_id != caller.user and not caller.is_root:
        raise DeniedError("only root can create keys for other users")
    if (caller.access.is_nobody and not caller.login) or (
        caller.key_id is None and not caller.is_root
    ):
        raise DeniedError("this key has no permissions, so it cannot grant any")
    return user_id


async def commit_revocation(
    call: Call, key_id: UUID, *, with_descendants: bool
) -> Json[KeyRevoked]:
    """Revoke a key that the caller may revoke, and optionally its descendants.

    Raises:
        ConflictError: The key is stored in an identity file.
    """
    accounts = call.node.accounts
    record = await blocking.run(accounts.by_id, key_id)
    if record is None or record.is_grant:
        raise key_not_found_error()
    return await call.commit(
        lambda by: accounts.revoke([key_id], by, with_descendants=with_descendants),
        lambda ids: json_response(
            KeyRevoked(revoked=True, key_id=key_id, others=len(ids - {key_id}))
        ),
    )


async def update_key(call: Call, key_id: UUID, patch: KeyPatch) -> Json[KeyUpdated]:
    """Update a key that the caller may update.

    Raises:
        ConflictError: The key is stored in an identity file, or it is a public link to be
            transferred whose creator has no permissions.
    """
    changes, is_login = dict[str, object](), call.caller.login is not None
    if patch.label is not UNSET:
        changes["label"] = delegation.check_label(patch.label)
    rules = await read_bound_rules(call, patch.rules or (), patch.follow)
    if patch.rules is not UNSET:
        changes["rules"] = rules
    if patch.expires_in_days is not UNSET:
        now = call.node.wall.now_ms()
        changes["expires_at"] = delegation.expiry_ms(now, patch.expires_in_days)

    if patch.user_id is not UNSET:
        if patch.user_id not in await blocking.run(usernames, call.node.accounts):
            raise NotFoundError("there is no such user")
        changes["user_id"] = patch.user_id

    def apply_changes(old: KeyRecord) -> KeyRecord:
        if old.public_link is not None and "rules" in changes:
            raise BadRequestError(
                "the rules of a public link are derived from its path and cannot be set"
            )
        if old.public_link is None and "user_id" in changes:
            # The key's holder would gain another user's permissions.
            raise BadRequestError("only a public link can be transferred to another user")
        if "user_id" in changes:
            # Paths that were hidden from the link's creator stay hidden.
            user = call.node.accounts.users.get(old.user_id)
            limits = () if user is None else call.node.accounts.bindings.current(user).rule_lists
            if access_of(old, limits).is_nobody:
                text = "the link's creator has no permissions now; create a new link"
                raise ConflictError(text)
            bounds = tuple(dict.fromkeys((*old.bounds, *filter(None, limits))))
            return replace(old, **changes, bounds=bounds)
        new = replace(old, **changes)
        has_lost_rules = bool(old.rules) and not new.rules and not new.is_device
        new = _as_key_of_user(call, new) if has_lost_rules and (old.made_on or is_login) else new
        return keep_marks(replace(new, rules=keep_bindings(new.rules, old.rules)), old)

    if not changes:
        raise BadRequestError("specify what to change: label, rules or expires_in_days")
    folders = await blocking.run(_device_rules, call.node, call.caller, key_id)
    return await call.commit(
        lambda by: call.node.accounts.update_key(key_id, apply_changes, by),
        lambda record: json_response(
            KeyUpdated(
                updated=True,
                key_id=key_id,
                label=record.label,
                expires_at=record.expires_at,
                rules=folders if record.is_device else _displayed_rules(call.caller, record),
            )
        ),
    )


def uuid_path_parameter(call: Call, name: str) -> UUID:
    """Return the id in the path of a request."""
    try:
        return UUID(call.request.scope["path_params"][name])
    except ValueError as error:
        raise BadRequestError("the id must be a UUID") from error


def key_items(
    node: Node,
    base: str,
    records: Sequence[KeyRecord],
    caller: Caller,
    *,
    shows_bounds: bool,
) -> list[KeyItem]:
    """Return the listing items for keys. ``base`` is the base URL of public links. Blocking."""
    names = usernames(node.accounts)
    holders = {one.key_id: one.device for one in node.accounts.all() if one.device}
    return [
        KeyItem(
            key_id=record.key_id,
            user_id=record.user_id,
            username=names.get(record.user_id),
            created_at=record.created_at,
            is_revoked=record.is_revoked,
            expires_at=record.expires_at,
            label=record.label,
            rules=_device_rules(node, caller, record.key_id)
            if record.is_device
            else _displayed_rules(caller, record),
            bounds=tuple(map(without_items, record.bounds)) if shows_bounds else (),
            follow=followed_paths(record.rules) or UNSET,
            made_by=record.ends_with
            or (record.made_by and holders.get(record.made_by, record.made_by)),
            is_current=record.key_id == caller.key_id,
            public_link=UNSET
            if record.public_link is None
            else link_item(node, base, record, record.public_link, caller.access),
            is_device=record.is_device or UNSET,
            login=record.login,
        )
        for record in records
    ]


def _displayed_rules(caller: Caller, record: KeyRecord) -> RuleList:
    """Return a key's rules for display, hiding them if they reveal a hidden link path."""
    return (
        devices.NO_RIGHTS
        if is_link_path_hidden(record, caller.access)
        else without_items(record.rules)
    )


def _device_rules(node: Node, caller: Caller, key_id: UUID) -> RuleList:
    """Return rules that summarize the folders of a device that the caller may see. Blocking."""
    record = node.accounts.by_id(key_id)
    grants = [] if record is None else node.accounts.valid_grants(record)
    folders = visible_folders(node.accounts, caller, grants)
    rules = [
        rule
        for one in sorted(folders, key=lambda folder: not folder.may_write)
        for rule in devices.folder_rules(paths.TreePath(one.path), may_write=one.may_write)
        if rule not in devices.NO_RIGHTS
    ]
    is_everywhere = any(one.path == paths.ROOT for one in folders)
    return (*rules, *(() if is_everywhere else devices.NO_RIGHTS))


def _list_visible_keys(node: Node, caller: Caller, base: str) -> list[KeyItem]:
    manager = manager_of(node, caller)
    records = manager.own_keys
    items = key_items(node, base, records, caller, shows_bounds=not manager.is_limited)
    ids = {record.key_id for record in records}
    if not caller.is_root:
        others = (key for key in manager.records if key.key_id not in ids and not key.device)
        in_folders = [key for key in others if manager.may("see", key)]
        for item in key_items(node, base, in_folders, caller, shows_bounds=False):
            items.append(_as_seen_by_owner(manager, item))
    # The caller must not learn the id of a key that it may not see.
    return [item if item.made_by in ids else replace(item, made_by=None) for item in items]


def _as_seen_by_owner(manager: Manager, item: KeyItem) -> KeyItem:
    """Return someone else's key without its link's secret, and without paths elsewhere."""
    rules = tuple(rule for rule in item.rules if manager.owns(literal_prefix(rule.glob) or "/"))
    link = item.public_link and replace(item.public_link, url=None)
    return replace(item, rules=rules or devices.NO_RIGHTS, follow=UNSET, public_link=link)


def _require_revocable_key(node: Node, caller: Caller, key_id: UUID) -> None:
    record = node.accounts.by_id(key_id)
    if record is None or not manager_of(node, caller).may("revoke", record):
        raise key_not_found_error()


def _require_own_key(node: Node, caller: Caller, key_id: UUID) -> None:
    if caller.is_root:
        return
    if all(record.key_id != key_id for record in manager_of(node, caller).own_keys):
        raise key_not_found_error()
