"""Converts the entries that a node lists for a private folder to their plaintext form."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from aeorsync.client.private.piece_cache import KnownOffsets
from aeorsync.client.private.vault import packed_ids
from aeorsync.core import modes
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.private import seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import MarkedId, Seal
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import EMPTY_CONTENT_HASH
from aeorsync.errors import ForgedError
from aeorsync.wire.sync import FileAdded, FolderAdded, LinkAdded, Loser

type ListedEntry = FileAdded | LinkAdded | FolderAdded
HEADER_UNAVAILABLE: Final = "the node cannot give its seal"
"""The only failure reason that may be temporary, because the chunk may be on an offline node.

Ledgers store this text and the sync client compares it, so the wording must not change."""


class DecryptedVersion(NamedTuple):
    """A version's header and packed piece IDs, or an empty file if authentication failed."""

    seal: Seal
    pieces: bytes
    flaw: str = ""

    def annotate(self, text: str | None) -> str:
        """Return an ID or ETag of the node with this version's annotation."""
        return str(MarkedId(text or "", self.seal.history, self.seal.mode, self.flaw))


@dataclass(frozen=True, slots=True)
class EntryDecryptor:
    """Decrypts entries whose paths are already in plaintext.

    Attributes:
        root: The path of the private folder.
        key: Its key.
        headers: The encrypted headers of the entries, by chunk ID.
        known_offsets: Receives the piece offsets from the headers.
    """

    root: str
    key: FolderKey
    headers: Mapping[bytes, bytes]
    known_offsets: KnownOffsets

    def _decrypt_version(self, path: str, version: FileAdded | Loser) -> DecryptedVersion:
        inner = path[len(self.root) + 1 :]
        ids = packed_ids(version.chunk_ids, version.chunk_hashes)
        header_id, pieces = ids[:HASH_SIZE], ids[HASH_SIZE:]
        flaw = HEADER_UNAVAILABLE if ids else "it was written without the key"
        if header_id in self.headers:
            try:
                seal = seals.decrypt_seal(self.key, self.headers[header_id], inner, [pieces])
            except ForgedError as error:
                flaw = error.message
            else:
                self.known_offsets.remember(seal.pieces, seal.offsets)
                return DecryptedVersion(seal, pieces)
        return DecryptedVersion(
            Seal("file", inner, [], 0, EMPTY_CONTENT_HASH, b"", 0, modes.DEFAULT_MODE, ""),
            b"",
            flaw,
        )

    def decrypt_entry(self, file: FileAdded) -> FileAdded | LinkAdded:
        """Return the file or symlink that an entry stands for, with its losing versions."""
        decrypted = self._decrypt_version(file.path, file)
        seal, losers = (
            decrypted.seal,
            [self.decrypt_loser(file.path, one) for one in file.losers],
        )
        histories = (seal.history, *(MarkedId.parse(one.version).history for one in losers))
        common_fields: dict[str, Any] = {
            "path": file.path,
            "hash": file.hash,
            "etag": str(MarkedId(file.etag or "", seals.merge_histories(histories), seal.mode)),
            "base": decrypted.annotate(file.base) if file.base else None,
            "version": decrypted.annotate(file.version),
            "mtime": seal.mtime_ns // NS_PER_MS,
            "mtime_ns": seal.mtime_ns,
            "updated_at": file.updated_at,
            "losers": losers,
        }
        if seal.kind == "symlink":
            return LinkAdded(target=seal.target, **common_fields)
        return FileAdded(
            size=seal.size,
            content_type=None,
            content_hash=seal.content.hex(),
            chunk_hashes=[],
            chunk_ids=decrypted.pieces,
            executable=bool(seal.mode & 0o100),
            mode=f"{seal.mode & 0o777:03o}",
            reopened=bool(seal.mode & modes.REOPENED),
            merged=file.merged,
            **common_fields,
        )

    def decrypt_loser(self, path: str, loser: Loser) -> Loser:
        """Return the plaintext form of a losing version."""
        if loser.deleted or loser.kind == "directory":
            return Loser(
                version=str(MarkedId(loser.version, {})),
                etag=str(MarkedId(loser.etag, {})),
                kind=loser.kind,
                deleted=loser.deleted,
                node_id=loser.node_id,
                updated_at=loser.updated_at,
            )
        decrypted = self._decrypt_version(path, loser)
        seal = decrypted.seal
        return replace(
            loser,
            version=decrypted.annotate(loser.version),
            etag=decrypted.annotate(loser.etag),
            kind=seal.kind,
            size=seal.size,
            content_hash=seal.content.hex(),
            chunk_hashes=[],
            chunk_ids=decrypted.pieces,
            target=seal.target,
            mtime_ns=seal.mtime_ns,
            executable=bool(seal.mode & 0o100),
            mode=f"{seal.mode & 0o777:03o}",
        )
