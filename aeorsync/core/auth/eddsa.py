"""Signs and verifies JSON web tokens, with PyJWT for the format and PyNaCl for Ed25519.

Import this module only where a token is signed or verified. PyJWT is slow to load, because it
imports `cryptography` if that is installed, although this module does not use it.
"""

from typing import Final, NoReturn

from jwt import Key, PyJWS, PyJWTError
from jwt.algorithms import Algorithm
from nacl.bindings import crypto_sign, crypto_sign_BYTES
from nacl.exceptions import CryptoError
from nacl.signing import VerifyKey

ALGORITHM: Final = "EdDSA"


class _Ed25519(Algorithm):
    """Signs with a 64-byte libsodium private key, and verifies with a 32-byte public key."""

    is_asymmetric = True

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
    key = Key.load(private_key, ALGORITHM, jws=_JWS)
    return _JWS.encode(payload, key, sort_headers=False)


def verify_token(token: str, public_key: bytes) -> bytes:
    """Verify a token and return its payload. Raises `ValueError` on a bad signature."""
    key = Key.load(public_key, ALGORITHM, jws=_JWS)
    try:
        payload: bytes = _JWS.decode(token, key, [ALGORITHM])
    except PyJWTError as error:
        raise ValueError("the token is malformed, or not signed by this key") from error
    return payload
