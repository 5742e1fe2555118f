"""Signs and checks JSON web tokens: PyJWT handles their form, PyNaCl the Ed25519 signatures.

Imported only where a token is signed or checked, because PyJWT takes long to load: it imports
`cryptography` wherever that is installed, although nothing here uses it.
"""

from typing import Final, NoReturn

from jwt import PyJWS, PyJWTError
from jwt.algorithms import Algorithm
from nacl.bindings import crypto_sign, crypto_sign_BYTES
from nacl.exceptions import CryptoError
from nacl.signing import VerifyKey

ALGORITHM: Final = "EdDSA"


class _Ed25519(Algorithm):
    """Signs with a private key as libsodium has it (64 bytes), checks with a public one (32)."""

    def prepare_key(self, key: bytes) -> bytes:
        return key

    def sign(self, msg: bytes, key: bytes) -> bytes:
        return crypto_sign(msg, key)[:crypto_sign_BYTES]

    def verify(self, msg: bytes, key: bytes, sig: bytes) -> bool:
        try:
            VerifyKey(key).verify(msg, sig)
        except CryptoError:
            return False
        return True

    @staticmethod
    def to_jwk(*_: object, **__: object) -> NoReturn:
        raise NotImplementedError

    @staticmethod
    def from_jwk(jwk: object) -> NoReturn:
        raise NotImplementedError


# Begins without PyJWT's own algorithms, so no token can choose "none" or a shared secret.
_JWS: Final = PyJWS(algorithms=())
_JWS.register_algorithm(ALGORITHM, _Ed25519())


def sign(payload: bytes, private_key: bytes) -> str:
    """Return a token that carries ``payload``."""
    return _JWS.encode(payload, private_key, ALGORITHM, sort_headers=False)


def check(token: str, public_key: bytes) -> bytes:
    """Return the payload of a token; ValueError if this key and algorithm did not sign it."""
    try:
        payload: bytes = _JWS.decode(token, public_key, [ALGORITHM])
    except PyJWTError as error:
        raise ValueError("the token is malformed, or not signed by this key") from error
    return payload
