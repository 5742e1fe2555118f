"""Bearer tokens: JWTs signed with the cluster's Ed25519 key.

Every node of a cluster holds the same 32-byte seed, so each can check what any other signed.

    claim     type                 meaning
    -----     ----                 -------
    sub       UUID                 the user of the token; the nil UUID is root
    iss       "aeordb"             exactly
    iat exp   whole seconds        issued, expires
    scope     "sync" or absent     with root: a peer of the cluster, and nothing else
    key_id    UUID or absent       the API key whose rules limit the bearer
    chain     16 hex or absent     the login session it belongs to

All refusals carry the same text, so a client never learns why a token is refused. The current time
is an argument.
"""

import base64
import re
from dataclasses import dataclass, field
from typing import Literal
from uuid import UUID

import msgspec
from blake3 import blake3
from nacl.bindings import crypto_sign_seed_keypair

from aeorsync.errors import DECODE_ERRORS, BadRequestError, UnauthorizedError

ROOT = UUID(int=0)
SYNC_SCOPE = "sync"

SEED_SIZE = 32  # bytes
MAX_TOKEN = 4096  # characters
LEEWAY = 60  # seconds that clocks may differ before an expired token is refused

_TOKEN_PATTERN = re.compile(r"[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\Z")


@dataclass(frozen=True, slots=True)
class SigningKey:
    """The cluster's signing key. Its seed is enough to sign tokens for any user and node."""

    seed: bytes = field(repr=False)  # 32 secret bytes, never printed
    _private: bytes = field(init=False, repr=False, compare=False)
    _public: bytes = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        if len(self.seed) != SEED_SIZE:
            raise BadRequestError(f"A signing key has {SEED_SIZE} bytes.")
        public, private = crypto_sign_seed_keypair(self.seed)
        object.__setattr__(self, "_private", private)
        object.__setattr__(self, "_public", public)

    @classmethod
    def from_text(cls, text: str) -> SigningKey:
        """Parse a key from its seed in standard base64."""
        try:
            seed = base64.b64decode(text.strip(), validate=True)
        except ValueError as error:
            raise BadRequestError("A signing key must be base64.") from error
        return cls(seed)

    @classmethod
    def from_file(cls, text: str) -> SigningKey:
        """Parse a key file: a line for `from_text`, optionally followed by a fingerprint."""
        seed, _, rest = text.strip().partition("\n")
        key = cls.from_text(seed)
        if rest.strip() and rest.split() != ["check", key.fingerprint]:
            raise BadRequestError("The signing key does not match the check beside it.")
        return key

    def to_file(self) -> str:
        """Serialize the key for `from_file`. The result is a secret."""
        return f"{self.to_text()}\ncheck {self.fingerprint}\n"

    def to_text(self) -> str:
        """Return the seed in standard base64, 44 characters; a secret."""
        return base64.b64encode(self.seed).decode()

    @property
    def fingerprint(self) -> str:
        """16 hex digits that identify the key to users without revealing it."""
        context = "aeorsync 2026 key fingerprint for people"
        return blake3(self.seed, derive_key_context=context).hexdigest(8)

    def sign(self, claims: object) -> str:
        """Return a token with ``claims``: `Claims`, or anything else that encodes as an object."""
        # PyJWT takes long to load, and a node starts, and serves API keys, without it.
        from aeorsync.core.auth import eddsa  # noqa: PLC0415

        return eddsa.sign(msgspec.json.encode(claims), self._private)

    def verify_signature(self, token: str) -> Claims:
        """Verify a token's signature and return its claims, without checking expiry.

        Raises `ValueError` if this key did not sign the token.
        """
        from aeorsync.core.auth import eddsa  # noqa: PLC0415

        return _decode(eddsa.verify_token(token, self._public))


class Claims(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The claims of a token."""

    subject: UUID = msgspec.field(name="sub")  # the user; `ROOT` is root
    issuer: Literal["aeordb"] = msgspec.field(name="iss")  # always `aeordb`
    issued: int = msgspec.field(name="iat")  # seconds since the Unix epoch
    expires: int = msgspec.field(name="exp")  # seconds since the Unix epoch
    scope: str | None = None  # `sync` for a peer, or absent; other values mean nothing
    key_id: UUID | None = None  # the API key whose rules limit the bearer
    # Mark of the login session it belongs to; revoking the session ends the token.
    chain: str | None = None
    # Always absent: a token that is meant for another service is refused.
    audience: None = msgspec.field(name="aud", default=None)

    @property
    def is_root(self) -> bool:
        """Whether the subject is root; a peer is, too."""
        return self.subject == ROOT

    @property
    def is_peer(self) -> bool:
        """Whether this is a node of the cluster."""
        return self.is_root and self.scope == SYNC_SCOPE


_decode = msgspec.json.Decoder(Claims).decode


def mint(  # one parameter per claim
    key: SigningKey,
    subject: UUID,
    *,
    issued: int,
    expires: int,
    scope: str | None = None,
    key_id: UUID | None = None,
    chain: str | None = None,
) -> str:
    """Return a token; ``issued`` and ``expires`` are seconds since the Unix epoch."""
    claims = Claims(
        subject=subject,
        issuer="aeordb",
        issued=issued,
        expires=expires,
        scope=scope,
        key_id=key_id,
        chain=chain,
    )
    return key.sign(claims)


def verify(key: SigningKey, token: str, now: int) -> Claims:
    """Return the claims of ``token``, if ``key`` signed it and it has not expired.

    ``token`` comes without ``Bearer``, and is valid for `LEEWAY` seconds after it expires; ``now``
    is in seconds since the Unix epoch. Every other token gets an `UnauthorizedError` with the same
    text.
    """
    # Length and form are checked first: a crafted token could make the decoding below slow.
    if len(token) > MAX_TOKEN or not _TOKEN_PATTERN.match(token):
        raise _invalid_token_error()
    try:
        claims = key.verify_signature(token)
    except DECODE_ERRORS as error:
        raise _invalid_token_error() from error
    if claims.expires + LEEWAY <= now:
        raise _invalid_token_error()
    return claims


def _invalid_token_error() -> UnauthorizedError:
    return UnauthorizedError("Invalid or expired token")
