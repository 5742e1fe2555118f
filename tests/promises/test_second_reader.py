"""An independent reader, built from the format documentation, can read a private folder."""

import ast
import json
from base64 import b64decode
from pathlib import Path

import pytest
import zstandard
from blake3 import blake3
from msgspec import msgpack
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_encrypt as encrypt

from tests.support.private import second_reader
from tests.support.private.second_reader import (
    RECORDS,
    File,
    Key,
    RefusedError,
    encrypt_name,
    read_with_key,
)

VECTORS = json.loads(
    (Path(__file__).parents[2] / "docs/internals/vectors/private.json").read_text()
)
KEY = Key(bytes.fromhex(VECTORS["folder_key"]))
MAY = VECTORS["names"]["2026/may.txt"]
SEAL, DATA = second_reader.split_pieces(bytes.fromhex(VECTORS["file"]["stored"]))
HISTORY = dict(VECTORS["note"]["history"])
MTIME = 1_800_000_000_123_456_789


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """The test vectors, laid out as on a node."""
    for name, content in {
        ".aeorsyncignore": b"*",
        f"{RECORDS}/keys/kdf.json": VECTORS["kdf.json"].encode(),
        f"{RECORDS}/keys/1.json": VECTORS["slot"].encode(),
        f"{RECORDS}/gone/1": bytes.fromhex(VECTORS["note"]["stored"]),
        MAY: SEAL + DATA,
        encrypt_name(KEY, "", "now"): bytes.fromhex(VECTORS["symlink"]["stored"]),
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    return tmp_path


def piece(use: str, held: bytes, codec: int = 0) -> bytes:
    """Encrypt a short piece as the format documentation specifies."""
    body = (bytes([codec]) + len(held).to_bytes(3) + held).ljust(256, b"\0")
    nonce = blake3(body, key=KEY.derive_subkey(f"{use} nonce")).digest(24)
    box = encrypt(body, None, nonce, KEY.derive_subkey(use))
    return len(box).to_bytes(4) + nonce + box


def test_reader_imports_nothing_from_this_project() -> None:
    source = ast.parse(Path(second_reader.__file__).read_text())
    imports = [one for one in ast.walk(source) if isinstance(one, ast.Import | ast.ImportFrom)]
    assert imports
    assert not [one for one in map(ast.unparse, imports) if "aeorsync" in one or "tests" in one]


def test_reader_opens_the_vectors_with_a_decomposed_umlaut_in_the_passphrase(store: Path) -> None:
    folder = second_reader.read(store, VECTORS["passphrase"].replace("ü", "u\u0308"))
    assert folder.key == KEY
    assert folder.folders == {"2026"}
    assert folder.files == {
        "2026/may.txt": File("file", HISTORY, b"Dear diary\n", MTIME, 0o600, ""),
        "now": File("symlink", HISTORY, b"", MTIME, 0, "2026"),
    }
    assert (folder.deleted_at("old.txt"), folder.deleted_at("now")) == (HISTORY, None)
    assert KEY.open("label", b64decode(json.loads(VECTORS["slot"])["label"])) == b"first"


def test_reader_decrypts_the_names_in_the_vectors(store: Path) -> None:
    longest = max(VECTORS["names"], key=len)
    (store / VECTORS["names"][longest]).mkdir(parents=True)
    assert read_with_key(store, KEY).folders == {"2026", longest, longest.removesuffix("/a")}


def test_documented_format_reproduces_the_pieces_in_the_vectors() -> None:
    assert piece("data", b"Dear diary\n") == DATA
    assert piece("seal", KEY.open("seal", SEAL)) == SEAL


def test_reader_supports_compressed_pieces() -> None:
    assert KEY.open("data", piece("data", zstandard.compress(b"a" * 999), codec=1)) == b"a" * 999


@pytest.mark.parametrize("between", ["-", " ", ""])
def test_a_generated_passphrase_may_be_typed_loosely(between: str) -> None:
    generated = VECTORS["generated_passphrase_of_bytes_0_to_19"]
    assert second_reader.normalize_passphrase(generated.upper().replace("-", between)) == generated


@pytest.mark.parametrize(
    ("change", "passphrase", "why"),
    [
        ({"format": 2}, "grüne Wiese", "another format"),
        ({"passes": 2}, "grüne Wiese", "costs"),
        ({"passes": 21}, "grüne Wiese", "costs"),
        ({"memory": (256 << 20) - 1}, "grüne Wiese", "costs"),
        ({"memory": (1 << 30) + 1}, "grüne Wiese", "costs"),
        ({"key": "0" * 32}, "grüne Wiese", "another folder"),
        ({}, "Grüne Wiese", "no slot"),
    ],
)
def test_reader_rejects_wrong_keys_and_key_derivation_parameters(
    store: Path, change: dict, passphrase: str, why: str
) -> None:
    kdf = json.loads(VECTORS["kdf.json"]) | change
    (store / RECORDS / "keys/kdf.json").write_text(json.dumps(kdf))
    with pytest.raises(RefusedError, match=why):
        second_reader.read(store, passphrase)


NOTE_OF_MAY = [
    [blake3(b"2026/may.txt", key=KEY.derive_subkey("paths")).digest(16), list(HISTORY.items())]
]
FORGED = {
    "a plain name": ("plain.txt", b"", "no name of this folder"),
    "a name from another folder": (MAY.partition("/")[2], SEAL + DATA, "no name of this folder"),
    "another spelling": (VECTORS["names"]["2026"][:-1] + "t", b"", "would not have spelled"),
    "two dots": (encrypt_name(KEY, "", ".."), b"", "no name for a file"),
    "a slash": (encrypt_name(KEY, "", "a/b"), b"", "no name for a file"),
    "moved": (encrypt_name(KEY, "", "june.txt"), SEAL + DATA, "lies at june.txt"),
    "emptied": (MAY, b"", "not as long"),
    "cut in a piece": (MAY, SEAL + DATA[:-1], "not as long"),
    "cut after a piece": (MAY, SEAL, "not what its seal says"),
    "a piece twice": (MAY, SEAL + DATA + DATA, "not what its seal says"),
    "another piece": (MAY, SEAL + piece("data", b"Dear dairy\n"), "not what its seal says"),
    "no seal": (MAY, DATA, "does not open"),
    "a flipped bit": (MAY, SEAL + DATA[:-1] + bytes([DATA[-1] ^ 1]), "does not open"),
    "an unknown codec": (MAY, SEAL + piece("data", b"Dear diary\n", codec=2), "unknown codec"),
    "brought back": (f"{RECORDS}/gone/2", piece("gone", msgpack.encode(NOTE_OF_MAY)), "deleted"),
}


@pytest.mark.parametrize("how", FORGED)
def test_reader_rejects_forged_files(store: Path, how: str) -> None:
    name, content, why = FORGED[how]
    (store / name).write_bytes(content)
    with pytest.raises(RefusedError, match=why):
        read_with_key(store, KEY)
