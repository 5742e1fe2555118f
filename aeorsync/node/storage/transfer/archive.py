"""Reads and writes the archives of `aeorsync export`; see ``docs/internals/formats.md``.

    archive  = magic frame* ; a HEADER first, an END last, nothing after it
    frame    = kind (u8) length (u32) payload check (16)
    check    = first 16 bytes of BLAKE3-256 over all of the file before it

Each checksum covers everything before it, so a changed byte or a moved or missing frame makes the
next checksum fail. An archive without END is incomplete. Frames use the format of `wire.framing`.
Each chunk appears once, before the entries that need it.
"""

import contextlib
import os
import sqlite3
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Self

import msgspec
from blake3 import blake3

from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    ConflictError,
    UnavailableError,
)
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.runtime import presence, randomness
from aeorsync.runtime.durable import rename_into_place
from aeorsync.system import files
from aeorsync.wire.framing import Codec, Frame, Kind, encode, encode_chunk, parse_chunk

MAGIC = b"aeorsync export 1\n"
FORMAT = 1
_CHECK = 16
_HEAD = struct.Struct(">BI")
_MAX_FRAME = 64 << 20

type Items = list[tuple[bytes, bytes]]
"""(Key, encoded entry) pairs."""


class Header(msgspec.Struct, frozen=True):
    """The header of an archive."""

    format: int
    created: int  # when it was made, in milliseconds since the Unix epoch
    node: int
    root: bytes  # root of the exported live tree
    name: str  # `current`, or the name of the exported snapshot
    # For a patch, the root of the snapshot that the importing node needs; else empty.
    base: bytes = b""
    base_name: str = ""  # name of that snapshot


class EndFrame(msgspec.Struct, frozen=True):
    """The last frame: the numbers of entries and chunks in the archive."""

    entries: int
    chunks: int


class ArchiveEncoder:
    """Encodes an archive; each call returns the next bytes."""

    def __init__(self) -> None:
        self._hash = blake3()
        self._entries = self._chunks = 0

    def header(self, header: Header) -> bytes:
        """Return the first bytes of the archive."""
        self._hash.update(MAGIC)
        return MAGIC + self._encode_frame(encode(Kind.HEADER, msgspec.msgpack.encode(header)))

    def chunk(self, chunk: StoredChunk) -> bytes:
        """Return the frame of a stored chunk."""
        self._chunks += 1
        data = bytes(chunk.data)
        return self._encode_frame(encode_chunk(chunk.id, Codec(chunk.codec), chunk.size, data))

    def entries(self, items: Items) -> bytes:
        """Return the frame for a page of entries. Their chunks must already be encoded."""
        self._entries += len(items)
        return self._encode_frame(encode(Kind.ENTRIES, msgspec.msgpack.encode(items)))

    def end(self) -> bytes:
        """Return the last frame; an archive without it is incomplete."""
        end = EndFrame(self._entries, self._chunks)
        return self._encode_frame(encode(Kind.END, msgspec.msgpack.encode(end)))

    def _encode_frame(self, frame: bytes) -> bytes:
        self._hash.update(frame)
        check = self._hash.digest(length=_CHECK)
        self._hash.update(check)
        return frame + check


class ArchiveWriter:
    """Writes an archive to a temporary file, which is renamed once complete and durable."""

    def __init__(self, path: Path) -> None:
        """Begin an archive. Raises `ConflictError` if the file exists already."""
        self._path = path
        self._require_path_unused()
        self._staged = path.with_name(f".{path.name}.{randomness.token_hex(8)}.tmp")
        try:
            self._file = os.fdopen(files.create(self._staged, private=True), "wb")
        except OSError as error:
            raise UnavailableError(f"{path} cannot be written: {error.strerror}") from error

    def write(self, data: bytes) -> None:
        """Write the next bytes of an `ArchiveEncoder`."""
        try:
            self._file.write(data)
        except OSError as error:
            raise self._write_error(error) from error

    def finish(self) -> int:
        """Durably rename the archive to its final name, and return its size in bytes."""
        try:
            self._file.flush()
            files.sync_file(self._file.fileno())
            size = self._file.tell()
            self._file.close()
            self._require_path_unused()
            rename_into_place(self._staged, self._path)
        except OSError as error:
            if presence.exists(self._staged):
                raise self._write_error(error) from error
            # The rename succeeded but may not survive a crash, so the file is removed.
            try:
                self._path.unlink(missing_ok=True)
            except OSError:
                text = (
                    f"{self._path}: {error.strerror}; remove the file, because it may not "
                    "survive a crash"
                )
                raise UnavailableError(text) from error
            raise self._write_error(error) from error
        return size

    def close(self) -> None:
        """Close the file, and remove it if the archive is unfinished."""
        # The caller already has the write error, and a leftover file has only a temporary name.
        with contextlib.suppress(OSError):
            self._file.close()
        with contextlib.suppress(OSError):
            self._staged.unlink(missing_ok=True)

    def _require_path_unused(self) -> None:
        if presence.exists(self._path):
            raise ConflictError(f"{self._path} exists already; choose another name")

    def _write_error(self, error: OSError) -> UnavailableError:
        return UnavailableError(
            f"{self._path} cannot be written: {error.strerror}; the partial file was removed"
        )


class ArchiveReader:
    """Reads an archive, verifying each frame's checksum before returning it."""

    def __init__(self, path: Path) -> None:
        """Open the archive."""
        self._path = path
        try:
            self._file = files.open_reader(path)
        except OSError as error:
            raise UnavailableError(f"{path} cannot be read: {error.strerror}") from error

    @property
    def size(self) -> int:
        """Size of the file in bytes."""
        return files.fstat(self._file.fileno()).st_size

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def frames(self) -> Iterator[tuple[int, Frame]]:
        """Yield each verified frame with the offset of its payload.

        Raises `BadRequestError` if the file is not an archive, is incomplete or altered, or has a
        newer format.
        """
        self._file.seek(0)
        running = blake3()
        if self._read_exactly(len(MAGIC), running) != MAGIC:
            raise BadRequestError(f"{self._path} is not an aeorsync export; nothing was changed")
        kind = None
        while kind is not Kind.END:
            head = self._read_exactly(_HEAD.size, running)
            number, length = _HEAD.unpack(head)
            if length > _MAX_FRAME:
                raise self._altered_error()
            at = self._file.tell()
            payload = self._read_exactly(length, running)
            expected = running.digest(length=_CHECK)
            if self._read_exactly(_CHECK, running) != expected:
                raise self._altered_error()
            try:
                # The checksum matched, so an unknown kind comes from a newer aeorsync.
                first, kind = kind is None, Kind(number)
            except ValueError:
                raise self._newer_format_error() from None
            if first != (kind is Kind.HEADER):
                raise self._altered_error()
            yield at, Frame(kind, payload)
        if self._file.read(1):
            raise self._altered_error()

    def chunk(self, at: int, length: int) -> StoredChunk:
        """Return the chunk in a frame at an offset from `frames`; its bytes are unchecked."""
        try:
            descriptor = self._file.fileno()
            position = os.lseek(descriptor, 0, os.SEEK_CUR)
            payload = files.read_at(descriptor, length, at)
            os.lseek(descriptor, position, os.SEEK_SET)  # `frames` continues from there
        except OSError as error:
            raise UnavailableError(f"{self._path} cannot be read: {error.strerror}") from error
        return StoredChunk(*parse_chunk(payload))

    def parse_header(self, payload: bytes) -> Header:
        """Decode the header."""
        try:
            header = msgspec.msgpack.decode(payload, type=Header)
        except DECODE_ERRORS as error:
            raise self._newer_format_error() from error
        if header.format != FORMAT:
            raise self._newer_format_error()
        return header

    def _read_exactly(self, size: int, running: blake3) -> bytes:
        try:
            data = self._file.read(size)
        except OSError as error:
            raise UnavailableError(f"{self._path} cannot be read: {error.strerror}") from error
        if len(data) != size:
            text = f"{self._path} is truncated: it ends at byte {self._file.tell()}"
            raise BadRequestError(f"{text}; nothing was changed")
        running.update(data)
        return data

    def _altered_error(self) -> AeorError:
        text = f"{self._path} was altered at or before byte {self._file.tell()}"
        return BadRequestError(f"{text}; nothing was changed")

    def _newer_format_error(self) -> AeorError:
        text = f"{self._path} was written by a newer aeorsync; upgrade this one"
        return BadRequestError(f"{text}; nothing was changed")


class ChunkCatalog:
    """The chunks of an archive and their positions, in a temporary file to save memory."""

    def __init__(self) -> None:
        # An empty name means a temporary file, which SQLite removes when it is closed.
        self._db = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        self._db.execute("PRAGMA journal_mode=OFF")
        self._db.execute(
            "CREATE TABLE chunks (id BLOB PRIMARY KEY, at INTEGER, length INTEGER) WITHOUT ROWID"
        )
        self._db.execute("BEGIN")

    def add(self, name: bytes, at: int = 0, length: int = 0) -> None:
        """Add a chunk. If the chunk was already added, its position is unchanged."""
        self._db.execute("INSERT OR IGNORE INTO chunks VALUES (?, ?, ?)", (name, at, length))

    def find(self, name: bytes) -> tuple[int, int] | None:
        """Return offset and length of a chunk's frame; None when it was not added."""
        row = self._db.execute("SELECT at, length FROM chunks WHERE id = ?", (name,)).fetchone()
        return None if row is None else (row[0], row[1])

    def close(self) -> None:
        """Remove the temporary file."""
        self._db.close()
