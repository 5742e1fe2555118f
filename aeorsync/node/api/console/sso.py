"""`/console/sso` and `/auth/sso-link`: single sign-on with OpenID Connect (`core.auth.sso`).

1. `POST` returns the provider's URL and a *ticket*, which the console stores in its tab.
2. The provider sends the browser back to the console, with a code and the state in the query.
3. `PUT` takes that query and the ticket, and signs the browser in or links the account.

The node stores nothing in between. The state, the nonce and the PKCE verifier are keyed hashes of
the ticket, so the state authenticates the ticket, and a code is useless in any other browser.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from hmac import compare_digest
from importlib import import_module
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import parse_qsl, urlsplit
from uuid import UUID

import msgspec
from blake3 import blake3
from msgspec.structs import replace

from aeorsync.core import dots
from aeorsync.core.auth import delegation
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.people import own_folder
from aeorsync.core.auth.sso import LOGIN_DAYS, MAX_SUBJECT, Account
from aeorsync.core.auth.sso_settings import SsoSettings
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath, parse
from aeorsync.core.private.layout import SUFFIX
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    RateLimitedError,
    UnavailableError,
)
from aeorsync.node.api.accounts.new_devices import Machine, new_machine_device
from aeorsync.node.api.accounts.people import checked_intent
from aeorsync.node.api.console.sessions import (
    SET_COOKIE_HEADER,
    Session,
    begin_session,
    show_caller,
)
from aeorsync.node.api.request import credentials, permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.node.storage.access.sso import SsoAccounts
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.log import get_logger
from aeorsync.wire.bodies import RequestBody

if TYPE_CHECKING:
    from aeorsync.remote.oidc import FlowSecrets

TICKET_LIFETIME_MS: Final = 15 * 60_000
_MAX_BODY: Final = 16_384  # bytes; the codes of some providers have thousands of characters
_SECRETS_CONTEXT: Final = "aeorsync 2026 single sign-on secrets v1"
_ERRORS: Final = (ConflictError, DeniedError, RateLimitedError)

routes = Routes()
_log = get_logger(__name__)


class SsoOffer(msgspec.Struct, frozen=True):
    """The single sign-on of a node.

    Attributes:
        provider: The host name of the provider.
        url: The origin at which a browser must start.
        is_linked: Whether an account was linked to the caller's user.
        account: The names that the provider gave for that account, or else its subject, if known.
    """

    provider: str
    url: str
    is_linked: bool
    account: str | None = None


class SsoStart(RequestBody):
    """A request to start single sign-on.

    Attributes:
        link: Whether to link the account to the person who is signed in, instead of signing in.
    """

    link: bool = False


class SsoStarted(msgspec.Struct, frozen=True):
    """A single sign-on that has started.

    Attributes:
        url: The provider's page to open.
        ticket: A secret that completes this sign-on within 15 minutes.
    """

    url: str
    ticket: str


class SsoReturn(RequestBody):
    """The provider's response.

    Attributes:
        ticket: The ticket of this sign-on.
        query: The query with which the provider sent the browser back, without ``?``.
        name: The name of the device that signing in creates.
    """

    ticket: str
    query: str
    name: str = ""


class SsoLink(RequestBody):
    """The account that is linked to a user.

    Attributes:
        subject: The provider's id of the account, or null for none.
        user_id: Id of the user. Defaults to the caller's.
    """

    subject: Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_SUBJECT)] | None
    user_id: UUID | None = None


@routes.add("GET", "/console/sso", access=Audience.GUEST)
async def show_sso(call: Call) -> Json[SsoOffer | None]:
    """Get the node's single sign-on, or null if it has none."""
    if (settings := call.node.sso) is None:
        return json_response(None, headers=NO_STORE)
    offer = SsoOffer(urlsplit(settings.issuer).hostname or "", settings.url, is_linked=False)
    accounts = SsoAccounts(call.node.accounts)
    if call.caller.login and (link := await blocking.run(accounts.link_of, call.caller.user)):
        offer = replace(offer, is_linked=True, account=link.name)
    return json_response(offer, headers=NO_STORE)


@routes.add("POST", "/console/sso", access=Audience.GUEST, request=SsoStart, errors=_ERRORS)
async def start_sso(call: Call) -> Json[SsoStarted]:
    """Start to sign a browser in at the provider."""
    request = await call.body(SsoStart, _MAX_BODY)
    settings = await _prepare_flow(call)
    from aeorsync.remote import oidc  # noqa: PLC0415  # see `_prepare_flow`

    if request.link:
        _require_own_login(call)
    expires_at = call.node.wall.now_ms() + TICKET_LIFETIME_MS
    linking_login = call.caller.key_id if request.link else ""
    ticket = f"{expires_at}.{linking_login}.{randomness.token_hex(32)}"
    with _reported_failure():
        url = await oidc.authorization_url(settings, _flow_secrets(call, ticket))
    return json_response(SsoStarted(url, ticket), headers=NO_STORE)


@routes.add(
    "PUT",
    "/console/sso",
    access=Audience.GUEST,
    request=SsoReturn,
    errors=_ERRORS,
    response_headers=(SET_COOKIE_HEADER,),
)
async def finish_sso(call: Call) -> Json[Session]:
    """Sign a browser in with the provider's response, or link the account."""
    request = await call.body(SsoReturn, _MAX_BODY)
    settings, node, caller = await _prepare_flow(call), call.node, call.caller
    from aeorsync.remote import oidc  # noqa: PLC0415  # see `_prepare_flow`

    response, secrets = dict(parse_qsl(request.query)), _flow_secrets(call, request.ticket)
    if not compare_digest(response.get("state", "").encode(), secrets.state.encode()):
        raise BadRequestError("this sign-in was not started in this window; try again")
    expires_at, linking_login, _ = request.ticket.split(".")
    if node.wall.now_ms() >= int(expires_at):
        raise BadRequestError("this sign-in took too long; try again")
    if linking_login and linking_login != str(caller.key_id):
        raise DeniedError("you were signed out in the meantime, so the account was not linked")
    with _reported_failure():
        if "code" not in response:
            reason = response.get("error_description") or response.get("error", "no code")
            raise DeniedError(f"the provider did not sign you in ({reason:.200})")
        now_s = node.wall.now_ms() // 1000
        account = await oidc.redeem_code(settings, secrets, response["code"], now_s)
        shown = ", ".join(dict.fromkeys(account.names))[:MAX_SUBJECT] or account.subject
        _log.info("the provider verified an account", account=shown, groups=account.groups)
        if settings.admit and not any(map(account.matches, settings.admit)):
            raise DeniedError(
                f"the account {shown} is not admitted here. Use another one, or ask an "
                "administrator to add it to auth.oidc.admit"
            )
        if not linking_login:
            return await begin_session(call, await _sign_in(call, settings, account, request.name))
        account_id, by = settings.account_id(account.subject), Intent(author=caller.author_mark)
        await blocking.await_result(
            SsoAccounts(node.accounts).link(caller.user, account_id, by, shown)
        )
    return await show_caller(call, caller)


@routes.add(
    "PUT",
    "/auth/sso-link",
    access=Audience.USER,
    request=SsoLink,
    errors=(ConflictError, NotFoundError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def set_sso_link(call: Call) -> Json[SsoLink]:
    """Link a provider's account to a user, or unlink it. A person may only unlink their own."""
    request, caller = await call.body(SsoLink), call.caller
    user_id = request.user_id or caller.user
    if not caller.is_root:
        _require_own_login(call)
        if request.subject is not None or user_id != caller.user:
            raise DeniedError("only an administrator can do this; nothing was changed")
    account_id = None if request.subject is None else _settings(call).account_id(request.subject)
    return await call.commit(
        lambda by: SsoAccounts(call.node.accounts).link(user_id, account_id, by, request.subject),
        lambda _: json_response(SsoLink(request.subject, user_id)),
    )


def _settings(call: Call) -> SsoSettings:
    if call.node.sso is None:
        raise ConflictError("this node has no single sign-on; set auth.oidc.issuer to enable it")
    return call.node.sso


def _require_own_login(call: Call) -> None:
    if call.caller.login != "person":
        raise DeniedError("only a person who is signed in has a linked account")
    permissions.reject_sso_login(call, "change the linked account")


async def _prepare_flow(call: Call) -> SsoSettings:
    """Count a request that will reach the provider, and load Authlib outside the event loop."""
    settings, node = _settings(call), call.node
    address = credentials.client_address(call.request.scope)
    node.limits.sso_requests.count_attempt(address, node.wall.monotonic())
    await blocking.run(import_module, "aeorsync.remote.oidc")
    return settings


def _flow_secrets(call: Call, ticket: str) -> FlowSecrets:
    from aeorsync.remote.oidc import FlowSecrets  # noqa: PLC0415  # see `_prepare_flow`

    key = blake3(call.node.seal_secret, derive_key_context=_SECRETS_CONTEXT).digest()
    return FlowSecrets(
        *(blake3(f"{use} {ticket}".encode(), key=key).hexdigest() for use in FlowSecrets._fields)
    )


@contextmanager
def _reported_failure() -> Iterator[None]:
    """Log a failure, which usually only an administrator can fix."""
    try:
        yield
    except AeorError as error:
        _log.warning("single sign-on failed", reason=error.message)
        if isinstance(error, UnavailableError):
            advice = "Try again later, sign in another way, or tell an administrator"
            raise UnavailableError(f"single sign-on failed: {error.message}. {advice}") from error
        raise


async def _sign_in(call: Call, settings: SsoSettings, account: Account, name: str) -> KeyRecord:
    """Create the login of a browser."""
    node, account_id = call.node, settings.account_id(account.subject)
    accounts = SsoAccounts(node.accounts)
    user_id = await blocking.run(accounts.user_id_of, account_id)
    _, device = await new_machine_device(node, Machine.browser(call, name), user_id)
    expires_at = delegation.expiry_ms(device.created_at, LOGIN_DAYS)
    login = replace(device, login="person", is_sso=True, expires_at=expires_at)
    by = await checked_intent(node, dots.author_mark_of_key(login.key_id))
    if settings.groups and account.groups is None:
        _log.warning("the provider withheld the groups; shares are unchanged", user=str(user_id))
    writing = await blocking.run(accounts.sign_in, account, account_id, login, settings.groups, by)
    for path in await blocking.await_result(writing):
        _log.warning(
            "a group's folder is not shared: the user is not in the group, or it cannot be shared",
            path=path,
            user=str(user_id),
            groups=account.groups,
        )
    if settings.own_folders:
        try:
            if candidates := await blocking.run(_own_folder_candidates, node, settings, user_id):
                await blocking.await_result(node.people.add_own_folder(user_id, candidates, by))
        except AeorError as error:  # the next sign-in tries again
            _log.warning("no own folder was created", user=str(user_id), reason=error.message)
    return login


def _own_folder_candidates(node: Node, settings: SsoSettings, user_id: UUID) -> list[TreePath]:
    """Return the possible paths of a missing own folder. Blocking.

    People choose their names, so none may claim a group's folder or a private folder's store.
    """
    user = node.accounts.users.get(user_id)
    if user is None or any(user.rule_lists) or own_folder(node.accounts.grants_of(user_id)):
        return []
    reserved = {to_nfc(folder.path).split("/")[1] for folder in settings.groups}
    names = [user.username, *(f"{user.username} {number}" for number in range(2, 100))]
    return [
        parse(f"/{name}")
        for name in names
        if to_nfc(name) not in reserved and not name.endswith(SUFFIX)
    ]
