"""Encodes the positions in the change history that clients keep between requests.

    a caller without rules    receives a root hash in hex, a cursor, or a feed row number
    a caller with rules       receives the same values, encrypted

A root hash covers all files, a row number counts all changes, and a cursor may contain a path that
is hidden from the caller. An encrypted position reveals only that something changed, since equal
positions have equal ciphertexts. It can be decrypted only under the rules that it was issued for,
so a caller whose rules have changed must start over. If the caller reads only some folders, grants
elsewhere do not count.

AES-SIV encrypts without a nonce, using a key derived from the cluster's key. PyNaCl has no
AES-SIV, and clients keep encrypted positions across node upgrades, so this is the only module that
uses `cryptography`. For cursors, see `core.replication.cursors`.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

import msgspec
from blake3 import blake3
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from aeorsync.core.auth.access import Access
from aeorsync.core.encoders import encode_msgpack
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import ROOT, TreePath, ancestors
from aeorsync.core.replication.cursors import Cursor
from aeorsync.node.storage.store.base import Head

_KEY_CONTEXT = "aeorsync 2026 places of readers whom rules bind v1"
_KEY_SIZE = 64
_PADDING, _PATH_PADDING = 64, 512
"""Padding block sizes in bytes. A position that contains a path uses the second, so that its
length does not reveal the length of the path."""
_MAX_TEXT_LENGTH = 32_768
_MAX_FOLDERS_TRIED = 16


class FeedPosition(msgspec.Struct, frozen=True, array_like=True):
    """The position of a client that reads changes."""

    cursor: Cursor
    exact: bool  # whether the client has exactly one revision, rather than a mix of pages


class _FeedRow(msgspec.Struct, frozen=True, array_like=True):
    """The number of a row of the feed, and the epoch in which it was numbered."""

    seq: int
    epoch: int


@dataclass(frozen=True)
class FeedPositions:
    """Encrypts positions for one caller, and decrypts those that the caller sends back."""

    secret: bytes  # 32 bytes, the same on every node of the cluster
    access: Access
    folders: tuple[str, ...] = ()  # those that the caller reads; empty for the whole tree

    def continuing(self, text: str, path: TreePath) -> FeedPositions:
        """Return the positions of the folder above ``path`` for which ``text`` was issued."""
        if len(self.access.alternatives) > 1:
            for folder in [path, *ancestors(path), ROOT][-_MAX_FOLDERS_TRIED:]:
                positions = replace(self, folders=(folder,))
                position = positions.decrypt_position(text)
                if position is not None and positions.encrypt_position(position) == text:
                    return positions
        return self

    @cached_property
    def _rules_digest(self) -> bytes:
        access = self.access.for_folders(*self.folders) if self.folders else self.access
        return access.digest

    def mask_root(self, root: str) -> str:
        """Return a root hash in hex, keyed if the caller may only compare it for equality."""
        if self.access.is_unrestricted:
            return root
        keyed = blake3(b"root\0" + self.access.digest, key=content_hash(self._key()))
        return keyed.update(root.encode()).hexdigest()

    def encrypt_position(self, position: FeedPosition) -> str:
        """Encrypt a position in the changes; returns hex digits."""
        return self._encrypt(
            b"place", encode_msgpack(position), _PATH_PADDING if position.cursor.key else _PADDING
        )

    def decrypt_position(self, text: str) -> FeedPosition | None:
        """Decrypt a position in the change feed. Return None if ``text`` is invalid."""
        return _decode(self._decrypt(b"place", text), FeedPosition)

    def position_at_head(self, head: Head, epoch: int) -> str:
        """Return the encoded position of a client that is up to date with a head.

        ``epoch`` is the epoch of the database that assigned ``head.seq``.
        """
        if self.access.is_unrestricted:
            return head.root.hex()
        return self.encrypt_position(FeedPosition(Cursor(epoch, head.seq), exact=True))

    def encrypt_row(self, seq: int, epoch: int) -> str:
        """Encrypt the number of a row of the feed; returns hex digits."""
        return self._encrypt(b"row", encode_msgpack(_FeedRow(seq, epoch)), 32)

    def decrypt_row(self, text: str) -> tuple[int, int] | None:
        """Decrypt a feed row number and its epoch. Return None if ``text`` is invalid."""
        row = _decode(self._decrypt(b"row", text), _FeedRow)
        return None if row is None else (row.seq, row.epoch)

    def encrypt_value(self, purpose: bytes, position: object) -> str:
        """Encrypt a position of another kind; returns hex digits."""
        return self._encrypt(purpose, encode_msgpack(position), _PADDING)

    def decrypt_value[T](self, purpose: bytes, text: str, shape: type[T]) -> T | None:
        """Decrypt a result of `encrypt_value` for this purpose. Return None if it is invalid."""
        return _decode(self._decrypt(purpose, text), shape)

    def _encrypt(self, purpose: bytes, data: bytes, block: int) -> str:
        padded = data + b"\x80" + b"\0" * (-(len(data) + 1) % block)
        return AESSIV(self._key()).encrypt(padded, [purpose, self._rules_digest]).hex()

    def _decrypt(self, purpose: bytes, text: str) -> bytes | None:
        if not text or len(text) > _MAX_TEXT_LENGTH:
            return None
        # Clients have stored positions that older nodes issued for the whole tree.
        for digest in (self._rules_digest, self.access.digest):
            with suppress(ValueError, InvalidTag):
                padded = AESSIV(self._key()).decrypt(bytes.fromhex(text), [purpose, digest])
                return padded.rstrip(b"\0")[:-1]
        return None

    def _key(self) -> bytes:
        return blake3(self.secret, derive_key_context=_KEY_CONTEXT).digest(_KEY_SIZE)


def _decode[T](data: bytes | None, shape: type[T]) -> T | None:
    return None if data is None else msgspec.msgpack.decode(data, type=shape)
