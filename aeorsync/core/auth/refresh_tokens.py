"""Defines refresh tokens, with which a client stays logged in without its API key.

    aeor_r_660e8400e29b41d4 9f86d081884c7d65 0123…ef      ``aeor_r_`` and 64 hex digits
           |                |                |
           |                |                secret, 128 random bits
           |                login session, 64 random bits
           first half of the UUID of the API key

Each token can be used once, in exchange for the next token. A sequence of such tokens is a *login
session* (``chain`` in code and claims). The cluster stores one record per session, with the
digests of the current and the previous token. Only a holder of one of its tokens knows the name of
a session. A token that names a session but matches neither digest has therefore been used before.
Either its holder or the holder of the current token stole it, so the session is revoked.

    token                    result
    -----                    ------
    current                  valid, and replaced by the next token
    previous, within 60 s    valid again, and yields the same next token, because two programs may
                             refresh concurrently or the response may have been lost
    any other                reused: the session is revoked permanently

A browser stores the first token of its session in a cookie. That token is never rotated. Instead,
the session is extended while the browser uses it (`is_renewal_due`).

The previous token is valid only until the current token is first used. The next token is derived
from the current token and a cluster secret (`next_token`), so two nodes that receive concurrent
requests return the same token without communicating.
"""

import hmac
import re
from collections.abc import Sequence
from enum import Enum
from uuid import UUID

import msgspec
from blake3 import blake3
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import Digest, JsonRecord
from aeorsync.errors import UnauthorizedError

PREFIX = "aeor_r_"
LIFETIME_MS = 30 * 86_400_000
GRACE_MS = 60_000
RENEWAL_INTERVAL_MS = 86_400_000
"""How often a login session in a browser is prolonged while it is used."""
MAX_SESSIONS = 20
"""Maximum login sessions per key, counted separately for browsers. A new session evicts the least
recently refreshed one."""
SECRET_SIZE = 24  # bytes of the session's name and the first secret together
MAX_RECORD = 4096  # bytes of JSON

_TOKEN_PATTERN = re.compile(r"aeor_r_([0-9a-f]{16})([0-9a-f]{16})[0-9a-f]{32}\Z")
_CONTEXT = "aeorsync 2026 refresh token digest v1"
_NEXT_CONTEXT = "aeorsync 2026 refresh token successor v1"
_MARK_CONTEXT = "aeorsync 2026 refresh chain mark v1"


class RefreshToken(msgspec.Struct, frozen=True):
    """A refresh token as presented by its holder."""

    half: str  # first 16 hex digits of the UUID of the key
    chain: str  # names the login session, together with `half`; 16 hex digits
    text: str  # the complete token, which is secret

    @classmethod
    def parse(cls, text: str) -> RefreshToken:
        """Parse a token. A malformed token raises the same error as any invalid token."""
        if not (form := _TOKEN_PATTERN.match(text)):
            raise invalid_token_error()
        return cls(half=form[1], chain=form[2], text=text)

    @property
    def name(self) -> str:
        """The name of the record of its login session."""
        return f"{self.half}-{self.chain}"

    @property
    def digest(self) -> str:
        """The digest that a record keeps instead of the token, in hex."""
        return blake3(self.text.encode(), derive_key_context=_CONTEXT).hexdigest()

    def __repr__(self) -> str:
        return f"RefreshToken({PREFIX}{self.half}…)"


def first_token(key_id: UUID, secret: bytes) -> RefreshToken:
    """Return the first token of a new login session; ``secret`` is 24 random bytes."""
    return RefreshToken.parse(f"{PREFIX}{key_id.hex[:16]}{secret.hex()}")


def make_session_token(token: RefreshToken, secret: bytes) -> RefreshToken:
    """Return another token of the same login session; ``secret`` is 16 random bytes."""
    return RefreshToken.parse(f"{PREFIX}{token.half}{token.chain}{secret.hex()}")


def next_token(token: RefreshToken, secret: bytes) -> RefreshToken:
    """Return the token that replaces ``token``; all nodes of the cluster know ``secret``."""
    text = secret + token.text.encode()
    return make_session_token(token, blake3(text, derive_key_context=_NEXT_CONTEXT).digest(16))


def invalid_token_error() -> UnauthorizedError:
    """Return the error shared by all invalid tokens."""
    return UnauthorizedError("Invalid refresh token; log in with the API key again")


class LoginSession(JsonRecord, frozen=True, kw_only=True):
    """The record of a login session: of refresh tokens that replaced one another."""

    error_subject = "A record of refresh tokens"

    key_id: UUID  # the API key of the login; its rules and its expiry apply to the session
    current: Digest  # digest of the current token
    rotated_at: int  # when the previous token was first used; milliseconds since the Unix epoch
    expires_at: int  # when the current token expires; milliseconds since the Unix epoch
    # Digest of the previous token; None while the first one is current.
    previous: Digest | None = None
    is_revoked: bool = False  # whether the session was revoked, which cannot be undone
    # Whether a browser holds the token. The field is omitted for other sessions.
    in_browser: bool | UnsetType = UNSET


def session_mark(name: str) -> str:
    """Return the mark of a login session in bearer tokens, from the name of its record.

    The mark is a hash of 16 hex digits. It does not reveal the name, so a reader of a bearer token
    cannot get the session revoked with a made-up refresh token.
    """
    return blake3(name.encode(), derive_key_context=_MARK_CONTEXT).hexdigest(8)


class TokenStatus(Enum):
    """Whether a token of a login session is valid."""

    VALID = "valid"
    EXPIRED = "expired or revoked"
    REUSED = "reused"


def token_status(chain: LoginSession, token: RefreshToken, now_ms: int) -> TokenStatus:
    """Return the status of a token in the login session it names; see the table at the top."""
    if chain.is_revoked or now_ms >= chain.expires_at:
        return TokenStatus.EXPIRED
    digest = token.digest
    if hmac.compare_digest(digest, chain.current):
        return TokenStatus.VALID
    is_previous = chain.previous is not None and hmac.compare_digest(digest, chain.previous)
    if is_previous and abs(now_ms - chain.rotated_at) <= GRACE_MS:
        return TokenStatus.VALID
    return TokenStatus.REUSED


def begin_session(token: RefreshToken, key_id: UUID, now_ms: int, until_ms: int) -> LoginSession:
    """Return a new login session with its first token; ``until_ms`` is when its key expires."""
    return LoginSession(
        key_id=key_id,
        current=token.digest,
        rotated_at=now_ms,
        expires_at=min(now_ms + LIFETIME_MS, until_ms),
    )


def is_renewal_due(chain: LoginSession, now_ms: int) -> bool:
    """Whether to prolong a login session that a browser uses; it keeps its first token."""
    return not chain.is_revoked and now_ms - chain.rotated_at > RENEWAL_INTERVAL_MS


def rotate(
    chain: LoginSession, old: RefreshToken, new: RefreshToken, now_ms: int, until_ms: int
) -> LoginSession:
    """Return the login session after the valid token ``old`` was replaced by ``new``.

    ``until_ms`` is when its key expires. Returns ``chain`` itself where ``old`` was replaced by
    ``new`` before.
    """
    if (chain.previous, chain.current) == (old.digest, new.digest):
        return chain
    renewed = begin_session(new, chain.key_id, now_ms, until_ms)
    # Using the previous token again does not extend the time in which it is valid.
    is_again = old.digest == chain.previous
    rotated_at = chain.rotated_at if is_again else now_ms
    return replace(renewed, previous=old.digest, rotated_at=rotated_at)


def merge_records(versions: Sequence[LoginSession]) -> LoginSession:
    """Merge versions of a session record that several nodes changed concurrently.

    Nodes that received the same token all returned the same next token. Any other difference means
    that a token was reused, and the session is revoked.
    """
    joined = replace(
        versions[0],
        rotated_at=min(chain.rotated_at for chain in versions),
        expires_at=min(chain.expires_at for chain in versions),
    )
    if len({(chain.previous, chain.current, chain.is_revoked) for chain in versions}) == 1:
        return joined
    return replace(joined, is_revoked=True)
