"""The stored record of a connection, the validation of its settings, and its state in the API.

`PeerConnectionStore` stores the records with their pull and push positions. `parse_peer_settings`
validates the settings in a request. `DisconnectedNodes` remembers the peer connections that a user
removed, so that the mesh does not recreate them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, Final

import msgspec
from msgspec import UNSET
from msgspec.structs import asdict

from aeorsync.core.addresses import parse_address
from aeorsync.core.dicts import without_none
from aeorsync.core.globs import Filter, Globs, validate_peer_globs
from aeorsync.core.labels import MAX_LABEL, is_label
from aeorsync.core.replication.failure_detector import DetectorSettings
from aeorsync.core.start_times import parse_start, to_glob
from aeorsync.core.write_permissions import Filters
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import (
    TEXT,
    LocalRecord,
    LocalRecordMap,
    LocalRecordStore,
    as_json,
    msgpack_encoding,
)
from aeorsync.wire.compression import Encoding
from aeorsync.wire.limits import MAX_BANDWIDTH, MAX_FILTERS
from aeorsync.wire.peer_states import Direction
from aeorsync.wire.peers import PeerSettings

_CONNECTION_RECORDS: Final = LocalRecordMap("links", msgpack_encoding(dict[str, Any]))
"""The fields of each `PeerConnectionRecord`, by its id; see `PeerConnectionStore.save`."""
_MAX_ID: Final = (1 << 63) - 1
_MAX_PREVIOUS_ADDRESSES: Final = 4
_FORMAT_MARKER: Final = {"form": 2}
"""Marks records in which only explicitly set fields have a value."""
_LEGACY_UNSET_VALUES: Final = {"compression": "zstd", "bandwidth_limit": 0}
"""The values that mean "not set" in older records."""

RESTART_FIELDS: Final = frozenset({"address", "enabled"})
"""Fields whose change requires a restart of the peer connection."""

_DISCONNECTED_NODES: Final = LocalRecordMap("parted", TEXT)
LOST_ADDRESSES: Final = LocalRecord("signing key", "lost addresses", as_json(frozenset[str]))
"""The addresses of the nodes that a rotation has cut off. Only a user may choose them again."""


class PeerConnectionRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The stored record of a peer connection."""

    id: int  # local id of the connection; a placeholder for the peer's node id until that is known
    address: str  # base URL without a trailing slash
    # The peer's node id; None until the peer has responded or a user has supplied it.
    node_id: int | None = None
    label: str | None = None
    # Globs of the paths that are pulled and pushed; None for all.
    sync_paths: tuple[str, ...] | None = None
    enabled: bool = True  # false while a user has paused the peer connection
    added_at: int = 0  # in milliseconds since the Unix epoch
    excludes: tuple[str, ...] | None = None  # globs of excluded paths
    direction: Direction = Direction.BOTH
    compression: Encoding | None = None  # None to use the node's default
    # Limit in kB/s for pulls and pushes; 0 for no limit, None to use the node's default.
    bandwidth_limit: int | None = None
    # Globs of the paths that the peer reports sending to this node; None for all.
    given_paths: tuple[str, ...] | None = None
    # Globs of the paths that the peer excludes; None for no exclusions.
    given_excludes: tuple[str, ...] | None = None
    others: tuple[str, ...] = ()  # earlier addresses of the peer, latest first
    keeps_back: bool = False  # whether these filters have hidden any entry from this node
    # Files last written before it are not pulled at first, see `core.start_times`; milliseconds
    # since the Unix epoch, None for all files.
    start_time: int | None = None
    # The user's original filters, in a peer connection that was narrowed for a cycle
    # (`cluster.peers.scope`); None in a stored peer connection.
    said_filters: Filters | None = None
    # Whether the mesh created the peer connection (`cluster.connections.mesh`) and no user has
    # changed it.
    meshed: bool = False

    @property
    def pulls(self) -> bool:
        """Whether this node pulls from the peer."""
        return self.direction is not Direction.PUSH

    @property
    def pushes(self) -> bool:
        """Whether this node may push to the peer."""
        return self.direction is not Direction.PULL

    @property
    def effective_excludes(self) -> tuple[str, ...] | None:
        """The exclusion globs, including one that encodes the start time."""
        if self.start_time is None:
            return self.excludes
        return (to_glob(self.start_time), *(self.excludes or ()))

    def check(self) -> None:
        """Raise BadRequestError if there are more exclusions than the peer can read."""
        if len(self.effective_excludes or ()) > MAX_FILTERS:
            text = (
                f"a peer connection with a start_time can have at most {MAX_FILTERS - 1} excludes"
            )
            raise BadRequestError(f"{text}; nothing was changed")

    @property
    def has_local_filter(self) -> bool:
        """Whether this node has a filter for the peer connection."""
        return bool(self.sync_paths or self.effective_excludes)

    @property
    def filter(self) -> Filter:
        """The filter of this node."""
        return Filter.parse(self.sync_paths, self.effective_excludes)

    @property
    def is_filtered(self) -> bool:
        """Whether either node has a filter; their trees are then not meant to be equal."""
        is_narrowed = self.said_filters is not None
        return (
            self.has_local_filter or is_narrowed or bool(self.given_paths or self.given_excludes)
        )

    @property
    def replicates_partially(self) -> bool:
        """Whether one node may not have all that the other has."""
        is_late = self.start_time is not None
        return self.is_filtered or is_late or self.direction is not Direction.BOTH

    @property
    def peer_id(self) -> int:
        """The peer's node id; the id of the peer connection until that is known."""
        return self.node_id or self.id

    def has_id(self, node_id: int) -> bool:
        """Return whether a number is the peer's node id or its placeholder id."""
        return node_id in {self.id, self.node_id}

    def address_changes(self, address: str) -> dict[str, object]:
        """Return the fields that change when the peer moves to another address."""
        others = [one for one in (self.address, *self.others) if one != address]
        return {"address": address, "others": tuple(others[:_MAX_PREVIOUS_ADDRESSES])}

    def explicit_settings(self) -> dict[str, object]:
        """Return the settings that differ from their defaults."""
        return {
            name: getattr(self, name)
            for name in _DEFAULT_SETTINGS
            if getattr(self, name) != _DEFAULT_SETTINGS[name]
        }


_DEFAULT_SETTINGS: Final[dict[str, object]] = {
    name: getattr(PeerConnectionRecord(id=0, address=""), name)
    for name in (
        "label",
        "sync_paths",
        "enabled",
        "excludes",
        "direction",
        "compression",
        "bandwidth_limit",
        "start_time",
    )
}
"""The settings of a peer connection, with their defaults."""


class CursorRecord(msgspec.Struct, frozen=True, kw_only=True):
    """How far this node has pulled from a peer."""

    node_id: int
    database: int  # id of the peer's database
    sync_paths: tuple[str, ...] | None  # `PeerConnectionRecord.sync_paths` during these pulls
    cursor: str
    synced_at: int  # in milliseconds since the Unix epoch
    excludes: tuple[str, ...] | None = (
        None  # `PeerConnectionRecord.effective_excludes` during these pulls
    )
    is_first_pull: bool = False  # whether no pull has reached the end of the peer's changes yet

    def can_resume(self, connection: PeerConnectionRecord, database: int) -> bool:
        """Return whether the next pull may resume here: filters and database are unchanged."""
        return (
            self.node_id == connection.node_id
            and self.database == database
            and (self.sync_paths, self.excludes)
            == (connection.sync_paths, connection.effective_excludes)
        )


class PushRecord(msgspec.Struct, frozen=True, kw_only=True):
    """How far this node has pushed to a peer."""

    node_id: int
    database: int  # id of the peer's database
    offered: Filters  # this node's filters during these pushes
    taken: Filters  # the peer's filters
    cursor: str  # position in this node's feed, or in a listing (`core.replication.cursors`)
    receipt: str | None  # lets the peer check later that it still has this position
    pushed_at: int  # in milliseconds since the Unix epoch

    def can_resume(self, connection: PeerConnectionRecord, database: int) -> bool:
        """Return whether the next push may resume here: filters and database are unchanged."""
        return (
            self.node_id == connection.node_id
            and self.database == database
            and self.offered == (connection.sync_paths, connection.effective_excludes)
        )


_CURSORS: Final = LocalRecordMap("cursors", msgpack_encoding(CursorRecord))


_PUSHES: Final = LocalRecordMap("pushes", msgpack_encoding(PushRecord))


class PeerConnectionStore:
    """Stores peer connections and their cursors. Blocking; safe from any thread."""

    def __init__(self, repository: Repository) -> None:
        """Store them as local records of ``repository``."""
        self._repository = repository

    def load_all(self) -> list[PeerConnectionRecord]:
        """Return all peer connections, oldest first."""
        return load_connections(self._repository)

    def save(self, connection: PeerConnectionRecord) -> None:
        """Store a connection; durable on return. BadRequestError if it has too many filters."""
        connection.check()
        fields = without_none(asdict(connection))
        _CONNECTION_RECORDS.at(str(connection.id)).write(self._repository, fields | _FORMAT_MARKER)

    def remove(self, connection: PeerConnectionRecord) -> None:
        """Remove a peer connection and its cursors."""
        self.drop_cursor(connection)
        _PUSHES.at(str(connection.id)).remove(self._repository)
        _CONNECTION_RECORDS.at(str(connection.id)).remove(self._repository)

    def pull_position(self, connection: PeerConnectionRecord) -> CursorRecord | None:
        """Return how far this node has pulled from the peer; None if it never did."""
        return _CURSORS.at(str(connection.id)).read(self._repository)

    def save_cursor(self, connection: PeerConnectionRecord, cursor: CursorRecord) -> None:
        """Store how far this node has pulled from the peer; durable on return."""
        _CURSORS.at(str(connection.id)).write(self._repository, cursor)

    def drop_cursor(self, connection: PeerConnectionRecord) -> None:
        """Remove the pull cursor, so that the next pull starts over; durable on return."""
        _CURSORS.at(str(connection.id)).remove(self._repository)

    def push_position(self, connection: PeerConnectionRecord) -> PushRecord | None:
        """Return how far this node has pushed to the peer; None if it never did."""
        return _PUSHES.at(str(connection.id)).read(self._repository)

    def save_push_position(self, connection: PeerConnectionRecord, mark: PushRecord) -> None:
        """Store how far this node has pushed to the peer; durable on return."""
        _PUSHES.at(str(connection.id)).write(self._repository, mark)


def load_connections(store: LocalRecordStore) -> list[PeerConnectionRecord]:
    """Return the peer connections in a node's local records, oldest first. Blocking."""
    records = map(_record_from_fields, _CONNECTION_RECORDS.all(store).values())
    return sorted(records, key=lambda record: (record.added_at, record.id))


def _record_from_fields(fields: dict[str, Any]) -> PeerConnectionRecord:
    if "form" not in fields:
        fields = {
            name: value
            for name, value in fields.items()
            if _LEGACY_UNSET_VALUES.get(name) != value
        }
    return msgspec.convert(fields, PeerConnectionRecord)


def is_valid_id(number: int) -> bool:
    """Return whether a number can be the id of a node or of a database."""
    return 0 < number <= _MAX_ID


@dataclass(frozen=True, slots=True)
class PeerConnectionDefaults:
    """The node settings that apply to all peer connections."""

    # The compression of a peer's responses, unless its peer connection sets one.
    compression: Encoding = Encoding.ZSTD
    # Limit in kB/s for peer connections that set none; 0 for no limit.
    bandwidth_limit: int = 0
    auto_sync: bool = True  # whether files are synced automatically
    # The thresholds of the failure detector.
    detector: DetectorSettings = field(default_factory=DetectorSettings)
    # Seconds after which other nodes take over the copies of an offline node.
    replace_after_s: float = 600.0
    # Limit in kB/s for what this node sends to all peers together; 0 for no limit.
    upload_limit: int = 0


def parse_peer_settings(terms: PeerSettings, now_ms: int) -> dict[str, object]:
    """Return the fields of a `PeerConnectionRecord` that ``terms`` sets, with their values.

    An invalid value raises a BadRequestError that lists the allowed values.
    """
    parsers: dict[str, Callable[[Any], object]] = {
        **_PARSERS,
        "start_time": partial(parse_start, now_ms=now_ms),
    }
    given = ((name, getattr(terms, name, UNSET)) for name in parsers)
    return {
        name: None if value is None else parsers[name](value)
        for name, value in given
        if value is not UNSET
    }


def changed_fields(record: PeerConnectionRecord, changes: dict[str, object]) -> dict[str, object]:
    """Return the changes whose values differ from those of the record."""
    return {name: value for name, value in changes.items() if getattr(record, name) != value}


def parse_label(text: str | None) -> str | None:
    """Return a checked label; None for an empty one."""
    if text is not None and not is_label(text):
        raise BadRequestError(f"a label has at most {MAX_LABEL} printable characters")
    return text or None


def parse_filters(globs: Sequence[str] | None) -> tuple[str, ...] | None:
    """Return checked globs; None and an empty list both mean all paths."""
    if not globs:
        return None
    read = validate_peer_globs(globs)
    if max(len(globs), len(read)) > MAX_FILTERS:
        raise BadRequestError(
            f"a peer connection can have at most {MAX_FILTERS} filters; a path without any * "
            "counts as two"
        )
    Globs.parse(read)
    return read


def _parse_choice[E: Enum](name: str, words: type[E], text: str) -> E:
    try:
        return words(text)
    except ValueError as error:
        known = ", ".join(str(word.value) for word in words)
        raise BadRequestError(f"{name} must be one of {known}; nothing was changed") from error


def _validate_bandwidth(limit: int) -> int:
    if not 0 <= limit <= MAX_BANDWIDTH:
        raise BadRequestError(
            f"bandwidth_limit is in KB/s, 0 (no limit) to {MAX_BANDWIDTH}; nothing was changed"
        )
    return limit


_PARSERS: Final[dict[str, Callable[[Any], object]]] = {
    "address": parse_address,
    "label": parse_label,
    "sync_paths": parse_filters,
    "excludes": parse_filters,
    "direction": partial(_parse_choice, "direction", Direction),
    "enabled": bool,
    "compression": partial(_parse_choice, "compression", Encoding),
    "bandwidth_limit": _validate_bandwidth,
}


@dataclass(frozen=True, slots=True)
class PeerConnectionRemoval:
    """The result of removing a peer connection."""

    node_id: int
    peer_told: bool  # whether the peer has removed its peer connection to this node, too
    reason: str | None = None  # why the peer could not be notified; None if it was


class RemovalSide(Enum):
    """The end of a peer connection that removed it."""

    HERE = "here"
    THERE = "there"


class DisconnectedNodes:
    """The nodes whose peer connections a user removed. Blocking; safe from any thread."""

    def __init__(self, repository: Repository) -> None:
        """Store them as local records of ``repository``."""
        self._repository = repository

    def all(self) -> dict[int, RemovalSide]:
        """Return who removed the peer connection, by node id."""
        notes = _DISCONNECTED_NODES.all(self._repository)
        return {int(node_id): RemovalSide(who) for node_id, who in notes.items()}

    def add(self, node_id: int, remover: RemovalSide) -> None:
        """Store that the peer connection to a node was removed; durable on return."""
        _DISCONNECTED_NODES.at(str(node_id)).write(self._repository, remover.value)

    def remove(self, node_id: int) -> None:
        """Forget that the peer connection to a node was removed; durable on return."""
        note = _DISCONNECTED_NODES.at(str(node_id))
        if note.read(self._repository) is not None:
            note.remove(self._repository)
