"""Encrypts the responses to writes that a node stores for clients that retry a request.

A client may assign an *id* to a write and retry with the same id if it received no response. The
node then returns the stored response. The name of the record and its encryption key are derived
from the id and the sender. Without the id, nobody can find or read a response, even with access to
the database. This matters because a response may contain a new API key.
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

from aeorsync.core.encoders import encode_msgpack
from aeorsync.errors import DECODE_ERRORS

RETENTION_MS: Final = 86_400_000
"""How long a response is stored, unless newer responses evict it."""
NONCE_SIZE: Final = 12  # bytes
_CONTEXT: Final = "aeorsync 2026 remembered answer v1"
_NAME_SIZE: Final = 16
_COMPRESSION_THRESHOLD: Final = 4096
"""Records of at least this size are compressed. Responses to large batches are repetitive."""
_PLAIN: Final = b"\0"
_COMPRESSED: Final = b"\1"


class RecordedResponse(msgspec.Struct, frozen=True, array_like=True):
    """The stored response to a write."""

    at_ms: int  # time of the response, in milliseconds since the Unix epoch
    request_digest: bytes  # digest of the request; another request with the same id is refused
    status: int
    fields: dict[str, str]  # header fields, without the length
    body: bytes


_decode: Final = msgspec.msgpack.Decoder(RecordedResponse).decode


@dataclass(frozen=True, slots=True)
class ResponseKey:
    """The name and key of the record for one id of one sender."""

    name: bytes
    key: bytes

    @classmethod
    def derive(cls, owner: bytes, text: str) -> ResponseKey:
        """Derive the name and key from an id.

        ``owner`` is the 16-byte identifier of the sender.
        """
        both = blake3(owner + text.encode(), derive_key_context=_CONTEXT).digest(_NAME_SIZE + 32)
        return cls(both[:_NAME_SIZE], both[_NAME_SIZE:])

    def encrypt(self, response: RecordedResponse, nonce: bytes) -> bytes:
        """Encrypt a response into a record. ``nonce`` is `NONCE_SIZE` random bytes."""
        plain = encode_msgpack(response)
        if len(plain) < _COMPRESSION_THRESHOLD:
            data = _PLAIN + plain
        else:
            data = _COMPRESSED + zstandard.ZstdCompressor(1).compress(plain)
        return nonce + crypto_aead_chacha20poly1305_ietf_encrypt(data, None, nonce, self.key)

    def decrypt(self, record: bytes, now_ms: int) -> RecordedResponse | None:
        """Decrypt the response in a record. Return None if it is damaged or expired."""
        try:
            nonce, sealed = record[:NONCE_SIZE], record[NONCE_SIZE:]
            data = crypto_aead_chacha20poly1305_ietf_decrypt(sealed, None, nonce, self.key)
            is_packed = data[:1] == _COMPRESSED
            plain = zstandard.ZstdDecompressor().decompress(data[1:]) if is_packed else data[1:]
            response = _decode(plain)
        except (CryptoError, *DECODE_ERRORS):
            return None
        return response if abs(now_ms - response.at_ms) <= RETENTION_MS else None
