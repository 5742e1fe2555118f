"""Local records: values that a node stores for itself. Each is declared once, with a type.

    _LAST = LocalRecord("life", "last", msgpack_encoding(int))    a single record
    _CURSORS = LocalRecordMap("cursors", as_json(CursorRecord))   one record per name

    _LAST.write(store, now_ms)
    _CURSORS.at(name).read(store)

Local records do not replicate. Their names and encodings exist in older data folders, so
neither may change. The database table that holds them is called ``notes``.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

import msgspec


class LocalRecordStore(Protocol):
    """A holder of local records: a `Store` or a repository."""

    def get_record(self, space: str, name: str) -> bytes | None:
        """Return one local record, or None."""

    def list_records(self, space: str) -> dict[str, bytes]:
        """Return all local records of one space, by name."""

    def set_record(self, space: str, name: str, value: bytes | None) -> None:
        """Write (or, with None, remove) a local record; durable on return."""


@dataclass(frozen=True, slots=True)
class RecordEncoding[T]:
    """The functions that encode and decode a value."""

    encode: Callable[[T], bytes]
    decode: Callable[[bytes], T]


RAW: Final[RecordEncoding[bytes]] = RecordEncoding(bytes, bytes)
TEXT: Final[RecordEncoding[str]] = RecordEncoding(str.encode, bytes.decode)
DECIMAL: Final[RecordEncoding[int]] = RecordEncoding(
    lambda value: b"%d" % value, lambda data: int(data or 0)
)
FLAG: Final[RecordEncoding[bool]] = RecordEncoding(lambda _: b"1", lambda _: True)
"""The encoding of a record whose presence is its only information."""


def msgpack_encoding[T](shape: type[T]) -> RecordEncoding[T]:
    """Return the MessagePack encoding for values of a type."""
    return RecordEncoding(msgspec.msgpack.encode, msgspec.msgpack.Decoder(shape).decode)


def as_json[T](shape: type[T]) -> RecordEncoding[T]:
    """Return the JSON encoding for values of a type."""
    return RecordEncoding(msgspec.json.encode, msgspec.json.Decoder(shape).decode)


@dataclass(frozen=True, slots=True)
class LocalRecord[T]:
    """A local record. Blocking; safe from any thread."""

    space: str
    name: str
    encoding: RecordEncoding[T]

    @property
    def key(self) -> tuple[str, str]:
        """The record's space and name."""
        return self.space, self.name

    def row(self, value: T) -> tuple[str, str, bytes]:
        """Return the space, name and encoded value, for writing together with other rows."""
        return self.space, self.name, self.encoding.encode(value)

    def read(self, store: LocalRecordStore) -> T | None:
        """Return the record's value, or None if the record does not exist."""
        data = store.get_record(self.space, self.name)
        return None if data is None else self.encoding.decode(data)

    def write(self, store: LocalRecordStore, value: T) -> None:
        """Write the record. Durable on return."""
        store.set_record(*self.row(value))

    def remove(self, store: LocalRecordStore) -> None:
        """Remove the record if it exists. Durable on return."""
        store.set_record(self.space, self.name, None)


@dataclass(frozen=True, slots=True)
class LocalRecordMap[T]:
    """Local records of one kind, each with a name of its own."""

    space: str
    encoding: RecordEncoding[T]

    def at(self, name: str) -> LocalRecord[T]:
        """Return the record with the given name."""
        return LocalRecord(self.space, name, self.encoding)

    def all(self, store: LocalRecordStore) -> dict[str, T]:
        """Return the values of all records, ordered by name."""
        decode = self.encoding.decode
        return {name: decode(data) for name, data in store.list_records(self.space).items()}
