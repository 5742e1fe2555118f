"""The format of private folders is that of the published test vectors, byte for byte."""

import json
from pathlib import Path

import msgspec
from blake3 import blake3

from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.private import seals
from aeorsync.core.private.keys import FolderKey, padded_size
from aeorsync.core.private.slots import Kdf, KeySlot, passphrase_from_bytes

FILE = Path(__file__).parents[3] / "docs/internals/vectors/private.json"


def vectors():
    key = FolderKey(bytes(range(32)))
    kdf, passphrase = Kdf(1, key.id, bytes(range(16))), "grüne Wiese"
    slot = KeySlot.wrap_key(key, kdf.derive_keys(passphrase), "first", bytes(range(24)))
    plain, history = b"Dear diary\n", {0: 1_800_000_000_000, 7: 1_800_000_000_001}
    data, edits = key.to_chunk(plain), sorted(history.items())
    ids, when = seals.pieces_hash([chunk_id(data)]), 1_800_000_000_123_456_789
    file = seals.Seal(
        "file", "2026/may.txt", edits, len(plain), content_hash(plain), ids, when, 0o600, ""
    )
    link = seals.Seal("symlink", "now", edits, 0, b"", seals.pieces_hash([]), when, 0, "2026")
    (note,) = seals.encrypt_deletions(key, {key.path_id("old.txt"): history})
    chunker = Chunker(key)
    cuts = [len(part) for part in chunker.feed(blake3(b"cuts").digest(1_000_000))]
    return {
        "folder_key": key.secret.hex(),
        "passphrase": passphrase,
        "kdf.json": msgspec.json.encode(kdf).decode(),
        "slot": msgspec.json.encode(slot).decode(),
        "generated_passphrase_of_bytes_0_to_19": passphrase_from_bytes(bytes(range(20))),
        "names": {
            path: key.encrypt_path(path) for path in ("2026", "2026/may.txt", "é" * 127 + "/a")
        },
        "padded": {str(size): padded_size(size) for size in (4, 257, 1000, 65_537, 258_048)},
        "file": {
            "path": file.path,
            "plain": plain.hex(),
            "stored": (seals.encrypt_seal(key, file) + data).hex(),
        },
        "symlink": {
            "path": "now",
            "target": "2026",
            "stored": seals.encrypt_seal(key, link).hex(),
        },
        "note": {"path": "old.txt", "history": list(map(list, edits)), "stored": note.hex()},
        "cuts_of_a_million_bytes_of_blake3_of_cuts": [*cuts, len(chunker.finish())],
    }


def test_the_vectors_are_what_the_code_writes():
    assert json.loads(FILE.read_text()) == vectors()
