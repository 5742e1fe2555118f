"""Encrypts answers to writes, which the node keeps for clients that repeat a request.

A client may give a write an *id*, and repeat the request with the same id when no answer came. The
node then returns the answer it has kept. The name of the record and the key that encrypts it are
derived from the id and its sender. So nobody can find or read an answer without the id, not even
in the database. That matters because an answer may contain a new API key.
"""

from dataclasses import dataclass
from typing import Final

import msgspec
import zstandard
from blake3 import blake3
from nacl.bindings import (
    crypto_aead_chacha20poly1305_ietf_decrypt,
    crypto_aead_chacha20poly1305_ietf_encrypt,
)
from nacl.exceptions import CryptoError

from aeorsync.errors import UNREADABLE

LIFE_MS: Final = 86_400_000
"""How long an answer is kept, unless too many newer ones replace it."""
NONCE_SIZE: Final = 12  # bytes
_CONTEXT: Final = "aeorsync 2026 remembered answer v1"
_NAME_SIZE: Final = 16
_LONG: Final = 4096
"""Records of at least this many bytes are compressed; answers to large batches repeat a lot."""
_PLAIN: Final = b"\0"
_PACKED: Final = b"\1"


class Answer(msgspec.Struct, frozen=True, array_like=True):
    """The answer to a write."""

    at_ms: int  # when the node answered, in milliseconds since the Unix epoch
    said: bytes  # digest of the request; another request with the same id is refused
    status: int
    fields: dict[str, str]  # header fields, without the length
    body: bytes


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Answer).decode


@dataclass(frozen=True, slots=True)
class AnswerKey:
    """The name and key of the record for one id of one sender."""

    name: bytes
    key: bytes

    @classmethod
    def of(cls, owner: bytes, text: str) -> "AnswerKey":
        """Derive name and key from an id; ``owner`` is 16 bytes that name its sender."""
        both = blake3(owner + text.encode(), derive_key_context=_CONTEXT).digest(_NAME_SIZE + 32)
        return cls(both[:_NAME_SIZE], both[_NAME_SIZE:])

    def seal(self, answer: Answer, nonce: bytes) -> bytes:
        """Return the encrypted record of an answer; ``nonce`` is `NONCE_SIZE` random bytes."""
        plain = _encode(answer)
        if len(plain) < _LONG:
            data = _PLAIN + plain
        else:
            data = _PACKED + zstandard.ZstdCompressor(1).compress(plain)
        return nonce + crypto_aead_chacha20poly1305_ietf_encrypt(data, None, nonce, self.key)

    def open(self, record: bytes, now_ms: int) -> Answer | None:
        """Return the answer that a record holds; None when it is damaged, or too old."""
        try:
            nonce, sealed = record[:NONCE_SIZE], record[NONCE_SIZE:]
            data = crypto_aead_chacha20poly1305_ietf_decrypt(sealed, None, nonce, self.key)
            is_packed = data[:1] == _PACKED
            plain = zstandard.ZstdDecompressor().decompress(data[1:]) if is_packed else data[1:]
            answer = _decode(plain)
        except (CryptoError, *UNREADABLE):
            return None
        return answer if abs(now_ms - answer.at_ms) <= LIFE_MS else None
