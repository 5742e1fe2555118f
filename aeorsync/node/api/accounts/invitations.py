"""`/invitations`: short single-use codes that are exchanged for an API key.

    ada@nas$     aeorsync invite ~/notes                            POST /invitations
    ada@laptop$  aeorsync accept nas.local 7-river-lamp ~/notes     POST .../hello, .../take

The key is created when the code is redeemed, and is derived from the inviter's key. It therefore
never has more permissions than that key, and the code stops working if that key is revoked. A code
for a folder grants access to nothing else. Only root can create a code that lets a node join,
because a node receives the signing key.

A machine that asks for it becomes a device (`core.auth.devices`): it gets a grant for the folder,
and a key only if it has no device key of the invitation's user yet. A code with ``sign_in`` makes
the machine a login of a person instead (`core.auth.people`).
"""

from collections.abc import Sequence
from typing import Annotated, Final
from uuid import UUID

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import dots, paths
from aeorsync.core.addresses import expand_address, parse_address, replace_host, shorten_address
from aeorsync.core.auth import delegation, devices, tokens
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import check_username
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    StaleError,
    UnauthorizedError,
)
from aeorsync.node.api.accounts.bound_paths import bind_rules
from aeorsync.node.api.accounts.key_visibility import manager_of, may_write
from aeorsync.node.api.accounts.keys import new_key_owner, parent_key_id
from aeorsync.node.api.accounts.new_devices import (
    Machine,
    key_template,
    machine_name,
    sign_in_machine,
    unused_label,
)
from aeorsync.node.api.accounts.open_invitations import (
    LIFETIME_S,
    Admission,
    Invitation,
    Invitations,
    InvitationTerms,
)
from aeorsync.node.api.accounts.people import (
    SignInTerms,
    identify_person,
    owner_for_person,
    prepare_sign_in,
)
from aeorsync.node.api.address_list import find_outside_url
from aeorsync.node.api.request import credentials, permissions
from aeorsync.node.api.request.credentials import base_url
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import NO_STORE, Audience, Call, Json, Routes, json_response
from aeorsync.node.storage.access.accounts import new_key
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.tree import items
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.invitations import (
    NODE_CODE_PREFIX,
    HelloReply,
    HelloRequest,
    InvitationGrant,
    InvitationMade,
    InvitationState,
    Invitee,
    RedeemReply,
    RedeemRequest,
    local_folder_name,
)
from aeorsync.wire.json_body import parse_body

_LOOPBACK: Final = ("localhost", "127.", "[::1]")
_JOIN_TOKEN_LIFETIME_S: Final = 15 * 60
"""Lifetime of the token with which a node joins, in seconds."""
routes = Routes()


class InvitationRequest(RequestBody, kw_only=True):
    """A request to create an invitation.

    Attributes:
        path: The folder that the new key can access. Defaults to ``/``. With ``sign_in``, a folder
            to share with the person, and to sync instead of their own.
        may_write: Whether the key can write to the folder.
        user_id: The user that the key will belong to. Only root may name another user.
        is_for_node: Whether the invitation lets a node join instead. Only root may set this.
        address: The address at which the other machine reaches this node. Defaults to the address
            of this request.
        person: The name of the invited person, instead of ``user_id``. For root, the key will
            belong to the user of this name, who is created without rules if necessary. For other
            callers, the name becomes part of the key's label.
        expires_in_days: How long the access lasts after the code is used, from 1 to 3650 days.
            Unlimited by default.
        with_history: Whether the key sees the folder's deleted files and past versions from before
            the invitation.
        sign_in: Whether the code signs ``person`` in, with all of their folders. Only that person
            or an administrator may set this.
        is_new: With ``sign_in``: true adds a person, and fails if the name is taken. False signs
            in to an existing account, and fails if there is none. Null does whichever applies.
        is_admin: With ``sign_in``: whether the person becomes an administrator.
        has_folder: With ``sign_in``: whether a new person gets a folder of their name.
    """

    path: str | None = None
    may_write: bool = True
    user_id: UUID | None = None
    is_for_node: bool = False
    address: str | None = None
    person: str | None = None
    expires_in_days: Annotated[int, msgspec.Meta(ge=1, le=delegation.MAX_DAYS)] | None = None
    with_history: bool = False
    sign_in: bool = False
    is_new: bool | None = None
    is_admin: bool = False
    has_folder: bool = True


@routes.add(
    "POST",
    "/invitations",
    access=Audience.USER,
    request=InvitationRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
)
async def create_invitation(call: Call) -> Json[InvitationMade]:
    """Create a single-use invitation code for a key with at most the caller's permissions."""
    node = call.node
    request = await call.body(InvitationRequest)
    if node.is_auth_disabled:
        raise ConflictError("authentication is disabled on this node, so no API key is needed")
    person = None if request.person is None else check_username(request.person)
    if person is not None and request.user_id is not None:
        raise BadRequestError("specify person or user_id, not both")
    url = await _reachable_url(call, request.address)
    outside = await find_outside_url(node) if request.address is None else None
    is_new = None
    if request.sign_in:
        terms, person, is_new = await _sign_in_terms(call, request, person)
    else:
        terms = await _folder_terms(call, request, person)
    terms = await blocking.run(_with_identity, node, terms)
    created = node.feature_state(Invitations).create(terms, node.wall.monotonic())
    browser_url = (request.address is None and node.own_addresses.public_url) or url
    reply = InvitationMade(
        code=str(created.code),
        command=_guest_command(url, created, request),
        path=None if terms.is_for_node else terms.path,
        url=url,
        expires_at=node.wall.now_ms() + LIFETIME_S * 1000,
        outside_command=_guest_command(outside, created, request)
        if outside and outside != url
        else None,
        link=None if terms.is_for_node else f"{browser_url}/console/#sign-in={created.code}",
        person=person if terms.signs_in else None,
        is_new=is_new,
    )
    return json_response(reply, 201, NO_STORE)


async def _sign_in_terms(
    call: Call, request: InvitationRequest, name: str | None
) -> tuple[InvitationTerms, str, bool]:
    """Prepare the person of a code. Return its terms, their stored name, and if they are new."""
    if name is None or request.is_for_node:
        raise BadRequestError("a code that signs in needs a person, and is not for a node")
    if request.path is None and (request.expires_in_days or not request.may_write):
        raise BadRequestError("expires_in_days and may_write apply to a path; specify one")
    wanted = SignInTerms(
        path=None if request.path is None else paths.parse(request.path),
        may_write=request.may_write,
        days=request.expires_in_days,
        with_history=request.with_history,
        is_admin=request.is_admin,
        has_folder=request.has_folder,
    )
    user, is_new = await identify_person(call, name, is_new=request.is_new)
    path = await prepare_sign_in(call, user, wanted, is_new=is_new)
    terms = InvitationTerms(
        path=path,
        may_write=request.may_write,
        user_id=user.user_id,
        is_for_node=False,
        inviter_key_id=call.caller.key_id,
        login_id=call.caller.login_id,
        signs_in=True,
        is_for_other=user.user_id != call.caller.user,
    )
    return terms, user.username, is_new


async def _folder_terms(
    call: Call, request: InvitationRequest, person: str | None
) -> InvitationTerms:
    """Return the terms of a code for one folder, or for a node."""
    if request.is_admin or not request.has_folder or request.is_new is not None:
        raise BadRequestError("is_new, is_admin and has_folder need sign_in")
    node, caller = call.node, call.caller
    path = paths.parse(paths.ROOT if request.path is None else request.path)
    user_id = new_key_owner(caller, request.user_id)
    if request.is_for_node:
        if person is not None or request.expires_in_days is not None:
            raise BadRequestError("an invitation for a node has no person and no expiry")
        permissions.reject_peer(call, "cannot invite a node")
        if caller.login or not caller.is_root:
            raise DeniedError(
                "only a root key without rules can invite a node, because a node receives all "
                "keys. Run this on a server: aeorsync invite --node"
            )
    else:
        permissions.require_folder_access(call, path)
    rules = devices.folder_rules(path, may_write=request.may_write)
    # Bound now, because the folder may be renamed before the code is used.
    rules = await blocking.run(bind_rules, node, rules, {path}, with_history=request.with_history)
    parent_id = await blocking.run(parent_key_id, node, caller, rules)
    if person is not None:  # last, because it may create a user
        user_id = await owner_for_person(call, person, path, may_write=request.may_write)
    return InvitationTerms(
        path=path,
        may_write=request.may_write,
        rules=rules,
        user_id=user_id,
        is_for_node=request.is_for_node,
        inviter_key_id=caller.key_id,
        grant_id=None if parent_id == caller.key_id else parent_id,
        days=request.expires_in_days,
        guest_name=person if user_id == caller.user else None,
        login_id=caller.login_id,
    )


@routes.add("GET", "/invitations/{number}", access=Audience.USER, errors=(NotFoundError,))
async def show_invitation(call: Call) -> Json[InvitationState]:
    """Get the status of an invitation that the caller created."""
    found = _find_invitation(call)
    if found.terms.inviter_key_id != call.caller.key_id and not call.caller.is_root:
        raise NotFoundError("there is no such invitation code")
    guest = found.guest
    reply = InvitationState(
        state=found.state(call.node.wall.monotonic()),
        label=None if guest is None else guest.label,
        key_id=None if guest is None or guest.record is None else guest.record.key_id,
        tries_left=found.attempts_left,
    )
    return json_response(reply, headers=NO_STORE)


@routes.add(
    "POST",
    "/invitations/{number}/hello",
    access=Audience.OPEN,
    request=HelloRequest,
    errors=(UnauthorizedError, NotFoundError),
)
async def begin_code_exchange(call: Call) -> Json[HelloReply]:
    """Start the exchange that proves knowledge of a code without revealing it."""
    request = await call.body(HelloRequest, limits.MAX_LOGIN_JSON)
    found, now = _find_invitation(call), call.node.wall.monotonic()
    host = credentials.client_address(call.request.scope)
    call.node.limits.invitation_exchanges.count_attempt(host, now)
    return json_response(
        HelloReply(*await found.begin_exchange(request.message, now)), headers=NO_STORE
    )


@routes.add(
    "POST",
    "/invitations/{number}/take",
    access=Audience.OPEN,
    request=RedeemRequest,
    errors=(UnauthorizedError, NotFoundError, StaleError, ConflictError),
)
async def redeem_invitation(call: Call) -> Json[RedeemReply]:
    """Redeem an invitation. A retry within a minute receives the same response."""
    node = call.node
    request = await call.body(RedeemRequest, limits.MAX_LOGIN_JSON)
    found, now = _find_invitation(call), node.wall.monotonic()
    try:
        secret, plain = found.decrypt_message(request.exchange, request.sealed, now)
    except UnauthorizedError:
        node.count_failed_login(call.request.scope)
        raise
    guest = parse_body(plain, Invitee, is_lenient=True)
    machine = Machine(guest.name, guest.device_keys)
    admission = await admit_guest(node, found, guest, machine, by=request.exchange)
    terms = await blocking.run(_with_current_path, node, found.terms, admission.record)
    grant = InvitationGrant(
        key=admission.key,
        key_id=None if admission.record is None else admission.record.key_id,
        label=admission.label,
        path=terms.path,
        may_write=await blocking.run(_may_write, node, terms, admission.record),
        cluster=node.cluster,
        authority=(await blocking.run(get_cluster_ca, node.signing_key)).certificate,
        addresses=tuple(dict.fromkeys(filter(None, (base_url(call.request.scope), node.address)))),
        is_device=admission.record is not None and admission.record.is_device,
        is_login=found.terms.signs_in,
    )
    return json_response(RedeemReply(secret.encrypt(msgspec.json.encode(grant))), headers=NO_STORE)


async def redeem_code(call: Call, text: str, name: str) -> KeyRecord:
    """Redeem a code that someone typed or scanned, and return the new key's record.

    The code itself is sent in this request. An eavesdropper learns it, but it is already used by
    then.
    """
    node, code = call.node, InvitationCode.parse(text)
    try:
        found = node.feature_state(Invitations).get(code.number)
        found.verify_code(code, node.wall.monotonic())
    except (NotFoundError, UnauthorizedError) as error:
        node.count_failed_login(call.request.scope)
        raise UnauthorizedError(
            f"{error.message}; to create a new code: aeorsync invite"
        ) from error
    guest, browser = Invitee(name, is_device=True), Machine.browser(call, name)
    admission = await admit_guest(node, found, guest, browser, by=randomness.token_hex(16))
    if admission.record is None:  # `admit_guest` rejects this case
        raise UnauthorizedError("this code is for a node")
    return admission.record


async def add_device(call: Call, path: str, name: str) -> Admission:
    """Create a device that has the caller's access to one folder, without showing a code."""
    terms = await _folder_terms(call, InvitationRequest(path=path), None)
    invitation = call.node.feature_state(Invitations).create(terms, call.node.wall.monotonic())
    guest = Invitee(name, is_device=True)
    return await admit_guest(call.node, invitation, guest, Machine(name), randomness.token_hex(16))


async def admit_guest(
    node: Node, found: Invitation, guest: Invitee, machine: Machine, by: str
) -> Admission:
    """Redeem an invitation, creating its key or join token.

    ``by`` identifies the request, so that a retry receives the same result.

    Raises:
        ConflictError: The code is for a different purpose. It remains usable.
        UnauthorizedError: The code, or the key that created it, is no longer valid.
    """
    terms = found.terms
    if guest.is_node and not terms.is_for_node:
        text = "this code is for a folder and cannot be used to join a node; on a server:"
        raise ConflictError(f"{text} aeorsync invite --node")
    if terms.is_for_node and not guest.is_node:
        # Only browsers show this. Commands recognize the prefix.
        raise ConflictError(
            f"{NODE_CODE_PREFIX}. Install aeorsync on the new server, and run there: "
            "aeorsync accept ADDRESS CODE"
        )

    async def create_credential() -> Admission:
        keys = await blocking.run(_keys_visible_to_inviter, node, terms)
        if terms.signs_in:
            text, login = await sign_in_machine(
                node, machine, terms.user_id, terms.login_id, may_reset=terms.is_for_other
            )
            return Admission(login.label or "", text, login)
        name = machine_name(guest.name, terms.guest_name)
        if terms.is_for_node:
            now = node.wall.now_ms() // 1000
            token = tokens.mint(
                node.signing_key,
                ROOT,
                issued=now,
                expires=now + _JOIN_TOKEN_LIFETIME_S,
                key_id=terms.inviter_key_id,
            )
            return Admission(name, token, None)
        record = replace(
            key_template(node, terms.user_id, unused_label(name, keys), terms.days),
            rules=terms.rules,
            made_on=terms.login_id or UNSET,
        )
        by = Intent(
            author=dots.NO_AUTHOR
            if terms.inviter_key_id is None
            else dots.author_mark_of_key(terms.inviter_key_id)
        )
        if guest.is_device:
            return await _admit_device(node, terms, machine, record, by)
        text, record = new_key(record)
        adding = await blocking.run(node.accounts.add, record, terms.parent_key_id, by)
        created = await blocking.await_result(adding)
        return Admission(created.label or name, text, created)

    return await found.redeem(by, create_credential, node.wall.monotonic())


async def _admit_device(
    node: Node, terms: InvitationTerms, machine: Machine, template: KeyRecord, by: Intent
) -> Admission:
    """Grant the folder to the guest's device, which is created if the guest has none."""
    existing = await blocking.run(machine.find_device, node, terms.user_id, ("device", "login"))
    text, device = existing or machine.new_device(template)
    grant = devices.as_grant(new_key(template)[1], device.key_id, terms.path)
    new_device = device if existing is None else None
    await blocking.await_result(
        await blocking.run(node.accounts.add_grant, grant, new_device, terms.parent_key_id, by)
    )
    return Admission(device.label or machine_name(machine.name), text, device)


def _with_identity(node: Node, terms: InvitationTerms) -> InvitationTerms:
    with node.repository.view() as view:
        return replace(terms, created=items.identity_at(view, terms.path))


def _with_current_path(
    node: Node, terms: InvitationTerms, record: KeyRecord | None
) -> InvitationTerms:
    """Follow the renames of the invitation's folder, if the guest can list it there. Blocking."""
    access = record and node.accounts.access(record)
    if not (access and terms.created):
        return terms
    with node.repository.view() as view:
        path = items.locate(view, items.Reference(terms.path, terms.created)).reference.path
    return replace(terms, path=path) if access.may_list(path) else terms


def _may_write(node: Node, terms: InvitationTerms, record: KeyRecord | None) -> bool:
    """Whether the guest can write to the folder, also through an earlier grant. Blocking."""
    if record is None:
        return terms.may_write
    grants = [one for one in node.accounts.valid_grants(record) if devices.covers(one, terms.path)]
    return any(may_write(node.accounts, one, terms.path) for one in grants or [record])


def _keys_visible_to_inviter(node: Node, terms: InvitationTerms) -> list[KeyRecord]:
    """Return the valid keys visible to the inviter. Fail if the inviter's key is invalid."""
    now = node.wall.now_ms()
    known: Sequence[KeyRecord] = node.accounts.all()
    if terms.parent_key_id is not None:
        inviter = node.accounts.by_id(terms.parent_key_id)
        # A code for another person lasts only while its maker is an administrator.
        access = inviter and terms.is_for_other and node.accounts.access(inviter)
        has_lost_role = terms.is_for_other and not (access and access.is_unrestricted)
        if inviter is None or not inviter.is_usable(now) or has_lost_role:
            raise UnauthorizedError(
                "the API key that created this code has expired or was revoked"
            )
        if inviter.user_id != ROOT or inviter.is_limited:
            caller = Caller(inviter.user_id, key_id=terms.inviter_key_id)
            known = manager_of(node, caller).own_keys
    return [one for one in known if one.is_usable(now)]


def _find_invitation(call: Call) -> Invitation:
    """Return the invitation that the URL names."""
    text = call.request.scope["path_params"]["number"]
    if not (text.isascii() and text.isdigit()) or len(text) > 6:  # noqa: PLR2004  # digits
        raise NotFoundError("there is no such invitation code")
    return call.node.feature_state(Invitations).get(int(text))


async def _reachable_url(call: Call, address: str | None) -> str:
    """Return the URL at which another machine reaches this node."""
    request_url = base_url(call.request.scope)
    if address is not None:
        return parse_address(expand_address(address, request_url.partition(":")[0]))
    if not request_url.partition("://")[2].startswith(_LOOPBACK):
        return request_url
    advertised = call.node.own_addresses.advertised_url
    return advertised or replace_host(request_url, await call.node.find_lan_host())


def _guest_command(url: str, created: Invitation, request: InvitationRequest) -> str:
    """Return the command to run on the other machine."""
    command = f"aeorsync accept {quote_posix(shorten_address(url))} {created.code}"
    if created.terms.is_for_node:
        return command
    # Never suggest a hidden folder such as ~/.ssh, whose contents the guest's programs trust.
    name = local_folder_name(created.terms.path).lstrip(".") or local_folder_name(paths.ROOT)
    if request.sign_in and request.path is None:
        name = "aeorsync"  # the person's home
    return f"{command} ~/{quote_posix(name)}"
