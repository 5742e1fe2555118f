"""`POST /auth/logins` and `PUT /auth/password`: signs in with a password, and sets it.

A password only ever creates a login. No other route accepts it, because apps would store it.
"""

from typing import Annotated

import msgspec

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.people import PasswordRecord, check_password
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import UserRecord, normalize_username
from aeorsync.errors import ConflictError, DeniedError, UnauthorizedError
from aeorsync.node.api.accounts.device_revocation import describe_ending, describe_linked_account
from aeorsync.node.api.accounts.new_devices import Machine, sign_in_machine
from aeorsync.node.api.accounts.people import describe_person
from aeorsync.node.api.request import credentials, permissions
from aeorsync.node.api.web.endpoint import (
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.invitations import MAX_DEVICE_KEYS
from aeorsync.wire.users import LoginMade, PasswordSet

_log = get_logger(__name__)
routes = Routes()


class LoginRequest(RequestBody, kw_only=True):
    """A request to sign a computer in.

    Attributes:
        username: The name of the person, in any letter case.
        password: Their password.
        name: The name of the computer.
        device_keys: Keys that the computer holds. A valid login of this person is reused.
    """

    username: str
    password: str
    name: str = ""
    device_keys: Annotated[tuple[str, ...], msgspec.Meta(max_length=MAX_DEVICE_KEYS)] = ()


class PasswordRequest(RequestBody, kw_only=True):
    """A request to set the caller's password.

    Attributes:
        password: The new password, of 12 to 256 characters.
        current: The password so far. Not needed for the first one, nor for an hour after an
            administrator's code has signed this device in.
        sign_out_others: Whether to revoke the person's other logins and app passwords, with the
            links and guests that they made.
    """

    password: str
    current: str | None = None
    sign_out_others: bool = False


@routes.add(
    "POST",
    "/auth/logins",
    access=Audience.OPEN,
    request=LoginRequest,
    status=201,
    errors=(UnauthorizedError, DeniedError, ConflictError),
)
async def create_login(call: Call) -> Json[LoginMade]:
    """Sign a computer in with a name and a password."""
    credentials.reject_cross_origin(call.request.scope)
    request = await call.body(LoginRequest, limits.MAX_LOGIN_JSON)
    machine = Machine(request.name, request.device_keys)
    key, login = await sign_in_with_password(call, request.username, request.password, machine)
    reply = LoginMade(key=key, key_id=login.key_id, name=login.label or "")
    return json_response(reply, 201, NO_STORE)


@routes.add(
    "PUT",
    "/auth/password",
    access=Audience.USER,
    request=PasswordRequest,
    limits_access=True,
)
async def set_password(call: Call) -> Json[PasswordSet]:
    """Set the password of the person who is signed in."""
    node, caller = call.node, call.caller
    request = await call.body(PasswordRequest, limits.MAX_LOGIN_JSON)
    login = await blocking.run(node.accounts.by_id, caller.key_id) if caller.key_id else None
    user = await blocking.run(node.accounts.users.get, caller.user)
    if login is None or user is None or caller.login != "person":
        raise DeniedError(
            "only a person who is signed in has a password; nothing was changed. To add a "
            "person: aeorsync invite --person NAME"
        )
    permissions.reject_sso_login(call, "set a password")
    credentials.require_encryption(call.request.scope, call.node.own_addresses)
    password = check_password(request.password)
    if (await blocking.run(describe_person, node, caller)).needs_current_password and (
        request.current is None or not await _verify(call, user.username, user, request.current)
    ):
        raise DeniedError(
            "the current password is missing or wrong; nothing was changed. If you have lost "
            "it, ask an administrator for a new code"
        )
    record = PasswordRecord(await node.limits.hasher.hash(password))
    by = Intent(author=caller.author_mark, observer=call.intent.observer)
    setting = node.people.set_password(login, record, by, signs_out_others=request.sign_out_others)
    plan = await blocking.await_result(setting)
    made = [key for key in plan.ended if not key.login]
    ending = await blocking.run(describe_ending, node, caller, user.user_id, made, plan.kept)
    kept = ending.kept
    if request.sign_out_others:
        kept += await blocking.run(describe_linked_account, node, user.user_id)
    reply = PasswordSet(len(plan.ended) - len(made), ending.made, kept)
    return json_response(reply, headers=NO_STORE)


async def sign_in_with_password(
    call: Call, name: str, password: str, machine: Machine
) -> tuple[str, KeyRecord]:
    """Verify a password, and return the key and the record of the machine's login."""
    credentials.require_encryption(call.request.scope, call.node.own_addresses)
    name = name.strip()
    users = await blocking.run(call.node.accounts.users.named, name)
    user = next((user for user in users if user.is_active), None)
    verified = await _verify(call, name, user, password)
    if user is None or verified is None:
        raise UnauthorizedError(
            "the name or the password is wrong. If you have lost your password, ask an "
            "administrator for a new code"
        )
    if not await blocking.run(call.node.accounts.has_valid_password, user.user_id):
        raise UnauthorizedError(
            "this password was set on a device that has been revoked. Set a new one on another "
            "device, or ask an administrator for a new code"
        )
    return await sign_in_machine(call.node, machine, user.user_id, verified)


async def _verify(
    call: Call, name: str, user: UserRecord | None, password: str
) -> PasswordRecord | None:
    """Return the record of a user's password if it matches, and count a failure otherwise."""
    node, address = call.node, credentials.client_address(call.request.scope)
    stored = await blocking.run(node.accounts.passwords.get, str(user.user_id if user else ROOT))
    hashes = stored.hashes if stored else ()
    matches = await node.limits.person_passwords.check(
        normalize_username(name), hashes, password, address, node.wall.monotonic()
    )
    if not matches:
        # An unknown name may be a password that was typed into the wrong field.
        _log.warning("wrong password", user=user.username if user else None, address=address)
        return None
    if matches < len(hashes):
        raise DeniedError(
            "different passwords were set on two nodes while they were disconnected, so neither "
            "is valid. Ask an administrator for a new code"
        )
    return stored
