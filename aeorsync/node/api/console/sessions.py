"""`/console/session`: signs a browser in and out, and reports who is signed in.

The browser receives the token of a login session in a cookie (`api.request.credentials`). The
session ends when the user signs out, when its key is revoked or expires, or when it has been idle
for the lifetime of a refresh token.
"""

from uuid import UUID

import msgspec
from starlette.responses import Response

from aeorsync import __version__
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.codes import looks_like_code
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.labels import ROOT_NAME
from aeorsync.errors import BadRequestError, UnauthorizedError
from aeorsync.node.api.accounts.invitations import redeem_code
from aeorsync.node.api.accounts.logins import require_valid_key, verify_login_key
from aeorsync.node.api.accounts.new_devices import Machine
from aeorsync.node.api.accounts.passwords import sign_in_with_password
from aeorsync.node.api.accounts.people import describe_person
from aeorsync.node.api.request.authenticator import ANONYMOUS
from aeorsync.node.api.request.credentials import base_url, format_cookie
from aeorsync.node.api.state.node import Caller
from aeorsync.node.api.web.endpoint import (
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
    text_header,
)
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.users import CurrentPerson

SET_COOKIE_HEADER = text_header("Set-Cookie", "Sets or clears the session cookie.")
routes = Routes()


class SignIn(RequestBody):
    """The credentials for signing in. Set one of ``key``, ``link`` and ``username``.

    Attributes:
        key: A full API key, or an invitation code.
        link: The text after ``#sign-in=`` in a single-use sign-in link, or an invitation code.
        name: The name of the device that a code or a password creates.
        username: The name of a person.
        password: That person's password.
    """

    key: str = ""
    link: str = ""
    name: str = ""
    username: str = ""
    password: str = ""


class Session(msgspec.Struct, frozen=True, kw_only=True):
    """The signed-in user and the node.

    Attributes:
        username: The user that the key belongs to.
        label: Label of the key.
        key_id: Id of the key. Null if authentication is disabled.
        is_root: Whether the key is a root key without rules, or an administrator's login.
        expires_at: When the key, and with it the session, expires. Null if it never does.
        node_url: Base URL at which others reach the node. If unknown, the URL that the browser
            used.
        node_id: Id of the node.
        node_name: Name of the node.
        version: Software version of the node.
        person: The person who is signed in, without a name for any other key.
        public_url: The URL at which the node has a trusted certificate, or null.
    """

    username: str | None
    label: str | None
    key_id: UUID | None
    is_root: bool
    expires_at: int | None
    node_url: str
    node_id: int
    node_name: str | None
    version: str
    person: CurrentPerson
    public_url: str | None


@routes.add(
    "POST",
    "/console/session",
    access=Audience.GUEST,
    request=SignIn,
    response_headers=(SET_COOKIE_HEADER,),
)
async def sign_in(call: Call) -> Json[Session]:
    """Sign a browser in. The response sets a cookie."""
    request = await call.body(SignIn, limits.MAX_LOGIN_JSON)
    if call.node.is_auth_disabled:
        return await show_caller(call, Caller(ROOT))
    if sum(map(bool, (request.key, request.link, request.username))) != 1:
        raise BadRequestError("signing in requires either a name, an API key or a sign-in link")
    credential = request.key or request.link
    if request.username:
        browser = Machine.browser(call, request.name)
        _, record = await sign_in_with_password(call, request.username, request.password, browser)
    elif looks_like_code(credential):
        record = await redeem_code(call, credential, request.name)
    else:
        record = await (
            verify_login_key(call, credential)
            if request.key
            else _redeem_sign_in_link(call, credential)
        )
    return await begin_session(call, record)


async def begin_session(call: Call, record: KeyRecord) -> Json[Session]:
    """Sign a browser in with a key. The response sets the cookie."""
    node = call.node
    token = await blocking.await_result(
        node.accounts.sessions.begin(record.key_id, record.expires_at, in_browser=True)
    )
    access = await blocking.run(node.accounts.access, record)
    if access is None:
        raise UnauthorizedError("The user of this API key was deactivated or deleted")
    caller = Caller(
        record.user_id, key_id=record.key_id, access=access, login=record.login or None
    )
    reply = await show_caller(call, caller)
    reply.headers["Set-Cookie"] = format_cookie(call.request.scope, token.text)
    return reply


async def _redeem_sign_in_link(call: Call, code: str) -> KeyRecord:
    """Redeem a sign-in link and return the record of its API key."""
    node = call.node
    key_id = node.sign_in_links.redeem(code, node.wall.monotonic())
    record = None if key_id is None else await blocking.run(node.accounts.by_id, key_id)
    if record is None:
        node.count_failed_login(call.request.scope)
        raise UnauthorizedError(
            "this link has already been used or has expired; for a new link, run: aeorsync console"
        )
    await require_valid_key(call, record)
    return record


@routes.add(
    "GET", "/console/session", access=Audience.GUEST, response_headers=(SET_COOKIE_HEADER,)
)
async def show_session(call: Call) -> Json[Session | None]:
    """Get the current session, or null if no one is signed in."""
    if call.caller is ANONYMOUS:
        return json_response(None, headers=NO_STORE)
    reply = await show_caller(call, call.caller)
    if call.caller.session is not None:
        # Renew the cookie's lifetime.
        reply.headers["Set-Cookie"] = format_cookie(call.request.scope, call.caller.session.text)
    return reply


@routes.add(
    "DELETE",
    "/console/session",
    access=Audience.GUEST,
    status=204,
    response_headers=(SET_COOKIE_HEADER,),
)
async def sign_out(call: Call) -> Response:
    """Sign out. All nodes then reject the cookie."""
    session, key_id = call.caller.session, call.caller.key_id
    if session is not None and key_id is not None:
        await blocking.await_result(call.node.accounts.sign_out(session, key_id))
    return Response(status_code=204, headers={"Set-Cookie": format_cookie(call.request.scope, "")})


async def show_caller(call: Call, caller: Caller) -> Json[Session]:
    """Return the response that describes a caller's session."""
    accounts, key_id = call.node.accounts, caller.key_id
    key = None if key_id is None else await blocking.run(accounts.by_id, key_id)
    reply = Session(
        username=await blocking.run(_username, accounts, caller.user),
        label=None if key is None else key.label,
        key_id=key_id,
        is_root=caller.is_root,
        expires_at=None if key is None else key.expires_at,
        node_url=call.node.address or base_url(call.request.scope),
        node_id=call.node.member.node_id,
        node_name=(await blocking.run(call.node.member.node_names)).get(call.node.member.node_id),
        version=__version__,
        person=await blocking.run(describe_person, call.node, caller),
        public_url=call.node.own_addresses.public_url,
    )
    return json_response(reply, headers=NO_STORE)


def _username(accounts: Accounts, user_id: UUID) -> str | None:
    if user_id == ROOT:
        return ROOT_NAME
    user = accounts.users.get(user_id)
    return None if user is None else user.username
