"""An independent reader for the format of private folders in docs/internals/formats.md.

The reader was written from that page alone and imports nothing from aeorsync. If it cannot read
what aeorsync writes, then the format has changed or the page is wrong. Fix those, not the reader.

    python tests/support/private/second_reader.py diary.private < passphrase
"""

import json
import re
import sys
import unicodedata
from base64 import b64decode, urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import zstandard
from blake3 import blake3
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV
from msgspec import msgpack
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt as decrypt
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id

CONTEXT = "aeorsync private 1"
RECORDS = ".aeorsync-private"
MAX_PIECE_BYTES = 258_044

History = dict[int, int]
"""The latest edit number of each writer."""


class RefusedError(Exception):
    """The format documentation requires a reader to reject this data."""


@dataclass(frozen=True)
class File:
    """A decrypted file or symlink."""

    kind: str
    history: History
    content: bytes
    mtime_ns: int
    mode: int
    target: str


@dataclass
class Folder:
    """The decrypted contents of a private folder, by plaintext path."""

    key: Key
    files: dict[str, File] = field(default_factory=dict)
    folders: set[str] = field(default_factory=set)
    notes: dict[bytes, History] = field(default_factory=dict)

    def deleted_at(self, path: str) -> History | None:
        """Return the history of a deleted path. Deletion records contain only hashes of paths."""
        return self.notes.get(
            blake3(path.encode(), key=self.key.derive_subkey("paths")).digest(16)
        )


def read(store: Path, passphrase: str) -> Folder:
    """Decrypt a directory that is a copy of a node's `/diary.private`."""
    return read_with_key(store, unlock(store / RECORDS / "keys", passphrase))


def read_with_key(store: Path, key: Key) -> Folder:
    """Decrypt such a directory with the folder key."""
    folder = Folder(key)
    for note in (store / RECORDS / "gone").glob("*"):
        for name, history in msgpack.decode(key.open("gone", note.read_bytes())):
            known = folder.notes.setdefault(name, {})
            known |= {writer: max(edit, known.get(writer, 0)) for writer, edit in history}
    for path, stored_path in walk(key, store, store, ""):
        if stored_path.is_dir():
            folder.folders.add(path)
            continue
        file = folder.files[path] = decrypt_file(key, path, stored_path.read_bytes())
        deleted = folder.deleted_at(path)
        if deleted is not None and covers(deleted, file.history):
            raise RefusedError(f"{path} was deleted, and has been brought back")
    return folder


def covers(one: History, other: History) -> bool:
    return all(writer in one and one[writer] >= edit for writer, edit in other.items())


# Slots and keys


@dataclass(frozen=True)
class Key:
    """The folder key."""

    secret: bytes

    def derive_subkey(self, use: str, size: int = 32) -> bytes:
        return blake3(self.secret, derive_key_context=f"{CONTEXT} {use}").digest(size)

    def open(self, use: str, piece: bytes) -> bytes:
        """Decrypt and decompress one piece."""
        nonce, box = piece[4:28], piece[28:]
        if len(nonce) != 24 or int.from_bytes(piece[:4]) != len(box):
            raise RefusedError("a piece is not as long as it says")
        body = decrypt_box(box, None, nonce, self.derive_subkey(use))
        length = int.from_bytes(body[1:4])
        if len(body) < 4 + length or length > MAX_PIECE_BYTES or body[0] > 1:
            raise RefusedError("a piece has an unknown codec or a wrong length")
        held = body[4 : 4 + length]
        if body[0] == 1:
            held = zstandard.ZstdDecompressor().stream_reader(held).read(MAX_PIECE_BYTES + 1)
        if len(held) > MAX_PIECE_BYTES:
            raise RefusedError("a piece holds too much")
        return held


def decrypt_box(box: bytes, associated: bytes | None, nonce: bytes, key: bytes) -> bytes:
    try:
        return decrypt(box, associated, nonce, key)
    except CryptoError:
        raise RefusedError("a box does not open") from None


def unlock(keys: Path, passphrase: str) -> Key:
    """Find the key slot for a passphrase, and decrypt the folder key in it."""
    kdf = json.loads((keys / "kdf.json").read_bytes())
    if kdf["format"] != 1:
        raise RefusedError("another format")
    if not (3 <= kdf["passes"] <= 20 and 256 << 20 <= kdf["memory"] <= 1 << 30):
        raise RefusedError("costs out of bounds")
    normalized = normalize_passphrase(passphrase).encode()
    both = argon2id.kdf(64, normalized, b64decode(kdf["salt"]), kdf["passes"], kdf["memory"])
    check, wrap = both[:32], both[32:]
    for stored_path in keys.glob("*.json"):
        try:
            slot = json.loads(stored_path.read_bytes())
            its_check, nonce, box = (b64decode(slot[name]) for name in ("check", "nonce", "box"))
        except ValueError, KeyError, TypeError:
            continue
        if its_check == check:
            key = Key(decrypt_box(box, CONTEXT.encode(), nonce, wrap))
            if key.derive_subkey("id", 16).hex() != kdf["key"]:
                raise RefusedError("the key of another folder")
            return key
    raise RefusedError("no slot for this passphrase")


def normalize_passphrase(passphrase: str) -> str:
    """Normalize a passphrase to the form that is hashed."""
    if re.fullmatch(r"(?ai)[a-z2-7]{4}([- ]?[a-z2-7]{4}){7}", passphrase.strip()):
        return "-".join(re.findall(r"[a-z2-7]{4}", passphrase.lower()))
    return unicodedata.normalize("NFC", passphrase)


# Names


def walk(key: Key, store: Path, directory: Path, plain: str) -> Iterator[tuple[str, Path]]:
    """Yield the plaintext path and the stored path of each entry below a directory."""
    above = "" if directory == store else directory.relative_to(store).as_posix()
    for child in sorted(directory.iterdir()):
        if not above and child.name in {RECORDS, ".aeorsyncignore"}:
            continue
        for stored_path in sorted(child.iterdir()) if child.name.endswith("+") else [child]:
            path = plain + decrypt_name(key, above, stored_path.relative_to(directory).as_posix())
            yield path, stored_path
            if stored_path.is_dir():
                yield from walk(key, store, stored_path, f"{path}/")


def decrypt_name(key: Key, above: str, stored: str) -> str:
    """Decrypt the name `stored`, which has the form `NAME` or `NAME+/REST`."""
    try:
        sealed = urlsafe_b64decode(stored.replace("+/", "") + "==")
        padded = AESSIV(key.derive_subkey("names", 64)).decrypt(sealed, [above.encode()])
        name = padded.rstrip(b"\0").decode()
    except ValueError, InvalidTag:
        raise RefusedError(f"{stored} is no name of this folder") from None
    if name in {"", ".", ".."} or "/" in name or "\0" in name:
        raise RefusedError(f"{name!r} is no name for a file")
    if encrypt_name(key, above, name) != stored:
        raise RefusedError(f"a writer would not have spelled {stored}")
    return name


def encrypt_name(key: Key, above: str, name: str) -> str:
    """Encrypt and encode a name as a writer does."""
    padded = name.encode() + bytes(-len(name.encode()) % 16)
    sealed = AESSIV(key.derive_subkey("names", 64)).encrypt(padded, [above.encode()])
    text = urlsafe_b64encode(sealed).decode().rstrip("=")
    return text if len(text) <= 255 else f"{text[:254]}+/{text[254:]}"


# Files


def split_pieces(stored: bytes) -> Iterator[bytes]:
    at = 0
    while at < len(stored):
        end = at + 28 + int.from_bytes(stored[at : at + 4])
        yield stored[at:end]
        at = end


def decrypt_file(key: Key, path: str, stored: bytes) -> File:
    """Decrypt a stored file, and verify it against its authenticated header."""
    first, *data = list(split_pieces(stored)) or [b""]
    seal = msgpack.decode(key.open("seal", first))
    kind, sealed_path, history, size, content, pieces, mtime, mode, target = seal[:9]
    if sealed_path != path:
        raise RefusedError(f"{sealed_path} lies at {path}")
    ids = b"".join(blake3(b"chunk:" + piece).digest() for piece in data)
    if kind not in {"file", "symlink"} or (kind == "symlink" and data):
        raise RefusedError(f"{path} is neither a file nor a symlink")
    plain = b"".join(key.open("data", piece) for piece in data)
    found = len(plain), blake3(plain).digest(), blake3(ids).digest()
    if kind == "file" and found != (size, content, pieces):
        raise RefusedError(f"{path} is not what its seal says")
    return File(kind, dict(history), plain, mtime, mode, target)


if __name__ == "__main__":
    for name, one in read(Path(sys.argv[1]), input()).files.items():
        sys.stdout.write(f"{one.mode:03o} {len(one.content):>12} {name} {one.target}\n")
