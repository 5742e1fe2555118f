"""The login of an app, which a person approves in a browser.

    app                                   browser
    ---                                   -------
    POST /index.php/login/v2
    opens the `login` URL, and polls      the console shows the app, and the person approves it
    receives its password, once

The URL and the token for polling are separate secrets. Pending logins are held in memory.
"""

import re
from dataclasses import dataclass
from functools import partial
from typing import Final
from urllib.parse import parse_qs

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core.auth import people
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, OverloadedError
from aeorsync.node.adapters.nextcloud.accounts import names_of
from aeorsync.node.adapters.nextcloud.calls import OPEN_ROUTE_OPTIONS
from aeorsync.node.api.accounts.invitations import add_device
from aeorsync.node.api.accounts.keys import issue_key
from aeorsync.node.api.accounts.new_devices import machine_name, unused_label
from aeorsync.node.api.accounts.replies import KeyRequest
from aeorsync.node.api.dav.clients import USER_AGENT_HEADER
from aeorsync.node.api.request import credentials
from aeorsync.node.api.state.attempts import RateLimit
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.limits import MAX_LOGIN_JSON

LIFETIME_S: Final = 20 * 60
MAX_PENDING: Final = 1000
_MAX_PER_ADDRESS: Final = 20
_POLL_ROUTE: Final = "/index.php/login/v2/poll"
_APPROVAL_ROUTE: Final = "/auth/app-logins/{secret}"

routes = Routes()


class AppLogin(msgspec.Struct, frozen=True):
    """An app that waits for approval.

    Attributes:
        name: What the app calls itself. Anyone can choose this text.
        address: The network address from which it asked.
        is_home: The default of its approval. False if an app of this name had the server's tree.
    """

    name: str
    address: str
    is_home: bool = True


class AppApproval(RequestBody):
    """The approval of an app.

    Attributes:
        path: The only folder that it gets. Without it, it gets all shares of the caller's person.
        is_home: Whether its top is that folder or the person's home, and not the server's top.
            It defaults to false if ``path`` is null, which programs from before homes send.
    """

    path: str | UnsetType | None = UNSET
    is_home: bool | None = None


@dataclass(slots=True)
class _PendingLogin:
    app: AppLogin
    secret: str
    server: str
    expires_at: float  # in monotonic seconds
    is_being_approved: bool = False
    result: dict[str, str] | None = None


class _PendingLogins:
    """The logins of one node, by their tokens. Used on a single event loop."""

    def __init__(self) -> None:
        self.by_token: dict[str, _PendingLogin] = {}
        self.by_address = RateLimit(_MAX_PER_ADDRESS, LIFETIME_S)

    @classmethod
    def of(cls, call: Call) -> _PendingLogins:
        logins, now = call.node.feature_state(cls), call.node.wall.monotonic()
        for token, login in list(logins.by_token.items()):  # oldest first
            if login.expires_at > now:
                break
            del logins.by_token[token]
        return logins


@routes.add(
    "POST",
    "/index.php/login/v2",
    **OPEN_ROUTE_OPTIONS,
    parameters=(USER_AGENT_HEADER,),
    takes_bytes=True,
)
async def begin_login(call: Call) -> Response:
    """Begin the login of an app."""
    await call.bytes(MAX_LOGIN_JSON)
    logins, scope, now = _PendingLogins.of(call), call.request.scope, call.node.wall.monotonic()
    address, server = credentials.client_address(scope), credentials.base_url(scope)
    credentials.reject_untrusted_proxy(scope, call.node.own_addresses)
    if len(logins.by_token) >= MAX_PENDING:
        raise OverloadedError("too many apps are waiting for approval; try again later")
    logins.by_address.count_attempt(address, now)
    name = _app_name(call.headers().get(b"user-agent", b"app").decode(errors="replace"))
    token, secret = randomness.token_hex(32), randomness.token_hex(32)
    logins.by_token[token] = _PendingLogin(
        AppLogin(name, address), secret, server, now + LIFETIME_S
    )
    poll = {"token": token, "endpoint": server + _POLL_ROUTE}
    return json_response(
        {"poll": poll, "login": f"{server}/console/#/approve/{secret}"}, 200, NO_STORE
    )


@routes.add("POST", _POLL_ROUTE, **OPEN_ROUTE_OPTIONS, takes_bytes=True)
async def poll_login(call: Call) -> Response:
    """Return the password of an approved app, once."""
    form = await call.bytes(MAX_LOGIN_JSON) + b"&" + call.request.scope["query_string"]
    token = parse_qs(form.decode("latin-1")).get("token", [""])[0]
    logins = _PendingLogins.of(call).by_token
    if token not in logins or logins[token].result is None:
        return Response(status_code=404)  # Android would take a body for the result
    return json_response(logins.pop(token).result, 200, NO_STORE)


def _app_name(user_agent: str) -> str:
    return machine_name(re.sub(r"Mozilla/5\.0 \((\w+)\) Nextcloud-\S+", r"\1 app", user_agent))


def _find_login(call: Call) -> _PendingLogin:
    logins = {login.secret: login for login in _PendingLogins.of(call).by_token.values()}
    login = logins.get(call.request.scope["path_params"]["secret"])
    if login is None or login.is_being_approved:
        raise NotFoundError("this request has expired or was approved; start again in the app")
    return login


def _with_layout(call: Call, app: AppLogin, is_home: bool | None = None) -> AppLogin:  # noqa: FBT001
    """Default to the layout of the app's last key, or it would duplicate its files. Blocking."""
    if is_home is None:
        label = re.compile(re.escape(app.name) + "( [0-9]+)?")
        earlier = (
            bool(key.top_grant)
            for key in reversed(call.node.accounts.all())
            if key.user_id == call.caller.user and key.is_device and key.login != "person"
            if label.fullmatch(key.label or "") or label.fullmatch(_app_name(key.label or ""))
        )
        is_home = next(earlier, True)
    return AppLogin(app.name, app.address, is_home)


@routes.add("GET", _APPROVAL_ROUTE, access=Audience.USER, errors=(NotFoundError,))
async def show_app_login(call: Call) -> Json[AppLogin]:
    """Get the app that waits for approval."""
    return json_response(
        await blocking.run(_with_layout, call, _find_login(call).app), headers=NO_STORE
    )


@routes.add(
    "POST",
    _APPROVAL_ROUTE,
    access=Audience.USER,
    request=AppApproval,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def approve_app_login(call: Call) -> Json[AppLogin]:
    """Give an app a password with at most the caller's access. It is never a root key."""
    approval = await call.body(AppApproval)
    login = _find_login(call)
    if not isinstance(approval.path, str) and call.caller.login != "person":
        raise BadRequestError("choose the folder that the app gets; nothing was changed")
    login.is_being_approved = True
    try:
        is_home = bool(approval.is_home) if approval.path is None else approval.is_home
        app = await blocking.run(_with_layout, call, login.app, is_home)
        password = await _create_password(call, approval, app.name)
        if app.is_home and (key := await blocking.run(call.node.accounts.find, password)):
            await _set_top(call, key)
        user_id, _ = await blocking.run(names_of, call.node, call.caller)
    except BaseException:
        login.is_being_approved = False
        raise
    login.result = {"server": login.server, "loginName": user_id, "appPassword": password}
    return json_response(app)


async def _set_top(call: Call, key: KeyRecord) -> None:
    """Tie a new key to its only folder, or to its person's own folder if there is one."""
    grants = await blocking.run(call.node.accounts.valid_grants, key)
    for grant in grants:
        if not key.login or grant.folder == people.own_folder(grants):
            mark = partial(replace, is_home=True, top_grant=grant.key_id)
            await blocking.await_result(call.node.accounts.update_key(key.key_id, mark))


async def _create_password(call: Call, approval: AppApproval, name: str) -> str:
    if isinstance(approval.path, str):
        return (await add_device(call, approval.path, name)).key
    keys = await blocking.run(call.node.accounts.all)
    name = unused_label(
        name, (key for key in keys if key.user_id == call.caller.user and not key.is_revoked)
    )
    # The stored response of this request must not be the password.
    unstored = replace(call, idempotency=None)
    response: Json[str] = await issue_key(
        unstored, KeyRequest(label=name), lambda text, _: Json(text)
    )
    return bytes(response.body).decode()
