"""What is known of a link: its stored record, how a request changes it, and its state in the API.

`LinkBook` stores the records, and with each how far this node has pulled and pushed over it.
`parse_terms` checks what somebody says of a link. Of a link that somebody removed, `PartedNodes`
remembers that no mesh may make it again.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, Final, TypeVar

import msgspec
from msgspec import UNSET
from msgspec.structs import asdict

from aeorsync.core.addresses import parse_address
from aeorsync.core.globs import Filter, Globs, read_globs
from aeorsync.core.labels import MAX_LABEL, is_label
from aeorsync.core.replication.failure_detector import DetectorSettings, Presence
from aeorsync.core.start_times import parse_start, to_glob
from aeorsync.core.write_rights import Filters
from aeorsync.errors import BadRequestError
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.notes import TEXT, Notes, packed
from aeorsync.wire.compression import Encoding
from aeorsync.wire.limits import MAX_BANDWIDTH, MAX_FILTERS
from aeorsync.wire.peers import PeerTerms

_LINKS: Final = Notes("links", packed(dict[str, Any]))
"""The fields of each `LinkRecord`, by its id; see `LinkBook.save`."""
_MAX_ID: Final = (1 << 63) - 1
_MAX_OTHERS: Final = 4
_FORM: Final = {"form": 2}
"""Marks records in which only what somebody has said of the link has a value."""
_PLAIN: Final = {"compression": "zstd", "bandwidth_limit": 0}
"""The values in older records of which nobody had said anything."""

E = TypeVar("E", bound=Enum)
RESTARTING: Final = frozenset({"address", "enabled"})
"""Fields that a running connection cannot take over, so the link is restarted."""

_PARTED: Final = Notes("parted", TEXT)


class Direction(Enum):
    """Which way data moves over a link, seen from this node; the value is its word."""

    BOTH = "both"
    PULL = "pull"
    PUSH = "push"


class LinkRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The stored record of a link."""

    id: int  # id of the link on this node; stands in for the peer's node id until that is known
    address: str  # base URL without a trailing slash
    # The peer's node id; None until the peer has answered or a person has given it.
    node_id: int | None = None
    label: str | None = None
    # Globs of the paths that are pulled and pushed; None for all.
    sync_paths: tuple[str, ...] | None = None
    enabled: bool = True  # false while a person keeps the link paused
    added_at: int = 0  # in milliseconds since the Unix epoch
    excludes: tuple[str, ...] | None = None  # globs of exceptions
    direction: Direction = Direction.BOTH
    compression: Encoding | None = None  # None as this node's settings say
    # Thousands of bytes a second, pulled and pushed; 0 for no limit, None as this node's settings
    # say.
    bandwidth_limit: int | None = None
    # Globs of the paths that the peer says it sends this node; None for all.
    given_paths: tuple[str, ...] | None = None
    # Globs of exceptions, which it does not send; None for no exception.
    given_excludes: tuple[str, ...] | None = None
    others: tuple[str, ...] = ()  # earlier addresses of the peer, latest first
    keeps_back: bool = False  # whether these filters have hidden any entry from this node
    # Files last written before it are not pulled at first, see `core.start_times`; milliseconds
    # since the Unix epoch, None for all files.
    start_time: int | None = None
    # In a link that was narrowed for a cycle (`cluster.peers.scope`) the filters that a person
    # gave it; None in a stored one.
    said_filters: Filters | None = None
    # Whether this node made the link by itself (`cluster.links.mesh`), and nobody has said
    # anything about it.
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
    def exceptions(self) -> tuple[str, ...] | None:
        """The globs of exceptions, with one that stands for the start time."""
        if self.start_time is None:
            return self.excludes
        return (to_glob(self.start_time), *(self.excludes or ()))

    def check(self) -> None:
        """Raise BadRequestError if there are more exceptions than the peer can read."""
        if len(self.exceptions or ()) > MAX_FILTERS:
            text = f"a link with a start_time has at most {MAX_FILTERS - 1} excludes"
            raise BadRequestError(f"{text}; nothing was changed")

    @property
    def leaves_out(self) -> bool:
        """Whether this node has a filter for the link."""
        return bool(self.sync_paths or self.exceptions)

    @property
    def filter(self) -> Filter:
        """The filter of this node."""
        return Filter.parse(self.sync_paths, self.exceptions)

    @property
    def is_filtered(self) -> bool:
        """Whether either node has a filter; their trees are then not meant to be equal."""
        is_narrowed = self.said_filters is not None
        return self.leaves_out or is_narrowed or bool(self.given_paths or self.given_excludes)

    @property
    def is_limited(self) -> bool:
        """Whether one node may not have all that the other has."""
        is_late = self.start_time is not None
        return self.is_filtered or is_late or self.direction is not Direction.BOTH

    @property
    def peer_id(self) -> int:
        """The peer's node id; the id of the link until that is known."""
        return self.node_id or self.id

    def goes_by(self, node_id: int) -> bool:
        """Return whether a number is the peer's node id, or the id that stood in for it."""
        return node_id in {self.id, self.node_id}

    def moved(self, address: str) -> dict[str, object]:
        """Return the fields that change when the peer moves to another address."""
        others = [one for one in (self.address, *self.others) if one != address]
        return {"address": address, "others": tuple(others[:_MAX_OTHERS])}

    def said(self) -> dict[str, object]:
        """Return the settings that differ from their defaults."""
        return {
            name: getattr(self, name) for name in _TERMS if getattr(self, name) != _TERMS[name]
        }


_TERMS: Final[dict[str, object]] = {
    name: getattr(LinkRecord(id=0, address=""), name)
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
"""The settings of a link, with their defaults."""


class CursorRecord(msgspec.Struct, frozen=True, kw_only=True):
    """How far this node has pulled from a peer."""

    node_id: int
    database: int  # id of the peer's
    sync_paths: tuple[str, ...] | None  # `LinkRecord.sync_paths` during these pulls
    cursor: str
    synced_at: int  # in milliseconds since the Unix epoch
    excludes: tuple[str, ...] | None = None  # `LinkRecord.exceptions` during these pulls

    def fits(self, link: LinkRecord, database: int) -> bool:
        """Return whether the next pull may go on from here; not if filters or database changed."""
        return (
            self.node_id == link.node_id
            and self.database == database
            and (self.sync_paths, self.excludes) == (link.sync_paths, link.exceptions)
        )


class PushRecord(msgspec.Struct, frozen=True, kw_only=True):
    """How far this node has pushed to a peer."""

    node_id: int
    database: int  # id of the peer's
    offered: Filters  # this node's filters during these pushes
    taken: Filters  # the peer's filters
    cursor: str  # position in this node's feed, or in a listing (`core.replication.cursors`)
    receipt: str | None  # the peer's receipt, by which it later recognises that it got so far
    pushed_at: int  # in milliseconds since the Unix epoch

    def fits(self, link: LinkRecord, database: int) -> bool:
        """Return whether the next push may go on from here; not if filters or database changed."""
        return (
            self.node_id == link.node_id
            and self.database == database
            and self.offered == (link.sync_paths, link.exceptions)
        )


_CURSORS: Final = Notes("cursors", packed(CursorRecord))


_PUSHES: Final = Notes("pushes", packed(PushRecord))


class LinkBook:
    """Stores the links of this node and their cursors. Blocking; safe from any thread."""

    def __init__(self, repository: Repository) -> None:
        """Store them as local records of ``repository``."""
        self._repository = repository

    def links(self) -> list[LinkRecord]:
        """Return all links, oldest first."""
        notes = _LINKS.all(self._repository).values()
        return sorted(map(_read, notes), key=lambda record: (record.added_at, record.id))

    def save(self, link: LinkRecord) -> None:
        """Store a link; durable on return. BadRequestError if it has too many filters."""
        link.check()
        fields = {name: value for name, value in asdict(link).items() if value is not None}
        _LINKS.at(str(link.id)).write(self._repository, fields | _FORM)

    def remove(self, link: LinkRecord) -> None:
        """Remove a link and its cursors."""
        self.drop_cursor(link)
        _PUSHES.at(str(link.id)).remove(self._repository)
        _LINKS.at(str(link.id)).remove(self._repository)

    def cursor(self, link: LinkRecord) -> CursorRecord | None:
        """Return how far this node has pulled from the peer; None if it never did."""
        return _CURSORS.at(str(link.id)).read(self._repository)

    def save_cursor(self, link: LinkRecord, cursor: CursorRecord) -> None:
        """Store how far this node has pulled from the peer; durable on return."""
        _CURSORS.at(str(link.id)).write(self._repository, cursor)

    def drop_cursor(self, link: LinkRecord) -> None:
        """Remove the pull cursor, so that the next pull begins anew; durable on return."""
        _CURSORS.at(str(link.id)).remove(self._repository)

    def pushed(self, link: LinkRecord) -> PushRecord | None:
        """Return how far this node has pushed to the peer; None if it never did."""
        return _PUSHES.at(str(link.id)).read(self._repository)

    def save_pushed(self, link: LinkRecord, mark: PushRecord) -> None:
        """Store how far this node has pushed to the peer; durable on return."""
        _PUSHES.at(str(link.id)).write(self._repository, mark)


def _read(fields: dict[str, Any]) -> LinkRecord:
    if "form" not in fields:
        fields = {name: value for name, value in fields.items() if _PLAIN.get(name) != value}
    return msgspec.convert(fields, LinkRecord)


class CycleProgress(msgspec.Struct, frozen=True):
    """How far a running cycle is.

    Attributes:
        direction: ``pull`` or ``push``.
        files_done: Files whose bytes have all arrived.
        files_total: Files to transfer, as far as known.
        bytes_done: Bytes of the files that the receiver has, those it had before included.
        bytes_total: Bytes of all these files.
        path: The file that is transferred now; None for a record of the cluster.
        started_at: When the cycle began, in milliseconds since the Unix epoch.
    """

    direction: str
    files_done: int
    files_total: int
    bytes_done: int
    bytes_total: int
    path: str | None
    started_at: int


class SyncStatus(msgspec.Struct, frozen=True, kw_only=True):
    """How the cycles with a peer went. Times are milliseconds since the Unix epoch.

    Attributes:
        total_syncs: How often it was tried, also when nobody answered.
    """

    last_success_at: int | None = None
    last_attempt_at: int | None = None
    last_error: str | None = None
    consecutive_failures: int = 0
    total_syncs: int = 0
    total_failures: int = 0


class PeerState(msgspec.Struct, frozen=True, kw_only=True):
    """A link. Times are milliseconds since the Unix epoch.

    Attributes:
        node_id: The peer's node id; a stand-in until that is known.
        address: Base URL.
        label: For people.
        state: ``disconnected``, ``honeymoon`` or ``active``.
        last_sync_at: When it was last up to date.
        sync_status: How its cycles went.
        sync_paths: Globs of what is exchanged; None for everything.
        reason: Why it is not active; of a link that is active by force, what was overruled.
        since: Since when it is in this state.
        enabled: False while a person keeps it paused.
        behind_since: Since when this node may lack something the peer has; None while in step.
        clock_offset_ms: How far the peer's clock is ahead of ours; None when unknown.
        round_trip_ms: Shortest way there and back; None when unknown.
        jitter_ms: How much that varies; None when unknown.
        samples: How many comparisons of the clocks this rests on.
        forced: Whether it is active only because a person said so.
        excludes: Globs of what is not exchanged after all; None for no exception.
        direction: Which way data moves, seen from this node.
        compression: How the peer's answers are compressed.
        bandwidth_limit: Thousands of bytes a second; 0 for no limit.
        last_push_at: When it last acknowledged all we have; None when it did not, or pulls by
            itself.
        push_error: Why it did not; None when nothing is wrong.
        last_offer_at: When this node last took all that the peer pushed; None when it does not
            push.
        given_paths: Globs of what the peer gives this node, as it told; None for everything.
        given_excludes: Globs of what it does not give after all; None for no exception.
        awaited_bytes: Bytes that must be free on this disk for the smallest file of the peer that
            did not fit; 0 while none waits.
        other_addresses: Where it answered before, the latest first; tried when it is not found.
        keeps_back: Whether the peer has had anything that it does not give.
        progress: How far a running cycle is; None while none transfers files.
        name: What the peer calls itself; None when unknown.
        added_at: When the link was added.
        inherited: Names of the fields above whose values are from this node's settings, since the
            link has none of its own.
        auto_sync: Whether files are exchanged without anybody asking for it (`--auto-sync`).
        presence: Whether the peer itself is there: ``active``, ``suspected`` while it has been
            silent for unlikely long, and then ``failed``, until it is heard again.
        phi: How unlikely its silence is: 3 for once in a thousand pauses, 8 makes it suspected.
        heard_at: When it last gave a sign of life; None if it has not since this node started.
        start_time: Files last written before it do not come until they are written again; None for
            all files.
        meshed: Whether this node made the link by itself, since both are in one mesh.
    """

    node_id: int
    address: str
    label: str | None
    state: str
    last_sync_at: int | None
    sync_status: SyncStatus
    sync_paths: tuple[str, ...] | None
    reason: str | None
    since: int
    enabled: bool = True
    behind_since: int | None = None
    clock_offset_ms: float | None = None
    round_trip_ms: float | None = None
    jitter_ms: float | None = None
    samples: int = 0
    forced: bool = False
    excludes: tuple[str, ...] | None = None
    direction: Direction = Direction.BOTH
    compression: Encoding = Encoding.ZSTD
    bandwidth_limit: int = 0
    last_push_at: int | None = None
    push_error: str | None = None
    last_offer_at: int | None = None
    given_paths: tuple[str, ...] | None = None
    given_excludes: tuple[str, ...] | None = None
    awaited_bytes: int = 0
    other_addresses: tuple[str, ...] = ()
    keeps_back: bool = False
    progress: CycleProgress | None = None
    name: str | None = None
    added_at: int = 0
    inherited: tuple[str, ...] = ()
    auto_sync: bool = True
    presence: Presence = Presence.SUSPECTED
    phi: float = 0.0
    heard_at: int | None = None
    start_time: int | None = None
    meshed: bool = False

    @property
    def called(self) -> str:
        """What to call the peer: the label of the link, else its own name, else its id."""
        return self.label or self.name or str(self.node_id)


def is_id(number: int) -> bool:
    """Return whether a number can be the id of a node or of a database."""
    return 0 < number <= _MAX_ID


@dataclass(frozen=True, slots=True)
class LinkDefaults:
    """What this node's settings say about all its links."""

    # How a peer compresses its answers, if its link does not say.
    compression: Encoding = Encoding.ZSTD
    # Thousands of bytes a second over a link that does not say; 0 for no limit.
    bandwidth_limit: int = 0
    auto_sync: bool = True  # whether files are exchanged without anybody asking for it
    # The numbers by which a peer that is silent is suspected.
    detector: DetectorSettings = field(default_factory=DetectorSettings)
    # Seconds after which others take over the copies of a node that is away.
    replace_after_s: float = 600.0


def parse_terms(terms: PeerTerms, now_ms: int) -> dict[str, object]:
    """Return the fields of a `LinkRecord` that ``terms`` sets, with their values.

    The BadRequestError for a value that is not allowed names those that are.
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


def news(record: LinkRecord, changes: dict[str, object]) -> dict[str, object]:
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
    read = read_globs(globs)
    if max(len(globs), len(read)) > MAX_FILTERS:
        raise BadRequestError(
            f"a link has at most {MAX_FILTERS} filters; a path without any * counts as two"
        )
    Globs.parse(read)
    return read


def _word(name: str, words: type[E], text: str) -> E:
    try:
        return words(text)
    except ValueError as error:
        known = ", ".join(str(word.value) for word in words)
        raise BadRequestError(f"{name} must be one of {known}; nothing was changed") from error


def _bandwidth(limit: int) -> int:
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
    "direction": partial(_word, "direction", Direction),
    "enabled": bool,
    "compression": partial(_word, "compression", Encoding),
    "bandwidth_limit": _bandwidth,
}


@dataclass(frozen=True, slots=True)
class Removal:
    """The result of removing a link."""

    node_id: int
    peer_told: bool  # whether the peer has removed its link to this node, too
    reason: str | None = None  # why the peer could not be told; None if it was


class Remover(Enum):
    """Who removed the link."""

    HERE = "here"
    THERE = "there"


class PartedNodes:
    """The nodes from which this one was parted. Blocking; safe from any thread."""

    def __init__(self, repository: Repository) -> None:
        """Store them as local records of ``repository``."""
        self._repository = repository

    def all(self) -> dict[int, Remover]:
        """Return who removed the link, by node id."""
        notes = _PARTED.all(self._repository)
        return {int(node_id): Remover(who) for node_id, who in notes.items()}

    def add(self, node_id: int, remover: Remover) -> None:
        """Store that the link to a node was removed; durable on return."""
        _PARTED.at(str(node_id)).write(self._repository, remover.value)

    def remove(self, node_id: int) -> None:
        """Forget that the link to a node was removed; durable on return."""
        note = _PARTED.at(str(node_id))
        if note.read(self._repository) is not None:
            note.remove(self._repository)
