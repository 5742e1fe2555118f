"""Lets two machines that know the same short code agree on a secret (SPAKE2).

Each side sends one message, which cannot be used to test guesses offline. An attacker without the
code learns only from the response to data encrypted with the wrong secret, which allows one guess
per exchange. One call takes about 40 ms of pure Python, so a node runs it in a thread.
"""

from collections.abc import Callable
from typing import Final

from blake3 import blake3
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from aeorsync.core.auth.codes import InvitationCode
from aeorsync.errors import BadRequestError

MESSAGE_SIZE: Final = 33  # bytes
_GUEST: Final = b"aeorsync 2026 who has a code"
_HOST: Final = b"aeorsync 2026 who made the code"
_TO_HOST: Final = "aeorsync 2026 code exchange, to who made the code"
_TO_GUEST: Final = "aeorsync 2026 code exchange, to who has the code"

Randomness = Callable[[int], bytes]


class SharedSecret:
    """The shared secret of an exchange with matching codes: one key for each direction."""

    def __init__(self, common: bytes, *, is_host: bool, random: Randomness) -> None:
        keys = [blake3(common, derive_key_context=way).digest() for way in (_TO_HOST, _TO_GUEST)]
        theirs, ours = keys if is_host else reversed(keys)
        self._ours = SecretBox(ours)
        self._theirs = SecretBox(theirs)
        self._random = random

    def encrypt(self, plain: bytes) -> bytes:
        """Encrypt a message that only the other side can decrypt."""
        return bytes(self._ours.encrypt(plain, self._random(SecretBox.NONCE_SIZE)))

    def decrypt(self, sealed: bytes) -> bytes | None:
        """Decrypt a message from the other side. Return None if it used a different code."""
        try:
            return self._theirs.decrypt(sealed)
        except CryptoError, ValueError:  # wrong key, or too short
            return None


class KeyExchange:
    """One side of an exchange; it is used once."""

    def __init__(self, code: InvitationCode, *, is_host: bool, random: Randomness) -> None:
        """Start an exchange.

        ``is_host`` is true if this side created the code. ``random`` returns the given number of
        random bytes.
        """
        # Imported late, because it computes tables for 170 ms and only codes need it.
        from spake2 import SPAKE2_A, SPAKE2_B  # type: ignore[import-untyped]  # noqa: PLC0415

        side = SPAKE2_B if is_host else SPAKE2_A
        self._side = side(str(code).encode(), idA=_GUEST, idB=_HOST, entropy_f=random)
        self._is_host = is_host
        self._random = random
        self.message: bytes = self._side.start()  # for the other side

    def derive_secret(self, message: bytes) -> SharedSecret:
        """Derive the shared secret from the other side's message."""
        if len(message) != MESSAGE_SIZE:
            raise BadRequestError(f"a code exchange message must have {MESSAGE_SIZE} bytes")
        try:
            common = self._side.finish(message)
        except Exception as error:  # the library has many kinds, and some are bare `Exception`
            raise BadRequestError("the code exchange message is invalid") from error
        return SharedSecret(common, is_host=self._is_host, random=self._random)
