"""`POST /auth/token` and `POST /auth/refresh`: issue and renew access tokens."""

from msgspec import UNSET

from aeorsync.core.auth import api_keys, refresh_tokens, tokens
from aeorsync.core.auth.api_keys import ApiKey, KeyRecord
from aeorsync.core.auth.refresh_tokens import RefreshToken
from aeorsync.errors import (
    UnauthorizedError,
)
from aeorsync.node.api.web.endpoint import NO_STORE, Audience, Call, Json, Routes, json_response
from aeorsync.node.api.web.replies import RefreshRequest, TokenReply, TokenRequest
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.runtime import blocking
from aeorsync.wire import limits

routes = Routes()


@routes.add(
    "POST", "/auth/token", access=Audience.OPEN, request=TokenRequest, errors=(UnauthorizedError,)
)
async def issue_token(call: Call) -> Json[TokenReply]:
    """Exchange an API key for an access token."""
    request = await call.body(TokenRequest, limits.MAX_LOGIN_JSON)
    record = await verify_login_key(call, request.api_key)
    refresh = None
    if request.include_refresh:
        refresh = await blocking.await_result(
            call.node.accounts.sessions.begin(record.key_id, record.expires_at)
        )
    return _token_response(call, record, refresh)


async def verify_login_key(call: Call, text: str) -> KeyRecord:
    """Return the record of the API key that a client logs in with, and count the attempt.

    Only a client that sends the whole key learns whether it is revoked or expired. Failed attempts
    are counted separately. Anyone who reads a file learns the id of the key that wrote it, and
    must not be able to lock out that key's holder.
    """
    node = call.node
    key = ApiKey.parse(text)
    record = await blocking.run(node.accounts.find, text)
    if record is None:
        node.limits.logins.count_attempt(key.id_prefix, node.wall.monotonic())
        node.count_failed_login(call.request.scope)
        raise api_keys.invalid_key_error()
    node.limits.logins.count_attempt(str(record.key_id), node.wall.monotonic())
    await require_valid_key(call, record)
    return record


async def require_valid_key(call: Call, record: KeyRecord) -> None:
    """Reject a login with a key that is no longer valid."""
    if record.is_revoked:
        raise UnauthorizedError("API key has been revoked")
    if not record.is_usable(call.node.wall.now_ms()):
        raise UnauthorizedError("API key has expired")
    if not await blocking.run(call.node.accounts.has_active_user, record):
        raise UnauthorizedError("The user of this API key was deactivated or deleted")


@routes.add(
    "POST",
    "/auth/refresh",
    access=Audience.OPEN,
    request=RefreshRequest,
    errors=(UnauthorizedError,),
)
async def refresh_token(call: Call) -> Json[TokenReply]:
    """Exchange a refresh token for a new access token and refresh token.

    All failures return the same message, so that they do not reveal the cause.
    """
    node = call.node
    request = await call.body(RefreshRequest, limits.MAX_LOGIN_JSON)
    token = RefreshToken.parse(request.refresh_token)
    node.limits.logins.count_attempt(token.name, node.wall.monotonic())
    record = await blocking.run(_key_of_refresh_token, node.accounts, token, node.wall.now_ms())
    if record is None:
        node.count_failed_login(call.request.scope)
        raise refresh_tokens.invalid_token_error()
    successor = refresh_tokens.next_token(token, node.seal_secret)
    rotating = node.accounts.sessions.rotate(token, successor, record.expires_at)
    next_token = await blocking.await_result(rotating)
    if next_token is None:
        node.count_failed_login(call.request.scope)
        raise refresh_tokens.invalid_token_error()
    return _token_response(call, record, next_token)


def _key_of_refresh_token(
    accounts: Accounts, token: RefreshToken, now_ms: int
) -> KeyRecord | None:
    """Return the key of a refresh token's login session, or None if it is no longer valid."""
    session = accounts.sessions.get(token)
    record = None if session is None else accounts.by_id(session.key_id)
    if record is None or not record.is_usable(now_ms) or not accounts.has_active_user(record):
        return None
    return record


def _token_response(
    call: Call, record: KeyRecord, next_token: RefreshToken | None
) -> Json[TokenReply]:
    """Return a token that expires no later than its key, and the next refresh token."""
    node = call.node
    now_ms = node.wall.now_ms()
    lifetime = min(node.jwt_expiry, max(1, (record.expires_at - now_ms) // 1000))
    token = tokens.mint(
        node.signing_key,
        record.user_id,
        issued=now_ms // 1000,
        expires=now_ms // 1000 + lifetime,
        key_id=record.key_id,
        chain=None if next_token is None else refresh_tokens.session_mark(next_token.name),
    )
    text = UNSET if next_token is None else next_token.text
    return json_response(TokenReply(token, lifetime, text), headers=NO_STORE)
