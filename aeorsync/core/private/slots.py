"""Key slots, each of which wraps a private folder's key for one passphrase.

    check ‖ wrap = argon2id(passphrase in NFC, salt and costs of `Kdf`)
    box          = XChaCha20-Poly1305(wrap, a random nonce, folder key)

All slots of a folder share the salt and costs, so one run of argon2id tries them all. ``check`` is
compared first. Without it, a node could craft a box that several passphrases open, and observe
which of them succeed.
"""

import base64
import hmac
import re
import unicodedata
from typing import Final, NamedTuple

import msgspec
from nacl.bindings import (
    crypto_aead_xchacha20poly1305_ietf_decrypt,
    crypto_aead_xchacha20poly1305_ietf_encrypt,
)
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id

from aeorsync.core.batches import batched
from aeorsync.core.private.keys import CONTEXT, FORMAT, KEY_SIZE, FolderKey
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError, ForgedError

PASSES: Final = 3
MEMORY: Final = 256 << 20
SALT_SIZE: Final = 16
NONCE_SIZE: Final = 24
GENERATED_SIZE: Final = 20
"""Random bytes in a generated passphrase."""
_MAX_PASSES: Final = 20
_MAX_MEMORY: Final = 1 << 30
_GENERATED: Final = re.compile(r"[a-z2-7]{4}(?:[- ]?[a-z2-7]{4}){7}", re.IGNORECASE | re.ASCII)


class Kdf(msgspec.Struct, frozen=True):
    """``kdf.json``: how passphrases become keys. Bytes are base64, here and in slots."""

    format: int
    key: str  # `FolderKey.id`
    salt: bytes
    passes: int = PASSES
    memory: int = MEMORY

    @classmethod
    def parse(cls, data: bytes) -> Kdf:
        """Parse the file. Costs that are too weak or too expensive are treated as forged."""
        try:
            number = msgspec.json.decode(data, type=dict[str, object]).get("format")
            if isinstance(number, int) and number > FORMAT:
                raise BadRequestError(
                    f"this private folder has format {number}, and this aeorsync knows {FORMAT};"
                    " upgrade it. Nothing was changed"
                )
            kdf = msgspec.json.decode(data, type=cls)
        except DECODE_ERRORS as error:
            raise ForgedError("its kdf.json cannot be read") from error
        is_sane = PASSES <= kdf.passes <= _MAX_PASSES and MEMORY <= kdf.memory <= _MAX_MEMORY
        if kdf.format != FORMAT or len(kdf.salt) != SALT_SIZE or not is_sane:
            raise ForgedError(
                "its kdf.json has key derivation parameters that aeorsync never writes"
            )
        return kdf

    def derive_keys(self, passphrase: str) -> PassphraseKeys:
        """Derive the keys of a passphrase. This takes about a second and `memory` bytes."""
        if _GENERATED.fullmatch(passphrase.strip()):  # copied from paper, in any case
            passphrase = _hyphenate_groups(re.sub(r"[-\s]", "", passphrase).lower())
        secret = unicodedata.normalize("NFC", passphrase).encode(errors="surrogateescape")
        try:
            both = argon2id.kdf(2 * KEY_SIZE, secret, self.salt, self.passes, self.memory)
        except (RuntimeError, MemoryError) as error:  # the other inputs were checked
            raise AeorError(
                f"not enough memory: a passphrase needs {self.memory >> 20} MiB for about a"
                " second. Free some memory or raise the limit of this process, then try again"
            ) from error
        return PassphraseKeys(both[:KEY_SIZE], both[KEY_SIZE:])


class PassphraseKeys(NamedTuple):
    """The keys that argon2id derives from a passphrase."""

    check: bytes
    wrap: bytes


class KeySlot(msgspec.Struct, frozen=True):
    """``keys/ID.json``."""

    check: bytes
    nonce: bytes
    box: bytes
    label: bytes  # encrypted name of the passphrase's owner

    @classmethod
    def wrap_key(
        cls, key: FolderKey, derived: PassphraseKeys, label: str, nonce: bytes
    ) -> KeySlot:
        """Return the slot of a passphrase; the nonce is random."""
        box = crypto_aead_xchacha20poly1305_ietf_encrypt(
            key.secret, CONTEXT.encode(), nonce, derived.wrap
        )
        return cls(derived.check, nonce, box, key.encrypt("label", label.encode()))

    def unwrap_key(self, derived: PassphraseKeys) -> FolderKey | None:
        """Return the folder's key; None if this is not the slot of that passphrase."""
        if not hmac.compare_digest(self.check, derived.check):
            return None
        try:
            secret = crypto_aead_xchacha20poly1305_ietf_decrypt(
                self.box, CONTEXT.encode(), self.nonce, derived.wrap
            )
        except (CryptoError, ValueError) as error:
            raise ForgedError("the slot of this passphrase was changed") from error
        return FolderKey(secret)


def passphrase_from_bytes(random: bytes) -> str:
    """Return a passphrase to write down, of `GENERATED_SIZE` random bytes."""
    return _hyphenate_groups(base64.b32encode(random).decode().lower())


def _hyphenate_groups(letters: str) -> str:
    return "-".join(batched(letters, 4))
