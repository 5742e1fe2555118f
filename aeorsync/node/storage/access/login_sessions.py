"""Stores login sessions. `core.auth.refresh_tokens` describes how they are renewed and ended.

/.aeordb-system/refresh/<half>-<chain>.json
"""

from concurrent.futures import Future
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth import refresh_tokens
from aeorsync.core.auth.refresh_tokens import LoginSession, RefreshToken, TokenStatus
from aeorsync.node.storage.access.json_records import RecordEditor, RecordSchema, RecordStore
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.runtime import randomness

SESSION_SCHEMA = RecordSchema(
    "refresh", LoginSession.from_json, refresh_tokens.merge_records, refresh_tokens.MAX_RECORD
)
SESSION_RETENTION_MS = 86_400_000
"""How long an expired login session is kept, since the clocks of nodes differ."""


class LoginSessions:
    """The login sessions of the cluster. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository) -> None:
        self.records = RecordStore(repository, SESSION_SCHEMA)

    def get(self, token: RefreshToken) -> LoginSession | None:
        """Return the login session that a token names, or None; the token may be invalid."""
        return self.records.get(token.name)

    def begin(
        self, key_id: UUID, until_ms: int, *, in_browser: bool = False
    ) -> Future[RefreshToken]:
        """Start a login session, evicting the least recently refreshed one at the session limit.

        ``until_ms`` is the expiry time of the key. The future returns the first refresh token.
        """
        token = refresh_tokens.first_token(
            key_id, randomness.token_bytes(refresh_tokens.SECRET_SIZE)
        )

        def operation(sessions: RecordEditor[LoginSession]) -> RefreshToken:
            _evict_oldest_sessions(sessions, key_id, in_browser=in_browser)
            session = refresh_tokens.begin_session(token, key_id, sessions.draft.now_ms, until_ms)
            if in_browser:
                session = replace(session, in_browser=True)
            sessions.put(token.name, session)
            return token

        return self.records.commit(operation)

    def rotate(
        self, token: RefreshToken, following: RefreshToken, until_ms: int
    ) -> Future[RefreshToken | None]:
        """Exchange a refresh token for the next one, or revoke the session if it was reused.

        For ``following``, see `core.auth.refresh_tokens.next_token`. ``until_ms`` is the expiry
        time of the key. The future returns the next token, or None if the token is invalid.
        """

        def operation(sessions: RecordEditor[LoginSession]) -> RefreshToken | None:
            now = sessions.draft.now_ms
            chain = sessions.get(token.name)
            if chain is None or chain.in_browser:
                return None
            what = refresh_tokens.token_status(chain, token, now)
            if what is TokenStatus.VALID:
                rotated = refresh_tokens.rotate(chain, token, following, now, until_ms)
                if rotated != chain:
                    sessions.put(token.name, rotated)
                return following
            if what is TokenStatus.REUSED:
                sessions.put(token.name, replace(chain, is_revoked=True))
            return None

        return self.records.commit(operation)

    def renew(self, token: RefreshToken, until_ms: int) -> Future[None]:
        """Extend a browser's login session if a renewal is due.

        The token must be valid. ``until_ms`` is the expiry time of the key.
        """

        def operation(sessions: RecordEditor[LoginSession]) -> None:
            now = sessions.draft.now_ms
            chain = sessions.get(token.name)
            if chain is not None and refresh_tokens.is_renewal_due(chain, now):
                renewed = refresh_tokens.begin_session(token, chain.key_id, now, until_ms)
                sessions.put(token.name, replace(renewed, in_browser=True))

        return self.records.commit(operation)

    def revoke(self, draft: Draft, token: RefreshToken) -> None:
        """Permanently revoke the login session of a valid token on all nodes."""
        sessions = self.records.edit(draft)
        if (session := sessions.get(token.name)) is not None:
            sessions.put(token.name, replace(session, is_revoked=True))

    def remove_all(self, draft: Draft, key_id: UUID) -> None:
        """Remove the login sessions of a key."""
        sessions = self.records.edit(draft)
        for name in sessions.names(key_id.hex[:16]):
            session = sessions.get(name)
            # The ids of two keys may have the same first half.
            if session is None or session.key_id == key_id:
                sessions.remove(name)

    def is_revoked(self, key_id: UUID, mark: str) -> bool:
        """Whether the login session of a key with this mark was revoked.

        False for an unknown session, since its record may not have arrived on this node yet.
        """
        found = self.records.all(key_id.hex[:16])
        return any(
            chain.is_revoked for name, chain in found if refresh_tokens.session_mark(name) == mark
        )


def _evict_oldest_sessions(
    sessions: RecordEditor[LoginSession], key_id: UUID, *, in_browser: bool
) -> None:
    """Delete a key's least recently refreshed login sessions to allow a new session.

    Browser sessions are counted separately, so that a program that logs in often cannot sign a
    person out. Revoked sessions are also counted separately. Otherwise, many logins would delete
    the record of a revocation, and the session's tokens would be accepted again.
    """
    live: list[tuple[int, str]] = []
    revoked: list[tuple[int, str]] = []
    for name in sessions.names(key_id.hex[:16]):
        chain = sessions.get(name)
        if chain is not None and chain.is_revoked:
            revoked.append((chain.rotated_at, name))
        elif chain is None or bool(chain.in_browser) is in_browser:
            live.append((0 if chain is None else chain.rotated_at, name))
    for group in (live, revoked):
        for _, name in sorted(group)[: max(0, len(group) + 1 - refresh_tokens.MAX_SESSIONS)]:
            sessions.remove(name)


def is_expired(chain: LoginSession | None, now_ms: int) -> bool:
    """Whether a login session can be deleted."""
    return chain is not None and now_ms - chain.expires_at > SESSION_RETENTION_MS
