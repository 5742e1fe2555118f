"""Positions in the history of the tree, as clients hold them between two requests.

    a caller without rules    gets a root in hex, a cursor, or the number of a feed row
    a caller with rules       gets the same, encrypted

A root names all files, a row number counts all changes, and a cursor may hold a path that the
caller may not know. Encrypted, a position tells only that something changed: equal positions have
equal texts. It can be decrypted only under the rules it was made for, so a caller whose rules
changed starts again.

AES-SIV encrypts without a nonce, under a key derived from the cluster's. PyNaCl has no AES-SIV,
and clients keep encrypted positions when a node is upgraded, so this module alone uses
`cryptography`. Cursors: `core.replication.cursors`.
"""

from dataclasses import dataclass
from typing import TypeVar

import msgspec
from blake3 import blake3
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from aeorsync.core.auth.access import Access
from aeorsync.core.replication.cursors import Cursor
from aeorsync.storage.store.base import Head

T = TypeVar("T")

_CONTEXT = "aeorsync 2026 places of readers whom rules bind v1"
_KEY_SIZE = 64
_BLOCK, _KEY_BLOCK = 64, 512
"""A position is padded to a multiple of so many bytes, the second if it holds a path, so that its
length does not tell that of the path."""
_MAX_TEXT = 32_768


class FeedPosition(msgspec.Struct, frozen=True, array_like=True):
    """The position of a client that reads changes."""

    cursor: Cursor
    exact: bool  # whether the client has exactly one revision of the tree, not the sum of pages


class _Row(msgspec.Struct, frozen=True, array_like=True):
    """The number of a row of the feed, and the epoch in which it was numbered."""

    seq: int
    epoch: int


_encode = msgspec.msgpack.Encoder().encode


@dataclass(frozen=True, slots=True)
class FeedPositions:
    """Encrypts positions for one caller, and decrypts those that the caller sends back."""

    secret: bytes  # 32 bytes, the same on every node of the cluster
    access: Access

    def root(self, root: str) -> str:
        """Return a root in hex: plain, or keyed so that the caller can only compare it."""
        if self.access.is_everything:
            return root
        keyed = blake3(b"root\0" + self.access.digest, key=blake3(self._key()).digest())
        return keyed.update(root.encode()).hexdigest()

    def encrypt_position(self, place: FeedPosition) -> str:
        """Encrypt a position in the changes; returns hex digits."""
        return self._encrypt(b"place", _encode(place), _KEY_BLOCK if place.cursor.key else _BLOCK)

    def open_place(self, text: str) -> FeedPosition | None:
        """Decrypt a position in the changes; None if ``text`` is no such position."""
        return _decode(self._open(b"place", text), FeedPosition)

    def at(self, head: Head, epoch: int) -> str:
        """Return the position, as the caller may see it, of a client that has all of a head.

        ``epoch`` is that of the database in which ``head.seq`` was numbered.
        """
        if self.access.is_everything:
            return head.root.hex()
        return self.encrypt_position(FeedPosition(Cursor(epoch, head.seq), exact=True))

    def encrypt_row(self, seq: int, epoch: int) -> str:
        """Encrypt the number of a row of the feed; returns hex digits."""
        return self._encrypt(b"row", _encode(_Row(seq, epoch)), 32)

    def open_row(self, text: str) -> tuple[int, int] | None:
        """Decrypt the number of a row, and its epoch; None if ``text`` is no such number."""
        row = _decode(self._open(b"row", text), _Row)
        return None if row is None else (row.seq, row.epoch)

    def seal(self, purpose: bytes, position: object) -> str:
        """Encrypt a position of another kind; returns hex digits."""
        return self._encrypt(purpose, _encode(position), _BLOCK)

    def open_sealed(self, purpose: bytes, text: str, shape: type[T]) -> T | None:
        """Decrypt what `seal` returned for the same purpose; None if ``text`` is nothing of it."""
        return _decode(self._open(purpose, text), shape)

    def _encrypt(self, purpose: bytes, data: bytes, block: int) -> str:
        padded = data + b"\x80" + b"\0" * (-(len(data) + 1) % block)
        return AESSIV(self._key()).encrypt(padded, [purpose, self.access.digest]).hex()

    def _open(self, purpose: bytes, text: str) -> bytes | None:
        if not text or len(text) > _MAX_TEXT:
            return None
        try:
            sealed = bytes.fromhex(text)
            padded = AESSIV(self._key()).decrypt(sealed, [purpose, self.access.digest])
        except (ValueError, InvalidTag):
            return None
        return padded.rstrip(b"\0")[:-1]

    def _key(self) -> bytes:
        return blake3(self.secret, derive_key_context=_CONTEXT).digest(_KEY_SIZE)


def _decode(data: bytes | None, shape: type[T]) -> T | None:
    return None if data is None else msgspec.msgpack.decode(data, type=shape)
