"""The key of a private folder, which encrypts names and content and selects chunk boundaries.

    body  = codec (u8) ‖ length (u24) ‖ bytes ‖ zeros, up to `padded_size`
    nonce = first 24 bytes of keyed BLAKE3(body)
    piece = length of box (u32) ‖ nonce ‖ box = XChaCha20-Poly1305(body)

The nonce depends only on the data. Crashes, cloned machines and concurrent writers therefore never
encrypt different data under the same nonce. Equal data yields equal pieces, so an interrupted
upload can resume and a moved file is not uploaded again.
"""

from collections.abc import Iterator
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Final, Literal, get_args

import zstandard
from blake3 import blake3
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV
from nacl.bindings import (
    crypto_aead_xchacha20poly1305_ietf_decrypt,
    crypto_aead_xchacha20poly1305_ietf_encrypt,
)
from nacl.exceptions import CryptoError

from aeorsync.core.chunks.chunking import AVERAGE_CHUNK, MIN_CHUNK, Chunking
from aeorsync.core.encoders import from_base64url, to_base64url
from aeorsync.core.hashing import Buffer
from aeorsync.core.paths import MAX_NAME
from aeorsync.errors import ForgedError

if TYPE_CHECKING:
    from pyfastcdc import FastCDC

FORMAT: Final = 1
CONTEXT: Final = f"aeorsync private {FORMAT}"
KEY_SIZE: Final = 32
MAX_PLAINTEXT: Final = 63 * 4096 - 4
"""Maximum plaintext bytes in a piece that still fits in a chunk once padded and encrypted."""
PIECE_HEAD: Final = 28
"""Bytes of a piece before its box."""
NAME_CONTINUATION: Final = "+"
"""Terminates the first part of a long name, which is stored as a directory on the node."""

KeyPurpose = Literal["data", "seal", "gone", "label"]
_PLAIN, _ZSTD = 0, 1
_FOLDER_CACHE_SIZE: Final = 4096


def padded_size(size: int) -> int:
    """Return the padded length of a body, using Padmé with a minimum of 256 bytes."""
    size = max(size, 256)
    power = size.bit_length() - 1
    mask = (1 << (power - power.bit_length())) - 1
    return (size + mask) & ~mask


def piece_size(head: Buffer) -> int:
    """Return the length of the piece that begins with these four bytes."""
    return PIECE_HEAD + int.from_bytes(head[:4], "big")


class FolderKey(Chunking):
    """The derived keys of one private folder. Thread-safe.

    As a `Chunking`, it splits files into encrypted pieces. Paths are relative to the folder, such
    as ``a/b``. The path of the folder itself is the empty string.
    """

    longest = MAX_PLAINTEXT

    def __init__(self, secret: bytes) -> None:
        self.secret = secret
        self.id = self._derive("id", 16).hex()
        """Identifies the key without revealing anything about it."""
        self._siv = AESSIV(self._derive("names", 64))
        self._boxes = {use: self._derive(use) for use in get_args(KeyPurpose)}
        self._nonces = {use: self._derive(f"{use} nonce") for use in get_args(KeyPurpose)}
        self._paths = self._derive("paths")
        self._encrypt_folder_path = lru_cache(_FOLDER_CACHE_SIZE)(self.encrypt_path)

    def __repr__(self) -> str:
        return f"FolderKey({self.id})"

    def _derive(self, use: str, size: int = KEY_SIZE) -> bytes:
        return blake3(self.secret, derive_key_context=f"{CONTEXT} {use}").digest(size)

    # Pieces

    def encrypt(self, use: KeyPurpose, plain: Buffer) -> bytes:
        """Return the piece that holds at most `MAX_PLAINTEXT` bytes."""
        size = len(plain)
        body = b"".join((size.to_bytes(4, "big"), plain, bytes(padded_size(size + 4) - size - 4)))
        nonce = blake3(body, key=self._nonces[use]).digest(24)
        box = crypto_aead_xchacha20poly1305_ietf_encrypt(body, None, nonce, self._boxes[use])
        return b"".join((len(box).to_bytes(4, "big"), nonce, box))

    def decrypt(self, use: KeyPurpose, piece: Buffer) -> bytes:
        """Return the bytes in a piece, or raise `ForgedError`."""
        view = memoryview(piece)
        try:
            if piece_size(view) != len(view):
                raise ForgedError("it does not consist of the pieces of a private folder")
            nonce, box = bytes(view[4:PIECE_HEAD]), bytes(view[PIECE_HEAD:])
            body = crypto_aead_xchacha20poly1305_ietf_decrypt(box, None, nonce, self._boxes[use])
            held = body[4 : 4 + int.from_bytes(body[1:4], "big")]
            if body[0] == _ZSTD:
                return zstandard.ZstdDecompressor().stream_reader(held).read(MAX_PLAINTEXT)
        except (CryptoError, ValueError, IndexError, zstandard.ZstdError) as error:
            raise ForgedError("it was written or changed without the key") from error
        if body[0] != _PLAIN:
            raise ForgedError("a newer aeorsync wrote it; upgrade this one")
        return held

    def to_chunk(self, part: Buffer) -> bytes:
        """Return the piece for a part of a file."""
        return self.encrypt("data", part)

    def from_chunk(self, chunk: Buffer) -> bytes:
        """Return the part of a file in a piece, or raise `ForgedError`."""
        return self.decrypt("data", chunk)

    # Chunk boundaries

    def lengths(self, data: Buffer) -> Iterator[int]:
        """Yield the lengths of the parts, which reveal nothing without the key."""
        cutter, permutation = self._chunker_and_table
        for part in cutter.cut_buf(bytes(data).translate(permutation)):
            yield part.length

    @cached_property
    def _chunker_and_table(self) -> tuple[FastCDC, bytes]:
        from pyfastcdc import FastCDC  # noqa: PLC0415  # only where there is something to cut

        seed = int.from_bytes(self._derive("cuts", 8), "big") >> 1  # it takes 63 bits
        cutter = FastCDC(AVERAGE_CHUNK, min_size=MIN_CHUNK, max_size=MAX_PLAINTEXT, seed=seed)
        stream = self._derive("bytes", 8 * 256)
        ranked = sorted((stream[8 * byte : 8 * byte + 8], byte) for byte in range(256))
        return cutter, bytes(byte for _, byte in ranked)

    # Names

    def encrypt_path(self, path: str) -> str:
        """Encrypt a path to the form that the node stores."""
        if not path:
            return ""
        folder, _, name = path.rpartition("/")
        above, raw = self._encrypt_folder_path(folder), name.encode()
        box = self._siv.encrypt(raw + bytes(-len(raw) % 16), [above.encode()])
        text = to_base64url(box)
        if len(text) > MAX_NAME:
            text = f"{text[: MAX_NAME - 1]}{NAME_CONTINUATION}/{text[MAX_NAME - 1 :]}"
        return f"{above}/{text}" if above else text

    def decrypt_path(self, hidden: str) -> str:
        """Decrypt a path that `encrypt_path` encrypted, or raise `ForgedError`."""
        above, names = "", []
        for text in (
            hidden.replace(f"{NAME_CONTINUATION}/", NAME_CONTINUATION).split("/") if hidden else ()
        ):
            try:
                box = from_base64url(text.replace(NAME_CONTINUATION, ""))
                names.append(self._siv.decrypt(box, [above.encode()]).rstrip(b"\0").decode())
            except (InvalidTag, ValueError) as error:
                raise ForgedError("it was named or moved without the key") from error
            part = text.replace(NAME_CONTINUATION, f"{NAME_CONTINUATION}/")
            above = f"{above}/{part}" if above else part
        path = "/".join(names)
        # Base64 has several encodings of the same bytes, and each would be a separate entry.
        if not all(map(_is_name, names)) or self.encrypt_path(path) != hidden:
            raise ForgedError("its name is not one that aeorsync generates")
        return path

    def path_id(self, path: str) -> bytes:
        """Return the id of a path in deletion records, which outlive the path's name."""
        return blake3(path.encode(), key=self._paths).digest(16)


def _is_name(name: str) -> bool:
    return name not in {"", ".", ".."} and "/" not in name and "\0" not in name
