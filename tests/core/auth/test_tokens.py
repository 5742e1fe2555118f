"""A token is accepted only if this key signed it, its format is exact and it has not expired."""

import base64
import json
from typing import Any
from uuid import UUID

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from aeorsync.core.auth import tokens
from aeorsync.core.auth.tokens import ROOT, Claims, SigningKey
from aeorsync.errors import BadRequestError, UnauthorizedError

KEY = SigningKey(bytes(range(32)))
OTHER = SigningKey(bytes(32))
USER = UUID("660e8400-e29b-41d4-a716-446655440000")
NOW = 1_700_000_000
CLAIMS: dict[str, Any] = {"sub": str(USER), "iss": "aeordb", "iat": NOW, "exp": NOW + 300}


PRIVATE = Ed25519PrivateKey.from_private_bytes(KEY.seed)


def _sign(claims: object, headers: dict[str, Any] | None = None) -> str:
    return jwt.PyJWS().encode(
        json.dumps(claims).encode(), jwt.Key.load(PRIVATE, "EdDSA"), headers=headers
    )


WRONG = {
    "iss": ["AeorDB", ["aeordb"]],
    "exp": [NOW + 300.0, float("inf"), str(NOW + 300), True, None, NOW - 60],
    "iat": [NOW + 0.0, False],
    "sub": ["root", f"share:{USER}", "", 0],
    "aud": ["somebody"],
    "scope": [["sync"]],
    "key_id": ["x"],
}


def _part(value: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(value).encode()).rstrip(b"=").decode()


@pytest.mark.parametrize(
    ("issued", "scope", "key_id"), [(0, None, None), (NOW, "sync", USER), (2**33, "other", ROOT)]
)
def test_minted_token_verifies_with_the_same_claims(
    issued: int, scope: str | None, key_id: UUID
) -> None:
    terms = {"issued": issued, "expires": issued + 1, "scope": scope, "key_id": key_id}
    claims = tokens.verify(KEY, tokens.mint(KEY, USER, **terms), issued)
    assert claims == Claims(subject=USER, issuer="aeordb", **terms)


def test_token_has_the_wire_format() -> None:
    token = tokens.mint(KEY, ROOT, issued=NOW, expires=NOW + 300, scope="sync")
    head, body, _ = (part + "=" * (-len(part) % 4) for part in token.split("."))
    assert json.loads(base64.urlsafe_b64decode(head)) == {"typ": "JWT", "alg": "EdDSA"}
    assert json.loads(base64.urlsafe_b64decode(body)) == {
        "sub": "00000000-0000-0000-0000-000000000000",
        "iss": "aeordb",
        "iat": NOW,
        "exp": NOW + 300,
        "scope": "sync",
    }


def test_released_nodes_accept_our_tokens_and_we_accept_theirs() -> None:
    terms: dict[str, Any] = {"scope": "sync", "key_id": USER, "chain": "0123456789abcdef"}
    theirs = (
        "eyJ0eXAiOiJKV1QiLCJhbGciOiJFZERTQSJ9."
        "eyJzdWIiOiI2NjBlODQwMC1lMjliLTQxZDQtYTcxNi00NDY2NTU0NDAwMDAiLCJpc3MiOiJhZW9yZGIiLCJpYXQi"
        "OjE3MDAwMDAwMDAsImV4cCI6MTcwMDAwMDMwMCwic2NvcGUiOiJzeW5jIiwia2V5X2lkIjoiNjYwZTg0MDAtZTI5"
        "Yi00MWQ0LWE3MTYtNDQ2NjU1NDQwMDAwIiwiY2hhaW4iOiIwMTIzNDU2Nzg5YWJjZGVmIn0."
        "8eFQtnHX3OetmNgsIK5-HL_-FUFuYTaF-kdXs3-DMTZVE8MAnpP6DeBIx36QQXzGlgHeUi6Coj1-hOvwG_mKAA"
    )
    assert tokens.mint(KEY, USER, issued=NOW, expires=NOW + 300, **terms) == theirs
    assert tokens.verify(KEY, theirs, NOW).chain == terms["chain"]
    assert tokens.verify(KEY, _sign(CLAIMS), NOW).subject == USER  # made by another library


@pytest.mark.parametrize(
    "claims",
    [
        *({name: value for name, value in CLAIMS.items() if name != left} for left in CLAIMS),
        *(CLAIMS | {name: value} for name, values in WRONG.items() for value in values),
        *([], "text", None),
    ],
)
def test_a_signed_token_with_other_claims_is_refused(claims: object) -> None:
    with pytest.raises(UnauthorizedError, match=r"^Invalid or expired token$"):
        tokens.verify(KEY, _sign(claims), NOW)


_HEAD, _BODY, _SIGNATURE = _sign(CLAIMS).split(".")


@pytest.mark.parametrize(
    "token",
    [
        "",
        ".",
        "..",
        "a.b.c",
        f"{_HEAD}.{_BODY}.",
        f"{_HEAD}.{_BODY}.{_SIGNATURE[:-4]}",
        f"{_HEAD}.{_BODY}.{_SIGNATURE}AAAA",
        f"{_HEAD}.{_BODY}",
        f" {_HEAD}.{_BODY}.{_SIGNATURE}",
        f"{_HEAD}.{_BODY}.{_SIGNATURE}\n",
        f"{_HEAD}.{_BODY}.{_SIGNATURE}.x",
        f"{_HEAD}.{_part(CLAIMS | {'sub': str(ROOT)})}.{_SIGNATURE}",
        f"{_part({'typ': 'JWT', 'alg': 'none'})}.{_BODY}.{_SIGNATURE}",
        f"{_part({'typ': 'JWT', 'alg': 'none'})}.{_BODY}.",
        f"{_part({'alg': 'ES256'})}.{_BODY}.{_SIGNATURE}",
        f"{_part({'alg': None})}.{_BODY}.{_SIGNATURE}",
        f"{_part([])}.{_BODY}.{_SIGNATURE}",
        _sign(CLAIMS, {"crit": ["b64"], "b64": False}),
        tokens.mint(OTHER, ROOT, issued=NOW, expires=NOW + 300),  # of another cluster
        jwt.encode(CLAIMS, jwt.Key.from_secret(PRIVATE.public_key().public_bytes_raw())),
        "é.é.é",
        "\ud800.a.b",
        "aeor_k_0123456789abcdef_" + "0" * 64,
        base64.urlsafe_b64encode(b"[" * 2700).decode() + ".AAAA.AAAA",
        base64.urlsafe_b64encode(b'{"a":' * 540).decode() + ".AAAA.AAAA",
        _sign(CLAIMS | {"note": "x" * 3000}),
    ],
)
def test_a_forged_or_malformed_token_is_refused(token: str) -> None:
    with pytest.raises(UnauthorizedError, match=r"^Invalid or expired token$"):
        tokens.verify(KEY, token, NOW)


@pytest.mark.parametrize("seed", [bytes(32), b"\xfb\xff" * 16])
def test_a_signing_key_survives_its_text_and_never_prints_its_seed(seed: bytes) -> None:
    key = SigningKey(seed)
    assert (len(key.to_text()), SigningKey.from_text(key.to_text() + "\n")) == (44, key)
    assert repr(key) == "SigningKey()"


def test_a_token_lives_a_minute_longer_than_it_says() -> None:
    token = tokens.mint(KEY, USER, issued=NOW, expires=NOW + 300)
    tokens.verify(KEY, token, NOW + 359)
    with pytest.raises(UnauthorizedError):
        tokens.verify(KEY, token, NOW + 360)


@pytest.mark.parametrize(
    ("subject", "scope", "is_root", "is_peer"),
    [
        (ROOT, None, True, False),
        (ROOT, "sync", True, True),
        (ROOT, "Sync", True, False),
        (USER, "sync", False, False),
        (USER, None, False, False),
    ],
)
def test_a_peer_is_root_with_the_sync_scope(
    subject: UUID, scope: str | None, *, is_root: bool, is_peer: bool
) -> None:
    token = tokens.mint(KEY, subject, issued=NOW, expires=NOW + 1, scope=scope)
    claims = tokens.verify(KEY, token, NOW)
    assert (claims.is_root, claims.is_peer) == (is_root, is_peer)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "has 32 bytes"),
        ("A" * 43, "must be base64"),
        ("A" * 44, "has 32 bytes"),
        ("é" * 44, "must be base64"),
        ("A" * 40 + "*" * 4, "must be base64"),
        ("-" * 44, "must be base64"),
        (OTHER.to_text() + f"\ncheck {KEY.fingerprint}", "does not match the check"),
    ],
)
def test_text_that_is_no_signing_key_is_refused_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(BadRequestError, match=reason):
        SigningKey.from_file(text)
