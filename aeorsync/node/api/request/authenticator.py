"""Authenticates the caller of a request and checks access to the endpoint.

    no bearer token                                          401
    a token that is forged, expired or from another cluster  401
    a key that is revoked, expired or unknown                401
    a token of scope ``sync`` outside /sync                  403
    not root where root is required                          403
    a key with rules where root is required                  403
    a node that was removed from the cluster                 403
    a node whose certificate was revoked                     403
    the console's cookie, sent by another page               403; 401 for reads
    auth disabled, called from another machine               403
    auth disabled, called from this machine                  root; on /sync a peer

The bearer token is an access token or the API key itself. It may also be sent as the HTTP Basic
password or, except on sync endpoints, as ``?token=``. Without one, the console's cookie is
accepted, but never for joining a cluster. In every case, the key's record defines the caller's
permissions on each path, and `api.request.permissions` enforces them. A token that names no key
and is not root's has no permissions.

With authentication disabled, only the loopback address protects the node. A web page can reach
that address through its own host name, so the request's host must also be a loopback host.
"""

import math
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from ipaddress import ip_address
from urllib.parse import parse_qs, urlsplit
from uuid import UUID

import msgspec
from starlette.types import Scope

from aeorsync.core.auth import api_keys, devices, people, tokens
from aeorsync.core.auth.access import EVERYTHING, NOTHING
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.refresh_tokens import (
    LoginSession,
    RefreshToken,
    TokenStatus,
    is_renewal_due,
    token_status,
)
from aeorsync.core.auth.tokens import ROOT, SYNC_SCOPE, Claims
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import SYSTEM
from aeorsync.errors import (
    UNKNOWN_KEY_MESSAGE,
    AeorError,
    BadRequestError,
    DeniedError,
    UnauthorizedError,
)
from aeorsync.node.api.request import credentials
from aeorsync.node.api.request.credentials import (
    caller_certificate,
    caller_node_id,
    caller_run_id,
    record_host,
)
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import Audience
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.node.storage.store.base import Change
from aeorsync.runtime import blocking

MAX_CACHED = 1024
_JOIN_PATH = b"/sync/join"
_HOST_AND_PORT = re.compile(r"(?:\[[0-9A-Fa-f:.]+\]|[^\[\]@:]+)(?::[0-9]*)?\Z")
"""Matches a host and optional port, with nothing else that a URL parser might skip."""
ANONYMOUS = Caller(UUID(int=(1 << 128) - 1), access=NOTHING)
"""The caller of an open endpoint."""

_PEER = Caller(ROOT, is_peer=True)
_ROOT = Caller(ROOT)


@dataclass(frozen=True, slots=True)
class _CachedKey:
    """The result of looking up one API key."""

    generation: int  # the `Authenticator`'s count of system namespace changes at the lookup
    record: KeyRecord | None  # the record of the key; None if there is none
    caller: Caller | None  # None if there is no record, or its rules cannot be read
    stale_at: float = math.inf  # when the first grant of a device expires, in ms since the epoch


@dataclass(frozen=True, slots=True)
class _RecentCaller:
    """The result of a successful check of a bearer token."""

    generation: int
    caller: Caller
    expires_at: float  # when its key, its token or a grant expires, in ms since the epoch


class _AuthCache:
    """Cached authentication results. The oldest entries are evicted first."""

    def __init__(self) -> None:
        self.claims = BoundedDict[str, Claims](MAX_CACHED)
        self.keys = BoundedDict[UUID | bytes, _CachedKey](MAX_CACHED)
        self.callers = BoundedDict[bytes, _RecentCaller](MAX_CACHED)  # by the token's digest
        self.login_sessions = BoundedDict[str, tuple[int, bool]](MAX_CACHED)
        self.cookies = BoundedDict[str, tuple[int, LoginSession | None]](MAX_CACHED)


class Authenticator:
    """Authenticates callers, and caches verified tokens and key records.

    *The cache is never stale*: token expiry is checked on each request, and a key record is
    reloaded after any change in the system namespace or to an item that a rule follows, and when
    one of its grants expires.
    """

    def __init__(self, node: Node, *, has_console: bool = True) -> None:
        self.node = node
        self._has_console = has_console
        self._cache = _AuthCache()
        self._generation = 0
        node.repository.watch_records(self._invalidate_cache, SYSTEM)
        node.repository.watch_private_folders(
            self._invalidate_cache
        )  # rules also grant their stores
        node.accounts.bindings.watch(lambda: self._invalidate_cache([]))

    async def authorize(self, scope: Scope, access: Audience) -> Caller:
        """Return the caller of a request, after checking that the caller may make it.

        Raises:
            UnauthorizedError: The bearer is missing or not valid.
            DeniedError: The caller may not use the endpoint.
            RemovedError: The caller is a node that was removed from the cluster.
            RevokedError: The caller is a node whose certificate was revoked.
            DuplicateNodeError: The caller is a copy of another node.
        """
        caller = await self._authenticate(scope, access)
        self._record_host(scope, caller)
        node_id = caller_node_id(scope) if caller.is_peer else None
        if node_id is not None:
            roster = self.node.member.roster
            roster.revocations.reject_if_revoked(node_id, caller_certificate(scope))
            await roster.reject_if_removed(node_id)
            run = caller_run_id(scope)
            # The recheck of an open event stream does not show that its client is alive. After a
            # power cut, the stream stays open until TCP gives up.
            is_new_request = "recheck" not in scope
            if run is not None:
                if is_new_request:
                    roster.duplicates.record_request(node_id, run)
                else:
                    roster.duplicates.reject_if_copy(node_id, run)
            if is_new_request:
                self.node.member.connections.record_incoming_request(node_id)
        return caller

    def find_recent_caller(self, scope: Scope) -> Caller | None:
        """Return what `authorize` would return for `Audience.USER`, if that needs no lookup."""
        try:
            text = _bearer_token(scope, in_query=False)
        except AeorError:
            return None
        caller = None if text is None else self._recent_caller(api_keys.digest(text))
        if caller is not None:
            self._record_host(scope, caller)
        return caller and _as_requested(scope, caller)

    def _recent_caller(self, digest: bytes) -> Caller | None:
        known = self._cache.callers.get(digest)
        if known is None or known.generation != self._generation:
            return None
        return known.caller if self.node.wall.now_ms() < known.expires_at else None

    def _record_host(self, scope: Scope, caller: Caller) -> None:
        if scope.get("scheme") == "https" and caller.is_root:
            record_host(scope, self.node.seen_hosts)

    async def _authenticate(self, scope: Scope, access: Audience) -> Caller:
        if self.node.is_auth_disabled:
            _require_loopback_request(scope)
        if access is Audience.OPEN:
            return ANONYMOUS
        if access is Audience.GUEST:
            return await self._authenticate_guest(scope)
        is_sync = scope["raw_path"].startswith(b"/sync/")
        if self.node.is_auth_disabled:
            return _PEER if is_sync else _ROOT
        text = _bearer_token(scope, in_query=access is not Audience.SYNC)
        if text is None:
            caller = await self._authenticate_console(scope, access)
        else:
            digest = api_keys.digest(text)
            caller = self._recent_caller(digest) or await self._authenticate_bearer(
                scope, text, digest, is_sync=is_sync
            )
        caller = _as_requested(scope, caller)
        if access is Audience.ROOT and not caller.is_root:
            raise DeniedError("Root access required")
        return caller

    async def _authenticate_bearer(
        self, scope: Scope, text: str, digest: bytes, *, is_sync: bool
    ) -> Caller:
        """Authenticate an API key or a token, and cache a result that holds on every route."""
        generation, expires_at = self._generation, math.inf
        if text.startswith(api_keys.PREFIX):
            caller = await self._authenticate_api_key(scope, text, digest)
            key = self._cache.keys.get(digest)
        else:
            claims = self._verify_token(text)
            caller = await self._authenticate_token(claims, is_sync=is_sync)
            if claims.scope is not None or claims.key_id is None:
                return caller
            key, expires_at = self._cache.keys.get(claims.key_id), claims.expires * 1000
        if key is not None and key.record is not None and key.caller is caller:
            expires_at = min(expires_at, key.record.expires_at, key.stale_at)
            recent = _RecentCaller(generation, caller, expires_at)
            self._cache.callers[digest] = recent
        return caller

    async def _authenticate_guest(self, scope: Scope) -> Caller:
        credentials.reject_cross_origin(scope)
        if self.node.is_auth_disabled:
            return _ROOT
        try:
            return await self._authenticate_cookie(scope)
        except UnauthorizedError:
            return ANONYMOUS

    async def _authenticate_console(self, scope: Scope, access: Audience) -> Caller:
        if access is Audience.SYNC or scope["raw_path"] == _JOIN_PATH:
            raise _no_bearer_error()
        caller = await self._authenticate_cookie(scope)
        credentials.require_same_origin(scope)
        return caller

    async def _authenticate_cookie(self, scope: Scope) -> Caller:
        """Authenticate a browser by the login session token in its cookie.

        Raises:
            UnauthorizedError: There is no such cookie, or its session has ended.
        """
        text = credentials.find_cookie_token(scope) if self._has_console else None
        if text is None:
            raise _no_bearer_error()
        token = RefreshToken.parse(text)
        sessions, now = self.node.accounts.sessions, self.node.wall.now_ms()
        generation, session = self._cache.cookies.get(text, (-1, None))
        if generation != self._generation:
            generation = self._generation
            session = await blocking.run(sessions.get, token)
            self._cache.cookies[text] = (generation, session)
        if (
            session is None
            or not session.in_browser
            or token_status(session, token, now) is not TokenStatus.VALID
        ):
            raise UnauthorizedError("You are not signed in any more")
        record, caller = await self.require_key(session.key_id)
        if is_renewal_due(session, now):
            sessions.renew(token, record.expires_at)  # runs in the background
        return replace(caller, session=token)

    async def _authenticate_token(self, claims: Claims, *, is_sync: bool) -> Caller:
        if claims.scope == SYNC_SCOPE and not is_sync:
            raise DeniedError("Token scope 'sync' cannot access this endpoint")
        if claims.key_id is None:
            access = EVERYTHING if claims.is_root else NOTHING
            return Caller(claims.subject, claims.is_peer, access=access)
        key_id = claims.key_id
        record, caller = await self.require_key(key_id)
        if record.user_id != claims.subject or await self._is_logged_out(key_id, claims.chain):
            raise UnauthorizedError("Invalid or expired token")
        is_peer = claims.is_peer and caller.access.is_unrestricted
        return replace(caller, is_peer=True) if is_peer else caller

    async def _authenticate_api_key(self, scope: Scope, text: str, digest: bytes) -> Caller:
        """Authenticate an API key. An invalid key counts as a failed login."""
        try:
            _, caller = await self._require_valid_key(
                digest, lambda: self.node.accounts.find(text), text
            )
        except UnauthorizedError:
            self.node.count_failed_login(scope)
            raise
        return caller

    def require_key(self, key_id: UUID) -> Awaitable[tuple[KeyRecord, Caller]]:
        """Return the record and the caller of a key, or raise `UnauthorizedError`."""
        return self._require_valid_key(key_id, lambda: self.node.accounts.by_id(key_id))

    async def _require_valid_key(
        self, name: UUID | bytes, find: Callable[[], KeyRecord | None], sent_key: str = ""
    ) -> tuple[KeyRecord, Caller]:
        """Return the record of a currently valid key, and the corresponding caller.

        ``sent_key`` is the key itself, if the caller sent it. ``name`` is then its digest.
        """
        known, now = self._cache.keys.get(name), self.node.wall.now_ms()
        if known is None or known.generation != self._generation or now >= known.stale_at:
            known = await blocking.run(self._look_up_key, self._generation, find, sent_key)
            self._cache.keys[name] = known
            if sent_key and known.record and known.caller:  # transfers check it again by its id
                by_id = replace(known, caller=replace(known.caller, secret=b""))
                self._cache.keys[known.record.key_id] = by_id
        record = known.record
        if record is None:
            raise UnauthorizedError(UNKNOWN_KEY_MESSAGE)
        if not record.is_usable(now):
            raise UnauthorizedError("The API key was revoked or has expired")
        if known.caller is None:
            # Without its rules, the key would allow everything.
            raise DeniedError("This node cannot apply the rules of this API key")
        return record, known.caller

    async def _is_logged_out(self, key_id: UUID, session: str | None) -> bool:
        """Whether the login session that a token belongs to was revoked."""
        if session is None:
            return False
        generation, is_revoked = self._cache.login_sessions.get(session, (-1, False))
        if generation != self._generation:
            generation = self._generation
            is_revoked = await blocking.run(
                self.node.accounts.sessions.is_revoked, key_id, session
            )
            self._cache.login_sessions[session] = (generation, is_revoked)
        return is_revoked

    def _look_up_key(
        self, generation: int, find: Callable[[], KeyRecord | None], sent_key: str
    ) -> _CachedKey:
        record = find()
        # Read before the access, so that a grant that expires in between causes a reload.
        grants = () if record is None else self.node.accounts.valid_grants(record)
        try:
            access = None if record is None else self.node.accounts.access(record)
        except BadRequestError:
            return _CachedKey(generation, record, None)
        if record is None or access is None:
            return _CachedKey(
                generation, None, None
            )  # a key whose user was deleted counts as revoked
        caller = Caller(
            record.user_id,
            key_id=record.key_id,
            access=access,
            ancestor_key_id=self.node.accounts.find_ancestor_key_id(record),
            secret=api_keys.derive_holder_secret(sent_key) if sent_key else b"",
            login=record.login or None,
            is_sso=bool(record.is_sso),
            top_grant=record.top_grant or None,
            granted_folders={grant.key_id: devices.folder_of(grant) for grant in grants},
        )
        if any(map(people.makes_administrator, grants)):
            at_home = msgspec.structs.replace(record, is_home=True)
            caller = replace(caller, home_access=self.node.accounts.access(at_home) or NOTHING)
        stale_at = min((one.expires_at for one in grants), default=math.inf)
        return _CachedKey(generation, record, caller, stale_at)

    def _verify_token(self, token: str) -> Claims:
        now = self.node.wall.now_ms() // 1000
        claims = self._cache.claims.get(token)
        if claims is None or claims.expires + tokens.LEEWAY <= now:
            claims = tokens.verify(self.node.signing_key, token, now)
            if claims.scope not in {None, SYNC_SCOPE}:
                # An unknown scope was meant to limit the token, so it must not allow everything.
                raise UnauthorizedError("Invalid or expired token")
            self._cache.claims[token] = claims
        return claims

    def _invalidate_cache(self, _: list[Change]) -> None:
        self._generation += 1


def _as_requested(scope: Scope, caller: Caller) -> Caller:
    """Return an administrator as an ordinary person, if the request has `wire.headers.HOME`."""
    if caller.home_access and (b"aeorsync-home", b"1") in scope["headers"]:
        return replace(caller, access=caller.home_access, access_outside_home=caller.access)
    return caller


def query_token(query: bytes) -> str | None:
    """Return the token in a query string; None if there is none."""
    if b"token=" not in query:
        return None
    values = parse_qs(query.decode("latin-1")).get("token")
    return values[-1] if values else None


def _bearer_token(scope: Scope, *, in_query: bool) -> str | None:
    """Return the bearer token of a request, or None.

    An Authorization header without a usable token is rejected.
    """
    if headers := header_values(scope, b"authorization"):
        kind, _, text = headers[-1].partition(b" ")
        if kind.lower() == b"bearer" and text:
            return text.strip().decode("latin-1")
        if kind.lower() == b"basic":
            if scope["raw_path"].startswith(credentials.DAV_PREFIXES):
                credentials.reject_active_content(scope)
            else:
                credentials.require_same_origin(scope, or_program=True)
            return _read_app_password(text)
    else:
        return query_token(scope["query_string"]) if in_query else None
    raise _no_bearer_error()


def _read_app_password(text: bytes) -> str:
    password = credentials.read_password(text)
    if not password.startswith((api_keys.PREFIX, "eyJ")):  # neither a key nor a token
        raise UnauthorizedError(
            "apps need an app password or an API key, not the password of your account; "
            "create one under Settings in the web console"
        )
    return password


def _no_bearer_error() -> UnauthorizedError:
    return UnauthorizedError("Missing or invalid Authorization header")


def _require_loopback_request(scope: Scope) -> None:
    """Reject a request that may come from a web page served by another machine."""
    fields = scope["headers"]
    hosts = [f"//{value.decode('latin-1')}" for name, value in fields if name == b"host"]
    origins = [value.decode("latin-1") for name, value in fields if name == b"origin"]
    if not hosts or not all(map(_is_loopback, (*hosts, *origins))):
        text = "auth is disabled: use localhost or a loopback address, from this machine"
        raise DeniedError(text)


def _is_loopback(url: str) -> bool:
    try:
        parts = urlsplit(url)
        name = parts.hostname or ""
        if not _HOST_AND_PORT.match(parts.netloc):
            return False
        return name == "localhost" or ip_address(name).is_loopback
    except ValueError:
        return False
